"""Runs an ad hoc query from asyncio. Each query has a thread that feeds its DuckDB process, and advances only while it is read."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache, partial
from typing import Any, Final, TypeVar, final

import pyarrow as pa

from odradek.base.errors import OdradekError
from odradek.client.admin.admin_client import AdminClient
from odradek.sql.engines.adhoc.column_cache import ColumnCache
from odradek.sql.engines.adhoc.conditions import Bounds
from odradek.sql.engines.adhoc.execution import Execution
from odradek.sql.engines.adhoc.json_topic import ColumnsChanged
from odradek.sql.engines.adhoc.loop_bridge import LoopBridge
from odradek.sql.engines.adhoc.program import Program
from odradek.sql.engines.adhoc.run import BATCH_ROWS, MEMORY_BYTES_DEFAULT, SPILL_BYTES_DEFAULT, Batch, Run
from odradek.sql.engines.adhoc.skipped_records import SkippedRecords
from odradek.sql.engines.adhoc.sources import Source, UnknownSource
from odradek.sql.engines.adhoc.topic_access import TopicGuard, TopicNames, find_topic
from odradek.sql.engines.adhoc.topic_source import TopicSource
from odradek.sql.engines.adhoc.topics import CurrentRanges, RecordsDeleted, Topics
from odradek.sql.engines.columnar.space import CopySpace
from odradek.sql.engines.duck.storage import rows_of
from odradek.sql.engines.views.event_time.late_records import ViewLateness
from odradek.sql.errors import LimitExceeded, SqlError, WrongType, nearest
from odradek.sql.language.binder.names import UnknownName, matching
from odradek.sql.language.catalog import model
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.references import SHARED_SCHEMA, expand_views
from odradek.sql.language.catalog.skips import SKIPPED_SCHEMA
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import ColumnRef
from odradek.sql.language.syntax.parameters import nodes_of, with_fixed_clock
from odradek.sql.language.syntax.queries import AllColumns, Join, Query, Select, SelectExpression, SourceRef
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BYTES
from odradek.sql.results import Rows
from odradek.sql.runtime.ddl.watermarks import late_listings
from odradek.sql.serving.reads.declared_source import DeclaredSource, FollowedTable, StateScan
from odradek.sql.serving.reads.planning import for_duckdb, translate
from odradek.sql.serving.reads.plans import PlanCache, Planned
from odradek.sql.serving.reads.shared_views import SharedResult, SharedViewSource

T = TypeVar("T")

PROGRESS_INTERVAL_S: Final = 0.25
# How often a query is planned again because the inferred columns of a topic have changed, or its records were deleted.
RESTARTS_MAX: Final = 20
# This much of a result is held back while inferred types may still change.
HELD_ROWS: Final = 100_000
HELD_BYTES: Final = 16 << 20


async def _no_views(stream: model.Source) -> Sequence[ViewLateness]:
    return ()


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class QueryContext:
    """What a query needs from the engine. `scan_table` is called in the query's thread, and `on_progress` on the event loop."""

    catalog: Catalog
    formats: Formats
    functions: Functions
    admin: AdminClient
    # One user's queries reuse a DuckDB database. With None, the query opens a new one.
    user: str | None = None
    column_cache: ColumnCache | None = None
    current_ranges: CurrentRanges | None = None
    plans: PlanCache = field(default_factory=PlanCache)
    guard: TopicGuard = field(default_factory=TopicGuard)
    scan_table: Callable[[str, Bounds], StateScan] = lambda name, bounds: StateScan()
    copies: CopySpace = field(default_factory=CopySpace)
    # Without it, a followed table is read from its topic.
    followed_table: FollowedTable | None = None
    memory_bytes: int = MEMORY_BYTES_DEFAULT
    spill_bytes: int = SPILL_BYTES_DEFAULT
    is_strict: bool = False
    rejects_faults: bool = False
    on_progress: Callable[[str], None] | None = None
    # The result of `now()` in the standard dialect, if it is not the time of planning.
    now_us: int | None = None
    # The plan that has chosen this route, if the planner could find all sources.
    planned: Planned | None = None
    shared_views: Mapping[str, SharedResult] = field(default_factory=dict)
    # Describes the views that drop late records of a stream.
    lateness_of_views: Callable[[model.Source], Coroutine[Any, Any, Sequence[ViewLateness]]] = _no_views


