"""Builds the records of the MySQL CDC source: change events, schema changes and heartbeats. It does no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from odradek.connect.cdc.common.envelope import ChangeEvents, EventField, Layout, topic_name
from odradek.connect.cdc.common.exclusion_guard import Exposure
from odradek.connect.cdc.common.record_format import at_time, context_headers, source_schema, source_template
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.mysql.column_text import text_column
from odradek.connect.cdc.mysql.columns import DATE_TYPES, ColumnType, column_of, source_type_of, zero_date
from odradek.connect.cdc.mysql.position import Position
from odradek.connect.cdc.mysql.server import Definition
from odradek.connect.cdc.mysql.settings import MySqlSettings
from odradek.connect.converters.json_payload import WideFloat
from odradek.connect.data.database_table import Table
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import INT32, INT64, OPTIONAL_STRING, STRING, array_of, struct_of

_SOURCE_FIELDS: Final = {
    "table": OPTIONAL_STRING, "server_id": INT64, "gtid": OPTIONAL_STRING, "file": STRING, "pos": INT64, "row": INT32,
    "thread": INT64.as_optional(), "query": OPTIONAL_STRING,
}  # fmt: skip
_TABLE_CHANGES: Final = array_of(struct_of({"type": STRING, "id": STRING}, name="io.debezium.connector.schema.Change", version=1))
_HEARTBEAT_KEY: Final = struct_of({"serverName": STRING}, name="io.debezium.connector.common.ServerNameKey", version=1)
_HEARTBEAT: Final = struct_of({"ts_ms": INT64}, name="io.debezium.connector.common.Heartbeat", version=1)


class _TableEvents(ChangeEvents):
    # In the order of the values in a row.
    kinds: Sequence[ColumnType] = ()

    def _zero(self, field: EventField) -> Any:
        kind = self.kinds[field.position]
        return field.read(zero_date(kind)) if kind.name in DATE_TYPES else super()._zero(field)

    def _source_type(self, field: EventField) -> str:
        return source_type_of(self.kinds[field.position], field.schema)


class Records:
    """`flavor` is `mysql` or `mariadb`, as in the name of the connector class."""

    def __init__(self, settings: MySqlSettings, selection: Selection, flavor: str) -> None:
        self._settings, self._selection = settings, selection
        package = f"io.debezium.connector.{flavor}"
        self._source = source_schema(settings, flavor, _SOURCE_FIELDS)
        self._template = source_template(settings, flavor, self._source) | {"server_id": 0, "row": 0}
        self._headers = context_headers(settings, flavor)
        self._ddl_key = struct_of({"databaseName": STRING}, name=f"{package}.SchemaChangeKey", version=1)
        fields = {"source": self._source, "ts_ms": INT64, **dict.fromkeys(("databaseName", "schemaName", "ddl"), OPTIONAL_STRING)}
        self._ddl = struct_of({**fields, "tableChanges": _TABLE_CHANGES}, name=f"{package}.SchemaChangeValue", version=1)
        self._builders: dict[Table, tuple[Definition, ChangeEvents]] = {}
        self._guard_revision = 0

    def of_table(self, table: Table, definition: Definition) -> ChangeEvents:
        """The builder for this version of a table. Raises ConnectError if a mask cannot be applied."""
        if self._guard_revision != self._selection.guard.revision:
            self._guard_revision = self._selection.guard.revision
            self._builders.clear()
        if table not in self._builders or self._builders[table][0] is not definition:
            columns = {name: column_of(kind, self._settings) for name, kind in definition.columns.items()}
            if not self._settings.is_debezium:
                key = self._selection.key_columns([table], columns) or definition.primary_key
                columns |= {name: columns[name]._replace(read=WideFloat) for name in key if definition.columns[name].name == "float"}
            kinds = dict(definition.columns)
            for name, kind in definition.columns.items():
                if self._selection.is_text([table], name):
                    columns[name] = text_column(kind, columns[name])
                    kinds[name] = kind._replace(name="text" if kind.collation else "printed", labels=())
            # A repair cannot read in the order of every key, so a catalog treats such a table as one without a key.
            is_keyless = self._settings.table_catalog and not definition.is_resumable
            primary_key = () if is_keyless else definition.primary_key
            for name, kind in kinds.items():
                if self._settings.has_null_substitutes and kind.name in DATE_TYPES and name not in primary_key:
                    columns[name] = columns[name]._replace(schema=columns[name].schema.as_optional())
            layout = Layout(table, [table], columns, list(columns), primary_key)
            layout = layout._replace(exposure=self._exposure(table, definition))
            events = _TableEvents(self._settings, self._selection, layout, self._source, self._headers)
            events.kinds = list(kinds.values())
            self._builders[table] = definition, events
        return self._builders[table][1]

    def _exposure(self, table: Table, definition: Definition) -> Exposure:
        guard = self._selection.guard
        if not guard.is_enabled:
            return Exposure()
        version = self._selection.version([table], definition.columns, definition.inputs)
        return guard.check_logged(version) if definition.inputs is None else guard.check(version)

    def source(self, database: str, table: str | None, position: Position, time_us: int, **fields: Any) -> dict[str, Any]:
        """The `source` field of an event, with `fields` in place of the defaults."""
        return at_time(self._template, time_us) | {"db": database, "table": table, "file": position.file, "pos": position.pos, **fields}

    def schema_change(self, sql: str, source: dict[str, Any], now_ms: int) -> ConnectRecord:
        """The record of a DDL statement. They all go to partition 0, so that they stay in order."""
        value = {"source": source, "ts_ms": now_ms, "databaseName": source["db"], "schemaName": None, "ddl": sql, "tableChanges": []}
        topic, key = topic_name(self._settings.topic_prefix), {"databaseName": source["db"]}
        return ConnectRecord(topic, value, key, partition=0, key_schema=self._ddl_key, value_schema=self._ddl)

    def heartbeat(self, now_ms: int) -> ConnectRecord:
        """A record whose only purpose is to carry an offset."""
        settings = self._settings
        key = {"serverName": settings.topic_prefix}
        return ConnectRecord(settings.heartbeat_topic, {"ts_ms": now_ms}, key, key_schema=_HEARTBEAT_KEY, value_schema=_HEARTBEAT)
