"""The one entry point of a client's SELECT or PRINT. It authorizes each topic, checks the sources, and runs the plan's route."""

from __future__ import annotations

import random
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from typing import Final, final

from odradek.security.acl import AclOperation
from odradek.sql.engines.adhoc.conditions import Bounds
from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.engines.streaming.preloading import awaited_tables
from odradek.sql.engines.streaming.queries import plan_push
from odradek.sql.errors import SqlError
from odradek.sql.faults import Finding, mixed_commits
from odradek.sql.language.binder.names import matching
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.name_cases import check_cases
from odradek.sql.language.catalog.plan import QueryPlan
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.parser import StatementText, parse_statement
from odradek.sql.language.syntax.queries import Query, Select, SourceRef
from odradek.sql.language.syntax.statements import Print, Statement
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.sql.results import Rows
from odradek.sql.runtime.circuits.circuit import ReturnDeadline
from odradek.sql.runtime.databases.source_catalogs import SourceCatalogs
from odradek.sql.runtime.ddl.view_commands import suggesting_view
from odradek.sql.runtime.followed.versions import TableState
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.running.view_times import lateness_of_views
from odradek.sql.runtime.server.errors import TooManyQueries
from odradek.sql.runtime.server.open_queries import OpenQueries
from odradek.sql.runtime.server.permissions import Permissions, Reads, check_login
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import (
    ADHOC_BYTES,
    ADHOC_MAX,
    ADHOC_SPILL_BYTES,
    ADHOC_STRICT,
    ARITHMETIC,
    COLLATIONS,
    DEFAULT_COLLATION,
    OWN_WRITES,
    PULL_ENABLED,
    PULL_LIMITS,
    PULL_MAX,
    PULL_RATE_MAX,
    PUSH_MAX,
    SMALL_TABLE_READS,
    STREAM_PULLS,
    SqlSettings,
)
from odradek.sql.runtime.server.state import State
from odradek.sql.runtime.server.truncations import Truncations
from odradek.sql.runtime.server.visibility import allows
from odradek.sql.serving.reads.bound_queries import UsedColumns
from odradek.sql.serving.reads.clearances import Clearances
from odradek.sql.serving.reads.database_reads import DatabaseReads, TableWatch
from odradek.sql.serving.reads.declared_source import StateScan
from odradek.sql.serving.reads.followers.current_rows import CurrentRows
from odradek.sql.serving.reads.followers.following import Follower
from odradek.sql.serving.reads.fresh_reads import FreshReads
from odradek.sql.serving.reads.ksqldb_statements import ksqldb_source
from odradek.sql.serving.reads.lookups.index_reads import choose_index, index_layouts
from odradek.sql.serving.reads.planning import Planner
from odradek.sql.serving.reads.plans import PlanCache, Planned, ReadPlan, Route
from odradek.sql.serving.reads.printing import print_topic
from odradek.sql.serving.reads.push import PushQuery
from odradek.sql.serving.reads.query_warnings import QueryWarnings
from odradek.sql.serving.reads.read_check import ReadCheck
from odradek.sql.serving.reads.rows.row_plans import Result
from odradek.sql.serving.reads.rows.row_runs import NotSmall
from odradek.sql.serving.reads.rows.small_reads import SmallReads, run_at_hand
from odradek.sql.serving.reads.running import QueryContext, explain_query, run_query
from odradek.sql.serving.reads.shared_views import SharedResult, SharedViews
from odradek.sql.serving.reads.statement_tables import StatementTables
from odradek.sql.serving.reads.tables import Tables
from odradek.sql.serving.reads.view_snapshots import ViewSnapshots
from odradek.streams.errors import StoreError
from odradek.web.limits import RequestRate

_ID_BITS: Final = 63
_DIALECTS_CACHED: Final = 32
_SYNTAX_TREES_MAX: Final = 256


