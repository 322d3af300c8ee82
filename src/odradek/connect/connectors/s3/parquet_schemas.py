"""Maps Connect schemas to Arrow types, so that all Parquet files of one record schema have the same columns."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from typing import Any, Final

import pyarrow

from odradek.connect.connectors.s3.parquet_changes import Column, debezium_column
from odradek.connect.data.logical_types import DATE_NAME, DECIMAL_NAME, PRECISION, TIME_NAME, TIMESTAMP_NAME, scale_of
from odradek.connect.data.schema import Schema
from odradek.values.conversion import nullable

# Spark, Trino and Athena read decimals of up to 38 digits, so a wider type is only used if the schema declares it.
_DECIMAL128_DIGITS: Final = 38
_DECIMAL256_DIGITS: Final = 76
_LOGICAL: Final = {DATE_NAME: pyarrow.date32(), TIME_NAME: pyarrow.time64("us"), TIMESTAMP_NAME: pyarrow.timestamp("us", "UTC")}
_PRIMITIVE: Final = {
    "boolean": pyarrow.bool_(), "int8": pyarrow.int8(), "int16": pyarrow.int16(), "int32": pyarrow.int32(), "int64": pyarrow.int64(),
    "float32": pyarrow.float32(), "float64": pyarrow.float64(), "string": pyarrow.string(), "bytes": pyarrow.binary(),
}  # fmt: skip


def table_of(rows: Sequence[Any], schema: Schema, *, decodes: bool) -> Any:
    """An Arrow table with a column for each field of a struct. With `decodes`, Debezium's types get Parquet's.

    Raises ValueError, TypeError or OverflowError if a value does not fit.
    """
    arrays = {}
    for field in schema.fields:
        column = _column(field.schema, decodes)
        convert = nullable(column.convert)
        arrays[field.name] = pyarrow.array([convert(row.get(field.name)) for row in rows], column.type)
    return pyarrow.table(arrays)


def _column(schema: Schema, decodes: bool, *, is_item: bool = False) -> Column:
    if decodes and (decoded := debezium_column(schema, is_item=is_item)) is not None:
        return decoded
    if schema.name == DECIMAL_NAME:
        return _decimal_column(schema)
    if schema.name in _LOGICAL:
        return Column(_LOGICAL[schema.name], _unchanged)
    if schema.type == "struct":
        fields = {field.name: _column(field.schema, decodes) for field in schema.fields}
        converts = {name: nullable(column.convert) for name, column in fields.items()}
        struct = pyarrow.struct([(name, column.type) for name, column in fields.items()])
        return Column(struct, lambda row: {name: convert(row.get(name)) for name, convert in converts.items()})
    if schema.items is None:
        return Column(_PRIMITIVE[schema.type], _unchanged)
    items = _column(schema.items, decodes, is_item=True)
    convert_item = nullable(items.convert)
    if schema.keys is None:
        return Column(pyarrow.list_(items.type), lambda values: [convert_item(value) for value in values])
    keys = _column(schema.keys, decodes, is_item=True)
    convert_key = nullable(keys.convert)
    return Column(
        pyarrow.map_(keys.type, items.type), lambda entries: [(convert_key(key), convert_item(value)) for key, value in entries.items()]
    )


def _decimal_column(schema: Schema) -> Column:
    digits = max(_DECIMAL128_DIGITS, scale_of(schema), int(schema.parameters.get(PRECISION, 0)))
    if digits > _DECIMAL256_DIGITS:
        return Column(pyarrow.string(), _decimal_text)
    return Column((pyarrow.decimal128 if digits == _DECIMAL128_DIGITS else pyarrow.decimal256)(digits, scale_of(schema)), _unchanged)


def _decimal_text(value: Any) -> Any:
    if not isinstance(value, Decimal):
        return value
    text = f"{value:f}"
    return text.rstrip("0").rstrip(".") if "." in text else text


def _unchanged(value: Any) -> Any:
    return value
