"""Admin operations on partition offsets: end offsets, timestamp lookups, reset plans and record deletion."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.client.admin.core.current_offsets import ListOffsetsAtLeast
from odradek.client.admin.core.offset_calls import UNKNOWN_OFFSET, CommittedByPartition, ListOffsets
from odradek.client.admin.core.replica_calls import ReadTimestamps
from odradek.client.admin.group_lags import log_end_offsets
from odradek.client.admin.topics import TopicOperations
from odradek.client.arguments import as_offset_numbers, as_partition, as_partitions
from odradek.client.connection.core.keyed_call import Outcomes
from odradek.client.connection.requester import Deadline

if TYPE_CHECKING:
    from odradek.client.admin.core.offset_plan import OffsetPlan, ResetTarget
    from odradek.client.admin.core.superseded_records import SupersededRecords


class OffsetOperations(TopicOperations):
    """The offset operations of `AdminClient`."""

    async def log_end_offsets(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """The log end offset of each partition, without partitions that do not exist or have no leader.

        >>> await admin.log_end_offsets([TopicPartition("orders", 0)])
        {TopicPartition(topic='orders', partition=0): 3}
        """
        partitions = as_partitions(partitions)
        return await log_end_offsets(self._questions, partitions)

    async def offsets_at(
        self,
        partitions: Collection[TopicPartition],
        timestamp_ms: int,
        *,
        timeout_s: float,
        at_least: Mapping[TopicPartition, int] | None = None,
    ) -> Outcomes[TopicPartition, int]:
        """The offset of the first record of this time or later in each partition; UNKNOWN_OFFSET where there is none.

        A result below the partition's entry in `at_least` is retried until the timeout, because a former leader may have returned it.

        >>> (await admin.offsets_at([TopicPartition("orders", 0)], 1_767_225_600_000, timeout_s=10)).all()
        {TopicPartition(topic='orders', partition=0): 0}
        """
        partitions = as_partitions(partitions)
        return await self._requester.ask(ListOffsetsAtLeast(timestamp_ms, at_least or {}), partitions, Deadline.after(timeout_s))

    async def timestamps_at(self, offsets: Mapping[TopicPartition, int], *, timeout_s: float) -> Outcomes[TopicPartition, int | None]:
        """The time of the record at an offset of each partition, in milliseconds since 1970; None where consumers can read none there.

        >>> times = (await admin.timestamps_at({TopicPartition("orders", 0): 2}, timeout_s=10)).all()
        """
        offsets = as_offset_numbers(offsets)
        return await self._requester.ask(ReadTimestamps(offsets), offsets, Deadline.after(timeout_s))

    async def plan_offsets(
        self, target: ResetTarget, partitions: Collection[TopicPartition], committed: CommittedByPartition
    ) -> OffsetPlan:
        """The offsets that `target` means for these partitions, which exist. Changes nothing.

        >>> from odradek.client import ToEarliest
        >>> (await admin.plan_offsets(ToEarliest(), [TopicPartition("orders", 0)], {})).offsets
        {TopicPartition(topic='orders', partition=0): 0}
        """
        partitions = as_partitions(partitions)
        from odradek.client.admin.core.offset_plan import PartitionEnds, ToTimestamp, plan_offsets

        earliest, latest = await self._offsets(partitions, EARLIEST_TIMESTAMP), await self._offsets(partitions, LATEST_TIMESTAMP)
        at_time = await self._offsets(partitions, target.timestamp_ms) if isinstance(target, ToTimestamp) else {}
        ends = {
            partition: PartitionEnds(earliest[partition], latest[partition], at_time.get(partition, UNKNOWN_OFFSET))
            for partition in partitions
        }
        return plan_offsets(target, partitions, {partition: one.offset for partition, one in committed.items()}, ends)

    async def superseded_records(self, partition: TopicPartition) -> SupersededRecords:
        """Read a partition from its start to its end, and count what compaction would take away.

        Raises CorruptRecords if a batch cannot be read.

        >>> counted = await admin.superseded_records(TopicPartition("orders", 0))
        """
        partition = as_partition(partition)
        from odradek.client.admin.core.record_calls import ReadBatches
        from odradek.client.admin.core.superseded_records import SupersededRecords

        first = (await self._offsets([partition], EARLIEST_TIMESTAMP))[partition]
        end = (await self._offsets([partition], LATEST_TIMESTAMP))[partition]
        counted = SupersededRecords(first, end)
        while counted.next_offset < end:
            call = ReadBatches({partition: counted.next_offset})
            if not counted.take(await self._questions.one(call, partition)):
                break
        return counted

    async def delete_records(self, offsets: Mapping[TopicPartition, int]) -> Outcomes[TopicPartition, int]:
        """Delete the records below these offsets, where -1 is the high watermark. Returns the new log start offsets.

        >>> (await admin.delete_records({TopicPartition("parcels", 0): -1})).all()
        {TopicPartition(topic='parcels', partition=0): 0}
        """
        offsets = as_offset_numbers(offsets)
        from odradek.client.admin.core.record_calls import DeleteRecords

        return await self._questions.each(DeleteRecords(offsets), offsets)

    async def _offsets(self, partitions: Collection[TopicPartition], timestamp_ms: int) -> dict[TopicPartition, int]:
        return (await self._questions.each(ListOffsets(timestamp_ms), partitions)).all()
