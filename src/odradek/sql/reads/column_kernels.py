"""Evaluates typed expressions with Arrow, for the operators and types where it gives the result of the generated code.

A kernel raises `pa.ArrowInvalid` for a batch with an overflow, a zero divisor or a NaN. The generated code then decides that batch.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final, TypeAlias

import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.duck.storage import storage_of
from odradek.sql.expressions.typed import Applied, Constant, Slot, Typed
from odradek.sql.types.sql_types import BIGINT, BOOLEAN, DOUBLE, INTEGER, STRING, DecimalType, SqlType

# Returns an array or a scalar.
Kernel: TypeAlias = Callable[[pa.RecordBatch], Any]

EQUALITIES: Final = {"=": pc.equal, "<>": pc.not_equal, "!=": pc.not_equal}
COMPARISONS: Final = EQUALITIES | {"<": pc.less, "<=": pc.less_equal, ">": pc.greater, ">=": pc.greater_equal}
INTEGERS: Final = (INTEGER, BIGINT)
_DEPTH_MAX: Final = 8


def _remainder(dividend: Any, divisor: Any) -> Any:
    return pc.subtract(dividend, pc.multiply(pc.divide_checked(dividend, divisor), divisor))


_ARITHMETIC: Final = {"+": pc.add_checked, "-": pc.subtract_checked, "*": pc.multiply_checked, "/": pc.divide_checked, "%": _remainder}


def kernel_of(node: Typed, depth: int = 0) -> Kernel | None:
    """Return None unless Arrow can evaluate the whole expression."""
    storage = storage_of(node.type)
    if node.type is None or not storage.is_plain or depth > _DEPTH_MAX:
        return None
    if isinstance(node, Slot):
        return lambda batch: batch.column(node.index)
    if isinstance(node, Constant):
        with suppress(ValueError, OverflowError, TypeError):
            scalar = pa.scalar(node.value, storage.arrow)
            return lambda _: scalar
    if not isinstance(node, Applied) or (function := _function_of(node)) is None:
        return None
    operands = [kernel for argument in node.arguments if (kernel := kernel_of(argument, depth + 1))]
    if len(operands) < len(node.arguments):
        return None
    return lambda batch: function(*(operand(batch) for operand in operands))


def _function_of(node: Applied) -> Callable[..., Any] | None:
    match node.name, node.arguments:
        case name, (left, right) if name in COMPARISONS and left.type == right.type:
            return _comparison(name, left.type)
        case name, (left, right) if name in _ARITHMETIC and all(part.type in INTEGERS for part in (node, left, right)):
            return partial(_in_32_bits, _ARITHMETIC[name]) if node.type == INTEGER else _ARITHMETIC[name]
        case "CAST", (operand,) if _is_widening(operand.type, node.type):
            return partial(pc.cast, target_type=storage_of(node.type).arrow)
        case "~~", (text, Constant(_, str(pattern))) if text.type == STRING and "\\" not in pattern and pattern.isprintable():
            return lambda values, _: pc.match_like(values, pattern)
    return None


def _comparison(name: str, sql_type: SqlType | None) -> Callable[..., Any] | None:
    if sql_type == DOUBLE:
        return partial(_without_nan, COMPARISONS[name])
    if isinstance(sql_type, DecimalType) or storage_of(sql_type).name == "BIGINT":
        return COMPARISONS.get(name)
    # The generated code warns if it orders text that holds numbers.
    return EQUALITIES.get(name) if sql_type in (STRING, BOOLEAN) else None


def _is_widening(source: SqlType | None, target: SqlType | None) -> bool:
    if isinstance(source, DecimalType) and isinstance(target, DecimalType):
        return 0 <= target.scale - source.scale <= target.precision - source.precision
    return source == INTEGER and target == BIGINT


def _in_32_bits(function: Callable[..., Any], left: Any, right: Any) -> Any:
    return function(left, right).cast(pa.int32()).cast(pa.int64())


def _without_nan(compare: Callable[..., Any], left: Any, right: Any) -> Any:
    if pc.any(pc.or_kleene(pc.is_nan(left), pc.is_nan(right))).as_py():
        raise pa.ArrowInvalid("PostgreSQL orders NaN, and Arrow does not")
    return compare(left, right)
