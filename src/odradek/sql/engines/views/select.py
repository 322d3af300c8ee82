"""Turns one bound SELECT into the relations of a view, clause by clause.

The names of the variables, and the order in which they are created, are part of a plan's fingerprint. A view whose release stored no
plan continues only if it gets the same fingerprint again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, final

from odradek.sql.engines.views import as_of, grouping, ordered_aggregates, sessions, subqueries, unnesting, windowing
from odradek.sql.engines.views.algebra import NULL, TRUE, Algebra, when
from odradek.sql.engines.views.domains import copy_columns, equated_columns, substituted
from odradek.sql.engines.views.relations import (
    Call,
    Explode,
    Join,
    OneRow,
    Relation,
    Retention,
    SortKey,
    Variable,
    unsupported,
    unsupported_correlation,
    variables_in,
)
from odradek.sql.engines.views.rows import AsOf, Rows
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.conditions import VOLATILE, all_of, conjuncts
from odradek.sql.language.binder.lowering import lowered
from odradek.sql.language.binder.row_order import is_unsorted_collection, sources_in_order
from odradek.sql.language.syntax import queries as ast
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, FunctionCall, Literal, walk
from odradek.sql.language.syntax.time_windows import SESSION_LAST, SESSION_START
from odradek.sql.language.types.sql_types import BIGINT, DATE, TIMESTAMP, TIMESTAMP_TZ, TIMESTAMP_US

_SUBQUERIES: Final = (ast.ScalarSubquery, ast.InSubquery, ast.Exists)


@dataclass
class Shared:
    """What the SELECTs of a query share. `values` has the expression over variables for each field of the bound tree."""

    algebra: Algebra
    retention_ms: int | None
    uses_retention: bool = False
    values: dict[tree.Input, Expression] = field(default_factory=dict)


@final
class SelectPlanner:
    """With `allows_as_of`, the caller must handle `Rows.as_of`."""

    def __init__(
        self, select: tree.Select, shared: Shared, rows_of: Callable[[tree.Scan | tree.Query], Rows], *, allows_as_of: bool = False
    ) -> None:
        self._allows_as_of = allows_as_of
        self.rows = Rows(shared.algebra, OneRow(), has_text_times=select.has_text_times)
        self._select = select
        self._shared = shared
        self._algebra = shared.algebra
        self._values = shared.values
        self._rows_of = rows_of
        # The values of the subqueries that are already joined to the rows.
        self._subqueries: dict[tree.Subquery, Expression] = {}
        # The kind and the right side of the outer join whose condition is being translated.
        self._outer_join: tuple[str, Rows] | None = None

    def plan(self) -> Rows:
        select, rows, window = self._select, self.rows, self._select.time_window
        # A lateral subquery can need a domain of the rows before it.
        laterals = [] if self._algebra.keeps_first_rules else [item for item in select.sources[1:] if item.is_lateral]
        sources = {item: self._source(item, self._rows_of(item.relation)) for item in select.sources if item not in laterals}
        for item in select.sources:
            if item in laterals:
                self._join_lateral(item)
            else:
                self._join(item, sources[item])
        if window is not None and not window.is_session:
            start = grouping.add_windows(rows, window.definition, self._value(window.time))
            self._values[window.start] = start
            self._values[window.end] = grouping.window_end(rows, window.definition, start)
        self._filter(select.where)
        if select.grouping is not None:
            self._group(select.grouping)
        self._filter(select.having)
        self._window_functions(select.window_calls)
        self._filter(select.qualify)
        self._explode(select.table_calls)
        rows.outputs = list(map(self._value, select.outputs))
        self._keep_distinct_and_top()
        return rows

    def _keep_distinct_and_top(self) -> None:
        select, rows = self._select, self.rows
        value_of = self._value
        if select.distinct and rows.total_conditions is None:
            shown = rows.group(rows.outputs, {})
            # An untyped NULL must stay untyped for a set operation.
            rows.outputs = [column if sql_type else NULL for column, sql_type in zip(shown, select.types, strict=True)]
            value_of = self._output
        order: Sequence[ast.OrderItem] = ()
        if select.distinct_on or select.limit is not None:
            order = _order_items(select.order_by, value_of)
        if select.distinct_on:
            rows.relation = rows.ranked("ROW_NUMBER", list(map(value_of, select.distinct_on)), order, last=1)
        if self._allows_as_of and select.limit == 1 and not select.offset and rows.total_conditions is None:
            rows.as_of = as_of.nearest_row(rows, order)
            if rows.as_of is not None:
                return
        rows.limit(select, order)

    def _output(self, scalar: tree.Scalar) -> Expression:
        if isinstance(scalar.written, Literal):
            return scalar.written
        outputs = dict(zip(self._select.outputs, self.rows.outputs, strict=True))
        return _named_as(scalar.written, outputs[scalar])

    def _source(self, item: tree.FromItem, rows: Rows) -> Rows:
        self._values.update(zip(item.fields, rows.compute(rows.outputs), strict=True))
        return rows

    def _inner_rows(self, query: tree.Scan | tree.Query, *, allows_as_of: bool) -> Rows:
        if allows_as_of and isinstance(query, tree.Select):
            return SelectPlanner(query, self._shared, self._rows_of, allows_as_of=True).plan()
        return self._rows_of(query)

    def _join_lateral(self, item: tree.FromItem) -> None:
        rows, around = self.rows, self._algebra.enclosing
        keeps_only_left = item.join_kind in ("INNER", "CROSS", "LEFT") and not item.is_asof
        self._algebra.enclosing = [*around, rows.relation]
        right = self._inner_rows(item.relation, allows_as_of=keeps_only_left)
        is_single_row = keeps_only_left and subqueries.has_single_row(right)
        if is_single_row:
            used = variables_in(*right.correlation) - right.relation.columns
            right.correlation = substituted(right.correlation, copy_columns(rows, used - rows.relation.columns))
        elif right.total_conditions is None and unnesting.unnested(right.relation, rows.relation) is None:
            right.outputs = substituted(right.outputs, copy_columns(right, variables_in(*right.outputs) - right.relation.columns))
        self._algebra.enclosing = around
        if is_single_row:
            self._join_single_row(item, right)
        else:
            self._join(item, self._source(item, right))

    def _join_single_row(self, item: tree.FromItem, right: Rows) -> None:
        rows = self.rows
        conditions, outputs = subqueries.single_row(rows, right)
        columns = rows.compute(outputs)
        self._values.update(zip(item.fields, columns, strict=True))
        if item.join_kind != "LEFT":
            rows.filter(conditions)
            self._filter(item.conditions)
        elif tests := [test for test in map(self._value, item.conditions) if test != TRUE]:
            self._values.update(zip(item.fields, rows.compute(when(all_of(tests), column) for column in columns), strict=True))
            self._subqueries.clear()

    def _join_as_of(self, item: tree.FromItem, right: Rows) -> None:
        position = item.conditions[0].written.position
        if item.join_kind not in ("INNER", "LEFT"):
            raise unsupported(f"ASOF {item.join_kind} JOIN", "Use ASOF JOIN or ASOF LEFT JOIN.", position)
        is_usable = not (right.correlation or any(map(_has_subquery, item.conditions)))
        if is_usable:
            right.correlation = [part for condition in item.conditions for part in conjuncts(self._value(condition))]
        if not (is_usable and as_of.is_as_of(right)):
            hint = "Compare the two sides with one inequality and any equalities. Put other conditions in a subquery or in WHERE."
            raise unsupported("this condition of an ASOF JOIN", hint, position)
        if not variables_in(*right.correlation) <= self.rows.relation.columns | right.relation.columns:
            raise unsupported_correlation("in the ON of an ASOF JOIN", position)
        has_match = as_of.join_as_of(self.rows, right, AsOf())
        if item.join_kind == "INNER":
            self.rows.filter([has_match])

    def _join(self, item: tree.FromItem, right: Rows) -> None:
        if item.is_asof:
            self._join_as_of(item, right)
            return
        rows, kind = self.rows, item.join_kind or "INNER"
        unnested = unnesting.unnested(right.relation, rows.relation)
        if kind in ("INNER", "CROSS"):
            if unnested is not None:
                rows.relation = unnested
            else:
                rows.relation = Join("INNER", rows.relation, right.relation) if item.join_kind else right.relation
            rows.filter(right.correlation)
            self._filter(item.conditions)
            return
        if unnested is not None and item.is_lateral:
            if kind != "LEFT" or any(map(_has_subquery, item.conditions)):
                raise unnesting.unsupported_outer_join("that is not a LEFT JOIN, or has a subquery in ON")
            unnesting.left_join(rows, right.relation, [*right.correlation, *map(self._value, item.conditions)])
            return
        if kind != "LEFT" and (rows.correlation or right.correlation):
            raise unsupported_correlation(f"in an input of a {kind} JOIN")
        self._outer_join, right.has_text_times = (kind, right), rows.has_text_times
        # The conditions correlate the optional side with the preserved one, as if it were a subquery.
        preserved, optional = (right, rows) if kind == "RIGHT" else (rows, right)
        for one in _subqueries_last(item.conditions):
            parts = conjuncts(self._value(one))
            optional.correlation += parts
        rows.relation = Join("FULL" if kind == "FULL" else "LEFT", preserved.relation, optional.relation, optional.correlation)
        self._outer_join, optional.correlation = None, []
        # The join can replace the values of earlier subqueries with NULL.
        self._subqueries.clear()

    def _filter(self, conditions: Sequence[tree.Scalar]) -> None:
        for condition in _subqueries_last(conditions):
            subquery = condition.as_input
            if isinstance(subquery, tree.AnySubquery) and subquery not in self._subqueries:
                test = self._subquery(subquery, is_filter=True)
            else:
                test = self._value(condition)
            self.rows.filter(conjuncts(test))

    def _group(self, clause: tree.Grouping) -> None:
        rows, window = self.rows, self._select.time_window
        self._explode(clause.table_calls)
        # The end of a window follows from its start, so only the start is a key.
        starts, ends = clause.window_keys[:1], clause.window_keys[1:]
        keys = [*clause.keys, *starts]
        indexes = {key: index for index, key in enumerate(keys)}
        results: dict[tree.Input, Variable] = {}
        calls: dict[Variable, Call] = {}
        if window is not None and window.is_session:
            values = rows.compute([self._value(key.value) for key in clause.keys])
            (time,) = rows.compute([self._value(window.time)])
            values.append(windowing.add_sessions(rows, window.definition, values, time))
            results[ends[0].result] = end = self._algebra.variable("WINDOWEND", BIGINT)
            calls[end] = Call("FIRST", (time,), (SortKey(time, descending=True),))
        else:
            values = rows.compute([self._value(key.value) for key in keys])
        groupings: dict[Variable, list[int]] = {}
        for call in clause.calls:
            if isinstance(call, tree.GroupingCall):
                result = self._algebra.variable_for(call.written, call.result.type)
                groupings[result] = [indexes[starts[0] if key in ends else key] for key in call.keys]
            else:
                result, simplified = grouping.aggregate_call(rows, call, self._in_input_order(call))
                calls[result] = simplified
            results[call.result] = result
        shown: Sequence[Expression]
        if clause.sets or groupings:
            sets = [[indexes[key] for key in (*members, *starts)] for members in clause.sets or [clause.keys]]
            shown = grouping.group_by_sets(rows, values, sets, calls, groupings, self._retention(values))
        elif self._allows_as_of and not keys and (running := as_of.running_calls(rows, calls)):
            shown, rows.as_of, rows.total_conditions = [], running, []
        else:
            shown = self._group_by(values, calls)
        self._values.update(zip([key.result for key in keys], shown, strict=True))
        for target, result in results.items():
            value = result if rows.total_conditions is None else grouping.after_outer_join(result, calls[result])
            self._values[target] = ordered_aggregates.unwrapped(value, target.type, self._algebra)
        if window is not None and not window.is_session:
            self._values[ends[0].result] = grouping.window_end(rows, window.definition, shown[-1])

    def _group_by(self, keys: Sequence[Variable], calls: Mapping[Variable, Call]) -> list[Expression]:
        """The end of a window follows from its start, so it is computed once for each group."""
        ends = {} if self._algebra.keeps_first_rules else grouping.shifted_keys(self.rows.relation, keys)
        own = [key for key in keys if key not in ends]
        shown = dict(zip(own, self.rows.group(own, calls, is_total=not keys, retention=self._retention(own)), strict=True))
        return [ends.get(key) or shown[key] for key in keys]

    def _retention(self, keys: Sequence[Variable]) -> Retention | None:
        time_window, retention_ms = self._select.time_window, self._shared.retention_ms
        if time_window is not None and time_window.is_session:
            return None
        window = None if time_window is None else time_window.definition
        times = keys[-1:] if window else [key for key in keys if key.type in (TIMESTAMP, TIMESTAMP_US, TIMESTAMP_TZ, DATE)]
        if window is not None and window.retention is not None:
            retention_ms = window.retention.ms
        elif retention_ms is None or not times:
            return None
        else:
            self._shared.uses_retention = True
        if len(times) > 1:
            raise unsupported("a retention for a GROUP BY with several times", "Group by one TIMESTAMP or DATE.", self._select.position)
        return Retention(times[0], retention_ms + (window.size.ms - 1 if window else 0))

    def _in_input_order(self, call: tree.AggregateCall) -> ast.AnalyticCall:
        """Like `_with_arguments`. A list of values has the order of the subqueries that it reads, but a table has no order in a view."""
        translated = self._with_arguments(call)
        sources = sources_in_order(self._select, call)
        keys = [key for source in sources for key in source.order]
        if not keys or not is_unsorted_collection(translated, self._algebra.functions):
            return translated
        if not sources[0].order:
            self._algebra.notices[grouping.unordered_notice(call.name)] = None
        return replace(translated, order_by=_order_items(keys, self._argument))

    def _with_arguments(self, call: tree.Call, window: tree.WindowCall | None = None) -> ast.AnalyticCall:
        """Return a call whose expressions are over the variables of the rows."""
        condition = None if call.filter is None else self._argument(call.filter)
        arguments = tuple(map(self._argument, call.arguments))
        over = None if window is None else self._over(window)
        order_by = _order_items(call.order_by, self._argument) if grouping.depends_on_order(call) else call.written.order_by
        return replace(call.written, filter=condition, arguments=arguments, over=over, order_by=order_by)

    def _over(self, window: tree.WindowCall) -> ast.Over:
        written = window.call.written.over
        assert written is not None
        bounds = list(written.bounds)
        for index, (side, distance) in enumerate(window.bounds):
            if isinstance(distance, tree.Scalar):
                bounds[index] = ast.FrameBound(side, self._argument(distance))
        order_by = _order_items(window.order_by, self._argument)
        return replace(written, order_by=order_by, partition_by=tuple(map(self._argument, window.partition_by)), bounds=tuple(bounds))

    def _window_functions(self, windows: Sequence[tree.WindowCall]) -> None:
        # All arguments come first, because a subquery in one of them can add keys to the correlation.
        calls = {window: self._with_arguments(window.call, window) for window in windows}
        bounds = {window: calls.pop(window) for window in windows if window.call.name in (SESSION_START, SESSION_LAST)}
        self._values.update(sessions.add_bounds(self.rows, bounds))
        if all(call.name in windowing.RANKS for call in calls.values()):
            self._values.update(windowing.add_ranks(self.rows, calls))
        else:
            self._values.update(windowing.add_calls(self.rows, calls))

    def _explode(self, calls: Sequence[tree.Computed]) -> None:
        values = {}
        for bound in calls:
            call = self._argument(bound.value)
            assert isinstance(call, FunctionCall)
            self._values[bound.result] = variable = self._algebra.variable_for(call, bound.result.type)
            values[variable] = call
        if values:
            self.rows.require_all_rows()
            self.rows.relation = Explode(self.rows.relation, values)

    def _argument(self, scalar: tree.Scalar) -> Expression:
        """Return a scalar as an expression over the variables of the rows. This joins its subqueries to them."""
        return scalar.root.stored(lambda term: self._replacement(term, scalar))

    def _value(self, scalar: tree.Scalar) -> Expression:
        return self._algebra.without_widening(self._argument(scalar))

    def _replacement(self, term: tree.Term, scalar: tree.Scalar) -> Expression | None:
        node, found = term.form, term.input
        if isinstance(node, FunctionCall) and node.name in VOLATILE and not node.arguments:
            hint = "Apply it in the query that reads the view, or store the value in the source's records."
            raise unsupported(f"{node.name}(), whose value changes without a new record", hint, node.position)
        if found is None:
            return None
        if isinstance(found, tree.Subquery):
            if found not in self._subqueries:
                self._subqueries[found] = self._subquery(found)
            # The expression that replaces a subquery can have new comparisons, which need their conversions.
            return lowered(self._subqueries[found], self._algebra.scope, converts_text_times=scalar.converts_text_times)
        if isinstance(found, tree.OuterValue):
            return _named_as(node, self._value(found.value))
        return _named_as(node, self._values[found])

    def _subquery(self, subquery: tree.Subquery, *, is_filter: bool = False) -> Expression:
        query, rows = subquery.query, self.rows
        rows.require_all_rows()
        if isinstance(subquery, tree.Exists) and query.limit and not query.offset:
            query = replace(query, limit=None)
        if isinstance(query, tree.Select) and query.limit is None and not isinstance(subquery, tree.ScalarSubquery):
            query = replace(query, distinct=False)
        operands = [self._value(subquery.operand)] if isinstance(subquery, tree.AnySubquery) else []
        around = self._algebra.enclosing
        self._algebra.enclosing = [*around, *self._own_relations()]
        inner = self._inner_rows(query, allows_as_of=isinstance(subquery, tree.ScalarSubquery))
        # The operand of a correlated aggregate is compared after the join.
        used = variables_in(*inner.correlation, *operands * (inner.total_conditions is None)) - inner.relation.columns
        rows = self._rows_for(used, subquery)
        copies = copy_columns(rows, used - rows.relation.columns)
        operands, inner.correlation = substituted(operands, copies), substituted(inner.correlation, copies)
        # The join can need a domain of the copies.
        self._algebra.enclosing = self._own_relations()
        if isinstance(subquery, tree.AnySubquery):
            value = subqueries.quantified(rows, inner, operands[0], subquery, is_filter=is_filter)
        else:
            value = subqueries.exists(rows, inner) if isinstance(subquery, tree.Exists) else subqueries.scalar(rows, inner)
        self._algebra.enclosing = around
        return value

    def _own_relations(self) -> list[Relation]:
        return [self.rows.relation, *([self._outer_join[1].relation] if self._outer_join else [])]

    def _rows_for(self, used: frozenset[Variable], subquery: tree.Subquery) -> Rows:
        """Return the rows to which a subquery is joined. A domain would repeat or drop the rows that an outer join preserves."""
        if self._outer_join is None:
            return self.rows
        (kind, right), left = self._outer_join, self.rows
        rows = right if used & right.relation.columns and not (kind == "RIGHT" and used & left.relation.columns) else left
        if (kind == "FULL" or (kind == "RIGHT" and rows is right)) and not used <= rows.relation.columns.union(equated_columns(rows)):
            hint = "Correlate it with only one side of the join, or use a LEFT JOIN and add the other unmatched rows with UNION ALL."
            raise unsupported(f"a subquery in the ON of a {kind} JOIN that uses one side and further columns", hint, subquery.position)
        return rows


def _named_as(written: Expression, value: Expression) -> Expression:
    """The checker recognizes ROWTIME and the window bounds by their names."""
    if isinstance(written, ColumnRef) and isinstance(value, Variable):
        return replace(value, name=written.name, position=written.position)
    return value


def _order_items(keys: Iterable[tree.SortKey], value_of: Callable[[tree.Scalar], Expression]) -> tuple[ast.OrderItem, ...]:
    return tuple(ast.OrderItem(value_of(key.value), key.descending, key.nulls_first) for key in keys)


def _subqueries_last(conditions: Iterable[tree.Scalar]) -> list[tree.Scalar]:
    """A domain uses the equalities that precede its subquery."""
    return sorted(conditions, key=_has_subquery)


def _has_subquery(condition: tree.Scalar) -> bool:
    return any(isinstance(node, _SUBQUERIES) for node in walk(condition.written))
