"""Applies Debezium's change events to tables, with the configuration of `io.debezium.connector.jdbc.JdbcSinkConnector`.

It unwraps each event and passes the row to the JDBC sink. Records that are already unwrapped are written as they are.
"""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, fields
from itertools import islice
from typing import Any, ClassVar, Final, final

from odradek.base.identifiers import TopicPartition
from odradek.changes.differences import REPORTED_MAX
from odradek.changes.envelopes import MESSAGE, TRUNCATE
from odradek.changes.key_changes import new_key_of
from odradek.changes.placeholders import Placeholder
from odradek.changes.reader import Change, ChangeReader
from odradek.connect.connectors.jdbc.copies import Copies
from odradek.connect.connectors.jdbc.foreign_keys import ForeignKeys
from odradek.connect.connectors.jdbc.ledger import DEFAULT_PREFIX, DIALECTS, Ledger
from odradek.connect.connectors.jdbc.rows import TRUNCATION, Row, written_type
from odradek.connect.connectors.jdbc.settings import JdbcSinkSettings, lossy_setting, positions_setting, timeout_setting
from odradek.connect.connectors.jdbc.sink import JdbcSink
from odradek.connect.connectors.jdbc.tombstone_sources import TombstoneSources
from odradek.connect.data.debezium_types import CONNECTOR_HEADER, UNAVAILABLE_VALUE
from odradek.connect.data.deletes import report_skipped_delete
from odradek.connect.data.errors import DataError
from odradek.connect.data.losses import Loss, count_loss, warn_of_skipped_truncate
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.databases.address import MYSQL_DRIVER, POSTGRESQL_DRIVER, parse_address
from odradek.connect.databases.database import is_passing, reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.plugin.compatibility import Unsupported, each
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.plugin.row_target import RowTarget
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import TlsSettings

log = logging.getLogger("odradek.connect")

# An audit scans the ledger, so the pause after it is this many times its duration, within these limits.
AUDIT_PAUSE_FACTOR: Final = 20
AUDIT_PAUSE_S_MIN: Final = 1.0
AUDIT_PAUSE_S_MAX: Final = 600.0
_PLACEHOLDER: Final = re.compile(r"\$\{(topic|source\.\w+)\}")
_SCHEMA_AND_TABLE: Final = re.compile(r"(?:([^.$]+)\.)?((?:[^.$]|\$\{(?:topic|source\.\w+)\})+)")
_JDBC_NAMES: Final = {"pk.mode": "primary.key.mode", "db.timezone": "use.time.zone"}


