"""Resolves a `Position` to an offset in each partition.

"The last N" is found by reading backward, because transaction markers, aborted records and compaction gaps also occupy offsets.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Collection
from contextlib import aclosing
from typing import TYPE_CHECKING, Final, final

from odradek.base.errors import InvalidInput
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.client.admin.core.offset_calls import ListOffsets
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.core.fetch_calls import IsolationLevel
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.toolkit.selection.position import Position

if TYPE_CHECKING:
    from odradek.client.consumer.consumer import Consumer

CONCURRENT_PARTITIONS: Final = 16
FETCH_BYTES: Final = 1 << 20
# The backward search doubles its window until a window has this many records.
WINDOW_RECORDS: Final = 100_000
# The years 2011 to 2033 in seconds, and 2001 to 2099 in milliseconds.
_EPOCH_SECONDS: Final = range(1_300_000_000, 2_000_000_000)
_EPOCH_MS: Final = range(10**12 + 1, 41 * 10**11)


@final
class OffsetFinder:
    """The isolation level decides where a partition ends and which records count."""

    def __init__(self, requester: Requester, timeout_s: float, isolation_level: IsolationLevel = IsolationLevel.READ_COMMITTED) -> None:
        self._requester = requester
        self._timeout_s = timeout_s
        self._isolation_level = isolation_level

    @classmethod
    def of_consumer(cls, consumer: Consumer) -> OffsetFinder:
        """A finder with the consumer's settings. It avoids the connections on which the consumer's fetches wait."""
        return cls(consumer._offset_requester, consumer._timeout_s, IsolationLevel(consumer._is_committed_only))

    async def offsets(
        self, position: Position, partitions: Collection[TopicPartition], warn: Callable[[str], None] = lambda _: None
    ) -> dict[TopicPartition, int]:
        """The offsets, each between its partition's start and end. `warn` receives a message for each one that was outside.

        Raises:
            InvalidInput: the offset is far past every end, and is probably a timestamp.
            ClientError: a partition cannot be read.
        """
        if not partitions:
            return {}
        if position.timestamp_ms is not None:
            # The ends come first, so that a record that arrives between the two requests is not before the result.
            ends, found = await self._listed(LATEST_TIMESTAMP, partitions), await self._listed(position.timestamp_ms, partitions)
            for partition in sorted(one for one in found if found[one] < 0):
                warn(f"{partition} has no record at or after that time; using its end, {ends[partition]}")
                found[partition] = ends[partition]
            return found
        if (offset := position.offset) is None:
            return await self._listed(LATEST_TIMESTAMP if position.is_end else EARLIEST_TIMESTAMP, partitions)
        starts, ends = await self._listed(EARLIEST_TIMESTAMP, partitions), await self._listed(LATEST_TIMESTAMP, partitions)
        if offset < 0:
            slots = asyncio.Semaphore(CONCURRENT_PARTITIONS)
            searches = (self._start_of_last(-offset, one, starts[one], ends[one], slots) for one in ends)
            return dict(zip(ends, await asyncio.gather(*searches), strict=True))
        if offset > 2 * max(ends.values()) and (offset in _EPOCH_MS or offset in _EPOCH_SECONDS):
            raise InvalidInput(
                f"{offset} looks like a timestamp, but a plain number is an offset, and the highest end offset is {max(ends.values())}",
                f"write @{offset if offset in _EPOCH_MS else offset * 1_000} for a time in milliseconds since 1970",
            )
        found = {one: max(starts[one], min(offset, ends[one])) for one in sorted(ends)}
        for partition, used in found.items():
            if used != offset:
                warn(f"offset {offset} is {'past the end' if used < offset else 'before the start'} of {partition}; using {used}")
        return found

    async def _start_of_last(self, count: int, partition: TopicPartition, start: int, end: int, slots: asyncio.Semaphore) -> int:
        reader = PartitionReader(self._requester, self._timeout_s, self._isolation_level, fetch_bytes_max=FETCH_BYTES)
        size = min(count, WINDOW_RECORDS)
        while end - start > count:
            window = OffsetRange(max(start, end - size), end)
            found: deque[int] = deque(maxlen=count)
            async with slots, aclosing(reader.read(ReadingPlan({partition: window}))) as fetches:
                async for read in fetches:
                    found.extend(read.offsets())
            if len(found) == count:
                return found[0]
            count, end = count - len(found), window.first
            if len(found) < WINDOW_RECORDS:
                size *= 2
        return start

    async def _listed(self, timestamp_ms: int, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        call = ListOffsets(timestamp_ms, isolation_level=self._isolation_level)
        return (await self._requester.ask(call, partitions, Deadline.after(self._timeout_s))).all()
