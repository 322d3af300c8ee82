"""Computes the constant expression of LIMIT, OFFSET or FETCH in the standard dialect."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable
from typing import Final

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.expressions import (
    Arithmetic,
    Case,
    Cast,
    Comparison,
    Expression,
    FunctionCall,
    IsNull,
    Literal,
    Logical,
    Not,
    Unary,
)
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, INTEGER
from odradek.sql.sqlstates import DIVISION_BY_ZERO, OUT_OF_RANGE

_COUNT_MAX: Final = (1 << 63) - 1
_INTEGER_TEXT: Final = re.compile(r"\s*[+-]?[0-9]{1,19}\s*")
_COMPARISONS: Final[dict[str, Callable[[int, int], bool]]] = {
    "=": operator.eq,
    "<>": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


def row_count(node: Expression, clause: str) -> int | None:
    """None stands for NULL, which is the same as omitting the clause. Raises SqlError."""
    count = _value(node, clause)
    if count is not None and abs(count) > _COUNT_MAX:
        raise SqlError("bigint out of range", node.position, sqlstate=OUT_OF_RANGE)
    return count


def _value(node: Expression, clause: str) -> int | None:
    match node:
        case Literal(None):
            return None
        case Literal(int(count)) if not isinstance(count, bool):
            return count
        case Literal(str(text)) if _INTEGER_TEXT.fullmatch(text):
            return int(text)
        case Cast(operand, sql_type) if sql_type in (INTEGER, BIGINT):
            return row_count(operand, clause)
        case Unary("+" | "-" as sign, operand):
            unsigned = row_count(operand, clause)
            return -unsigned if unsigned is not None and sign == "-" else unsigned
        case Arithmetic("+" | "-" | "*" | "/" | "%"):
            left, right = row_count(node.left, clause), row_count(node.right, clause)
            return None if left is None or right is None else _computed(node, left, right)
        case FunctionCall("LEAST" | "GREATEST" | "COALESCE", arguments):
            counts = [given for argument in arguments if (given := row_count(argument, clause)) is not None]
            if node.name == "COALESCE":
                return next(iter(counts), None)
            return min(counts, default=None) if node.name == "LEAST" else max(counts, default=None)
        case FunctionCall("NULLIF", (first, second)):
            kept = row_count(first, clause)
            return None if kept == row_count(second, clause) else kept
        case Case(subject, whens, default):
            for when in whens:
                if _truth(when.condition if subject is None else Comparison("=", subject, when.condition), clause):
                    return row_count(when.result, clause)
            return None if default is None else row_count(default, clause)
    raise SqlError(f"{clause} needs an integer literal.", node.position, "Arithmetic and CASE on integers and parameters work too.")


def _truth(node: Expression, clause: str) -> bool | None:
    match node:
        case Literal(None):
            return None
        case Literal(bool(truth)):
            return truth
        case Cast(operand, sql_type) if sql_type == BOOLEAN:
            return _truth(operand, clause)
        case Not(operand):
            negated = _truth(operand, clause)
            return None if negated is None else not negated
        case IsNull(operand, is_negated):
            return (row_count(operand, clause) is None) != is_negated
        case Comparison(sign) if sign in _COMPARISONS:
            left, right = row_count(node.left, clause), row_count(node.right, clause)
            return None if left is None or right is None else _COMPARISONS[sign](left, right)
        case Logical(junction):
            decisive = junction == "OR"
            first = _truth(node.left, clause)
            second = first if first is decisive else _truth(node.right, clause)
            return decisive if second is decisive else None if None in (first, second) else not decisive
    raise SqlError(f"{clause} needs an integer literal.", node.position, "A condition here can only test integers and booleans.")


def _computed(node: Arithmetic, left: int, right: int) -> int:
    match node.operator:
        case "+":
            return left + right
        case "-":
            return left - right
        case "*":
            return left * right
    if right == 0:
        raise SqlError("division by zero", node.position, sqlstate=DIVISION_BY_ZERO)
    # PostgreSQL rounds towards zero.
    quotient = abs(left) // abs(right) * (-1 if (left < 0) != (right < 0) else 1)
    return quotient if node.operator == "/" else left - quotient * right
