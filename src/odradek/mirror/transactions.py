"""Writes to the target cluster. The copies, the progress and the offset mapping of a set of records share one transaction."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import pairwise
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.errors import BrokerError, BufferFull, ClientError
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.producer import Producer
from odradek.mirror.copy_checks import copy_ids_of
from odradek.mirror.core.copied_offsets import CopiedOffsets, Run, runs_of
from odradek.mirror.core.copy_state import CopyState
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.internal_records import place_key, progress_value, run_key, run_value
from odradek.mirror.core.progress import Progress
from odradek.mirror.reading import copied_offsets_of, progress_of
from odradek.mirror.topic_tail import TIMEOUT_S, first_record

# A producer would wait for its whole delivery timeout for a partition that was deleted.
_DELETION_CHECK_S: Final = 1.0
# Errors that concern one record or one topic, and not the whole target.
_REJECTIONS: Final = frozenset(
    {
        ErrorCode.MESSAGE_TOO_LARGE,
        ErrorCode.RECORD_LIST_TOO_LARGE,
        ErrorCode.INVALID_RECORD,
        ErrorCode.INVALID_TIMESTAMP,
        ErrorCode.INVALID_TOPIC_EXCEPTION,
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    }
)

RecordsByPartition = Mapping[TopicPartition, Sequence[ConsumerRecord]]


@final
class RecordRejected(Exception):
    """The target rejected at least one record. The transaction was aborted, and the `Transactions` object is still usable."""

    def __init__(self, reason: str, accepted_count: int) -> None:
        super().__init__(reason)
        # How many of the first records the target had accepted.
        self.accepted_count = accepted_count


@final
class CopyWentBack(ClientError):
    """A copy ends at `end`, before records that were committed to it. The transaction was aborted."""

    def __init__(self, partition: TopicPartition, end: int) -> None:
        super().__init__(f"the copy of {partition} was deleted, or has lost records")
        self.partition = partition
        self.end = end


@final
class Transactions:
    """After a `ClientError`, `progress` and `offsets` may be ahead of the target: continue with a new object."""

    def __init__(self, flow: Flow, producer: Producer, target: AdminClient) -> None:
        self.progress: dict[TopicPartition, Progress] = {}
        self.offsets: defaultdict[TopicPartition, CopiedOffsets] = defaultdict(CopiedOffsets)
        # The source and target offsets of the last record copied in each partition.
        self.pairs: dict[TopicPartition, tuple[int, int]] = {}
        self._flow = flow
        self._producer = producer
        self._target = target
        # The partitions in which no copy was aborted after the last committed one.
        self._settled: set[TopicPartition] = set()
        # The latest progress records. The last may be part of a transaction that has failed.
        self._acknowledged: Delivery | None = None
        self._latest: Delivery | None = None

    def written(self) -> dict[TopicPartition, int]:
        """The offset in the target after the latest progress record that it has acknowledged, if there is one."""
        self._note_acknowledged()
        if self._acknowledged is None:
            return {}
        record = self._acknowledged.result()
        return {TopicPartition(record.topic, record.partition): (record.offset or 0) + 1}

    def _note_acknowledged(self) -> None:
        if self._latest is not None and self._latest.is_done and self._latest.error is None:
            self._acknowledged = self._latest

    async def load(self) -> None:
        """Read the stored state. The producer must have started, so that no earlier mirror has a transaction open."""
        self.progress.update(await progress_of(self._flow))
        self.offsets.update(await copied_offsets_of(self._flow))

    async def copy(self, records: RecordsByPartition, progress_at: Callable[[TopicPartition, int], Progress]) -> None:
        """Copy all of the records or none. Raises RecordRejected or ClientError."""
        partitions = set(records)
        settled = self._settled & partitions
        self._settled -= partitions
        async with self._producer.transaction():
            delivered = await self._delivered_unless_deleted(records)
            mapped = {each: runs_of((source, sent.result().offset or 0) for source, sent in pairs) for each, pairs in delivered.items()}
            states = {each: await self._state_after(each, runs, is_settled=each in settled) for each, runs in mapped.items()}
            for partition, runs in mapped.items():
                if self.progress[partition].offset == 0 and not self.offsets[partition].runs and runs[0].source > 0:
                    # A group whose offset precedes the first copied record resumes at that record.
                    runs.insert(0, Run(0, runs[0].copy, 0))
                source_end = runs[-1].source + runs[-1].length
                self.pairs[partition] = source_end - 1, states[partition].end - 1
                await self._put(partition, progress_at(partition, source_end)._replace(copy=states[partition]))
                for dropped in self.offsets[partition].add(runs):
                    await self._send(self._flow.runs_topic, run_key(partition, dropped), None)
                for run in runs:
                    await self._send(self._flow.runs_topic, run_key(partition, run), run_value(run))
            # This request overlaps with those of the records above.
            await self.require_same_copies(partitions)
        self._settled |= partitions

    async def require_same_copies(self, partitions: Collection[TopicPartition]) -> None:
        """Raise ClientError if a copy is not the topic that its progress describes. A write can recreate a deleted topic."""
        ids = await copy_ids_of(self._flow, self._target, {partition.topic for partition in partitions})
        for partition in partitions:
            if partition.topic not in ids or not self.progress[partition].applies_to_copy(ids[partition.topic]):
                raise ClientError(f"the copy of {partition.topic} was deleted")

    async def _delivered_unless_deleted(self, records: RecordsByPartition) -> Mapping[TopicPartition, Sequence[tuple[int, Delivery]]]:
        delivering = asyncio.create_task(self._delivered(records))
        try:
            while not (await asyncio.wait([delivering], timeout=_DELETION_CHECK_S))[0]:
                await self.require_same_copies(records)
            return delivering.result()
        finally:
            delivering.cancel()
            await asyncio.gather(delivering, return_exceptions=True)

    async def _state_after(self, partition: TopicPartition, runs: Sequence[Run], *, is_settled: bool) -> CopyState:
        """Account for the offsets of the copy that precede and separate the new runs."""
        state = self.progress[partition].copy
        assert state is not None
        if runs[0].copy < state.end:
            raise CopyWentBack(partition, runs[0].copy)
        others = [range(before.copy + before.length, after.copy) for before, after in pairwise(runs)]
        gap = range(state.end, runs[0].copy)
        marker_count = 1 if state.end else 0
        if len(gap) > marker_count and (is_settled or await self._may_have_records(self._flow.copy_of(partition), gap)):
            others.append(gap)
        return state.with_others(others)._replace(end=runs[-1].copy + runs[-1].length)

    async def _may_have_records(self, copy: TopicPartition, gap: range) -> bool:
        """False if the gap has only aborted copies and markers."""
        stable = (await PartitionReader(self._target.requester, TIMEOUT_S).ends([copy]))[copy]
        return stable < gap.stop or await first_record(self._target, copy, [gap]) is not None

    async def store(self, progress: Mapping[TopicPartition, Progress]) -> None:
        """Store progress without copying anything."""
        if progress:
            async with self._producer.transaction():
                for partition, one in progress.items():
                    await self._put(partition, one)

    async def rewind(self, partition: TopicPartition, progress: Progress) -> None:
        """Move a partition's progress and offset mapping back. Its copies stay."""
        async with self._producer.transaction():
            self.pairs.pop(partition, None)
            await self._put(partition, progress)
            for run in self.offsets[partition].truncate(progress.offset):
                await self._send(self._flow.runs_topic, run_key(partition, run), None)
            for run in self.offsets[partition].runs[-1:]:
                await self._send(self._flow.runs_topic, run_key(partition, run), run_value(run))

    async def reset(self, progress: Mapping[TopicPartition, Progress]) -> None:
        """Replace the progress of partitions, and delete their offset mapping."""
        if progress:
            async with self._producer.transaction():
                for partition, new in progress.items():
                    self._settled.discard(partition)
                    self.pairs.pop(partition, None)
                    await self._put(partition, new)
                    for run in self.offsets.pop(partition, CopiedOffsets()).runs:
                        await self._send(self._flow.runs_topic, run_key(partition, run), None)

    async def _put(self, partition: TopicPartition, progress: Progress) -> None:
        self.progress[partition] = progress
        value = progress_value(progress)
        self._note_acknowledged()
        self._latest = await self._send(self._flow.places_topic, place_key(self._flow.source.alias, partition), value)

    async def _send(self, topic: str, key: bytes, value: bytes | None) -> Delivery:
        while True:
            try:
                return self._producer.send(topic, value, key=key)
            except BufferFull:
                await self._producer.wait_for_buffer_space()

    async def _delivered(self, records: RecordsByPartition) -> Mapping[TopicPartition, Sequence[tuple[int, Delivery]]]:
        sent: defaultdict[TopicPartition, list[tuple[int, Delivery]]] = defaultdict(list)
        failure: ClientError | None = None
        try:
            for partition, own_records in records.items():
                topic = self._flow.naming.in_target(partition.topic)
                for record in own_records:
                    while (delivery := self._buffered(topic, record)) is None:
                        await self._producer.wait_for_buffer_space()
                    sent[partition].append((record.offset, delivery))
            await self._producer.flush()
        except ClientError as error:
            failure = error
        errors = [one for deliveries in sent.values() for _, delivery in deliveries if (one := delivery.error) is not None]
        if failure is not None:
            errors.insert(0, failure)
        for one in errors:
            if isinstance(one, BrokerError) and one.code in _REJECTIONS:
                advice = self._size_advice() if one.code == ErrorCode.MESSAGE_TOO_LARGE else ""
                raise RecordRejected(f"{one}{advice}", _accepted_count(sent)) from one
        if errors:
            raise errors[0]
        return sent

    def _size_advice(self) -> str:
        """A record that fits in the source can be larger with the mirror's codec."""
        return f"; raise the topic's max.message.bytes, or set {self._flow.target.alias}.producer.compression.type to the source's codec"

    def _buffered(self, topic: str, record: ConsumerRecord) -> Delivery | None:
        """None if the producer's buffer is full."""
        try:
            return self._producer.send(
                topic,
                record.value,
                key=record.key,
                partition=record.partition,
                headers=record.headers,
                timestamp_ms=record.timestamp_ms if record.timestamp_ms >= 0 else None,
            )
        except BufferFull:
            return None
        except Misuse as error:  # the record is larger than max.request.size
            raise RecordRejected(str(error), 0) from error


def _accepted_count(sent: Mapping[TopicPartition, Sequence[tuple[int, Delivery]]]) -> int:
    deliveries = [delivery for pairs in sent.values() for _, delivery in pairs]
    return next((index for index, delivery in enumerate(deliveries) if not delivery.is_done or delivery.error), len(deliveries))
