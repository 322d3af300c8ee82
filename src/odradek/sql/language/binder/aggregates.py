"""Binds the calls of aggregate functions: finds the overload, the types of the operands and the type of the result."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from typing import NamedTuple

from odradek.sql.errors import SqlError
from odradek.sql.language.binder.comparable import is_comparable, is_container, require_comparable
from odradek.sql.language.binder.scalars import ScalarBinder
from odradek.sql.language.binder.tree import AggregateCall, Field, Operand, Scalar, SortKey
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.expressions.coercion import widens
from odradek.sql.language.expressions.typed import Typed
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.aggregate_forms import USER_FORM, AggregateForm, InDuckDb, InView, aggregate_form
from odradek.sql.language.functions.signatures import FunctionKind
from odradek.sql.language.functions.standard.library import CATEGORY
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, FunctionCall, Literal
from odradek.sql.language.syntax.formatting import format_expression, quoted_if_needed
from odradek.sql.language.syntax.queries import AnalyticCall
from odradek.sql.language.types.sql_types import DOUBLE, INTERVAL, STRING, SqlType, has_spellings
from odradek.sql.sqlstates import UNDEFINED_FUNCTION


class _Overload(NamedTuple):
    operands: Sequence[Operand]
    result_type: SqlType
    accumulator: Accumulator | None = None
    typed_operands: Sequence[Typed] = ()
    fraction: float | None = None


def bind_aggregate(call: AnalyticCall, scalars: ScalarBinder) -> AggregateCall:
    """Raises SqlError."""
    functions = scalars.functions
    form = aggregate_form(call.name, functions)
    condition = None
    if call.filter is not None:
        (condition,) = scalars.conditions([call.filter], "FILTER")
    order_by = scalars.sort_keys(call.order_by)
    arguments = [scalars.value(argument) for argument in call.arguments]

    if form.in_view in (InView.FIRST_VALUE, InView.LAST_VALUE):
        order_by = _with_tie_breaker(call, order_by, arguments)
    if form.signature and functions.kind(call.name) is None:
        overload = _by_signature(call, form, arguments, order_by)
        is_postgres_overload = functions.dialect.is_standard
    else:
        overload = _registered(call, arguments, scalars)
        is_postgres_overload = functions.get(call.name).category == CATEGORY
    for index, operand in enumerate(overload.operands):
        if index == form.ordered_argument or (call.distinct and form is not USER_FORM):
            require_comparable(operand.type)
    return AggregateCall(
        written=call,
        result=Field(overload.result_type),
        arguments=arguments,
        operands=overload.operands,
        is_postgres_overload=is_postgres_overload,
        order_by=order_by,
        filter=condition,
        form=form,
        accumulator=overload.accumulator,
        typed_operands=overload.typed_operands,
        fraction=overload.fraction,
    )


def operands_of(call: AnalyticCall, values: Sequence[Scalar], parameters: Sequence[SqlType | None], optional: int = 0) -> list[Operand]:
    """Check the arguments of a function that has one signature. A parameter that is None accepts any type."""
    required = len(parameters) - optional
    if not required <= len(values) <= len(parameters):
        count = f"{required} to {len(parameters)}" if optional else str(required)
        raise SqlError(
            f"The number of arguments of {call.name} must be {count}, but is {len(values)}.", call.position, sqlstate=UNDEFINED_FUNCTION
        )
    operands = []
    for value, wanted in zip(values, parameters, strict=False):
        if wanted is not None and value.type is not None and not widens(value.type, wanted):
            message = f"{call.name} needs a {wanted} here, not {value.type}."
            raise SqlError(message, value.written.position, _cast_hint(value.written, wanted))
        operands.append(Operand(value, wanted or value.type))
    return operands


def _with_tie_breaker(call: AnalyticCall, order_by: Sequence[SortKey], arguments: Sequence[Scalar]) -> list[SortKey]:
    """Among rows with equal sort keys, the value decides. A view and an ad hoc query then pick the same one."""
    if not order_by:
        raise SqlError(f"{call.name} needs ORDER BY or OVER.", call.position, f"Write {call.name}(x ORDER BY time).")
    sortable = [value for value in arguments if value.type is not None and is_comparable(value.type) and not is_container(value.type)]
    return [*order_by, *(SortKey(value, descending=False, nulls_first=False) for value in sortable)]


def _registered(call: AnalyticCall, arguments: Sequence[Scalar], scalars: ScalarBinder) -> _Overload:
    bound = scalars.unchecked_call(FunctionCall(call.name, call.arguments, call.distinct, position=call.position))
    assert isinstance(bound.expression, FunctionCall)
    checker = Checker(bound.scope(scalars.functions))
    try:
        accumulator, typed_operands = checker.aggregate(bound.expression, in_memory=True)
    except SqlError as error:
        is_aggregate = scalars.functions.kind(call.name) is FunctionKind.AGGREGATE
        if is_aggregate and [argument.type for argument in arguments] == [STRING]:
            error.hint = _cast_hint(call.arguments[0], DOUBLE)
        raise
    parameters = checker.resolve_call(bound.expression, FunctionKind.AGGREGATE).parameters
    varying = [argument for argument, parameter in zip(arguments, parameters, strict=True) if not parameter.is_literal]
    operands = [Operand(argument, typed.type) for argument, typed in zip(varying, typed_operands, strict=True)]
    return _Overload(operands, accumulator.result_type, accumulator, typed_operands)


def _by_signature(call: AnalyticCall, form: AggregateForm, arguments: Sequence[Scalar], order_by: Sequence[SortKey]) -> _Overload:
    *parameters, result_type = form.signature
    sorted_values = [key.value for key in order_by]
    fraction = None
    if form.in_duckdb is InDuckDb.PERCENTILE:
        fraction = _fraction(call, form)
        if [value.type for value in sorted_values] == [INTERVAL]:
            parameters, result_type = [INTERVAL], INTERVAL
        operands = operands_of(call, sorted_values or arguments[:1], parameters[:1])
    elif form.is_within_group and not arguments and len(sorted_values) == 1:
        operands = operands_of(call, sorted_values, parameters)
        if has_spellings(operands[0].type):
            raise SqlError(f"{call.name} does not support the type {operands[0].type}.", call.position, "Cast the values.")
    else:
        operands = operands_of(call, arguments, parameters)
    return _Overload(operands, result_type or operands[0].type or STRING, fraction=fraction)


def _fraction(call: AnalyticCall, form: AggregateForm) -> float:
    has_expected_order = len(call.order_by) == int(form.is_within_group)
    match [*call.order_by, *call.arguments]:
        case [_, Literal(int() | float() | Decimal() as fraction)] if has_expected_order and 0 <= fraction <= 1:
            return float(fraction)
    usage = "(0.5) WITHIN GROUP (ORDER BY x)" if form.is_within_group else "(x, 0.5)"
    raise SqlError(f"{call.name} needs one value and a literal fraction from 0 to 1.", call.position, f"Write {call.name}{usage}.")


def _cast_hint(argument: Expression, target: SqlType) -> str:
    shown = ColumnRef(argument.name) if isinstance(argument, ColumnRef) else argument
    return f"To convert the argument, write CAST({format_expression(shown, quoted_if_needed)} AS {target})."
