"""Translates window functions and session windows."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from odradek.sql.engines.views import grouping
from odradek.sql.engines.views.algebra import NULL, bigint
from odradek.sql.engines.views.clock.clock_bounds import uses_clock
from odradek.sql.engines.views.relations import (
    Call,
    Frame,
    Number,
    Rank,
    Ranks,
    SortKey,
    Variable,
    WindowCall,
    Windowed,
    unsupported,
    variables_in,
)
from odradek.sql.engines.views.rows import Rows
from odradek.sql.language.binder import tree
from odradek.sql.language.codegen.compiler import constant_value
from odradek.sql.language.syntax.expressions import Cast, Comparison, Expression, Literal
from odradek.sql.language.syntax.queries import AnalyticCall, OrderItem, Over, Window
from odradek.sql.language.types.sql_types import BIGINT, INTEGER

RANKS: Final = ("ROW_NUMBER", "RANK", "DENSE_RANK")
_PARTITION: Final = Frame("ROWS", None, None)


def add_calls(rows: Rows, calls: Mapping[tree.WindowCall, AnalyticCall]) -> dict[tree.Input, Variable]:
    """`calls` has the expressions of each call over the variables of the rows. Return the variable of each result.

    Calls with the same keys share a step, so they agree on the order of ties.
    """
    keys: dict[Over, tuple[list[Variable], list[SortKey]]] = {}
    windows: dict[Over, dict[Variable, WindowCall]] = {}
    results: dict[tree.Input, Variable] = {}
    for bound, call in calls.items():
        assert call.over is not None
        window = Over(partition_by=call.over.partition_by, order_by=_order(bound, call.over))
        if window not in keys:
            keys[window] = rows.window_keys(window.partition_by, window.order_by)
        result, translated = _call(rows, bound.call, call, _frame(rows, bound, call.over))
        windows.setdefault(window, {})[result] = translated
        results[bound.call.result] = result
    # A step without sort keys updates whole partitions, which the others should not have to follow.
    for window in sorted(windows, key=lambda one: not one.order_by):
        rows.relation = Windowed(rows.relation, *keys[window], windows[window])
    return results


def add_ranks(rows: Rows, calls: Mapping[tree.WindowCall, AnalyticCall]) -> dict[tree.Input, Variable]:
    """Like `add_calls`, if all calls are in `RANKS`. `pushdown` decides whether only the top rows need their ranks."""
    windows: dict[Over | None, list[Rank]] = {}
    results: dict[tree.Input, Variable] = {}
    for bound, call in sorted(calls.items(), key=lambda item: RANKS.index(item[1].name)):
        assert call.over is not None
        ranks = windows.setdefault(bound.call.written.over, [])
        if ranks:
            rank = replace(ranks[0], function=call.name, rank=rows.algebra.variable(call.name, BIGINT))
        else:
            rank = rows.ranked(call.name, call.over.partition_by, call.over.order_by)
        ranks.append(rank)
        results[bound.call.result] = rank.rank
    if calls:
        rows.relation = rank if len(calls) == 1 else Ranks(rows.relation, list(windows.values()))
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


def _order(bound: tree.WindowCall, over: Over) -> tuple[OrderItem, ...]:
    if bound.sort_type is None:
        return over.order_by
    (key,) = over.order_by
    return (replace(key, expression=Cast(key.expression, bound.sort_type)),)


def _frame(rows: Rows, window: tree.WindowCall, over: Over) -> Frame:
    if window.unit is None:
        return Frame("RANGE", None, 0) if window.order_by else _PARTITION
    start, end = (_offset(rows, bound, translated.distance) for bound, translated in zip(window.bounds, over.bounds, strict=True))
    return Frame(window.unit, start, end, window.exclusion)


def _offset(rows: Rows, bound: tree.FrameBound, expression: Expression | None) -> Number | None:
    if expression is None:
        return 0 if bound.side == "CURRENT ROW" else None
    distance: Number | None = bound.distance if isinstance(bound.distance, int) else _constant(rows, expression)
    if distance is None or not 0 <= distance < math.inf:
        raise unsupported("this distance of a frame", "Use a constant that is not negative.", expression.position)
    return -distance if bound.side == "PRECEDING" else distance


def _constant(rows: Rows, expression: Expression) -> Any:
    return None if variables_in(expression) or uses_clock(expression) else constant_value(expression, rows.algebra.functions)


def _literal(expression: Expression) -> Any:
    if isinstance(expression, Cast) and expression.type in (INTEGER, BIGINT):
        expression = expression.operand
    return expression.value if isinstance(expression, Literal) and expression.type in (INTEGER, BIGINT) else None


def _call(rows: Rows, bound: tree.Call, call: AnalyticCall, frame: Frame) -> tuple[Variable, WindowCall]:
    if isinstance(bound, tree.AggregateCall):
        result, aggregate = grouping.aggregate_call(rows, bound, call)
        return result, WindowCall(aggregate, frame)
    algebra, name, arguments, constant = rows.algebra, call.name, list(call.arguments), None
    if name in RANKS:
        frame = Frame()
    elif name in ("NTILE", "PERCENT_RANK", "CUME_DIST"):
        frame = _PARTITION
        if name == "NTILE" and not algebra.keeps_first_rules:
            constant = _literal(arguments[0])
    elif name in ("LAG", "LEAD"):
        value, offset, default = arguments + [bigint(1), NULL][len(arguments) - 1 :]
        arguments = [algebra.converted(argument, bound.operands[0].type) for argument in (value, default)]
        if (constant := _constant(rows, offset)) is None:
            arguments.append(offset)
        frame = _PARTITION if constant is None else Frame()
    translated = Call(name, tuple(rows.compute(arguments)), constant=constant, is_standard=bound.is_postgres_overload)
    return algebra.variable_for(call, bound.result.type), WindowCall(translated, frame, call.ignores_nulls)
