"""Finds the units of integer times, such as the factors that make a column in microseconds comparable with ROWTIME."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Final, NoReturn

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.expressions import Arithmetic, Case, ColumnRef, Expression, FunctionCall, InList, Literal
from odradek.sql.language.syntax.formatting import format_expression, quoted_if_needed
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, SqlType, units_per_ms

_TIME_COLUMNS: Final = ("ROWTIME", "WINDOWSTART", "WINDOWEND")
_UNIT_NAMES: Final = {1: "milliseconds", 1_000: "microseconds", 1_000_000: "nanoseconds"}
_DATE_UNIT: Final = re.compile(r"(iso)?(day|do[wy]|week|month|quarter|year|decade)", re.IGNORECASE)


def is_time_column(expression: Expression) -> bool:
    """Whether this is ROWTIME or a window bound. In a join, their names have the source as a prefix."""
    return isinstance(expression, ColumnRef) and expression.name.rpartition("_")[2] in _TIME_COLUMNS


def takes_int_for_date(expression: FunctionCall, type_of: Callable[[Expression], SqlType | None]) -> bool:
    """Whether a calendar function would read days or seconds as milliseconds. An INT of milliseconds cannot leave the weeks around 1970."""
    match expression:
        case FunctionCall("DATE_DIFF" | "DATE_PART" | "DATE_TRUNC", (Literal(str(unit)), *times)) if _DATE_UNIT.match(unit):
            return any(not isinstance(one, Literal) and type_of(one) == INTEGER for one in times)
    return False


def reject_int_date(*_: object) -> NoReturn:
    raise ValueError("An INT cannot be a date in milliseconds. Use FROM_DAYS(x) for days, or CAST(x AS BIGINT) * 1000 for seconds.")


def unit_factors(operands: Sequence[Expression], type_of: Callable[[Expression], SqlType | None]) -> list[int]:
    """What to multiply each operand by. An operand without a known unit, such as a literal or a product, keeps its value."""
    units = [_unit(one, type_of) for one in operands]
    return [max(units) // unit if unit else 1 for unit in units]


def reject_mixed_units(expression: Expression, type_of: Callable[[Expression], SqlType | None]) -> None:
    """Raise SqlError if an expression combines times of different units. Only its author knows which unit the result should have."""
    for operands in _combined(expression):
        by_unit = {unit: one for one in operands if (unit := _unit(one, type_of))}
        if len(by_unit) > 1:
            low, high = min(by_unit), max(by_unit)
            coarse, fine = (format_expression(by_unit[unit], quoted_if_needed) for unit in (low, high))
            raise SqlError(
                f"{coarse} counts {_UNIT_NAMES[low]}, but {fine} counts {_UNIT_NAMES[high]}.",
                hint=f"Convert one of them: {fine} / {high // low} has {_UNIT_NAMES[low]}.",
            )


def _combined(expression: Expression) -> list[Sequence[Expression]]:
    """The groups of operands that need the same unit."""
    match expression:
        case Arithmetic("+" | "-", left, right):
            return [(left, right)]
        case FunctionCall("COALESCE" | "IFNULL" | "NULLIF" | "GREATEST" | "LEAST", arguments):
            return [arguments]
        case InList(operand, values):
            return [(operand, *values)]
        case Case(operand, whens, default):
            results = [*(one.result for one in whens), *filter(None, [default])]
            return [results] if operand is None else [results, (operand, *(one.condition for one in whens))]
    return []


def _unit(expression: Expression, type_of: Callable[[Expression], SqlType | None]) -> int:
    """The units per millisecond, or 0 if the expression is not known to be a time."""
    if (sql_type := type_of(expression)) != BIGINT:
        return 0
    if (unit := units_per_ms(sql_type)) > 1 or is_time_column(expression):
        return unit
    match expression:
        case FunctionCall("UNIX_TIMESTAMP"):
            return 1
        case FunctionCall("MIN" | "MAX", (operand,)) if is_time_column(operand):
            return 1
        case Arithmetic("+" | "-", left, right):
            # An offset counts the unit of its time. The difference of two times is not a time.
            first, second = _unit(left, type_of), _unit(right, type_of)
            return 0 if first and second else first or second
    return 0
