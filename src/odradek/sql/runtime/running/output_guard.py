"""Decides for a view's tasks whether its result is wrong for a reason that they cannot see, and when they may publish it again.

A source announces a repair or a migration in its catalog before it writes the first such event. So once the catalog has been read to its
end and shows no obstacle, a view that has applied all records up to a later time is right. A result that is merely stale is published.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Final, NamedTuple, final

from odradek.base.backoff import Backoff
from odradek.base.errors import OdradekError
from odradek.changes.readability import Action, Condition, Subject, table_condition
from odradek.changes.view_status import ViewCondition
from odradek.sql.engines.views.doubts import Clearance, OutputControl
from odradek.sql.language.catalog.catalog import PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.dialect import Dialect
from odradek.sql.runtime.databases.source_catalogs import SourceCatalog, SourceCatalogs
from odradek.sql.runtime.databases.source_health import Origin, SourceHealth
from odradek.sql.runtime.databases.view_fences import read_columns
from odradek.sql.runtime.ddl.replacing import switched
from odradek.sql.runtime.ddl.view_migrations import is_outdated
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.running.runner_base import Runner
from odradek.sql.runtime.running.running_view import RunningView
from odradek.sql.runtime.server.feeders import feeders_of, left_faults_of
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment, State

_RETRIES_S: Final = Backoff(0.05, 1.0)
_POLL_S: Final = 0.02
_INACTIVE_POLL_S: Final = 1.0


class _Table(NamedTuple):
    """A table of a database source, with the upper-case names of the columns that the view reads."""

    catalog: SourceCatalog
    collection: str
    used: frozenset[str]


class _Definition(NamedTuple):
    """What follows from one state of the SQL catalog."""

    state: State
    is_strict: bool
    is_outdated: bool


@final
class OutputGuard:
    """`obstacle` is why the result was wrong at the last `examine`. The coroutines raise OdradekError and TimeoutError."""

    def __init__(
        self,
        services: Services,
        runners: Mapping[str, Runner],
        catalogs: SourceCatalogs,
        source_health: SourceHealth,
        deployment: Deployment,
        progress: RunningView,
    ) -> None:
        self.obstacle: ViewCondition | None = None
        self._services, self._deployment, self._progress = services, deployment, progress
        self._runners, self._catalogs, self._source_health = runners, catalogs, source_health
        # The latest request of each compute task.
        self._requests: dict[int, Clearance] = {}
        self._has_requests = asyncio.Event()
        # A circuit holds its views' output itself, and needs only `obstacle`.
        self._is_attached = view_plan_of(deployment.query).database is not None
        self._definition: _Definition | None = None
        self._tables: list[_Table] = []
        # The obstacle in inputs other than `_tables`, which takes requests to find.
        self._input_obstacle: ViewCondition | None = None

    @property
    def holds_output(self) -> bool:
        """Whether the view keeps a wrong result out of its topic."""
        return self._is_attached and self._current_definition().is_strict

    @property
    def inputs(self) -> list[Source]:
        catalog = self._services.state.catalog
        return [catalog.sources[name] for name in self._query(self._services.state).sources if name in catalog.sources]

    def _feeder_ids(self) -> list[str]:
        """The ids of the queries that write the view's inputs."""
        state = self._services.state
        writers = [query for source in self.inputs for query in state.catalog.writers(source.name)]
        writers += [query for topic in self._input_topics() for query in state.writers_by_topic.get(topic, ())]
        return list(dict.fromkeys(query.id for query in writers))

    def _input_topics(self) -> tuple[str, ...]:
        """They include the undeclared ones."""
        return self._deployment.query.plan.topics

    async def attach(self, control: OutputControl) -> None:
        """Call this before the tasks start. They may publish their first rows immediately, so this looks for obstacles first."""
        await self.examine(is_thorough=True)
        self._is_attached = True
        control.is_strict = lambda: self.holds_output
        control.is_blocked = self._is_blocked
        control.request = lambda clearance: self._services.loop.call_soon_threadsafe(self._add_request, clearance)

    def _add_request(self, clearance: Clearance) -> None:
        self._requests[clearance.partition] = clearance
        self._has_requests.set()

    def _is_blocked(self) -> bool:
        """The tasks call this in their thread. A view with whole transactions waits for the end of a repair anyway."""
        obstacle = self._known_obstacle()
        if obstacle is ViewCondition.REPAIRING and view_plan_of(self._deployment.query).view.transactions:
            return False
        return obstacle is not None

    def _known_obstacle(self) -> ViewCondition | None:
        if self._current_definition().is_outdated:
            return ViewCondition.OUTDATED
        if any(table.catalog.has_undeclared_migration(table.collection, table.used) for table in self._tables):
            return ViewCondition.OUTDATED
        conditions = {table_condition(table.catalog.table(table.collection), table.used) for table in self._tables}
        if Condition.DIFFERENT in conditions or any(table.catalog.problem for table in self._tables):
            return ViewCondition.WRONG_INPUT
        return self._input_obstacle or (ViewCondition.REPAIRING if Condition.SETTLING in conditions else None)

    def _query(self, state: State) -> PersistentQuery:
        """The names in a query follow renames."""
        return state.catalog.queries.get(self._deployment.query.id, self._deployment.query)

    def _current_definition(self) -> _Definition:
        state, known = self._services.state, self._definition
        if known is None or known.state is not state:
            query = self._query(state)
            known = self._definition = _Definition(state, _has_strict_reader(query, self._deployment, state), _is_outdated(query, state))
        return known

    async def examine(self, *, is_thorough: bool) -> ViewCondition | None:
        """Return why the result is wrong, if it is. Unless `is_thorough`, this relies on the last news of sources and other views."""
        if is_thorough:
            for feeder in feeders_of(self._services.state, self._query(self._services.state).sources):
                runner = self._runners.get(feeder.query.id)
                if runner is not None and runner.output is not None and runner.output is not self:
                    await runner.output._update(reads_catalogs=True)
        await self._update(reads_catalogs=is_thorough)
        return self.obstacle

    async def _update(self, *, reads_catalogs: bool) -> None:
        tables = list(self._followed_tables())
        if reads_catalogs:
            for catalog in dict.fromkeys(table.catalog for table in tables):
                await catalog.catch_up()
                await catalog.declare_tables()
        self._tables = tables
        self._input_obstacle = await self._obstacle_in_topics() or await self._obstacle_in_feeders()
        has_errors = await self._progress.has_errors()
        self.obstacle = self._known_obstacle() or (ViewCondition.ERRORS if has_errors else None)

    def _followed_tables(self) -> Iterator[_Table]:
        plan = view_plan_of(self._deployment.query).view
        for source in self.inputs:
            if source.upstream is not None and (catalog := self._catalogs.named(source.upstream.database)) is not None:
                yield _Table(catalog, source.upstream.collection, read_columns(plan, source.topic))

    async def _obstacle_in_topics(self) -> ViewCondition | None:
        """What connectors report about the tables that were declared by hand."""
        origins = [Origin.of(source) for source in self.inputs if not (source.is_derived or source.view)]
        health = self._source_health
        await health.refresh(origins)
        actions = {verdict.action for origin in origins for verdict in health.verdicts(origin) if verdict.subject is Subject.TABLE}
        if Action.FAIL in actions:
            return ViewCondition.WRONG_INPUT
        return ViewCondition.REPAIRING if Action.WAIT in actions else None

    async def _obstacle_in_feeders(self) -> ViewCondition | None:
        if left_faults_of(self._services.state, [source.name for source in self.inputs], self._input_topics()):
            return ViewCondition.WRONG_INPUT
        found = None
        for query_id in self._feeder_ids():
            runner = self._runners.get(query_id)
            if runner is None or runner.output is None:
                # Any other query than a view has lost those rows for good.
                if runner is not None:
                    await runner.refresh_unread()
                    if runner.unread_messages():
                        return ViewCondition.WRONG_INPUT
                if any(example.is_failure for example in self._services.processing_log.examples(query_id)):
                    return ViewCondition.WRONG_INPUT
                continue
            obstacle = runner.output.obstacle
            if obstacle is ViewCondition.REPAIRING:
                found = obstacle
            elif obstacle is not None:
                return ViewCondition.WRONG_INPUT
        return found

    async def run(self) -> None:
        """Grant the clearances that the tasks request."""
        while await self._has_requests.wait():
            for delay_s in _RETRIES_S.delays():
                try:
                    if await self._try_to_clear():
                        break
                except OdradekError, TimeoutError:
                    # The view's own tasks report an outage of Kafka.
                    pass
                await asyncio.sleep(delay_s)

    async def _try_to_clear(self) -> bool:
        """The first wait makes the committed counts cover the doubts. The second lets the corrections reach the result."""
        requests = dict(self._requests)
        if await self.examine(is_thorough=False):
            return False
        await self._progress.catch_up(self._pause)
        if await self.examine(is_thorough=True):
            return False
        await self._progress.catch_up(self._pause)
        for clearance in requests.values():
            clearance.is_granted = True
        self._requests = {partition: clearance for partition, clearance in self._requests.items() if not clearance.is_granted}
        if not self._requests:
            self._has_requests.clear()
        return True

    async def _pause(self) -> bool:
        runner = self._runners.get(self._deployment.query.id)
        await asyncio.sleep(_POLL_S if runner is not None and runner.is_active else _INACTIVE_POLL_S)
        return True

    async def settle(self, pause: Callable[[], Awaitable[bool]]) -> bool:
        """After the view has caught up, wait until its topic has that result. Return False if it is wrong, or if `pause` does."""
        while self._progress.is_output_held:
            if await self.examine(is_thorough=True):
                return False
            if self._progress.is_output_held and not await pause():
                return False
        return True


