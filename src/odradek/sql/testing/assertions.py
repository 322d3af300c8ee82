"""The ASSERT statements of test scripts."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from odradek.sql.engines.streaming.insert_values import constant_row
from odradek.sql.engines.streaming.properties import CREATE_PROPERTIES, WithClause, part_name
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import PSEUDO_COLUMNS, WINDOW_COLUMNS, Source
from odradek.sql.language.expressions.casts import to_text
from odradek.sql.language.rows.source_rows import key_reader, record_reader, source_columns
from odradek.sql.language.syntax.statements import AssertRows, AssertValues, CreateSource
from odradek.sql.language.types.sql_types import STRING
from odradek.sql.runtime.ddl.declarations import declared_schema
from odradek.sql.testing.engine import MemoryEngine
from odradek.streams.testing.driver import TopicRecord


class AssertionFailed(SqlError):
    """A record or a source differs from what a script expects."""


class Assertions:
    def __init__(self, engine: MemoryEngine) -> None:
        self._engine = engine

    def check_values(self, statement: AssertValues) -> None:
        """Compare the next record of a source's topic. Only the named columns are compared."""
        source = self._engine.catalog.source(statement.name, statement.position)
        names = statement.columns or [key.name for key in source.schema.keys if statement.is_tombstone]
        extra = (*source.schema.headers, *PSEUDO_COLUMNS, *(() if source.window is None else WINDOW_COLUMNS))
        expected = constant_row(source, names, statement.values, self._engine.functions, extra)
        if statement.is_tombstone and any(expected.get(column.name) is not None for column in source.schema.values):
            raise SqlError("Unexpected value columns specified in ASSERT NULL VALUES.", statement.position)
        shown = _shown(source, expected, statement.is_tombstone)
        topic = self._engine.topics[source.topic]
        records, index = topic.records, topic.compared
        if index >= len(records):
            raise AssertionFailed(
                f"Expected another record, but all records have already been read:\n  expected: {shown}\n  records in the topic: {index}",
                statement.position,
            )
        topic.compared += 1
        actual, is_tombstone = self._row(source, records[index])
        if is_tombstone != statement.is_tombstone or any(not _equal(actual.get(name), value) for name, value in expected.items()):
            actual = {name: value for name, value in actual.items() if name in expected or source.schema.column(name)}
            raise AssertionFailed(
                f"Expected record does not match actual.\n  expected: {shown}\n  actual:   {_shown(source, actual, is_tombstone)}",
                statement.position,
            )

    def check_rows(self, statement: AssertRows) -> None:
        """Compare all current rows of a source, in any order."""
        source = self._engine.catalog.source(statement.name, statement.position)
        names = [column.name for column in source.visible_columns]
        extra, missing = [dict(zip(names, row, strict=True)) for row in self._engine.rows(source.name)], []
        for values in statement.rows:
            expected = constant_row(source, statement.columns, values, self._engine.functions)
            if found := next((row for row in extra if all(_equal(row.get(name), one) for name, one in expected.items())), None):
                extra.remove(found)
            else:
                missing.append(expected)
        if lines := [f"  {what}: {_shown(source, row, False)}" for what, rows in (("missing", missing), ("extra", extra)) for row in rows]:
            raise AssertionFailed("\n".join([f"The rows of {source.name} differ.", *lines]), statement.position)

    def _row(self, source: Source, record: TopicRecord) -> tuple[dict[str, Any], bool]:
        names = [column.name for column in source_columns(source)]
        source, formats = replace(source, timestamp=None), self._engine.formats
        if source.value_format.is_debezium:
            key, row, _, _ = self._engine.change_rows(source).read(record)
        else:
            key, row = key_reader(source, formats)(record.key, record.headers), record_reader(source, formats)(record)
        if row is not None:
            return dict(zip(names, row, strict=True)), False
        return dict(zip(names, key if isinstance(key, tuple) else (), strict=False), ROWTIME=record.timestamp_ms), True

    def check_source(self, statement: CreateSource) -> None:
        """Compare a source's columns, and those of its properties that the statement lists."""
        source = self._engine.catalog.source(statement.name, statement.position)
        for what, expected, actual in _compared_properties(statement, source):
            if expected != actual:
                raise AssertionFailed(
                    f"Expected {what} does not match actual for source {source.name}.\n\tExpected: {expected}\n\tActual: {actual}",
                    statement.position,
                )


def _compared_properties(statement: CreateSource, source: Source) -> Iterator[tuple[str, object, object]]:
    clause = WithClause(statement.properties, CREATE_PROPERTIES)
    yield "schema", declared_schema(statement.columns, statement.kind), source.schema
    yield "type", statement.kind, source.kind
    yield "kafka topic", clause.text("KAFKA_TOPIC") or source.topic, source.topic
    for is_key, spec in ((True, source.key_format), (False, source.value_format)):
        part = part_name(is_key).lower()
        yield f"{part} format", clause.format_name(is_key) or spec.name, spec.name
        listed = clause.format_properties(spec.name, is_key, source.name)
        if is_key and "KEY_SCHEMA_FULL_NAME" not in clause:
            listed.pop("fullSchemaName", None)
        yield f"{part} format properties", listed, {name: spec.properties.get(name) for name in listed}
    if (wrap := clause.choice("WRAP_SINGLE_VALUE", ("TRUE", "FALSE"))) is not None:
        yield "value serde features", f"WRAP_SINGLE_VALUE={wrap}", f"WRAP_SINGLE_VALUE={str(not source.value_format.unwrap).upper()}"
    if (timestamp := clause.timestamp_column()) is not None:
        yield "timestamp column", timestamp.column, source.timestamp and source.timestamp.column
        yield "timestamp format", timestamp.format, source.timestamp and source.timestamp.format
    if (window := clause.window()) is not None:
        yield "window", window, source.window


def _equal(actual: Any, expected: Any) -> bool:
    """NaN equals NaN here."""
    return bool(actual == expected or (actual != actual and expected != expected))


def _shown(source: Source, row: Mapping[str, Any], is_tombstone: bool) -> str:
    parts = []
    for column in source_columns(source):
        if column.name in row:
            value = row[column.name]
            text = (
                "NULL"
                if value is None
                else repr(value)
                if column.type == STRING or isinstance(value, bytes)
                else to_text(value, column.type)
            )
            parts.append(f"{column.name}={text}")
    return ", ".join(parts) + (" (tombstone)" if is_tombstone else "")
