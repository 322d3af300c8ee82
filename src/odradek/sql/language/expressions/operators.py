"""Types and implements the arithmetic and comparison operators."""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

from odradek.base.java.calendar import (
    DAY_MS,
    calendar_date,
    epoch_days,
)
from odradek.sql.errors import NotSupported, SqlError
from odradek.sql.language.expressions.casts import cast
from odradek.sql.language.expressions.coercion import as_decimal, common_type, is_string_literal, parsed_literal
from odradek.sql.language.expressions.typed import Constant, Operation, Typed, call
from odradek.sql.language.functions import java_numbers
from odradek.sql.language.functions.java_numbers import EXACT
from odradek.sql.language.functions.limits import checked
from odradek.sql.language.types.sql_types import (
    BIGINT,
    BOOLEAN,
    BYTES,
    DATE,
    DOUBLE,
    INTEGER,
    STRING,
    TIME,
    TIMESTAMP,
    DecimalType,
    SqlType,
    is_number,
    is_time,
    units_per_ms,
)

# What an integer beyond its type does. With `keep`, the caller checks a later result instead.
Overflow: TypeAlias = Literal["fail", "wrap", "keep"]
# Operators reach generated code only through these tables.
_ARITHMETIC: Final = {"+": "{0} + {1}", "-": "{0} - {1}", "*": "{0} * {1}", "/": "{0} / {1}", "%": "{0} % {1}"}
_COMPARISONS: Final = {
    "=": ("EQUAL", "{0} == {1}"),
    "<>": ("NOT_EQUAL", "{0} != {1}"),
    "<": ("LESS_THAN", "{0} < {1}"),
    "<=": ("LESS_THAN_OR_EQUAL", "{0} <= {1}"),
    ">": ("GREATER_THAN", "{0} > {1}"),
    ">=": ("GREATER_THAN_OR_EQUAL", "{0} >= {1}"),
    "IS DISTINCT FROM": ("IS_DISTINCT_FROM", "{0} != {1}"),
    "IS NOT DISTINCT FROM": ("IS_NOT_DISTINCT_FROM", "{0} == {1}"),
}


def arithmetic(operator: str, left: Typed, right: Typed, standard: bool, overflow: Overflow) -> Typed:
    if standard:
        left, right = _adapted(left, right), _adapted(right, left)
    if left.type is None or right.type is None:
        if standard:
            return Constant(left.type or right.type, None)
        raise NotSupported(f"Arithmetic on types {left.type or 'null'} and {right.type or 'null'} are not supported.")
    if operator == "+" and left.type == right.type == STRING:
        return Operation(STRING, "{2}({0} + {1})", (left, right, Constant(None, checked)))
    if left.type == DATE and ((right.type == INTEGER and operator in "+-") or (right.type == DATE and operator == "-")):
        return _in_range(DATE if right.type == INTEGER else INTEGER, _ARITHMETIC[operator], (left, right), overflow)
    if not is_number(left.type) or not is_number(right.type):
        raise SqlError(f"Unsupported arithmetic types. {left.type.base} {right.type.base}")
    if DOUBLE in (left.type, right.type):
        return _double_arithmetic(operator, cast(left, DOUBLE), cast(right, DOUBLE))
    if isinstance(left.type, DecimalType) or isinstance(right.type, DecimalType):
        return _decimal_arithmetic(operator, left, right, as_decimal(left.type), as_decimal(right.type))
    return _integer_arithmetic(operator, left, right, BIGINT if BIGINT in (left.type, right.type) else INTEGER, overflow)


def _adapted(node: Typed, other: Typed) -> Typed:
    """Give a string literal the kind of the other operand, as PostgreSQL does."""
    if is_string_literal(node) and other.type is not None and (is_number(other.type) or other.type in (BOOLEAN, BYTES)):
        return parsed_literal(node, other.type)
    return node


def _in_range(sql_type: SqlType, template: str, operands: tuple[Typed, ...], overflow: Overflow) -> Typed:
    """The check is inline because an overflow is rare."""
    if overflow == "keep" and sql_type in (INTEGER, BIGINT):
        return Operation(sql_type, template, operands)
    limit, wrap = (2**31, java_numbers.wrap_int) if sql_type in (INTEGER, DATE) else (2**63, java_numbers.wrap_bigint)
    handler = Constant(None, wrap if overflow == "wrap" else java_numbers.out_of_range)
    return Operation(
        sql_type, f"{{t}} if -{limit} <= ({{t}} := {template}) < {limit} else {{{len(operands)}}}({{t}})", (*operands, handler)
    )


def _integer_arithmetic(operator: str, left: Typed, right: Typed, sql_type: SqlType, overflow: Overflow) -> Typed:
    if operator in "+-*":
        return _in_range(sql_type, _ARITHMETIC[operator], (left, right), overflow)
    if isinstance(right, Constant) and right.value is not None and right.value > 0:
        template = "{0} // {1} if {0} >= 0 else -(-{0} // {1})" if operator == "/" else "{0} % {1} if {0} >= 0 else -(-{0} % {1})"
        return Operation(sql_type, template, (left, right))
    if operator == "%":
        return call(sql_type, java_numbers.integer_remainder, left, right)
    return _in_range(sql_type, "{0}", (call(sql_type, java_numbers.divide_integers, left, right),), overflow)


