"""Pull queries in ksqlDB's sense: a filter and a projection over one table or stream. Any other SELECT without EMIT is an ad hoc query."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple, final

import pyarrow as pa

from odradek.sql.binder.conditions import conjuncts
from odradek.sql.binder.lookup_keys import Keys
from odradek.sql.binder.semantics import semantics_of
from odradek.sql.binder.table_reads import adapt_select, needs_standard_names
from odradek.sql.catalog.catalog import Catalog
from odradek.sql.catalog.model import Source
from odradek.sql.codegen.writer import EvaluationError
from odradek.sql.errors import SqlError
from odradek.sql.expressions.text_order import NumericTextWarning
from odradek.sql.functions.aggregate_forms import function_kind
from odradek.sql.functions.registry import FunctionKind, Functions
from odradek.sql.reads.column_scans import ColumnScan, RowFunction
from odradek.sql.reads.index_reads import IndexRead, choose_index, index_layouts
from odradek.sql.reads.key_ranges import key_range
from odradek.sql.reads.projection import Projection
from odradek.sql.reads.tables import Tables
from odradek.sql.reads.view_snapshots import ViewSnapshots
from odradek.sql.results import Rows
from odradek.sql.rows.source_rows import query_columns
from odradek.sql.server.settings import RANGE_SCANS, TABLE_SCANS, SqlSettings
from odradek.sql.syntax.batch_features import batch_feature
from odradek.sql.syntax.expressions import (
    Between,
    Cast,
    ColumnRef,
    Comparison,
    Dereference,
    Expression,
    FunctionCall,
    InList,
    IsNull,
    Literal,
    Logical,
    children,
    walk,
)
from odradek.sql.syntax.fingerprints import fingerprint
from odradek.sql.syntax.queries import AllColumns, AllFields, Exists, InSubquery, Query, ScalarSubquery, Select, SelectExpression, SourceRef
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import STRING, Row, nested_types
from odradek.sql.user_threads import UserThread
from odradek.sql.views.indexes import IndexLayout

# A query that reaches its LIMIT within this many rows of a view does not justify a copy of all of them.
_PREVIEW_ROWS_MAX: Final = 10_000
_SIMPLE_NODES_MAX: Final = 200
_CACHED_MAX: Final = 256
_CACHED_RANGES_MAX: Final = 200
_FAILED: Final = "An expression failed and became NULL"
_MIRRORED: Final = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


def is_simple(query: Query) -> bool:
    """Whether a query only selects and compares a few columns, so that the event loop can afford to plan it."""
    if not isinstance(query, Select) or not isinstance(query.source, SourceRef) or query.ctes:
        return False
    pending: list[object] = [*query.items, query.where]
    for _ in range(_SIMPLE_NODES_MAX):
        if not pending:
            return True
        match pending.pop():
            case None | ColumnRef() | Literal() | AllColumns():
                pass
            case Comparison(_, left, right) | Logical(_, left, right):
                pending += (left, right)
            case SelectExpression(inner) | Dereference(inner) | IsNull(inner) | Cast(inner):
                pending.append(inner)
            case Between(operand, low, high):
                pending += (operand, low, high)
            case InList(operand, values):
                pending += (operand, *values)
            case _:
                break
    return False


def pull_source(query: Query, catalog: Catalog, functions: Functions, *, allows_schema: bool = False) -> Source | None:
    """Return the source of a query that ksqlDB would accept as a pull query, or None."""
    if not isinstance(query, Select) or not isinstance(query.source, SourceRef):
        return None
    if query.source.schema == "" or (query.source.schema and not query.emit and not allows_schema):
        return None
    if query.window or query.group_by or query.partition_by or query.having or query.distinct or query.order_by or query.ctes:
        return None
    if query.offset is not None or batch_feature(query) or (source := catalog.sources.get(query.source.full_name)) is None:
        return None
    if source.upstream is not None and source.upstream.children:
        return None
    if not query.emit and needs_standard_names(query, source, functions):
        return None
    roots = [item.base if isinstance(item, AllFields) else item.expression for item in query.items if not isinstance(item, AllColumns)]
    for node in (node for root in (*roots, query.where) if root is not None for node in walk(root)):
        if isinstance(node, ColumnRef):
            if node.name in ("ROWPARTITION", "ROWOFFSET"):
                return None
        elif isinstance(node, FunctionCall):
            kind = function_kind(node.name, functions)
            if kind is FunctionKind.AGGREGATE or (kind is FunctionKind.TABLE and source.kind == "TABLE"):
                return None
        elif isinstance(node, ScalarSubquery | InSubquery | Exists) or batch_feature(node):
            return None
    return source


class _Problems(threading.local):
    """The first failure and the warnings of the rows that a thread is projecting."""

    def __init__(self) -> None:
        self.failure: str | None = None
        self.warnings: list[str] = []


class _ScanFilter(NamedTuple):
    """A compiled WHERE, and the index that it can use in this catalog."""

    catalog: Catalog
    matches: Callable[[Row], bool] | None
    index_read: IndexRead | None


@final
class TablePulls:
    """Projections and simple filters are cached, so a lookup by key or a repeated scan compiles nothing."""

    def __init__(self, tables: Tables, functions: Functions) -> None:
        self._tables = tables
        self.functions = functions
        self._projections: dict[object, Projection] = {}
        self._filters: dict[object, _ScanFilter] = {}
        self._problems = _Problems()
        # The indexes of the views in one catalog.
        self._layouts: tuple[Catalog, dict[str, dict[str, IndexLayout]]] = Catalog(), {}

    def columns(self, query: Select, source: Source) -> tuple[Column, ...]:
        """This also binds WHERE, which gives the parameters their types."""
        query = adapt_select(query, source, self.functions)
        projection = self._projection(query, source)
        if query.where is not None and semantics_of(self.functions).has_postgres_operators:
            projection.binder.condition(query.where)
        return projection.columns

    def projection(self, query: Select, source: Source) -> Projection:
        return self._projection(adapt_select(query, source, self.functions), source)

    def only_key(self, query: Select, source: Source) -> Row | None:
        """Return the key that a WHERE clause selects, if it selects one and has no other condition."""
        query = adapt_select(query, source, self.functions)
        found = None if query.where is None else self._projection(query, source).binder.keys(query.where)
        return found.keys[0] if found is not None and found.is_exact and len(found.keys) == 1 else None

    def _plan(
        self, query: Select, source: Source, warnings: list[str]
    ) -> tuple[Projection, Callable[[Row], bool] | None, Keys | IndexRead | None]:
        self._problems.warnings = warnings
        projection, where = self._projection(query, source), query.where
        if where is None:
            return projection, None, None
        keys = projection.binder.keys(where)
        if keys is None:
            scan = self._scan_filter(query, where, projection)
            return projection, scan.matches, scan.index_read
        if keys.is_exact:
            return projection, None, keys
        return projection, projection.compile_filter(projection.binder.condition(where)), keys

    def _scan_filter(self, query: Select, where: Expression, projection: Projection) -> _ScanFilter:
        source, catalog = projection.source, self._tables.catalog
        condition = fingerprint(where)
        known = self._filters.get((projection, condition))
        if known is not None and known.catalog is catalog:
            return known
        index = self._index(query, source) if source.view else None
        if index is not None and index.is_exact:
            scan = _ScanFilter(catalog, index.contains, index)
        else:
            scan = _ScanFilter(catalog, projection.compile_filter(projection.binder.condition(where)), index)
        # A simple query calls no function, so it does not read the clock.
        is_reusable = condition is not None and is_simple(query) and not _may_order_text(where, source)
        if is_reusable and (index is None or len(index.ranges) <= _CACHED_RANGES_MAX):
            if len(self._filters) >= _CACHED_MAX:
                self._filters.clear()
            self._filters[projection, condition] = scan
        return scan

    def _index(self, query: Select, view: Source) -> IndexRead | None:
        assert isinstance(query.source, SourceRef)
        catalog, (known, layouts) = self._tables.catalog, self._layouts
        if catalog.sources.get(view.name) is not view:
            return None
        if known is not catalog:
            self._layouts = catalog, (layouts := {})
        if view.name not in layouts:
            layouts[view.name] = index_layouts(view, catalog)
        return choose_index(layouts[view.name], conjuncts(query.where), query.source.alias or view.name, self.functions)

    async def run(self, query: Select, source: Source, settings: SqlSettings, query_id: str, thread: UserThread | None) -> Rows:
        """Without `thread`, the query must be simple. Raises SqlError."""
        adapt = partial(adapt_select, query, source, self.functions)
        query = await thread.run(adapt) if thread else adapt()
        where, warnings = query.where, list[str]()
        projection, matches, found = (
            await thread.run(self._plan, query, source, warnings) if thread else self._plan(query, source, warnings)
        )

        def filter_and_project(row: Row) -> Row | None:
            return projection.project(row) if matches is None or matches(row) else None

        async def evaluated(stored: list[Row], function: RowFunction, check: Callable[[], None] = lambda: None) -> list[Row]:
            if thread is None:
                return self._projected(stored, function, warnings)
            result: list[Row] = []
            await thread.in_slices(lambda chunk: result.extend(self._projected(chunk, function, warnings)), stored, check)
            return result

        index = found if isinstance(found, IndexRead) else None
        stored = None if index is None else await self._tables.find(source, settings, index)
        if isinstance(found, Keys) and where is not None:
            times = _window_starts(where) if source.window is not None else (None, None)
            with closing(ViewSnapshots()) as snapshots:
                tables = self._tables.within(snapshots) if len(found.keys) > 1 else self._tables
                stored = await tables.lookup(source, found.keys, settings, times)
        if stored is not None:
            rows = Rows.of(projection.columns, (await evaluated(stored, filter_and_project))[: query.limit], query_id)
            rows.warnings = warnings
            return rows
        if not (index or settings[TABLE_SCANS] or (settings[RANGE_SCANS] and _is_key_range(where, source.schema.keys))):
            raise SqlError(
                "WHERE clause missing key column for disjunct." if where else "Missing WHERE clause.",
                hint=f"Pull queries require a WHERE clause that includes a key equality expression, unless {TABLE_SCANS.name}=true.",
            )
        snapshots = ViewSnapshots()
        # The stored keys of a view are not in the order of their values.
        keys = key_range(where, source.schema.keys[0]) if len(source.schema.keys) == 1 and not source.view else None
        tables = self._tables.within(snapshots)

        async def results() -> AsyncIterator[list[Row] | pa.Table]:
            evaluate = partial(evaluated, check=rows.check_running)
            is_preview = query.limit is not None and query.limit <= _PREVIEW_ROWS_MAX and not (where and tables.has_copy(source))
            batches = None if is_preview else await tables.columns(source, index)
            if batches is None:
                read_count = 0
                async for page in tables.scan(source, settings, keys, index):
                    read_count += len(page)
                    if is_preview and read_count > _PREVIEW_ROWS_MAX:
                        await tables.request_copy(source)
                    yield await evaluate(page, filter_and_project)
            else:
                plan = partial(ColumnScan, projection, where, matches, thread)
                scan = await thread.run(plan) if thread else plan()
                async for result in scan.results(batches, evaluate, lambda: rows.accepts_tables):
                    yield result

        rows = Rows(projection.columns, self._limited(results(), query.limit), query_id, warnings=warnings)
        rows.on_close.append(snapshots.close)
        return rows

    def _on_error(self, message: str, cause: BaseException, row: Row) -> None:
        if not isinstance(cause, NumericTextWarning):
            if semantics_of(self.functions).errors_end_query:
                raise cause if isinstance(cause, EvaluationError) else EvaluationError(message)
            self._problems.failure = self._problems.failure or message
        elif message not in self._problems.warnings:
            self._problems.warnings.append(message)
            # A compiled projection warns only once, and the next query needs the warning too.
            self._projections.clear()

    def _projected(self, stored: Sequence[Row], project: Callable[[Row], Row | None], warnings: list[str]) -> list[Row]:
        self._problems.failure, self._problems.warnings = None, warnings
        rows = [row for row in map(project, stored) if row is not None]
        if self._problems.failure is not None and not any(one.startswith(_FAILED) for one in warnings):
            warnings.append(f"{_FAILED}: {self._problems.failure}")
        return rows

    async def _limited(self, results: AsyncIterator[list[Row] | pa.Table], limit: int | None) -> AsyncGenerator[list[Row], None]:
        async for result in results:
            rows = result[:limit]
            yield rows if isinstance(rows, list) else [rows]
            await asyncio.sleep(0)
            if limit is not None and (limit := limit - len(rows)) == 0:
                return

    def _projection(self, query: Select, source: Source) -> Projection:
        assert isinstance(query.source, SourceRef)
        key = fingerprint((source.name, query.source.alias, query.items))
        found = self._projections.get(key)
        if found is None or found.source is not source:
            if len(self._projections) >= _CACHED_MAX:
                self._projections.clear()
            found = Projection(query, source, query.source.alias or source.name, self.functions, self._on_error)
            if key is not None:
                self._projections[key] = found
        return found


def _may_order_text(where: Expression, source: Source) -> bool:
    """Such a filter samples its operands for a warning, so it has the state of one query."""
    not_text = {column.name for column in query_columns(source) if STRING not in nested_types(column.type)}
    for node in walk(where):
        if isinstance(node, Between) or (isinstance(node, Comparison) and node.operator in ("<", "<=", ">", ">=")):
            has_other_type = any(isinstance(operand, ColumnRef) and operand.name in not_text for operand in children(node))
            if not has_other_type:
                return True
    return False


def _is_key_range(condition: Expression | None, keys: Sequence[Column]) -> bool:
    """Return whether every alternative of a condition compares the only key column with a constant."""
    match condition:
        case Logical(operator, left, right):
            return (any if operator == "AND" else all)(_is_key_range(side, keys) for side in (left, right))
        case Between(operand, low, _):
            return _is_key_range(Comparison(">=", operand, low), keys)
        case Comparison(operator, left, right) if operator in _MIRRORED and len(keys) == 1:
            columns = [node for node in walk(condition) if isinstance(node, ColumnRef)]
            return [one.name for one in columns] == [keys[0].name] and columns[0] in (left, right)
    return False


def _window_starts(where: Expression) -> tuple[int | None, int | None]:
    """Bounds that every matching WINDOWSTART is within. They only narrow the read, and the filter still applies."""
    low = high = None
    pending = [where]
    while pending:
        condition = pending.pop()
        if isinstance(condition, Logical) and condition.operator == "AND":
            pending += (condition.left, condition.right)
        elif isinstance(condition, Comparison) and condition.operator in _MIRRORED:
            if isinstance(condition.left, Literal):
                condition = replace(condition, operator=_MIRRORED[condition.operator], left=condition.right, right=condition.left)
            column, bound = condition.left, condition.right
            if isinstance(column, ColumnRef) and column.name == "WINDOWSTART" and isinstance(bound, Literal) and type(bound.value) is int:
                low = max(bound.value, 0) if condition.operator in ("=", ">", ">=") else low
                high = max(bound.value, 0) if condition.operator in ("=", "<", "<=") else high
    return low, high
