"""Starts the replacement of a materialized view whose inputs have changed, as its owner would with CREATE OR REPLACE.

Every server that runs the view tries this. The command is decided under the lock of the command topic and names the query that it
follows, so only one is written. A server first plans without the lock, so that a view which cannot follow does not fence other writers.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final, NamedTuple, final

from odradek.base.backoff import Backoff
from odradek.base.errors import OdradekError
from odradek.changes.readability import Condition, table_condition
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import PersistentQuery
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.syntax.formatting import quoted_if_needed
from odradek.sql.runtime.databases.source_catalogs import SourceCatalogs
from odradek.sql.runtime.ddl.view_migrations import current_tables, has_lost_input, replan_cause
from odradek.sql.runtime.server.feeders import feeders_of
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.runtime.server.state import REPLAN_RECORD_VERSION, Deployment, State, replanned_statement
from odradek.sql.runtime.server.writer import TRIAL_NUMBERS, Change, Writer, plan_change

log = logging.getLogger("odradek.sql")

_POLL_S: Final = 0.1
# Each server waits for a random part of this time, so that usually only one writes.
_WRITE_DELAY_S: Final = 0.2
_RETRIES_S: Final = Backoff(1.0, 60.0)


class _Due(NamedTuple):
    """`query` is the view's pending replacement, if it has one."""

    query: PersistentQuery
    cause: str


class _Failure(NamedTuple):
    query: PersistentQuery
    reason: str
    delay_s: float
    retry_s: float


