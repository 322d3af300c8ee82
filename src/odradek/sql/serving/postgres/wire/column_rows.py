"""Encodes DataRow messages from whole columns. The bytes equal those that `portal.values_encoder` gives row by row."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from odradek.sql.engines.duck.storage import rows_of, storage_of
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, DOUBLE, INTEGER, STRING, SqlType
from odradek.sql.serving.postgres.portal import each_format, values_encoder
from odradek.sql.serving.postgres.wire.messages import data_row
from odradek.sql.serving.postgres.wire.result_values import ENCODING_ERRORS, column_encoder, special_encoder

# One turn of the event loop encodes about this many values.
_SLICE_VALUES: Final = 32_768
# Fewer rows are encoded faster one by one.
_ROWS_MIN: Final = 64
_NETWORK_TYPES: Final[dict[SqlType, tuple[pa.DataType, str]]] = {
    INTEGER: (pa.int32(), ">i4"),
    BIGINT: (pa.int64(), ">i8"),
    DOUBLE: (pa.float64(), ">f8"),
}


def data_rows(table: pa.Table, columns: Sequence[Column], dialect: Dialect, formats: Sequence[bool]) -> Iterator[bytes]:
    """`table` has the types of `duck.storage`. Raises PostgresError."""
    types = [column.type for column in columns]
    are_binary = each_format(formats, len(columns))
    for batch in table.to_batches(max(_ROWS_MIN, _SLICE_VALUES // max(1, len(columns)))):
        fields = []
        if len(batch) >= _ROWS_MIN and columns:
            # For a value that is out of range, the encoder of rows raises the client's error.
            with suppress(*ENCODING_ERRORS, pa.ArrowInvalid):
                described = zip(batch.columns, columns, are_binary, strict=True)
                fields = [_encoded(array, column, dialect, is_binary=is_binary) for array, column, is_binary in described]
        if fields:
            yield _messages(fields)
        else:
            values_of = values_encoder(columns, dialect, formats)
            yield from (data_row(values_of(row)) for row in rows_of(batch, types))


def _encoded(array: pa.Array, column: Column, dialect: Dialect, *, is_binary: bool) -> pa.Array:
    sql_type = column.type
    storage = storage_of(sql_type)
    if array.type == storage.arrow and special_encoder(column, dialect, is_binary=is_binary) is None:
        if sql_type == STRING or (sql_type in (INTEGER, BIGINT) and not is_binary):
            return array.cast(pa.string()).cast(pa.binary())
        if sql_type in _NETWORK_TYPES and is_binary:
            arrow_type, network_type = _NETWORK_TYPES[sql_type]
            numbers = array.cast(arrow_type).fill_null(0).to_numpy()
            return pc.if_else(array.is_valid(), _packed(numbers, network_type), None)
    encode = column_encoder(column, dialect, is_binary=is_binary)

    def each_value(values: pa.Array) -> pa.Array:
        return pa.array([None if value is None else encode(value) for value in storage.values(values)], pa.binary())

    if sql_type == BOOLEAN or pa.types.is_int64(array.type) or pa.types.is_decimal(array.type):
        distinct = array.dictionary_encode()
        return each_value(distinct.dictionary).take(distinct.indices)
    return each_value(array)


def _packed(numbers: NDArray[Any], network_type: str) -> pa.Array:
    data = numbers.astype(network_type)
    return pa.Array.from_buffers(pa.binary(data.itemsize), len(data), [None, pa.py_buffer(data)]).cast(pa.binary())


def _messages(fields: Sequence[pa.Array]) -> bytes:
    # A message's length counts itself, the number of fields, and the length of each field.
    lengths = np.full(len(fields[0]), 4 + 2 + 4 * len(fields))
    parts = []
    for field in fields:
        sizes = pc.binary_length(field).fill_null(-1).to_numpy()
        lengths += np.maximum(sizes, 0)
        parts += [_packed(sizes, ">i4"), field]
    joined = pc.binary_join_element_wise(b"D", _packed(lengths, ">i4"), len(fields).to_bytes(2), *parts, b"", null_handling="replace")
    data: bytes = joined.buffers()[2][: joined.total_values_length].to_pybytes()
    return data
