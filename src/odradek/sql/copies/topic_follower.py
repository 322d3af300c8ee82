"""Advances the copy of a table along its topic, and notices when the copy could differ from a new read of that topic."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import chain, islice
from typing import Final, final

import pyarrow as pa
from msgspec.structs import replace

from odradek.client import TopicPartition
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.history.completeness import TableTopic
from odradek.client.history.core.position import LogPosition
from odradek.sql.adhoc.conditions import Span
from odradek.sql.adhoc.raw_records import raw_batches
from odradek.sql.adhoc.run import Run
from odradek.sql.adhoc.topics import Ranges, Topics, offset_count
from odradek.sql.adhoc.transaction_ends import TransactionEnds
from odradek.sql.adhoc.unreadable_records import UnreadableRecords
from odradek.sql.copies import bulk_events
from odradek.sql.copies.arrays import concatenated
from odradek.sql.copies.checkpoints import Following
from odradek.sql.copies.table_snapshot import TableSnapshot
from odradek.sql.copies.table_writer import TableWriter
from odradek.sql.errors import SqlError
from odradek.sql.formats.codecs import Formats

# Each pass over the appended records is shorter than the previous one, but a busy topic always has new records.
CATCH_UPS_MAX: Final = 3
# Records are decoded together up to about this size.
_DECODED_BYTES: Final = 6 << 20
# A fetch is decompressed as a whole, and change events can expand 15 times.
_FETCH_BYTES: Final = 512 << 10


@dataclass(frozen=True, slots=True)
class TopicAccess:
    """How one reader reaches the table's topic. With `ends`, it reads to the end of a transaction."""

    topics: Topics
    formats: Formats
    run: Run
    ends: TransactionEnds | None = None
    # Cancels the reader after a large batch, so that each attempt makes progress.
    is_out_of_time: Callable[[], bool] = field(default=lambda: False)


def log_starts(whole: Ranges) -> dict[int, int]:
    return {partition.partition: offsets.first for partition, offsets in whole.items()}


