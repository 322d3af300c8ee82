"""An active task whose state is restored: it queues input, feeds the task core, and knows which offsets to commit."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import final

from odradek.client import OffsetAndMetadata, TopicPartition
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.processors.async_calls import AsyncOperators
from odradek.streams.runtime.input_queues import InputQueues
from odradek.streams.runtime.offset_metadata import UNKNOWN_TIME, decode_offset_metadata, encode_offset_metadata
from odradek.streams.runtime.task_state import TaskState


@final
class RunningTask:
    """`committed` has the group's offsets, for those of `partitions` that have one."""

    def __init__(
        self,
        task_id: TaskId,
        state: TaskState,
        partitions: frozenset[TopicPartition],
        committed: Mapping[TopicPartition, OffsetAndMetadata],
        idle_ms_max: int,
    ) -> None:
        self.id = task_id
        self.state = state
        self.core = core = state.core
        self.partitions = partitions
        self.committed = dict(committed)
        self.paused: set[TopicPartition] = set()
        self.records_processed = 0
        self.async_calls = AsyncOperators(core)
        extractors = {one: core.timestamp_of for one in partitions if core.has_timestamp_extractor(one.topic)}
        self.queues = InputQueues(partitions, extractors, idle_ms_max)
        for partition, offset in committed.items():
            partition_time_ms, values = decode_offset_metadata(offset.metadata)
            core.set_partition_time(partition.topic, partition_time_ms)
            for name, value in values.items():
                core.context.offset_metadata[name] = max(value, core.context.offset_metadata.get(name, value))

    def start(self) -> None:
        """Initialize the operators, which may already write to the stores."""
        self.state.is_dirty = True
        self.core.start()
        self.async_calls = AsyncOperators(self.core)

    def process(self, count_max: int, lag_of: Callable[[TopicPartition], int | None], now_ms: int) -> int:
        """Process up to `count_max` records, and return their number."""
        count_before, process = self.queues.count, self.core.process
        if self.async_calls:
            self.async_calls.forward_finished()
            count_max = min(count_max, self.async_calls.free_slots())
        for topic, run in self.queues.take(count_max, lag_of, now_ms):
            self.state.is_dirty = True
            process(topic, run)
        self.async_calls.next_calls()
        self.records_processed += count_before - self.queues.count
        return count_before - self.queues.count

    def punctuate(self) -> None:
        """Run the wall-clock punctuators that are due."""
        was_dirty, self.state.is_dirty = self.state.is_dirty, True
        self.state.is_dirty = self.core.punctuate_wall_clock() or was_dirty

    async def flush(self) -> None:
        """Finish everything that the processed records have started: calls of async operators, and cached updates."""
        while self.state.is_dirty:
            await self.async_calls.finish()
            self.core.flush()
            if not self.async_calls.is_pending:
                return

    def changed_offsets(self, positions: Mapping[TopicPartition, OffsetAndMetadata]) -> dict[TopicPartition, OffsetAndMetadata]:
        """The offsets that differ from the committed ones. Without a waiting record, the consumer's position also passes markers."""
        found = {}
        for partition in self.partitions:
            first_offset = self.queues.first_offset(partition)
            position = positions.get(partition) if first_offset is None else OffsetAndMetadata(first_offset)
            if position is not None:
                time_ms = self.core.partition_times.get(partition.topic, UNKNOWN_TIME)
                metadata, before = encode_offset_metadata(time_ms, self.core.context.offset_metadata), self.committed.get(partition)
                if before is None or (before.offset, before.metadata) != (position.offset, metadata):
                    found[partition] = OffsetAndMetadata(position.offset, metadata, position.leader_epoch)
        return found

    def on_flushed(self, written: Mapping[TopicPartition, int]) -> None:
        """The changelogs have the task's records up to these offsets."""
        self.state.positions |= {one: written[one] for one in self.state.changelogs if one in written and one not in self.partitions}

    def on_committed(self, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        """Kafka has committed everything that the task has processed, so the local state can follow."""
        own = {one: offsets[one] for one in self.partitions if one in offsets}
        self.committed |= own
        self.state.positions |= {one: offset.offset for one, offset in own.items() if one in self.state.changelogs}
        if self.state.is_dirty:
            self.state.commit()

    def stop(self) -> None:
        """Close the operators. The state returns to the last commit."""
        try:
            self.core.close()
        finally:
            self.state.release_core()
