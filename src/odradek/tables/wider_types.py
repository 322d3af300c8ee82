"""Widens the columns of JSON values until they hold those values.

    int64 -> decimal(20, 0), or double -> decimal(38, scale) -> text

A type only moves to the right, and a scale only grows, so repeated widening ends. The caller checks that the earlier rows still fit.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from decimal import Decimal
from typing import Any, Final

import pyarrow as pa

from odradek.tables.json_limits import BIG_DIGITS
from odradek.tables.json_values import Misfit, converter_of
from odradek.values.decimal_header import PRECISION

# A new decimal has at least this scale if its whole digits allow that, so that it rarely has to change again.
USUAL_SCALE: Final = 18
_BIG_INTEGER: Final = pa.decimal128(BIG_DIGITS, 0)


def wider_struct(column: pa.DataType, objects: Sequence[dict[str, Any]]) -> pa.DataType:
    """Widen the existing fields."""
    return pa.struct([field.with_type(_wider(field.type, [members.get(field.name) for members in objects])) for field in column])


def with_text_scalars(column: pa.DataType, misfit_paths: Collection[str], path: str = "value") -> pa.DataType:
    """For a column with the types of a schema: replace each number, time or boolean that has a misfit with text."""
    if pa.types.is_struct(column):
        return pa.struct([field.with_type(with_text_scalars(field.type, misfit_paths, f"{path}.{field.name}")) for field in column])
    if pa.types.is_map(column):
        return pa.map_(column.key_type, with_text_scalars(column.item_type, misfit_paths, path))
    if pa.types.is_list(column):
        return pa.list_(with_text_scalars(column.value_type, misfit_paths, path))
    is_scalar = _is_number(column) or pa.types.is_temporal(column) or pa.types.is_boolean(column)
    return pa.string() if is_scalar and path in misfit_paths else column


def _is_number(column: pa.DataType) -> bool:
    return bool(pa.types.is_integer(column) or pa.types.is_floating(column) or pa.types.is_decimal(column))


def _wider(column: pa.DataType, values: Sequence[Any]) -> pa.DataType:
    present = [value for value in values if value is not None]
    if pa.types.is_struct(column) or pa.types.is_list(column):
        containers: list[Any] = [value for value in present if isinstance(value, dict if pa.types.is_struct(column) else list)]
        if len(containers) < len(present):
            return pa.string()
        if pa.types.is_struct(column):
            return wider_struct(column, containers)
        return pa.list_(_wider(column.value_type, [item for items in containers for item in items]))
    misfits = _misfits(column, present)
    if not misfits or pa.types.is_string(column):
        return column
    numbers = [value for value in misfits if isinstance(value, int | float) and not isinstance(value, bool)]
    wider = _number_type(column, numbers) if _is_number(column) and numbers else None
    return pa.string() if wider is None or _misfits(wider, misfits) else wider


def _misfits(column: pa.DataType, values: Iterable[Any]) -> list[Any]:
    convert, found = converter_of(column), []
    for value in values:
        try:
            convert(value)
        except Misfit:
            found.append(value)
    return found


def _number_type(column: pa.DataType, numbers: Sequence[int | float]) -> pa.DataType | None:
    """Return a type for those numbers that any numeric column can hold, or None if there are none."""
    for wider in (_BIG_INTEGER, pa.float64()) if pa.types.is_integer(column) else ():
        if not _misfits(wider, numbers):
            return wider
    least_scale = column.scale if pa.types.is_decimal(column) else 0
    sizes = [_size(decimal) for number in numbers if (decimal := Decimal(str(number))).is_finite()]
    sizes = [(whole, scale) for whole, scale in sizes if whole + max(scale, least_scale) <= PRECISION]
    if not sizes:
        return None
    whole_digits, scale = map(max, zip(*sizes, strict=True))
    return pa.decimal128(PRECISION, max(scale, least_scale, min(USUAL_SCALE, PRECISION - whole_digits)))


def _size(number: Decimal) -> tuple[int, int]:
    """Return the digits before and after the point, without trailing zeros."""
    _, digits, exponent = number.as_tuple()
    zeros = len(digits) - len("".join(map(str, digits)).rstrip("0"))
    return max(0, number.adjusted() + 1), max(0, -int(exponent) - zeros)