def _has_strict_reader(query: PersistentQuery, deployment: Deployment, state: State) -> bool:
    """A strict view can only stay right if its inputs hold their output too. Another user's view must not have that effect."""
    if _is_strict(query, state):
        return True
    for name in state.catalog.downstream(str(query.sink), with_replacements=False):
        reader = state.catalog.materializing(name)
        has_same_owner = state.source_owners.get(name) == deployment.record.owner
        if reader is not None and reader.kind == "VIEW" and has_same_owner and _is_strict(reader, state):
            return True
    return False


def _is_strict(query: PersistentQuery, state: State) -> bool:
    """Whether reading a wrong result fails in the dialect of the view's own statement, as in `ReadCheck`."""
    if Dialect.of(query.settings).is_standard:
        return True
    catalog, names = state.catalog, list(query.sources)
    for name in names:
        names += [parent for writer in catalog.writers(name) for parent in writer.sources if parent not in names]
    return any(name in catalog.sources and catalog.sources[name].staleness_limit_ms is not None for name in names)


def _is_outdated(query: PersistentQuery, state: State) -> bool:
    """The records of an input's replacement can arrive before the command that ends its switch."""
    catalog = state.catalog
    for name in query.sources:
        if state.phase_of(name) == "SWITCHING":
            catalog = switched(catalog, state.replacements[name].query)
    upstreams = [catalog.sources[name].upstream for name in query.sources if name in catalog.sources]
    is_gone = any(upstream is not None and upstream.problem for upstream in upstreams)
    return is_gone or is_outdated(query, catalog)
