"""What the source database's types mean for a Debezium table: its columns' `source_type`, and the notices of CREATE TABLE.

Change events name only some types: a `char(n)` looks like any text. A source with `topic.repair` describes the others. Without that
description, the notices list every column that could be affected.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from odradek.changes.column_types import connect_name
from odradek.client.history.source_tables import SourceTable
from odradek.sql.catalog.model import Source
from odradek.sql.formats.codecs import Formats
from odradek.sql.types.schema import Column, Schema
from odradek.sql.types.sql_types import DOUBLE, INTERVAL, NUMERIC, STRING, SqlType, nested_types

_TRUNCATE_NOTICE: Final = (
    "By default, a connector does not publish TRUNCATE, so truncated rows would stay in this table. "
    "The connector's topic.repair=true deletes them. With skipped.operations=none, queries fail instead."
)
# By the type of a column: how the name of the source's type starts, and the difference.
_DIFFERENCES: Final[Mapping[SqlType, tuple[str, str]]] = {
    STRING: ("char(", "A char(n) of the source arrives as text with its padding."),
    DOUBLE: ("real", "A real of the source is widened to double precision, so 0.1 can read as 0.10000000149011612."),
    NUMERIC: ("numeric", "A numeric without a scale can arrive without its trailing zeros."),
    INTERVAL: (
        "interval",
        "Unless the connector has interval.handling.mode=string, the months of an interval arrive as 30.4375 days each.",
    ),
}
_NAMED_TYPES: Final = {"io.debezium.data.Enum": "enum", "io.debezium.data.Uuid": "uuid"}


def types_in_schema(source: Source, formats: Formats) -> dict[str, str]:
    """Return the source's types that the registered schema of the events names, by column."""
    envelope = formats.pinned_type(source.value_format, source.topic, False)
    fields = [field for part in envelope.fields if part.name == "after" for field in part.type.fields]
    return {field.name: _NAMED_TYPES[connect_name(field.type)] for field in fields if connect_name(field.type) in _NAMED_TYPES}


def with_source_types(source: Source, types: Mapping[str, str]) -> Source:
    """Mark the text columns that are not text in the source."""
    by_name = _folded(types)
    columns = [
        replace(column, source_type=by_name.get(column.name.upper())) if column.type == STRING else column
        for column in source.schema.columns
    ]
    return replace(source, schema=Schema(tuple(columns)))


def change_notices(source: Source, table: SourceTable | None, *, is_standard: bool) -> tuple[str, ...]:
    notices = [_TRUNCATE_NOTICE] if table is None else []
    types = None if table is None or table.types is None else _folded(table.types)
    for sql_type in _DIFFERENCES if is_standard else (INTERVAL,):
        prefix, difference = _DIFFERENCES[sql_type]
        columns: list[Column] = [column for column in source.schema.columns if sql_type in nested_types(column.type)]
        if types is not None:
            columns = [column for column in columns if types.get(column.name.upper(), "").startswith(prefix)]
        if columns:
            verb = "may affect" if types is None else "affects"
            notices.append(f"{difference} This {verb}: {', '.join(column.standard_name for column in columns)}.")
    return tuple(notices)


def _folded(types: Mapping[str, str]) -> dict[str, str]:
    return {name.upper(): source_type for name, source_type in types.items()}
