"""Reads the last committed records of each partition, without a group."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator, Collection
from typing import TYPE_CHECKING, Final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, TopicPartition
from odradek.client.consumer.core.fetched_part import ConsumerRecord, FetchedPart
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader

if TYPE_CHECKING:
    from odradek.client import AdminClient

_RECORDS_PER_PARTITION: Final = 32
_DECODED_MAX: Final = 1_024


async def newest_records(admin: AdminClient, topics: Collection[str], timeout_s: float) -> AsyncIterator[ConsumerRecord]:
    """Yield at least one record of each partition that has one with a value. Raises ClientError."""
    described, reader = (await admin.describe_topics(sorted(topics))).topics, PartitionReader(admin.requester, timeout_s)
    partitions = [TopicPartition(name, index) for name, topic in described.items() for index in topic.partitions]
    starts = (await admin.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=timeout_s)).all()
    for partition, end in (await reader.ends(partitions)).items():
        last: deque[ConsumerRecord] = deque(maxlen=_RECORDS_PER_PARTITION)
        span = _RECORDS_PER_PARTITION
        # The last offsets can be tombstones, or belong to aborted transactions.
        while not last and end > starts[partition]:
            first = max(starts[partition], end - span)
            async for read in reader.read(ReadingPlan({partition: OffsetRange(first, end)})):
                part = FetchedPart(partition, read.fetched.batches, read.wanted.first, read.fetched.aborted, is_checked=True)
                while not part.is_empty and part.next_offset < end:
                    records = part.peek(_DECODED_MAX)
                    part.advance(len(records))
                    last.extend(record for record in records if record.value is not None and record.offset < end)
            end, span = first, 4 * span
        for record in last:
            yield record
