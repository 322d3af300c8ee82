"""Reads the records of a DLQ topic one fetch at a time, so that memory does not depend on their number."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader, ReadBatches
from odradek.client.dead_letters.core.letter import dead_letter_of
from odradek.client.dead_letters.core.queue import LetterPage, Queue
from odradek.toolkit.selection.offset_finder import OffsetFinder
from odradek.toolkit.selection.position import BEGINNING, END

READ_TIMEOUT_S: Final = 10.0
# Stack traces compress well, so a fetch can grow fiftyfold when it is decoded.
_FETCH_BYTES_MAX: Final = 256 << 10

Ranges = Mapping[TopicPartition, OffsetRange]


async def stored_ranges(admin: AdminClient, topic: TopicDescription, timeout_s: float = READ_TIMEOUT_S) -> Ranges:
    """The offsets that the topic's partitions hold, up to the first open transaction. Raises ClientError."""
    partitions = [TopicPartition(topic.name, index) for index in sorted(topic.partitions)]
    finder = OffsetFinder(admin.requester, timeout_s)
    starts = await finder.offsets(BEGINNING, partitions)
    ends = await finder.offsets(END, partitions)
    return {partition: OffsetRange(starts[partition], ends[partition]) for partition in partitions}


def open_ranges(queue: Queue, ranges: Ranges) -> Ranges:
    """The part of `ranges` in which the queue can have open records."""
    return {partition: OffsetRange(max(span.first, queue.floor(partition.partition)), span.until) for partition, span in ranges.items()}


async def read_pages(admin: AdminClient, ranges: Ranges, timeout_s: float = READ_TIMEOUT_S) -> AsyncGenerator[LetterPage]:
    """Read one partition after the other. A caller that stops early must close the generator. Raises ClientError."""
    reader = PartitionReader(admin.requester, timeout_s, fetch_bytes_max=_FETCH_BYTES_MAX)
    async with aclosing(reader.read(ReadingPlan(ranges))) as fetches:
        async for batches in fetches:
            yield await asyncio.to_thread(_page_of, batches)


def _page_of(batches: ReadBatches) -> LetterPage:
    offsets = range(batches.wanted.first, min(batches.fetched.next_offset, batches.wanted.until))
    return LetterPage(batches.partition, offsets, [dead_letter_of(batches.partition, record) for record in batches.records()])
