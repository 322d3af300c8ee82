"""Converts between rows and Arrow columns.

A column has the storage type of its SQL type, with one exception. A decimal of more than 38 digits, whose storage is text, can instead be
an Arrow decimal of the same scale. Followed tables are read with such wide types, although their values are narrow.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from decimal import Decimal
from itertools import chain, islice, repeat, starmap
from typing import Any, TypeGuard

import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.duck.storage import DECIMAL_DIGITS_MAX, storage_of
from odradek.sql.engines.views.encoding import Change
from odradek.sql.errors import SqlError
from odradek.sql.language.types.sql_types import DecimalType, Row, SqlType


def values_of(array: pa.Array, sql_type: SqlType) -> list[Any]:
    if pa.types.is_decimal(array.type):
        # This is several times as fast as Arrow's conversion.
        return [text and Decimal(text) for text in array.cast(pa.string()).to_pylist()]
    return storage_of(sql_type).values(array)


def rows_of(batch: ColumnBatch, types: Sequence[SqlType]) -> list[Row]:
    if not types:
        return [()] * batch.row_count
    return list(zip(*map(values_of, batch.arrays, types), strict=True))


def slices_of(batch: ColumnBatch, size: int) -> Iterator[ColumnBatch]:
    for start in range(0, batch.row_count, size):
        yield ColumnBatch(min(size, batch.row_count - start), [array.slice(start, size) for array in batch.arrays])


def changes_of(batch: ColumnBatch, types: Sequence[SqlType], size: int) -> Iterator[list[Change]]:
    """Yield the rows of a batch in lists of at most this size."""
    for part in slices_of(batch, size):
        yield list(zip(rows_of(part, types), repeat(1)))


class NotRepresentable(Exception):
    """Arrow cannot hold a value, such as a partial sum beyond 64 bits, or text with half a surrogate pair."""


def is_wide(sql_type: SqlType) -> TypeGuard[DecimalType]:
    return isinstance(sql_type, DecimalType) and sql_type.precision > DECIMAL_DIGITS_MAX


def array_of(values: Sequence[Any], sql_type: SqlType) -> pa.Array:
    """Raises NotRepresentable."""
    if is_wide(sql_type) and sql_type.scale <= DECIMAL_DIGITS_MAX:
        with suppress(pa.ArrowInvalid):
            return pa.array(values, pa.decimal128(DECIMAL_DIGITS_MAX, sql_type.scale))
    try:
        return storage_of(sql_type).array(values)
    except SqlError as error:
        raise NotRepresentable(error.message) from error


def batches_of(changes: list[Change], types: Sequence[SqlType], size: int) -> Iterator[ColumnBatch]:
    """Yield each row as often as its weight specifies. Raises NotRepresentable."""
    copies = chain.from_iterable(starmap(repeat, changes))
    while rows := list(islice(copies, size)):
        yield ColumnBatch(len(rows), list(map(array_of, zip(*rows, strict=True), types)))


def narrowest_type(arrays: Iterable[pa.Array], wide: DecimalType) -> DecimalType:
    """Return the smallest type with the same scale that holds all values, if DuckDB can compute with it."""
    digits = wide.scale + 1
    for array in arrays:
        if not pa.types.is_decimal(array.type):
            return wide
        extremes = [value for value in pc.min_max(array).as_py().values() if value]
        digits = max([digits, *(value.adjusted() + 1 + wide.scale for value in extremes)])
    return DecimalType(digits, wide.scale) if digits < DECIMAL_DIGITS_MAX else wide


def converted(array: pa.Array, source: SqlType, target: SqlType) -> pa.Array:
    """Return a column in the storage type of `target`, which must hold its values. Raises NotRepresentable."""
    storage = storage_of(target)
    is_decimal = pa.types.is_decimal(array.type)
    if source == target and not is_decimal:
        return array if array.type == storage.arrow else array.cast(storage.arrow)
    try:
        return array.cast(storage.arrow) if is_decimal and storage.is_plain else storage.array(values_of(array, source))
    except (SqlError, pa.ArrowInvalid) as error:
        raise NotRepresentable(str(error)) from error
