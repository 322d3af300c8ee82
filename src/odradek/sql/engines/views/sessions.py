"""Plans the bounds that SESSION in FROM adds to each row.

The end of a session changes with each new record, and so do all its rows. A GROUP BY of sessions avoids that work: it groups by the start,
and computes the end once for each group.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from odradek.sql.engines.views.algebra import TRUE, Algebra, bigint, when
from odradek.sql.engines.views.relations import (
    Aggregate,
    Call,
    Compute,
    Filter,
    Frame,
    Join,
    Recomputed,
    Relation,
    SessionEnds,
    SortKey,
    Variable,
    WindowCall,
    Windowed,
    filtered,
    variables_in,
)
from odradek.sql.engines.views.rows import Rows
from odradek.sql.language.binder import tree
from odradek.sql.language.syntax.expressions import Comparison, Expression
from odradek.sql.language.syntax.queries import AnalyticCall
from odradek.sql.language.syntax.time_windows import SESSION_START
from odradek.sql.language.types.sql_types import BIGINT


def add_bounds(rows: Rows, calls: Mapping[tree.WindowCall, AnalyticCall]) -> dict[tree.Input, Variable]:
    """Like `windowing.add_calls`, for the calls of SESSION_START and SESSION_LAST."""
    bounds: dict[object, tuple[Variable, Variable]] = {}
    results: dict[tree.Input, Variable] = {}
    for window, call in calls.items():
        assert call.over is not None
        if call.over not in bounds:
            keys, order = rows.window_keys(call.over.partition_by, call.over.order_by)
            time, gap = order[0].variable, window.bounds[0].distance
            assert isinstance(gap, int)
            start, last = rows.algebra.variable("WINDOW_START", time.type), rows.algebra.variable(f"MAX({time.name})", time.type)
            starts = Windowed(rows.relation, keys, order, {start: WindowCall(Call("SESSION", (time,), constant=gap))})
            latest = WindowCall(Call("FIRST", (time,), (SortKey(time, descending=True),)), Frame("ROWS", None, None))
            rows.relation = SessionEnds(starts, [*keys, start], [], {last: latest})
            bounds[call.over] = start, last
        start, last = bounds[call.over]
        results[window.call.result] = start if call.name == SESSION_START else last
    return results


def with_grouped_ends(aggregate: Aggregate, algebra: Algebra) -> Relation:
    """Return an equivalent relation. If the aggregate groups by sessions, it computes their ends itself."""
    layers: list[Compute | Filter] = []
    ends = aggregate.input
    while isinstance(ends, Compute | Filter):
        layers.insert(0, ends)
        ends = ends.input
    if not isinstance(ends, SessionEnds) or not set(ends.partition) <= set(aggregate.keys):
        return aggregate
    ((last, latest),) = ends.calls.items()

    # Whatever depends on the end moves above the aggregate, where only the session's columns exist.
    late, session_columns = {last}, set(ends.partition)
    rows, late_layers = ends.input, list[Compute | Filter]()
    # A filtered row still extends its session, so it stays. This column is true for the other rows, and NULL for it.
    passes: Variable | None = None
    for layer in layers:
        expressions = list(layer.conditions if isinstance(layer, Filter) else layer.values.values())
        moved = [expression for expression in expressions if variables_in(expression) & late]
        if not variables_in(*moved) <= late | session_columns:
            return aggregate
        if isinstance(layer, Filter):
            for condition in (condition for condition in expressions if condition not in moved):
                rows, (passes,) = algebra.compute(rows, [_only_if(passes, when(condition, TRUE))])
            late_layers.append(Filter(layer.input, moved))
        else:
            values = {target: value for target, value in layer.values.items() if value in moved}
            rows = Compute(rows, {target: _only_if(passes, value) for target, value in layer.values.items() if target not in values})
            late_layers.append(Compute(layer.input, values))
            late.update(values)
    if any(late.intersection(call.inputs) for call in aggregate.calls.values()):
        return aggregate

    keys = [key for key in aggregate.keys if key not in late]
    grouped = replace(aggregate, input=rows, keys=keys)
    result: Relation
    if set(keys) != session_columns:
        # A group then lacks some rows of its session.
        grouped = replace(grouped, input=filtered(rows, [] if passes is None else [passes]))
        result = _joined_with_ends(grouped, ends.input, ends.partition, {last: latest.call}, algebra)
    elif passes is None:
        result = replace(grouped, calls={**aggregate.calls, last: latest.call})
    else:
        result = _of_passing_rows(grouped, passes, {last: latest.call}, algebra)
    for layer in late_layers:
        result = replace(layer, input=result)
    return result


def _only_if(passes: Variable | None, value: Expression) -> Expression:
    """A filter can protect an expression from the rows for which it fails."""
    return value if passes is None else when(passes, value)


def _of_passing_rows(grouped: Aggregate, passes: Variable, ends: Mapping[Variable, Call], algebra: Algebra) -> Relation:
    """Each call skips the filtered rows, and a session without other rows is no group. The calls of `ends` read all rows."""
    rows, calls = grouped.input, dict(ends)
    for result, call in grouped.calls.items():
        *others, guarded = call.arguments or (passes,)
        rows, (guarded,) = algebra.compute(rows, [when(passes, guarded)])
        calls[result] = call._replace(arguments=(*others, guarded))
    count = algebra.variable("filtered COUNT(*)", BIGINT)
    calls[count] = Call("COUNT", (passes,))
    return Filter(replace(grouped, input=rows, calls=calls), [Comparison(">", count, bigint(0))])


def _joined_with_ends(
    grouped: Aggregate, rows: Relation, session_columns: Sequence[Variable], calls: Mapping[Variable, Call], algebra: Algebra
) -> Relation:
    copies: dict[Variable, Expression] = {algebra.variable(column.name, column.type): column for column in session_columns}
    ends = Aggregate(Compute(Recomputed(rows), copies), list(copies), calls)
    return Join("INNER", grouped, ends, [Comparison("IS NOT DISTINCT FROM", column, copy) for copy, column in copies.items()])
