"""Lets a query read the tables of a database source only while they equal the database's, directly or through views.

The connector announces a snapshot or a repair in its catalog before it writes the first such event. A query waits for their end.
One that reads only tables and the views of a circuit has a version of them, which no later change affects. One that reads any other view
fails if another repair has started by the time it has read its rows, or if a column that it may use has changed meanwhile.
A fill, which follows an added, dropped or renamed column, concerns only the reads that may use that column.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import suppress
from itertools import zip_longest
from typing import Final, NamedTuple, TypeAlias, final

from odradek.base.backoff import Backoff
from odradek.changes.catalog import ROW_KEY, CatalogTable, TableStatus
from odradek.changes.readability import Action, Reader, Subject, TableReport, Verdict, action_of, decide, table_condition
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.services.upstream.source_watch import on_present_clock
from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE, Finding, IncompleteResult
from odradek.sql.language.binder.names import matching
from odradek.sql.language.catalog.catalog import PersistentQuery
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.name_cases import check_cases
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import Query, SourceRef
from odradek.sql.runtime.databases.database_status import snapshot_percent
from odradek.sql.runtime.databases.source_catalogs import SourceCatalog, SourceCatalogs
from odradek.sql.runtime.databases.view_fences import read_columns
from odradek.sql.runtime.ddl.schema_names import name_taken
from odradek.sql.runtime.ddl.view_migrations import outdated_columns
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.followed.versions import Version
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import ALLOW_INCOMPLETE, OWN_WRITES, SqlSettings
from odradek.sql.runtime.server.state import State
from odradek.sql.runtime.server.visibility import reads_all
from odradek.sql.serving.reads.bound_queries import UsedColumns, combined_columns
from odradek.web.access.caller import Caller

_POLL_S: Final = 0.05
# For this long after a server's start, a read waits for a source that was last heard of before it. The source is probably starting too.
RESTART_WAIT_MS: Final = 30_000
# How long a read waits for a view that is being planned again, if no source feeds it.
_REPLAN_WAIT_MS: Final = 30_000
_REPLAN_POLLS_S: Final = Backoff(_POLL_S, 0.4)
_HIDDEN: Final = "A table that feeds the result differs from its database. The owner of the view can see why."
_CHANGED_COLUMNS: Final = "The columns of {} have changed during this query. Run the query again."
_ACTIVITIES: Final = {
    TableStatus.SNAPSHOTTING: "its snapshot has not finished",
    TableStatus.CATCHING_UP: "its source is catching up after a restart",
    TableStatus.REPAIRING: "it is being read again, as after a migration",
}

# For each table, the end offsets with which it last became ready, or None if it is not ready.
_Readiness: TypeAlias = dict[str, tuple[int, ...] | None]
# Plans a query. The result is None if the columns are unknown.
FindUsed: TypeAlias = Callable[[Query, Permissions, SqlSettings], Awaitable[UsedColumns | None]]


class _Input(NamedTuple):
    table: Source
    collection: str
    database: DatabaseSource
    # The upper-case names of the columns that are read, or None for all.
    used: frozenset[str] | None = None


class TableRead(NamedTuple):
    """A followed table that a statement reads itself, and not only through a view. See `_Input` for `used`."""

    table: Source
    database: DatabaseSource
    used: frozenset[str] | None
    is_ready: bool


class _Lineage(NamedTuple):
    """The tables that feed one relation, and for each view on the way that a migration has outdated, its query and the cause."""

    inputs: list[_Input]
    outdated: list[tuple[PersistentQuery, str]]


@final
class _QueryNames:
    """The names in a query's FROM clauses. They are resolved again only if the catalog has changed."""

    def __init__(self, query: Query, services: Services, permissions: Permissions) -> None:
        self.query = query
        self.written = {node.full_name for node in nodes_of(query) if isinstance(node, SourceRef)}
        self._services, self._permissions = services, permissions
        self._resolved: tuple[State, list[str]] | None = None

    @property
    def declared(self) -> list[str]:
        """The tables, streams and materialized views that the query reads, also through plain views."""
        state = self._services.state
        if self._resolved is None or self._resolved[0] is not state:
            catalog = self._permissions.visible().catalog
            names = {name for name in self.written if catalog.noun(name)}
            for name in self.written - names:
                names.update(matching(name, [*catalog.sources, *catalog.plain_views]))
            self._resolved = state, [name for name in catalog.underlying(names) if name in state.catalog.sources]
        return self._resolved[1]


