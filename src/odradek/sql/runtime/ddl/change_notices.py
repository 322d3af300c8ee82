"""What the source database's types mean for a Debezium table: its columns' `source_type`, and the notices of CREATE TABLE.

Change events name only some types: a `char(n)` looks like any text. A source with `topic.repair` describes the others. Without that
description, the notices list every column that could be affected.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from odradek.changes.envelopes import JsonParts, row_type
from odradek.changes.source_types import (
    DATABASE_COLLATION,
    GEOMETRIES,
    SourceTable,
    parse_source_type,
    split_database_collation,
    types_in_events,
    with_database_collation,
)
from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import (
    BIGINT,
    BOOLEAN,
    BYTES,
    DOUBLE,
    INTERVAL,
    JSON,
    JSONB,
    NUMERIC,
    STRING,
    ArrayType,
    SqlType,
    nested_types,
)
from odradek.values.model import ANY, Type

_TRUNCATE_NOTICE: Final = (
    "By default, a connector does not publish TRUNCATE, so truncated rows would stay in this table. "
    "The connector's topic.repair=true deletes them. With skipped.operations=none, queries fail instead."
)
_UNDESCRIBED_TEXT: Final = (
    "The events do not have the collation of text, or types such as char(n) and citext, so these compare as plain text, by code point."
)
_UNKNOWN_REAL: Final = "A real of the source computes as double precision if the events have no schema."
# By the type of a column: the name of the source's type, and the difference.
_DIFFERENCES: Final[Mapping[SqlType, tuple[str, str]]] = {
    NUMERIC: ("numeric", "A numeric without a scale can arrive without its trailing zeros, which only the tables of CREATE SOURCE keep."),
    INTERVAL: (
        "interval",
        "Unless the connector has interval.handling.mode=string, the months of an interval arrive as 30.4375 days each.",
    ),
}
# The SQL type that the rules for a source type expect, where it is not text. A column that was declared with another one keeps its own.
_EXPECTED_TYPES: Final[Mapping[str, SqlType | None]] = {
    "real": DOUBLE, "mysql float": DOUBLE, "bit": BYTES, "varbit": BYTES, "mysql bit": BYTES, "hstore": JSONB,
    "bit boolean": BOOLEAN, "mysql bit boolean": BOOLEAN, "oid": BIGINT,
    "money": None, "hstore map": None, "json": None, "numeric": None, "interval": None,
}  # fmt: skip


def known_types(source: Source, table: SourceTable | None, facts: Facts) -> dict[str, str]:
    """Return the source's types by column: from its description if it has one, and otherwise from the schema of the events."""

    def read() -> dict[str, str]:
        if table is not None and table.types is not None:
            return table.types
        return types_in_events(_event_type(source, facts))

    return facts.source_types(source.topic, read)


def _event_type(source: Source, facts: Facts) -> Type:
    if source.value_format.uses_registry:
        # An added column is not in the schema that the table has pinned.
        latest = replace(source.value_format, reader_id=facts.formats.latest_id(source.topic, False))
        return facts.formats.pinned_type(latest, source.topic, False)
    if facts.newest_records is None or facts.topic(source.topic) is None:
        return ANY
    parts = JsonParts(json.loads)
    for record in sorted(facts.newest_records(source.topic), key=lambda record: (record.timestamp_ms, record.offset), reverse=True):
        with suppress(ValueError, RecursionError):
            if record.value is not None and row_type(written := parts.decode(record.value)[0]):
                return written
    return ANY


def with_source_types(source: Source, types: Mapping[str, str], declared: Collection[str] = ()) -> Source:
    """Mark the columns that have another type in the source. `declared` has the names of those whose SQL type a user has chosen."""
    by_name = _folded(types)
    columns = [
        _marked(_without_database(column), by_name.get(column.name.upper()), is_inferred=column.name not in declared)
        for column in source.schema.columns
    ]
    collation = types.get(DATABASE_COLLATION, "")
    columns = [replace(column, source_type=with_database_collation(column.source_type, collation)) for column in columns]
    return replace(source, schema=Schema(tuple(columns)))


def _without_database(column: Column) -> Column:
    return replace(column, source_type=split_database_collation(column.source_type)[0])


def _marked(column: Column, source_type: str | None, *, is_inferred: bool) -> Column:
    if source_type is None:
        return column
    kind = parse_source_type(source_type)
    if source_type == "json" and column.type == JSONB and is_inferred:
        # Debezium does not distinguish the two, but only json keeps its text.
        return replace(column, type=JSON)
    if kind.name in GEOMETRIES or (kind.name in ("money", "hstore map") and is_inferred):
        return replace(column, source_type=source_type)
    expected = _EXPECTED_TYPES.get(kind.name, STRING)
    if expected is None or column.type != (ArrayType(expected) if kind.is_array else expected):
        return column
    return replace(column, source_type=source_type)


def change_notices(source: Source, table: SourceTable | None, *, is_standard: bool) -> tuple[str, ...]:
    notices = [_TRUNCATE_NOTICE] if table is None else []
    types = None if table is None or table.types is None else _folded(table.types)
    if types is None:
        notices += _unknown_type_notices(source)
    for sql_type in _DIFFERENCES if is_standard else (INTERVAL,):
        prefix, difference = _DIFFERENCES[sql_type]
        columns: list[Column] = [column for column in source.schema.columns if sql_type in nested_types(column.type)]
        if types is not None:
            columns = [column for column in columns if types.get(column.name.upper(), "").startswith(prefix)]
        if columns:
            verb = "may affect" if types is None else "affects"
            notices.append(f"{difference} This {verb}: {', '.join(column.standard_name for column in columns)}.")
    return tuple(notices)


def _unknown_type_notices(source: Source) -> list[str]:
    """An Avro schema names every real."""
    differences = {STRING: _UNDESCRIBED_TEXT} if source.value_format.uses_registry else {STRING: _UNDESCRIBED_TEXT, DOUBLE: _UNKNOWN_REAL}
    unmarked = [column for column in source.schema.columns if column.source_type is None]
    notices = []
    for sql_type, difference in differences.items():
        if names := [column.standard_name for column in unmarked if sql_type in nested_types(column.type)]:
            notices.append(f"{difference} This may affect: {', '.join(names)}.")
    return notices


def _folded(types: Mapping[str, str]) -> dict[str, str]:
    return {name.upper(): source_type for name, source_type in types.items()}
