"""Finds out whether an expression of the clock rises with time, so that a view can forget the rows that it has passed."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from datetime import UTC
from decimal import Decimal
from typing import Final

from odradek.base.java.calendar import DAY_MS
from odradek.sql.engines.views.algebra import Algebra
from odradek.sql.language.codegen.compiler import constant_value
from odradek.sql.language.functions.standard import intervals
from odradek.sql.language.syntax.expressions import Arithmetic, Cast, Expression, FunctionCall, Interval, Literal, children, walk
from odradek.sql.language.types.sql_types import DATE, INTERVAL, NUMERIC, STRING, TIMESTAMP, TIMESTAMP_TZ, TIMESTAMP_US, is_number

_CLOCKS: Final = ("NOW", "CURRENT_TIMESTAMP", "CURRENT_DATE", "CURRENT_TIME", "UNIX_TIMESTAMP", "UNIX_DATE")
# The functions that rise with one argument, and its index.
_RISING: Final = {
    **dict.fromkeys(("UNIX_TIMESTAMP", "UNIX_DATE", "FROM_UNIXTIME", "FROM_DAYS", "TO_TIMESTAMP", "FLOOR", "CEIL", "SORT_KEY"), 0),
    **dict.fromkeys(("TIMESTAMPADD", "TIMESTAMPSUB", "DATEADD", "DATESUB"), 2),
    "DATE_BIN": 1,
}
# Local time repeats when daylight saving time ends, and a month before March 28 to 31 is the same day. Each has twice the needed
# length, because the operand can be truncated.
_ZONE_SLACK_MS: Final = 4 * 3_600_000
_MONTH_SLACK_MS: Final = 8 * DAY_MS
# The most that DATE_TRUNC takes away.
_TRUNCATED_MS_MAX: Final = {
    "second": 1_000,
    "minute": 60_000,
    "hour": 3_600_000,
    "day": DAY_MS,
    "week": 7 * DAY_MS,
    "month": 31 * DAY_MS,
    "quarter": 92 * DAY_MS,
    "year": 366 * DAY_MS,
}
_NUMBER_FUNCTIONS: Final = ("UNIX_TIMESTAMP", "EXTRACT", "DATE_PART")


def is_clock(node: Expression) -> bool:
    return isinstance(node, FunctionCall) and node.name in _CLOCKS and not node.arguments


def uses_clock(*expressions: Expression) -> bool:
    return any(is_clock(node) for one in expressions for node in walk(one))


def slack_ms(bound: Expression, algebra: Algebra, is_time: Callable[[Expression], bool] = is_clock) -> int | None:
    """Return a duration such that the bound never falls below the value that it had that long ago, or None if none is known.

    `is_time` can select a column in place of the clock.
    """

    def uses_time(node: Expression) -> bool:
        return any(map(is_time, walk(node)))

    sql_type, is_sort_key = algebra.type(bound), isinstance(bound, FunctionCall) and bound.name == "SORT_KEY"
    is_difference = sql_type == INTERVAL and isinstance(bound, Arithmetic) and bound.operator == "-" and not algebra.keeps_first_rules
    if not (is_sort_key or is_difference or is_number(sql_type) or sql_type in (NUMERIC, DATE, TIMESTAMP, TIMESTAMP_US, TIMESTAMP_TZ)):
        return None
    if is_time(bound):
        return 0
    operand, *others = filter(uses_time, children(bound))
    if others or (inner := slack_ms(operand, algebra, is_time)) is None or (own := _own_slack_ms(bound, operand, algebra)) is None:
        return None
    return None if own and any(_scales(node) and uses_time(node) for node in walk(operand)) else inner + own


def lookback_ms(bound: Expression) -> int | None:
    """Return the most by which a bound can be before the clock, or None if that is not known. A number must be in epoch milliseconds."""
    match bound:
        case FunctionCall("NOW" | "CURRENT_TIMESTAMP" | "UNIX_TIMESTAMP", ()):
            return 0
        case FunctionCall("CURRENT_DATE", ()):
            return DAY_MS
        case Arithmetic("*", FunctionCall("EXTRACT" | "DATE_PART", (Literal("epoch" | "EPOCH"), operand)), Literal(1000)):
            own_ms: int | None = 0
        case FunctionCall("DATE_TRUNC", (Literal(str() as unit), operand)):
            own_ms = _TRUNCATED_MS_MAX.get(unit.lower())
        case Cast(operand, target_type):
            own_ms = DAY_MS if target_type == DATE else 0
        case Arithmetic("-", operand, shift):
            own_ms = _length_ms(shift, operand)
        case _:
            return None
    inner_ms = lookback_ms(operand)
    return None if own_ms is None or inner_ms is None else own_ms + inner_ms


def _length_ms(shift: Expression, operand: Expression) -> int | None:
    """The most that subtracting a constant from `operand` takes away."""
    match shift:
        case Interval():
            return shift.months * _TRUNCATED_MS_MAX["month"] + shift.ms
        case Cast(Literal(str() as text), target_type) if target_type == INTERVAL:
            with suppress(ValueError):
                months, days, micros = intervals.parts(text)
                return months * _TRUNCATED_MS_MAX["month"] + days * DAY_MS + micros // 1_000
        case Cast(Literal(int()) as number):
            return _length_ms(number, operand)
        case Literal(int() as count):
            is_ms = any(isinstance(node, FunctionCall) and node.name in _NUMBER_FUNCTIONS for node in walk(operand))
            return count if is_ms else count * DAY_MS
    return None


def _scales(node: Expression) -> bool:
    """Whether its value can rise more slowly than its operand."""
    match node:
        case FunctionCall("LEAST" | "GREATEST") | Arithmetic("*" | "/"):
            return True
    return False


def _own_slack_ms(node: Expression, operand: Expression, algebra: Algebra) -> int | None:
    is_local = algebra.functions.dialect.zone is not UTC and TIMESTAMP_TZ in (algebra.type(node), algebra.type(operand))
    match node:
        case Arithmetic("+" | "-" as operator, left, right) if operator == "+" or left is operand:
            months, days = _calendar_parts(right if left is operand else left, algebra)
            return _MONTH_SLACK_MS if months else _ZONE_SLACK_MS * (is_local and bool(days))
        case Arithmetic("*" | "/", _, Literal(int() | float() | Decimal() as factor)) if factor > 0:
            return 0
        case Cast() | FunctionCall("DATE_TRUNC", (_, _)) | FunctionCall("LEAST" | "GREATEST"):
            return _ZONE_SLACK_MS * is_local
        case FunctionCall("DATE_PART" | "EXTRACT", (Literal(str() as part), _)) if part.upper() in ("EPOCH", "YEAR"):
            return _ZONE_SLACK_MS * (is_local and part.upper() == "YEAR")
        case FunctionCall("CONVERT_TZ" | "TIMEZONE" | "DATE_TRUNC"):
            return _ZONE_SLACK_MS
        case FunctionCall(name, arguments) if name in _RISING and arguments[_RISING[name]] is operand:
            return 0
    return None


def _calendar_parts(shift: Expression, algebra: Algebra) -> tuple[int, int]:
    """Return the months and the days of an interval, which have no fixed length."""
    if isinstance(shift, Interval):
        return shift.months, shift.ms // DAY_MS
    if algebra.type(shift) in (INTERVAL, STRING):
        # Text that is added to a number, or subtracted from a date, need not be an interval.
        with suppress(ValueError):
            return intervals.parts(constant_value(shift, algebra.functions) or "0")[:2]
    return 0, 0