@dataclass(frozen=True, kw_only=True)
class DebeziumSinkSettings(TlsSettings):
    """The implemented settings."""

    connection_url: str = setting("The database, as in jdbc-sink.")
    connection_username: str | None = setting("The user.", default=None)
    connection_password: Password | None = setting("The user's password.", default=None)
    insert_mode: str = setting("How a row is written.", default="insert", one_of=("insert", "upsert", "update"))
    delete_enabled: bool | None = setting(
        "Whether delete events and tombstones delete rows, or are skipped. It needs primary.key.mode=record_key, and is then true by "
        "default. With other keys, apart from kafka, a delete fails unless this is false.",
        default=None,
    )
    truncate_enabled: bool = setting(
        "Whether to apply truncations. It needs tasks.max=1, topics with one partition, and skipped.operations=none on the source.",
        default=False,
    )
    primary_key_mode: str = setting(
        "The source of the primary key.", default="none", one_of=("none", "kafka", "record_key", "record_value")
    )
    primary_key_fields: tuple[str, ...] = setting("The primary key columns; all fields if empty.", default=())
    schema_evolution: str = setting(
        "basic creates missing tables and columns, and alters columns that the source has retyped.",
        default="none",
        one_of=("none", "basic"),
    )
    collection_name_format: str = setting(
        "[SCHEMA.]TABLE. In the table, ${topic} and ${source.FIELD} are replaced, with `_` for dots.", default="${topic}"
    )
    table_name_format: str = setting("The former name of collection.name.format.", default="")
    quote_identifiers: bool = setting("Keep the case of table names in PostgreSQL. New columns always keep their case.", default=False)
    unavailable_value_placeholder: str = setting(
        "The value that marks an unchanged column, as set on the CDC source.", default=UNAVAILABLE_VALUE
    )
    ledger_table_prefix: str = setting(
        "Names two tables that the sink creates in the target's schema, to order changes across partitions and to report differences from "
        "the source. Empty disables both. They are not used with insert.mode=insert.",
        default=DEFAULT_PREFIX,
    )
    positions_table: str = positions_setting()
    lossy_writes_enabled: bool = lossy_setting()
    use_time_zone: str = setting("The time zone of timestamp columns that have none.", default="UTC")
    batch_size: int = setting("The maximum number of rows per statement.", default=500, minimum=1)
    flush_max_retries: int = setting("How often to retry a batch while the database is unavailable.", default=5, minimum=0)
    flush_retry_delay_ms: int = setting("The delay before each retry.", default=1_000, minimum=0)
    database_timeout_ms: int = timeout_setting()

    @property
    def schema_and_table(self) -> re.Match[str] | None:
        """The two parts of the name format; None if it is invalid."""
        return _SCHEMA_AND_TABLE.fullmatch(self.table_name_format or self.collection_name_format)

    def for_jdbc_sink(self) -> JdbcSinkSettings:
        """The equivalent settings, for records whose topic is their table."""
        schema, evolves = self.schema_and_table and self.schema_and_table[1], self.schema_evolution.lower() == "basic"
        return JdbcSinkSettings(
            connection_url=self.connection_url, connection_user=self.connection_username, connection_password=self.connection_password,
            db_timezone=self.use_time_zone, insert_mode=self.insert_mode, batch_size=self.batch_size, delete_enabled=self.delete_enabled,
            table_name_format=f"{schema}.${{topic}}" if schema else "${topic}", pk_mode=self.primary_key_mode,
            pk_fields=self.primary_key_fields, auto_create=evolves, auto_evolve=evolves, max_retries=self.flush_max_retries,
            unavailable_value_placeholder=self.unavailable_value_placeholder, database_timeout_ms=self.database_timeout_ms,
            retry_backoff_ms=self.flush_retry_delay_ms, positions_table=self.positions_table,
            lossy_writes_enabled=self.lossy_writes_enabled,
            **{one.name: getattr(self, one.name) for one in fields(TlsSettings)},
        )  # fmt: skip


