"""Translates GROUP BY: aggregate calls, grouping sets and time windows."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from odradek.sql.adhoc.native import is_container
from odradek.sql.codegen.compiler import constant_value
from odradek.sql.errors import LimitExceeded
from odradek.sql.expressions.checker import Checker
from odradek.sql.syntax.expressions import Arithmetic, ArrayConstructor, Cast, Comparison, Expression, FunctionCall, Literal
from odradek.sql.syntax.queries import AnalyticCall, OrderItem, Window
from odradek.sql.types.sql_types import BIGINT, DOUBLE, JSON, ArrayType, has_spellings
from odradek.sql.views.algebra import NULL, TRUE, bigint, when
from odradek.sql.views.operators.accumulators import OF_DOUBLES
from odradek.sql.views.plan import COLLECTED_VALUES_MAX
from odradek.sql.views.relations import (
    Call,
    Compute,
    Concatenation,
    Explode,
    Retention,
    SortKey,
    Variable,
    unsupported,
    unsupported_correlation,
)
from odradek.sql.views.rows import Rows

WINDOWS_PER_RECORD_MAX: Final = 10_000
_SMALLEST: Final = ("MIN", "BOOL_AND", "ARG_MIN", "MIN_BY")
_LARGEST: Final = ("MAX", "BOOL_OR", "ARG_MAX", "MAX_BY")
_COLLECTIONS: Final = (
    "ARRAY_AGG",
    "COLLECT_LIST",
    "COLLECT_SET",
    "STRING_AGG",
    "JSON_AGG",
    "JSONB_AGG",
    "JSON_OBJECT_AGG",
    "JSONB_OBJECT_AGG",
)
_PERCENTILES: Final = ("MEDIAN", "PERCENTILE_CONT", "PERCENTILE_DISC", "QUANTILE_CONT", "QUANTILE_DISC")
_SUPPORTED: Final = frozenset(
    {*_COLLECTIONS, *_PERCENTILES, "COUNT", "COUNT_IF", "COUNT_DISTINCT", "ANY_VALUE", *_SMALLEST, *_LARGEST, *OF_DOUBLES}
)
_ALTERNATIVES: Final = {
    "LATEST_BY_OFFSET": "Use ARG_MAX(x, ROWTIME).",
    "EARLIEST_BY_OFFSET": "Use ARG_MIN(x, ROWTIME).",
    "APPROX_COUNT_DISTINCT": "Use COUNT(DISTINCT x).",
    **dict.fromkeys(("TOPK", "TOPKDISTINCT"), "Use QUALIFY ROW_NUMBER() OVER (PARTITION BY ... ORDER BY x DESC) <= k."),
}
_OF_NO_ROWS: Final = {"COUNT": bigint(0), **dict.fromkeys(("CORR", "CORRELATION"), Literal(math.nan, DOUBLE))}


def depends_on_order(call: AnalyticCall) -> bool:
    return call.name in _COLLECTIONS or call.name in _PERCENTILES


def aggregate_call(rows: Rows, call: AnalyticCall) -> tuple[Variable, Call]:
    """Compute the arguments of a call. Return the column of its result, and its simplest form."""
    algebra, name, arguments = rows.algebra, call.name, list(call.arguments)
    is_registered = algebra.functions.kind(name) is not None
    if name not in _SUPPORTED or (is_registered and algebra.functions.get(name).path != "internal"):
        hint = _ALTERNATIVES.get(name, f"Keep the rows in the view, and apply {name} in the query that reads it.")
        raise unsupported(f"the aggregate function {name}", hint, call.position)
    if depends_on_order(call):
        return _collection(rows, call) if name in _COLLECTIONS else _percentile(rows, call)
    if call.distinct and name in OF_DOUBLES and has_spellings(algebra.type(arguments[0])):
        # The result depends on which spellings of a value are present.
        return _collection(rows, replace(call, order_by=(OrderItem(arguments[0]),)))
    if is_registered:
        accumulator, checked = Checker(algebra.scope).aggregate(FunctionCall(name, call.arguments), in_memory=True)
        result = algebra.variable_for(call, accumulator.result_type)
        arguments = [algebra.converted(one, node.type) for one, node in zip(arguments, checked, strict=True)]
    elif call.order_by:
        raise unsupported(f"ORDER BY in {name}", "Use ARG_MIN or ARG_MAX without ORDER BY.", call.position)
    else:
        result = algebra.variable_for(call, BIGINT if name == "COUNT_IF" else algebra.type(arguments[0]))
    if name == "COUNT_IF":
        arguments = [when(arguments[0], TRUE)]
    elif (name == "COUNT" and call.distinct) or (name == "COUNT_DISTINCT" and has_spellings(algebra.type(arguments[0]))):
        arguments = [rows.comparable(arguments[0])]
    if call.filter is not None:
        arguments = [when(call.filter, one) for one in arguments or [TRUE]]
    values = tuple(rows.compute(arguments))
    if name in _SMALLEST or name in _LARGEST:
        if is_container(values[-1].type):
            raise unsupported(f"{name} by a value of type {values[-1].type}", "Use ROW_NUMBER with several sort keys.", call.position)
        order = dict.fromkeys(rows.compute([rows.comparable(values[-1]), values[-1]]))
        return result, Call("FIRST", values[:1], tuple(SortKey(one, name in _LARGEST) for one in order if not has_spellings(one.type)))
    if name == "ANY_VALUE":
        return result, Call("FIRST", values)
    if name.startswith("COUNT"):
        return result, Call("COUNT", values, distinct=call.distinct or name == "COUNT_DISTINCT")
    is_standard = (algebra.is_standard and result.type != BIGINT) or has_spellings(values[0].type)
    return result, Call(name, values, distinct=call.distinct, is_standard=is_standard)


def _collection(rows: Rows, call: AnalyticCall) -> tuple[Variable, Call]:
    algebra, is_distinct = rows.algebra, call.distinct or call.name == "COLLECT_SET"
    accumulator, checked = Checker(algebra.scope).aggregate(FunctionCall(call.name, call.arguments), in_memory=True)
    converted = [algebra.converted(one, node.type) for one, node in zip(call.arguments, checked, strict=False)]
    *values, condition = rows.compute([*converted, when(call.filter, TRUE) if call.filter else TRUE])
    order = rows.sort_keys(call.order_by)
    if not order and call.over is None:
        algebra.notices[f"Without ORDER BY, {call.name} does not keep the order of the records in a view."] = None
        order = [] if is_container(values[0].type) or values[0].type == JSON else rows.sort_keys([OrderItem(values[0])])
    folded = FunctionCall(call.name, (*values, *call.arguments[len(values) :]), call.distinct)
    result = algebra.variable_for(call, accumulator.result_type)
    return result, Call(
        "FOLD",
        (*values, condition),
        tuple(order),
        is_distinct,
        COLLECTED_VALUES_MAX,
        folded,
        algebra.is_standard and not call.name.startswith("COLLECT"),
    )


def _percentile(rows: Rows, call: AnalyticCall) -> tuple[Variable, Call]:
    key = call.order_by[0] if call.name.startswith("PERCENTILE") else OrderItem(call.arguments[0])
    fraction = 0.5 if call.name == "MEDIAN" else float(constant_value(call.arguments[-1], rows.algebra.functions))
    is_discrete = call.name.endswith("DISC")
    value = key.expression if is_discrete else rows.algebra.converted(key.expression, DOUBLE)
    (value,) = rows.compute([when(call.filter, value) if call.filter else value])
    if is_container(value.type):
        raise unsupported(f"{call.name} of a value of type {value.type}", "Use one of its fields or elements.", call.position)
    function, order = "PERCENTILE_DISC" if is_discrete else "PERCENTILE_CONT", rows.sort_keys([OrderItem(value, key.descending)])
    result = rows.algebra.variable_for(call, value.type)
    return result, Call(function, (value,), tuple(order), call.distinct, fraction, is_standard=rows.algebra.is_standard)


def after_outer_join(result: Variable, call: Call) -> Expression:
    """Return the value of a correlated aggregate, whose group may not exist."""
    if call.is_standard:
        return result
    if call.function == "FOLD" and isinstance(result.type, ArrayType):
        null = Cast(NULL, result.type.item)
        return FunctionCall("COALESCE", (result, FunctionCall("ARRAY_REMOVE", (ArrayConstructor((null,)), null))))
    return FunctionCall("COALESCE", (result, _OF_NO_ROWS[call.function])) if call.function in _OF_NO_ROWS else result


def group_by_sets(
    rows: Rows,
    keys: Sequence[Variable],
    sets: Sequence[Sequence[int]],
    calls: Mapping[Variable, Call],
    groupings: Mapping[Variable, Sequence[int]],
    retention: Retention | None,
) -> list[Variable]:
    """Like `Rows.group`. `sets`, and the arguments of the GROUPING calls in `groupings`, are indexes into `keys`."""
    if rows.correlation:
        raise unsupported_correlation("in a subquery with grouping sets")
    shown, parts = [rows.algebra.variable(key.name, key.type) for key in keys], []
    for indexes in sets:
        if retention is not None and retention.time not in [keys[index] for index in indexes]:
            raise unsupported("a retention for a grouping set without the time bucket", "Add the bucket to every set.")
        part = Rows(rows.algebra, rows.relation, rows.is_declared)
        grouped = dict(
            zip(indexes, part.group([keys[index] for index in indexes], calls, is_total=not indexes, retention=retention), strict=True)
        )
        values: dict[Variable, Expression] = {one: grouped.get(index, NULL) for index, one in enumerate(shown)}
        for result, arguments in groupings.items():
            values[result] = bigint(sum((index not in indexes) << bit for bit, index in enumerate(reversed(arguments))))
        parts.append(Compute(part.relation, values))
    rows.relation = Concatenation(parts, [*shown, *calls, *groupings])
    return shown


def add_windows(rows: Rows, window: Window, time: Expression) -> Variable:
    """Repeat each row for each of its windows, and return the window's start."""
    if window.grace is not None:
        raise unsupported("GRACE PERIOD", "A late record always corrects its window. Use RETENTION to bound the state.", window.position)
    size_ms, advance_ms = window.size.ms, (window.advance or window.size).ms
    if size_ms > advance_ms * WINDOWS_PER_RECORD_MAX:
        raise LimitExceeded(f"A record may be in at most {WINDOWS_PER_RECORD_MAX:,} windows.", window.position, "Increase ADVANCE BY.")
    rows.filter([Comparison(">=", time, bigint(0))])
    number: Expression = Arithmetic("/", time, bigint(advance_ms))
    if size_ms != advance_ms:
        overlap = bigint(size_ms - advance_ms)
        first = when(Comparison(">", time, overlap), Arithmetic("/", Arithmetic("-", time, overlap), bigint(advance_ms)), bigint(0))
        numbers = FunctionCall("EXPLODE", (FunctionCall("GENERATE_SERIES", (first, number)),))
        number = rows.algebra.variable("WINDOW", BIGINT)
        rows.relation = Explode(rows.relation, {number: numbers})
    start = rows.algebra.variable("WINDOWSTART", BIGINT)
    rows.relation = Compute(rows.relation, {start: Arithmetic("*", number, bigint(advance_ms))})
    return start


def window_end(rows: Rows, window: Window, start: Variable) -> Variable:
    end = rows.algebra.variable("WINDOWEND", BIGINT)
    rows.relation = Compute(rows.relation, {end: Arithmetic("+", start, bigint(window.size.ms))})
    return end
