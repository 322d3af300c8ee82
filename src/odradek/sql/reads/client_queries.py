"""Chooses how to answer a SELECT or PRINT, and authorizes each topic that it reads."""

from __future__ import annotations

import random
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import lru_cache, partial
from typing import Final, final

from odradek.sql.adhoc.conditions import Bounds
from odradek.sql.adhoc.plans import PlanCache
from odradek.sql.analysis.null_rule import null_rule_warnings
from odradek.sql.binder.names import matching
from odradek.sql.catalog.catalog import Catalog
from odradek.sql.catalog.model import Source
from odradek.sql.catalog.plan import QueryPlan
from odradek.sql.copies.table_layout import key_layout
from odradek.sql.ddl.view_commands import suggesting_view
from odradek.sql.dialect import Dialect
from odradek.sql.errors import SqlError
from odradek.sql.faults import Finding
from odradek.sql.planner.environment import Facts
from odradek.sql.planner.preloading import awaited_tables
from odradek.sql.planner.queries import plan_push
from odradek.sql.reads.bound_lookups import BoundLookup, BoundLookups
from odradek.sql.reads.database_reads import DatabaseReads
from odradek.sql.reads.declared_source import StateScan
from odradek.sql.reads.following import Follower
from odradek.sql.reads.fresh_reads import FreshReads
from odradek.sql.reads.index_reads import choose_index, index_layouts
from odradek.sql.reads.printing import print_topic
from odradek.sql.reads.pull import TablePulls, is_simple, pull_source
from odradek.sql.reads.push import PushQuery
from odradek.sql.reads.query_warnings import QueryWarnings
from odradek.sql.reads.read_check import ReadCheck
from odradek.sql.reads.running import QueryContext, explain_query, run_query
from odradek.sql.reads.tables import Tables
from odradek.sql.reads.view_snapshots import ViewSnapshots
from odradek.sql.results import Rows
from odradek.sql.running.persistent import PersistentQueries
from odradek.sql.server.errors import TooManyQueries
from odradek.sql.server.open_queries import OpenQueries
from odradek.sql.server.permissions import Permissions, Reads
from odradek.sql.server.services import Services
from odradek.sql.server.settings import (
    ADHOC_BYTES,
    ADHOC_MAX,
    ADHOC_SPILL_BYTES,
    ADHOC_STRICT,
    ARITHMETIC,
    COLLATIONS,
    PULL_ENABLED,
    PULL_LIMITS,
    PULL_MAX,
    PULL_RATE_MAX,
    PUSH_MAX,
    STREAM_PULLS,
    SqlSettings,
)
from odradek.sql.server.visibility import sees_source
from odradek.sql.sources.source_catalogs import SourceCatalogs
from odradek.sql.syntax.expressions import ColumnRef
from odradek.sql.syntax.parameters import nodes_of, with_fixed_clock
from odradek.sql.syntax.parser import StatementText, parse_statement
from odradek.sql.syntax.queries import Query, Select, SelectExpression, SourceRef
from odradek.sql.syntax.statements import Print, Statement
from odradek.sql.types.schema import Column
from odradek.web.limits import RequestRate

_ID_BITS: Final = 63
_DIALECTS_CACHED: Final = 32
_SYNTAX_TREES_MAX: Final = 256


