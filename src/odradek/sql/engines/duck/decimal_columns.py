"""A decimal of more than 38 digits is stored as text. A view and its inputs exchange it as Arrow's decimal where its values allow that."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.engines.duck.storage import DECIMAL_DIGITS_MAX, storage_of
from odradek.sql.language.types.sql_types import DecimalType, SqlType


def values_in(sql_type: SqlType, array: pa.Array) -> list[Any]:
    if pa.types.is_decimal(array.type):
        values: list[Any] = array.to_pylist()
        return values
    return storage_of(sql_type).values(array)


def in_storage(sql_type: SqlType, array: pa.Array) -> pa.Array:
    storage = storage_of(sql_type)
    if array.type == storage.arrow:
        return array
    if not (isinstance(sql_type, DecimalType) and pa.types.is_decimal128(array.type) and pa.types.is_string(storage.arrow)):
        return array.cast(storage.arrow)
    # The text is the sum of the unscaled value and a bias, whose last digits are zeros. So a negative value borrows from its head.
    digit_count = DECIMAL_DIGITS_MAX + 1
    head = storage.store(Decimal(0))[:-digit_count]
    unscaled = pa.Array.from_buffers(pa.decimal128(DECIMAL_DIGITS_MAX, 0), len(array), array.buffers(), offset=array.offset)
    power = pa.scalar(Decimal(10**digit_count), pa.decimal256(digit_count + 1, 0))
    wide = unscaled.cast(pa.decimal256(DECIMAL_DIGITS_MAX, 0))
    tails = pc.utf8_slice_codeunits(pc.add(wide, power).cast(pa.string()), -digit_count)
    is_negative = pc.less(wide, pa.scalar(Decimal(0), wide.type))
    return pc.binary_join_element_wise(pc.if_else(is_negative, str(int(head) - 1), head), tails, "")