@final
class DatabaseReads:
    """The methods raise SqlError and ClientError."""

    def __init__(self, services: Services, queries: PersistentQueries, catalogs: SourceCatalogs, find_used: FindUsed) -> None:
        self._services, self._queries, self._catalogs = services, queries, catalogs
        self._find_used = find_used
        self._state = services.state
        self._lineages: dict[str, _Lineage] = {}
        # By a view's topic, the readiness of its tables when it last caught up.
        self._caught_up: dict[str, _Readiness] = {}
        self._started_ms = wall_clock_ms()

    async def prepare(self, query: Query, permissions: Permissions, settings: SqlSettings) -> None:
        """Call this before planning. It declares the latest columns, and waits up to the staleness limit for the tables to be ready.

        It also waits for a view that is wrong until it has been planned again.
        """
        state = self._services.state
        if not (state.catalog.databases or state.replacements or self._queries.replanner.due):
            return
        names = _QueryNames(query, self._services, permissions)
        databases = self._databases(names)
        limit_ms = min((database.staleness_limit_ms for database in databases), default=_REPLAN_WAIT_MS)
        deadline_s = self._services.loop.time() + limit_ms / 1_000
        delays_s = _REPLAN_POLLS_S.delays()
        while True:
            deployments = self._services.state.deployments
            if databases:
                await self._await_tables(names, databases, permissions, settings, deadline_s)
            if settings[ALLOW_INCOMPLETE] or self._services.loop.time() > deadline_s:
                return
            if await self._should_await_replacement(names, settings, deadline_s):
                await asyncio.sleep(next(delays_s))
            elif deployments is self._services.state.deployments:
                # Otherwise a view may have switched, or its inputs may have changed.
                return

    async def _should_await_replacement(self, names: _QueryNames, settings: SqlSettings, deadline_s: float) -> bool:
        state = self._services.state
        if not (state.replacements or self._queries.replanner.due):
            return False
        with suppress(TimeoutError):
            async with asyncio.timeout_at(deadline_s):
                return await self._queries.waits.should_await_switch(names.declared, needs_latest=settings[OWN_WRITES])
        return False

    async def _await_tables(
        self, names: _QueryNames, databases: Sequence[DatabaseSource], permissions: Permissions, settings: SqlSettings, deadline_s: float
    ) -> None:
        # A lookup in a view relies on the records that have arrived, so that it needs no request.
        sources, declared = self._services.state.catalog.sources, names.declared
        reads_tables = not declared or any("." in name for name in names.written) or any(sources[name].upstream for name in declared)
        planned_in, used = None, None
        while True:
            for catalog in map(self._catalogs.of, databases):
                if reads_tables or not catalog.is_listed:
                    await catalog.catch_up()
                await catalog.declare_tables()
            is_settling = self._is_settling(names.declared, None)
            if is_settling and self.names_followed_table(names.declared):
                # A fill may concern only other columns.
                if planned_in is not self._services.state:
                    planned_in = self._services.state
                    used = await self._find_used(names.query, permissions, settings)
                is_settling = self._is_settling(names.declared, used)
            if not is_settling or settings[ALLOW_INCOMPLETE] or self._services.loop.time() > deadline_s:
                break
            await asyncio.sleep(_POLL_S)
        self._check_declarable(names.written, permissions)
        check_cases(names.query, permissions.visible().catalog, self._services.state.catalog)
        for name in () if is_settling else names.declared:
            await self._await_view(name, 0 if settings[ALLOW_INCOMPLETE] else deadline_s)

    def names_followed_table(self, names: Sequence[str]) -> bool:
        sources = self._services.state.catalog.sources
        return any(name in sources and sources[name].upstream is not None for name in names)

    def _is_settling(self, names: Sequence[str], used: UsedColumns | None) -> bool:
        inputs = self._read_inputs(names, used)
        return any(action_of(self.verdicts(table)) is Action.WAIT or self._is_restarting(table) for table in inputs)

    def _is_restarting(self, table: _Input) -> bool:
        if not (self._services.followers.follows_all and 0 <= wall_clock_ms() - self._started_ms < RESTART_WAIT_MS):
            return False
        report = self.catalog_of(table).report
        if report is None or report.has_failed or report.complete_ms is None or report.complete_ms >= self._started_ms:
            return False
        return {verdict.subject for verdict in self.verdicts(table) if verdict.action is Action.FAIL} == {Subject.SOURCE}

    def inputs(self, query: Query, permissions: Permissions) -> tuple[list[str], list[DatabaseSource]]:
        """The tables, streams and materialized views that a query names, and the database sources that feed it."""
        names = _QueryNames(query, self._services, permissions)
        return names.declared, self._databases(names)

    def _read_inputs(self, names: Sequence[str], of_query: UsedColumns | None) -> list[_Input]:
        """Each table behind a read, with the columns that its views and the query itself use. By default, the query uses all."""
        found: dict[str, _Input] = {}
        for name in names:
            for table in self.lineage(name).inputs:
                used = table.used
                if table.table.name == name:
                    used = None if of_query is None else of_query.get(name, frozenset())
                known = found.get(table.table.name)
                if known is not None:
                    used = combined_columns(used, known.used)
                found[table.table.name] = table._replace(used=used)
        return list(found.values())

    def _databases(self, names: _QueryNames) -> list[DatabaseSource]:
        """A name can also be that of a table which is not declared yet."""
        used = {table.database.name for name in names.declared for table in self.lineage(name).inputs}
        candidates = (database for database in self._services.state.catalog.databases.values() if not database.is_dropping)
        return [database for database in candidates if database.name in used or any(map(database.may_have_table, names.written))]

    def _check_declarable(self, written: set[str], permissions: Permissions) -> None:
        catalog = self._services.state.catalog
        missing = {name.upper() for name in written if name not in catalog.sources}
        for database in catalog.databases.values():
            for collection, problem in database.problems.items():
                table = database.tables[collection]
                name = database.table_name(table.schema, table.table)
                # Before release 0.6, another source's schema could take the names of this source.
                is_displaced = problem == name_taken(name) and name in written and table.schema == database.url.default_schema
                if name in catalog.sources and catalog.sources[name].database == database.name:
                    # Its name differs only in case from that of a declared table, so `check_cases` decides.
                    is_displaced = False
                if (is_displaced or name.upper() in missing) and reads_all(permissions.caller, [table.topic]):
                    error = SqlError(f"The table {name} cannot be read: {problem}.")
                    error.sqlstate = INCOMPLETE
                    raise error

    async def _await_view(self, name: str, deadline_s: float) -> None:
        """After a repair, a view is right once it has read the repair's events."""
        source = self._services.state.catalog.sources.get(name)
        if source is None or source.view is None or not self.is_catching_up(name):
            return
        readiness = self.readiness(self.lineage(name).inputs)
        if None in readiness.values() or self.lineage(name).outdated:
            # The read has a fault anyway.
            return
        self._queries.demand([name])
        with suppress(TimeoutError):
            async with asyncio.timeout_at(max(deadline_s, self._services.loop.time() + 1)):
                await self._queries.catch_up([name])
            runners = [self._queries.runners.get(deployment.query.id) for deployment in self._queries.upstream([name])]
            if all(runner is not None and runner.is_active for runner in runners):
                self._caught_up[source.topic] = readiness

    def is_catching_up(self, name: str) -> bool:
        """A circuit never applies a part of a repair."""
        if self._queries.circuits.serving(name) is not None:
            return False
        source, inputs = self._services.state.catalog.sources.get(name), self.lineage(name).inputs
        return bool(source and source.view and inputs and self._caught_up.get(source.topic) != self.readiness(inputs))

    def is_suspended(self, name: str) -> bool:
        """Its reads then have that fault, and waiting would not help."""
        runners = (self._queries.runners.get(deployment.query.id) for deployment in self._queries.upstream([name]))
        return any(runner is not None and runner.denial is not None for runner in runners)

    def lineage(self, name: str) -> _Lineage:
        if self._state is not self._services.state:
            self._state, self._lineages = self._services.state, {}
            topics = {source.topic for source in self._state.catalog.sources.values()}
            self._caught_up = {topic: readiness for topic, readiness in self._caught_up.items() if topic in topics}
        if name not in self._lineages:
            self._lineages[name] = self._new_lineage(name)
        return self._lineages[name]

    def _new_lineage(self, name: str) -> _Lineage:
        catalog = self._state.catalog
        queries = [deployment.query for deployment in self._queries.upstream([name]) if deployment.query.kind == "VIEW"]
        names = dict.fromkeys([name, *(read for query in queries for read in query.sources)])
        tables = [catalog.sources[read] for read in names if read in catalog.sources]
        inputs = []
        for table in tables:
            if table.upstream is not None:
                used = frozenset(column for query in queries for column in read_columns(view_plan_of(query).view, table.topic))
                inputs.append(
                    _Input(table, table.upstream.collection, catalog.databases[table.upstream.database], used if queries else None)
                )
        causes = [(query, dict.fromkeys(outdated_columns(query, catalog))) for query in queries]
        return _Lineage(inputs, [(query, "; ".join(found)) for query, found in causes if found])

    def is_following(self, query: PersistentQuery) -> bool:
        return self._queries.replanner.is_following(str(query.sink))

    def outdated_fault(self, query: PersistentQuery, cause: str) -> str:
        return f"The view {query.sink} no longer follows its database: {cause}. {self._queries.replanner.remedy(str(query.sink))}"

    def catalog_of(self, table: _Input) -> SourceCatalog:
        return self._catalogs.of(table.database)

    def described(self, table: _Input) -> CatalogTable | None:
        return self.catalog_of(table).table(table.collection)

    def verdicts(self, table: _Input) -> list[Verdict]:
        described = self.described(table)
        report = TableReport(table.table.topic, table_condition(described, table.used), _explanation(table, described))
        source = on_present_clock(self.catalog_of(table).report)
        return decide(report, source, Reader(table.database.staleness_limit_ms), wall_clock_ms())

    def readiness(self, inputs: Sequence[_Input]) -> _Readiness:
        found: _Readiness = {}
        for table in inputs:
            described = self.described(table)
            found[table.table.name] = None if described is None else described.offsets_for(table.used)
        return found

    async def with_recreated_topics(self, inputs: Sequence[_Input]) -> list[_Input]:
        """The ready tables whose topic is not the one that their source has filled."""
        if not inputs:
            return []
        topic_ids = await self._services.cluster.topic_ids(table.table.topic for table in inputs)
        recreated = []
        for table in inputs:
            described = self.described(table)
            if described is None or described.offsets_for(table.used) is None or not described.topic_id:
                continue
            if topic_ids.get(described.topic, described.topic_id) != described.topic_id:
                recreated.append(table)
        return recreated

    def evidence(self, name: str) -> list[object]:
        """What the findings about a view derive from, other than the SQL catalog."""
        return [(self.catalog_of(table).problem, self.described(table)) for table in self.lineage(name).inputs]

    def watch(self, names: Sequence[str], caller: Caller, used: UsedColumns | None) -> TableWatch | None:
        """Call this when a read starts. Returns None if it does not depend on a database source."""
        if not self._services.state.catalog.databases:
            return None
        fed = [name for name in dict.fromkeys(names) if self.lineage(name).inputs]
        return TableWatch(self, fed, self._read_inputs(fed, used), caller) if fed else None


