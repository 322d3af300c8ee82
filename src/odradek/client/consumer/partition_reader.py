"""Reads offset ranges of partitions without a group. The next fetch is in flight while the caller processes the previous one."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.client.admin.core.offset_calls import ListOffsets
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.core.fetch_calls import PARTITION_BYTES_MAX, FetchBatches, FetchedBatches, IsolationLevel, RememberedLeaders
from odradek.client.consumer.core.malformed_batch import locate_malformed
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.errors import BrokerError
from odradek.records.batch import decode_records, iterate_batches
from odradek.records.header import CURRENT_MAGIC
from odradek.records.record import Record
from odradek.records.visibility import Visibility


@final
@dataclass(frozen=True, slots=True)
class ReadBatches:
    """The batches of one fetch, and the offset range that was requested."""

    partition: TopicPartition
    wanted: OffsetRange
    fetched: FetchedBatches

    def records(self) -> Iterator[Record]:
        """The records in the requested range, excluding control records and aborted transactions."""
        visibility = Visibility(self.fetched.aborted)
        try:
            for position, header in iterate_batches(self.fetched.batches):
                if visibility.shows(self.fetched.batches, position, header):
                    for record in decode_records(self.fetched.batches, position):
                        if self.wanted.first <= record.offset < self.wanted.until:
                            yield record
        except CorruptRecords as error:
            raise locate_malformed(self.partition, self.fetched.batches, self.wanted.first, error) from error

    def offsets(self) -> Iterator[int]:
        """The offsets of `records`. Only batches with compaction gaps are decoded."""
        visibility, wanted = Visibility(self.fetched.aborted), self.wanted
        for position, header in iterate_batches(self.fetched.batches):
            if not visibility.shows(self.fetched.batches, position, header):
                continue
            if header.magic == CURRENT_MAGIC and header.record_count == header.last_offset_delta + 1:
                yield from range(max(header.base_offset, wanted.first), min(header.next_offset(), wanted.until))
            else:
                yield from (
                    one.offset for one in decode_records(self.fetched.batches, position) if wanted.first <= one.offset < wanted.until
                )


@final
class PartitionReader:
    """`timeout_s` applies to each fetch, including its retries."""

    def __init__(
        self,
        requester: Requester,
        timeout_s: float,
        isolation_level: IsolationLevel = IsolationLevel.READ_COMMITTED,
        *,
        fetch_bytes_max: int = PARTITION_BYTES_MAX,
    ) -> None:
        self._requester = requester
        self._timeout_s = timeout_s
        self._isolation_level = isolation_level
        self._fetch_bytes_max = fetch_bytes_max
        self._leaders = RememberedLeaders()

    async def ends(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """The last stable offset of each partition, or its high watermark with READ_UNCOMMITTED.

        Raises:
            ClientError: a partition does not exist, or no leader was found in time.
        """
        call = ListOffsets(LATEST_TIMESTAMP, isolation_level=self._isolation_level)
        return (await self._requester.ask(call, partitions, self._deadline())).all()

    async def read(self, plan: ReadingPlan) -> AsyncGenerator[ReadBatches]:
        """Read all ranges of the plan. A caller that stops early must close the iterator.

        Raises:
            ClientError: a partition cannot be read.
        """
        coming = asyncio.create_task(self._next(plan))
        try:
            while (batches := await coming) is not None:
                coming = asyncio.create_task(self._next(plan))
                yield batches
        finally:
            coming.cancel()
            with suppress(asyncio.CancelledError):
                await coming

    async def _next(self, plan: ReadingPlan) -> ReadBatches | None:
        while (following := plan.next_fetch()) is not None:
            partition, wanted = following
            call = FetchBatches({partition: wanted.first}, self._leaders, self._isolation_level, self._fetch_bytes_max)
            try:
                fetched = (await self._requester.ask(call, [partition], self._deadline())).single()
            except BrokerError as error:
                if error.code != ErrorCode.OFFSET_OUT_OF_RANGE or not await self._begins_later(plan, partition):
                    raise
                continue
            plan.took(partition, fetched.next_offset)
            return ReadBatches(partition, wanted, fetched)
        return None

    async def _begins_later(self, plan: ReadingPlan, partition: TopicPartition) -> bool:
        start = (await self._requester.ask(ListOffsets(EARLIEST_TIMESTAMP), [partition], self._deadline())).single()
        return plan.begins_at(partition, start)

    def _deadline(self) -> Deadline:
        return Deadline.after(self._timeout_s)
