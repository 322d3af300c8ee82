"""Translates window functions and session windows."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from odradek.sql.adhoc.windows import frame_units_per_ms
from odradek.sql.codegen.compiler import constant_value
from odradek.sql.errors import SqlError
from odradek.sql.expressions.coercion import unified_type
from odradek.sql.syntax.expressions import Cast, Comparison, Expression, Interval
from odradek.sql.syntax.queries import AnalyticCall, FrameBound, OrderItem, Over, Window
from odradek.sql.types.sql_types import BIGINT, DATE, DOUBLE, STRING, TIMESTAMP, SqlType
from odradek.sql.views import grouping
from odradek.sql.views.algebra import NULL, bigint
from odradek.sql.views.clock_bounds import uses_clock
from odradek.sql.views.relations import Call, Frame, Number, SortKey, Variable, WindowCall, Windowed, unsupported, variables_in
from odradek.sql.views.rows import Rows

RANKS: Final = ("ROW_NUMBER", "RANK", "DENSE_RANK")
_PARTITION: Final = Frame("ROWS", None, None)


def add_calls(rows: Rows, calls: Mapping[Expression, AnalyticCall]) -> dict[Expression, Variable]:
    """The arguments are already translated. Calls with the same keys share a step, so they agree on the order of ties."""
    keys: dict[Over, tuple[list[Variable], list[SortKey]]] = {}
    windows: dict[Over, dict[Variable, WindowCall]] = {}
    results = {}
    for node, call in calls.items():
        assert call.over is not None
        window = Over(partition_by=call.over.partition_by, order_by=_order(rows, call.over))
        if window not in keys:
            keys[window] = rows.window_keys(window.partition_by, window.order_by)
        results[node], translated = _call(rows, call, _frame(rows, call.over, keys[window][1]))
        windows.setdefault(window, {})[results[node]] = translated
    # A step without sort keys updates whole partitions, which the others should not have to follow.
    for window in sorted(windows, key=lambda one: not one.order_by):
        rows.relation = Windowed(rows.relation, *keys[window], windows[window])
    return results


def add_sessions(rows: Rows, window: Window, keys: Sequence[Expression], time: Expression) -> Variable:
    """Return the start of each row's session."""
    if window.grace is not None or window.retention is not None:
        hint = "A late record always corrects its session. To bound the state, add WHERE ROWTIME > NOW() - INTERVAL '7 days'."
        raise unsupported("GRACE PERIOD or RETENTION in a SESSION window", hint, window.position)
    rows.filter([Comparison(">=", time, bigint(0))])
    partition, order = rows.window_keys(keys, [OrderItem(time)])
    start, call = rows.algebra.variable("WINDOWSTART", BIGINT), Call("SESSION", (order[0].variable,), constant=window.size.ms)
    rows.relation = Windowed(rows.relation, partition, order, {start: WindowCall(call)})
    return start


def _order(rows: Rows, over: Over) -> tuple[OrderItem, ...]:
    if any(isinstance(one.distance, Interval) for one in over.bounds):
        (key,) = over.order_by
        if rows.algebra.type(key.expression) in (DATE, STRING):
            return (replace(key, expression=Cast(key.expression, TIMESTAMP)),)
    return over.order_by


def _frame(rows: Rows, over: Over, order: Sequence[SortKey]) -> Frame:
    if over.unit is None:
        return Frame("RANGE", None, 0) if order else _PARTITION
    start, end = over.bounds
    if start == FrameBound("FOLLOWING") or end == FrameBound("PRECEDING"):
        raise SqlError("A frame cannot start with UNBOUNDED FOLLOWING or end with UNBOUNDED PRECEDING.", over.position)
    return Frame(over.unit, _offset(rows, start, order), _offset(rows, end, order), over.exclusion)


def _offset(rows: Rows, bound: FrameBound, order: Sequence[SortKey]) -> Number | None:
    if bound.distance is None:
        return 0 if bound.side == "CURRENT ROW" else None
    if isinstance(bound.distance, Interval):
        distance = bound.distance.ms * frame_units_per_ms(order[0].variable.type)
    else:
        distance = _constant(rows, bound.distance)
    if distance is None or not 0 <= distance < math.inf:
        raise unsupported("this distance of a frame", "Use a constant that is not negative.", bound.distance.position)
    return -distance if bound.side == "PRECEDING" else distance


def _constant(rows: Rows, expression: Expression) -> Any:
    return None if variables_in(expression) or uses_clock(expression) else constant_value(expression, rows.algebra.functions)


def _call(rows: Rows, call: AnalyticCall, frame: Frame) -> tuple[Variable, WindowCall]:
    algebra, name, arguments, constant = rows.algebra, call.name, list(call.arguments), None
    result_type: SqlType | None
    if name in RANKS:
        result_type, frame = BIGINT, Frame()
    elif name in ("NTILE", "PERCENT_RANK", "CUME_DIST"):
        result_type, frame = algebra.small_integer if name == "NTILE" else DOUBLE, _PARTITION
    elif name in ("LAG", "LEAD"):
        value, offset, default = arguments + [bigint(1), NULL][len(arguments) - 1 :]
        result_type = unified_type(algebra.type(value), algebra.type(default), algebra.functions) or algebra.type(value)
        arguments = [algebra.converted(value, result_type), algebra.converted(default, result_type)]
        if (constant := _constant(rows, offset)) is None:
            arguments.append(offset)
        frame = _PARTITION if constant is None else Frame()
    elif name in ("FIRST_VALUE", "LAST_VALUE", "NTH_VALUE"):
        result_type = algebra.type(arguments[0])
    else:
        result, aggregate = grouping.aggregate_call(rows, call)
        return result, WindowCall(aggregate, frame)
    translated = Call(name, tuple(rows.compute(arguments)), constant=constant, is_standard=algebra.is_standard)
    return algebra.variable_for(call, result_type), WindowCall(translated, frame, call.ignores_nulls)
