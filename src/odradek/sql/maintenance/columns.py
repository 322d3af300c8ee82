"""Converts between rows and Arrow columns.

A column has the storage type of its SQL type, with one exception. A decimal of more than 38 digits, whose storage is text, can instead be
an Arrow decimal of the same scale. Followed tables are read with such wide types, although their values are narrow.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from decimal import Decimal
from itertools import repeat
from typing import Any

import pyarrow as pa

from odradek.sql.adhoc.sources import ColumnBatch
from odradek.sql.duck.storage import storage_of
from odradek.sql.types.sql_types import Row, SqlType
from odradek.sql.views.encoding import Change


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