@final
class Replanner:
    """Views are given by their names."""

    def __init__(
        self, services: Services, catalogs: SourceCatalogs, runs: Callable[[str], bool], check_servers: Callable[[int], Awaitable[None]]
    ) -> None:
        """`runs` returns whether this engine maintains a view. `check_servers` rejects a version that would stop another server."""
        self._services, self._catalogs = services, catalogs
        self._runs, self._check_servers = runs, check_servers
        self._writer = Writer(services)
        self._state: State | None = None
        self._due: dict[str, _Due] = {}
        # By query id, the causes that the catalog does not show.
        self._requested: dict[str, str] = {}
        self._failures: dict[str, _Failure] = {}
        self._is_woken = asyncio.Event()

    @property
    def due(self) -> dict[str, _Due]:
        """The views that need a command."""
        state = self._services.state
        if state is not self._state:
            self._requested = {query_id: cause for query_id, cause in self._requested.items() if query_id in state.deployments}
            self._state, self._due = state, _due_views(state, self._requested)
            self._failures = {view: failure for view, failure in self._failures.items() if view in self._due}
        return self._due

    def wake(self) -> None:
        """Call this after each command."""
        self._is_woken.set()

    def request(self, query_id: str, cause: str) -> None:
        """Replace a query whose inputs have not changed."""
        self._requested[query_id], self._state = cause, None
        self.wake()

    def retry(self, view: str) -> None:
        """Forget a failure, because a user may have removed its cause."""
        self._failures.pop(view, None)

    def failure(self, view: str) -> str | None:
        """Why the last attempt for the view's current inputs has failed."""
        due, failure = self.due.get(view), self._failures.get(view)
        return failure.reason if due is not None and failure is not None and failure.query is due.query else None

    def will_start(self, view: str) -> bool:
        """Whether the view is about to get a replacement, without the help of a user."""
        return view in self.due and self.failure(view) is None and self._may_run(view) and not any(map(self._is_stuck, self._feeders(view)))

    def is_following(self, view: str) -> bool:
        """Whether a server is replacing the view, or is about to."""
        if view in self.due:
            return self.will_start(view)
        state = self._services.state
        replacement = state.replacements.get(view)
        return replacement is not None and replacement.record.replanned is not None and not has_lost_input(replacement.query, state.catalog)

    def _is_stuck(self, view: str) -> bool:
        return view in self.due and (self.failure(view) is not None or not self._may_run(view))

    def _may_run(self, view: str) -> bool:
        """A paused view stays as it is. Only a server that can enforce an owner's ACLs acts for that owner."""
        state = self._services.state
        live = state.catalog.materializing(view)
        deployment = state.deployments[self.due[view].query.id]
        if live is None or live.problem or deployment.is_paused or state.deployments[live.id].is_paused:
            return False
        owner = deployment.record.owner
        return owner is None or self._services.access.owner(owner).has_acls

    def _feeders(self, view: str) -> list[str]:
        upstream = feeders_of(self._services.state, self.due[view].query.sources)
        return [deployment.query.sink for deployment in upstream if deployment.query.sink is not None]

    async def run(self) -> None:
        while await self._is_woken.wait():
            self._is_woken.clear()
            while self.due and self._services.failure is None:
                for view in list(self.due):
                    if self._is_ready(view):
                        await asyncio.sleep(random.uniform(0, _WRITE_DELAY_S))
                    if self._is_ready(view):
                        await self._attempt(view, self.due[view])
                await asyncio.sleep(_POLL_S)

    def _is_ready(self, view: str) -> bool:
        """A plan needs its tables to be ready, and has the types of the views that it reads, so those come first."""
        if view not in self.due or not self._may_run(view) or not self._runs(view):
            return False
        if self.failure(view) is not None and self._services.loop.time() < self._failures[view].retry_s:
            return False
        if any(map(self.is_following, self._feeders(view))):
            return False
        for table, used in current_tables(self.due[view].query, self._services.state.catalog):
            assert table is not None, "the view would not be due"
            assert table.upstream is not None, "the view would not be due"
            catalog = self._catalogs.named(table.upstream.database)
            if catalog is None or not catalog.is_listed:
                return False
            if table_condition(catalog.table(table.upstream.collection), used) is Condition.SETTLING:
                return False
        return True

    async def _attempt(self, view: str, due: _Due) -> None:
        services = self._services
        try:
            await self._declare_tables(due.query)
            if self.due.get(view) != due:
                return
            change = self._change(services.state.deployments[due.query.id])
            environment = change.permissions.environment(change.settings)
            _, outcome = await asyncio.to_thread(plan_change, services.state, change, TRIAL_NUMBERS, environment)
            if outcome.command is not None:
                await asyncio.to_thread(outcome.command.register_schemas, change.permissions.formats, dry_run=True)
            await self._check_servers(REPLAN_RECORD_VERSION)
            written = await self._writer.write(change)
        except Exception as error:  # one view's plan must not stop the others from following
            self._note_failure(view, due, error)
            return
        if written.offset is not None:
            log.info("a view is planned again", extra={"view": view, "reason": due.cause})

    async def _declare_tables(self, query: PersistentQuery) -> None:
        tables = [table for table, _ in current_tables(query, self._services.state.catalog) if table is not None]
        for name in {str(table.database) for table in tables}:
            if (catalog := self._catalogs.named(name)) is not None:
                with suppress(OdradekError, TimeoutError):
                    await catalog.declare_tables()

    def _change(self, deployment: Deployment) -> Change:
        services, record = self._services, deployment.record
        given = {name: text for name, text in services.settings.given.items() if name not in services.settings.planning}
        statement = replanned_statement(services.state, deployment.query.id)
        owner = services.access.owner(record.owner)
        owner.request = f"query {deployment.query.id}"
        return Change(
            statement=statement,
            text=deployment.query.statement,
            settings=SqlSettings(
                given | Dialect.of(record.original_properties).settings | record.original_properties | record.streams_properties
            ),
            permissions=Permissions(services, owner),
            overrides=record.streams_properties,
            replanned=deployment.query.id,
        )

    def _note_failure(self, view: str, due: _Due, error: Exception) -> None:
        reason = (error.message if isinstance(error, SqlError) else str(error) or repr(error)).rstrip(".")
        is_repeated = self.failure(view) == reason
        if not is_repeated and self.due.get(view) == due:
            log.warning("a view cannot be planned again; retrying", extra={"view": view, "reason": reason})
        delay_s = _RETRIES_S.after(self._failures[view].delay_s if is_repeated else 0)
        self._failures[view] = _Failure(due.query, reason, delay_s, self._services.loop.time() + delay_s)

    def status(self, view: str) -> str | None:
        """What happens about the changed inputs of a view, as the end of a sentence. None if no server acts."""
        if (reason := self.failure(view)) is not None:
            return f"cannot be planned again: {reason}"
        return "is being planned again" if self.is_following(view) else None

    def remedy(self, view: str) -> str:
        """For the error of a view whose plan is wrong."""
        if self.is_following(view):
            return f"It is being planned again, and REFRESH MATERIALIZED VIEW {quoted_if_needed(view)} waits for that."
        by_hand = f"Run CREATE OR REPLACE MATERIALIZED VIEW {quoted_if_needed(view)}."
        if (reason := self.failure(view)) is not None:
            return f"It cannot be planned again: {reason}. {by_hand}"
        return "It is planned again when it runs, and when the views that it reads have been." if view in self.due else by_hand


def _due_views(state: State, requested: Mapping[str, str]) -> dict[str, _Due]:
    latest = {query.sink: query for query in state.catalog.queries.values() if query.kind == "VIEW"}
    latest |= {view: replacement.query for view, replacement in state.replacements.items()}
    causes = {view: replan_cause(query, state.catalog) or requested.get(query.id) for view, query in latest.items()}
    return {view: _Due(latest[view], cause) for view, cause in causes.items() if view is not None and cause is not None}
