"""Decides when a client's CREATE, DROP and ALTER take effect.

They wait for COMMIT. A statement that needs one of them earlier, such as a query of a new view, makes them take effect immediately if
they only add definitions, and fails otherwise. Outside a block and in ksqlDB's dialect, it commits everything that is pending.
"""

from __future__ import annotations

from functools import partial
from typing import final

from odradek.base.sql_labels import unfolded
from odradek.sql.engines.adhoc.sources import UnknownSource
from odradek.sql.language.binder.names import matching
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import CommonTable, SourceRef
from odradek.sql.results import Answer
from odradek.sql.runtime.server.permissions import check_login
from odradek.sql.serving.postgres.transactions import Transactions
from odradek.sql.serving.sessions.definitions import DEFERRABLE
from odradek.sql.serving.sessions.session import EngineSession
from odradek.sql.serving.sessions.transaction import UncommittedRows


@final
class SessionDefinitions:
    """The methods raise SqlError."""

    def __init__(self, session: EngineSession, transactions: Transactions) -> None:
        self._session, self._transactions = session, transactions
        self._pending = transactions.rows.definitions

    async def run(self, statement: s.Statement, description: str | None = None, *, must_wait: bool = False) -> Answer:
        """Run or defer a statement that is neither a query nor an insert of values."""
        transactions = self._transactions
        if isinstance(statement, DEFERRABLE) and (must_wait or self._pending.is_pending or not transactions.may_commit_early):
            return await self._session.defer(statement, self._pending, description)
        if isinstance(statement, s.ChangePrivileges) and not (self._pending.only_adds or transactions.may_commit_early):
            return await self._defer_privileges(statement)
        if self._pending.is_pending:
            await self._take_effect()
        answer = await self._session.execute(statement)
        assert isinstance(answer, Answer)
        if (answer.entity or {}).get("@type") != "warning_entity":
            transactions.note_change(description or f"{answer.tag} {unfolded(getattr(statement, 'name', ''))}".strip())
        return answer

    async def _defer_privileges(self, statement: s.ChangePrivileges) -> Answer:
        """dbt grants privileges on a relation that its transaction has just renamed."""
        check_login(self._session.permissions.caller)
        edit = await self._session.access.plan(statement, self._session.settings, self._transactions.deferred_edits)
        self._transactions.defer(edit, partial(self._session.access.apply, edit))
        return Answer(tag="GRANT" if statement.is_grant else "REVOKE", warnings=list(edit.warnings))

    async def before_read(self, statement: s.Statement) -> None:
        changed = self._pending.changed_sources()
        if not changed or isinstance(statement, s.SetProperty | s.Define):
            return
        if not isinstance(statement, s.QueryStatement):
            await self._take_effect()
            return
        catalog, nodes = self._session.catalog, list(nodes_of(statement))
        written = {node.full_name for node in nodes if isinstance(node, SourceRef)}
        written -= {node.name for node in nodes if isinstance(node, CommonTable)} - catalog.sources.keys()
        named = {name for text in written for name in matching(text, {*changed, *catalog.sources, *catalog.plain_views})}
        needed = changed & {*named, *catalog.underlying(named)}
        if not needed:
            return
        for name in () if self._transactions.may_commit_early else sorted(needed):
            if catalog.noun(name) is None:
                raise UnknownSource(name, f'relation "{unfolded(name)}" does not exist')
            if name in catalog.sources:
                self._transactions.rows.check_unwritten(catalog.sources[name].topic)
        await self._take_effect()

    async def before_insert(self, name: str) -> None:
        """The records of a format with a registered schema need its id."""
        source = self._session.catalog.sources.get(name)
        if source and (source.key_format.uses_registry or source.value_format.uses_registry) and name in self._pending.changed_sources():
            await self._take_effect()

    def new_views(self) -> list[str]:
        """The materialized views that the commit will start or rename."""
        sources = self._session.catalog.sources
        return sorted(name for name in self._pending.changed_sources() if name in sources and sources[name].view)

    async def _take_effect(self) -> None:
        if self._transactions.may_commit_early:
            await self._transactions.write_rows()
        elif self._pending.only_adds:
            await self._transactions.write_definitions()
        else:
            message = f"This statement needs definitions that take effect at COMMIT: {', '.join(self._pending.descriptions[-5:])}."
            raise UncommittedRows(message, hint="Commit before this statement, or use autocommit.")
