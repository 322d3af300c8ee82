"""Operations on a batch of rows in columns. Each row has the weight 1, and each column has a scalar type."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import repeat

import pyarrow as pa

from odradek.sql.engines.adhoc.arrays import arrow_of
from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.language.types.sql_types import Row


def rows_of(batch: ColumnBatch) -> Iterable[Row]:
    if not batch.arrays:
        return repeat((), batch.row_count)
    return zip(*(array.to_pylist() for array in batch.arrays), strict=True)


def rows_at(batch: ColumnBatch, positions: Numbers) -> ColumnBatch:
    indexes = arrow_of(positions)
    return ColumnBatch(len(positions), [array.take(indexes) for array in batch.arrays])


def columns_at(batch: ColumnBatch, positions: Iterable[int]) -> ColumnBatch:
    return ColumnBatch(batch.row_count, [batch.arrays[position] for position in positions])


def concatenated(batches: Sequence[ColumnBatch]) -> ColumnBatch:
    columns = zip(*(batch.arrays for batch in batches), strict=True)
    return ColumnBatch(sum(batch.row_count for batch in batches), list(map(pa.concat_arrays, columns)))
