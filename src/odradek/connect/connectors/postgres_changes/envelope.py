"""Builds the change events of PostgreSQL's tables."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple, final

from odradek.connect.connectors.cdc.envelope import VERSION, ChangeEvents, Column, EventField, Layout
from odradek.connect.connectors.cdc.selection import Selection, Table
from odradek.connect.connectors.postgres.column_types import ColumnType
from odradek.connect.connectors.postgres_changes.column_values import ColumnReaders, unavailable_value
from odradek.connect.connectors.postgres_changes.pgoutput import Unchanged
from odradek.connect.connectors.postgres_changes.settings import ChangesSettings
from odradek.connect.data.schema import INT64, OPTIONAL_STRING, STRING, struct_of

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
    former_parents: Sequence[Table] = ()


@final
class TableRecords(ChangeEvents):
    """Builds the records of one version of a table."""

    _settings: ChangesSettings

    def __init__(self, settings: ChangesSettings, selection: Selection, readers: ColumnReaders, layout: TableLayout) -> None:
        """Raises ConnectError if a mask cannot be applied."""
        columns = {}
        for name, kind in layout.columns.items():
            schema, read = readers.reader_of(kind)
            # The WAL has only the key of a deleted row, so every other column is optional.
            schema = schema if name in layout.primary_key else schema.as_optional()
            columns[name] = Column(schema, read, kind.name in ("text", "varchar", "bpchar", "citext"), kind.length_max)
        # The WAL does not have the order of a primary key, and the keys of earlier releases are in column order.
        key = [name for name in dict.fromkeys((*layout.field_order, *columns)) if name in layout.primary_key]
        shared = Layout(layout.target, layout.lineage, columns, layout.field_order, key, layout.former_parents)
        super().__init__(settings, selection, shared, _SOURCE)

    def source(self, origin: Origin) -> dict[str, Any]:
        """The `source` field of an event."""
        return {
            "version": VERSION, "connector": "postgresql", "name": self._settings.topic_prefix, "ts_ms": origin.time_ms,
            "snapshot": origin.snapshot, "db": self._settings.database_dbname, "schema": self.table.schema,
            "table": self.table.name, "txId": origin.transaction_id, "lsn": origin.lsn, "xmin": None,
        }  # fmt: skip

    def _value(self, field: EventField, text: Any) -> Any:
        if isinstance(text, Unchanged) and field.if_null is None:
            found = unavailable_value(field.schema, self._settings.unavailable_value_placeholder)
            reason = "the WAL omits an unchanged TOASTed value without REPLICA IDENTITY FULL, and this type has no placeholder"
            return self._on_failure(field, reason) if found is None else found
        return super()._value(field, text)
