"""Turns the messages of one replication connection into records with offsets.

The server sends a transaction again from its start, so the events up to the offset are counted but not returned.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from typing import Any, Final, final

from odradek.connect.cdc.common.envelope import UNCHANGED, UnconvertibleValue
from odradek.connect.cdc.common.gaps import HISTORY
from odradek.connect.cdc.common.incremental import IncrementalSnapshot
from odradek.connect.cdc.common.transactions import Transaction
from odradek.connect.cdc.postgres.capture import PostgresCapture
from odradek.connect.cdc.postgres.current_rows import CurrentRows
from odradek.connect.cdc.postgres.envelope import TableRecords
from odradek.connect.cdc.postgres.history import Replay
from odradek.connect.cdc.postgres.offsets import Position, resume_lsn, transaction_offset
from odradek.connect.cdc.postgres.pgoutput import Begin, Change, Commit, Message, Origin, Relation, Truncate, Values
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.shared_keys import SharedKeys
from odradek.connect.data.database_table import Table
from odradek.connect.data.losses import Loss, count_loss, counting_losses, warn_of_skipped_truncate
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.connector import SourceOffset

log = logging.getLogger("odradek.connect")

_TRANSACTION_IDS: Final = 1 << 32


@final
class WalRecords:
    """`end_lsn` is the end of the last complete transaction."""

    def __init__(
        self,
        settings: ChangesSettings,
        offset: SourceOffset,
        confirmed_lsn: int,
        marks: SourceOffset,
        incremental: IncrementalSnapshot,
        builder_of: Callable[[Relation, int], TableRecords | None],
        current_rows: CurrentRows,
        capture: PostgresCapture,
    ) -> None:
        """`builder_of` takes a table and the ID of the current transaction, and returns None if the table is not captured.

        `confirmed_lsn` is the slot's position, and `marks` are added to every offset.
        """
        self._marks, self._current_rows, self._capture = marks, current_rows, capture
        self._reselects = settings.unavailable_value_mode.lower() == "reselect" or settings.topic_repair
        self.replay, self._is_replaying = Replay(offset, confirmed_lsn), False
        self._settings, self._incremental, self._builder_of = settings, incremental, builder_of
        self._passed = Position.of(offset)
        # Several records can share the LSN in Debezium's offset, so only those before it are known to be delivered.
        is_at_row = offset.get("messageType") in ("INSERT", "UPDATE", "DELETE")
        self._debezium_lsns = {offset.get("txId"): int(offset.get("lsn_proc") or 0)} if is_at_row else {}
        self.end_lsn, self.is_in_transaction = max(resume_lsn(offset), confirmed_lsn), False
        self.previous_lsn = resume_lsn(offset) if self._passed.commit_lsn and offset.get("ts_usec") != 0 else 0
        self._builders: dict[int, TableRecords | None] = {}
        # The tables whose withheld changes are checked again, each with the first transaction ID for that.
        self._rechecks: dict[int, tuple[Relation, int]] = {}
        self._unreported: set[int] = set()
        # The builders and names of the tables whose next insert or update needs no special case, unless its row does.
        self._routine: dict[int, tuple[TableRecords, str]] = {}
        self._allows_routine = not (settings.signal_data_collection or is_at_row or {"c", "u"}.intersection(settings.skipped_operations))
        # Those that were described since the last change.
        self._last_relations: list[int] = []
        # Until a transaction arrives, idle offsets name the last one of the stored offset, or else the start of this stream.
        self._start(Begin(self.end_lsn, 0, 0))
        if HISTORY in offset and self._passed.commit_lsn:
            self._start(Begin(self._passed.commit_lsn, offset.get("ts_usec", 0), offset.get("txId", 0)))
            self._event, self._truncation = self._passed[1:]
        self._idle_from_lsn = max(
            self._passed.commit_lsn + bool(self._passed.event or self._passed.truncation), int(offset.get("lsn_proc") or 0)
        )
        self._metadata: Transaction | None = None

    def _start(self, begin: Begin) -> None:
        self._begin, self._event, self._truncation = begin, 0, 0
        self._offset = transaction_offset(self._settings, begin, self.end_lsn, self._marks)
        self._shared_keys: SharedKeys | None = None
        self._delivered_lsn = self._debezium_lsns.pop(begin.transaction_id, 0)
        self._origin: Origin | None = None

    def add(self, lsn: int, message: Message, batch: list[ConnectRecord]) -> None:
        """Append the message's records to the batch. Raises ConnectError if a value cannot be converted, or Gap."""
        if type(message) is Change and self._add_routine(lsn, message, batch):
            return
        match message:
            case Begin() if self.replay.is_delivered(message):
                self._is_replaying = self.is_in_transaction = True
            case Begin():
                self._open_transaction(lsn, message)
            case Commit() if self._is_replaying:
                self._is_replaying = self.is_in_transaction = False
            case Commit():
                self._commit(message.end_lsn, batch)
            case Change() | Truncate() if self._is_replaying:
                pass
            case Change() if self._settings.table_catalog:
                self._add_described_change(lsn, message, batch)
            case Change():
                self._add_event(lsn, self._with_computed(message), batch)
            case Truncate():
                self._add_event(lsn, message, batch)
            case Relation():
                self._routine.clear()
                self._capture.on_relation(Table(message.id, message.schema, message.name), self._begin.transaction_id)
                self._current_rows.forget_tables()
                self._shared_keys = self._shared_keys if self._has_same_columns(message) else None
                self._describe(message)
                self._unreported.add(message.id)
                self._last_relations = [*self._last_relations[-1:], message.id]
            case Origin():
                self._origin = message

    def _describe(self, relation: Relation) -> None:
        table = self._builders[relation.id] = self._builder_of(relation, self._begin.transaction_id)
        self._rechecks.pop(relation.id, None)
        if table is not None and table.layout.recheck_id is not None:
            self._rechecks[relation.id] = relation, table.layout.recheck_id

    def _recheck(self, relation: Relation, first_id: int) -> None:
        """The server does not describe a table again just because its transactions are now newer than its migration."""
        if (self._begin.transaction_id - first_id) % _TRANSACTION_IDS < _TRANSACTION_IDS // 2:
            self._describe(relation)

    def _open_transaction(self, lsn: int, begin: Begin) -> None:
        self._start(begin)
        self._capture.visibility.streamed.append(begin.transaction_id)
        self.is_in_transaction = True
        if self._settings.provide_transaction_metadata:
            self._metadata = Transaction(self._settings, self._id_at(lsn), begin.time_us // 1_000)

    def _add_routine(self, lsn: int, change: Change, batch: list[ConnectRecord]) -> bool:
        """A shortcut for `_add_event`. It has no effect if it returns false."""
        routine, row = self._routine.get(change.relation_id), change.after
        if routine is None or row is None or change.before is not None or UNCHANGED in row or self._capture.window is not None:
            return False
        (table, name), begin, metadata = routine, self._begin, self._metadata
        if None in row and table.accepting(row) is not table:
            return False
        source = table.source(begin.time_us, begin.transaction_id, lsn, self.previous_lsn, self._origin)
        try:
            record = table.record(change.operation, None, row, source, time.time_ns() // 1_000_000)
        except UnconvertibleValue:
            return False
        if metadata is not None:
            if not metadata.event_count:
                batch.append(metadata.begin())
                batch[-1].source_offset = self._offset_at(self._event, self._truncation)
            metadata.number(name, record, f"{begin.transaction_id}:{lsn}")
        self._event, self._truncation = self._event + 1, 0
        record.source_offset = self._offset_at(self._event, 0)
        batch.append(record)
        return True

    def _note_routine(self, relation_id: int) -> None:
        """Call it after a change that was not delivered before, because no later one was."""
        table = self._builders.get(relation_id)
        if table is not None and table.key_schema is not None and not (table.layout.computed or table.exposure or table.has_deferrable_key):
            self._routine[relation_id] = table, str(table.table)

    def _add_described_change(self, lsn: int, change: Change, batch: list[ConnectRecord]) -> None:
        """With `table.catalog`, check the table of a change first."""
        if change.relation_id in self._rechecks:
            self._recheck(*self._rechecks[change.relation_id])
        described, self._last_relations = self._last_relations, []
        table = self._builders.get(change.relation_id)
        # The server describes a partition after the table under whose name it sends the change.
        if table is not None and described[:-1] == [change.relation_id] and described[-1] != change.relation_id:
            partition = self._builders[described[-1]]
            if partition is None or partition.table != table.table:
                self._capture.needs_repair(table.table, "a partition with changes was detached or dropped")
        self._add_event(lsn, self._with_computed(change), batch)

    def _with_computed(self, change: Change) -> Change:
        table = self._builders.get(change.relation_id)
        if table is None or not table.layout.computed:
            return change
        try:
            return self._with_generated(table, change)
        except UnconvertibleValue as error:
            self._capture.on_unconvertible(table, error)
            # No table has this ID, so the change is counted and skipped.
            return Change(change.operation, 0, None, None, change.is_partial)

    def _with_generated(self, table: TableRecords, change: Change) -> Change:
        before, after = change.before, change.after
        if before is not None and change.is_partial and not table.has_row_keys:
            before = (*before, *(None for _ in table.layout.computed))
        elif before is not None:
            before = self._current_rows.with_generated(table, before)
        if after is not None:
            after = self._current_rows.with_generated(table, after)
        return Change(change.operation, change.relation_id, before, after, change.is_partial)

    def _has_same_columns(self, relation: Relation) -> bool:
        """The server checks deferred constraints before it alters a table."""
        known = self._builders.get(relation.id)
        return known is None or not known.has_deferrable_key or list(known.positions) == [one.name for one in relation.columns]

    def idle_offset(self, sent_lsn: int) -> dict[str, Any] | None:
        """The offset after everything that was read, given the position of the last keepalive. None if there is none yet. Raises Gap."""
        if self.is_in_transaction or not self.replay.is_complete(sent_lsn) or max(sent_lsn, self.end_lsn) < self._idle_from_lsn:
            return None
        self.end_lsn = max(self.end_lsn, sent_lsn)
        self._offset = transaction_offset(self._settings, self._begin, self.end_lsn, self._marks)
        return self._offset_at(self._event, self._truncation) | self._incremental.offset

    def _id_at(self, lsn: int) -> str:
        return f"{self._begin.transaction_id}:{lsn}"

    def _commit(self, end_lsn: int, batch: list[ConnectRecord]) -> None:
        self.end_lsn, self.previous_lsn, self.is_in_transaction = end_lsn, end_lsn, False
        if self._metadata is not None and self._begin.commit_lsn >= self._passed.commit_lsn:
            boundaries = self._metadata.end(self._id_at(end_lsn))
            for record in boundaries[:-1]:
                record.source_offset = self._offset_at(self._event, self._truncation) | self._incremental.offset
            batch += boundaries
        self._offset = transaction_offset(self._settings, self._begin, end_lsn, self._marks)
        if batch:
            batch[-1].source_offset = self._offset_at(self._event, self._truncation) | self._incremental.offset

    def _offset_at(self, event: int, truncation: int) -> dict[str, Any]:
        offset = self._offset.copy()
        offset["event"] = event
        if truncation:
            offset["truncation"] = truncation
        return offset

    def _add_event(self, lsn: int, event: Change | Truncate, batch: list[ConnectRecord]) -> None:
        previous = self._event, self._truncation
        self._event, self._truncation = (self._event + 1, 0) if type(event) is Change else (self._event, self._truncation + 1)
        if (self._begin.commit_lsn, self._event, self._truncation) <= self._passed or lsn < self._delivered_lsn:
            table = self._builders.get(event.relation_id) if isinstance(event, Change) else None
            if self._metadata is not None or (table is not None and table.has_deferrable_key):
                with counting_losses(None):
                    self._records(lsn, event)
            return
        offset = self._offset_at(self._event, self._truncation)
        if self._capture.window is not None or type(event) is not Change or event.relation_id in self._unreported:
            self._report(event)
        if self._settings.signal_data_collection:
            for row in self._incremental_rows(lsn, event):
                row.source_offset = {**self._offset_at(*previous), **(row.source_offset or {})}
                batch.append(row)
            offset |= self._incremental.offset
        if records := self._records(lsn, event):
            # Only an event's last record moves the offset past it. A crash must not skip the records that follow a delete.
            for record in records[:-1]:
                record.source_offset = self._offset_at(*previous) | self._incremental.offset
            records[-1].source_offset = offset
            batch += records
        if self._allows_routine and type(event) is Change:
            self._note_routine(event.relation_id)

    def _report(self, event: Change | Truncate) -> None:
        """Pass an event that has not been delivered before to the repairs."""
        if isinstance(event, Truncate):
            for relation_id in event.relation_ids:
                if (truncated := self._builders.get(relation_id)) is None:
                    continue
                self._capture.needs_repair(truncated.table, "it was truncated")
                if truncated.key_columns and self._skips_truncate(truncated, relation_id):
                    self._capture.news.note_skipped_truncate(truncated.table)
                elif truncated.key_columns:
                    self._capture.news.note_truncate_event(truncated.table)
            return
        if (table := self._builders.get(event.relation_id)) is not None:
            self._capture.on_change(table, event.operation, event.before, event.after)
            if event.relation_id in self._unreported:
                self._capture.news.note_version(table)
        self._unreported.discard(event.relation_id)

    def _completed(self, table: TableRecords, row: Values) -> Values:
        """The row with its unchanged TOASTed values. Readers of a repaired topic get no placeholder for a value that is gone."""
        row = self._current_rows.completed(table, row)
        if self._settings.topic_repair and table.key_columns and table.lacks_values(row):
            table.is_superseded = self._current_rows.may_read(table)
            if self._current_rows.has_failed(table) or not table.is_superseded:
                self._capture.needs_repair(table.table, "a large value could not be read")
        return row

    def _source(self, table: TableRecords, lsn: int) -> dict[str, Any]:
        return table.source(self._begin.time_us, self._begin.transaction_id, lsn, self.previous_lsn, self._origin)

    def _incremental_rows(self, lsn: int, event: Change | Truncate) -> list[ConnectRecord]:
        """Pass an event to the incremental snapshot, which returns its chunk at a watermark."""
        if isinstance(event, Truncate):
            for truncated in filter(None, map(self._builders.get, event.relation_ids)):
                self._incremental.on_altered(truncated.table)
        elif (table := self._builders.get(event.relation_id)) is not None:
            return self._incremental.on_change(table, event.operation, event.before, event.after, self._source(table, lsn))
        return []

    def _records(self, lsn: int, event: Change | Truncate) -> list[ConnectRecord]:
        now_ms = time.time_ns() // 1_000_000
        if isinstance(event, Truncate):
            return self._truncations(lsn, event, now_ms)
        table = self._builders.get(event.relation_id)
        if table is None or (not table.key_columns and self._capture.withholds(table)):
            return []
        try:
            return self._change_records(lsn, event, table, now_ms)
        except UnconvertibleValue as error:
            self._capture.on_unconvertible(table, error)
            return []

    def _change_records(self, lsn: int, event: Change, table: TableRecords, now_ms: int) -> list[ConnectRecord]:
        operation, relation_id, before, after, is_partial = event.operation, event.relation_id, event.before, event.after, event.is_partial
        if is_partial and before is not None and table.lacks_key(before):
            if operation == "u":
                before = None  # its null key would look like a key change
            else:
                count_loss(Loss.DELETE)
                log.warning(
                    "a delete has no record key",
                    extra={
                        "table": str(table.table),
                        "help": "consumers cannot apply it; set REPLICA IDENTITY FULL, so that deletes have all key columns",
                    },
                )
                self._capture.needs_repair(table.table, "a delete had no record key")
                table = table.without_key_defaults
        for row in (after, None if is_partial else before):
            if row is not None and None in row:
                table = self._builders[relation_id] = table.accepting(row)
        lacks_values = after is not None and UNCHANGED in after and table.lacks_values(after)
        if lacks_values and after is not None and self._reselects and not table.defers_large_values:
            after = self._completed(table, after)
        records = table.change(operation, before, after, self._source(table, lsn), now_ms)
        if lacks_values and after is not None and records and table.defers_large_values:
            self._capture.large_values.add(table, after, records)
        if is_partial and before is not None and records:
            table.fill_required(records[0].value["before"])
        if table.has_deferrable_key and not is_partial:
            self._shared_keys = self._shared_keys or SharedKeys(self._current_rows.find)
            if (remaining := self._shared_keys.apply(table, before, after)) is not None and records:
                records.append(table.accepting(remaining).record("c", None, remaining, self._source(table, lsn), now_ms))
        return records if self._metadata is None else self._metadata.add(table.table, records, self._id_at(lsn))

    def _skips_truncate(self, table: TableRecords, relation_id: int) -> bool:
        """Truncating a partition does not empty the table whose topic receives its rows."""
        return "t" in self._settings.skipped_operations or table.table.id != relation_id

    def _truncations(self, lsn: int, event: Truncate, now_ms: int) -> list[ConnectRecord]:
        records = []
        for relation_id in event.relation_ids:
            if (table := self._builders.get(relation_id)) is None or self._capture.repairs_truncate(table):
                continue
            if self._skips_truncate(table, relation_id):
                warn_of_skipped_truncate(table.table)
            else:
                made = [table.record("t", None, None, self._source(table, lsn), now_ms)]
                records += made if self._metadata is None else self._metadata.add(table.table, made, self._id_at(lsn))
        return records
