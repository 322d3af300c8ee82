"""Converts gathered records to Arrow tables of raw columns: partition, offset, timestamp, key, value and headers.

Keys and values are not copied until Arrow copies them. The buffer is split at the start and end of each key or value, and every second
slice is selected.
"""

from __future__ import annotations

from array import array
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.records.columns import PartColumn
from odradek.tables.gathering import GatheredRecords

# The column that identifies a row of a keyed table.
KEY_ID: Final = "key_id"
HEADER_FIELDS: Final = (pa.field("key", pa.string(), nullable=False), pa.field("value", pa.binary()))
HEADERS: Final = pa.list_(pa.struct(HEADER_FIELDS))
TIMESTAMP: Final = pa.timestamp("ms", tz="UTC")
RAW_SCHEMA: Final = pa.schema(
    [
        pa.field("partition", pa.int32(), nullable=False),
        pa.field("offset", pa.int64(), nullable=False),
        pa.field("timestamp", TIMESTAMP),
        pa.field("key", pa.binary()),
        pa.field("value", pa.binary()),
        pa.field("headers", HEADERS),
    ]
)
# Avoid `pa.array`, `pa.scalar` and Python numbers as Arrow arguments: they import pandas if installed, which takes half a second.
_NO_HEADERS: Final = pa.nulls(0, pa.struct(HEADER_FIELDS))


def _numbers(number_type: pa.DataType, count: int, numbers: bytes | array[int]) -> pa.Array:
    return pa.Array.from_buffers(number_type, count, [None, pa.py_buffer(numbers)])


def _even_numbers(count: int) -> pa.Array:
    return _numbers(pa.int32(), count, array("i", range(0, 2 * count, 2)))


# The indexes of the slices to select, precomputed for a typical fetch.
_EVEN: Final = _even_numbers(1 << 16)
_NO_INDEX: Final = pa.nulls(1, pa.int32())[0]
_NO_TIME: Final = pa.nulls(1, pa.int64())[0]
_EPOCH: Final = _numbers(pa.int64(), 1, array("q", [0]))[0]


def raw_table(partition: int, gathered: GatheredRecords) -> pa.Table:
    """The records of one partition as a table of `RAW_SCHEMA`."""
    columns = gathered.columns
    data = pa.py_buffer(gathered.data)
    return pa.Table.from_arrays(
        [
            _numbers(pa.int32(), columns.count, array("i", [partition]) * columns.count),
            _numbers(pa.int64(), columns.count, columns.offsets()),
            _times(gathered),
            _parts(data, columns.keys),
            _parts(data, columns.values),
            _headers(data, gathered),
        ],
        schema=RAW_SCHEMA,
    )


def _times(gathered: GatheredRecords) -> pa.Array:
    columns = gathered.columns
    if columns.are_times_known:
        return _numbers(TIMESTAMP, columns.count, columns.timestamps())
    numbers = _numbers(pa.int64(), columns.count, columns.timestamps())
    return pc.if_else(pc.less(numbers, _EPOCH), _NO_TIME, numbers).cast(TIMESTAMP)


def _parts(data: pa.Buffer, column: PartColumn) -> pa.Array:
    return part_array(data, column, 0, column.count)


def part_array(data: pa.Buffer, column: PartColumn, start: int, stop: int) -> pa.Array:
    """The entries of a column from index `start` up to `stop`, as binary values."""
    count = stop - start
    if not count or column.null_count == column.count:
        return pa.nulls(count, pa.binary())
    pieces = pa.Array.from_buffers(pa.binary(), 2 * count - 1, [None, pa.py_buffer(column.bounds()), data], offset=2 * start)
    indices = _EVEN.slice(0, count) if count <= len(_EVEN) else _even_numbers(count)
    if column.null_count:
        is_null = _numbers(pa.uint8(), count, column.nulls()[start:stop]).cast(pa.bool_())
        indices = pc.if_else(is_null, _NO_INDEX, indices)
    return pc.take(pieces, indices, boundscheck=False)


def _headers(data: pa.Buffer, gathered: GatheredRecords) -> pa.Array:
    columns = gathered.columns
    if columns.header_keys.count == 0:
        return pa.Array.from_buffers(HEADERS, columns.count, [None, pa.py_buffer(columns.header_ends())], children=[_NO_HEADERS])
    ends = _numbers(pa.int32(), columns.count + 1, columns.header_ends())
    keys = text_or_replaced(_parts(data, columns.header_keys))
    pairs = pa.StructArray.from_arrays([keys, _parts(data, columns.header_values)], fields=list(HEADER_FIELDS))
    return pa.ListArray.from_arrays(ends, pairs, type=HEADERS)


def repeated_text(text: str, count: int) -> pa.Array:
    """A column that has the same text in each row."""
    encoded = text.encode()
    ends = array("i", [0, len(encoded)])
    return pa.repeat(pa.Array.from_buffers(pa.string(), 1, [None, pa.py_buffer(ends), pa.py_buffer(encoded)])[0], count)


def text_or_replaced(encoded: pa.Array) -> pa.Array:
    """Decode UTF-8, replacing invalid bytes with replacement characters as Kafka's clients do."""
    try:
        return encoded.cast(pa.string())
    except pa.ArrowInvalid:
        return pa.array([None if one is None else one.decode("utf-8", "replace") for one in encoded.to_pylist()], pa.string())
