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
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Final, TypeVar, final

from odradek.base.errors import Misuse, SettingError
from odradek.base.install_hint import install_command
from odradek.base.json_value import JsonObject
from odradek.connect.cdc.common.creation_check import CreationCheck
from odradek.connect.cdc.common.gaps import HISTORY, Gap
from odradek.connect.cdc.common.incremental import IncrementalSnapshot
from odradek.connect.cdc.common.notifications import INITIAL, notify
from odradek.connect.cdc.common.record_format import CdcSource, offset_marker
from odradek.connect.cdc.common.selection import InvalidSelection, Selection
from odradek.connect.cdc.common.signal_topic import SignalTopic
from odradek.connect.cdc.postgres.capture import PostgresCapture
from odradek.connect.cdc.postgres.chunks import PostgresChunks
from odradek.connect.cdc.postgres.creation_check import check_creation
from odradek.connect.cdc.postgres.current_rows import CurrentRows
from odradek.connect.cdc.postgres.envelope import TableRecords
from odradek.connect.cdc.postgres.history import ServerHistory, check_slot_position, reached_lsn
from odradek.connect.cdc.postgres.offsets import SLOT_LSN, is_from_debezium, lsn_text, resume_lsn
from odradek.connect.cdc.postgres.partitions import Partitions
from odradek.connect.cdc.postgres.pgoutput import Relation, read_message
from odradek.connect.cdc.postgres.prerequisites import check_prerequisites
from odradek.connect.cdc.postgres.publication import Definition, Publication
from odradek.connect.cdc.postgres.removal import removal_statements, remove_objects
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.rewrites import Rewrites
from odradek.connect.cdc.postgres.settings import IGNORED, UNSUPPORTED, ChangesSettings
from odradek.connect.cdc.postgres.slot_status import slot_status
from odradek.connect.cdc.postgres.snapshot import is_in_snapshot, snapshot_batches
from odradek.connect.cdc.postgres.stored_positions import StoredPositions
from odradek.connect.cdc.postgres.tables import CapturedTable, Tables
from odradek.connect.cdc.postgres.wal_records import WalRecords
from odradek.connect.data.database_table import Table
from odradek.connect.data.debezium_types import UNAVAILABLE_VALUE
from odradek.connect.data.record import ConnectRecord
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SourceOffset, SourcePartition
from odradek.connect.plugin.errors import ConnectError, PositionLost, RetriableError
from odradek.connect.plugin.prerequisites import Prerequisites
from odradek.services.cluster_role import has_standby_or_backup

if TYPE_CHECKING:
    from odradek.connect.cdc.postgres.wal_stream import WalStream

log = logging.getLogger("odradek.connect")

T = TypeVar("T")

# A poll returns after this time, or with this much WAL data, even in the middle of a transaction.
POLL_S_MAX: Final = 0.5
POLL_BYTES_MAX: Final = 8 << 20
# With `table.catalog`, a poll that has drained the stream lets the next changes gather this long. A poll costs as much as ten transactions.
GATHER_S: Final = 0.02
# Each query of the cluster's standby status wakes the worker's thread.
STANDBY_CHECK_S: Final = 1.0
# A repair runs between polls.
REPAIR_POLL_S: Final = 0.002
# Listing the tables is costly, so it is done with only one in this many checks of the publication.
CHECKS_PER_TABLE_LISTING: Final = 6
CHECKS_PER_SLOT_ADVANCE: Final = 6
# Fields of every offset. The epoch counts the snapshots that followed a gap; positions of different epochs cannot be compared.
_EPOCH: Final = "epoch"
_PUBLICATION: Final = "publication"
_EXTENSION_TYPES: Final = "extension_types"
# Only in the offsets of a connector for which `interval.handling.mode=auto` has selected strings.
_INTERVALS: Final = "intervals"
# The catalog at the last check. An offset omits a field that is empty, or longer than the limit.
_PARTITIONS: Final = "partitions"
_TOAST_TABLES: Final = "toast_tables"
CATALOG_FIELD_BYTES_MAX: Final = 64 << 10


