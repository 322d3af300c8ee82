"""Maps Connect schemas to Arrow types, so that all Parquet files of one record schema have the same columns."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from typing import Any, Final

import pyarrow

from odradek.connect.data.logical_types import DATE_NAME, DECIMAL_NAME, PRECISION, TIME_NAME, TIMESTAMP_NAME, scale_of
from odradek.connect.data.schema import Schema

# Spark, Trino and Athena read decimals of up to 38 digits, so a wider type is only used if the schema declares it.
_DECIMAL128_DIGITS: Final = 38
_DECIMAL256_DIGITS: Final = 76
_LOGICAL: Final = {DATE_NAME: pyarrow.date32(), TIME_NAME: pyarrow.time64("us"), TIMESTAMP_NAME: pyarrow.timestamp("us", "UTC")}
_PRIMITIVE: Final = {
    "boolean": pyarrow.bool_(), "int8": pyarrow.int8(), "int16": pyarrow.int16(), "int32": pyarrow.int32(), "int64": pyarrow.int64(),
    "float32": pyarrow.float32(), "float64": pyarrow.float64(), "string": pyarrow.string(), "bytes": pyarrow.binary(),
}  # fmt: skip


def table_of(rows: Sequence[Any], schema: Schema) -> Any:
    """An Arrow table with a column for each field of a struct. Raises ValueError, TypeError or OverflowError if a value does not fit."""
    columns = {one.name: pyarrow.array([_value(row.get(one.name), one.schema) for row in rows], _type(one.schema)) for one in schema.fields}
    return pyarrow.table(columns)


def _type(schema: Schema) -> Any:
    if schema.name == DECIMAL_NAME:
        digits = _digits(schema)
        if digits > _DECIMAL256_DIGITS:
            return pyarrow.string()
        return (pyarrow.decimal128 if digits == _DECIMAL128_DIGITS else pyarrow.decimal256)(digits, scale_of(schema))
    if schema.name in _LOGICAL:
        return _LOGICAL[schema.name]
    if schema.type == "struct":
        return pyarrow.struct([(one.name, _type(one.schema)) for one in schema.fields])
    if schema.items is None:
        return _PRIMITIVE[schema.type]
    return pyarrow.list_(_type(schema.items)) if schema.keys is None else pyarrow.map_(_type(schema.keys), _type(schema.items))


def _digits(schema: Schema) -> int:
    return max(_DECIMAL128_DIGITS, scale_of(schema), int(schema.parameters.get(PRECISION, 0)))


def _value(value: Any, schema: Schema) -> Any:
    if value is None:
        return None
    if isinstance(value, Decimal) and _digits(schema) > _DECIMAL256_DIGITS:
        text = f"{value:f}"
        return text.rstrip("0").rstrip(".") if "." in text else text
    if schema.type == "struct":
        return {one.name: _value(value.get(one.name), one.schema) for one in schema.fields}
    if schema.items is None:
        return value
    if schema.keys is None:
        return [_value(one, schema.items) for one in value]
    return [(_value(key, schema.keys), _value(one, schema.items)) for key, one in value.items()]