def _double_arithmetic(operator: str, left: Typed, right: Typed) -> Typed:
    if operator == "%":
        return call(DOUBLE, java_numbers.double_remainder, left, right)
    if operator == "/" and not (isinstance(right, Constant) and right.value):
        return call(DOUBLE, java_numbers.divide_doubles, left, right)
    return Operation(DOUBLE, _ARITHMETIC[operator], (left, right))


def _decimal_arithmetic(operator: str, left: Typed, right: Typed, first: DecimalType, second: DecimalType) -> Typed:
    whole_digits = (first.precision - first.scale, second.precision - second.scale)
    scale = max(first.scale, second.scale)
    if operator == "/":
        scale = max(6, first.scale + second.precision + 1)
        result = DecimalType(whole_digits[0] + second.scale + scale, scale)
        return call(result, java_numbers.divide_decimals, left, right, Constant(None, scale))
    if operator == "%":
        result = DecimalType(min(whole_digits) + scale, scale)
        return call(result, java_numbers.decimal_remainder, left, right, Constant(None, scale))
    if operator == "*":
        result, exact = DecimalType(first.precision + second.precision + 1, first.scale + second.scale), EXACT.multiply
    else:
        result, exact = DecimalType(max(whole_digits) + scale + 1, scale), EXACT.add if operator == "+" else EXACT.subtract
    return call(result, java_numbers.rescale, call(result, exact, left, right), Constant(None, result.scale))


def signed(operator: str, operand: Typed, overflow: Overflow) -> Typed:
    if operand.type is not None and not is_number(operand.type):
        raise SqlError(f"The unary operator {operator} needs a number, but its operand is {operand.type}.")
    if operator == "+" or operand.type is None:
        return operand
    if isinstance(operand.type, DecimalType):
        return call(operand.type, EXACT.minus, operand)
    return Operation(DOUBLE, "-{0}", (operand,)) if operand.type == DOUBLE else _in_range(operand.type, "-{0}", (operand,), overflow)


def shifted(operand: Typed, ms: int, months: int, overflow: Overflow) -> Typed:
    """Add an INTERVAL. A BIGINT, such as ROWTIME, counts milliseconds unless its schema specifies another unit."""
    if operand.type == TIME:
        return Operation(TIME, "({0} + {1}) % {2}", (operand, Constant(None, ms), Constant(None, DAY_MS)))
    if operand.type not in (BIGINT, DATE, TIMESTAMP, None) and not is_string_literal(operand):
        raise SqlError(f"An INTERVAL cannot be added to {operand.type}.")
    sql_type = operand.type if operand.type is not None and operand.type == BIGINT else TIMESTAMP
    operand, scale = cast(operand, sql_type), units_per_ms(sql_type)
    if months:
        operand = call(sql_type, lambda time: _add_months(time // scale, months) * scale + time % scale, operand)
    return _in_range(sql_type, "{0} + {1}", (operand, Constant(None, ms * scale)), overflow)


def in_milliseconds(node: Typed) -> Typed:
    """Convert a BIGINT that is a time in a finer unit. Any other value is unchanged."""
    scale = units_per_ms(node.type)
    return node if scale == 1 else Operation(BIGINT, "{0} // {1}", (node, Constant(None, scale)))


def _add_months(ms: int, months: int) -> int:
    """A day that the new month lacks becomes its last day."""
    year, month, day = calendar_date(ms // DAY_MS)
    index = year * 12 + month - 1 + months
    first, following = (epoch_days(one // 12, one % 12 + 1, 1) for one in (index, index + 1))
    return min(first + day - 1, following - 1) * DAY_MS + ms % DAY_MS


def comparison_name(operator: str) -> str:
    return _COMPARISONS[operator][0]


def comparison(operator: str, left: Typed, right: Typed, standard: bool) -> Typed | None:
    """Compare in three-valued logic. Returns None if the types are not comparable."""
    is_distinctness = operator.startswith("IS")
    if standard:
        left, right = _adapted(left, right), _adapted(right, left)
    if left.type is not None and right.type is not None:
        if (target := _compared_type(left.type, right.type, is_distinctness or operator in ("=", "<>"), standard)) is None:
            return None
        # Python compares integers and decimals exactly, so they need no conversion.
        if target == DOUBLE or not is_number(target):
            left, right = (parsed_literal(node, target) if is_string_literal(node) else cast(node, target) for node in (left, right))
    elif not standard and not is_distinctness:
        shown = ["NULL" if node.type is None else node.type.base for node in (left, right)]
        raise SqlError(
            f"Comparison with NULL not supported: {shown[0]} {operator} {shown[1]}", hint="Use 'IS NULL' or 'IS NOT NULL' instead."
        )
    return Operation(BOOLEAN, _COMPARISONS[operator][1], (left, right), accepts_null=is_distinctness)


def _compared_type(left: SqlType, right: SqlType, is_equality: bool, standard: bool) -> SqlType | None:
    if STRING in (left, right) and (is_time(left) or is_time(right)):
        return right if left == STRING else left
    if is_number(left) and is_number(right):
        return DOUBLE if DOUBLE in (left, right) else left
    is_ordered = left.base not in ("ARRAY", "MAP", "STRUCT") and (standard or left != BOOLEAN)
    return common_type(left, right) if is_equality or is_ordered else None