@dataclass(slots=True, kw_only=True)
class _Statement:
    """One query that ends, on its way to a route."""

    query: Query
    settings: SqlSettings
    reads: Reads
    now_us: int
    is_light: bool
    # Its plan, and the state in which that was made.
    planned: Planned | None = None
    state: State | None = None
    followed: StatementTables | None = None
    watch: TableWatch | None = None
    shared_views: dict[str, SharedResult] = field(default_factory=dict)


@final
class ClientQueries:
    """The methods raise SqlError and ClientError."""

    def __init__(self, services: Services, queries: PersistentQueries, tables: Tables, catalogs: SourceCatalogs) -> None:
        self.push: dict[str, PushQuery | Follower] = {}
        # How many queries each route has answered, and how many of all those had their rows at hand.
        self.route_counts: Counter[Route] = Counter()
        self.at_hand_count = 0
        self._services = services
        self._queries = queries
        self._tables = tables
        self.current_rows = CurrentRows(services, queries, tables)
        self.warnings = QueryWarnings(services, queries)
        self.databases = DatabaseReads(services, queries, catalogs, self._find_used)
        self.fresh = FreshReads(services, queries, catalogs, self.databases)
        self.clearances = Clearances(services, queries, tables, self.warnings, self.databases)
        self._small_reads = SmallReads(tables)
        self._cached_functions = lru_cache(_DIALECTS_CACHED)(self._new_functions)
        self.open = OpenQueries(services.settings, services.activity.metrics)
        self._rate = RequestRate(services.settings[PULL_RATE_MAX])
        self._has_rate_limit = services.settings[PULL_RATE_MAX] != PULL_RATE_MAX.default
        self.plans = PlanCache()
        self._planned_state = services.state
        self.parse = lru_cache(_SYNTAX_TREES_MAX)(_parse)

    @property
    def state(self) -> State:
        return self._services.state

    def forget_outdated(self) -> None:
        self.clearances.forget_outdated()
        if self._planned_state is not self._services.state:
            self._planned_state = self._services.state
            self.plans.clear()

    # Planning

    def _new_functions(self, arithmetic: str, dialect: Dialect, keeps_collations: bool, collation: str) -> Functions:
        collation_settings = {COLLATIONS.name: keeps_collations, DEFAULT_COLLATION.name: collation}
        return self._services.functions.with_settings({ARITHMETIC.name: arithmetic, **collation_settings, **dialect.settings})

    def functions(self, settings: SqlSettings) -> Functions:
        return self._cached_functions(settings[ARITHMETIC].lower(), settings.dialect, settings[COLLATIONS], settings[DEFAULT_COLLATION])

    def _planner(self, settings: SqlSettings, permissions: Permissions) -> Planner:
        self.forget_outdated()
        draft = permissions.draft
        return Planner(
            catalog=permissions.visible().catalog,
            whole_catalog=self.state.catalog if draft is None else draft.state.catalog,
            functions=self.functions(settings),
            is_stored=partial(self._is_stored, self.state.catalog),
            is_versioned=self._is_versioned,
            row_count=self._services.followers.row_count if settings[SMALL_TABLE_READS] else lambda _: None,
            plans=self.plans,
            owner=(permissions.caller.principal, self.plans.generation) if draft is None else None,
        )

    def _is_stored(self, catalog: Catalog, source: Source) -> bool:
        """A table that only a transaction's draft has is read from its topic."""
        if catalog.sources.get(source.name) is not source or source.kind != "TABLE":
            return False
        return self._is_versioned(source) or self._tables.is_readable(source.name)

    def _is_versioned(self, source: Source) -> bool:
        if source.view is None:
            return source.upstream is not None
        # In a transaction's draft, the name can be that of another view.
        current = self.state.catalog.sources.get(source.name)
        return current is not None and current.topic == source.topic and self._tables.is_in_circuit(source.name)

    def _statement(self, query: Query, settings: SqlSettings, reads: Reads, now_us: int | None) -> _Statement:
        is_light = self._planner(settings, reads.permissions).is_light(query)
        return _Statement(query=query, settings=settings, reads=reads, now_us=now_us or time.time_ns() // 1000, is_light=is_light)

    async def _current_plan(self, statement: _Statement) -> Planned:
        permissions = statement.reads.permissions
        planner = self._planner(statement.settings, permissions)
        if statement.planned is None or statement.state is not self.state or not planner.is_current(statement.planned.plan):
            # A former plan must not outlive a failed attempt.
            statement.planned, statement.state = None, self.state
            statement.planned = await permissions.thread.run_if(
                not statement.is_light, partial(planner.plan, statement.query, statement.now_us)
            )
            if statement.watch is not None:
                statement.watch.require_columns(statement.planned.plan.used)
        return statement.planned

    async def _find_used(self, query: Query, permissions: Permissions, settings: SqlSettings) -> UsedColumns | None:
        """An invalid query uses no column, so that it fails without waiting for one."""
        statement = self._statement(replace(query, emit=None), settings, Reads(permissions), None)
        try:
            return (await self._current_plan(statement)).plan.used
        except SqlError:
            return {} if query.emit is None else None

    async def _plan(self, statement: _Statement) -> Planned:
        """Return a plan for the current catalog, and authorize the sources that it knows."""
        planned = await self._current_plan(statement)
        plan = planned.plan
        if plan.is_pull and statement.query.limit is not None and not statement.settings[PULL_LIMITS]:
            raise _limit_disabled()
        statement.reads.versioned.update(source.topic for source in plan.sources if source.name in plan.versioned)
        for source in plan.sources:
            await statement.reads.read(source.topic)
        return planned

    async def _ksqldb_source(self, statement: _Statement) -> Source | None:
        permissions = statement.reads.permissions
        find = partial(ksqldb_source, statement.query, permissions.visible().catalog, self.functions(statement.settings))
        return await permissions.thread.run_if(not statement.is_light, find)

    async def _pulled_stream(self, statement: _Statement) -> Source | None:
        """ksqlDB's streaming planner answers its pull queries over a stream."""
        source = None if statement.settings.dialect.is_standard else await self._ksqldb_source(statement)
        return source if source is not None and source.kind == "STREAM" else None

    # Reads that need not wait

    def reusable_plan(self, query: Query, settings: SqlSettings, permissions: Permissions) -> Planned | None:
        """Return the plan of a query whose clock is fixed, if `answer` can run it until `state` changes."""
        planner = self._planner(settings, permissions)
        if query.emit is not None or not planner.is_light(query):
            return None
        planned = planner.plan(query, 0)
        return planned if planned.key is not None and planned.plan.rows is not None and planned.plan.is_light else None

    def answer(
        self, plan: ReadPlan, literals: Row, arguments: Row, settings: SqlSettings, permissions: Permissions, *, has_waited: bool = False
    ) -> Result | None:
        """Authorize and run a plan without waiting, so that it needs no slot. Return None, before any effect, if `select` has to.

        With `has_waited`, the plan's tables and views have the session's own writes.
        """
        caller = permissions.caller
        for source in plan.sources:
            if not allows(caller, AclOperation.READ, source.topic):
                return None
        # A transaction checks its other reads for changes.
        if permissions.versions.pins and len(plan.versioned) < len(plan.sources):
            return None
        try:
            check_login(caller)
            if settings[OWN_WRITES] and not (has_waited or self.fresh.has_own_writes(plan.sources, permissions)):
                return None
            result = None if self._services.commands.is_outdated else self._at_hand(plan, literals, arguments, settings, permissions)
        except SqlError:
            return None
        for source in plan.sources if result is not None else ():
            caller.audit("READ", "TOPIC", source.topic)
        return result

    def _at_hand(self, plan: ReadPlan, literals: Row, arguments: Row, settings: SqlSettings, permissions: Permissions) -> Result | None:
        """A run that fails is repeated in the ordinary way, which reports the faults of its sources first."""
        assert plan.rows is not None
        clearance = self.clearances.find(plan.names, settings, permissions)
        if clearance is None or time.time() >= plan.expires_s:
            return None
        try:
            tables = self.clearances.tables_of(clearance, permissions.versions, needs_latest=settings[OWN_WRITES])
            if tables is None:
                return None
            result = run_at_hand(plan.rows, literals, arguments, tables)
        except NotSmall, SqlError, StoreError:
            return None
        if self._has_rate_limit and self._rate.wait_s("", self._services.loop.time()):
            return None
        self.at_hand_count += 1
        self.route_counts[plan.route] += 1
        if plan.warnings or clearance.warnings:
            return Result(result.rows, list(dict.fromkeys([*result.warnings, *plan.warnings, *clearance.warnings])))
        return result

    async def _select_at_hand(self, statement: _Statement) -> Rows | None:
        settings, permissions = statement.settings, statement.reads.permissions
        if not statement.is_light or permissions.draft is not None:
            return None
        catalog = permissions.visible().catalog
        names = _source_names(statement.query, catalog)
        if self.clearances.find(tuple(sorted(names)), settings, permissions) is None:
            return None
        try:
            check_cases(statement.query, catalog, self._services.state.catalog)
            planned = self._planner(settings, permissions).plan(statement.query, statement.now_us)
        except SqlError:
            # A source may have a table or a column that is not declared yet.
            return None
        statement.planned, statement.state = planned, self.state
        # A version has the session's writes by now. A view has them only after the waits of an ordinary read.
        if settings[OWN_WRITES] and any(source.upstream is None for source in planned.plan.sources):
            return None
        if planned.plan.rows is None or await self._plan(statement) is not planned or statement.state is not self.state:
            return None
        result = self._at_hand(planned.plan, planned.literals, planned.arguments, settings, permissions)
        if result is None:
            return None
        rows = _rows_of(planned.plan, result)
        rows.authorize = statement.reads.check
        return rows

    # Reads

    async def print(self, statement: Print, permissions: Permissions) -> Rows:
        reads = Reads(permissions)
        async with self.open.slot(PUSH_MAX, reads) as keep:
            await reads.read(statement.topic)
            return keep(await print_topic(self._services, permissions, statement, f"print_{random.getrandbits(_ID_BITS)}"))

    async def select(
        self,
        query: Query,
        settings: SqlSettings,
        permissions: Permissions,
        *,
        await_sources: Callable[[], Awaitable[None]],
        on_progress: Callable[[str], None] | None,
        now_us: int,
    ) -> Rows:
        """The caller has waited for the session's own writes. `await_sources` waits until it may read the query's tables and views."""
        statement = self._statement(query, settings, Reads(permissions), now_us)
        if query.emit is not None:
            await await_sources()
            return await self._push(statement)
        if not settings[PULL_ENABLED]:
            raise SqlError("Pull queries are disabled.", hint=f"Set {PULL_ENABLED.name}=true to enable this feature.")
        if query.limit is not None and query.limit < 0:
            raise SqlError("Pull queries don't support negative integers in the LIMIT clause.")
        rows = await self._select_at_hand(statement)
        if rows is not None:
            return rows
        await await_sources()
        if self._has_rate_limit and self._rate.wait_s("", self._services.loop.time()):
            self._services.activity.metrics.rejections["pull_rate"] += 1
            raise TooManyQueries(f"Host is at rate limit for pull queries. Currently set to {self._services.settings[PULL_RATE_MAX]} qps.")
        async with SharedViews(query, settings.dialect, statement.reads) as shared:
            statement.shared_views = shared.results
            return shared.keep_for(await self._read(statement, on_progress))

    async def _check_shared_views(self, statement: _Statement, check: ReadCheck) -> None:
        """As for any relations of one database. The finding must not name what a view reads."""
        own = await self._names(statement)
        if own or len(statement.shared_views) > 1:
            names = [*own, *self.state.catalog.underlying(statement.shared_views)]
            if self.warnings.of_combination(sorted(set(names)), ()):
                text = "A shared view and another relation follow one database independently, so the result can mix its commits."
                check.add([mixed_commits(text, is_allowed=statement.settings.allows_mixed_commits)])

    async def _read(self, statement: _Statement, on_progress: Callable[[str], None] | None) -> Rows:
        query, settings, permissions = statement.query, statement.settings, statement.reads.permissions
        async with self.open.slot(PULL_MAX, statement.reads) as keep:
            check = await self._checked_sources(statement)
            if statement.shared_views:
                await self._check_shared_views(statement, check)
            if await self._pulled_stream(statement) is not None:
                return await check.attach(keep(await self._pull_stream(statement, check)))
            planned = await self._plan(statement)
            route, rows = await self._without_duckdb(statement, planned, rejects_faults=check.rejects_faults)
            self.route_counts[route] += 1
            if rows is not None:
                if route is Route.COLUMN_SCAN or rows.complete is None:
                    return await check.attach(keep(rows))
                return await self.clearances.checked(keep(rows), check, planned.plan, settings, permissions)
        async with self.open.slot(ADHOC_MAX, statement.reads) as keep:
            # The catalog can change while the query waits for its slot.
            if statement.followed is not None and query.limit != 0:
                await statement.followed.verify()
            planned, snapshots = await self._plan(statement), ViewSnapshots()
            context = await self._duckdb_context(statement, planned, self._tables.within(snapshots))
            rows = await run_query(query, replace(context, rejects_faults=check.rejects_faults, on_progress=on_progress))
            rows.on_close.append(snapshots.close)
            rows.warnings += planned.plan.warnings
            await keep(rows).settle()
            return await check.attach(rows)

    async def _checked_sources(self, statement: _Statement) -> ReadCheck:
        names = await self._names(statement)
        used: UsedColumns | None = {}
        # Planning reports its error again after the faults of the tables, which may have caused it.
        with suppress(SqlError):
            if self.databases.names_followed_table(names):
                used = (await self._current_plan(statement)).plan.used
        check = ReadCheck(self.warnings, self.databases, names, statement.settings, statement.reads, used)
        statement.watch = check.watch
        check.add(await self._tables.prepare(names, statement.settings))
        await check.before_read()
        followed = self._new_followed(statement, names, check.watch, check.add, check.return_deadline)
        # Waiting for a table, or failing to, would reveal its state.
        for topic in followed.topics:
            await statement.reads.read(topic)
        if statement.query.limit != 0:
            await followed.choose()
        return check

    async def _names(self, statement: _Statement) -> list[str]:
        permissions = statement.reads.permissions
        find = partial(_source_names, statement.query, permissions.visible().catalog)
        return await permissions.thread.run_if(not statement.is_light, find)

    def _new_followed(
        self,
        statement: _Statement,
        names: Sequence[str],
        watch: TableWatch | None,
        warn: Callable[[Sequence[Finding]], None],
        return_deadline: ReturnDeadline,
    ) -> StatementTables:
        permissions = statement.reads.permissions
        sources = permissions.visible().catalog.sources
        views = [sources[name] for name in names if name in sources and sources[name].view is not None]
        statement.followed = StatementTables(
            self._services, self._queries, self.warnings, views, watch, statement.settings, permissions, warn, return_deadline
        )
        statement.reads.versioned.update(statement.followed.topics)
        return statement.followed

    async def _followed(self, statement: _Statement) -> StatementTables:
        """A statement that is only described or explained has no `ReadCheck`, and chooses its versions only if it reads rows."""
        if statement.followed is not None:
            return statement.followed
        names = await self._names(statement) if self.state.catalog.databases else []
        used = None if statement.planned is None else statement.planned.plan.used
        watch = self.databases.watch(names, statement.reads.permissions.caller, used)
        return self._new_followed(statement, names, watch, lambda _: None, ReturnDeadline())

    async def _without_duckdb(self, statement: _Statement, planned: Planned, *, rejects_faults: bool) -> tuple[Route, Rows | None]:
        """Return the route that answers this run, and its rows unless that is DuckDB."""
        plan, settings, thread = planned.plan, statement.settings, statement.reads.permissions.thread
        # A scan shares the user's thread fairly between slow rows.
        if plan.rows is not None and (plan.is_light or plan.scan is None):
            followed = await self._followed(statement)
            await followed.choose()
            with suppress(NotSmall):
                result = await self._small_reads.run(planned, followed.states, settings, thread, rejects_faults=rejects_faults)
                return plan.route, _rows_of(plan, result._replace(warnings=[*result.warnings, *plan.warnings]))
        if plan.scan is None:
            return Route.DUCKDB, None
        is_costly = not plan.is_light or plan.scan.computes_values
        reader: Tables | TableState | None = self._tables
        if plan.versioned:
            followed = await self._followed(statement)
            await followed.verify()
            reader = await followed.state_of(plan.sources[0])
        assert reader is not None, "only a table is read from its topic instead"
        rows = await plan.scan.run(reader, planned.literals, planned.arguments, settings, thread if is_costly else None)
        rows.warnings += plan.warnings
        return plan.route, rows

    async def _pull_stream(self, statement: _Statement, check: ReadCheck) -> Rows:
        settings, permissions = statement.settings, statement.reads.permissions
        if statement.query.limit is not None and not settings[PULL_LIMITS]:
            raise _limit_disabled()
        if not settings[STREAM_PULLS]:
            raise SqlError("Pull queries on streams are disabled.", hint=f"Add EMIT CHANGES, or set {STREAM_PULLS.name}=true.")
        push = await self._streaming_query(replace(statement.query, emit="CHANGES"), settings, statement.reads, is_bounded=True)
        find_warnings = partial(self._planner(settings, permissions).warnings, statement.query)
        check.add(list(map(Finding, await permissions.thread.run_if(not statement.is_light, find_warnings))))
        push.rows.rejects_faults = check.rejects_faults
        self.route_counts[Route.STREAMING] += 1
        return await push.start()

    async def _push(self, statement: _Statement) -> Rows:
        settings, reads = statement.settings, statement.reads
        async with self.open.slot(PUSH_MAX, reads) as keep:
            push = await self._push_query(statement)
            self._queries.demand(push.plan.sources)
            awaited = push.plan.sources if isinstance(push, Follower) else awaited_tables(push.plan)
            check = ReadCheck(self.warnings, self.databases, push.plan.sources, settings, reads)
            check.add(await self._tables.prepare(awaited, settings, reads_topics=True))
            await check.before_read()
            push.rows.rejects_faults = check.rejects_faults
            rows = await check.attach(keep(await push.start()))
            self.route_counts[_route_of(push)] += 1
            self.push[rows.query_id] = push
            rows.on_close.append(lambda: self.push.pop(rows.query_id))
            return rows

    async def _push_query(self, statement: _Statement) -> PushQuery | Follower:
        query, settings, reads = statement.query, statement.settings, statement.reads
        source = await self._ksqldb_source(statement)
        if source is None or not source.is_view_or_captured or not isinstance(query, Select) or query.emit != "CHANGES":
            return await self._streaming_query(query, settings, reads, is_bounded=False)
        await reads.read(source.topic)
        query_id = f"transient_{source.name}_{random.getrandbits(_ID_BITS)}"
        arguments = self._services, self.current_rows, reads.permissions, query, source, settings, self.functions(settings), query_id
        return await reads.permissions.thread.run(Follower, *arguments)

    async def _streaming_query(self, query: Query, settings: SqlSettings, reads: Reads, *, is_bounded: bool) -> PushQuery:
        permissions = reads.permissions
        catalog, environment = permissions.visible().catalog, permissions.environment(settings)

        def planned() -> QueryPlan:
            with nullcontext() if is_bounded else suggesting_view(query, catalog, Facts(environment)):
                return plan_push(query, catalog, environment)

        plan = await permissions.thread.run(planned)
        for topic in plan.topics:
            await reads.read(topic)
        query_id = f"transient_{plan.sources[0]}_{random.getrandbits(_ID_BITS)}"
        return PushQuery(self._services, permissions, plan, settings, query_id, is_bounded=is_bounded)

    async def await_backfills(self, query: Query, settings: SqlSettings, permissions: Permissions) -> None:
        """Wait until the persistent queries that feed a query have processed the records that existed when they started."""
        if any(runner.may_be_backfilling for runner in self._queries.runners.values()):
            await self._queries.await_backfills(await self._names(self._statement(query, settings, Reads(permissions), None)))

    async def backfilling_views(self, query: Query, permissions: Permissions, *, is_strict: bool) -> list[str]:
        """The views in a query that have yet to catch up for the first time, or that read such a view.

        A query that is not strict needs only the views over tables with a staleness limit.
        """
        runners = self._queries.runners
        if not (waiting := {query_id for query_id, one in runners.items() if one.view is not None and one.view.is_backfilling}):
            return []
        if not is_strict and not any(source.staleness_limit_ms for source in self._services.state.catalog.sources.values()):
            return []
        catalog = permissions.visible().catalog
        names = await permissions.thread.run(_source_names, query, catalog)
        views = [name for name in names if name in catalog.sources and catalog.sources[name].view]
        views = [name for name in views if is_strict or self.warnings.staleness_limit_ms([name]) is not None]
        return [name for name in views if any(deployment.query.id in waiting for deployment in self._queries.upstream([name]))]

    # Descriptions

    async def columns(self, query: Query, settings: SqlSettings, reads: Reads, *, settles: bool = False) -> tuple[Column, ...]:
        """The columns of a query's result. With `settles`, a query of a topic runs until its inferred types are final."""
        statement = self._statement(query, settings, reads, None)
        if query.emit is not None:
            return (await self._push_query(statement)).rows.columns
        if await self._pulled_stream(statement) is not None:
            return (await self._streaming_query(replace(query, emit="CHANGES"), settings, reads, is_bounded=True)).rows.columns
        planned = await self._plan(statement)
        if planned.plan.columns is not None:
            return planned.plan.columns
        async with SharedViews(query, settings.dialect, reads) as shared:
            statement.shared_views = shared.results
            return await self._columns_in_duckdb(statement, planned, settles=settles)

    async def _columns_in_duckdb(self, statement: _Statement, planned: Planned, *, settles: bool) -> tuple[Column, ...]:
        query, reads = statement.query, statement.reads
        context = await self._duckdb_context(statement, planned, self._tables)
        async with self.open.slot(PULL_MAX, reads), await run_query(query, context) as rows:
            if settles and query.limit != 0:
                # The parameters are placeholders, which may cause an error that the real values would not.
                async with self.open.slot(ADHOC_MAX, reads):
                    with suppress(SqlError):
                        await rows.settle()
            return rows.columns

    async def explain_push(self, query: Query, settings: SqlSettings, reads: Reads) -> tuple[Route, QueryPlan]:
        push = await self._push_query(self._statement(query, settings, reads, None))
        return _route_of(push), push.plan

    async def explain(self, query: Query, settings: SqlSettings, reads: Reads, *, analyze: bool) -> tuple[Route, str]:
        """Return the route and the steps of a query that ends. With `analyze`, run it, and return the route that has answered."""
        statement = self._statement(query, settings, reads, None)
        if await self._pulled_stream(statement) is not None:
            push = await self._streaming_query(replace(query, emit="CHANGES"), settings, reads, is_bounded=True)
            async with self.open.slot(PULL_MAX, reads):
                counted = await _counted(await push.start(), reads) if analyze else []
            return Route.STREAMING, "\n".join([push.plan.explain(None).rstrip(), *counted])
        planned = await self._plan(statement)
        plan, counted = planned.plan, []
        route = plan.route
        if analyze:
            async with self.open.slot(PULL_MAX, reads):
                route, rows = await self._without_duckdb(statement, planned, rejects_faults=False)
                counted = [] if rows is None else await _counted(rows, reads)
        if route is not Route.DUCKDB:
            return route, "\n".join([*plan.steps(), *counted])
        async with SharedViews(query, settings.dialect, reads) as shared, self.open.slot(ADHOC_MAX, reads):
            statement.shared_views = shared.results
            text = await explain_query(query, await self._duckdb_context(statement, await self._plan(statement), self._tables), analyze)
        reads.check()
        return route, text

    async def _duckdb_context(self, statement: _Statement, planned: Planned, tables: Tables) -> QueryContext:
        followed = await self._followed(statement)
        services, settings, permissions = self._services, statement.settings, statement.reads.permissions
        catalog, functions = permissions.visible().catalog, self.functions(settings)

        def scan_table(name: str, bounds: Bounds) -> StateScan:
            source = catalog.sources[name]
            is_versioned = self._is_versioned(source)
            index = choose_index(
                index_layouts(source, catalog, has_copy=is_versioned),
                bounds.conditions,
                bounds.alias,
                functions,
                has_text_times=bounds.has_text_times,
                is_key_only=source.upstream is not None,
            )
            return StateScan(lambda: tables.batches(source, settings, index) if tables.is_readable(name) else None, index, is_versioned)

        return QueryContext(
            catalog=catalog,
            guard=statement.reads,
            formats=permissions.formats.with_arithmetic(wraps=functions.wraps).for_read(functions.dialect),
            functions=functions,
            admin=services.cluster.admin,
            user=permissions.caller.principal,
            column_cache=services.column_cache,
            current_ranges=Truncations(services).without_old_rows,
            plans=self.plans,
            planned=None if planned.plan.columns is None else planned,
            shared_views=statement.shared_views,
            lateness_of_views=partial(lateness_of_views, services, catalog),
            scan_table=scan_table,
            copies=services.copies,
            followed_table=followed.state_of,
            memory_bytes=settings[ADHOC_BYTES],
            spill_bytes=settings[ADHOC_SPILL_BYTES],
            is_strict=settings[ADHOC_STRICT],
            now_us=statement.now_us,
        )


def _parse(piece: StatementText, dialect: Dialect, user: str) -> Statement:
    """`user` is a part of the cache's key, so that a response time does not reveal the queries of other users."""
    return parse_statement(piece, dialect=dialect)


def _source_names(query: Query, catalog: Catalog) -> list[str]:
    """The declared sources in all FROM clauses, including those of subqueries."""
    names = []
    for written in {node.full_name for node in nodes_of(query) if isinstance(node, SourceRef)}:
        names += [written] if catalog.noun(written) else matching(written, [*catalog.sources, *catalog.plain_views])
    return catalog.underlying(names)


def _rows_of(plan: ReadPlan, result: Result) -> Rows:
    rows = Rows.of(plan.columns or (), result.rows)
    rows.warnings = result.warnings
    return rows


def _route_of(push: PushQuery | Follower) -> Route:
    return Route.FOLLOW if isinstance(push, Follower) else Route.STREAMING


async def _counted(rows: Rows, reads: Reads) -> list[str]:
    """Read a result, and return the last lines of EXPLAIN ANALYZE."""
    rows.authorize = reads.check
    async with rows:
        count = sum([len(batch) async for batch in rows])
    return [f"> result  [{count:,} rows]", *rows.warnings]


def _limit_disabled() -> SqlError:
    return SqlError("LIMIT clause in pull queries is currently disabled.", hint=f"Set {PULL_LIMITS.name}=true.")
