"""Compiles a bound tree into a *row plan*, which Python runs on a few rows.

It serves a query without a table, and one whose conditions narrow every table by a key or an index. A LIMIT narrows one table, if an
index has its order. A small table need not be narrowed. A run never waits, and ends with NotSmall if it finds many rows after all.
Its rows, warnings and errors are those of DuckDB's route.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple, assert_never, final

from odradek.sql.engines.adhoc.run import picker
from odradek.sql.errors import SqlError
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.ordered_text import compared_operands, unprobed_text
from odradek.sql.language.binder.scalars import converted, field_value
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import ColumnRef
from odradek.sql.language.types.sql_types import STRING, Row, SqlType
from odradek.sql.serving.reads.arguments import Arguments
from odradek.sql.serving.reads.bound_queries import is_filter_and_projection
from odradek.sql.serving.reads.lookups.access_paths import Access, StoredTable
from odradek.sql.serving.reads.query_shapes import Shape
from odradek.sql.serving.reads.rows import row_runs
from odradek.sql.serving.reads.rows.row_aggregates import Groups
from odradek.sql.serving.reads.rows.row_expressions import Layout, NeedsDuckDb, RowCompiler
from odradek.sql.serving.reads.rows.row_runs import Page, RowRun
from odradek.sql.serving.reads.rows.row_sorting import groups_of, identity_of, shown_row, sorter
from odradek.sql.serving.reads.rows.row_sources import FirstOnly, Origins, Planned, Rows, Step, joining, plan_scan
from odradek.sql.serving.reads.rows.row_subqueries import (
    AnyTest,
    as_array_condition,
    for_each_row,
    narrowing_subqueries,
    only_value,
    subqueries_in,
)
from odradek.sql.serving.reads.rows.row_windows import Window


class Result(NamedTuple):
    rows: list[Row]
    warnings: list[str]


@final
class RowPlan:
    """The constructor raises NeedsDuckDb and SqlError. `is_pull` is for a query with ksqlDB's rules."""

    def __init__(self, query: tree.Query, shape: Shape, tables: Mapping[str, StoredTable], functions: Functions, *, is_pull: bool) -> None:
        self.arguments = Arguments(shape, functions)
        compiler = RowCompiler(functions, self.arguments)
        planner = _Planner(tables, compiler, is_pull=is_pull, probes_text=not is_filter_and_projection(query))
        self._rows = planner.query(query, Layout({}, self.arguments.width), (), is_outermost=True)
        self.accesses = planner.accesses
        self.reads_whole_table = any(access.is_whole for access in self.accesses)
        # Whether a run makes only one read.
        self.reads_once = len(self.accesses) == 1 and isinstance(query, tree.Select) and _has_one_scan(query)
        self._samples = compiler.samples
        self._numeric_text = compiler.numeric_text if compiler.numeric_text.sequences and query.limit != 0 else None
        self._is_pull = is_pull

    def run(self, run: RowRun, literals: Row, arguments: Row) -> Result:
        """Raises SqlError and NotSmall."""
        for sample in self._samples:
            sample.reset()
        row_runs.current.run = run
        try:
            rows = self._rows(run, arguments)
        except SqlError as error:
            error.message = self.arguments.in_message(error.message, literals)
            raise
        finally:
            del row_runs.current.run
        if not (run.failure_count or run.warnings or self._numeric_text):
            return Result(rows, run.warnings)
        run.first_failure = self.arguments.in_message(run.first_failure, literals)
        of_text = () if self._numeric_text is None else self._numeric_text.warnings(run.text_kinds)
        return Result(rows, list(dict.fromkeys([*run.failure_warnings(is_pull=self._is_pull), *run.warnings, *of_text])))


