"""Filters and projects one view or one table with state stores, however many rows that takes. It reads columns if it can, else pages."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import closing
from functools import partial
from typing import Final, NamedTuple, NoReturn, final

import pyarrow as pa

from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.errors import SqlError
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.semantics import semantics_of
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.codegen.compiler import text_samples
from odradek.sql.language.codegen.writer import failing
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import (
    Arithmetic,
    Between,
    ColumnRef,
    Comparison,
    Expression,
    FunctionCall,
    Like,
    Logical,
    walk,
)
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.sql.results import Rows
from odradek.sql.runtime.followed.versions import TableState
from odradek.sql.runtime.server.settings import RANGE_SCANS, TABLE_SCANS, SqlSettings
from odradek.sql.serving.reads.arguments import Arguments
from odradek.sql.serving.reads.bound_queries import stored_columns
from odradek.sql.serving.reads.column_scans import ColumnScan, RowFunction
from odradek.sql.serving.reads.copy_reads import read_columns
from odradek.sql.serving.reads.lookups.access_paths import KeyRead
from odradek.sql.serving.reads.lookups.index_ranges import MIRRORED
from odradek.sql.serving.reads.lookups.index_reads import IndexRead
from odradek.sql.serving.reads.lookups.key_ranges import key_range
from odradek.sql.serving.reads.projection import Projection, combined
from odradek.sql.serving.reads.query_shapes import Shape
from odradek.sql.serving.reads.rows import row_runs
from odradek.sql.serving.reads.rows.row_plans import RowPlan
from odradek.sql.serving.reads.rows.row_runs import RowRun, report_to_current_run
from odradek.sql.serving.reads.tables import Tables
from odradek.sql.serving.reads.view_rows import column_batches, exact_pages, scanned_ranges
from odradek.sql.serving.reads.view_snapshots import ViewSnapshots
from odradek.sql.user_threads import UserThread

# A query that reaches its LIMIT within this many rows of a view does not justify a copy of all of them.
_PREVIEW_ROWS_MAX: Final = 10_000


class _Compiled(NamedTuple):
    """The functions of one run."""

    projection: Projection
    where: tree.Scalar | None
    matches: Callable[[Row], bool] | None

    def filter_and_project(self, row: Row) -> Row | None:
        return self.projection.project(row) if self.matches is None or self.matches(row) else None


@final
class TableScan:
    """`narrowed` is the query's row plan, if it has one. The scan then reads only its keys or ranges."""

    def __init__(
        self,
        select: tree.Select,
        columns: Sequence[Column],
        source: Source,
        functions: Functions,
        shape: Shape,
        narrowed: RowPlan | None,
        *,
        is_pull: bool,
    ) -> None:
        self._select = select
        self._columns = columns
        self._source = source
        self._stored_names = [column.name for column in stored_columns(source)]
        self._functions = functions
        self._is_pull = is_pull
        self._access = None if narrowed is None else narrowed.accesses[0]
        self._projection: Projection | None = None
        # Whether it does more than select and compare columns, which the event loop can afford for a page of rows.
        parts = (node for value in (*select.outputs, *select.where) for node in walk(value.expression))
        self.computes_values = any(isinstance(node, Arithmetic | FunctionCall | Like) for node in parts)
        self.arguments = _arguments_of(select, shape, functions) if narrowed is None else narrowed.arguments

    @property
    def label(self) -> str:
        return f"scan the state of table {self._source.name}"

    def _compile(self, literals: Row, *, needs_filter: bool) -> _Compiled:
        projection = self._projection
        if projection is None:
            errors_end_query = semantics_of(self._functions).errors_end_query
            on_error = failing(report_to_current_run) if errors_end_query else report_to_current_run
            projection = Projection(self._select, self._source, self._functions, on_error)
            # A sample of text belongs to one run.
            if not text_samples(projection.project):
                self._projection = projection
        where = combined(self._select.where)
        if where is None or not needs_filter:
            return _Compiled(projection, None, None)
        where = self.arguments.condition_for(where, literals)
        return _Compiled(projection, where, projection.compile_filter(where))

    async def run(
        self, tables: Tables | TableState, literals: Row, arguments: Row, settings: SqlSettings, thread: UserThread | None
    ) -> Rows:
        """A view that runs in a circuit is read from its state. Without `thread`, the query must be light. Raises SqlError."""
        if isinstance(tables, TableState):
            tables.check_columns(self._source, self._stored_names)
        read = None if self._access is None else self._access.read(arguments)
        is_exact = read is not None and self._access is not None and self._access.is_exact
        compile_functions = partial(self._compile, literals, needs_filter=not is_exact)
        compiled = await thread.run(compile_functions) if thread else compile_functions()
        evaluation = _Evaluation(thread, is_pull=self._is_pull)
        if not isinstance(read, KeyRead):
            return self._scan(tables, compiled, evaluation, read, settings)
        if isinstance(tables, TableState):
            stored = await asyncio.to_thread(read_columns, tables.snapshot, self._stored_names, read, len(read.keys), may_verify=True)
        else:
            with closing(ViewSnapshots()) as snapshots:
                stored = await tables.within(snapshots).lookup(self._source, read.keys, settings, read.times)
        rows = Rows.of(self._columns, (await evaluation.results(stored, compiled.filter_and_project))[: self._select.limit])
        rows.warnings = evaluation.finish()
        return rows

    def _scan(
        self, reader: Tables | TableState, compiled: _Compiled, evaluation: _Evaluation, index: IndexRead | None, settings: SqlSettings
    ) -> Rows:
        source, limit = self._source, self._select.limit
        where = None if compiled.where is None else compiled.where.written
        is_restricted = self._is_pull or semantics_of(self._functions).restricts_table_scans
        if is_restricted and not (index or settings[TABLE_SCANS] or (settings[RANGE_SCANS] and _is_key_range(where, source.schema.keys))):
            raise SqlError(
                "WHERE clause missing key column for disjunct." if where else "Missing WHERE clause.",
                hint=f"Pull queries require a WHERE clause that includes a key equality expression, unless {TABLE_SCANS.name}=true.",
            )
        if isinstance(reader, TableState):
            return self._scan_snapshot(reader.snapshot, compiled, evaluation, index)
        snapshots = ViewSnapshots()
        # The stored keys of a view are not in the order of their values.
        keys = key_range(where, source.schema.keys[0]) if len(source.schema.keys) == 1 and not source.view else None
        tables, thread = reader.within(snapshots), evaluation.thread

        async def results() -> AsyncIterator[list[Row] | pa.Table]:
            evaluate = partial(evaluation.results, check=rows.check_running)
            is_preview = limit is not None and limit <= _PREVIEW_ROWS_MAX and not (where and tables.has_copy(source))
            batches = None if is_preview or await tables.finds_few(source, index) else await tables.columns(source, index)
            if batches is None:
                read_count = 0
                async for page in tables.scan(source, settings, keys, index):
                    read_count += len(page)
                    if is_preview and read_count > _PREVIEW_ROWS_MAX:
                        await tables.request_copy(source)
                    yield await evaluate(page, compiled.filter_and_project)
            else:
                plan = partial(ColumnScan, *compiled, thread)
                scan = await thread.run(plan) if thread else plan()
                async for result in scan.results(batches, evaluate, lambda: rows.accepts_tables):
                    yield result

        rows = Rows(self._columns, _limited(results(), limit, evaluation), warnings=evaluation.warnings)
        rows.on_close.append(snapshots.close)
        return rows

    def _scan_snapshot(self, snapshot: TableSnapshot, compiled: _Compiled, evaluation: _Evaluation, index: IndexRead | None) -> Rows:
        thread = evaluation.thread

        async def results() -> AsyncIterator[list[Row] | pa.Table]:
            evaluate = partial(evaluation.results, check=rows.check_running)
            pages = await asyncio.to_thread(exact_pages, snapshot, self._stored_names, index)
            if pages is not None:
                for page in pages:
                    yield await evaluate(page, compiled.filter_and_project)
                return
            plan = partial(ColumnScan, *compiled, thread)
            scan = await thread.run(plan) if thread else plan()
            batches = column_batches(snapshot, self._stored_names, scan.used_names, scanned_ranges(index))
            async for result in scan.results(batches, evaluate, lambda: rows.accepts_tables):
                yield result

        rows = Rows(self._columns, _limited(results(), self._select.limit, evaluation), warnings=evaluation.warnings)
        return rows


