"""The temporary views of one connection. Ibis creates one to find the columns of a query."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import NamedTuple, final

from odradek.base.sql_labels import unfolded
from odradek.sql.language.syntax.cursor import Cursor
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import CommonTable, Query, SourceRef
from odradek.sql.language.syntax.statements import QueryStatement, Statement
from odradek.sql.language.syntax.tokens import MAX_STATEMENT_CHARACTERS, StatementText, tokenize
from odradek.sql.language.types.schema import Column
from odradek.sql.results import Answer
from odradek.sql.serving.postgres.commands import stored_name
from odradek.sql.serving.postgres.wire.messages import DUPLICATE_TABLE, LIMIT_EXCEEDED, NOT_SUPPORTED, PostgresError
from odradek.sql.serving.sessions.session import EngineSession


class TemporaryView(NamedTuple):
    text: str
    query: Query
    columns: tuple[Column, ...]
    parents: set[str]


@final
class TemporaryViews:
    def __init__(self, session: EngineSession, columns_of: Callable[[Statement], Awaitable[Sequence[Column] | None]]) -> None:
        # A view follows those that it reads.
        self.views: dict[str, TemporaryView] = {}
        self._session, self._columns_of = session, columns_of

    async def run(self, piece: StatementText, resolve: Callable[[Statement], Statement]) -> Answer | None:
        """Return None unless the statement creates or drops a temporary view. `resolve` applies the search path."""
        cursor = Cursor(await self._session.permissions.thread.parse(piece.text, tokenize, piece), {})
        if cursor.accept("CREATE", "TEMP", "VIEW") or cursor.accept("CREATE", "TEMPORARY", "VIEW"):
            name = stored_name(cursor.take())
            cursor.expect("AS")
            await self._create(
                name, StatementText(piece.text[cursor.peek().start :], cursor.position.line, cursor.position.column), resolve
            )
            return Answer(tag="CREATE VIEW")
        is_drop = cursor.accept("DROP", "VIEW", "IF", "EXISTS") or cursor.accept("DROP", "VIEW")
        if not is_drop or (name := stored_name(cursor.take())) not in self.views:
            return None
        if cursor.at(",") or any(name in one.parents for one in self.views.values()):
            raise PostgresError(NOT_SUPPORTED, "drop temporary views one at a time, each before the views that it reads")
        del self.views[name]
        return Answer(tag="DROP VIEW")

    async def _create(self, name: str, piece: StatementText, resolve: Callable[[Statement], Statement]) -> None:
        catalog = self._session.catalog
        if name in self.views or catalog.noun(name) or name.upper() in map(str.upper, await self._session.topics()):
            raise PostgresError(DUPLICATE_TABLE, f'relation "{unfolded(name)}" already exists')
        if len(piece.text) + sum(len(one.text) for one in self.views.values()) > MAX_STATEMENT_CHARACTERS:
            raise PostgresError(LIMIT_EXCEEDED, f"the temporary views of a connection may have {MAX_STATEMENT_CHARACTERS:,} characters")
        statement = await self._session.permissions.thread.parse(piece.text, resolve, await self._session.parsed(piece))
        if not isinstance(statement, QueryStatement) or statement.query.emit:
            raise PostgresError(NOT_SUPPORTED, "a temporary view needs a SELECT without EMIT")
        columns = await self._columns_of(self.expanded(statement))
        self.views[name] = TemporaryView(piece.text, statement.query, tuple(columns or ()), self._used(statement))

    def _used(self, statement: Statement) -> set[str]:
        names = {node.full_name for node in nodes_of(statement) if isinstance(node, SourceRef)} & self.views.keys()
        return names.union(*(self.views[name].parents for name in names))

    def expanded(self, statement: Statement) -> Statement:
        """Add the views that a query reads to its WITH clause."""
        if not self.views or not (used := self._used(statement)):
            return statement
        if not isinstance(statement, QueryStatement):
            raise PostgresError(NOT_SUPPORTED, "only SELECT can read a temporary view")
        tables = [CommonTable(name, view.query) for name, view in self.views.items() if name in used]
        return QueryStatement(replace(statement.query, ctes=(*tables, *statement.query.ctes)))
