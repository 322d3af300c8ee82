"""Captures changes from MySQL and MariaDB (CDC), with the configuration of `io.debezium.connector.mysql.MySqlConnector`.

The task notes the binlog position, takes a snapshot of the existing rows, and then streams from that position. A row that changes during
the snapshot appears in both, the change last, so the topic ends with the current state. A snapshot offset has the last primary key, and a
streaming offset has the start of the transaction and how far each of its tables was delivered, so neither repeats a record, except the
delete event of a tombstone that is still due. The counts are per table, so that they stay valid if the set of captured tables changes.
"""

from __future__ import annotations

import asyncio
import json
import logging
import threading
import time
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Any, ClassVar, Final, TypeVar, final

from odradek.base.errors import Misuse, SettingError
from odradek.base.install_hint import install_command
from odradek.connect.cdc.common.creation_check import CreationCheck
from odradek.connect.cdc.common.envelope import UnconvertibleValue
from odradek.connect.cdc.common.gaps import HISTORY, Gap
from odradek.connect.cdc.common.incremental import IncrementalSnapshot, KeyRange
from odradek.connect.cdc.common.notifications import INITIAL, notify
from odradek.connect.cdc.common.record_format import CdcSource, SnapshotPhases, offset_marker
from odradek.connect.cdc.common.selection import InvalidSelection, Selection
from odradek.connect.cdc.common.signal_topic import SignalTopic
from odradek.connect.cdc.common.transactions import Transaction
from odradek.connect.cdc.mysql.capture import MySqlCapture
from odradek.connect.cdc.mysql.chunks import MySqlChunks
from odradek.connect.cdc.mysql.position import Position
from odradek.connect.cdc.mysql.prerequisites import check_creation, check_prerequisites
from odradek.connect.cdc.mysql.records import Records
from odradek.connect.cdc.mysql.secret_moves import follow_statement
from odradek.connect.cdc.mysql.server import Definition, Server, pymysql
from odradek.connect.cdc.mysql.server_checks import check_server
from odradek.connect.cdc.mysql.settings import IGNORED, SYSTEM_DATABASES, UNSUPPORTED, MySqlSettings
from odradek.connect.cdc.mysql.statements import (
    ROLLBACKS,
    Ddl,
    changed_columns,
    ddl_of,
    is_function_call,
    rewritten_tables,
    without_leading_comments,
    written_tables,
)
from odradek.connect.data.database_table import Table
from odradek.connect.data.losses import Loss, count_loss, warn_of_skipped_truncate
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SourceOffset, SourcePartition
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.prerequisites import Prerequisites

if TYPE_CHECKING:
    from odradek.connect.cdc.mysql.binlog import Binlog, Idle, Rows, Statement

log = logging.getLogger("odradek.connect")

T = TypeVar("T")

# A poll returns after this time even if the binlog has only events of other tables.
POLL_S_MAX: Final = 1.0
# With `table.catalog`, the offset follows the binlog while only other tables change, because the server purges old files.
IDLE_OFFSET_INTERVAL_S: Final = 60.0
# The server cannot send the binlog from the requested position.
_POSITION_LOST: Final = 1236
STATEMENT_WARNING_INTERVAL_S: Final = 3_600
# Stands for the statements of a transaction among the names of its tables.
_STATEMENTS: Final = ""
_SNAPSHOT_MODES: Final = ("initial", "initial_only", "always", "when_needed")


