"""Turns the rows of a query into the records of the table that CREATE TABLE AS has declared for them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from odradek.sql.engines.streaming.environment import Environment
from odradek.sql.engines.streaming.insert_values import InsertRecord, row_encoder
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import TIME, TIMESTAMP, ArrayType, MapType, Row, SqlType, StructType


def batch_encoder(source: Source, columns: Sequence[Column], environment: Environment) -> Callable[[list[Row]], list[InsertRecord]]:
    names, encode = [column.name for column in source.schema.columns], row_encoder(source, environment)
    widened = [
        (name, column.type)
        for name, column, declared in zip(names, columns, source.schema.columns, strict=True)
        if column.type != declared.type
    ]

    def record(row: Row) -> InsertRecord:
        values = dict(zip(names, row, strict=True))
        for name, sql_type in widened:
            values[name] = _in_microseconds(values[name], sql_type)
        return encode(values)

    return lambda rows: list(map(record, rows))


def _in_microseconds(value: Any, sql_type: SqlType) -> Any:
    """ksqlDB's times have milliseconds, and those of a table in the standard dialect microseconds. All other values stay the same."""
    if value is None:
        return None
    if isinstance(sql_type, ArrayType):
        return [_in_microseconds(item, sql_type.item) for item in value]
    if isinstance(sql_type, MapType):
        return {key: _in_microseconds(item, sql_type.value) for key, item in value.items()}
    if isinstance(sql_type, StructType):
        return {field.name: _in_microseconds(value.get(field.name), field.type) for field in sql_type.fields}
    return value * 1_000 if sql_type in (TIME, TIMESTAMP) else value