@final
class _Planner:
    """A query's function takes a row with the `layout` that it was planned for. `outer` has conditions that only narrow its tables."""

    def __init__(self, tables: Mapping[str, StoredTable], compiler: RowCompiler, *, is_pull: bool, probes_text: bool) -> None:
        self.accesses: list[Access] = []
        self.compiler = compiler
        self.origins = Origins()
        self.probes_text = probes_text
        # Whether a join or a subquery has been planned. DuckDB's route then probes only the text of the rows that pass WHERE.
        self.has_joins = False
        self._tables = tables
        self._is_pull = is_pull

    def query(self, query: tree.Query, layout: Layout, outer: Sequence[tree.Scalar], *, is_outermost: bool = False) -> Rows:
        match query:
            case tree.Select():
                rows = _SelectPlanner(self, query, layout).plan(outer, is_outermost=is_outermost)
                return (lambda run, prefix: []) if query.limit == 0 else rows
            case tree.SetOperation():
                return self._set_operation(query, layout)
            case tree.Recursion():
                return self._recursion(query, layout)
            case tree.PreviousRows():
                return lambda run, _: run.previous_rows[query]
            case _:
                assert_never(query)

    def source(self, item: tree.FromItem, layout: Layout, conditions: Sequence[tree.Scalar], first_only: FirstOnly | None) -> Planned:
        access_count = len(self.accesses)
        try:
            if not isinstance(item.relation, tree.Scan):
                return Planned(self.query(item.relation, layout, conditions), item.fields)
            planned = plan_scan(
                item, conditions, layout, self._tables, self.compiler, self.origins, first_only, compares_bytes=self._is_pull
            )
        except NeedsDuckDb:
            del self.accesses[access_count:]
            raise
        self.accesses += filter(None, [planned.access])
        return planned

    def is_narrowed(self, item: tree.FromItem, layout: Layout, conditions: Sequence[tree.Scalar]) -> bool:
        """Whether this is a table that the conditions narrow without any other source."""
        if not isinstance(item.relation, tree.Scan) or item.join_kind == "LEFT":
            return False
        try:
            planned = plan_scan(item, conditions, layout, self._tables, self.compiler, self.origins, None, compares_bytes=self._is_pull)
        except NeedsDuckDb:
            return False
        return planned.access is not None and planned.access.is_narrowed

    def converted_rows(self, query: tree.Query, types: Sequence[SqlType | None], layout: Layout) -> Rows:
        rows = self.query(query, layout, ())
        fields = [tree.Field(column.type) for column in query.columns]
        values = [
            converted(_column_value(ColumnRef(f"C{index}"), field, given), target)
            for index, (field, given, target) in enumerate(zip(fields, query.types, types, strict=True))
        ]
        convert = self.compiler.row(values, Layout({}, 0).extended(fields))
        return lambda run, prefix: run.evaluate(convert, rows(run, prefix))

    def _set_operation(self, query: tree.SetOperation, layout: Layout) -> Rows:
        compares_rows = query.distinct or query.operator != "UNION"
        if query.has_text_times and STRING in query.types and (compares_rows or query.order_by):
            raise NeedsDuckDb
        first, *others = (self.converted_rows(part, query.types, layout) for part in query.parts)
        identity, shown = identity_of(query.types), shown_row(query.types)
        positions = [query.fields.index(key.value.as_input) for key in query.order_by]
        finish = self.finishing(query, positions, len(query.types))

        def rows(run: RowRun, prefix: Row) -> list[Row]:
            found = first(run, prefix)
            for part in others:
                if query.operator == "UNION":
                    found = found + part(run, prefix)
                else:
                    found = _compared_rows(found, Counter(map(identity, part(run, prefix))), identity, query)
            if query.distinct:
                found = list(map(shown, groups_of(found, found, identity)))
            return finish(run, found)

        return rows

    def _recursion(self, query: tree.Recursion, layout: Layout) -> Rows:
        first, step = (self.converted_rows(part, query.types, layout) for part in (query.first, query.step))
        identity = identity_of(query.types)

        def rows(run: RowRun, prefix: Row) -> list[Row]:
            found: list[Row] = []
            seen: set[Row] = set()
            added = first(run, prefix)
            while True:
                if query.distinct:
                    added = [group[0] for group in groups_of(added, added, identity) if identity(group[0]) not in seen]
                    seen.update(map(identity, added))
                if not added:
                    return found
                run.spend(len(added))
                found += added
                run.previous_rows[query.previous] = added
                added = step(run, prefix)

        return rows

    def finishing(
        self, query: tree.Query, positions: Sequence[int], width: int, after_sort: Callable[[list[Row]], list[Row]] | None = None
    ) -> Callable[[RowRun, list[Row]], list[Row]]:
        """Return the function that applies ORDER BY, OFFSET and LIMIT. The rows have `width` values, and the sort keys at `positions`."""
        sort = sorter(query.order_by, positions) if query.order_by else None
        probe, sort_keys = self.compiler.text_probe([key.value for key in query.order_by]), picker(positions)
        start, count = query.offset or 0, len(query.columns)
        kept = slice(start, None if query.limit is None else start + query.limit)

        def finish(run: RowRun, rows: list[Row]) -> list[Row]:
            if sort is not None:
                rows = sort(rows)
            if after_sort is not None:
                rows = after_sort(rows)
            if probe is not None:
                probe(run, list(map(sort_keys, rows)))
            return rows[kept] if width == count else [row[:count] for row in rows[kept]]

        return finish


