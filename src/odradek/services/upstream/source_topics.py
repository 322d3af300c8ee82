"""The requests of a follower or a sink to Kafka. Each covers all partitions that it needs, so their number does not grow with them."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, NO_LEADER_EPOCH, ZERO_UUID, TopicPartition
from odradek.base.restored_history import EPOCH_JUMP_MIN, is_restored_between
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.offset_calls import ListOffsets
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.connection.core.lookups import RecentLeaders
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.fetch_calls import FetchBatches, IsolationLevel, RememberedLeaders
from odradek.client.consumer.core.fetched_part import ConsumerRecord, FetchedPart
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.client.errors import BrokerError
from odradek.client.history.checking import check_positions
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import Landmark, LogPosition
from odradek.records.batch import iterate_batches

TIMEOUT_S: Final = 30
# A fetch is decompressed as a whole, and change events can expand 15 times.
FETCH_BYTES: Final = 512 << 10


class Listing(NamedTuple):
    """The last stable offsets of a source's partitions, which were requested at `time_ms`."""

    ends: Mapping[TopicPartition, int]
    time_ms: int


@final
class SourceTopics:
    """The methods raise ClientError. A partition that was deleted or may not be read is missing from their results."""

    def __init__(self, admin: AdminClient) -> None:
        self.admin = admin
        self._described: dict[str, TopicDescription] = {}
        self._partitions: dict[str, list[TopicPartition]] = {}
        self._leaders = RememberedLeaders()
        self._listing_leaders = RecentLeaders()

    async def describe(self, topics: Collection[str]) -> bool:
        """Return whether one of them is new, or has another id or number of partitions."""
        has_changed = False
        for name, topic in (await self.admin.describe_topics(sorted(topics))).topics.items():
            known, self._described[name] = self._described.get(name), topic
            if known is None or (known.topic_id, len(known.partitions)) != (topic.topic_id, len(topic.partitions)):
                self._partitions[name] = [TopicPartition(name, index) for index in sorted(topic.partitions)]
                has_changed = True
        return has_changed

    def is_described(self, topic: str) -> bool:
        """Whether it existed at the last `describe`."""
        return bool(self._partitions.get(topic))

    def description(self, topic: str) -> TopicDescription | None:
        """That of the last `describe`."""
        return self._described.get(topic)

    def forget(self, topic: str) -> None:
        self._described.pop(topic, None)
        self._partitions.pop(topic, None)

    def check_readable(self, topic: str) -> None:
        """A topic that does not exist yet counts as empty."""
        described = self._described.get(topic)
        if described is not None and described.error_code not in (ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
            raise BrokerError(described.error_code, f"topic {topic}")

    def partitions(self, topic: str) -> list[TopicPartition]:
        """Those at the last `describe`."""
        return self._partitions.get(topic, [])

    def topic_id(self, topic: str) -> str:
        """In hexadecimal. It is empty for a missing topic, and before Kafka 2.8."""
        described = self._described.get(topic)
        return "" if described is None or described.topic_id == ZERO_UUID else described.topic_id.hex()

    async def ends(self, topics: Collection[str]) -> dict[TopicPartition, int]:
        return await self._offsets(topics, LATEST_TIMESTAMP)

    async def starts(self, topics: Collection[str]) -> dict[TopicPartition, int]:
        return await self._offsets(topics, EARLIEST_TIMESTAMP)

    async def offsets_after(
        self, topics: Collection[str], time_ms: int, listing: Listing, latest_ms: int | None = None
    ) -> dict[TopicPartition, int]:
        """The first offsets with a later timestamp, or else the listed ends.

        Records with a timestamp after `latest_ms` were written before the clock was set back. They are skipped, with all before them.
        """
        offsets = await self._first_offsets_after(topics, time_ms, listing)
        unread = {partition.topic for partition, offset in offsets.items() if offset < listing.ends.get(partition, 0)}
        if latest_ms is None or not unread:
            return offsets
        future = await self._first_offsets_after(sorted(unread), latest_ms, listing)
        searched = {partition: range(offset, listing.ends.get(partition, 0)) for partition, offset in future.items()}
        searched = {partition: candidates for partition, candidates in searched.items() if candidates}
        return offsets | await self._bisect(searched, range(time_ms + 1, latest_ms + 1))

    async def _bisect(self, searched: Mapping[TopicPartition, range], wanted_ms: range) -> dict[TopicPartition, int]:
        """Find the first batch with a wanted timestamp in each range. A broker cannot, because earlier batches have later timestamps."""
        remaining = dict(searched)
        while halves := {partition: offsets[len(offsets) // 2 :] for partition, offsets in remaining.items() if offsets}:
            for read in await self.fetch(halves):
                offsets, middle = remaining[read.partition], read.wanted.first
                header = next((header for _, header in iterate_batches(read.fetched.batches)), None)
                if header is None or header.base_offset >= offsets.stop or header.max_timestamp in wanted_ms:
                    remaining[read.partition] = range(offsets.start, middle)
                else:
                    remaining[read.partition] = range(min(max(header.next_offset(), middle + 1), offsets.stop), offsets.stop)
        return {partition: offsets.start for partition, offsets in remaining.items()}

    async def _first_offsets_after(self, topics: Collection[str], time_ms: int, listing: Listing) -> dict[TopicPartition, int]:
        found = await self._offsets(topics, max(time_ms + 1, 0))
        offsets = {}
        for partition in (partition for topic in topics for partition in self.partitions(topic)):
            end, offset = listing.ends.get(partition, 0), found.get(partition, -1)
            offsets[partition] = end if offset < 0 else min(offset, end)
        return offsets

    async def has_records_after(self, topic: str, time_ms: int) -> bool:
        found = await self._offsets([topic], max(time_ms + 1, 0))
        return not found or max(found.values()) >= 0

    async def _offsets(self, topics: Collection[str], timestamp_ms: int) -> dict[TopicPartition, int]:
        partitions = [partition for topic in topics for partition in self.partitions(topic)]
        if not partitions:
            return {}
        lookup = self._listing_leaders.lookup(asyncio.get_running_loop().time())
        call = ListOffsets(timestamp_ms, isolation_level=IsolationLevel.READ_COMMITTED, lookup=lookup)
        return (await self.admin.requester.ask(call, partitions, Deadline.after(TIMEOUT_S))).done

    async def check(self, positions: Mapping[TopicPartition, LogPosition]) -> Mapping[TopicPartition, LogPosition | LogDiverged]:
        return await check_positions(self.admin.requester, positions, TIMEOUT_S)

    async def is_superseded(self, topic: str, positions: Mapping[int, LogPosition]) -> bool:
        """Whether the positions come from a later history of this topic, as a promoted standby or a restored backup has one."""
        epochs = {index: position.landmarks[-1].leader_epoch for index, position in positions.items() if position.landmarks}
        if max(epochs.values(), default=0) < EPOCH_JUMP_MIN:
            return False
        described = (await self.admin.describe_topics([topic])).topics.get(topic)
        if described is None:
            return False
        return any(
            positions[index].topic_id == described.topic_id and is_restored_between(partition.leader_epoch, epochs[index])
            for index, partition in described.partitions.items()
            if index in epochs and partition.leader_epoch != NO_LEADER_EPOCH
        )

    async def fetch(self, wanted: Mapping[TopicPartition, range]) -> list[ReadBatches]:
        """Return the first records of each range. This also raises for an offset that the log no longer has."""
        starts = {partition: offsets.start for partition, offsets in wanted.items()}
        call = FetchBatches(starts, self._leaders, IsolationLevel.READ_COMMITTED, FETCH_BYTES)
        fetched = (await self.admin.requester.ask(call, list(wanted), Deadline.after(TIMEOUT_S))).all()
        return [
            ReadBatches(partition, OffsetRange(offsets.start, offsets.stop), fetched[partition]) for partition, offsets in wanted.items()
        ]


def after_last_batch(read: ReadBatches, position: LogPosition) -> tuple[ReadBatches, LogPosition] | None:
    """For a fetch that starts with the last batch of a position. Return the rest of it, and the position at the end of that.

    One response shows one state of a log, so this replaces a check. None means that it does not prove the history, or has nothing new.
    """
    batches = read.fetched.batches
    headers = [(start, header) for start, header in iterate_batches(batches) if header.base_offset < read.wanted.until]
    # The first batch could be the marker that ends an aborted transaction.
    if len(headers) < 2 or read.fetched.aborted or Landmark.of(headers[0][1]) != position.landmarks[-1]:
        return None
    rest = ReadBatches(
        read.partition, OffsetRange(position.offset, read.wanted.until), replace(read.fetched, batches=batches[headers[1][0] :])
    )
    return rest, position.with_batches(header for _, header in headers[1:]).at(next_offset_of(rest))


def record_lists(read: ReadBatches, count_max: int, first_offset: int = 0) -> Iterator[list[ConsumerRecord]]:
    part = FetchedPart(read.partition, read.fetched.batches, max(first_offset, read.wanted.first), read.fetched.aborted, is_checked=True)
    until = read.wanted.until
    while not part.is_empty and part.next_offset < until:
        records = part.peek(count_max)
        part.advance(len(records))
        if records and records[-1].offset >= until:
            records = [record for record in records if record.offset < until]
        if records:
            yield records


def next_offset_of(read: ReadBatches) -> int:
    return min(read.fetched.next_offset, read.wanted.until)


def has_gaps(read: ReadBatches) -> bool:
    """Whether compaction has removed any record of the fetched range. Transaction markers and aborted records leave no gap."""
    expected = read.wanted.first
    for _, header in iterate_batches(read.fetched.batches):
        if expected >= read.wanted.until:
            break
        if header.base_offset > expected or header.record_count <= header.last_offset_delta:
            return True
        expected = header.next_offset()
    return False