async def run_query(query: Query, context: QueryContext) -> Rows:
    """Plan a query without EMIT, and return its rows. Reading them runs it. Both raise SqlError."""
    running = _RunningQuery(query, context)
    try:
        columns = await running.in_thread(running.plan)
    except BaseException:
        running.close()
        raise
    warnings: list[str] = []
    rows = Rows(columns, running.batches(warnings), warnings=warnings)
    rows.find_columns, rows.use_arrow = lambda: running.in_thread(running.settle), running.use_arrow
    rows.interrupt, rows.look_ahead = running.interrupt, lambda: running.in_thread(running.look_ahead)
    rows.on_close.append(running.close)
    return rows


async def explain_query(query: Query, context: QueryContext, analyze: bool = False) -> str:
    """Describe the plan of a query. With `analyze`, run it and add the number of rows that each step produced."""
    running = _RunningQuery(query, context)
    try:
        return await running.in_thread(lambda: running.explain(analyze=analyze))
    finally:
        running.close()


def _stops_at_limit(query: Query) -> bool:
    """Return whether a query has a LIMIT that may be reached before the first source in its FROM has been read."""
    if not isinstance(query, Select) or query.limit is None or query.order_by or query.group_by or query.ctes:
        return False
    first = query.source
    while isinstance(first, Join):
        first = first.left
    return isinstance(first, SourceRef)


def _is_star(node: object) -> bool:
    return isinstance(node, AllColumns) or (isinstance(node, ColumnRef) and (node.may_be_row or node.name == "*"))


def _is_preview(query: Query) -> bool:
    """Return whether a query is `SELECT columns FROM source LIMIT n`, which computes nothing from the values."""
    if not (isinstance(query, Select) and isinstance(query.source, SourceRef) and query.limit is not None):
        return False
    are_columns = all(not isinstance(one, SelectExpression) or isinstance(one.expression, ColumnRef) for one in query.items)
    return are_columns and query == Select(query.items, query.source, limit=query.limit)


