"""Converts results to the Arrow types that the library returns."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import tzinfo
from decimal import Decimal
from zoneinfo import ZoneInfo

import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.engines.duck.storage import DECIMAL_DIGITS_MAX, storage_of
from odradek.sql.language.functions.standard import intervals
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import (
    DATE,
    INTERVAL,
    NUMERIC,
    TIME,
    TIME_US,
    TIMESTAMP_TZ,
    ArrayType,
    DecimalType,
    MapType,
    Row,
    SqlType,
    StructType,
    nested_types,
)


def result_schema(columns: Sequence[Column]) -> pa.Schema:
    return pa.schema([(column.name, _arrow_type(column.type)) for column in columns])


def result_table(parts: Sequence[pa.Table], columns: Sequence[Column], zone: tzinfo) -> pa.Table:
    """Join the parts of a result, and choose the types that depend on the values or on the session."""
    table = pa.concat_tables([result_schema(columns).empty_table(), *parts])
    return pa.table([_final(array, column.type, zone) for array, column in zip(table.columns, columns, strict=True)], table.column_names)


def _final(array: pa.ChunkedArray, sql_type: SqlType, zone: tzinfo) -> pa.ChunkedArray | pa.Array:
    """An interval with months and a number beyond Arrow's 76 digits stay text, which is exact."""
    if sql_type == TIMESTAMP_TZ and isinstance(zone, ZoneInfo):
        return array.cast(pa.timestamp("us", zone.key))
    if sql_type == NUMERIC:
        with suppress(pa.ArrowInvalid):
            return pa.array([Decimal(0), *(text and Decimal(text) for text in array.to_pylist())])[1:]
    if sql_type == INTERVAL and not any(text and intervals.parts(text)[0] for text in array.to_pylist()):
        with suppress(OverflowError):
            return pa.array([text and intervals.span(text) for text in array.to_pylist()], pa.duration("us"))
    if TIME_US in nested_types(sql_type):
        return _with_leaves(array.combine_chunks(), _times_or_durations)
    return array


def _times_or_durations(array: pa.Array) -> pa.Array:
    """A followed `time` can be negative, or 24 hours and more. Arrow's time type would wrap it."""
    if not pa.types.is_time64(array.type):
        return array
    micros = array.cast(pa.int64())
    limits = pc.min_max(micros).as_py().values()
    is_within_day = all(micros is None or 0 <= micros < intervals.DAY for micros in limits)
    return array if is_within_day else micros.cast(pa.duration("us"))


def without_wide_decimals(table: pa.Table) -> pa.Table:
    """Polars has decimals of up to 38 digits, and panics on a wider type. A column whose values need more digits becomes text."""
    arrays = [
        _with_leaves(array.combine_chunks(), _narrow_decimals) if "decimal256" in str(array.type) else array for array in table.columns
    ]
    return pa.table(arrays, table.column_names)


def _narrow_decimals(array: pa.Array) -> pa.Array:
    if not pa.types.is_decimal256(array.type):
        return array
    try:
        return array.cast(pa.decimal128(DECIMAL_DIGITS_MAX, min(array.type.scale, DECIMAL_DIGITS_MAX)))
    except pa.ArrowInvalid:
        return array.cast(pa.string())


def _with_leaves(array: pa.Array, convert: Callable[[pa.Array], pa.Array]) -> pa.Array:
    """Convert the values inside any lists, maps and structs."""
    if pa.types.is_struct(array.type) and array.type.num_fields:
        parts = [_with_leaves(part, convert) for part in array.flatten()]
        return pa.StructArray.from_arrays(parts, [field.name for field in array.type], mask=array.is_null())
    if pa.types.is_map(array.type):
        keys, items = _with_leaves(array.keys, convert), _with_leaves(array.items, convert)
        return pa.MapArray.from_arrays(array.offsets, keys, items, mask=array.is_null())
    if pa.types.is_list(array.type):
        return pa.ListArray.from_arrays(array.offsets, _with_leaves(array.values, convert), mask=array.is_null())
    return convert(array)


def from_rows(rows: Sequence[Row], columns: Sequence[Column]) -> pa.Table:
    arrays = [_from_values([row[index] for row in rows], column.type) for index, column in enumerate(columns)]
    return pa.Table.from_arrays(arrays, schema=result_schema(columns))


def _from_values(values: Sequence[object], sql_type: SqlType) -> pa.Array:
    if NUMERIC in nested_types(sql_type):
        return _converted(storage_of(sql_type).array(values), sql_type)
    return pa.array(values, _arrow_type(sql_type))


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
    if not storage.is_plain and sql_type != NUMERIC:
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
    others |= {"TIME_US": pa.time64("us"), "TIMESTAMP_US": pa.timestamp("us"), "TIMESTAMP_TZ": pa.timestamp("us", "UTC")}
    others |= dict.fromkeys(("DECFLOAT", "INTERVAL", "JSON", "JSONB"), pa.string())
    return (numbers | others)[sql_type.base]
