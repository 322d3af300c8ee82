"""Evaluates typed expressions with Arrow, for the operators and types where it gives the result of the generated code.

A kernel raises `pa.ArrowInvalid` for a batch with an overflow, a zero divisor or a NaN. The generated code then decides that batch.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial, reduce
from typing import Any, Final, NamedTuple, TypeAlias

import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.engines.adhoc.arrays import exact_array
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.language.expressions.typed import Applied, Constant, IsTrue, Junction, Operation, Slot, Typed
from odradek.sql.language.functions.standard import timestamps
from odradek.sql.language.functions.standard.intervals import DAY, MICROSECONDS_IN, parts, unit_named
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, DOUBLE, INTEGER, STRING, TIMESTAMP_TZ, TIMESTAMP_US, DecimalType, SqlType

# Returns an array or a scalar.
Kernel: TypeAlias = Callable[[pa.RecordBatch], Any]

EQUALITIES: Final = {"=": pc.equal, "<>": pc.not_equal, "!=": pc.not_equal}
COMPARISONS: Final = EQUALITIES | {"<": pc.less, "<=": pc.less_equal, ">": pc.greater, ">=": pc.greater_equal}
INTEGERS: Final = (INTEGER, BIGINT)
_DEPTH_MAX: Final = 12
_OPERANDS_MAX: Final = 200
_NULL_TESTS: Final = {"{0} is None": pc.is_null, "{0} is not None": pc.is_valid}
# The comparisons of ksqlDB's dialect.
_OPERATORS_BY_TEMPLATE: Final = {f"{{0}} {'==' if name == '=' else name} {{1}}": name for name in COMPARISONS}
_FIXED_UNITS: Final = MICROSECONDS_IN | {"day": DAY}


class _Call(NamedTuple):
    function: Callable[..., Any]
    arguments: Sequence[Typed]


def _remainder(dividend: Any, divisor: Any) -> Any:
    return pc.subtract(dividend, pc.multiply(pc.divide_checked(dividend, divisor), divisor))


_ARITHMETIC: Final = {"+": pc.add_checked, "-": pc.subtract_checked, "*": pc.multiply_checked, "/": pc.divide_checked, "%": _remainder}


def kernel_of(node: Typed, depth: int = 0, *, is_utc: bool = False) -> Kernel | None:
    """Return None unless Arrow can evaluate the whole expression. `is_utc` means that its session's time zone is UTC."""
    storage = storage_of(node.type)
    if node.type is None or not storage.is_plain or depth > _DEPTH_MAX:
        return None
    match node:
        case Slot():
            return lambda batch: batch.column(node.index)
        case Constant():
            with suppress(ValueError, OverflowError, TypeError):
                scalar = _array([node.value], node.type)[0]
                return lambda _: scalar
        case Operation(_, str(template), (Slot(sql_type, index),)) if template in _NULL_TESTS and sql_type and sql_type.base != "STRUCT":
            return lambda batch: _NULL_TESTS[template](batch.column(index))
    call = _truncation(node, is_utc=is_utc) or _call_of(node)
    if call is None or len(call.arguments) > _OPERANDS_MAX:
        return None
    operands = [kernel for argument in call.arguments if (kernel := kernel_of(argument, depth + 1, is_utc=is_utc))]
    if len(operands) < len(call.arguments):
        return None
    return lambda batch: call.function(*(operand(batch) for operand in operands))


def _array(values: Sequence[Any], sql_type: SqlType | None) -> pa.Array:
    array = exact_array(values, sql_type)
    return pa.array(values, storage_of(sql_type).arrow) if array is None else array


def _truncation(node: Typed, *, is_utc: bool) -> _Call | None:
    match node:
        case Applied(name="DATE_TRUNC", arguments=(Constant(_, str(unit)), time)) if unit_named(unit) in _FIXED_UNITS:
            if time.type == TIMESTAMP_US or (time.type == TIMESTAMP_TZ and is_utc):
                return _Call(_truncated, [time, Constant(BIGINT, _FIXED_UNITS[unit_named(unit)])])
        case Applied(name="DATE_BIN", arguments=(Constant(_, str(stride)), time, Constant(_, int(origin)))):
            months, days, micros = parts(stride)
            size = days * DAY + micros
            if not months and 0 < size <= timestamps.LAST and 0 <= origin <= timestamps.LAST:
                return _Call(_binned, [time, Constant(BIGINT, size), Constant(BIGINT, origin % size)])
    return None


def _binned(times: Any, size: Any, offset: Any) -> Any:
    _check_times(times)
    return pc.add(_truncated(pc.subtract(times, offset), size), offset)


def _truncated(times: Any, size: Any) -> Any:
    _check_times(times)
    return pc.multiply(pc.divide(times, size), size)


def _check_times(times: Any) -> None:
    lowest, highest = pc.min_max(times).as_py().values()
    if lowest is not None and not 0 <= lowest <= highest <= timestamps.LAST:
        raise pa.ArrowInvalid("Arrow's division rounds toward zero, and a time can be infinite")


def _call_of(node: Typed) -> _Call | None:
    function: Callable[..., Any] | None = None
    match node:
        case Junction(_, is_and, operands):
            return _Call(lambda *masks: reduce(pc.and_kleene if is_and else pc.or_kleene, masks), operands)
        case IsTrue(_, operand):
            return _Call(lambda mask: pc.and_kleene(pc.is_valid(mask), mask), [operand])
        case Applied(name="IN", arguments=(operand, Constant(_, items))):
            return _membership(operand, items, is_else_unknown=None in items)
        case Applied():
            function = _function_of(node)
            return None if function is None else _Call(function, node.arguments)
        case Operation(_, "not {0}", operands):
            return _Call(pc.invert, operands)
        case Operation(_, "{0} in {1}" | "{0} in {1} or None" as template, (operand, Constant(_, items))):
            return _membership(operand, items, is_else_unknown=template.endswith("None"))
        case Operation(_, str(template), (left, right), accepts_null=False) if template in _OPERATORS_BY_TEMPLATE:
            if left.type == right.type or (left.type in INTEGERS and right.type in INTEGERS):
                function = _comparison(_OPERATORS_BY_TEMPLATE[template], left.type)
            return None if function is None else _Call(function, (left, right))
    return None


def _membership(operand: Typed, items: Collection[Any], *, is_else_unknown: bool) -> _Call | None:
    storage = storage_of(operand.type)
    if storage.name != "BIGINT" and operand.type not in (STRING, BOOLEAN):
        return None
    try:
        members = _array([item for item in items if item is not None], operand.type)
    except ValueError, OverflowError, TypeError:
        return None
    unknown = pa.nulls(1, pa.bool_())[0]

    def is_member(values: Any) -> Any:
        found = pc.is_in(values, value_set=members)
        return pc.if_else(found if is_else_unknown else pc.is_valid(values), found, unknown)

    return _Call(is_member, [operand])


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