@final
class _RunningQuery:
    """`plan`, `settle` and `explain` block, so they run through `in_thread`."""

    def __init__(self, query: Query, context: QueryContext) -> None:
        self._query = query
        self._context = context
        self._loop = asyncio.get_running_loop()
        self._run = Run(
            context.memory_bytes, is_strict=context.is_strict, is_preview=_is_preview(query), rejects_faults=context.rejects_faults
        )
        self._bridge = LoopBridge(self._loop, self._run)
        self._topics = Topics(context.admin, self._bridge, self._run, context.column_cache, context.current_ranges)
        self._topic_names = TopicNames(self._topics, context.guard)
        self._thread = ThreadPoolExecutor(1, "odradek sql query")
        self._topic_sources: dict[str, TopicSource] = {}
        self._progress_due_s = self._loop.time() + PROGRESS_INTERVAL_S
        self._tables: Generator[pa.Table] = (one for one in list[pa.Table]())
        self._held: deque[pa.Table] = deque()
        self._error: Exception | None = None
        self._plan_count = 0
        self._is_arrow = False
        self._has_sent_rows = False

    def interrupt(self) -> None:
        self._run.cancel()

    def close(self) -> None:
        self._run.cancel()
        self._bridge.close()
        # An interpreter that is shutting down accepts no work. The DuckDB process then ends with it.
        with suppress(RuntimeError):
            self._thread.submit(lambda: self._tables.close())
        self._thread.shutdown(wait=False)

    def use_arrow(self) -> None:
        self._is_arrow = True

    def plan(self) -> tuple[Column, ...]:
        planned = self._context.planned or self._planned_with_topics()
        self._run.has_star = any(map(_is_star, nodes_of(planned.query)))
        while True:
            self._plan_count += 1
            self._run.reset()
            for source in self._topic_sources.values():
                source.update_columns()
            program = Program(self._context.functions, self._run)
            sources = cache(self._source)
            try:
                translated = translate(planned, sources, program, self._context.plans)
                break
            except SqlError as error:
                if self._plan_count > RESTARTS_MAX or not self._search(error, program):
                    raise
        may_stop_early = _stops_at_limit(self._query)
        self._execution = Execution(translated, program, self._context.spill_bytes, may_stop_early=may_stop_early, user=self._context.user)
        if self._query.limit != 0:
            self._tables = self._execution.tables()
        return translated.columns

    def _planned_with_topics(self) -> Planned:
        context, dialect = self._context, self._context.functions.dialect
        query = expand_views(self._query, context.catalog, dialect, lambda name: bool(self._topic_names.matching(name)))
        query = with_fixed_clock(query, context.now_us or time.time_ns() // 1000) if dialect.is_standard else query
        return for_duckdb(query, context.functions, context.plans, context.user)

    def _search(self, error: SqlError, program: Program) -> bool:
        """Scan the topics for what their samples lack, in case that caused the error."""
        needs_bytes = isinstance(error, WrongType) and BYTES in error.expected_types
        if needs_bytes and any(source.use_binary_key() for source in self._topic_sources.values()):
            return True
        name = error.name if isinstance(error, UnknownName) else None
        return any(
            source.search(name, [index for use in program.uses if use.source is source for index in use.used])
            for source in self._topic_sources.values()
        )

    def _restarting(self, work: Callable[[], T]) -> T:
        while True:
            self._run.may_restart = self._plan_count <= RESTARTS_MAX
            try:
                return work()
            except ColumnsChanged:
                self._bridge.close()
                self.plan()
            finally:
                self._run.may_restart = False

    def _rereading(self, work: Callable[[], T]) -> T:
        """Start again at the current offsets if records were deleted, unless the client has seen rows or the columns could change."""
        while True:
            try:
                return work()
            except RecordsDeleted:
                if self._has_sent_rows or self._topic_sources or self._plan_count > RESTARTS_MAX:
                    raise
                self._bridge.close()
                self._topics.forget_all()
                self.plan()

    def settle(self) -> tuple[Column, ...]:
        if any(source.is_provisional for source in self._topic_sources.values()):
            self._held = self._restarting(self._read_ahead)
        return self._execution.columns

    def look_ahead(self) -> list[str]:
        """Return the warnings after the start of the result. An error is kept for the reader of the rows."""
        try:
            self._held = self._held or self._rereading(self._read_ahead)
        except Exception as error:
            self._error = error
        return self._run.warnings()

    def _read_ahead(self) -> deque[pa.Table]:
        held: deque[pa.Table] = deque()
        for table in self._tables:
            held.append(table)
            if sum(map(len, held)) >= HELD_ROWS or sum(one.nbytes for one in held) >= HELD_BYTES:
                break
        return held

    def explain(self, *, analyze: bool) -> str:
        self.plan()
        return "\n".join([self._restarting(lambda: self._execution.explain(analyze=analyze)), *self._run.warnings()])

    def _next_batch(self) -> Batch | None:
        if self._error is not None:
            raise self._error
        table = self._held.popleft() if self._held else self._rereading(lambda: next(self._tables, None))
        if table is None:
            return None
        self._has_sent_rows |= len(table) > 0
        columns = self._execution.columns
        if not self._is_arrow and len(table) > BATCH_ROWS:
            # The event loop encodes a whole batch of rows without a pause.
            self._held.appendleft(table.slice(BATCH_ROWS))
            table = table.slice(0, BATCH_ROWS)
        return [table] if self._is_arrow else rows_of(table, [column.type for column in columns])

    async def batches(self, warnings: list[str]) -> AsyncGenerator[Batch]:
        while (batch := await self.in_thread(self._next_batch)) is not None:
            if batch:
                yield batch
        warnings += [text for text in self._run.warnings() if text not in warnings]

    async def in_thread(self, work: Callable[[], T]) -> T:
        future, on_progress = self._loop.run_in_executor(self._thread, work), self._context.on_progress
        try:
            while on_progress is not None and not future.done():
                await asyncio.wait([future], timeout=max(0, self._progress_due_s - self._loop.time()))
                if self._loop.time() >= self._progress_due_s:
                    self._progress_due_s = self._loop.time() + PROGRESS_INTERVAL_S
                    on_progress(self._run.progress_text())
            return await future
        except RecursionError:
            raise LimitExceeded("The query is nested too deeply.") from None
        except SqlError:
            raise
        except OdradekError as error:
            raise SqlError(f"The query cannot read its data: {error}") from error
        finally:
            future.cancel()

    def _source(self, reference: SourceRef) -> Source:
        if reference.schema == SHARED_SCHEMA and reference.name in self._context.shared_views:
            return SharedViewSource(self._context.shared_views[reference.name], self._bridge, self._run, self._context.spill_bytes)
        try:
            return self._relation(reference)
        except UnknownSource:
            if (reference.schema or "").upper() != SKIPPED_SCHEMA:
                raise
        relation = self._relation(replace(reference, schema=None))
        name, find_views = reference.written or reference.name, self._context.lateness_of_views
        if not isinstance(relation, DeclaredSource):
            return SkippedRecords(name, relation.skipped_records)
        source = relation.definition
        if not relation.can_skip:
            if listings := late_listings(source.name, self._context.catalog):
                message = f"The records that the view {reference.name} drops are listed with their streams."
                raise SqlError(message, reference.position, f"Run {' '.join(listings)}")
            hint = "List those of the streams and tables that it reads."
            raise SqlError(f"{reference.name} never skips a record of its topic.", reference.position, hint)
        return SkippedRecords(name, lambda bounds: relation.skipped_records(bounds, self._bridge.call(find_views(source))))

    def _relation(self, reference: SourceRef) -> TopicSource | DeclaredSource:
        """Find a declared source with exactly this name, then a topic as it was written, then either in another case."""
        context, name = self._context, reference.name
        written = reference.written or name
        if reference.schema:
            written = f"{reference.schema}.{written}"
            name = reference.full_name if reference.full_name in context.catalog.sources else written
        declared = {} if reference.is_topic else context.catalog.sources
        if name not in declared:
            topic = find_topic(written, self._topic_names.matching(written), reference.position)
            means_table = not reference.is_topic and context.catalog.is_hidden_table(reference.full_name)
            if topic is not None and not means_table and not context.catalog.is_view_topic(topic, name):
                if topic not in self._topic_sources:
                    self._bridge.call(context.guard.read_undeclared(topic))
                    formats, skips = context.formats.with_dialect(context.functions.dialect), context.catalog.topic_skips.get(topic)
                    self._topic_sources[topic] = TopicSource(topic, self._topics, formats, self._run, skips)
                return self._topic_sources[topic]
            if len(similar := matching(name, declared)) != 1:
                hint = nearest(name, [*self._topic_names.all, *declared])
                hint = hint or "SHOW STREAMS, SHOW TABLES and SHOW TOPICS list what you can query."
                raise UnknownSource(name, f"{name} does not exist.", reference.position, hint)
            name = similar[0]
        self._bridge.call(context.guard.read(declared[name].topic))
        source = declared[name]
        scan_state, followed = partial(context.scan_table, name), context.followed_table
        return DeclaredSource(source, scan_state, self._topics, context.formats, self._bridge, self._run, context.copies, followed)
