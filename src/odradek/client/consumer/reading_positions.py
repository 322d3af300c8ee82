"""Where a consumer reads: asked for, moved and paused by its user."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.core.positions import PartitionState, Positions
from odradek.client.consumer.fetcher import Fetcher
from odradek.client.consumer.position_finder import RETRY_S, PositionFinder
from odradek.client.errors import Refused


class ReadingPositions:
    """What `Consumer` is to those who say where it goes on."""

    _positions: Positions
    _finder: PositionFinder
    _fetcher: Fetcher
    _requester: Requester
    _timeout_s: float

    def pause(self, partitions: Iterable[TopicPartition]) -> None:
        """Hand out nothing of these until `resume`; they stay this consumer's.

        >>> consumer.pause([TopicPartition("orders", 0)])
        """
        for partition in partitions:
            self._state(partition).is_paused = True

    def resume(self, partitions: Iterable[TopicPartition]) -> None:
        """Go on with partitions that were paused.

        >>> consumer.resume([TopicPartition("orders", 0)])
        """
        for partition in partitions:
            self._state(partition).is_paused = False
        self._fetcher.wake()
        self._fetcher.arrived.set()

    def seek(self, partition: TopicPartition, offset: int) -> None:
        """The next record of the partition is the one at `offset`, or the first behind it.

        >>> consumer.seek(TopicPartition("orders", 0), 2)
        >>> (await consumer.get()).value
        b'milk'
        """
        if offset < 0:
            raise Misuse(f"{offset} is no offset")
        self._state(partition).seek(offset)
        self._fetcher.wake()

    async def seek_to_beginning(self, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Read these partitions, or all, from the first record that there is.

        >>> await consumer.seek_to_beginning()
        """
        await self._seek_by_time(partitions, EARLIEST_TIMESTAMP)

    async def seek_to_end(self, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Read only what comes from now on.

        >>> await consumer.seek_to_end()
        """
        await self._seek_by_time(partitions, LATEST_TIMESTAMP)

    async def seek_to_time(self, timestamp_ms: int, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Go on at the first record of this time or later; at the end, where there is none.

        >>> await consumer.seek_to_time(1_767_225_600_000)
        """
        await self._seek_by_time(partitions, timestamp_ms)

    async def _seek_by_time(self, partitions: Iterable[TopicPartition] | None, timestamp: int) -> None:
        for partition, offset in (await self._finder.offsets_at(partitions or list(self._positions), timestamp)).items():
            self._state(partition).seek(offset)
        self._fetcher.wake()

    async def offsets_at(self, timestamp_ms: int, partitions: Iterable[TopicPartition] | None = None) -> dict[TopicPartition, int]:
        """The first offset of this time or later in each partition, or its end where there is none; changes nothing.

        >>> await consumer.offsets_at(1_767_225_600_000)
        {TopicPartition(topic='orders', partition=0): 0}
        """
        return await self._finder.offsets_at(list(self._positions) if partitions is None else partitions, timestamp_ms)

    async def partition_count(self, topic: str) -> int:
        """How many partitions a topic has.

        Raises:
            Refused: there is no such topic.

        >>> await consumer.partition_count("orders")
        1
        """
        cluster = await self._requester.cluster([topic], Deadline.after(self._timeout_s))
        described = cluster.topics.get(topic)
        if described is None or described.error_code != ErrorCode.NONE:
            raise Refused(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if described is None else described.error_code, f"there is no topic {topic}")
        return len(described.partitions)

    async def position(self, partition: TopicPartition) -> int:
        """The offset of the next record.

        >>> await consumer.position(TopicPartition("orders", 0))
        0
        """
        state = self._state(partition)
        async with asyncio.timeout(self._timeout_s):
            while state.position is None:
                self._finder.begin()
                await asyncio.sleep(RETRY_S / 10)
        return state.position

    def positions(self) -> dict[TopicPartition, int]:
        """Where each partition goes on: what there is to commit when everything that was handed out is done.

        >>> record = await consumer.get()
        >>> consumer.positions()
        {TopicPartition(topic='orders', partition=0): 1}
        """
        return {partition: state.position for partition, state in self._positions.items() if state.position is not None}

    def lag(self) -> dict[TopicPartition, int]:
        """How many offsets lie between the next record and the end of each partition, as far as is known.

        >>> record = await consumer.get()
        >>> consumer.lag()
        {TopicPartition(topic='orders', partition=0): 2}
        """
        return {
            partition: max(state.high_watermark - state.position, 0)
            for partition, state in self._positions.items()
            if state.high_watermark is not None and state.position is not None
        }

    async def committed(self, partitions: Iterable[TopicPartition] | None = None) -> dict[TopicPartition, int]:
        """What the group remembers of these partitions, or of those that are read.

        >>> await consumer.commit({TopicPartition("orders", 0): 2})
        >>> await consumer.committed()
        {TopicPartition(topic='orders', partition=0): 2}
        """
        return await self._finder.committed(list(self._positions) if partitions is None else partitions)

    def _state(self, partition: TopicPartition) -> PartitionState:
        state = self._positions.get(partition)
        if state is None:
            raise Misuse(f"{partition} is not assigned to this consumer")
        return state