@final
class DebeziumJdbcSink(SinkConnector[DebeziumSinkSettings]):
    """Schema change events are skipped."""

    aliases = ("io.debezium.connector.jdbc.JdbcSinkConnector",)
    ignored_settings: ClassVar[Mapping[str, str]] = {
        **each("connection.pool.* connection.provider hibernate.* connection.restart.on.errors", "it configures Hibernate"),
        **each("dialect.postgres.postgis.schema dialect.sqlserver.identity.insert", "it configures a feature that is not supported"),
        "use.reduction.buffer": "every event is applied, in order",
    }
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = {
        **each("field.include.list field.exclude.list", Unsupported("use ExtractNewRecordState and ReplaceField")),
        **each("collection.naming.* table.naming.* column.naming.*", Unsupported("it names a Java class or configures one")),
        "database.time_zone": Unsupported("it was renamed to use.time.zone", ("UTC",)),
    }

    @classmethod
    async def validate(cls, settings: DebeziumSinkSettings) -> Mapping[str, str]:
        """Check the name format, and whatever the JDBC sink checks."""
        if settings.schema_and_table is None:
            return {"collection.name.format": "the format is [SCHEMA.]TABLE, with ${topic} or ${source.FIELD} only in the table"}
        problems = await JdbcSink.validate(settings.for_jdbc_sink())
        return {_JDBC_NAMES.get(name, name): text.replace("pk.mode", "primary.key.mode") for name, text in problems.items()}

    @classmethod
    async def check_target(cls, settings: DebeziumSinkSettings, config: Mapping[str, str]) -> Mapping[str, str]:
        """Check that the user may store the sink's offsets."""
        return await JdbcSink.check_target(settings.for_jdbc_sink(), config)

    @classmethod
    def row_target(cls, settings: DebeziumSinkSettings) -> RowTarget | None:
        """Only the settings of the connection apply to a copy."""
        from odradek.connect.connectors.targets.mysql import MySqlTarget
        from odradek.connect.connectors.targets.postgres import PostgresTarget

        targets = {POSTGRESQL_DRIVER: PostgresTarget, MYSQL_DRIVER: MySqlTarget}
        target = targets.get(parse_address(settings.connection_url).driver)
        return None if target is None else target(settings.for_jdbc_sink())

    async def open(self) -> None:
        """Prepare; the first rows connect."""
        name = self.settings.schema_and_table
        assert name is not None, "validation has checked it"
        self._table_format, self._connector = name[2], ""
        self._folds_case = "postgresql" in self.settings.connection_url.partition("//")[0] and not self.settings.quote_identifiers
        self._sink = JdbcSink(self.settings.for_jdbc_sink(), self.context)
        self._sink.creates_debezium_types = True
        self._sink.key_mode_name = _JDBC_NAMES["pk.mode"]
        needed = frozenset(_PLACEHOLDER.findall(self._table_format)) - {"topic"}
        self._sources = TombstoneSources(needed) if needed and self._sink.settings.applies_deletes else None
        self._sink.infers_delete_tables = self._sources is not None
        self._partitioned_topics: set[str] = set()
        self._source_fields = [one.removeprefix("source.") for one in (*needed, "source.connector")]
        self._placeholder = Placeholder(self.settings.unavailable_value_placeholder)
        self._readers: dict[str, ChangeReader] = {}
        # The time of the newest previewed event, by its topic and the fields of its key.
        self._key_uses_ms: dict[tuple[str, frozenset[str]], int] = {}
        self._assigned: set[TopicPartition] = set()
        self._audit_due_s = 0.0
        self._ledger_topics: tuple[str, ...] = ()
        self._key_mode = self.settings.primary_key_mode.lower()
        await self._sink.open()
        self.positions = self._sink.positions
        is_copy = self.copies_tables = self.settings.insert_mode.lower() != "insert" and self._key_mode != "kafka"
        if is_copy and self._sink.database.kind == "postgresql":
            self._sink.foreign_keys = ForeignKeys()
            self._note_tables(self.context.config.get("topics", "").replace(",", " ").split())
        if is_copy and self.settings.ledger_table_prefix and self._sink.database.kind in DIALECTS:
            ledger = Ledger(name[1], self.settings.ledger_table_prefix, self.context.connector)
            self._ledger_topics = tuple(f".{one}" for one in ledger.table_names)
            self._sink.copies = Copies(self._sink.database, ledger, evolves=self._sink.settings.auto_evolve)

    def _note_tables(self, topics: Collection[str]) -> None:
        """A topic is normally named PREFIX.SCHEMA.TABLE, which shows its table before its first record."""
        if self._sink.foreign_keys is None:
            return
        for topic in topics:
            parts = dict(zip(("source.table", "source.schema", "source.name"), reversed(topic.rsplit(".", 2)), strict=False))
            with suppress(DataError):
                self._sink.foreign_keys.copied_tables.add(self._table_of({"topic": topic, **parts}))

    async def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        """Note the topics whose records have no total order."""
        self._partitioned_topics |= {one.topic for one in partitions if one.partition}
        self._assigned.update(partitions)
        self._note_tables({partition.topic for partition in partitions})
        if self._sink.copies is not None:
            self._sink.copies.on_assigned()
            self._audit_due_s = 0.0

    async def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        self._assigned.difference_update(partitions)
        self._readers.clear()

    async def on_idle(self) -> None:
        """Update the status. A migration does not wait for the pause between audits."""
        copies, started_s = self._sink.copies, time.monotonic()
        if copies is None or (started_s < self._audit_due_s and not copies.has_new_version):
            return
        failures = []
        try:
            if copies.needs_audit:
                await self._sink.database.call(copies.audit, self.settings.database_timeout_ms)
        except RetriableError as error:
            failures = [f"The target cannot be compared with its source: {error}"]
        except (sqlalchemy.exc.SQLAlchemyError, OSError) as error:
            failures = [] if is_passing(error) else [f"The target cannot be compared with its source: {reason_of(error)}"]
        self._audit_due_s = time.monotonic() + min(
            max(AUDIT_PAUSE_S_MIN, (time.monotonic() - started_s) * AUDIT_PAUSE_FACTOR), AUDIT_PAUSE_S_MAX
        )
        notice = "\n".join([*failures, *islice(copies.warnings({one.topic for one in self._assigned}), REPORTED_MAX)]) or None
        if notice and not self.notice:
            log.warning("a sink's table may differ from its source", extra={"connector": self.context.connector, "reason": notice})
        self.notice = notice

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "_sink"):
            await self._sink.close()

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Write the rows; raises RetriableError while the database is unavailable."""
        rows = []
        for record in records:
            try:
                if (row := self._row(record)) is not None:
                    rows.append(row)
            except DataError as error:
                await self.context.report(record, error)
        for topic, reader in self._readers.items():
            # The versions themselves travel with the rows, because one topic can fill several tables.
            if (gap := reader.take_versions().gap) is not None and self._sink.copies is not None:
                self._sink.copies.gaps[topic] = gap
        await self._sink.write_rows(rows)
        await self.on_idle()

    def preview(self, record: ConnectRecord) -> None:
        """Note the source's current key, so that a new table does not get a former one."""
        change = self._change(ChangeReader(self._placeholder), record := self._with_parsed_key(record))
        if self._sink.copies is not None and change.version is not None and record.value is not None:
            table = self._table_of({"topic": record.topic} | self._source_names(record.value))
            self._sink.copies.previewed[record.original_topic, table].note(change.version, change.stamp)
        if isinstance(record.key, dict) and not new_key_of(record.headers):
            use = record.original_topic, frozenset(record.key)
            self._key_uses_ms[use] = max(record.timestamp or 0, self._key_uses_ms.get(use, 0))

    def _new_key(self, delete: ConnectRecord) -> list[str]:
        """The source's new key, unless it has the configured key fields or the migration was reverted."""
        new_key = new_key_of(delete.headers)
        if not new_key or not isinstance(delete.key, dict):
            return []
        configured = set(self.settings.primary_key_fields)
        last_use_ms = self._key_uses_ms.get((delete.original_topic, frozenset(delete.key)), 0)
        if (configured and configured <= set(new_key)) or last_use_ms > (delete.timestamp or 0):
            return []
        return new_key

    def _with_parsed_key(self, record: ConnectRecord) -> ConnectRecord:
        return record.with_key(*self._sink.rules.parsed_key(record)) if isinstance(record.key, str) else record

    def _source_names(self, event: Mapping[str, Any]) -> dict[str, str]:
        origin = event["source"] if isinstance(event.get("source"), dict) else {}
        return {f"source.{name}": str(origin[name]) for name in self._source_fields if name in origin}

    def _change(self, reader: ChangeReader, record: ConnectRecord) -> Change:
        key = record.key if self._key_mode == "record_key" else dict.fromkeys(self.settings.primary_key_fields or [""])
        value = written_type(record.value_schema), record.value
        return reader.read(key, value, record.timestamp or 0, record.original_partition or 0, record.offset or 0, record.headers)

    def _row(self, record: ConnectRecord) -> Row | None:
        if record.original_topic.endswith(self._ledger_topics) or self._sink.is_of_position_table(record):
            # A source captures a ledger. Copying its changes would cause further ones, or overwrite this sink's ledger.
            count_loss(Loss.CHANGE)
            return None
        record = self._with_parsed_key(record)
        if (reader := self._readers.get(record.original_topic)) is None:
            reader = self._readers[record.original_topic] = ChangeReader(self._placeholder)
        value, schema, change = record.value, record.value_schema, self._change(reader, record)
        names = {"topic": record.topic}
        if change.operation == MESSAGE or (change.operation is None and _is_schema_change(value)):
            return None
        if change.operation and value is not None:
            names |= self._source_names(value)
            if self._sources is not None:
                self._sources.on_event(record, names)
            if change.operation == TRUNCATE:
                row = self._sink.rules.row(record.with_value(TRUNCATION).with_topic(self._table_of(names)), change)
                row.is_skipped = not self._applies_truncation(record)
                return row
            record = record.with_value(change.row, None if change.row is None else schema and schema.by_name["after"])
        elif value is None and self._sources is not None:
            if (source := self._sources.of(record)) is None:
                return None
            names |= source
        if schema is None or record.key_schema is None or isinstance(record.key, str):
            record = self._marked(record, names.get("source.connector"))
        if record.value is None and not self._sink.settings.applies_deletes:
            self._skip_delete(record)
            return None
        row = self._sink.rules.row(record.with_topic(self._table_of(names)), change)
        if record.value is None and self.copies_tables:
            row.new_key = self._new_key(record)
        return row

    def _skip_delete(self, record: ConnectRecord) -> None:
        """Raises DataError unless the user has chosen to keep deleted rows, or a log with a row for each offset."""
        if self.settings.delete_enabled is None and self._key_mode != "kafka":
            needed = "primary.key.mode=record_key" if self.copies_tables else "insert.mode=upsert and primary.key.mode=record_key"
            raise DataError(f"a delete needs {needed}. To keep deleted rows in the table, set delete.enabled=false")
        if self.copies_tables:
            report_skipped_delete(record, "Set delete.enabled=true.")
        else:
            count_loss(Loss.DELETE)

    def _applies_truncation(self, record: ConnectRecord) -> bool:
        """Raises DataError if the truncation could delete rows that were written after it."""
        if not self.settings.truncate_enabled:
            warn_of_skipped_truncate(record.topic)
            return False
        has_one_task = int(self.context.config.get("tasks.max", "1")) == 1
        if not has_one_task or record.original_topic in self._partitioned_topics or self.context.is_dlq_retry:
            raise DataError(
                "a truncation can be applied only in order, which needs tasks.max=1 and a topic with one partition, and excludes a DLQ "
                "retry. Set truncate.enabled=false, and remove the truncated rows from the target."
            )
        return True

    def _table_of(self, names: Mapping[str, str]) -> str:
        try:
            table = _PLACEHOLDER.sub(lambda found: names[found[1]].replace(".", "_"), self._table_format)
        except KeyError as error:
            raise DataError(f"collection.name.format refers to {error.args[0]}, which the record does not have") from None
        return table.lower() if self._folds_case else table

    def _marked(self, record: ConnectRecord, connector: str | None) -> ConnectRecord:
        """Add the header by which the JDBC sink recognizes a change event's row. A tombstone gets that of the previous event."""
        self._connector = connector or self._connector
        if connector is None and record.value is not None:
            return record
        return record.with_headers([ConnectHeader(CONNECTOR_HEADER, self._connector), *record.headers])


def _is_schema_change(value: object) -> bool:
    return isinstance(value, dict) and isinstance(value.get("source"), dict) and value.keys() >= {"databaseName", "ddl"}
