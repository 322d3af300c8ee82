"""Advances the copy of a table along its topic, and notices when the copy could differ from a new read of that topic."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, final

import msgspec
import pyarrow as pa

from odradek.client import TopicPartition
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import LogPosition
from odradek.services.upstream.completeness import TableTopic
from odradek.services.upstream.source_topics import FETCH_BYTES, next_offset_of
from odradek.sql.engines.adhoc.raw_records import raw_batches, records_of
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.topics import Topics
from odradek.sql.engines.adhoc.unreadable_records import UnreadableRecords
from odradek.sql.engines.columnar import bulk_events
from odradek.sql.engines.columnar.arrays import concatenated
from odradek.sql.engines.columnar.checkpoints import Following
from odradek.sql.engines.columnar.table_writer import TableWriter
from odradek.sql.language.catalog.skips import short_topic_id

# Records are decoded together up to about this size.
_DECODED_BYTES: Final = 6 << 20


class HistoryLost(Exception):
    """The copy has to start again. The argument is the reason."""


@dataclass(frozen=True, slots=True)
class TopicAccess:
    """How one thread reaches the table's topic. `kept` has fetches that it need not repeat, in the order of their offsets."""

    topics: Topics
    run: Run
    kept: Mapping[TopicPartition, Sequence[ReadBatches]] = field(default_factory=dict)
    # Cancels the run after a large batch, so that each attempt makes progress.
    is_out_of_time: Callable[[], bool] = field(default=lambda: False)


@final
class TableLog:
    """One thread at a time may use it. The methods raise SqlError and ClientError, and keep the progress up to the error."""

    def __init__(self, writer: TableWriter, state: Following, after_batch: Callable[[], None], topic_id: str) -> None:
        self.writer = writer
        self.state = state
        self._source = writer.snapshot.source
        self.unreadable = UnreadableRecords(self._source.name, None, self._source.skip_decisions(short_topic_id(topic_id)))
        self._after_batch = after_batch

    def positions(self, ends: Mapping[int, int]) -> dict[TopicPartition, LogPosition]:
        """The positions whose check shows that the log still has the applied records, and extends their history to these offsets."""
        known = self.checked_positions(ends)
        return {partition: position.at(max(ends[partition.partition], position.offset)) for partition, position in known.items()}

    def checked_positions(self, partitions: Iterable[int]) -> dict[TopicPartition, LogPosition]:
        histories = self.state.histories
        return {TopicPartition(self._source.topic, partition): LogPosition.parse(*histories[partition]) for partition in partitions}

    def unchecked(self, ends: Mapping[int, int]) -> dict[int, int]:
        return {partition: end for partition, end in ends.items() if end > self.state.histories[partition][0]}

    def note_checked(self, results: Mapping[TopicPartition, LogPosition | LogDiverged]) -> None:
        """Raises HistoryLost."""
        for partition in self.state.log_starts:
            checked = results.get(TopicPartition(self._source.topic, partition))
            if isinstance(checked, LogDiverged):
                raise HistoryLost("its topic was restored or replaced")
            if checked is not None:
                self.state.histories[partition] = checked.offset, checked.history

    def rewind(self, offsets: Mapping[int, int]) -> None:
        """Apply the records from these offsets again. The latest change of each key replaces itself."""
        snapshot, state = self.writer.snapshot, self.state
        progress = snapshot.progress
        bounds = (offsets, progress.offsets, progress.unreadable_from or offsets)
        starts = {partition: min(bound[partition] for bound in bounds) for partition in progress.offsets}
        rewound = msgspec.structs.replace(progress, offsets=starts, record_ends=starts, unreadable_from=None)
        self.writer.restart(snapshot.with_progress(rewound))
        state.complete_offsets = {partition: min(start, state.complete_offsets[partition]) for partition, start in starts.items()}
        state.record_counts = {}

    def advance(self, until: Mapping[int, int], access: TopicAccess) -> bool:
        """Apply the records before these offsets. Raises HistoryLost.

        Return whether records that it had to fetch were missing. Compaction may have removed those in favor of later ones.
        """
        if unchecked := self.unchecked(until):
            self.note_checked(access.topics.check_positions(self.positions(unchecked)))
        has_gaps = False
        try:
            for number, end in until.items():
                has_gaps |= self._advance_partition(TopicPartition(self._source.topic, number), end, access)
        finally:
            try:
                self.writer.commit()
            finally:
                self.state.record_counts = dict(Counter(self.state.record_counts) + self.writer.record_counts)
                self.writer.record_counts.clear()
        return has_gaps

    def _advance_partition(self, partition: TopicPartition, end: int, access: TopicAccess) -> bool:
        number, kept = partition.partition, access.kept.get(partition, ())
        has_gaps = False
        missing = OffsetRange(self.writer.offsets[number], min(kept[0].wanted.first, end) if kept else end)
        if missing.first < missing.until:
            has_gaps = self._apply(number, missing, access.topics.fetches({partition: missing}, FETCH_BYTES), access) < len(missing)
        rest = OffsetRange(self.writer.offsets[number], end)
        if rest.first < rest.until:
            self._apply(number, rest, _within(kept, rest), access)
        return has_gaps

    def _apply(self, partition: int, offsets: OffsetRange, reads: Iterable[ReadBatches], access: TopicAccess) -> int:
        """Return the number of records."""
        count = 0
        if len(offsets) < bulk_events.RECORDS_MIN:
            for records in (records for read in reads for records in records_of(read)):
                self.writer.apply(records, self.unreadable)
                count += len(records)
        else:
            for batch in _large_batches(reads, access):
                self.writer.apply_raw(partition, batch, self.unreadable)
                count += len(batch)
                self._after_batch()
        self.writer.offsets[partition] = offsets.until
        return count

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

    def note_complete(self, topic: TableTopic, listed_ms: int) -> None:
        """The copy has missed no delete, and has reached the offsets at which its topic ended at this time."""
        state = self.state
        state.complete_offsets = dict(self.writer.offsets)
        state.record_counts = {}
        state.complete_ms = listed_ms
        state.tombstone_ms = topic.retention.tombstone_ms
        state.is_first_pass = False


def _within(reads: Iterable[ReadBatches], offsets: OffsetRange) -> Iterator[ReadBatches]:
    for read in reads:
        first, until = max(read.wanted.first, offsets.first), min(next_offset_of(read), offsets.until)
        if first < until:
            yield replace(read, wanted=OffsetRange(first, until))


def _large_batches(reads: Iterable[ReadBatches], access: TopicAccess) -> Iterator[pa.RecordBatch]:
    held: list[pa.RecordBatch] = []
    held_bytes = 0
    for read in reads:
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
