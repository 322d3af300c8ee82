"""Converts results to the Arrow types that the library returns."""

from __future__ import annotations

from collections.abc import Sequence

import pyarrow as pa

from odradek.sql.duck.storage import DECIMAL_DIGITS_MAX, storage_of
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import DATE, TIME, ArrayType, DecimalType, MapType, SqlType, StructType


def result_schema(columns: Sequence[Column]) -> pa.Schema:
    return pa.schema([(column.name, _arrow_type(column.type)) for column in columns])


def from_storage(table: pa.Table, columns: Sequence[Column]) -> pa.Table:
    arrays = [_converted(array.combine_chunks(), column.type) for array, column in zip(table.columns, columns, strict=True)]
    return pa.Table.from_arrays(arrays, schema=result_schema(columns))


def _converted(array: pa.Array, sql_type: SqlType) -> pa.Array:
    storage, target = storage_of(sql_type), _arrow_type(sql_type)
    if isinstance(sql_type, StructType) and sql_type.fields:
        parts = [_converted(part, field.type) for part, field in zip(array.flatten(), sql_type.fields, strict=True)]
        return pa.StructArray.from_arrays(parts, fields=list(target), mask=array.is_null())
    if isinstance(sql_type, ArrayType):
        return pa.ListArray.from_arrays(array.offsets, _converted(array.values, sql_type.item), mask=array.is_null())
    if not storage.is_plain:
        return pa.array(storage.values(array), target)
    return (array.cast(pa.int32()) if sql_type in (DATE, TIME) else array).cast(target)


def _arrow_type(sql_type: SqlType) -> pa.DataType:

    if isinstance(sql_type, DecimalType):
        return (pa.decimal128 if sql_type.precision <= DECIMAL_DIGITS_MAX else pa.decimal256)(sql_type.precision, sql_type.scale)
    if isinstance(sql_type, ArrayType):
        return pa.list_(_arrow_type(sql_type.item))
    if isinstance(sql_type, MapType):
        return pa.map_(_arrow_type(sql_type.key), _arrow_type(sql_type.value))
    if isinstance(sql_type, StructType):
        return pa.struct([(field.name, _arrow_type(field.type)) for field in sql_type.fields])
    numbers = {"BOOLEAN": pa.bool_(), "INTEGER": pa.int32(), "BIGINT": pa.int64(), "DOUBLE": pa.float64()}
    others = {"STRING": pa.string(), "BYTES": pa.binary(), "DATE": pa.date32(), "TIME": pa.time32("ms"), "TIMESTAMP": pa.timestamp("ms")}
    return (numbers | others)[sql_type.base]
