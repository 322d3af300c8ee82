"""Writes a topic's committed records to the target, each exactly once.

The n-th record of a partition must get offset n. So a partition's end offset is also the progress, and any other offset in a response
shows that another client has written to it. Each partition has one batch in flight, with the same producer id after an interruption.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Final, final

from odradek.backup.errors import BackupError
from odradek.backup.topic.calls import AppendBatches
from odradek.backup.topic.marker import TIMEOUT_S, Marker, batch_before
from odradek.backup.topic.points import Point
from odradek.backup.topic.rebatching import Outgoing, Rebatcher
from odradek.backup.topic.survey import PartitionSurvey
from odradek.base.identifiers import LATEST_TIMESTAMP, TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.offset_calls import ListOffsets
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.connection.core.lookups import Leader
from odradek.client.connection.requester import Deadline
from odradek.records.batch import parse_header
from odradek.records.header import SEQUENCE_MAX

QUEUED_BYTES_MAX: Final = 16 << 20


@final
class Loader:
    """`on_progress` receives the number of records that the target has."""

    def __init__(self, admin: AdminClient, target: TopicDescription, marker: Marker, on_progress: Callable[[int], None]) -> None:
        self._admin = admin
        self._target = target
        self._marker = marker
        self._on_progress = on_progress
        self._queues: dict[TopicPartition, deque[Outgoing]] = {}
        self._leaders: dict[TopicPartition, Leader] = {}
        self._queued_bytes = 0
        self._written_count = 0

    async def load(self, point: Point, surveys: Sequence[PartitionSurvey]) -> None:
        """Raises BackupError, StoreError and ClientError."""
        partitions = [TopicPartition(self._target.name, index) for index in range(len(surveys))]
        ends = await self._written_ends(partitions)
        self._written_count = sum(ends.values())
        producer_id, merged_bytes_max = self._marker.producer_id, self._marker.merged_bytes_max
        rebatchers = [
            Rebatcher(survey, producer_id=producer_id, written_end=ends[partition], merged_bytes_max=merged_bytes_max)
            for partition, survey in zip(partitions, surveys, strict=True)
        ]
        async for index, batch, header in point.batches(self._marker.topic):
            await self._queue(partitions[index], rebatchers[index].add(batch, header))
        for partition, rebatcher in zip(partitions, rebatchers, strict=True):
            await self._queue(partition, rebatcher.flush())
        while self._queues:
            await self._send()
        # No response shows a record after a partition's last batch, which could be a duplicate from a concurrent restore.
        await self._written_ends(partitions)

    async def _written_ends(self, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, int]:
        ends = (await self._admin.requester.ask(ListOffsets(LATEST_TIMESTAMP), partitions, Deadline.after(TIMEOUT_S))).all()
        for partition, end in ends.items():
            if end == 0:
                continue
            # A foreign record before the last batch would have moved it away from its sequence number.
            last = parse_header(await batch_before(self._admin, partition, end), 0)
            if (last.producer_id, last.base_sequence) != (self._marker.producer_id, last.base_offset & SEQUENCE_MAX):
                raise _disturbed(partition)
        return ends

    async def _queue(self, partition: TopicPartition, batches: Iterable[Outgoing]) -> None:
        for batch in batches:
            if batch.content:
                self._queues.setdefault(partition, deque()).append(batch)
                self._queued_bytes += len(batch.content)
            while self._queued_bytes > QUEUED_BYTES_MAX:
                await self._send()

    async def _send(self) -> None:
        sent = {partition: queue.popleft() for partition, queue in self._queues.items()}
        self._queues = {partition: queue for partition, queue in self._queues.items() if queue}
        call = AppendBatches(self._target.topic_id, {partition: batch.content for partition, batch in sent.items()}, self._leaders)
        offsets = (await self._admin.requester.ask(call, sent, Deadline.after(TIMEOUT_S))).all()
        for partition, batch in sent.items():
            if offsets[partition] != batch.offset:
                raise _disturbed(partition)
            self._queued_bytes -= len(batch.content)
            self._written_count += batch.record_count
        self._on_progress(self._written_count)


def _disturbed(partition: TopicPartition) -> BackupError:
    return BackupError(
        f"{partition} has records that are not from this restore, so it cannot become a copy of the original. Stop its producers, "
        "save their records if you need them, delete the topic and restore it again; or restore it under another name with --as"
    )
