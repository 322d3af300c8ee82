"""Translates GROUP BY: aggregate calls, grouping sets and time windows."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from odradek.sql.engines.views import ordered_aggregates
from odradek.sql.engines.views.algebra import NULL, TRUE, bigint, when
from odradek.sql.engines.views.plan import COLLECTED_VALUES_MAX
from odradek.sql.engines.views.relations import (
    Call,
    Compute,
    Concatenation,
    Explode,
    Join,
    Relation,
    Retention,
    SortKey,
    Unary,
    Variable,
    unsupported,
    unsupported_correlation,
    variables_in,
)
from odradek.sql.engines.views.rows import Rows
from odradek.sql.errors import LimitExceeded
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.comparable import is_container
from odradek.sql.language.functions.aggregate_forms import InView
from odradek.sql.language.syntax.expressions import Arithmetic, ArrayConstructor, Cast, Comparison, Expression, FunctionCall, Literal
from odradek.sql.language.syntax.queries import AnalyticCall, OrderItem, Window
from odradek.sql.language.syntax.time_windows import WINDOWS_PER_RECORD_MAX
from odradek.sql.language.types.sql_types import BIGINT, DOUBLE, INTERVAL, JSON, TIMESTAMP_TZ, TIMESTAMP_US, ArrayType, has_spellings

_FOLDS: Final = (InView.FOLD, InView.COLLECTION, InView.SET)
_PERCENTILES: Final = (InView.PERCENTILE_CONT, InView.PERCENTILE_DISC)
_ONLY_IN_GROUPS: Final = (InView.MODE, InView.FIRST_VALUE, InView.LAST_VALUE, InView.USER)
_MEDIAN: Final = 0.5
_OF_NO_ROWS: Final = {"COUNT": bigint(0), **dict.fromkeys(("CORR", "CORRELATION"), Literal(math.nan, DOUBLE))}


def depends_on_order(bound: tree.Call) -> bool:
    return isinstance(bound, tree.AggregateCall) and bound.form.in_view in (*_FOLDS, *_PERCENTILES, *_ONLY_IN_GROUPS)


def aggregate_call(rows: Rows, bound: tree.AggregateCall, call: AnalyticCall) -> tuple[Variable, Call]:
    """Compute the arguments of a call. Return the column of its result, and its simplest form.

    `call` has the expressions of `bound` over the variables of the rows.
    """
    method = bound.form.in_view
    if method is InView.UNSUPPORTED or (method is InView.FOLD and not _can_fold(bound)):
        hint = bound.form.view_hint or f"Keep the rows in the view, and apply {call.name} in the query that reads it."
        raise unsupported(f"the aggregate function {call.name}", hint, call.position)
    if method in _ONLY_IN_GROUPS and call.over is not None:
        raise unsupported(f"{call.name} with OVER", "Compute it in a subquery with GROUP BY, and join that.", call.position)
    if method is InView.USER:
        return ordered_aggregates.user_call(rows, bound, call, _operands(rows, bound, call))
    if method is InView.MODE:
        return ordered_aggregates.mode(rows, bound, call)
    if method in (InView.FIRST_VALUE, InView.LAST_VALUE):
        return ordered_aggregates.first_or_last(rows, bound, call)
    if method in _FOLDS:
        return _fold(rows, bound, call)
    if method in _PERCENTILES:
        return _percentile(rows, bound, call)
    if method is InView.SUMS and call.distinct and has_spellings(bound.arguments[0].type):
        # The result depends on which spellings of a value are present.
        return _fold(rows, bound, replace(call, order_by=(OrderItem(call.arguments[0]),)))
    if call.order_by and bound.accumulator is None:
        raise unsupported(f"ORDER BY in {call.name}", "Use FIRST_VALUE(x ORDER BY ...) or LAST_VALUE.", call.position)
    result = rows.algebra.variable_for(call, bound.result.type)
    values = tuple(rows.compute(_aggregated_values(rows, bound, call)))
    match method:
        case InView.SMALLEST | InView.LARGEST:
            return result, _extreme(rows, call, values, is_largest=method is InView.LARGEST)
        case InView.ANY_VALUE:
            return result, Call("FIRST", values)
        case InView.SUMS:
            # A sum of the type BIGINT is the same for both overloads.
            has_postgres_result = (bound.is_postgres_overload and result.type != BIGINT) or has_spellings(values[0].type)
            return result, Call(call.name, values, distinct=call.distinct, is_standard=has_postgres_result)
        case InView.COUNT | InView.COUNT_IF | InView.COUNT_DISTINCT:
            return result, Call("COUNT", values, distinct=call.distinct or method is InView.COUNT_DISTINCT)
    raise AssertionError(f"no plan for {method}")


def _operands(rows: Rows, bound: tree.AggregateCall, call: AnalyticCall) -> list[Expression]:
    """Literal parameters follow the operands, and are omitted."""
    return [rows.algebra.converted(argument, operand.type) for argument, operand in zip(call.arguments, bound.operands, strict=False)]


def _aggregated_values(rows: Rows, bound: tree.AggregateCall, call: AnalyticCall) -> list[Expression]:
    """Return values that are NULL in the rows which the call skips."""
    method, values = bound.form.in_view, _operands(rows, bound, call)
    if method is InView.COUNT_IF:
        values = [when(call.arguments[0], TRUE)]
    elif (method is InView.COUNT and call.distinct) or (method is InView.COUNT_DISTINCT and has_spellings(bound.operands[0].type)):
        values = [rows.comparable(values[0])]
    if call.filter is None:
        return values
    return [when(call.filter, value) for value in values or [TRUE]]


def _extreme(rows: Rows, call: AnalyticCall, values: tuple[Variable, ...], *, is_largest: bool) -> Call:
    compared = values[-1]
    if is_container(compared.type):
        raise unsupported(f"{call.name} by a value of type {compared.type}", "Use ROW_NUMBER with several sort keys.", call.position)
    order = dict.fromkeys(rows.compute([rows.comparable(compared), compared]))
    return Call("FIRST", values[:1], tuple(SortKey(key, is_largest) for key in order if not has_spellings(key.type)))


def _can_fold(bound: tree.AggregateCall) -> bool:
    """The operands must precede any literal parameter. The result for no rows must be NULL, as an outer join gives for a missing group."""
    accumulator, operands = bound.accumulator, [operand.value for operand in bound.operands]
    if accumulator is None or not operands or operands != list(bound.arguments[: len(operands)]):
        return False
    empty = accumulator.initial()
    if accumulator.result is not None:
        empty = accumulator.result(empty)
    return empty is None


def unordered_notice(function: str) -> str:
    return f"Without ORDER BY, {function} does not keep the order of the records in a view."


def _fold(rows: Rows, bound: tree.AggregateCall, call: AnalyticCall) -> tuple[Variable, Call]:
    algebra, method = rows.algebra, bound.form.in_view
    *values, condition = rows.compute([*_operands(rows, bound, call), when(call.filter, TRUE) if call.filter else TRUE])
    order = rows.sort_keys(call.order_by)
    if not order and call.over is None:
        algebra.notices[unordered_notice(call.name)] = None
        order = [] if is_container(values[0].type) or values[0].type == JSON else rows.sort_keys([OrderItem(values[0])])
    folded = FunctionCall(call.name, (*values, *call.arguments[len(values) :]), call.distinct)
    result = algebra.variable_for(call, bound.result.type)
    is_distinct = call.distinct or method is InView.SET
    is_null_for_no_rows = bound.is_postgres_overload or method is InView.FOLD
    return result, Call("FOLD", (*values, condition), tuple(order), is_distinct, COLLECTED_VALUES_MAX, folded, is_null_for_no_rows)


def _percentile(rows: Rows, bound: tree.AggregateCall, call: AnalyticCall) -> tuple[Variable, Call]:
    key = call.order_by[0] if bound.form.is_within_group else OrderItem(call.arguments[0])
    value = rows.algebra.converted(key.expression, bound.operands[0].type)
    (value,) = rows.compute([when(call.filter, value) if call.filter else value])
    if is_container(value.type):
        raise unsupported(f"{call.name} of a value of type {value.type}", "Use one of its fields or elements.", call.position)
    function = "PERCENTILE_DISC" if bound.form.in_view is InView.PERCENTILE_DISC else "PERCENTILE_CONT"
    fraction = _MEDIAN if bound.fraction is None else bound.fraction
    order = rows.sort_keys([OrderItem(value, key.descending)])
    result = rows.algebra.variable_for(call, bound.result.type)
    return result, Call(function, (value,), tuple(order), call.distinct, fraction, is_standard=bound.is_postgres_overload)


def after_outer_join(result: Variable, call: Call) -> Expression:
    """Return the value of a correlated aggregate, whose group may not exist."""
    if call.function == "USER":
        ordered_aggregates.require_null_for_no_rows(call)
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
        part = Rows(rows.algebra, rows.relation, has_text_times=rows.has_text_times)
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


def shifted_keys(relation: Relation, keys: Sequence[Variable]) -> dict[Variable, Expression]:
    """Return the keys that only add a constant to a time among the other keys, with their expressions."""
    shifted: dict[Variable, Expression] = {}
    for key in keys:
        match _definition(relation, key):
            case Arithmetic("+", Variable() as start, Cast(Literal(), shift_type)) as end if shift_type == INTERVAL:
                if start in keys and start.type in (TIMESTAMP_US, TIMESTAMP_TZ):
                    shifted[key] = end
    return {key: end for key, end in shifted.items() if variables_in(end).isdisjoint(shifted)}


def _definition(relation: Relation, column: Variable) -> Expression | None:
    while not (isinstance(relation, Compute) and column in relation.values):
        if isinstance(relation, Join):
            relation = relation.left if column in relation.left.columns else relation.right
        elif isinstance(relation, Unary):
            relation = relation.input
        else:
            return None
    return relation.values[column]


def window_end(rows: Rows, window: Window, start: Expression) -> Variable:
    end = rows.algebra.variable("WINDOWEND", BIGINT)
    rows.relation = Compute(rows.relation, {end: Arithmetic("+", start, bigint(window.size.ms))})
    return end
