"""Captures changes from PostgreSQL (CDC), with the configuration of `io.debezium.connector.postgresql.PostgresConnector`.

The task takes a snapshot of the existing rows, and then streams the changes made since the slot was created. A row that changes during the
snapshot appears in both, the change last, so the topic ends with the current state. A snapshot reads in primary key order and stores the
last key in its offsets, so with exactly-once support each row and each change is delivered once. Only a table without a primary key is
read again from its start after an interruption.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
import threading
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, ClassVar, Final, TypeVar, final

from odradek.base.errors import Misuse, SettingError
from odradek.base.install_hint import install_command
from odradek.connect.connectors.cdc.envelope import UNCHANGED
from odradek.connect.connectors.cdc.incremental import IncrementalSnapshot, KeyRange
from odradek.connect.connectors.cdc.notifications import INITIAL, notify
from odradek.connect.connectors.cdc.record_format import CdcSource, SnapshotPhases, offset_marker
from odradek.connect.connectors.cdc.selection import InvalidSelection, Selection
from odradek.connect.connectors.cdc.signal_topic import SignalTopic
from odradek.connect.connectors.jdbc.library import sqlalchemy
from odradek.connect.connectors.postgres_changes.chunks import PostgresChunks
from odradek.connect.connectors.postgres_changes.envelope import TableLayout, TableRecords
from odradek.connect.connectors.postgres_changes.offsets import Position, is_from_debezium, resume_lsn, transaction_offset
from odradek.connect.connectors.postgres_changes.pgoutput import Begin, Relation, read_message
from odradek.connect.connectors.postgres_changes.replication import Replication
from odradek.connect.connectors.postgres_changes.settings import IGNORED, UNSUPPORTED, ChangesSettings
from odradek.connect.connectors.postgres_changes.tables import Tables
from odradek.connect.connectors.postgres_changes.wal_records import WalRecords
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SourceOffset, SourcePartition
from odradek.connect.plugin.errors import ConnectError, RetriableError

if TYPE_CHECKING:
    from odradek.connect.connectors.postgres_changes.wal_stream import WalStream

log = logging.getLogger("odradek.connect")

T = TypeVar("T")

# A poll returns after this time, or with this much WAL data, even in the middle of a transaction.
POLL_S_MAX: Final = 0.5
POLL_BYTES_MAX: Final = 8 << 20
# The offset of a snapshot record: whether the snapshot is incomplete, the table, and the primary key as text.
SNAPSHOT: Final = "snapshot"
_TABLE: Final = "table"
_AFTER: Final = "after"
# Earlier releases stored this instead of `after`. They sorted by the text of the key, in column order.
_TEXT_ORDER_KEY: Final = "key"


@final
class PostgresChanges(CdcSource[ChangesSettings]):
    """Runs one task, because the WAL has a single order."""

    aliases = ("io.debezium.connector.postgresql.PostgresConnector",)
    ignored_settings: ClassVar[Mapping[str, str]] = IGNORED
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = UNSUPPORTED
    supports_exactly_once = True

    @staticmethod
    def is_from_debezium(offset: Mapping[str, Any]) -> bool:
        return is_from_debezium(offset)

    @classmethod
    async def validate(cls, settings: ChangesSettings) -> Mapping[str, str]:
        """Check patterns, masks, TLS files, and settings that conflict with exactly-once delivery."""
        problems = settings.problems()
        try:
            Selection(settings)
            settings.tls.context()
        except InvalidSelection as error:
            problems[error.setting] = str(error)
        except SettingError as error:
            problems["database.sslmode"] = str(error)
        if settings.has_to_be_exact and settings.snapshot_mode.lower() == "always":
            problems["snapshot.mode"] = (
                "snapshot.mode=always repeats all rows at each start, which exactly.once.support=required forbids: use initial"
            )
        if settings.has_to_be_exact and settings.slot_drop_on_stop:
            problems["slot.drop.on.stop"] = (
                "slot.drop.on.stop=true loses the changes made while the task is stopped, which exactly.once.support=required forbids"
            )
        return problems

    async def open(self) -> None:
        """Create the publication and the slot if needed. Raises ConnectError if the slot was lost."""
        try:
            from odradek.connect.connectors.postgres_changes.wal_stream import WalStream
        except ImportError as error:
            raise Misuse(f"PostgreSQL CDC needs psycopg: {install_command('connect')}") from error
        self._stream_class = WalStream
        self._stream: WalStream | None = None
        self._partition = {"server": self.settings.topic_prefix}
        stored = dict(await self.context.offset(self._partition) or {})
        await self.resolve_format(self._partition, stored)
        # A cancelled poll leaves its thread running, and the next call must not share the connection with it.
        self._lock = threading.Lock()
        self._tables = Tables(self.settings)
        # A dry run must neither lock nor drop the connector's slot. The slot that it names is never created.
        slotless = replace(self.settings, slot_name=f"odradek_try_{secrets.token_hex(8)}", slot_drop_on_stop=False)
        self._replication = Replication(slotless if self.is_dry_run else self.settings)
        if await self._in_thread(lambda: self._prepare(stored)):
            stored = {}
        self._emitted = self._stored = stored
        self._has_emitted = False
        mode = self.settings.snapshot_mode.lower()
        needs_snapshot = mode == "always" or (mode in ("initial", "when_needed") and (not stored or _is_in_snapshot(stored)))
        self._reached: SourceOffset = {} if mode == "always" else stored
        self._rows = self._snapshot() if needs_snapshot else None
        notify(self.settings, INITIAL, "STARTED" if needs_snapshot else "SKIPPED")
        chunks = PostgresChunks(self.settings, self._tables, self._replication)
        self._incremental = IncrementalSnapshot(self.settings, self._tables.selection, chunks, lambda value: value is UNCHANGED)
        self._incremental.restore(stored)
        self._signal_topic = SignalTopic(self.settings, stored)
        await self._signal_topic.open()

    def _prepare(self, stored: SourceOffset) -> bool:
        """Returns whether the stored offset must be discarded."""
        settings, replication = self.settings, self._replication
        replication.check_slot()
        # The snapshot must use the topics that the changes will go to.
        self._tables.selection.prefers_root |= replication.publishes_via_root()
        captured = self._tables.captured(replication.connection)
        if settings.signal_table and not any(self._tables.selection.is_signal_table(one.table) for one in captured):
            log.warning("the signal table does not exist", extra={"table": settings.signal_data_collection})
        if self.is_dry_run:
            return False
        replication.prepare_publication(captured)
        # After a restore or an upgrade the WAL has other positions, and every change before the stored one would be skipped.
        is_foreign = max(Position.of(stored).commit_lsn, resume_lsn(stored)) > replication.wal_end()
        replication.check_failover()
        if replication.has_slot() and not is_foreign:
            return False
        mode = settings.snapshot_mode.lower()
        restarts = mode in ("always", "when_needed") or (mode == "initial" and _is_in_snapshot(stored))
        if stored and restarts and settings.slot_failover:
            # The server does not copy the failover property, so a pending slot cannot be used.
            raise ConnectError(
                f"the replication slot {settings.slot_name} was lost, and with slot.failover=true it cannot be replaced automatically: "
                "reset the connector's offsets to take a new snapshot"
            )
        if is_foreign and not restarts:
            raise ConnectError(
                "the stored offset is past the end of the WAL, so it comes from another server or from before a restore. "
                "Set snapshot.mode=when_needed to take a new snapshot, or reset the connector's offsets."
            )
        if stored and not restarts and not settings.slot_drop_on_stop:
            raise ConnectError(
                f"the replication slot {settings.slot_name} is missing or invalidated, so the changes since the stored offset are lost. "
                "Set snapshot.mode=when_needed to take a new snapshot, or reset the connector's offsets."
            )
        if stored:
            log.warning("the replication slot was lost and is recreated", extra={"slot": settings.slot_name, "new_snapshot": restarts})
        replication.create_slot(is_pending=bool(stored) and restarts)
        return restarts

    async def close(self) -> None:
        """Close the connections. The slot stays and retains the WAL."""
        if hasattr(self, "_signal_topic"):
            await self._signal_topic.close()
        if hasattr(self, "_replication"):
            await asyncio.to_thread(self._close)

    def _close(self) -> None:
        with self._lock:
            if (rows := getattr(self, "_rows", None)) is not None:
                rows.close()
            with suppress(sqlalchemy.exc.SQLAlchemyError, OSError, ConnectError):
                self._release_slot()
            self._replication.close()

    def _release_slot(self) -> None:
        if self._stream is not None:
            try:
                self._replication.await_confirmation(self._stream.confirmed_lsn)
            finally:
                self._close_stream()
            self._replication.await_release()

    def _close_stream(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.close()

    async def poll(self) -> Sequence[ConnectRecord]:
        """The snapshot's rows, and then changes. A dry run has no slot, so it reads no changes."""
        if (reading := self._rows) is not None:
            try:
                rows = await self._in_thread(lambda: next(reading, None))
            except Exception:
                # An error ends the generator, so the remaining rows need a new one.
                self._rows = self._snapshot()
                raise
            if rows is not None:
                self._reached, self._has_emitted = rows[-1].source_offset or {}, True
                return rows
            if not self._has_emitted and not self.is_dry_run:
                await self._in_thread(self._replication.confirm_slot)  # an empty snapshot stores no offset
            self._rows = None
        if self.is_dry_run:
            return []
        self._incremental.add_topic_signals(await self._signal_topic.read())
        return await self._in_thread(self._changes)

    async def on_stored(self, offsets: Sequence[tuple[SourcePartition, SourceOffset]]) -> None:
        """Advance the slot past the changes that are stored in Kafka."""
        if offsets:
            self._stored = dict(offsets[-1][1])
            # The next offset, or the idle advance, catches up after an outage.
            with suppress(RetriableError):
                await self._in_thread(self._advance)

    def _advance(self) -> None:
        if self._has_emitted and self._replication.is_pending:
            self._release_slot()
            self._replication.confirm_slot()
        if self._stream is not None:
            lsn = resume_lsn(self._stored)
            if self._emitted == self._stored and not self._wal.is_in_transaction:
                # The rest of the WAL has only changes of other tables, which the server would otherwise retain.
                lsn = max(lsn, self._wal.end_lsn, self._stream.sent_lsn)
            self._stream.confirm(lsn)

    async def _in_thread(self, call: Callable[[], T]) -> T:
        def locked() -> T:
            with self._lock:
                try:
                    return call()
                except Exception as error:
                    # The stream is past records that were not returned, so its position must never be confirmed.
                    self._close_stream()
                    if not isinstance(error, sqlalchemy.exc.SQLAlchemyError | OSError):
                        raise
                    self._replication.disconnect()
                    raise self._replication.as_connect_error(error) from error

        return await asyncio.to_thread(locked)

    def _snapshot(self) -> Generator[list[ConnectRecord], None, None]:
        """Batches of the rows past `_reached`. Each batch is held back until it is known whether it is the last."""
        held: list[ConnectRecord] = []
        reached, connection = self._reached, self._replication.connection
        started = list(reached.get(_TABLE, ()))
        captured = [
            one
            for one in self._tables.captured(connection)
            if one.position >= started and any(map(self._tables.selection.is_in_snapshot, one.lineages))
        ]
        if self.settings.has_to_be_exact:
            _require_primary_keys([self._tables.snapshot_layout(connection, one) for one in captured])
        is_debezium, marker = self.settings.is_debezium, offset_marker(self.settings)
        slot_lsn = self._replication.confirmed_lsn()
        origin = (self._replication.next_transaction_id(), slot_lsn) if is_debezium else (None, None)
        phases = SnapshotPhases(self.settings, is_resumed=bool(started))
        for table in captured:
            position = table.position
            with self._replication.snapshot_connection() as connection:
                layout = self._tables.snapshot_layout(connection, table, has_generated=is_debezium)
                builder = self._tables.records(connection, layout)
                key_indexes = [list(layout.columns).index(name) for name in layout.primary_key if name in layout.columns]
                after = _resume_key(reached, layout) if position == started else ()
                for rows in self._tables.rows(connection, table, layout, KeyRange(layout.primary_key, after)):
                    source: dict[str, Any] = builder.source(time.time_ns() // 1_000, *origin) | {"snapshot": "true"}
                    batch = [builder.record("r", None, row, source.copy(), source["ts_ms"]) for row in rows]
                    for record, row in zip(batch, rows, strict=True):
                        record.source_partition = self._partition
                        record.source_offset = {SNAPSHOT: True, _TABLE: position, _AFTER: [row[index] for index in key_indexes], **marker}
                    phases.add(batch)
                    if held:
                        yield held
                    held = batch
        notify(self.settings, INITIAL, "COMPLETED")
        if held:
            phases.end()
            end = transaction_offset(self.settings, Begin(0, 0, 0), slot_lsn) if is_debezium else {SNAPSHOT: False}
            held[-1].source_offset = self._emitted = end | self._incremental.offset
            yield held

    def _open_stream(self) -> WalStream:
        """Resume after the last record that was returned."""
        confirmed_lsn = self._replication.confirmed_lsn()
        start_lsn = max(resume_lsn(self._emitted), confirmed_lsn)
        if max(start_lsn, Position.of(self._emitted).commit_lsn) > self._replication.wal_end():
            raise ConnectError("the connector's position is past the end of the WAL, so the server was restored or replaced")
        self._incremental.restore(self._emitted)
        self._wal = WalRecords(self.settings, self._emitted, start_lsn, self._incremental, self._builder_of)
        self._stream = self._stream_class(self.settings, self._replication.slot, start_lsn)
        self._stream.confirm(confirmed_lsn)  # an older offset must not move the slot back
        return self._stream

    def _builder_of(self, relation: Relation, transaction_id: int) -> TableRecords | None:
        connection = self._replication.connection
        layout = self._tables.streaming_layout(connection, relation, transaction_id)
        return None if layout is None else self._tables.records(connection, layout)

    def _changes(self) -> list[ConnectRecord]:
        """The next records. It waits for the first of them, and for the rest of a transaction."""
        stream = self._stream or self._open_stream()
        self._incremental.read_chunk()
        records: list[ConnectRecord] = []
        wal, size, count_max = self._wal, 0, self.settings.max_batch_size
        idle_s, end_s = min(self.settings.poll_interval_ms / 1_000, POLL_S_MAX), time.monotonic() + POLL_S_MAX
        while len(records) < count_max and size < POLL_BYTES_MAX and time.monotonic() < end_s:
            if (found := stream.read(POLL_S_MAX if wal.is_in_transaction else 0 if records else idle_s)) is None:
                break
            lsn, data = found
            count = len(records)
            if (message := read_message(data)) is not None:
                wal.add(lsn, message, records)
            if len(records) > count:
                size += len(data)
        for record in records:
            record.source_partition = self._partition
        if records:
            self._emitted = dict(records[-1].source_offset or {})
        elif self._emitted == self._stored:
            self._advance()
        return records


def _is_in_snapshot(offset: SourceOffset) -> bool:
    """Debezium stores the kind of its snapshot, and marks its end with other fields."""
    return offset.get(SNAPSHOT) in (True, "INITIAL") and not (offset.get("snapshot_completed") or offset.get("last_snapshot_record"))


def _require_primary_keys(layouts: Sequence[TableLayout]) -> None:
    if keyless := [str(layout.target) for layout in layouts if not layout.primary_key]:
        raise ConnectError(
            f"{', '.join(keyless)} has no primary key, so an interrupted snapshot would repeat its rows, which "
            "exactly.once.support=required forbids: add a key, skip the table with table.exclude.list, or set snapshot.mode=never"
        )


def _resume_key(offset: SourceOffset, layout: TableLayout) -> Sequence[str]:
    """The key past which an interrupted snapshot resumes; empty to read the table from its start."""
    key: Sequence[Any] = offset.get(_AFTER, ())
    text_key_columns = [name for name, kind in layout.columns.items() if name in layout.primary_key and kind.name in ("text", "varchar")]
    if _AFTER not in offset and text_key_columns == list(layout.primary_key):
        # For any other key, the rows past an old offset are not a range of the index, and repeating rows is better than losing them.
        key = offset.get(_TEXT_ORDER_KEY, ())
    return key if len(key) == len(layout.primary_key) else ()