@final
class _Evaluation:
    """Runs the compiled functions of one scan, and collects its warnings. A slow function takes turns with the user's other work."""

    def __init__(self, thread: UserThread | None, *, is_pull: bool) -> None:
        self.thread = thread
        self.warnings: list[str] = []
        self._is_pull = is_pull
        self._run = RowRun(_no_fetch, math.inf)

    async def results(self, stored: list[Row], function: RowFunction, check: Callable[[], None] = lambda: None) -> list[Row]:
        found: list[Row] = []

        def evaluate(chunk: Sequence[Row]) -> None:
            row_runs.current.run = self._run
            found.extend([row for row in map(function, chunk) if row is not None])

        if self.thread is None:
            evaluate(stored)
        else:
            await self.thread.in_slices(evaluate, stored, check)
        # An ad hoc query counts its failures, so it reports them at its end.
        self._add([*self._run.warnings, *(self._run.failure_warnings(is_pull=True) if self._is_pull else ())])
        return found

    def finish(self) -> list[str]:
        self._add(self._run.failure_warnings(is_pull=self._is_pull))
        return self.warnings

    def _add(self, warnings: Sequence[str]) -> None:
        self.warnings += [text for text in warnings if text not in self.warnings]


def _no_fetch(*_: object) -> NoReturn:
    raise AssertionError("a scan reads its own rows")


def _arguments_of(select: tree.Select, shape: Shape, functions: Functions) -> Arguments:
    arguments = Arguments(shape, functions)
    for value in (*map(arguments.condition, select.where), *select.outputs):
        arguments.note_constants(value.expression)
    return arguments


async def _limited(results: AsyncIterator[list[Row] | pa.Table], limit: int | None, evaluation: _Evaluation) -> AsyncGenerator[list[Row]]:
    async for result in results:
        rows = result[:limit]
        yield rows if isinstance(rows, list) else [rows]
        await asyncio.sleep(0)
        if limit is not None and (limit := limit - len(rows)) == 0:
            break
    evaluation.finish()


def _is_key_range(condition: Expression | None, keys: Sequence[Column]) -> bool:
    """Return whether every alternative of a condition compares the only key column with a constant."""
    match condition:
        case Logical(operator, left, right):
            return (any if operator == "AND" else all)(_is_key_range(side, keys) for side in (left, right))
        case Between(operand, low, _):
            return _is_key_range(Comparison(">=", operand, low), keys)
        case Comparison(operator, left, right) if operator in MIRRORED and len(keys) == 1:
            columns = [node for node in walk(condition) if isinstance(node, ColumnRef)]
            return [column.name for column in columns] == [keys[0].name] and columns[0] in (left, right)
    return False
