"""Builds Debezium's change events: `{"before": ..., "after": ..., "source": ..., "op": "u", "ts_ms": ...}`, keyed by the primary key."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple, final

from odradek.connect.connectors.postgres.column_types import ColumnType
from odradek.connect.connectors.postgres_changes.column_values import ColumnReaders, unavailable_value
from odradek.connect.connectors.postgres_changes.pgoutput import Unchanged, Values
from odradek.connect.connectors.postgres_changes.selection import Mask, Selection, Table
from odradek.connect.connectors.postgres_changes.settings import ChangesSettings
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import BYTES, INT64, OPTIONAL_STRING, STRING, Schema, struct_of
from odradek.connect.plugin.errors import ConnectError

log = logging.getLogger("odradek.connect")

VERSION: Final = "3.0.0.Final"
_OPTIONAL_INT64: Final = INT64.as_optional()
_SOURCE: Final = struct_of(
    {
        "version": STRING, "connector": STRING, "name": STRING, "ts_ms": INT64, "snapshot": OPTIONAL_STRING, "db": STRING, "schema": STRING,
        "table": STRING, "txId": _OPTIONAL_INT64, "lsn": _OPTIONAL_INT64, "xmin": _OPTIONAL_INT64,
    },
    name="io.debezium.connector.postgresql.Source",
)  # fmt: skip


class Origin(NamedTuple):
    """When and where a row was read."""

    time_ms: int
    snapshot: str = "false"
    transaction_id: int | None = None
    lsn: int | None = None


class TableLayout(NamedTuple):
    """`columns` is in the order of the values in a row. `field_order` is the column order of `target`, which a partition may not share."""

    target: Table
    lineage: Sequence[Table]
    columns: Mapping[str, ColumnType]
    field_order: Sequence[str]
    primary_key: Sequence[str]


class _Field(NamedTuple):
    """`position` is the index of the value in a row. `if_null` is only set for a column that is masked with asterisks."""

    name: str
    position: int
    schema: Schema
    read: Callable[[str], Any]
    if_null: str | None = None


@final
class TableRecords:
    """Builds the records of one version of a table."""

    def __init__(self, settings: ChangesSettings, selection: Selection, readers: ColumnReaders, layout: TableLayout) -> None:
        """Raises ConnectError if a mask cannot be applied."""
        self._settings = settings
        self.table = layout.target
        parts = (settings.topic_prefix, layout.target.schema, layout.target.name)
        self.topic = re.sub(r"[^\w.-]", "_", settings.topic_delimiter.join(parts), flags=re.ASCII)
        rank = {name: index for index, name in enumerate(layout.field_order)}
        names = sorted(layout.columns, key=lambda name: rank.get(name, len(rank)))
        keys = selection.key_columns(layout.lineage, names) or [name for name in names if name in layout.primary_key]
        fields = {}
        for position, (name, kind) in enumerate(layout.columns.items()):
            if name not in keys and not selection.has_column(layout.lineage, name):
                continue
            field = _Field(_adjusted(name, settings.field_name_adjustment_mode), position, *readers.reader_of(kind))
            if (mask := selection.mask(layout.lineage, name)) is not None:
                field = _masked(field, mask, kind, f"{self.table}.{name}", is_key=name in keys)
            # The WAL has only the key of a deleted row, so every other column is optional.
            fields[name] = field if name in layout.primary_key else field._replace(schema=field.schema.as_optional())
        self._keys = [fields[name] for name in keys]
        self._fields = [fields[name] for name in names if selection.has_column(layout.lineage, name)]
        if len({one.name for one in fields.values()}) < len(fields):
            raise ConnectError(f"field.name.adjustment.mode gives two columns of {self.table} the same name; use avro_unicode")

        namespace = ".".join(_adjusted(part, settings.schema_name_adjustment_mode) for part in self.topic.split("."))
        row = struct_of({one.name: one.schema for one in self._fields}, name=f"{namespace}.Value", is_optional=True)
        self._key_schema = struct_of({one.name: one.schema for one in self._keys}, name=f"{namespace}.Key") if keys else None
        envelope: dict[str, Schema] = {
            "before": row, "after": row, "source": _SOURCE, "op": STRING, "ts_ms": _OPTIONAL_INT64, "ts_us": _OPTIONAL_INT64,
            "ts_ns": _OPTIONAL_INT64,
        }  # fmt: skip
        self._schema = struct_of(envelope, name=f"{namespace}.Envelope", version=1)

    def record(self, operation: str, before: Values | None, after: Values | None, origin: Origin, now_ms: int) -> ConnectRecord:
        """One change event. Raises ConnectError if a value cannot be converted."""
        source = {
            "version": VERSION, "connector": "postgresql", "name": self._settings.topic_prefix, "ts_ms": origin.time_ms,
            "snapshot": origin.snapshot, "db": self._settings.database_dbname, "schema": self.table.schema,
            "table": self.table.name, "txId": origin.transaction_id, "lsn": origin.lsn, "xmin": None,
        }  # fmt: skip
        value = {
            "before": self._struct(self._fields, before), "after": self._struct(self._fields, after), "source": source, "op": operation,
            "ts_ms": now_ms, "ts_us": now_ms * 1_000, "ts_ns": now_ms * 1_000_000,
        }  # fmt: skip
        key = self._struct(self._keys, after or before) if self._keys else None
        return ConnectRecord(self.topic, value, key, key_schema=self._key_schema if key else None, value_schema=self._schema)

    def key_has_changed(self, before: Values | None, after: Values | None) -> bool:
        """Whether an update moves a row to another key, which is published as a delete and a create."""
        return before is not None and after is not None and any(before[one.position] != after[one.position] for one in self._keys)

    def _struct(self, fields: Sequence[_Field], values: Values | None) -> dict[str, Any] | None:
        return None if values is None else {field.name: self._value(field, values[field.position]) for field in fields}

    def _value(self, field: _Field, text: str | Unchanged | None) -> Any:
        if text is None or field.if_null is not None:
            return field.if_null
        if isinstance(text, Unchanged):
            found = unavailable_value(field.schema, self._settings.unavailable_value_placeholder)
            reason = "the WAL omits an unchanged TOASTed value without REPLICA IDENTITY FULL, and this type has no placeholder"
            return self._on_failure(field, reason) if found is None else found
        try:
            return field.read(text)
        except (ValueError, OverflowError) as error:
            return self._on_failure(field, str(error))

    def _on_failure(self, field: _Field, reason: str) -> Any:
        mode = self._settings.event_converting_failure_handling_mode.lower()
        column = f"{self.table}.{field.name}"
        if mode == "fail" or not field.schema.is_optional:
            raise ConnectError(
                f"cannot convert a value of {column}: {reason}. Unless the column is in the primary key, "
                "event.converting.failure.handling.mode=warn publishes null instead, and column.exclude.list omits the column."
            )
        if mode == "warn":
            log.warning("a column value was replaced with null", extra={"column": column, "reason": reason})
        return None


def _masked(field: _Field, mask: Mask, kind: ColumnType, column: str, *, is_key: bool) -> _Field:
    read, is_string = field.read, field.schema.type == "string"
    if mask.kind == "truncate":
        if is_key or not (kind.name in ("text", "varchar", "bpchar", "citext") or field.schema == BYTES):
            return field
        return field._replace(read=lambda text: mask.apply(read(text)))
    # Debezium publishes the clear value in both of these cases.
    if is_key:
        raise ConnectError(f"{column} is masked, but the record key would reveal it: choose another key with message.key.columns")
    if not is_string:
        raise ConnectError(f"{column} cannot be masked, because it is not a string: omit it with column.exclude.list")
    if mask.kind == "asterisks":
        return field._replace(schema=STRING, if_null=mask.apply(""))
    return field._replace(schema=STRING, read=lambda text: mask.apply(read(text))[: kind.length_max])


def _adjusted(name: str, mode: str) -> str:
    """A name that is valid in Avro, unless the mode is `none`."""
    match mode.lower():
        case "avro":
            return re.sub(r"\W|^(?=\d)", "_", name, flags=re.ASCII)
        case "avro_unicode":
            return re.sub(r"[^A-Za-z0-9]|^[0-9]", lambda found: f"_u{ord(found[0]):04x}", name)
    return name