@final
class PostgresChanges(CdcSource[ChangesSettings]):
    """Runs one task, because the WAL has a single order."""

    aliases = ("io.debezium.connector.postgresql.PostgresConnector",)
    ignored_settings: ClassVar[Mapping[str, str]] = IGNORED
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = UNSUPPORTED
    supports_exactly_once = True
    capture: PostgresCapture

    @staticmethod
    def is_from_debezium(offset: Mapping[str, Any]) -> bool:
        return is_from_debezium(offset)

    @classmethod
    def format_fields(cls, offset: SourceOffset) -> dict[str, str]:
        types = offset.get(_EXTENSION_TYPES) or ("debezium" if is_from_debezium(offset) else "text")
        intervals = {_INTERVALS: str(offset[_INTERVALS])} if _INTERVALS in offset else {}
        return super().format_fields(offset) | {_EXTENSION_TYPES: types} | intervals

    async def resolve_format(self, partition: SourcePartition, offset: SourceOffset) -> None:
        """Also replace `extension.types=auto` and `interval.handling.mode=auto`."""
        stored, is_legacy = await self.stored_format(partition, offset), self.settings.record_format.lower() == "legacy"
        self._interval_marker = {_INTERVALS: "string"} if _INTERVALS in stored else {}
        if self.settings.interval_handling_mode.lower() == "auto":
            if not stored and not is_legacy:
                self._interval_marker = {_INTERVALS: "string"}
            self.settings = replace(self.settings, interval_handling_mode=self._interval_marker.get(_INTERVALS, "numeric"))
        if self.settings.extension_types.lower() == "auto":
            self.settings = replace(self.settings, extension_types=stored.get(_EXTENSION_TYPES, "text" if is_legacy else "debezium"))
        await super().resolve_format(partition, offset)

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

    @classmethod
    async def slot_status(cls, settings: ChangesSettings) -> JsonObject:
        """Query the slot and the publication. It blocks, so the worker calls it in a separate thread. Raises ConnectError."""
        return slot_status(settings)

    @classmethod
    async def check_prerequisites(cls, settings: ChangesSettings) -> Prerequisites:
        """It changes nothing. It blocks, so the worker calls it in a separate thread."""
        return check_prerequisites(settings)

    @classmethod
    async def check_creation(cls, settings: ChangesSettings) -> CreationCheck:
        return check_creation(settings)

    @classmethod
    async def remove_from_database(cls, settings: ChangesSettings) -> None:
        """Drop the slot, the publications and the triggers of a stopped connector. It blocks. Raises ConnectError."""
        remove_objects(settings)

    @classmethod
    def removal_statements(cls, config: Mapping[str, str]) -> list[str]:
        """The SQL with which a user can do the same. It needs no secret of the configuration."""
        slot = config.get("slot.name", ChangesSettings.slot_name)
        is_existing = config.get("publication.autocreate.mode", "").strip().lower() == "disabled"
        return removal_statements(slot, None if is_existing else config.get("publication.name", ChangesSettings.publication_name))

    async def open(self) -> None:
        """Create the publication and the slot if needed. Raises PositionLost if changes are missing."""
        try:
            from odradek.connect.cdc.postgres.wal_stream import WalStream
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
        self._publication = Publication(self.settings, self._tables.selection, self._replication)
        self.capture = PostgresCapture(self.settings, self._tables, self._replication, self._publication, self._in_thread)
        self._partitions = Partitions(self._replication)
        self._rewrites = Rewrites(self._replication)
        self._omitted_fields: set[str] = set()
        self._has_standby = False
        self._standby_check_due_s = 0.0
        self._stored = StoredPositions()
        chunks = PostgresChunks(self.settings, self._tables, self._replication)
        self._incremental = IncrementalSnapshot(self.settings, self._tables.selection, chunks)
        self._incremental.restore(stored)
        # The fields of every new offset.
        self._marks: dict[str, Any] = offset_marker(self.settings) | {
            _EXTENSION_TYPES: self.settings.extension_types.lower(),
            **self._interval_marker,
            _EPOCH: stored.get(_EPOCH, 0),
        }
        # The last offset that was returned, at which reading resumes after an error.
        self._emitted = stored
        self._idle_offset: SourceOffset | None = None
        self._mode = mode = self.settings.snapshot_mode.lower()
        self._needs_snapshot = mode == "always" or (mode in ("initial", "when_needed") and (not stored or is_in_snapshot(stored)))
        self._reached: SourceOffset = {} if mode == "always" else stored
        self._rows: Generator[list[ConnectRecord]] | None = None
        if self.confirm_offsets is not None:
            await self._in_thread(lambda: self._replication.lock)
            await self.confirm_offsets()
        await self._in_thread(self._prepare)
        self.capture.starts_with_snapshot = self._needs_snapshot and not self._reached
        notify(self.settings, INITIAL, "STARTED" if self._needs_snapshot else "SKIPPED")
        self._signal_topic = SignalTopic(self.settings, self._emitted)
        await self._signal_topic.open()

    def _prepare(self) -> None:
        settings, replication = self.settings, self._replication
        replication.check_slot()
        # The snapshot must use the topics that the changes will go to.
        self._tables.selection.prefers_root |= self._publication.is_via_root()
        captured = self._tables.captured(replication.connection)
        if settings.signal_table and not any(self._tables.selection.is_signal_table(one.table) for one in captured):
            log.warning(
                "the signal table does not exist",
                extra={
                    "table": settings.signal_data_collection,
                    "help": "create the table that signal.data.collection names; the name is case-sensitive",
                },
            )
        if settings.unavailable_value_placeholder != UNAVAILABLE_VALUE:
            log.warning(
                "sinks store a custom placeholder as data unless they have it too",
                extra={
                    "connector": self.context.connector,
                    "help": (
                        "set the same unavailable.value.placeholder on JDBC sinks, and "
                        "odradek.iceberg.unavailable.value.placeholder on topics with a keyed Iceberg table"
                    ),
                },
            )
        if self.is_dry_run:
            return
        replication.check_server()
        replication.check_failover()
        replication.drop_pending_slot()
        self._publication.prepare(captured, is_resuming=bool(self._emitted))
        self._publication.review(self._tables.captured(replication.connection))
        stored = self._emitted if HISTORY in self._emitted else {}
        resumed_slot = settings.slot_name if self._emitted and not self._needs_snapshot else None
        self._partitions.start(captured, str(stored.get(_PARTITIONS, "")), resumed_slot=resumed_slot)
        self._rewrites.start(str(stored.get(_TOAST_TABLES, "")))
        self._check_catalog(captured)
        if not self._emitted:
            has_slot = replication.has_slot()
            if has_slot:
                log.warning(
                    "the replication slot exists, but the connector has no offset",
                    extra={
                        "slot": settings.slot_name,
                        "help": (
                            "this is expected if you created the slot or reset the offsets; "
                            "if Kafka has lost them, deleted rows may remain downstream"
                        ),
                    },
                )
            self._start_at_slot(is_new=not has_slot)
        elif settings.slot_drop_on_stop and not self._can_recover and not replication.has_slot():
            log.warning("the replication slot was lost and is recreated", extra={"slot": settings.slot_name, "new_snapshot": False})
            self._start_at_slot(is_new=True)
        try:
            self._check_position(self._server_history())
        except Gap as gap:
            self._recover(gap)

    def _check_catalog(self, captured: Sequence[CapturedTable]) -> None:
        """Warn of changes that the WAL does not have. The marks are updated in place, because the open stream shares them."""
        if self.settings.topic_repair:
            return
        checks: dict[str, Partitions | Rewrites] = {_PARTITIONS: self._partitions, _TOAST_TABLES: self._rewrites}
        for name, checked in checks.items():
            checked.check(captured)
            state = checked.state
            if 0 < len(state) <= CATALOG_FIELD_BYTES_MAX:
                self._marks[name] = state
                continue
            self._marks.pop(name, None)
            if state and name not in self._omitted_fields:
                self._omitted_fields.add(name)
                log.warning(
                    "too many tables to detect their changes while the task is stopped",
                    extra={
                        "field": name,
                        "help": "such changes are reported only while the task runs; divide the tables among several connectors",
                    },
                )

    def _server_history(self) -> ServerHistory:
        with closing(self._stream_class(self.settings, self._replication.lock)) as stream:
            return stream.history()

    def _start_at_slot(self, *, is_new: bool, is_pending: bool = False) -> None:
        """Replace the position with that of the slot."""
        history = self._server_history()
        self._marks = self._marks | {HISTORY: history.name(history.timeline), _PUBLICATION: str(self._publication.definition())}
        if is_new:
            self._replication.create_slot(is_pending=is_pending)
        self._emitted = self._marks | {SLOT_LSN: self._replication.confirmed_lsn()} | self._incremental.offset

    def _check_position(self, history: ServerHistory) -> None:
        """Raises Gap unless the server can send all changes after the last offset. Each new connection may reach another server."""
        offset, replication, slot = self._emitted, self._replication, self.settings.slot_name
        if reached_lsn(offset) > (end_lsn := replication.wal_end()):
            cause = f"the stored offset {lsn_text(reached_lsn(offset))} is past the end of the WAL at {lsn_text(end_lsn)}"
            if replication.is_standby():
                raise ConnectionError(f"{cause}, and the server is still replaying")
            raise Gap(f"{cause}, so it comes from another server or from before a restore", is_overridable=False)
        if not replication.has_slot():
            cause = f"the replication slot {slot} is missing or invalidated, so the changes since the stored offset are lost"
            raise Gap(cause, is_overridable=False)
        history.check(offset)
        check_slot_position(offset, slot, replication.confirmed_lsn())
        definition = self._publication.definition()
        known = self._marks.get(_PUBLICATION) or (HISTORY in offset and offset.get(_PUBLICATION))
        if known and known != str(definition):
            self._publication.check_change(Definition.parse(known), definition, self._tables.captured(replication.connection))
        self._marks = self._marks | {HISTORY: history.name(history.timeline), _PUBLICATION: str(definition)}

    @property
    def _can_recover(self) -> bool:
        return self._mode in ("when_needed", "always") or self._needs_snapshot or self.settings.topic_repair

    def _recover(self, gap: Gap) -> None:
        """Start a new snapshot with a new slot, if `snapshot.mode` allows that. Raises PositionLost otherwise."""
        if not self._can_recover:
            raise gap.as_failure() from None
        if self.settings.slot_failover:
            # The server does not copy the failover property, so a pending slot cannot be used.
            raise PositionLost(
                f"{gap}. With slot.failover=true the slot cannot be replaced automatically: "
                "reset the connector's offsets to take a new snapshot"
            )
        fields = {"slot": self.settings.slot_name, "new_snapshot": True, "reason": str(gap)}
        log.warning("the replication slot was lost and is recreated", extra=fields)
        self._publication.prepare(self._tables.captured(self._replication.connection))
        # A repair reads the tables while streaming, unless the first snapshot is incomplete.
        self._needs_snapshot, self._reached = self._needs_snapshot or not self.settings.topic_repair, {}
        self.capture.news.note_gap()
        self.capture.visibility.streamed.clear()
        self._marks = self._marks | {_EPOCH: self._marks[_EPOCH] + 1}
        self._incremental.restore({})
        self._stored = StoredPositions()
        self._start_at_slot(is_new=True, is_pending=True)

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
        if (stream := self._stream) is None:
            return
        try:
            if stream.reports_flush:
                self._replication.await_confirmation(stream.confirmed_lsn)
        finally:
            self._close_stream()
        self._replication.await_release()
        if stream.confirmed_lsn and not stream.reports_flush:
            self._replication.advance_slot(stream.confirmed_lsn)

    def _close_stream(self) -> None:
        stream, self._stream, self.capture.stream = self._stream, None, None
        if stream is not None:
            stream.close()

    async def poll(self) -> Sequence[ConnectRecord]:
        """The snapshot's rows, and then changes. A dry run has no slot, so it reads no changes."""
        self._idle_offset, records = None, []
        self.capture.is_snapshotting = self._needs_snapshot
        try:
            if self._needs_snapshot:
                is_first = not self._reached
                records = await self._in_thread(self._snapshot_batch)
                # Until an offset is stored, a gap would look like a first start.
                self.requests_offset_flush = is_first or not self._needs_snapshot
                if is_first and not records and self.settings.snapshot_while_streaming:
                    self._idle_offset = self._emitted
                    return []
            if not records and not self.is_dry_run:
                self._incremental.add_topic_signals(await self._signal_topic.read())
                records, self._idle_offset = await self._in_thread(self._changes)
        except Gap as gap:
            await self._in_thread(partial(self._recover, gap))
        for record in records:
            record.source_partition = self._partition
        return records

    def idle_offsets(self) -> Sequence[tuple[SourcePartition, SourceOffset]]:
        """While only other tables change, the offset must advance, because the slot never passes it."""
        return () if self._idle_offset is None else [(self._partition, self._idle_offset)]

    async def on_stored(self, offsets: Sequence[tuple[SourcePartition, SourceOffset]]) -> None:
        """Advance the slot past the changes that are stored in Kafka."""
        if not offsets or offsets[-1][1].get(_EPOCH) != self._marks[_EPOCH]:
            return
        if self.standby_status is not None and time.monotonic() >= self._standby_check_due_s:
            self._has_standby = has_standby_or_backup(await self.standby_status())
            self._standby_check_due_s = time.monotonic() + STANDBY_CHECK_S
        lsn = resume_lsn(offsets[-1][1])
        if not self._advance_without_blocking(lsn):
            # The next offset catches up after an outage.
            with suppress(RetriableError):
                await self._in_thread(partial(self._advance, lsn))

    def _advance_without_blocking(self, lsn: int) -> bool:
        """Return False if it needs a thread. Only a pending slot takes queries, and a status update has no response."""
        if not self._lock.acquire(blocking=False):
            return False
        try:
            if self._replication.is_pending:
                return False
            self._advance(lsn)
            return True
        finally:
            self._lock.release()

    def _advance(self, lsn: int) -> None:
        if self._replication.is_pending:
            self._release_slot()
            self._replication.confirm_slot()
        self._stored.add(lsn, time.monotonic())
        self._confirm_stored()

    def _confirm_stored(self) -> None:
        # A confirmation would move the slot of a restored server past the transactions that reveal the restore.
        if self._stream is not None and self._wal.replay.has_ended:
            self._stream.confirm(self._stored.confirmable(time.monotonic(), has_standby=self._has_standby))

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

    def _snapshot_batch(self) -> list[ConnectRecord]:
        """The next rows; none when the snapshot is complete."""
        # An error ends the generator, so the remaining rows need a new one.
        batches, self._rows = self._rows, None
        if batches is None:
            if not self.is_dry_run:
                self._check_position(self._server_history())
            batches = snapshot_batches(
                self.settings, self._tables, self._replication, self._reached, self._marks, self._incremental.offset, self.capture
            )
        if rows := next(batches, []):
            self._reached = self._emitted = dict(rows[-1].source_offset or {})
        self._needs_snapshot = bool(rows) and is_in_snapshot(self._emitted)
        self._rows = batches if self._needs_snapshot else None
        return rows

    def _open_stream(self) -> WalStream:
        """Resume after the last record that was returned."""
        replication = self._replication
        self._was_standby = replication.is_standby()
        self._stream = stream = self._stream_class(self.settings, replication.lock)
        history = stream.history()
        self._check_position(history)
        confirmed_lsn = replication.confirmed_lsn()
        rows = CurrentRows(self._tables, replication, self.capture.visibility if self.settings.topic_repair else None)
        self.capture.large_values.on_connected(rows)
        self._incremental.restore(self._emitted)
        self._wal = WalRecords(
            self.settings,
            self._emitted,
            confirmed_lsn,
            self._marks,
            self._incremental,
            self._builder_of,
            rows,
            self.capture,
        )
        if replication.should_enable_failover():
            # A hosted service may not allow it. The slot then works as any other.
            with suppress(ConnectError):
                stream.enable_failover(replication.slot)
        stream.start(
            replication.slot, self._wal.replay.start_lsn, self._publication.streamed_names(Definition.parse(self._marks[_PUBLICATION]))
        )
        stream.reports_flush = not replication.accepts_any_standby()
        self._checks_since_confirmation, self._gathered_s = 0, 0.0
        stream.confirm(confirmed_lsn)  # an older offset must not move the slot back
        self.capture.stream = stream, self._wal
        self.capture.control.interrupt = stream.interrupt
        self.capture.timeline = history.timeline
        self.capture.connection_count += 1
        self._interval_s = (self.settings.status_update_interval_ms or ChangesSettings.status_update_interval_ms) / 1_000
        self._check_due_s, self._check_count, self._idle_offset_due_s = time.monotonic() + self._interval_s, 0, 0.0
        return stream

    def _check_stream(self, stream: WalStream) -> None:
        """Close the stream if the server has abandoned it, was promoted, or has another publication. The stream shows none of this."""
        replication = self._replication
        self._check_due_s, self._check_count = time.monotonic() + self._interval_s, self._check_count + 1
        stream.reports_flush = not replication.accepts_any_standby()
        self._confirm_stored()
        if not stream.reports_flush and stream.confirmed_lsn > replication.confirmed_lsn():
            self._checks_since_confirmation += 1
        # With a catalog, each check of the tables does this.
        if not self.settings.table_catalog:
            self._publication.withdraw_harmful()
        if self._check_count % CHECKS_PER_TABLE_LISTING == 0 and not self.settings.table_catalog:
            captured = self._tables.captured(replication.connection)
            self._publication.complete(captured)
            self._publication.review(self._tables.captured(replication.connection))
            self._check_catalog(captured)
        is_unchanged = str(self._publication.definition()) == self._marks[_PUBLICATION] and replication.is_standby() == self._was_standby
        if not (is_unchanged and replication.is_slot_active()):
            self._release_slot()

    def _is_slot_advance_due(self) -> bool:
        """A stream that reports no flush position must end for the slot to move. The server would send a partial transaction again."""
        return self._checks_since_confirmation >= CHECKS_PER_SLOT_ADVANCE and not self._wal.is_in_transaction

    def _builder_of(self, relation: Relation, transaction_id: int) -> TableRecords | None:
        connection = self._replication.connection
        try:
            layout = self._tables.streaming_layout(connection, relation, transaction_id)
            return None if layout is None else self._tables.records(connection, layout)
        except ConnectError as error:
            self.capture.on_undecodable(Table(relation.id, relation.schema, relation.name), error)
            return None

    def _is_awaited(self) -> bool:
        """Whether a barrier waits for this poll to return. A keepalive can pass its position without any message."""
        control = self.capture.control
        control.locate_barrier()
        return control.is_woken if control.barrier is None else self.capture.has_passed(control.barrier)

    def _changes(self) -> tuple[list[ConnectRecord], SourceOffset | None]:
        """The next records, or else perhaps a new offset. It waits for the first record, and for the rest of a transaction."""
        if self._stream is not None and time.monotonic() >= self._check_due_s:
            self._check_stream(self._stream)
        if self._stream is not None and self._is_slot_advance_due():
            self._release_slot()
        if self.capture.must_reconnect:
            self.capture.must_reconnect = False
            self._release_slot()
        stream = self._stream or self._open_stream()
        self._incremental.read_chunk()
        records: list[ConnectRecord] = []
        wal, size, count_max = self._wal, 0, self.settings.max_batch_size
        idle_s, end_s = min(self.settings.poll_interval_ms / 1_000, POLL_S_MAX), time.monotonic() + POLL_S_MAX
        control = self.capture.control
        if control.is_hurried:
            idle_s = min(idle_s, REPAIR_POLL_S)
        elif self.settings.table_catalog:
            stream.pause(self._gathered_s - time.monotonic(), lambda: control.is_woken)
        control.locate_barrier()
        while len(records) < count_max and size < POLL_BYTES_MAX and time.monotonic() < end_s:
            if wal.is_in_transaction:
                found = stream.read(POLL_S_MAX)
            elif records:
                found = stream.read(0)
            else:
                found = stream.read(idle_s, self._is_awaited)
            if found is None:
                self._gathered_s = time.monotonic() + GATHER_S if records else 0.0
                break
            lsn, data = found
            count = len(records)
            if (message := read_message(data)) is not None:
                wal.add(lsn, message, records)
            if len(records) > count:
                size += len(data)
            if not wal.is_in_transaction and (self.capture.is_awaited_passed or self._is_slot_advance_due()):
                break
        if records:
            self._emitted = dict(records[-1].source_offset or {})
        elif time.monotonic() >= self._idle_offset_due_s and (offset := wal.idle_offset(stream.sent_lsn)) and offset != self._emitted:
            self.requests_offset_flush |= SLOT_LSN in self._emitted or HISTORY not in self._emitted
            self._emitted, self._idle_offset_due_s = offset, time.monotonic() + self._interval_s
            return records, offset
        return records, None