@final
class TableWatch:
    """Compares the tables of one read with their state at its start."""

    def __init__(self, reads: DatabaseReads, names: Sequence[str], inputs: Sequence[_Input], caller: Caller) -> None:
        self._reads, self._names, self._inputs, self._caller = reads, names, inputs, caller
        self._at_start = reads.readiness(self._inputs)
        self._behind = [name for name in names if reads.is_catching_up(name) and not reads.is_suspended(name)]
        # By name, the record of each table in the version that is read.
        self._in_version: dict[str, CatalogTable] = {}

    def require_columns(self, used: UsedColumns | None) -> None:
        """Call this with the columns of a later plan. Raises SqlError if a migration has made it use one that is not watched."""
        for table in self._inputs:
            name = table.table.name
            needed = None if used is None else used.get(name, frozenset())
            if name in self._names and combined_columns(table.used, needed) != table.used:
                raise IncompleteResult(_CHANGED_COLUMNS.format(name))

    def table_reads(self) -> list[TableRead]:
        tables = (table for table in self._inputs if table.table.name in self._names)
        return [TableRead(table.table, table.database, table.used, self._at_start[table.table.name] is not None) for table in tables]

    def note_version(self, version: Version, names: Collection[str]) -> None:
        """These tables and views are read at the version's commit. A table that also feeds another view still has to stay ready."""
        inputs = {name: {table.table.name for table in self._reads.lineage(name).inputs} for name in self._names}
        covered = {table for name in names for table in inputs.get(name, ())}
        covered -= {table for name in self._names if name not in names for table in inputs[name]}
        for name in covered:
            described = version.described(name)
            if described is not None:
                self._in_version[name] = described

    async def findings(self, *, is_push: bool) -> list[Finding]:
        """A push query continues through a repair, whose changes it receives. Raises ClientError."""
        read_directly = [table for table in self._inputs if table.table.name in self._names and table.table.name not in self._in_version]
        for catalog in {self._reads.catalog_of(table) for table in read_directly}:
            await catalog.catch_up()
        # A view notices this itself.
        recreated = await self._reads.with_recreated_topics(read_directly)
        found = []
        for topics, text, is_temporary in self._faults(recreated):
            is_shown = reads_all(self._caller, topics)
            found.append(Finding(text if is_shown else _HIDDEN, None if is_push and is_temporary else INCOMPLETE))
        if not found and not is_push:
            remedy = "has not caught up since its tables were last read in full. Run REFRESH MATERIALIZED VIEW"
            found = [Finding(f"The view {name} {remedy} {name}.", INCOMPLETE) for name in self._behind]
        return found

    def _faults(self, recreated: Sequence[_Input]) -> Iterator[tuple[Sequence[str], str, bool]]:
        """Yield the topics that each fault reveals, its text, and whether it ends without an operator."""
        lineages = [self._reads.lineage(name) for name in self._names]
        for lineage in lineages:
            yield from ((query.plan.topics, self._reads.outdated_fault(query, cause), False) for query, cause in lineage.outdated)
        if any(self._reads.is_following(query) for lineage in lineages for query, _ in lineage.outdated):
            # The tables of the former plan may be gone, which needs no action.
            return
        current = {table.table.name: table.table for lineage in lineages for table in lineage.inputs}
        for table in self._inputs:
            name, topics, described = table.table.name, [table.table.topic], self._reads.described(table)
            status = f"DESCRIBE SOURCE {table.database.name} shows its state."
            upstream = current[name].upstream if name in current else None
            # `source_health` reports the staleness.
            verdicts = [verdict for verdict in self._reads.verdicts(table) if verdict.subject is Subject.TABLE]
            if upstream is not None and upstream.problem:
                yield topics, f"{name} cannot be read: {upstream.problem}. Replace or drop the views that use it.", False
            elif problem := self._reads.catalog_of(table).problem:
                yield topics, f"The state of {name} is unknown: {problem}.", False
            elif name in self._in_version:
                if name in self._names and _uses_any(table, _changed_columns(table, self._in_version[name])):
                    yield topics, _CHANGED_COLUMNS.format(name), True
            elif verdicts or described is None:
                yield from ((topics, verdict.text, verdict.action is Action.WAIT) for verdict in verdicts)
            elif table in recreated:
                yield topics, f"{name} is not complete: its topic was recreated, and its source has yet to fill it again. {status}", True
            elif described.offsets_for(table.used) != self._at_start[name]:
                yield topics, f"{name} was read again during this query, as after a migration. Run the query again.", True
            elif name in self._names and _uses_any(table, _changed_columns(table, described)):
                yield topics, _CHANGED_COLUMNS.format(name), True