@final
class TopicFollower:
    """One thread at a time may use it. The methods raise SqlError and ClientError, and keep the progress up to the error."""

    def __init__(self, writer: TableWriter, state: Following, after_batch: Callable[[], None]) -> None:
        self._after_batch = after_batch
        self.writer = writer
        self.state = state
        self.has_diverged = False
        self._source = writer.snapshot.source

    def can_continue(self, topics: Topics) -> bool:
        whole = topics.whole_ranges(self._source.topic)
        ends = {partition.partition: offsets.until for partition, offsets in whole.items()}
        return not self.has_diverged and log_starts(whole) == self.state.log_starts and self._extend_histories(ends, topics)

    def _extend_histories(self, ends: Mapping[int, int], topics: Topics) -> bool:
        """Return whether the log still has the records that were applied."""
        wanted = {}
        for partition, end in ends.items():
            known = LogPosition.parse(*self.state.histories[partition])
            wanted[TopicPartition(self._source.topic, partition)] = known.at(max(end, known.offset))
        for (_, partition), checked in topics.check_positions(wanted).items():
            if not isinstance(checked, LogPosition):
                self.has_diverged = True
                return False
            self.state.histories[partition] = checked.offset, checked.history
        return True

    def _require_histories(self, ends: Mapping[int, int], topics: Topics) -> None:
        is_covered = all(end <= self.state.histories[partition][0] for partition, end in ends.items())
        if not is_covered and not self._extend_histories(ends, topics):
            raise SqlError(f"The topic {self._source.topic} was restored or replaced during the query.", hint="Run the query again.")

    def rewind(self, offsets: Mapping[int, int]) -> None:
        """Apply the records from these offsets again. The latest change of each key replaces itself."""
        snapshot, state = self.writer.snapshot, self.state
        progress = snapshot.progress
        bounds = (offsets, progress.offsets, progress.unreadable_from or offsets)
        starts = {partition: min(bound[partition] for bound in bounds) for partition in progress.offsets}
        rewound = replace(progress, offsets=starts, record_ends=starts, unreadable_from=None)
        self.writer.restart(TableSnapshot(snapshot.layout, snapshot.blocks, rewound))
        state.complete_offsets = {partition: min(start, state.complete_offsets[partition]) for partition, start in starts.items()}
        state.record_counts = {}

    def catch_up(self, access: TopicAccess) -> None:
        unreadable = UnreadableRecords(self._source.name, access.run)
        try:
            self._apply_new_records(access, unreadable)
            if access.ends is not None and len(self.state.log_starts) == 1:
                self._finish_transaction(access.ends, access.topics, unreadable)
        finally:
            try:
                self.writer.commit()
            finally:
                self.state.record_counts = dict(Counter(self.state.record_counts) + self.writer.record_counts)
                self.writer.record_counts.clear()
        unreadable.finish()

    def _apply_new_records(self, access: TopicAccess, unreadable: UnreadableRecords) -> None:
        """Also read what is appended meanwhile: compaction may have removed a key's record in favor of one past the end offset."""
        name, topics, writer = self._source.topic, access.topics, self.writer
        for ranges in chain([topics.whole_ranges(name)], islice(topics.appended(name), CATCH_UPS_MAX)):
            has_gaps = False
            for partition, wanted in ranges.items():
                number = partition.partition
                if writer.offsets[number] < wanted.until:
                    self._require_histories({number: wanted.until}, topics)
                    unread = OffsetRange(writer.offsets[number], wanted.until)
                    has_gaps |= self._apply_range(partition, unread, access, unreadable) < len(unread)
                    writer.offsets[number] = wanted.until
            if not has_gaps:
                return

    def _apply_range(self, partition: TopicPartition, unread: OffsetRange, access: TopicAccess, unreadable: UnreadableRecords) -> int:
        """Return the number of records."""
        count = 0
        if len(unread) < bulk_events.RECORDS_MIN:
            for records in access.topics.records({partition: unread}, Span()):
                self.writer.apply(records, unreadable)
                count += len(records)
        else:
            for batch in _large_batches({partition: unread}, access):
                self.writer.apply_raw(partition.partition, batch, unreadable)
                count += len(batch)
                self._after_batch()
        return count

    def _finish_transaction(self, ends: TransactionEnds, topics: Topics, unreadable: UnreadableRecords) -> None:
        open_event = self.writer.commit().last_event
        if open_event is None or open_event.offset == self.state.final_offset:
            return
        for records in ends.completed(iter([[open_event]])):
            new = [record for record in records if record.offset >= self.writer.offsets[record.partition]]
            if new:
                self._require_histories({new[-1].partition: new[-1].offset + 1}, topics)
                self.writer.apply(new, unreadable)
        final_event = self.writer.commit().last_event
        if final_event is not None and not ends.has_timed_out:
            self.state.final_offset = final_event.offset

    def may_lack_deletes(self, topic: TableTopic, topics: Topics, now_ms: int, trusted_ms: int) -> bool:
        """The first pass relies on delete.retention.ms, as any reader of a compacted topic does.

        That setting may have been lower between two later passes, so those rely on it only if they are at most `trusted_ms` apart.
        """
        state = self.state
        tombstone_ms = min(state.tombstone_ms, topic.retention.tombstone_ms)
        if 0 <= now_ms - state.complete_ms < (tombstone_ms if state.is_first_pass else min(tombstone_ms, trusted_ms)):
            return False
        for partition, end in self.writer.offsets.items():
            offsets = range(state.complete_offsets[partition], end)
            has_gaps = state.record_counts.get(partition, 0) < len(offsets)
            if has_gaps and topics.was_compacted(topic, TopicPartition(self._source.topic, partition), offsets):
                return True
        return False

    def note_complete(self, topic: TableTopic, started_ms: int) -> None:
        """A pass that started at this time has missed no delete."""
        state = self.state
        state.complete_offsets = dict(self.writer.offsets)
        state.record_counts = {}
        state.complete_ms = started_ms
        state.tombstone_ms = topic.retention.tombstone_ms
        state.is_first_pass = False


def _large_batches(ranges: Ranges, access: TopicAccess) -> Iterator[pa.RecordBatch]:
    access.run.offsets_total += offset_count(ranges)
    held: list[pa.RecordBatch] = []
    held_bytes = 0
    for read in access.topics.fetches(ranges, _FETCH_BYTES):
        for batch in raw_batches(read):
            held.append(batch)
            held_bytes += batch.nbytes
            if held_bytes >= _DECODED_BYTES:
                yield concatenated(held)
                held, held_bytes = [], 0
                if access.is_out_of_time():
                    access.run.cancel()
                access.run.check()
    if held:
        yield concatenated(held)
