"""Plans the FROM clause of a row plan as nested loops. Each table must be small, or be narrowed by the values known before it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, TypeAlias, final

from odradek.sql.language.binder import tree
from odradek.sql.language.binder.scalars import conjunct_scalars
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.types.sql_types import Row
from odradek.sql.serving.reads.bound_queries import stored_columns, table_of
from odradek.sql.serving.reads.lookups.access_paths import Access, StoredTable, choose_access
from odradek.sql.serving.reads.lookups.index_ranges import indexed_column
from odradek.sql.serving.reads.lookups.index_reads import OrderKey, Wanted
from odradek.sql.serving.reads.lookups.known_values import Condition
from odradek.sql.serving.reads.rows.row_expressions import Layout, NeedsDuckDb, RowCompiler
from odradek.sql.serving.reads.rows.row_runs import RowRun

# Takes the row of the enclosing clauses, and returns the rows of a query or a table.
Rows: TypeAlias = Callable[[RowRun, Row], list[Row]]
# Takes the same row, and the rows so far. They start with that row.
Step: TypeAlias = Callable[[RowRun, Row, list[Row]], list[Row]]


class Planned(NamedTuple):
    """The rows of a source have the values of `fields`, where None is a value that the query does not use."""

    rows: Rows
    fields: Sequence[tree.Input | None]
    access: Access | None = None

    @property
    def is_whole_table(self) -> bool:
        return self.access is not None and self.access.is_whole


class FirstOnly(NamedTuple):
    """A query needs only its first rows in this order. `is_first_source` is for the source that is read before all others."""

    order_by: Sequence[tree.SortKey]
    is_first_source: bool


@final
class Origins:
    """Follows the columns of subqueries in FROM, and grouping keys, to the fields that they repeat."""

    def __init__(self) -> None:
        self._repeated: dict[tree.Input, tree.Input] = {}

    def add(self, select: tree.Select) -> None:
        for item in select.sources:
            inner = item.relation
            if isinstance(inner, tree.Select):
                self.add(inner)
                self._repeat(item.fields, inner.outputs)
        if select.grouping is not None and not select.grouping.sets:
            self._repeat([key.result for key in select.grouping.keys], [key.value for key in select.grouping.keys])

    def _repeat(self, fields: Sequence[tree.Field], values: Sequence[tree.Scalar]) -> None:
        for field, value in zip(fields, values, strict=True):
            if value.root.input is not None:
                self._repeated[field] = value.root.input

    def origin(self, found: tree.Input) -> tree.Input:
        while found in self._repeated:
            found = self._repeated[found]
        return found


def plan_scan(
    item: tree.FromItem,
    conditions: Sequence[tree.Scalar],
    layout: Layout,
    tables: Mapping[str, StoredTable],
    compiler: RowCompiler,
    origins: Origins,
    first_only: FirstOnly | None,
    *,
    compares_bytes: bool,
) -> Planned:
    """Every wanted row meets the conditions, which may be those of an outer query. Raises NeedsDuckDb."""
    scan = item.relation
    assert isinstance(scan, tree.Scan)
    table = tables.get(table_of(scan).reference.full_name)
    if table is None:
        raise NeedsDuckDb
    names = {field: column.name for field, column in zip(item.fields, scan.table.columns, strict=True)}
    used = {scan.table.columns[index].name: item.fields[index] for index in sorted(scan.used)}
    stored = [column.name for column in stored_columns(table.source)]
    if table.source.upstream is None and not used.keys() <= set(stored):
        raise NeedsDuckDb
    if table.has_copy:
        stored = list(used)

    def condition_of(scalar: tree.Scalar) -> Condition:
        def column_of(expression: Expression) -> str | None:
            found = scalar.inputs.get(expression)
            origin = None if found is None else origins.origin(found)
            return names.get(origin) if isinstance(origin, tree.Field) else None

        return Condition(scalar.expression, column_of, compiler.prefix_scope(scalar, layout))

    def order_key(key: tree.SortKey) -> OrderKey:
        return OrderKey(indexed_column(key.value.expression, condition_of(key.value)), key.descending, bool(key.nulls_first))

    for condition in conditions:
        compiler.arguments.note_constants(condition.expression)
    wanted = None if first_only is None else Wanted(list(map(order_key, first_only.order_by)), first_only.is_first_source)
    access = choose_access(table, list(used), list(map(condition_of, conjunct_scalars(conditions))), wanted, compares_bytes=compares_bytes)
    if access is None:
        raise NeedsDuckDb
    return Planned(lambda run, prefix: run.read(access, prefix), [used.get(name) for name in stored], access)


def joining(source: Planned, matches: Callable[[Row], Row | None] | None, *, is_first: bool, is_padded: bool) -> Step:
    """Return the step that appends the rows of a source to each row."""
    rows_of, padding = source.rows, (None,) * len(source.fields)

    def first(run: RowRun, prefix: Row, _: list[Row]) -> list[Row]:
        return [prefix + row for row in rows_of(run, prefix)]

    def join(run: RowRun, prefix: Row, rows: list[Row]) -> list[Row]:
        results = []
        for left in rows:
            run.check_time()
            joined = [left + right for right in rows_of(run, left)]
            if source.access is None:
                run.spend(len(joined))
            if matches is not None:
                joined = run.evaluate(matches, joined)
            results += joined or ([left + padding] if is_padded else [])
        return results

    return first if is_first and matches is None else join