@final
class MySqlChanges(CdcSource[MySqlSettings]):
    """Runs one task, because the binlog has a single order."""

    aliases = ("io.debezium.connector.mysql.MySqlConnector", "io.debezium.connector.mariadb.MariaDbConnector")
    ignored_settings: ClassVar[Mapping[str, str]] = IGNORED
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = UNSUPPORTED
    supports_exactly_once = True
    capture: MySqlCapture

    @staticmethod
    def is_from_debezium(offset: Mapping[str, Any]) -> bool:
        return "ts_sec" in offset

    @classmethod
    async def validate(cls, settings: MySqlSettings) -> Mapping[str, str]:
        """Check patterns, masks, TLS files, and settings that conflict with exactly-once delivery."""
        problems = settings.problems()
        try:
            Selection(settings)
            settings.tls.context()
        except InvalidSelection as error:
            problems[error.setting] = str(error)
        except SettingError as error:
            problems["database.ssl.mode"] = str(error)
        if settings.has_to_be_exact and settings.snapshot_mode.lower() == "always":
            problems["snapshot.mode"] = "snapshot.mode=always repeats all rows at each start, which exactly.once.support=required forbids"
        return problems

    @classmethod
    def validate_offset(cls, partition: Mapping[str, Any], offset: Mapping[str, Any] | None) -> str | None:
        """An offset needs a binlog position."""
        is_valid = offset is None or (isinstance(offset.get("file"), str) and isinstance(offset.get("pos"), int))
        return None if is_valid else 'the offset needs a binlog position, as in {"file": "binlog.000003", "pos": 4}'

    @classmethod
    def replace_offset(
        cls, partition: SourcePartition, old: SourceOffset, new: SourceOffset | None
    ) -> Sequence[tuple[SourcePartition, SourceOffset | None]]:
        """A position that a user has edited no longer belongs to the file that the connector was reading."""
        if new and new.get(HISTORY) == old.get(HISTORY) and Position.of(new) != Position.of(old):
            new = {name: value for name, value in new.items() if name != HISTORY}
        return super().replace_offset(partition, old, new)

    @classmethod
    async def check_prerequisites(cls, settings: MySqlSettings) -> Prerequisites:
        """It changes nothing. It blocks, so the worker calls it in a separate thread."""
        return check_prerequisites(settings)

    @classmethod
    async def check_creation(cls, settings: MySqlSettings) -> CreationCheck:
        return check_creation(settings)

    async def open(self) -> None:
        """Check the server, and determine where to start."""
        try:
            from odradek.connect.cdc.mysql import binlog, history
        except ImportError as error:
            raise Misuse(f"MySQL CDC needs pymysql and mysql-replication: {install_command('connect')}") from error
        self._events, self._history_class = binlog, history.BinlogHistory
        self._partition = {"server": self.settings.topic_prefix}
        stored = dict(await self.context.offset(self._partition) or {})
        await self.resolve_format(self._partition, stored)
        # A dry run does not stream, so it needs no exact position and must not block writes with a lock.
        self._server = Server(replace(self.settings, snapshot_locking_mode="none") if self.is_dry_run else self.settings)
        self._selection = Selection(self.settings)
        flavor = "mariadb" if "mariadb" in self.context.config.get("connector.class", "").lower() else "mysql"
        self._records = Records(self.settings, self._selection, flavor)
        self._mode = self.settings.snapshot_mode.lower()
        self._binlog: Binlog | None = None
        self._snapshot: Generator[ConnectRecord] | None = None
        self._captured_names: set[tuple[str, str]] | None = None
        self._heartbeat_s = self._statement_warning_due_s = time.monotonic()
        # A cancelled poll leaves its thread running, and `close` must wait for it.
        self._lock = threading.Lock()
        # The offset of the last record that was returned. After an error, reading resumes there.
        self._offset = {} if self._mode == "always" else stored
        if not self._offset and self._mode.endswith("recovery"):
            raise ConnectError(f"snapshot.mode={self._mode} resumes at a stored offset, but the connector has none")
        chunks = MySqlChunks(self.settings, self._server, self._records, self._captured_tables)
        self._incremental = IncrementalSnapshot(self.settings, self._selection, chunks)
        self.capture = MySqlCapture(self.settings, self._selection, self._server, self._records, self._captured_tables, self._in_thread)
        self.capture.starts_with_snapshot = not self._offset
        self._has_idle_offset = False
        self._start_position: Position | None = None
        await self._in_thread(self._prepare)
        self._signal_topic = SignalTopic(self.settings, self._offset)
        await self._signal_topic.open()

    def _prepare(self) -> None:
        captured = self._captured_tables()
        check_server(self._server, captured)
        if self.settings.signal_table and not any(map(self._selection.is_signal_table, captured)):
            log.warning(
                "the signal table does not exist",
                extra={
                    "table": self.settings.signal_data_collection,
                    "help": "create the table that signal.data.collection names; the name is case-sensitive",
                },
            )
        if self._selection.guard.is_enabled and not self._offset:
            # The guard's first survey comes next, and the stream must have all DDL after it.
            self._start_position = self._current_position()

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "_signal_topic"):
            await self._signal_topic.close()
        if hasattr(self, "capture"):
            await self._in_thread(self._disconnect)

    def _disconnect(self) -> None:
        for reader in (self._binlog, self._snapshot):
            if reader is not None:
                reader.close()
        self._binlog = self._snapshot = self.capture.binlog = None

    async def poll(self) -> Sequence[ConnectRecord]:
        """The snapshot's rows, and then changes. A dry run reads no changes."""
        self.capture.is_snapshotting = bool(not self._offset or self._offset.get("snapshot"))
        if self.capture.is_snapshotting:
            records = await self._in_thread(self._snapshot_batch)
        elif self.is_dry_run:
            # The server disconnects a running connector that has the same database.server.id, and signals would write to the signal table.
            return []
        elif self._mode == "initial_only":
            await asyncio.sleep(POLL_S_MAX)
            return []
        else:
            self._incremental.add_topic_signals(await self._signal_topic.read())
            records = await self._in_thread(self._changes)
        if self.settings.table_catalog and not records and time.monotonic() >= self._heartbeat_s + IDLE_OFFSET_INTERVAL_S:
            self._heartbeat_s, self._has_idle_offset = time.monotonic(), True
        marker = offset_marker(self.settings)
        for record in records:
            record.source_partition, record.source_offset = self._partition, {**(record.source_offset or {}), **marker}
        if records:
            previous, self._offset = self._offset, dict(records[-1].source_offset or {})
            # Until an offset is stored, a gap would look like a first start.
            self.requests_offset_flush = not previous or previous.get("snapshot") != self._offset.get("snapshot")
        return records

    def idle_offsets(self) -> Sequence[tuple[SourcePartition, SourceOffset]]:
        """The position after a gap or a statement that started a repair. A restart would otherwise start that repair again."""
        if not self._has_idle_offset or (binlog := self._binlog) is None or not binlog.is_between_transactions:
            return ()
        if "transaction" in self._offset and not binlog.has_ended_transactions:
            return ()
        self._offset, self._has_idle_offset = binlog.position.as_offset() | self._incremental.offset | offset_marker(self.settings), False
        return [(self._partition, self._offset)]

    async def _in_thread(self, call: Callable[[], T]) -> T:
        def locked() -> T:
            with self._lock:
                try:
                    return call()
                except (pymysql.MySQLError, OSError) as error:
                    self._disconnect()
                    raise self._server.as_connect_error(error) from error

        return await asyncio.to_thread(locked)

    def _is_captured(self, table: Table) -> bool:
        return self._selection.target([table]) is not None

    def _captured_tables(self) -> list[Table]:
        tables = {table: is_versioned for table, is_versioned in self._server.tables().items() if self._is_captured(table)}
        versioned = [str(table) for table, is_versioned in tables.items() if is_versioned]
        if versioned and not self.settings.table_catalog:
            raise ConnectError(
                f"{', '.join(versioned)} is system-versioned, so its deletes look like updates: add it to table.exclude.list"
            )
        return list(tables)

    def _snapshot_batch(self) -> list[ConnectRecord]:
        self._snapshot = self._snapshot or self._snapshot_records()
        return list(islice(self._snapshot, self.settings.max_batch_size))

    def _snapshot_records(self) -> Generator[ConnectRecord]:
        """The rows past the offset. Each is held back until it is known whether it is the last."""
        reached, server = self._offset, self._server
        # Debezium's offsets name no table; its interrupted snapshot starts again.
        started = list(reached.get("table", ()))
        position = Position.of(reached) if started else self._first_position()
        tables = [one for one in self._captured_tables() if self._selection.is_in_snapshot([one])] if self._mode in _SNAPSHOT_MODES else []
        if self.settings.has_to_be_exact and (keyless := [str(one) for one in tables if not server.definition(one).is_resumable]):
            raise ConnectError(
                f"{', '.join(keyless)} has no primary key of numbers, strings or dates, so an interrupted snapshot would repeat its rows, "
                "which exactly.once.support=required forbids: add a key, exclude the table, or set snapshot.mode=no_data"
            )
        takes_snapshot = self._mode in _SNAPSHOT_MODES
        notify(self.settings, INITIAL, "STARTED" if takes_snapshot else "SKIPPED")
        held, phases = None, SnapshotPhases(self.settings, is_resumed=bool(started))
        for table in tables:
            name = [table.schema, table.name]
            if name < started or str(table) in self.capture.control.unsnapshotted:
                continue
            after = reached.get("after", ()) if name == started else ()
            for definition, row, key in self._table_rows(table, KeyRange(reached.get("key_columns", ()), after)):
                now_ms = _now_ms()
                source = self._records.source(table.schema, table.name, position, now_ms * 1_000, snapshot="true")
                builder = self._records.of_table(table, definition)
                try:
                    record = builder.record("r", None, row, source, now_ms)
                except UnconvertibleValue as error:
                    self.capture.on_unconvertible(builder, error)
                    continue
                phases.add([record])
                if held is not None:
                    yield held
                held = record
                progress = {"snapshot": True, "table": name, "key_columns": list(definition.primary_key), "after": key}
                held.source_offset = position.as_offset() | progress
        if takes_snapshot:
            notify(self.settings, INITIAL, "COMPLETED")
        if held is None and self.settings.table_catalog:
            # The heartbeat's topic would be outside the source's prefix.
            self._offset, self._has_idle_offset = position.as_offset(), True
            return
        if held is None:
            # Without a stored position, a restart would skip the changes made in between.
            held = self._records.heartbeat(_now_ms())
        else:
            held.value["source"]["snapshot"] = "last"
        held.source_offset = position.as_offset()
        yield held

    def _table_rows(self, table: Table, keys: KeyRange) -> Iterator[tuple[Definition, list[Any], list[str]]]:
        """With `table.catalog`, a table that cannot be read is left to a repair."""
        try:
            yield from self._server.snapshot(table, keys)
        except pymysql.MySQLError as error:
            if not self.settings.table_catalog or isinstance(self._server.as_connect_error(error), RetriableError):
                raise
            self.capture.on_undecodable(table, ConnectError(str(error)))

    def _first_position(self) -> Position:
        """Where a new stream starts. The DDL before that is never read."""
        position, self._start_position = self._start_position, None
        if position is None:
            position = self._current_position()
            self.capture.survey_after_gap()
        self._selection.guard.resolve_doubts(has_gap=True)
        return position

    def _current_position(self) -> Position:
        tables = self._captured_tables() if self._mode in _SNAPSHOT_MODES and not self.is_dry_run else []
        position, is_exact = (self._server.oldest_position(), True) if self._mode == "never" else self._server.current_position(tables)
        if self.is_dry_run or self._mode == "initial_only":
            return position  # they do not connect as a replica
        return self._history_class(self.settings, self._server).stamped(position, is_exact=is_exact)

    def _changes(self) -> list[ConnectRecord]:
        try:
            return self._read_binlog()
        except Gap as gap:
            self._recover(gap)
        except pymysql.MySQLError as error:
            if error.args[0] != _POSITION_LOST or "same server_" in str(error):
                raise
            cause = f"the server no longer has the binlog after the stored offset, so changes are lost: {error.args[1].rstrip('.')}"
            self._recover(Gap(cause, is_overridable=False))
        return []

    def _recover(self, gap: Gap) -> None:
        """Start a new snapshot, if `snapshot.mode` allows that. Raises PositionLost otherwise."""
        if self._mode not in ("when_needed", "always") and not self.settings.topic_repair:
            raise gap.as_failure() from None
        log.warning("the binlog position was lost; taking a new snapshot", extra={"reason": str(gap)})
        self._disconnect()
        # A repair reads the tables while streaming.
        self._offset = self._first_position().as_offset() if self.settings.topic_repair else {}
        self.capture.news.note_gap()
        self._has_idle_offset = self.settings.topic_repair

    def _read_binlog(self) -> list[ConnectRecord]:
        if self._binlog is None:
            self._binlog = self._events.Binlog(self.settings, self._server, Position.of(self._offset), self._is_captured)
            # The current transaction, and for each table the number of its changes so far and of the records of the last one.
            self._transaction, self._counts = "", dict[str, list[int]]()
            self._metadata: Transaction | None = None
            self._started_in = self._offset.get("transaction")
            delivered = self._offset.get("delivered", {})
            self._delivered = json.loads(delivered) if isinstance(delivered, str) else delivered
            self._incremental.restore(self._offset)
            self.capture.binlog = self._binlog
            self.capture.connection_count += 1
        self._incremental.read_chunk()
        binlog, records = self._binlog, list[ConnectRecord]()
        end_s, binlog.has_waited = time.monotonic() + POLL_S_MAX, False
        # A read at the end of the binlog blocks until a heartbeat, which would delay a repair.
        control = self.capture.control
        until = (control.awaited or control.snapshot_turn or self.capture.log_end()) if control.has_job or control.has_snapshot else None
        until = min(filter(None, (until, control.barrier, control.snapshot_turn)), default=None)
        while len(records) < self.settings.max_batch_size and time.monotonic() < end_s and not self._incremental.is_due:
            if until is not None and self.capture.has_passed(until):
                break
            try:
                start, event = binlog.position, binlog.read()
            except self._events.UndecodableTable as error:
                self.capture.on_undecodable(error.table, error)
                continue
            if isinstance(event, self._events.Idle):
                if records or self._ends_poll(event):
                    break
            elif isinstance(event, self._events.Rows):
                records += self._row_records(event, binlog)
            elif event is not None:
                if event.sql == "BEGIN" and self.settings.provide_transaction_metadata:
                    self._metadata = Transaction(self.settings, _metadata_id(binlog), binlog.time_us // 1_000)
                records += self._undelivered(_STATEMENTS, self._statement_records(event, binlog), binlog)
            elif self._metadata is not None and self._metadata.id != _metadata_id(binlog):
                for record in self._metadata.end(self._metadata.id):
                    position = start if record.value["status"] == "BEGIN" else binlog.position
                    record.source_offset = position.as_offset() | self._incremental.offset
                    records.append(record)
                self._metadata = None
            if records and binlog.has_waited and binlog.position is not start:
                break  # a transaction has ended, and the next read could block until a heartbeat
        if records and Position.of(records[-1].source_offset or {}) != binlog.position:
            # The last record's transaction has ended, so a restart does not need that part of the binlog.
            records[-1].source_offset = binlog.position.as_offset() | self._incremental.offset
        return records or self._due_heartbeat(binlog)

    def _ends_poll(self, idle: Idle) -> bool:
        if self.settings.table_catalog:
            # Heartbeats are frequent, so that a barrier need not wait.
            return self.capture.control.is_woken or self.capture.news.may_change_catalog
        # The worker pauses after an empty poll, so one heartbeat per poll could be slower than they arrive.
        return not idle.is_queued

    def _undelivered(self, table: str, records: Sequence[ConnectRecord], binlog: Binlog) -> list[ConnectRecord]:
        """Set the offsets of one change's records, and drop those that were delivered before the connection started."""
        (change, delivered), found = self._next_change(table, binlog), []
        # A delete event is repeated with its tombstone. Alone, the tombstone would look like a new delete of a row that was inserted since.
        if delivered == [change, 1] and len(records) > 1 and records[1].value is None:
            delivered = [change, 0]
        self._counts = self._counts | {table: [change, 0]}
        for count, record in enumerate(records, 1):
            self._counts = self._counts | {table: [change, count]}
            if [change, count] > delivered:
                record.source_offset = self._current_offset(binlog) | self._incremental.offset
                found.append(record)
        return found

    def _next_change(self, table: str, binlog: Binlog) -> tuple[int, list[int]]:
        """The number of a table's next change in the current transaction, and the counts up to which the table was delivered."""
        transaction = _transaction_id(binlog)
        if transaction != self._transaction:
            self._transaction, self._counts = transaction, {}
        delivered = self._delivered.get(table, []) if self._started_in == transaction else []
        return self._counts.get(table, [0])[0] + 1, list(delivered)

    def _current_offset(self, binlog: Binlog) -> dict[str, Any]:
        # A Java worker rejects an offset with a nested value.
        delivered = json.dumps(self._counts) if self.settings.is_debezium else self._counts
        return binlog.position.as_offset() | {"transaction": self._transaction, "delivered": delivered}

    def _due_heartbeat(self, binlog: Binlog) -> list[ConnectRecord]:
        interval_s = self.settings.heartbeat_interval_ms / 1_000
        if not interval_s or time.monotonic() - self._heartbeat_s < interval_s:
            return []
        self._heartbeat_s = time.monotonic()
        record = self._records.heartbeat(_now_ms())
        # The count of delivered records must survive until their transaction has ended.
        is_pending = "transaction" in self._offset and not binlog.has_ended_transactions
        is_pending = is_pending or self._offset.get("transaction") == _transaction_id(binlog)
        record.source_offset = self._offset if is_pending else binlog.position.as_offset() | self._incremental.offset
        return [record]

    def _source(self, database: str, table: str | None, binlog: Binlog, row: int = 0) -> dict[str, Any]:
        fields = {"server_id": binlog.server_id, "gtid": binlog.gtid, "row": row}
        if self.settings.is_debezium:
            fields |= {"pos": binlog.event_pos, "thread": binlog.thread}
        return self._records.source(database, table, binlog.position, binlog.time_us, **fields)

    def _row_records(self, rows: Rows, binlog: Binlog) -> list[ConnectRecord]:
        table, now_ms = rows.table, _now_ms()
        builder = self._records.of_table(table, rows.decoder.definition)
        # The catalog hides a table that the user may not read.
        if self.settings.table_catalog and table not in self.capture.seen:
            self.capture.news.note_ddl()
        self.capture.seen.add(table)
        if not builder.key_columns and self.capture.withholds(builder):
            return []
        self.capture.cascades.on_rows(builder, rows.operation, rows.changes)
        records = []
        for index, (before, after) in enumerate(rows.changes):
            source = self._source(table.schema, table.name, binlog, index)
            change, delivered = self._next_change(str(table), binlog)
            # The stored progress already has the effect of a signal that was delivered.
            if [change] > delivered[:1]:
                self.capture.on_change(builder, rows.operation, before, after)
                for row in self._incremental.on_change(builder, rows.operation, before, after, source):
                    row.source_offset = {**self._current_offset(binlog), **(row.source_offset or {})}
                    records.append(row)
            try:
                made = builder.change(rows.operation, before, after, source, now_ms)
            except UnconvertibleValue as error:
                self.capture.on_unconvertible(builder, error)
                made = []
            if self.settings.provide_transaction_metadata:
                self._metadata = self._metadata or Transaction(self.settings, _metadata_id(binlog), source["ts_ms"])
                # BEGIN is not counted with the table's records, so that the counts stay valid if the setting changes.
                begin = self._metadata.add(table, made, self._metadata.id)[: -len(made)]
                for record in begin if self._started_in != self._transaction else ():
                    record.source_offset = self._current_offset(binlog) | self._incremental.offset
                    records.append(record)
            records += self._undelivered(str(table), made, binlog)
        return records

    def _statement_records(self, statement: Statement, binlog: Binlog) -> list[ConnectRecord]:
        follow_statement(self._selection.guard, statement.sql, statement.database)
        self.capture.follow_names(_metadata_id(binlog), statement.sql, statement.database)
        ddl = ddl_of(statement.sql, statement.database)
        if self.settings.table_catalog:
            if ddl is not None or statement.sql.upper().startswith(("GRANT", "REVOKE")):
                self.capture.news.note_ddl()
            if statement.sql.startswith(ROLLBACKS):
                self.capture.news.note_gap()
        if ddl is None:
            self._check_statement(statement, binlog)
            return []
        self._captured_names = None
        self._report_ddl(statement, ddl)
        table = None if ddl.table is None else Table(0, ddl.database, ddl.table)
        if not (self._selection.has_schema(ddl.database) if table is None else self._is_captured(table)):
            return []
        if table is not None:
            self._incremental.on_altered(table)
        source, records = self._source(ddl.database, ddl.table, binlog), []
        if self.settings.include_schema_changes:
            records.append(self._records.schema_change(statement.sql, source, _now_ms()))
        if table is not None and ddl.is_truncate:
            records += self._truncation(table, source)
        return records

    def _truncation(self, table: Table, source: dict[str, Any]) -> list[ConnectRecord]:
        self.capture.seen.add(table)
        is_skipped = "t" in self.settings.skipped_operations
        if self.settings.topic_repair or not is_skipped:
            builder = self._records.of_table(table, self._server.definition(table))
            if self.capture.repairs_truncate(builder):
                return []
            if not is_skipped:
                if builder.key_columns:
                    self.capture.news.note_truncate_event(table)
                return [builder.record("t", None, None, source, _now_ms())]
        warn_of_skipped_truncate(table)
        self.capture.news.note_skipped_truncate(table)
        # A restart would otherwise report the statement again, even after a repair.
        self._has_idle_offset = True
        return []

    def _report_ddl(self, statement: Statement, ddl: Ddl) -> None:
        altered = Table(0, ddl.database, ddl.table or "")
        if self.settings.table_catalog and self.capture.explains(altered if self._is_captured(altered) else None, statement.sql):
            self._has_idle_offset = True
            return
        tables = [Table(0, *name) for name in rewritten_tables(statement.sql, ddl, statement.database)]
        if ddl.table is None and without_leading_comments(statement.sql).upper().startswith(("DROP", "CREATE OR")):
            tables = [one for one in self._captured_tables() if one.schema == ddl.database]
        columns = changed_columns(statement.sql) if self.settings.table_catalog else set()
        for table in tables:
            if columns and self._is_captured(table):
                self.capture.news.note_changed_columns(table, columns)
                self._has_idle_offset = True
            else:
                self._needs_repair(table, "it was truncated" if ddl.is_truncate else "it was created, altered or replaced")
        self.capture.ddl_count += 1
        first_words = without_leading_comments(statement.sql).upper().split(maxsplit=2)[:2]
        if not ddl.is_truncate and first_words != ["CREATE", "TABLE"]:
            self.capture.news.note_altered(filter(self._is_captured, tables))

    def _needs_repair(self, table: Table, reason: str) -> None:
        if self._is_captured(table):
            self.capture.needs_repair(table, reason)
            self._has_idle_offset |= self.settings.topic_repair

    def _check_statement(self, statement: Statement, binlog: Binlog) -> None:
        """A session with binlog_format=STATEMENT logs no rows, so its changes cannot be captured."""
        is_call = is_function_call(statement.sql)
        names = written_tables(statement.sql, statement.database)
        if not (is_call or names):
            return
        if self._captured_names is None:
            self._captured_names = {(table.schema.lower(), table.name.lower()) for table in self._captured_tables()}
        if is_call:
            self._warn_of_statement_format(binlog)
        # Amazon RDS writes its heartbeats to a system database in this format.
        writes_user_table = any(database not in SYSTEM_DATABASES for database, _ in names)
        if self.settings.table_catalog and (is_call or writes_user_table):
            # Through a view, trigger or function, the statement can have changed any table of any database.
            for table in self._captured_tables():
                self._needs_repair(table, "a session wrote in statement format; set binlog_format=ROW")
        if not (tables := ", ".join(sorted(map(".".join, names & self._captured_names)))):
            if writes_user_table:
                self._warn_of_statement_format(binlog)
            return
        mode = self.settings.event_processing_failure_handling_mode.lower()
        if mode == "fail":
            raise ConnectError(
                f"{tables} was changed with binlog_format=STATEMENT after {binlog.position.file}:{binlog.position.pos}, so the rows are "
                "unknown. Reset the offsets to take a new snapshot, add the table to table.exclude.list, or skip the change with "
                "event.processing.failure.handling.mode=warn."
            )
        count_loss(Loss.CHANGE)
        for name in names & self._captured_names:
            self._needs_repair(Table(0, *name), "it was changed in statement format")
        if mode == "warn":
            log.warning(
                "a change in statement format was skipped",
                extra={"tables": tables, "help": "the change is missing from the topic; use binlog_format=ROW in every session"},
            )

    def _warn_of_statement_format(self, binlog: Binlog) -> None:
        """The binlog does not show what a trigger, view or function changes, and the user is rarely allowed to read their definitions."""
        if time.monotonic() >= self._statement_warning_due_s:
            self._statement_warning_due_s = time.monotonic() + STATEMENT_WARNING_INTERVAL_S
            log.warning(
                "a session writes in statement format, so changes through triggers, views and functions are not captured",
                extra={
                    "position": f"{binlog.position.file}:{binlog.position.pos}",
                    "help": (
                        "this is harmless for pt-table-checksum; "
                        "if the session changes a captured table indirectly, use binlog_format=ROW and take a new snapshot"
                    ),
                },
            )


def _transaction_id(binlog: Binlog) -> str:
    return binlog.gtid or f"{binlog.position.file}:{binlog.position.pos}"


def _metadata_id(binlog: Binlog) -> str:
    return binlog.gtid or f"file={binlog.position.file},pos={binlog.position.pos}"


def _now_ms() -> int:
    return int(time.time() * 1_000)