def _uses_any(table: _Input, columns: set[str]) -> bool:
    return bool(columns) if table.used is None else not table.used.isdisjoint(columns)


def _explanation(table: _Input, described: CatalogTable | None) -> str:
    """Why the table is not ready, if so."""
    name = table.table.name
    status = f"DESCRIBE SOURCE {table.database.name} shows its state."
    if described is None:
        return f"The state of {name} is unknown, because its source has not listed it. {status}"
    if described.status is TableStatus.READY:
        return ""
    if described.is_settling:
        percent = snapshot_percent([described])
        progress = "" if percent is None else f" ({percent}%)"
        return f"{name} is not complete yet: {_ACTIVITIES[described.status]}{progress}. {status}"
    return f"{name} differs from its database: {(described.problem or 'the table was dropped').rstrip('.;')}."


def _changed_columns(table: _Input, described: CatalogTable) -> set[str]:
    """The upper-case names of the columns that were added, dropped, renamed or moved.

    Adding a nullable column needs no repair, so `SELECT *` could return later rows without it.
    """
    declared = table.database.tables.get(table.collection)
    if declared is None:
        return set()
    before = [(column.name, column.field) for column in declared.columns if column.field != ROW_KEY]
    after = [(column.name, column.field) for column in described.columns]
    changed: set[str] = set()
    for (old_name, old_field), (new_name, new_field) in zip_longest(before, after, fillvalue=("", "")):
        if old_name != new_name:
            changed.update(name.upper() for name in (old_name, old_field, new_name, new_field))
    return changed
