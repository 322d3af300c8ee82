"""Maps records to the rows of a ClickHouse table, according to the table's current definition.

A delete is a row with the record's key and a marker: the `is_deleted` column of a ReplacingMergeTree, or a column named `__deleted`.
The sink sets no version. Among rows with equal versions, ClickHouse keeps the last one inserted, also after a topic was recreated.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, final

from odradek.changes.envelopes import DELETE, MESSAGE, TRUNCATE, operation_of
from odradek.connect.connectors.clickhouse_columns import ClickHouseType, ColumnFitter, parse_type
from odradek.connect.connectors.clickhouse_writer import literal
from odradek.connect.data.deletes import DELETED, report_skipped_delete
from odradek.connect.data.errors import DataError
from odradek.connect.data.losses import warn_of_skipped_truncate
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Schema
from odradek.connect.data.target_differences import Difference, report_difference
from odradek.connect.transforms.change_rows import is_change_row, parsed_key, report_placeholders

_NAME: Final = r"(`(?:[^`\\]|\\.)*`|\w+)"
# The replicated and shared engines start with two strings.
_REPLACING: Final = re.compile(rf"\w*ReplacingMergeTree\((?:'(?:[^'\\]|\\.)*'(?:, )?)*(?:{_NAME}(?:, {_NAME})?)?\)")
# A repeated insert changes nothing in such a table: it drops the insert, or merges the rows by their key.
_DEDUPLICATING: Final = re.compile(r"^(?:Replicated|Shared)\w*MergeTree|^ReplacingMergeTree|non_replicated_deduplication_window = [1-9]")
_NO_WINDOW: Final = re.compile(r"\breplicated_deduplication_window = 0")
_LOSSY_REMEDY: Final = "To accept the loss, set lossy.writes.enabled=true"
# Transformations add fields with this prefix. They are not columns of the source.
_ADDED_PREFIX: Final = "__"


class Column(NamedTuple):
    """`is_key` marks the columns of the sorting key and the partition key."""

    name: str
    type: ClickHouseType
    has_default: bool
    is_key: bool


def definition_query(database: str, table: str) -> str:
    where = f"database = {literal(database)} AND"
    return (
        "SELECT name, type, default_kind, is_in_sorting_key OR is_in_partition_key AS is_key, "
        f"(SELECT any(engine_full) FROM system.tables WHERE {where} name = {literal(table)}) AS engine "
        f"FROM system.columns WHERE {where} table = {literal(table)} FORMAT JSONEachRow"
    )


@final
@dataclass(frozen=True, slots=True)
class TableDefinition:
    """A table that does not exist has no columns."""

    name: str
    columns: Mapping[str, Column]
    version: Column | None
    marker: Column | None
    engine: str

    @property
    def deduplicates(self) -> bool:
        return _DEDUPLICATING.search(self.engine) is not None and _NO_WINDOW.search(self.engine) is None

    @property
    def needs_tokens(self) -> bool:
        """Whether only its deduplication window drops a repeated insert."""
        return self.deduplicates and "ReplacingMergeTree" not in self.engine.partition("(")[0]

    @property
    def is_replicated(self) -> bool:
        return self.engine.startswith(("Replicated", "Shared"))

    @staticmethod
    def parse(name: str, content: bytes) -> TableDefinition:
        """`content` is the result of `definition_query`."""
        rows = [json.loads(line) for line in content.splitlines()]
        columns = {
            row["name"]: Column(row["name"], parse_type(row["type"]), bool(row["default_kind"]), bool(row["is_key"])) for row in rows
        }
        declaration = (rows[0]["engine"] or "") if rows else ""
        engine = _REPLACING.match(declaration)
        version, marker = (columns.get(_unquoted(text)) for text in (engine.groups("") if engine else ("", "")))
        return TableDefinition(name, columns, version, marker or columns.get(DELETED), declaration)

    def column(self, field: str) -> Column | None:
        """The column of that name, or else the only one whose name differs just in case."""
        if field in self.columns:
            return self.columns[field]
        alike = [column for name, column in self.columns.items() if name.lower() == field.lower()]
        return alike[0] if len(alike) == 1 else None


@final
class TableRows:
    """`has_own_versions` is whether the records fill the table's version column; None while that is unknown."""

    def __init__(self, table: TableDefinition, *, is_lossy: bool) -> None:
        """With `is_lossy`, a record that the table cannot hold exactly is a difference in the status, and not an error."""
        self.table = table
        self._is_lossy = is_lossy
        self.has_own_versions: bool | None = None
        self._fitter = ColumnFitter()
        # Set if a record's key is not the value of the table's only key column.
        self._has_other_keys = False

    def row(self, record: ConnectRecord, *, is_repeat: bool) -> dict[str, Any] | None:
        """The row to insert, if any. `is_repeat` marks the tombstone that follows a delete event. Raises DataError."""
        value, schema = record.value, record.value_schema
        if value is None:
            return None if is_repeat else self._delete(record, {}, None)
        if not isinstance(value, dict):
            raise DataError("a row needs fields, and this value has none")
        if not self.table.columns:
            return value  # the insert reports the missing table
        operation = operation_of(value)
        is_event = operation is not None and not self._stores_events(value)
        if is_event:
            if operation == TRUNCATE:
                warn_of_skipped_truncate(record.topic)
                report_difference(Difference.TRUNCATE, record.original_topic)
            if operation in (TRUNCATE, MESSAGE):
                return None
            schema = schema and schema.by_name.get("after")
            if operation == DELETE:
                return self._delete(record, value.get("before") or {}, schema)
            value = value["after"]
        elif value.get(DELETED) in ("true", True) and not self._stores_operations(value):
            return self._delete(record, value, schema)
        is_change = is_event or is_change_row(record)
        if is_change:
            report_placeholders(record, value)
        row = self._fitted(record, value, schema, is_change=is_change)
        self._note_row(record, row)
        return row

    def _stores_events(self, event: Mapping[str, Any]) -> bool:
        """Whether the table is a log with the fields of the envelope, and not a copy of the rows."""
        row = event.get("after") or event.get("before") or {}
        return any(name in self.table.columns and name not in row for name in ("after", "op"))

    def _stores_operations(self, row: Mapping[str, Any]) -> bool:
        """Whether the table is a log of rows, in which the row of a delete event is recognizable without a marker."""
        return self.table.marker is None and "__op" in row and "__op" in self.table.columns

    def _note_row(self, record: ConnectRecord, row: Mapping[str, Any]) -> None:
        if self.table.marker is None:
            return
        if self.table.version is not None:
            self.has_own_versions = self.table.version.name in row
        keys = self._key_columns()
        if len(keys) == 1 and isinstance(record.key, str | int) and isinstance(stored := row.get(keys[0]), str | int):
            is_text_or_number = self.table.columns[keys[0]].type.kind in ("integer", "other") and not str(record.key).startswith("{")
            self._has_other_keys |= is_text_or_number and str(stored) not in (str(record.key), _without_json_quotes(record.key))

    def _key_columns(self) -> list[str]:
        return [column.name for column in self.table.columns.values() if column.is_key]

    def _delete(self, record: ConnectRecord, former_row: Mapping[str, Any], schema: Schema | None) -> dict[str, Any] | None:
        """PostgreSQL logs only the key of a former row, and its events have null or zero in the other columns."""
        table = self.table
        if table.marker is None:
            self._skip_delete(
                record,
                f"Give the table {table.name} the engine ReplacingMergeTree(version, is_deleted), or a column named {DELETED}. "
                "To keep deleted rows, drop tombstones with the Filter transformation.",
            )
            return None
        is_rewritten = DELETED in former_row
        # The zero of text is empty, which ClickHouse rejects for types such as UUID and Enum.
        values = {name: None if value == "" else value for name, value in former_row.items()}
        row = self._fitted(record, values, schema, is_change=True, is_delete=True)
        key = self._key(record)
        if missing := [name for name in self._key_columns() if name not in key and not (is_rewritten and row.get(name))]:
            self._skip_delete(record, f"The record key lacks {', '.join(missing)}. Sort and partition {table.name} only by the key.")
            return None
        if table.version is not None and self.has_own_versions and not (is_rewritten and row.get(table.version.name)):
            self._skip_delete(
                record, f"A delete has no value for {table.version.name}. Give {table.name} a version column that the records do not fill."
            )
            return None
        row |= key | {table.marker.name: _true_for(table.marker)}
        if DELETED in table.columns:
            row[DELETED] = _true_for(table.columns[DELETED])
        return row

    def _skip_delete(self, record: ConnectRecord, remedy: str) -> None:
        if not self._is_lossy and record.key is not None:
            raise DataError(f"the delete cannot be applied. {remedy} {_LOSSY_REMEDY}")
        report_skipped_delete(record, remedy)

    def _lose(self, difference: Difference, record: ConnectRecord, detail: str) -> None:
        if not self._is_lossy:
            raise DataError(f"the row would change. {detail} {_LOSSY_REMEDY}")
        report_difference(difference, record.original_topic, detail)

    def _key(self, record: ConnectRecord) -> dict[str, Any]:
        key, schema = parsed_key(record)
        if isinstance(key, dict):
            return self._fitted(record, key, schema, is_change=True, is_delete=True)
        columns = self._key_columns()
        if key is None or len(columns) != 1 or self._has_other_keys:
            return {}
        column = self.table.columns[columns[0]]
        return {column.name: self._fitter.fitted(_without_json_quotes(key), column.type, schema, is_change=False)}

    def _fitted(
        self, record: ConnectRecord, fields: Mapping[str, Any], schema: Schema | None, *, is_change: bool, is_delete: bool = False
    ) -> dict[str, Any]:
        row: dict[str, Any] = {}
        schemas = {} if schema is None else schema.by_name
        unknown = []
        changes = self._fitter.changes
        for field, value in fields.items():
            column = self.table.column(field)
            if column is None or (column.name != field and column.name in fields):
                # The server maps an object to the columns of a Nested structure.
                row[field] = value
                unknown += [field] if value is not None else []
                continue
            if value is None and (is_delete or column.has_default):
                row[column.name] = None
                continue
            changes.clear()
            try:
                row[column.name] = self._fitter.fitted(value, column.type, schemas.get(field), is_change=is_change)
            except DataError as error:
                raise DataError(f"the column {column.name} of {self.table.name} needs a wider type: {error}") from error
            if changes and not is_delete:
                detail = f"The column {column.name} {column.type.declaration} of {self.table.name} {changes[0]}."
                self._lose(Difference.CHANGED_VALUE, record, detail)
        if unknown and not is_delete:
            self._report_unknown(record, unknown)
        return row

    def _report_unknown(self, record: ConnectRecord, fields: Sequence[str]) -> None:
        nested = {name.partition(".")[0] for name in self.table.columns}
        if lost := [field for field in fields if field not in nested and not field.startswith(_ADDED_PREFIX)]:
            detail = f"The table {self.table.name} lacks {', '.join(lost)}. Add the columns, or omit the fields with ReplaceField."
            self._lose(Difference.MISSING_COLUMN, record, detail)


def _true_for(marker: Column) -> int | str:
    return "true" if "String" in marker.type.declaration else 1


def _without_json_quotes(key: Any) -> Any:
    """The default converter passes a JSON key as text."""
    if isinstance(key, str) and key.startswith('"'):
        with suppress(ValueError):
            return json.loads(key)
    return key


def _unquoted(name: str) -> str:
    return re.sub(r"\\(.)", r"\1", name[1:-1]) if name.startswith("`") else name
