"""Rearranges a comparison so that one side has the clock and the other the columns.

    now() - ts < interval '1 day'    becomes    ts > now() - interval '24:00:00'

Intervals compare by their length, in which a day has 24 hours and a month 30 days. The result therefore has no days or months, which
would follow the calendar.
"""

from __future__ import annotations

from decimal import Decimal
from typing import Final

from odradek.sql.engines.views.algebra import MIRRORED, Algebra
from odradek.sql.engines.views.clock.clock_bounds import uses_clock
from odradek.sql.engines.views.relations import variables_in
from odradek.sql.errors import SqlError
from odradek.sql.language.binder.lowering import lowered
from odradek.sql.language.codegen.compiler import EvaluationError, constant_value
from odradek.sql.language.expressions.coercion import common_type
from odradek.sql.language.functions.standard import intervals
from odradek.sql.language.syntax.expressions import Arithmetic, Cast, Comparison, Expression, FunctionCall, Literal, Unary
from odradek.sql.language.types.sql_types import BIGINT, DOUBLE, INTEGER, INTERVAL, NUMERIC, STRING, TIME, TIME_US, SqlType, is_number

_SECOND: Final = Cast(Literal("1 second", STRING), INTERVAL)
_EPOCH: Final = Literal("1970-01-01", STRING)


def separated(comparison: Comparison, algebra: Algebra) -> Comparison | None:
    """Return None if no side has both the clock and a column, or if they cannot be taken apart."""
    if comparison.operator.startswith("IS") or not (_is_mixed(comparison.left) or _is_mixed(comparison.right)):
        return None
    try:
        # The parts of BETWEEN and IN do not have their casts yet.
        typed = lowered(comparison, algebra.scope, converts_text_times=False)
        assert isinstance(typed, Comparison)
        result: Comparison | None = typed if _is_mixed(typed.left) else _mirrored(typed.operator, typed.right, typed.left)
        while result is not None and _is_mixed(result.left):
            result = _simplified(result, algebra)
        return None if result is None or _is_mixed(result.right) or algebra.type(result) is None else result
    except SqlError, EvaluationError:
        return None


def _is_mixed(expression: Expression) -> bool:
    return uses_clock(expression) and bool(variables_in(expression))


def _mirrored(operator: str, left: Expression, right: Expression) -> Comparison:
    return Comparison(MIRRORED.get(operator, operator), left, right)


def _is_numeric(sql_type: SqlType | None) -> bool:
    return is_number(sql_type) or sql_type == NUMERIC


def _simplified(comparison: Comparison, algebra: Algebra) -> Comparison | None:
    """Move the outermost operation of the left side to the right side."""
    operator, mixed, other = comparison.operator, comparison.left, comparison.right
    sql_type = algebra.type(mixed)
    match mixed, other:
        case FunctionCall("SORT_KEY", (left,)), FunctionCall("SORT_KEY", (right,)):
            return Comparison(operator, left, right)
        case Cast(operand), _ if _is_numeric(algebra.type(operand)) and _is_numeric(sql_type):
            is_widening = sql_type in (NUMERIC, DOUBLE) or common_type(algebra.type(operand), sql_type) == sql_type
            return Comparison(operator, operand, other) if is_widening else None
        case FunctionCall("EXTRACT" | "DATE_PART", (Literal(str(part)), operand)), _ if part.upper() == "EPOCH":
            if _is_time_difference(operand, algebra):
                return Comparison(operator, operand, Arithmetic("*", _SECOND, Cast(other, DOUBLE)))
        case Unary("-", operand), _:
            return _mirrored(operator, operand, Unary("-", other))
        case Arithmetic("*", operand, Literal(int() | float() | Decimal() as factor) as scale), _ if factor > 0 and _is_numeric(sql_type):
            return Comparison(operator, operand, Arithmetic("/", Cast(other, DOUBLE), scale))
        case Arithmetic("/", operand, Literal(int() | float() | Decimal() as factor) as scale), _ if factor > 0 and _is_numeric(sql_type):
            return None if sql_type in (INTEGER, BIGINT) else Comparison(operator, operand, Arithmetic("*", other, scale))
        case Arithmetic() as difference, _ if _is_time_difference(difference, algebra):
            return _of_time_difference(operator, difference, other, algebra)
        case Arithmetic("+" | "-", left) as terms, _ if (_is_numeric(sql_type) or sql_type == INTERVAL) and not _wraps(left, algebra):
            return _of_terms(operator, terms, other)
    return None


def _wraps(time: Expression, algebra: Algebra) -> bool:
    return algebra.type(time) in (TIME, TIME_US)


def _is_time_difference(node: Expression, algebra: Algebra) -> bool:
    if not (isinstance(node, Arithmetic) and node.operator == "-" and algebra.type(node) == INTERVAL):
        return False
    return algebra.type(node.left) != INTERVAL and not _wraps(node.left, algebra)


def _of_time_difference(operator: str, difference: Arithmetic, length: Expression, algebra: Algebra) -> Comparison | None:
    if _is_mixed(difference.left) or _is_mixed(difference.right):
        return None
    text = None if variables_in(length) or uses_clock(length) else constant_value(length, algebra.functions)
    if text is not None:
        return _of_terms(operator, difference, Cast(Literal(intervals.clock_text(intervals.span(text)), STRING), INTERVAL))
    # A length that varies can have days, so the times become intervals too.
    left, right = difference.left, difference.right
    clock_type = algebra.type(left if uses_clock(left) else right)
    assert clock_type is not None
    epoch = Cast(_EPOCH, clock_type)
    return _of_terms(operator, Arithmetic("-", Arithmetic("-", left, epoch), Arithmetic("-", right, epoch)), length)


def _of_terms(operator: str, terms: Arithmetic, other: Expression) -> Comparison:
    """One term stays on the left: the one that still has to be taken apart, or else the one that is unlike the right side."""
    first, second = terms.left, terms.right
    is_unlike_other = uses_clock(first) == bool(variables_in(other))
    keeps_first = _is_mixed(first) or (is_unlike_other and not _is_mixed(second))
    if terms.operator == "+":
        kept, moved = (first, second) if keeps_first else (second, first)
        return Comparison(operator, kept, Arithmetic("-", other, moved))
    if keeps_first:
        return Comparison(operator, first, Arithmetic("+", second, other))
    return _mirrored(operator, second, Arithmetic("-", first, other))