@final
class _SelectPlanner:
    """Adds one step for each clause, in the order in which SQL evaluates them."""

    def __init__(self, planner: _Planner, select: tree.Select, layout: Layout) -> None:
        self._planner = planner
        self._compiler = planner.compiler
        self._select = select
        self._layout = layout
        self._steps: list[Step] = []
        self._page = _page_of(select)
        # The step that reads only the first rows of its table, as its position and its access.
        self._limited: tuple[int, Access] | None = None
        # For `= ANY (query)`, the field with the array of that query's values, if a step has computed it before the sources.
        self._arrays: dict[tree.AnySubquery, tree.Field] = {}

    def plan(self, outer: Sequence[tree.Scalar], *, is_outermost: bool) -> Rows:
        select = self._select
        if select.time_window is not None or (select.has_text_times and select.sources and _compares_text(select)):
            raise NeedsDuckDb
        self._planner.origins.add(select)
        # A filter after these clauses removes other rows than one before them.
        if select.limit is not None or select.offset or select.distinct_on or select.window_calls:
            outer = ()
        self._from_and_where(outer)
        if select.grouping is not None:
            self._add_table_calls(select.grouping.table_calls)
            aggregates = [call for call in select.grouping.calls if isinstance(call, tree.AggregateCall)]
            self._add_subqueries(
                [*(key.value for key in select.grouping.keys), *(value for call in aggregates for value in call.scalars())]
            )
            groups = Groups(select, select.grouping, self._layout, self._compiler)
            self._add(groups.apply, groups.results)
        self._filter(select.having, "HAVING")
        for window in select.window_calls:
            self._add_subqueries(window.scalars())
            self._add(Window(window, self._layout, self._compiler).apply, [window.call.result])
        self._filter(select.qualify, "QUALIFY")
        self._add_table_calls(select.table_calls)
        project = self._projection(is_outermost=is_outermost)
        steps = self._steps

        def rows(run: RowRun, prefix: Row) -> list[Row]:
            found = [prefix]
            for step in steps:
                found = step(run, prefix, found)
            return project(run, found)

        if self._limited is None or self._page is None:
            return rows
        page, (position, access) = self._page, self._limited
        earlier_steps, whole_read, later_steps = steps[:position], steps[position], steps[position + 1 :]

        def first_rows(run: RowRun, prefix: Row) -> list[Row]:
            def results_of(found: list[Row]) -> list[Row]:
                for step in later_steps:
                    found = step(run, prefix, found)
                return project(run, found)

            found = [prefix]
            for step in earlier_steps:
                found = step(run, prefix, found)
            if len(found) != 1:
                # The index orders only the matches of each single row.
                return results_of(whole_read(run, prefix, found))
            (left,) = found
            return run.read_first(access, left, page, lambda read_rows: results_of([left + row for row in read_rows]))

        return first_rows

    def _add(self, step: Step, results: Sequence[tree.Input | None] = ()) -> None:
        self._steps.append(step)
        self._layout = self._layout.extended(results)

    def _filter(self, conditions: Sequence[tree.Scalar], clause: str) -> None:
        if conditions:
            self._add_subqueries(conditions)
            matches = self._compiler.filter(conditions, self._layout, clause)
            self._add(lambda run, _, rows: run.evaluate(matches, rows))

    # FROM and WHERE

    def _from_and_where(self, outer: Sequence[tree.Scalar]) -> None:
        select, lifted = self._select, self._compiler.arguments.condition
        if any(item.is_asof or item.join_kind in ("RIGHT", "FULL") for item in select.sources):
            raise NeedsDuckDb
        where = list(map(lifted, select.where))
        on = {item: list(map(lifted, item.conditions)) for item in select.sources}
        # The conditions of an inner join can wait until all sources have been read.
        conditions = [*(condition for item in select.sources if item.join_kind != "LEFT" for condition in on[item]), *where]
        narrowing = [*conditions, *outer]
        narrowing += self._add_early_subqueries(conditions, narrowing)
        pending, access = list(select.sources), None
        self._planner.has_joins |= len(pending) > 1
        while pending:
            item, source = self._next_source(pending, narrowing, on)
            is_first, is_padded = not self._steps, item.join_kind == "LEFT"
            layout = self._layout.extended(source.fields)
            matches = self._compiler.filter(on[item], layout, "ON") if is_padded and on[item] else None
            if source.access is not None and source.access.is_ordered:
                self._limited = len(self._steps), source.access
            self._add(joining(source, matches, is_first=is_first, is_padded=is_padded), source.fields)
            pending.remove(item)
            access = source.access if len(select.sources) == 1 else None
        has_joins = self._planner.has_joins or bool(subqueries_in(conditions))
        if not has_joins:
            self._probe(select.ordered_text.in_where)
        if access is None or not access.is_exact:
            # A subquery is computed for each row that reaches it.
            with_subqueries = [condition for condition in conditions if any(subqueries_in([condition]))]
            self._filter([condition for condition in conditions if condition not in with_subqueries], "WHERE")
            self._filter(with_subqueries, "WHERE")
        if has_joins:
            self._probe(select.ordered_text.in_where)
        self._probe(select.ordered_text.elsewhere)
        self._note_unprobed_text(has_joins=has_joins)

    def _add_early_subqueries(self, conditions: Sequence[tree.Scalar], narrowing: Sequence[tree.Scalar]) -> list[tree.Scalar]:
        """Unless a table is narrowed already, compute the subqueries that may narrow one. Return the conditions that this adds."""
        subqueries = narrowing_subqueries(conditions)
        if not subqueries or any(self._planner.is_narrowed(item, self._layout, narrowing) for item in self._select.sources):
            return []
        self._planner.has_joins = True
        added = []
        for subquery in subqueries:
            if isinstance(subquery, tree.AnySubquery):
                added.append(self._add_array(subquery))
            else:
                self._add_subquery(subquery)
        return added

    def _add_array(self, subquery: tree.AnySubquery) -> tree.Scalar:
        values_of = self._compared_values(subquery)
        self._arrays[subquery], condition = as_array_condition(subquery)
        self._add(lambda run, _, rows: [(*row, values_of(run, row)) for row in rows], [self._arrays[subquery]])
        return condition

    def _next_source(
        self, pending: Sequence[tree.FromItem], conditions: Sequence[tree.Scalar], on: Mapping[tree.FromItem, Sequence[tree.Scalar]]
    ) -> tuple[tree.FromItem, Planned]:
        """Take the first source that the rows so far narrow, or else the first one that the LIMIT narrows, or else a small one.

        An outer join and a lateral subquery need all sources before them.
        """
        select, accesses = self._select, self._planner.accesses
        others: list[tuple[tree.FromItem, Planned]] = []
        for item in pending:
            is_padded = item.join_kind == "LEFT"
            if item is not pending[0] and (is_padded or item.is_lateral):
                continue
            can_stop = self._page is not None and self._limited is None and not is_padded
            first_only = FirstOnly(select.order_by, len(pending) == len(select.sources)) if can_stop else None
            try:
                source = self._planner.source(item, self._layout, on[item] if is_padded else conditions, first_only)
            except NeedsDuckDb:
                # Trying a subquery in each place would take exponential time.
                if not isinstance(item.relation, tree.Scan):
                    if others:
                        break
                    raise
                continue
            if source.access is None or source.access.is_narrowed:
                return item, source
            others.append((item, source))
            accesses.remove(source.access)
        if not others:
            raise NeedsDuckDb
        item, source = min(others, key=lambda other: other[1].is_whole_table)
        accesses += filter(None, [source.access])
        return item, source

    def _probe(self, values: Sequence[tree.Scalar]) -> None:
        examine = self._compiler.text_probe(values) if self._planner.probes_text else None
        if examine is None:
            return
        values_of = self._compiler.row(values, self._layout, is_probe=True)

        def probe(run: RowRun, _: Row, rows: list[Row]) -> list[Row]:
            examine(run, run.evaluate(values_of, rows))
            return rows

        self._add(probe)

    def _note_unprobed_text(self, *, has_joins: bool) -> None:
        select, numeric_text = self._select, self._compiler.numeric_text
        on = [condition for item in select.sources for condition in item.conditions]
        for value in (*select.where, *on, *select.having, *select.qualify, *select.outputs) if self._planner.probes_text else ():
            for operand in unprobed_text(value, self._compiler.functions):
                numeric_text.suspect_without_probe(operand)
        for condition in (*select.where, *on) if has_joins else ():
            for operand in compared_operands(condition.written, needs_literal=True):
                numeric_text.suspect(operand)

    # Subqueries and table functions

    def _add_subqueries(self, values: Iterable[tree.Scalar]) -> None:
        for subquery in subqueries_in(values):
            if subquery not in self._layout.positions:
                self._add_subquery(subquery)

    def _add_subquery(self, subquery: tree.Subquery) -> None:
        self._planner.has_joins = True
        if isinstance(subquery, tree.AnySubquery):
            self._add_any(subquery)
            return
        query = subquery.query
        if isinstance(subquery, tree.Exists) and isinstance(query, tree.Select) and query.limit is None:
            query = replace(query, limit=1)
        rows_of = self._planner.query(query, self._layout, ())
        finish = bool if isinstance(subquery, tree.Exists) else only_value

        def step(run: RowRun, _: Row, rows: list[Row]) -> list[Row]:
            results = for_each_row(subquery, run, rows, lambda row: finish(rows_of(run, row)))
            return [(*row, result) for row, result in results]

        self._add(step, [subquery])

    def _add_any(self, subquery: tree.AnySubquery) -> None:
        self._add_subqueries([subquery.operand])
        operand = self._compiler.row([converted(subquery.operand, subquery.compared_type)], self._layout)
        values_of = self._compared_values(subquery)

        def step(run: RowRun, _: Row, rows: list[Row]) -> list[Row]:
            tests = for_each_row(subquery, run, rows, lambda row: AnyTest(subquery, values_of(run, row)))
            return [(*row, test.result(operand(row)[0])) for row, test in tests]

        self._add(step, [subquery])

    def _compared_values(self, subquery: tree.AnySubquery) -> Callable[[RowRun, Row], list[Any]]:
        if subquery in self._arrays:
            position = self._layout.positions[self._arrays[subquery]]
            return lambda _, row: row[position]
        compared_type = subquery.compared_type
        is_container = compared_type is not None and compared_type.base in ("ARRAY", "MAP", "STRUCT")
        if is_container or (self._select.has_text_times and compared_type == STRING):
            raise NeedsDuckDb
        rows_of = self._planner.converted_rows(subquery.query, [compared_type], self._layout)
        return lambda run, row: [value for (value,) in rows_of(run, row)]

    def _add_table_calls(self, calls: Sequence[tree.Computed]) -> None:
        if not calls:
            return
        self._add_subqueries(call.value for call in calls)
        values_of = self._compiler.table_functions(calls, self._layout)

        def multiply(run: RowRun, _: Row, rows: list[Row]) -> list[Row]:
            results = []
            for row in rows:
                run.check_time()
                values = values_of(row)
                run.spend(len(values))
                results += [row + added for added in values]
            return results

        self._add(multiply, [call.result for call in calls])

    # Results

    def _projection(self, *, is_outermost: bool) -> Callable[[RowRun, list[Row]], list[Row]]:
        select = self._select
        values = list(select.outputs)
        values += [value for value in dict.fromkeys([*(key.value for key in select.order_by), *select.distinct_on]) if value not in values]
        self._add_subqueries(values)
        is_constant = is_outermost and not (select.sources or select.grouping or select.order_by or select.distinct or select.distinct_on)
        project = self._compiler.row(list(map(self._compiler.arguments.output, values)) if is_constant else values, self._layout)
        types = [value.type for value in values]
        identity, shown = identity_of(types), shown_row(types)
        on_key, on_identity = picker(list(map(values.index, select.distinct_on))), identity_of([key.type for key in select.distinct_on])

        def first_of_each(rows: list[Row]) -> list[Row]:
            return [group[0] for group in groups_of(map(on_key, rows), rows, on_identity)]

        if not (select.distinct or select.distinct_on or select.order_by or select.offset):
            limit = select.limit
            return lambda run, rows: run.evaluate(project, rows[:limit])
        positions = [values.index(key.value) for key in select.order_by]
        finish = self._planner.finishing(select, positions, len(values), first_of_each if select.distinct_on else None)

        def results(run: RowRun, rows: list[Row]) -> list[Row]:
            rows = run.evaluate(project, rows)
            return finish(run, list(map(shown, groups_of(rows, rows, identity))) if select.distinct else rows)

        return results


