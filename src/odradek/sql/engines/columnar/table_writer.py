"""Applies the records of a Debezium table to a snapshot, which gives the next snapshot."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from typing import Final, final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.changes.versions import Versions
from odradek.client import ConsumerRecord
from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.adhoc.raw_records import consumer_records
from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.adhoc.topics import location
from odradek.sql.engines.adhoc.unreadable_records import UnreadableRecords
from odradek.sql.engines.columnar.arrays import arrow_of, concatenated, flags_of, numbers_of
from odradek.sql.engines.columnar.block_rows import KEY, SortedKeys
from odradek.sql.engines.columnar.blocks import TIMESTAMP, Block, Store, key_order, latest_of_each_key, new_blocks
from odradek.sql.engines.columnar.bulk_events import BulkEvents
from odradek.sql.engines.columnar.column_copy import UnstorableValue
from odradek.sql.engines.columnar.index_upkeep import IndexUpkeep
from odradek.sql.engines.columnar.merging import merged
from odradek.sql.engines.columnar.table_index import TableIndex, indexed_rows
from odradek.sql.engines.columnar.table_layout import CHANGE_TYPES, OFFSET, PARTITION, POSITION, TAG
from odradek.sql.engines.columnar.table_snapshot import Progress, TableSnapshot
from odradek.sql.engines.views.indexes import IndexColumns
from odradek.sql.errors import FormatError, SqlError
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.rows.change_rows import ChangeRows, UnfitValue
from odradek.sql.language.rows.source_rows import source_columns
from odradek.sql.language.types.sql_types import Row

# Each commit searches the blocks that may have its keys, so a load in random key order needs large ones.
PENDING_BYTES_MAX: Final = 32 << 20


@final
class TableWriter:
    """The methods raise SqlError, and the errors of a registry that is unavailable.

    After an error, `commit` still applies the records before the failed one. If storing them has failed, they are discarded.
    Without `indexes`, the snapshots have no secondary index.
    """

    def __init__(
        self, snapshot: TableSnapshot, store: Store, formats: Formats, partition_count: int, indexes: IndexUpkeep | None = None
    ) -> None:
        self.snapshot = snapshot
        self._upkeep = indexes
        # By partition, the number of records in the commits.
        self.record_counts: Counter[int] = Counter()
        self._layout = layout = snapshot.layout
        self._store = store
        # With several partitions, an older change can be read after a newer one, so deletes must be kept too.
        self._compares_stamps = partition_count > 1
        self._errors = errors = list[UnfitValue]()
        self._reader = ChangeRows(layout.source, formats, layout.names, lambda _, error: errors.append(error))
        self._bulk = BulkEvents(layout, formats, self._reader.events)
        columns = source_columns(layout.source)
        self._pick = picker(list(map(columns.index, layout.columns)))
        self._nulls = (None,) * len(columns)
        self.restart(snapshot)

    def restart(self, snapshot: TableSnapshot) -> None:
        """Discard what is pending, and continue from a snapshot with the same layout."""
        self.snapshot = snapshot if self._upkeep is None else self._upkeep.attach(snapshot)
        progress, events = snapshot.progress, self._reader.events
        events.versions = Versions(progress.versions)
        events.next_offsets = dict(progress.record_ends)
        events.positions = dict(progress.positions)
        self.offsets = dict(progress.offsets)
        self._tag_numbers = {tag: number for number, tag in enumerate(progress.tags)}
        self._reasons = dict(progress.reasons)
        self._reason_columns = dict(progress.reason_columns)
        self._unreadable_from = progress.unreadable_from
        self._last_event = progress.last_event
        # They all come from one partition.
        self._pending: list[pa.RecordBatch] = []
        self._partition = 0
        self._pending_bytes = 0
        self._pending_count = 0

    def apply(self, records: Iterable[ConsumerRecord], unreadable: UnreadableRecords) -> None:
        """Apply records one by one."""
        for partition, run in groupby(records, attrgetter("partition")):
            self._prepare(partition)
            changes: list[Row] = []
            try:
                for record in run:
                    self._read(record, unreadable, changes)
            finally:
                self._add_rows(changes)

    def apply_raw(self, partition: int, records: pa.RecordBatch, unreadable: UnreadableRecords) -> None:
        """Apply records with `RAW_SCHEMA`, in bulk where they allow it."""
        topic = self._layout.source.topic
        parts = self._bulk.runs(records)
        while parts:
            part = parts.popleft()
            self._prepare(partition)
            deferred_keys = unreadable.deferred_keys
            replaces_unreadable = deferred_keys and pc.is_in(part["key"], pa.array(deferred_keys, pa.binary())).true_count
            changes = None if replaces_unreadable else self._bulk.decode(part, self._tag_number)
            if changes is None:
                smaller = self._bulk.divide(part)
                parts.extendleft(reversed(smaller))
                if not smaller:
                    self.apply(consumer_records(topic, part), unreadable)
                continue
            self._add(changes)
            self._pending_count += len(part)
            self.offsets[partition] = int(numbers_of(changes.column(OFFSET))[-1]) + 1
            events = np.flatnonzero(flags_of(part["value"].is_valid()))
            self._note_event(consumer_records(topic, part.slice(events[-1], 1))[0])

    def _prepare(self, partition: int) -> None:
        if self._pending_count and (partition != self._partition or self._pending_bytes >= PENDING_BYTES_MAX):
            self.commit()
        self._partition = partition

    def _read(self, record: ConsumerRecord, unreadable: UnreadableRecords, changes: list[Row]) -> None:
        self._errors.clear()
        try:
            key, row, stamp, tag = self._reader.read(record)
        except FormatError as error:
            if unreadable.add(record, error.message):
                self._unreadable_from = self._unreadable_from or dict(self.offsets)
        else:
            unreadable.replace(record)
            values = row or (self._nulls if isinstance(key, bytes) else key + self._nulls)
            changes.append((self._layout.stored_key(key), *stamp, self._tag_number(tag), row is not None, *self._pick(values)))
            if self._errors and tag not in self._reasons:
                self._reasons[tag] = [f"{location(record)}: {error.message}" for error in self._errors]
                self._reason_columns[tag] = [error.column_name for error in self._errors]
        self.offsets[record.partition] = record.offset + 1
        self._pending_count += 1
        if record.value is not None:
            self._note_event(record)

    def _note_event(self, record: ConsumerRecord) -> None:
        self._last_event = record.partition, record.offset, record.timestamp_ms, record.key, record.value

    def _tag_number(self, tag: str) -> int:
        return self._tag_numbers.setdefault(tag, len(self._tag_numbers))

    def _add_rows(self, changes: Sequence[Row]) -> None:
        if not changes:
            return
        columns = zip(*changes, strict=True)
        try:
            arrays = [pa.array(next(columns), arrow_type) for arrow_type in CHANGE_TYPES.values()]
            arrays += [storage.array(next(columns)) for storage in self._layout.storages.values()]
        except BaseException as error:
            self.restart(self.snapshot)
            if isinstance(error, SqlError):
                raise UnstorableValue(error.message, hint=error.hint) from error
            raise
        self._add(pa.RecordBatch.from_arrays(arrays, schema=self._layout.schema))

    def _add(self, changes: pa.RecordBatch) -> None:
        self._pending.append(changes)
        self._pending_bytes += changes.nbytes

    @property
    def has_index_changes(self) -> bool:
        """Whether `commit` would adopt or drop an index, even without any record."""
        return self._upkeep is not None and self._upkeep.has_changes(self.snapshot)

    def commit(self) -> TableSnapshot:
        if not self._pending_count and self.offsets == self.snapshot.offsets and not self.has_index_changes:
            return self.snapshot
        try:
            blocks, indexes = list(self.snapshot.blocks), self.snapshot.indexes
            tag_counts = np.array([self.snapshot.progress.tags.get(tag, 0) for tag in self._tag_numbers])
            if self._pending:
                blocks, indexes = self._with_pending(blocks, tag_counts)
                blocks = merged(blocks, self._live_rows, self._store)
            progress = self._progress(tag_counts)
            indexes = {} if self._upkeep is None else self._upkeep.settled(indexes, self._layout, blocks)
            self.snapshot = TableSnapshot(self._layout, blocks, progress, indexes, self._upkeep)
            self.record_counts[self._partition] += self._pending_count
        finally:
            self.restart(self.snapshot)
        return self.snapshot

    def _with_pending(self, blocks: list[Block], tag_counts: Numbers) -> tuple[list[Block], Mapping[IndexColumns, TableIndex]]:
        """This updates `tag_counts`."""
        changes = concatenated(self._pending)
        self._pending = []
        latest = latest_of_each_key(changes)
        keys = SortedKeys(changes.column(KEY).take(arrow_of(latest)))
        tags = numbers_of(changes.column(TAG), np.int32)[latest]
        is_kept = (tags != 0) | self._compares_stamps
        replaced: list[tuple[pa.RecordBatch, Numbers]] = []
        for number, block in enumerate(blocks):
            found = block.find(keys)
            if found is None:
                continue
            positions, rows = found
            known = block.read()
            if self._compares_stamps:
                is_newer = _supersedes(changes, latest[positions], known, rows)
                is_kept[positions] = is_newer
                rows = rows[is_newer]
            tag_counts -= np.bincount(numbers_of(known.column(TAG), np.int32)[rows], minlength=len(tag_counts))
            blocks[number] = block.without(rows)
            replaced.append((known, rows))
        tag_counts += np.bincount(tags[is_kept], minlength=len(tag_counts))
        blocks = [*(block for block in blocks if block.live_count), *new_blocks(changes, latest[is_kept], 0, self._store)]
        return blocks, self._updated_indexes(replaced, changes, latest[is_kept])

    def _updated_indexes(
        self, replaced: Sequence[tuple[pa.RecordBatch, Numbers]], changes: pa.RecordBatch, kept_rows: Numbers
    ) -> Mapping[IndexColumns, TableIndex]:
        if self._upkeep is None or not self.snapshot.indexes:
            return {}
        names = sorted({name for index in self.snapshot.indexes.values() for name in index.names})
        added = indexed_rows(self._layout, names, changes, kept_rows)
        removed = concatenated([indexed_rows(self._layout, names, batch, rows) for batch, rows in replaced] or [added.slice(0, 0)])
        if len(removed) > 1:
            removed = removed.take(arrow_of(key_order(removed)))
        return self._upkeep.updated(self.snapshot, removed, added)

    def _live_rows(self, block: Block) -> pa.RecordBatch:
        return block.only_live(self._layout.select(block.read(), self._layout.schema.names))

    def _progress(self, tag_counts: Numbers) -> Progress:
        events, before = self._reader.events, self.snapshot.progress
        tags = dict(zip(self._tag_numbers, tag_counts.tolist(), strict=True)) | {"": 0}
        fields = {name.upper() for period in events.versions.periods.values() for name in period.version.by_name}
        return Progress(
            offsets=self.offsets,
            record_ends=events.next_offsets,
            positions=events.positions,
            versions=events.versions.text,
            tags=tags,
            reasons={tag: reasons for tag, reasons in self._reasons.items() if tags[tag]},
            reason_columns={tag: columns for tag, columns in self._reason_columns.items() if tags[tag]},
            field_starts=dict.fromkeys(fields, before.offsets) | before.field_starts,
            unreadable_from=self._unreadable_from,
            last_event=self._last_event,
        )


def _supersedes(changes: pa.RecordBatch, change_rows: Numbers, known: pa.RecordBatch, known_rows: Numbers) -> Numbers:
    """`changes.order.supersedes` for pairs of rows."""
    later_ms, later_position, other_partition = (
        numbers_of(changes.column(name))[change_rows] - numbers_of(known.column(name))[known_rows]
        for name in (TIMESTAMP, POSITION, PARTITION)
    )
    is_newer: Numbers = (other_partition == 0) | (later_ms > 0) | ((later_ms == 0) & (later_position >= 0))
    return is_newer
