"""Fits the columns and values of the row layer to a target with fixed types. No value is ever rounded or clamped. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from decimal import Decimal
from typing import Any, TypeVar
from zlib import crc32

from msgspec.structs import replace

from odradek.changes.rows import Row, RowType, Table
from odradek.connect.plugin.row_target import Rejection
from odradek.values.scalars import unscaled

T = TypeVar("T")


def with_fixed_decimals(row_type: RowType, digits_max: int, free_scale: int) -> RowType:
    """A decimal that has no scale, or too many digits, gets `digits_max` digits, of which up to `free_scale` follow the point."""
    if row_type.item is not None:
        return replace(row_type, item=with_fixed_decimals(row_type.item, digits_max, free_scale))
    if row_type.kind != "decimal":
        return row_type
    if row_type.scale is None:
        return RowType("decimal", precision=digits_max, scale=free_scale)
    # PostgreSQL allows a negative scale, and one that exceeds the precision.
    scale = max(row_type.scale, 0)
    precision = max((row_type.precision or digits_max) - row_type.scale, 0) + scale
    if precision > digits_max:
        return RowType("decimal", precision=digits_max, scale=min(scale, free_scale))
    return RowType("decimal", precision=precision, scale=scale)


def unscaled_integers(values: Sequence[Decimal], row_type: RowType) -> list[int]:
    """Raises ValueError for a value that the type cannot hold."""
    precision, scale = row_type.precision or 0, row_type.scale or 0
    problem = f"is not a decimal with at most {precision - scale} digits before the point and {scale} after it"
    try:
        numbers = [unscaled(value, scale) for value in values]
    except ValueError:
        raise ValueError(problem) from None
    require_range(numbers, range(1 - 10**precision, 10**precision), problem)
    return numbers


def require_range(values: Sequence[float], limits: range, problem: str) -> None:
    if values and not (limits.start <= min(values) and max(values) < limits.stop):
        raise ValueError(problem)


def widens(old: RowType, new: RowType) -> bool:
    """Whether the new type has every value of the old one, with the same meaning. Decimals must have a precision."""
    if old.kind == new.kind == "decimal":
        old_scale, new_scale = old.scale or 0, new.scale or 0
        return new_scale >= old_scale and (new.precision or 0) - new_scale >= (old.precision or 0) - old_scale
    return old == new or (old.kind == new.kind == "int" and old.bits <= new.bits)


def encode_storable(
    table: Table, rows: Sequence[Row], encode: Callable[[Sequence[Row]], T], check_value: Callable[[int, Any], object], target: str
) -> tuple[T, Sequence[Row], list[Rejection]]:
    """Return the encoding of the rows that the target can store, those rows, and the rejections of the others.

    Both functions raise ValueError. `check_value` gets a column's position and one value, and its error completes "the value ...".
    """
    try:
        return encode(rows), rows, []
    except ValueError:
        pass
    storable, rejections = [], []
    key_positions = table.key_positions
    for row in rows:
        for position, value in enumerate(row):
            try:
                check_value(position, value)
            except ValueError as error:
                problem = (
                    f"{target} cannot store the column {table.columns[position].name}, because its value {error}. "
                    "Change the value, or copy a view that casts or omits the column"
                )
                rejections.append(Rejection(tuple(row[position] for position in key_positions), problem))
                break
        else:
            storable.append(row)
    return encode(storable), storable, rejections


def plain_name(name: str) -> str:
    """A name of lower-case ASCII letters, digits and underscores. One that loses other letters gets a checksum to keep it distinct."""
    plain = re.sub(r"[^a-z0-9_]", "_", name.lower())
    return plain if name.isascii() else f"{plain}_{crc32(name.encode()):08x}"


def unused_name(wanted: str, taken: Collection[str]) -> str:
    while wanted in taken:
        wanted += "_"
    return wanted