def _page_of(select: tree.Select) -> Page | None:
    """Return None unless the first rows of a source can determine the result."""
    if not select.limit or select.grouping or select.having or select.window_calls:
        return None
    return Page(select.offset or 0, select.limit)


def _has_one_scan(select: tree.Select) -> bool:
    return len(select.sources) == 1 and isinstance(select.sources[0].relation, tree.Scan)


def _compares_text(select: tree.Select) -> bool:
    """In ksqlDB's dialect, text that is not declared is sorted and grouped as a time if it holds one."""
    combines_rows = select.grouping or select.window_calls or select.distinct or select.distinct_on or select.order_by
    return bool(combines_rows)


def _compared_rows(rows: list[Row], others: Counter[Row], identity: Callable[[Row], Row], query: tree.SetOperation) -> list[Row]:
    """INTERSECT and EXCEPT. With ALL, each of the other rows matches only one row."""
    kept = []
    for row in rows:
        key = identity(row)
        is_matched = others[key] > 0
        if not query.distinct:
            others[key] -= 1
        if is_matched == (query.operator == "INTERSECT"):
            kept.append(row)
    return kept


def _column_value(name: ColumnRef, field: tree.Field, sql_type: SqlType | None) -> tree.Scalar:
    """A field has a type even if its column is an untyped NULL."""
    return replace(field_value(name, field), root=tree.Term(name, sql_type, input=field))