@final
class ClientQueries:
    """The methods raise SqlError and ClientError."""

    def __init__(self, services: Services, queries: PersistentQueries, tables: Tables, catalogs: SourceCatalogs) -> None:
        self.push: dict[str, PushQuery | Follower] = {}
        self._services = services
        self._queries = queries
        self._tables = tables
        self.warnings = QueryWarnings(services, queries)
        self.databases = DatabaseReads(services, queries, catalogs)
        self.fresh = FreshReads(services, queries, catalogs, self.databases)
        self._cached_pulls = lru_cache(_DIALECTS_CACHED)(self._new_pulls)
        self.open = OpenQueries(services.settings, services.activity.metrics)
        self._rate = RequestRate(services.settings[PULL_RATE_MAX])
        self._has_rate_limit = services.settings[PULL_RATE_MAX] != PULL_RATE_MAX.default
        self.lookups = BoundLookups(services, tables, self.warnings, self.databases, self._admit_lookup)
        self.plans = PlanCache()
        self._planned_state = services.state
        self.parse = lru_cache(_SYNTAX_TREES_MAX)(_parse)

    def forget_outdated(self) -> None:
        self.lookups.forget_outdated()
        if self._planned_state is not self._services.state:
            self._planned_state = self._services.state
            self.plans.clear()

    def _check_rate(self) -> None:
        if self._has_rate_limit and self._rate.wait_s("", self._services.loop.time()):
            self._services.activity.metrics.rejections["pull_rate"] += 1
            raise TooManyQueries(f"Host is at rate limit for pull queries. Currently set to {self._services.settings[PULL_RATE_MAX]} qps.")

    def _admit_lookup(self, permissions: Permissions) -> None:
        """A bound lookup ends before any other work runs, so it needs no slot."""
        self._check_rate()

    def bind_lookup(self, query: Query, settings: SqlSettings) -> BoundLookup | None:
        return self.lookups.bind(query, settings, self._pulls(settings))

    def lookup_in_copy(self, query: Query, settings: SqlSettings, permissions: Permissions) -> Rows | None:
        rows = self.lookups.run_in_copy(query, settings, self._pulls(settings), permissions)
        if rows is not None:
            rows.query_id = f"query_{random.getrandbits(_ID_BITS)}"
        return rows

    def _new_pulls(self, arithmetic: str, dialect: Dialect, keeps_collations: bool) -> TablePulls:
        settings = {ARITHMETIC.name: arithmetic, COLLATIONS.name: keeps_collations, **dialect.settings}
        return TablePulls(self._tables, self._services.functions.with_settings(settings))

    def _pulls(self, settings: SqlSettings) -> TablePulls:
        return self._cached_pulls(settings[ARITHMETIC].lower(), settings.dialect, settings[COLLATIONS])

    async def print(self, statement: Print, permissions: Permissions) -> Rows:
        reads = Reads(permissions)
        async with self.open.slot(PUSH_MAX, reads) as keep:
            await reads.read(statement.topic)
            return keep(await print_topic(self._services, permissions, statement, f"print_{random.getrandbits(_ID_BITS)}"))

    async def _pull_source(self, query: Query, settings: SqlSettings, reads: Reads, *, is_costly: bool = True) -> Source | None:
        """Return the authorized source of a pull query. A hidden one counts as missing."""
        state, permissions = self._services.state, reads.permissions
        source = await permissions.thread.run_if(is_costly, partial(pull_source, query, state.catalog, self._pulls(settings).functions))
        if source is None or not sees_source(permissions.caller, state, source):
            return None
        await reads.read(source.topic)
        return source

    async def select(
        self,
        query: Query,
        settings: SqlSettings,
        permissions: Permissions,
        on_progress: Callable[[str], None] | None,
        now_us: int,
    ) -> Rows:
        reads, thread, is_costly = Reads(permissions), permissions.thread, not is_simple(query)
        if query.emit is not None:
            async with self.open.slot(PUSH_MAX, reads) as keep:
                push = await self.push_query(query, settings, reads, is_bounded=False)
                self._queries.demand(push.plan.sources)
                awaited = push.plan.sources if isinstance(push, Follower) else awaited_tables(push.plan)
                check = ReadCheck(self.warnings, self.databases, push.plan.sources, settings, reads)
                check.add(await self._tables.prepare(awaited, settings))
                await check.before_read()
                push.rows.rejects_faults = check.rejects_faults
                rows = await check.attach(keep(await push.start()))
                self.push[rows.query_id] = push
                rows.on_close.append(lambda: self.push.pop(rows.query_id))
                return rows
        if not settings[PULL_ENABLED]:
            raise SqlError("Pull queries are disabled.", hint=f"Set {PULL_ENABLED.name}=true to enable this feature.")
        self._check_rate()
        if query.limit is not None and query.limit < 0:
            raise SqlError("Pull queries don't support negative integers in the LIMIT clause.")
        source = await self._pull_source(query, settings, reads, is_costly=is_costly)
        if source is not None and is_costly and settings.dialect.is_standard:
            query = await thread.run(with_fixed_clock, query, now_us)
        if source is not None and query.limit is not None and not settings[PULL_LIMITS]:
            raise SqlError("LIMIT clause in pull queries is currently disabled.", hint=f"Set {PULL_LIMITS.name}=true.")
        query_id = f"query_{random.getrandbits(_ID_BITS)}"
        async with self.open.slot(PULL_MAX, reads) as keep:
            names = [source.name] if source else await thread.run(_source_names, query, permissions.visible().catalog)
            check = ReadCheck(self.warnings, self.databases, names, settings, reads, query)
            check.add(await self._tables.prepare(names, settings))
            if source is not None and source.view and source is not self._services.state.catalog.sources.get(source.name):
                # The view has switched to its replacement meanwhile.
                source = await self._pull_source(query, settings, reads, is_costly=is_costly)
            is_three_valued = settings.dialect.is_standard or (
                source and source.is_view_or_captured and self._tables.is_readable(source.name)
            )
            if names and not is_three_valued and (is_costly or _computes_values(query)):
                find = partial(null_rule_warnings, query, permissions.visible().catalog, self._services.functions)
                check.add([Finding(text) for text in await thread.run_if(is_costly, find)])
            await check.before_read()
            if source is not None and isinstance(query, Select) and (source.kind == "STREAM" or self._tables.is_readable(source.name)):
                if source.kind == "TABLE":
                    rows = await self._pulls(settings).run(query, source, settings, query_id, thread if is_costly else None)
                    return await self.lookups.checked(keep(rows), check, source, settings, permissions)
                if settings[STREAM_PULLS]:
                    push = await self.push_query(replace(query, emit="CHANGES"), settings, reads, is_bounded=True)
                    push.rows.rejects_faults = check.rejects_faults
                    rows = await push.start()
                else:
                    raise SqlError("Pull queries on streams are disabled.", hint=f"Add EMIT CHANGES, or set {STREAM_PULLS.name}=true.")
                return await check.attach(keep(rows))
        async with self.open.slot(ADHOC_MAX, reads) as keep:
            snapshots = ViewSnapshots()
            context = self._adhoc_context(settings, reads, on_progress, self._tables.within(snapshots))
            rows = await run_query(query, replace(context, rejects_faults=check.rejects_faults, now_us=now_us))
            rows.on_close.append(snapshots.close)
            rows.query_id = query_id
            await keep(rows).settle()
            return await self.lookups.checked_copy(rows, check, names, settings, permissions)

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

    async def columns(self, query: Query, settings: SqlSettings, reads: Reads, *, settles: bool = False) -> tuple[Column, ...]:
        """The columns of a query's result. With `settles`, an ad hoc query runs until its inferred types are final."""
        source = None if query.emit else await self._pull_source(query, settings, reads, is_costly=not is_simple(query))
        if query.emit is not None or (source is not None and source.kind == "STREAM"):
            return (await self.push_query(replace(query, emit=query.emit or "CHANGES"), settings, reads, is_bounded=True)).rows.columns
        if source is not None and isinstance(query, Select) and self._tables.is_readable(source.name):
            pulls = self._pulls(settings)
            return await reads.permissions.thread.run_if(not is_simple(query), partial(pulls.columns, query, source))
        async with self.open.slot(PULL_MAX, reads), await run_query(query, self._adhoc_context(settings, reads, None)) as rows:
            if settles and query.limit != 0:
                # The parameters are placeholders, which may cause an error that the real values would not.
                async with self.open.slot(ADHOC_MAX, reads):
                    with suppress(SqlError):
                        await rows.settle()
            return rows.columns

    async def explain(self, query: Query, settings: SqlSettings, reads: Reads, *, analyze: bool) -> str:
        async with self.open.slot(ADHOC_MAX, reads):
            text = await explain_query(query, self._adhoc_context(settings, reads, None), analyze)
        reads.check()
        return text

    async def push_query(self, query: Query, settings: SqlSettings, reads: Reads, *, is_bounded: bool) -> PushQuery | Follower:
        services, permissions = self._services, reads.permissions
        catalog, environment = permissions.visible().catalog, permissions.environment(settings)
        source = await self._pull_source(query, settings, reads)
        if source is not None and source.is_view_or_captured and isinstance(query, Select) and query.emit == "CHANGES":
            query_id = f"transient_{source.name}_{random.getrandbits(_ID_BITS)}"
            return await permissions.thread.run(Follower, services, permissions, query, source, settings, query_id)

        def planned() -> QueryPlan:
            with nullcontext() if is_bounded else suggesting_view(query, catalog, Facts(environment)):
                return plan_push(query, catalog, environment)

        plan = await permissions.thread.run(planned)
        for topic in plan.topics:
            await reads.read(topic)
        query_id = f"transient_{plan.sources[0]}_{random.getrandbits(_ID_BITS)}"
        return PushQuery(services, permissions, plan, settings, query_id, is_bounded=is_bounded)

    def _adhoc_context(
        self, settings: SqlSettings, reads: Reads, on_progress: Callable[[str], None] | None, reader: Tables | None = None
    ) -> QueryContext:
        self.forget_outdated()
        services, tables, catalog = self._services, reader or self._tables, reads.permissions.visible().catalog

        def scan_table(name: str, bounds: Bounds) -> StateScan:
            source = catalog.sources[name]
            layouts = index_layouts(source, catalog) if source.view else {}
            if source.upstream is not None:
                layouts = {"key": key_layout(source)}
            index = choose_index(layouts, bounds.conditions, bounds.alias, functions, has_text_times=bounds.has_text_times)
            return StateScan(
                lambda: tables.batches(source, settings, index) if tables.is_readable(name) else None,
                index and index.label,
                None if index is None else index.ranges,
            )

        functions = self._pulls(settings).functions
        return QueryContext(
            catalog=catalog,
            guard=reads,
            formats=reads.permissions.formats.with_arithmetic(wraps=functions.wraps),
            functions=functions,
            admin=services.cluster.admin,
            user=reads.permissions.caller.principal,
            column_cache=services.column_cache,
            plans=self.plans,
            server_formats=services.formats,
            scan_table=scan_table,
            copies=services.copies,
            table_copies=services.table_copies.copies,
            memory_bytes=settings[ADHOC_BYTES],
            spill_bytes=settings[ADHOC_SPILL_BYTES],
            is_strict=settings[ADHOC_STRICT],
            on_progress=on_progress,
        )


def _parse(piece: StatementText, dialect: Dialect, user: str) -> Statement:
    """`user` is a part of the cache's key, so that a response time does not reveal the queries of other users."""
    return parse_statement(piece, dialect=dialect)


def _source_names(query: Query, catalog: Catalog) -> list[str]:
    """The declared sources in all FROM clauses, including those of subqueries."""
    written = {node.full_name for node in nodes_of(query) if isinstance(node, SourceRef)}
    return catalog.underlying(name for one in written for name in matching(one, [*catalog.sources, *catalog.plain_views]))


def _computes_values(query: Query) -> bool:
    return not isinstance(query, Select) or any(
        isinstance(one, SelectExpression) and type(one.expression) is not ColumnRef for one in query.items
    )
