"""Reads topics for one query, with read_committed isolation.

A topic's end offsets are fixed when the query first uses it. The query therefore ends, and two scans of one topic see the same records.
Only a table reads past them, with `appended`.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing
from typing import Final, TypeAlias, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, TopicPartition
from odradek.base.process.allocator_tuning import keep_freed_memory
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.offset_calls import ListOffsets
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader, ReadBatches
from odradek.client.history.checking import check_positions
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import LogPosition
from odradek.services.core.completeness import Cause, ReadProgress
from odradek.services.upstream.completeness import TableTopic
from odradek.sql.engines.adhoc.column_cache import ColumnCache
from odradek.sql.engines.adhoc.conditions import Bounds, Span
from odradek.sql.engines.adhoc.log_states import LogState, LogStates
from odradek.sql.engines.adhoc.loop_bridge import LoopBridge
from odradek.sql.engines.adhoc.raw_records import records_of, values_of
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.errors import SqlError
from odradek.sql.faults import IncompleteResult
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.skips import short_topic_id

Ranges: TypeAlias = Mapping[TopicPartition, OffsetRange]
# Returns the part of a topic's offsets that holds its current rows.
CurrentRanges: TypeAlias = Callable[[str, Ranges], Awaitable[Ranges]]

# The timeout of each request, including its retries.
TIMEOUT_S: Final = 30
FETCH_BYTES: Final = 2 << 20
# A sample has the first and the last records of a few partitions.
SAMPLE_RECORDS: Final = 2000
SAMPLE_PARTITIONS_MAX: Final = 8
_SAMPLE_FETCH_BYTES: Final = 256 << 10
_NAME_LENGTH_MAX: Final = 249


class RecordsDeleted(IncompleteResult):
    """TRUNCATE or retention has deleted records since the query listed their offsets."""


@final
class Topics:
    """The methods block, and raise ClientError if the cluster fails or denies a request."""

    def __init__(
        self, admin: AdminClient, bridge: LoopBridge, run: Run, cache: ColumnCache | None = None, current: CurrentRanges | None = None
    ) -> None:
        self.cache = cache or ColumnCache(0)
        # The offsets whose records a sample must have.
        self.sampled_offsets: Mapping[TopicPartition, Sequence[int]] = {}
        self._admin = admin
        self._bridge = bridge
        self._run = run
        self._current = current
        self._ranges: dict[str, Ranges] = {}
        self._log_states: dict[str, LogStates] = {}
        self._ids: dict[str, str] = {}

    def names(self) -> list[str]:
        return sorted(self._bridge.call(self._admin.describe_topics(None)).topics)

    def exists(self, name: str) -> bool:
        """Unlike `names`, this does not describe the other topics."""
        if len(name) > _NAME_LENGTH_MAX or not name.isascii():
            return False
        topic = self._bridge.call(self._admin.describe_topics([name])).topics.get(name)
        return topic is not None and bool(topic.partitions)

    def ranges(self, topic: str, bounds: Bounds) -> Ranges:
        """Return the offsets to read in each partition that has any.

        Timestamps need not ascend in a partition, so only the lower bound of a time range can skip offsets.
        """
        if topic not in self._ranges:
            self._ranges[topic] = self._bridge.call(self._whole_ranges(topic))
        has_partition, offsets = bounds.has_partition, bounds.offsets
        ranges = {
            partition: OffsetRange(
                max(one.first, offsets.first or 0), one.until if offsets.last is None else min(one.until, offsets.last + 1)
            )
            for partition, one in self._ranges[topic].items()
            if has_partition is None or has_partition(partition.partition)
        }
        if ranges and (first_ms := bounds.timestamps.first) is not None and first_ms > 0:
            found = self._bridge.call(self._listed(first_ms, list(ranges)))
            ranges = {key: OffsetRange(max(one.first, found[key]), one.until) for key, one in ranges.items() if found[key] >= 0}
        return {partition: one for partition, one in ranges.items() if one.first < one.until}

    def forget(self, topic: str) -> None:
        """Let the next `ranges` have the topic's current offsets."""
        self._ranges.pop(topic, None)

    def forget_all(self) -> None:
        self._ranges.clear()

    def log_state(self, partition: TopicPartition) -> LogState | None:
        """Call this after `ranges`."""
        return self._bridge.call(self._log_states[partition.topic].state(partition))

    def short_id(self, topic: str) -> str:
        """Call this after `ranges`."""
        return self._ids[topic]

    def partition_count(self, topic: str) -> int:
        return len(self._ranges[topic])

    def appended(self, topic: str) -> Iterator[Ranges]:
        """Yield the offsets that were appended after the fixed end offsets, then those appended since, until there are none."""
        ends = {partition: one.until for partition, one in self._ranges[topic].items()}
        while True:
            starts, ends = ends, self._bridge.call(PartitionReader(self._admin.requester, TIMEOUT_S).ends(list(ends)))
            ranges = {partition: OffsetRange(first, ends[partition]) for partition, first in starts.items() if first < ends[partition]}
            if not ranges:
                return
            yield ranges

    def describe(self, topic: str, ranges: Ranges) -> str:
        """Describe how much of a topic a scan reads."""
        whole = self._ranges[topic]
        return f"{len(ranges):,} of {len(whole):,} partitions, {offset_count(ranges):,} of {offset_count(whole):,} records"

    async def _whole_ranges(self, topic: str) -> Ranges:
        described = (await self._admin.describe_topics([topic])).topics[topic]
        if described.error_code:
            raise SqlError(f"The topic '{topic}' cannot be read: {ErrorCode(described.error_code).name}.")
        self._log_states[topic] = LogStates(self._admin.requester, described)
        self._ids[topic] = short_topic_id(described.topic_id.hex())
        partitions = [TopicPartition(topic, index) for index in sorted(described.partitions)]
        starts = await self._listed(EARLIEST_TIMESTAMP, partitions)
        ends = await PartitionReader(self._admin.requester, TIMEOUT_S).ends(partitions)
        ranges = {partition: OffsetRange(starts[partition], ends[partition]) for partition in partitions}
        return ranges if self._current is None else await self._current(topic, ranges)

    async def _listed(self, timestamp_ms: int, partitions: list[TopicPartition]) -> dict[TopicPartition, int]:
        return (await self._admin.requester.ask(ListOffsets(timestamp_ms), partitions, Deadline.after(TIMEOUT_S))).all()

    def sample(self, topic: str) -> list[ConsumerRecord]:
        ranges = self.ranges(topic, Bounds())
        sample = self._bridge.call(self._sample(dict(list(ranges.items())[:SAMPLE_PARTITIONS_MAX])))
        return sample + self._bridge.call(self._required_records(ranges)) if self.sampled_offsets else sample

    async def _required_records(self, ranges: Ranges) -> list[ConsumerRecord]:
        reader = PartitionReader(self._admin.requester, TIMEOUT_S, fetch_bytes_max=_SAMPLE_FETCH_BYTES)
        records: list[ConsumerRecord] = []
        for partition in [partition for partition in ranges if partition in self.sampled_offsets][:SAMPLE_PARTITIONS_MAX]:
            whole = ranges[partition]
            for offset in self.sampled_offsets[partition]:
                if whole.first <= offset < whole.until:
                    records += await _first_fetch(reader, partition, OffsetRange(offset, offset + 1))
        return records

    async def _sample(self, ranges: Ranges) -> list[ConsumerRecord]:
        reader = PartitionReader(self._admin.requester, TIMEOUT_S, fetch_bytes_max=_SAMPLE_FETCH_BYTES)
        sample: list[ConsumerRecord] = []
        for partition, whole in ranges.items():
            count = SAMPLE_RECORDS // (2 * len(ranges))
            middle = min(whole.first + count, whole.until)
            sample += await _first_fetch(reader, partition, OffsetRange(whole.first, middle))
            tail = await _first_fetch(reader, partition, OffsetRange(max(middle, whole.until - count), whole.until))
            sample += tail
            if tail and tail[-1].offset + 1 < whole.until:
                # The records are too large for one fetch to reach the newest ones.
                first = max(tail[-1].offset + 1, whole.until - len(tail) // 2 - 1)
                sample += await _first_fetch(reader, partition, OffsetRange(first, whole.until))
        return sample

    def records(self, ranges: Ranges, timestamps: Span) -> Iterator[list[ConsumerRecord]]:
        """Yield the records in the ranges that have these timestamps, one partition after the other."""
        self._run.offsets_total += offset_count(ranges)
        for read in self.fetches(ranges):
            for records in records_of(read):
                self._run.check()
                yield records if timestamps == Span() else [record for record in records if record.timestamp_ms in timestamps]

    def whole_ranges(self, topic: str) -> Ranges:
        """Unlike `ranges`, this includes the empty partitions."""
        self.ranges(topic, Bounds())
        return self._ranges[topic]

    def check_positions(self, positions: Mapping[TopicPartition, LogPosition]) -> Mapping[TopicPartition, LogPosition | LogDiverged]:
        return self._bridge.call(check_positions(self._admin.requester, positions, TIMEOUT_S))

    def was_compacted(self, topic: TableTopic, partition: TopicPartition, offsets: range) -> bool:
        return self._bridge.call(topic.was_compacted(partition, offsets))

    def table_topic(self, table: Source) -> TableTopic:
        """Look up a table's topic, and warn if it cannot have the whole table."""
        name = table.topic
        topic = TableTopic(self._admin, name, checks_source=table.upstream is None)
        self._bridge.call(topic.refresh())
        for text, cause in topic.causes_by_warning(max(offsets.first for offsets in self.whole_ranges(name).values())).items():
            if cause is Cause.DELETED:
                self._run.check_fault(text)
            self._run.warn(text)
        return topic

    def table_records(self, table: Source) -> Iterator[list[ConsumerRecord]]:
        """Yield all records of a table's topic, and warn if they cannot be the whole table."""
        name = table.topic
        ranges, topic = self.ranges(name, Bounds()), self.table_topic(table)
        progress = {partition: ReadProgress(one.first, _now_ms()) for partition, one in ranges.items()}
        for records in filter(None, self.records(ranges, Span())):
            progress[TopicPartition(name, records[0].partition)].record_count += len(records)
            yield records
        suspects = {one: progress[one].take_suspect_offsets(ranges[one].until, topic.retention, _now_ms()) for one in ranges}
        if any(self.was_compacted(topic, one, offsets) for one, offsets in suspects.items() if offsets):
            self._run.report_fault(Cause.TOMBSTONES.message(name))

    def values(self, ranges: Ranges) -> Iterator[list[bytes | None]]:
        """Like `records`, but faster, because it creates no record objects."""
        self._run.offsets_total += offset_count(ranges)
        for read in self.fetches(ranges):
            for values in values_of(read):
                self._run.check()
                yield values

    def fetches(self, ranges: Ranges, fetch_bytes: int | None = None) -> Iterator[ReadBatches]:
        """The caller has added the ranges to `Run.offsets_total`."""
        keep_freed_memory()
        run, plan = self._run, ReadingPlan(ranges)
        reader = PartitionReader(self._admin.requester, TIMEOUT_S, fetch_bytes_max=fetch_bytes or FETCH_BYTES)
        try:
            for read in self._bridge.iterate(lambda: reader.read(plan)):
                run.check()
                yield read
                run.offsets_done += min(read.fetched.next_offset, read.wanted.until) - read.wanted.first
        finally:
            for gap in plan.deleted:
                detail = f"offsets {gap.offsets.first} to {gap.offsets.until - 1} of {gap.partition}"
                if run.rejects_faults:
                    raise RecordsDeleted(f"Records were deleted before the query could read them: {detail}. Run the query again.")
                run.report("Records that were deleted before the query could read them", detail, count=len(gap.offsets))


def _now_ms() -> int:
    return time.monotonic_ns() // 1_000_000


async def _first_fetch(reader: PartitionReader, partition: TopicPartition, offsets: OffsetRange) -> list[ConsumerRecord]:
    async with aclosing(reader.read(ReadingPlan({partition: offsets}))) as fetches:
        async for read in fetches:
            if records := next(records_of(read), None):
                return records
    return []


def offset_count(ranges: Ranges) -> int:
    return sum(map(len, ranges.values()))


def location(record: ConsumerRecord) -> str:
    return f"partition {record.partition}, offset {record.offset}"
