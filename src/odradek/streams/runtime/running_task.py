"""An active task whose state is restored: it queues input, feeds the task core, and knows which offsets to commit."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final, TypeAlias, final

from odradek.client import ConsumerRecord, OffsetAndMetadata, TopicPartition
from odradek.client.consumer.core.positions import NO_EPOCH
from odradek.client.processing.core.finished_offsets import finished_offsets
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.records import OutputRecord, RunIterator
from odradek.streams.runtime.async_operators import AsyncOperators
from odradek.streams.runtime.checks.join_order_check import JoinOrderCheck
from odradek.streams.runtime.input_queues import InputQueues
from odradek.streams.runtime.positions.offset_metadata import (
    CHANGELOG_END_PREFIX,
    RESET,
    UNKNOWN_TIME,
    changelog_end_name,
    decode_finished_offsets,
    decode_offset_metadata,
    encode_offset_metadata,
    with_finished_offsets,
)
from odradek.streams.runtime.state.task_state import TaskState
from odradek.streams.stores.signatures import signature_name
from odradek.streams.watermarks.task_progress import TaskProgress

Positions: TypeAlias = Mapping[TopicPartition, OffsetAndMetadata]

# A task that holds back more changelog records than this requests a commit, which waits for its async calls.
_HELD_RECORDS_MAX: Final = 10_000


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
        # The values of the offset metadata at the start or at the last commit. The dict is replaced, never modified.
        self.committed_values: dict[str, int] = {}
        self.paused: set[TopicPartition] = set()
        self.records_processed = 0
        # While this is set, the queued records wait for the `GrowthGuard`.
        self.is_held = False
        # Whether the application's owner has paused the task at some time.
        self.was_paused = False
        # The partitions whose next offset follows from the state. In the others, a user or the reset policy has chosen it.
        self.continued = {partition for partition, offset in committed.items() if offset.metadata}
        # The first commit includes these offsets even if they have not changed, because the position topic may lack them.
        self._unsaved = set(committed)
        # When the history of each changelog is next extended to its position.
        self.history_due_s: dict[TopicPartition, float] = {}
        # None unless something in or after this task waits for watermarks.
        self.progress: TaskProgress | None = None
        self.async_calls = AsyncOperators(core)
        # The records past the committed offsets that the previous owner has finished, until a commit has passed them.
        decoded = {partition: decode_finished_offsets(offset) for partition, offset in committed.items()}
        self._inherited = {partition: finished for partition, finished in decoded.items() if finished is not None}
        self._held_changes: list[OutputRecord] = []
        extractors = {one: core.timestamp_of for one in partitions if core.has_timestamp_extractor(one.topic)}
        preloaded = {one for one in partitions if core.is_preloaded(one.topic)}
        self.queues = InputQueues(partitions, extractors, idle_ms_max, preloaded)
        self.queues.is_loading = preloaded < partitions and any(one.topic in core.sub_topology.repartition_sources for one in preloaded)
        self._join_order: JoinOrderCheck
        for partition, offset in committed.items():
            partition_time_ms, values = decode_offset_metadata(offset.metadata)
            if not offset.metadata:
                values[RESET] = 1
            core.set_partition_time(partition.topic, partition_time_ms)
            for name, value in values.items():
                core.context.offset_metadata[name] = max(value, core.context.offset_metadata.get(name, value))
        self.is_ahead_of_commit = any(map(self._has_uncommitted_changes, state.changelogs.keys() - partitions))
        self._update_ends()

    def _has_uncommitted_changes(self, changelog: TopicPartition) -> bool:
        """Java records neither signatures nor changelog ends, so nothing is known after its commits."""
        values, topic_id = self.core.context.offset_metadata, self.state.topic_ids.get(changelog)
        if not topic_id or (self.committed and signature_name(self.state.changelogs[changelog].name) not in values):
            return False
        return self.state.positions[changelog] > values.get(changelog_end_name(topic_id), 0)

    def _update_ends(self) -> None:
        """Forget the recorded ends of changelogs that were removed, recreated or truncated, and record the restored ones."""
        values = self.core.context.offset_metadata
        for name in [name for name in values if name.startswith(CHANGELOG_END_PREFIX)]:
            del values[name]
        self.on_flushed({one: position for one, position in self.state.positions.items() if position})

    def start(self, *, has_watermarks: bool) -> None:
        """Initialize the operators, which may already write to the stores."""
        self.state.is_dirty = True
        self.state.hide_uncommitted()
        self.core.start()
        self.core.expiry.is_batch_limited = True
        self.committed_values = dict(self.core.context.offset_metadata)
        self.async_calls = AsyncOperators(self.core, has_watermarks=has_watermarks)
        self._join_order = JoinOrderCheck(self.core, self.partitions)

    def add(self, partition: TopicPartition, records: Sequence[ConsumerRecord], positions: Callable[[], Positions]) -> None:
        """Queue the next records of a partition, except those that have already finished. `positions` are the consumer's."""
        finished = self._inherited.get(partition)
        if finished is not None and records[0].offset < finished.end:
            leader_epoch = positions()[partition].leader_epoch
            is_rewritten = leader_epoch is not None and leader_epoch > finished.leader_epoch
            if is_rewritten or records[0].offset < finished.start:
                del self._inherited[partition]
            else:
                records = [record for record in records if record.offset not in finished]
        if records:
            self.queues.add(partition, records)

    def process(self, count_max: int, lag_of: Callable[[TopicPartition], int | None], now_ms: int) -> int:
        """Process up to `count_max` records, and return their number."""
        self.core.context.is_interrupted = False
        self.core.expiry.start_batch()
        self._join_order.check(self.queues)
        if self.is_held:
            count_max = 0
        count_before, process = self.queues.count, self.core.process
        if self.async_calls:
            self._forward_results()
            count_max = min(count_max, self.async_calls.free_slots())
        for topic, run in self.queues.take(count_max, lag_of, now_ms, self.async_calls.blocks if self.async_calls else None):
            self.state.is_dirty = True
            remaining = iter(run) if isinstance(run, list) else RunIterator(run)
            process(topic, remaining, run)
            if self.core.context.is_interrupted:
                self.queues.put_back([*self.core.expiry.take_postponed(), *remaining])
                break
        self.records_processed += count_before - self.queues.count
        return count_before - self.queues.count

    def _forward_results(self) -> None:
        self.state.is_dirty |= self.async_calls.is_pending
        self.async_calls.forward_finished()

    def has_work(self, now_ms: int) -> bool:
        """Whether a task without async operators has records to process or punctuators to run."""
        return self.queues.count > 0 or now_ms >= self.core.next_wall_clock_punctuation()

    def punctuate(self) -> None:
        """Run the wall-clock punctuators that are due."""
        was_dirty, self.state.is_dirty = self.state.is_dirty, True
        self.state.is_dirty = self.core.punctuate_wall_clock() or was_dirty

    def prepare_flush(self, advance_time: Callable[[RunningTask], None]) -> bool:
        """Start the async calls that `flush` would wait for. Return True if there are none left."""
        self._forward_results()
        if self.state.is_dirty and not self.async_calls.delays_commit:
            self.core.flush()
        if self.progress is not None and not self.async_calls.delays_commit:
            advance_time(self)
        return not self.async_calls.delays_commit

    async def flush(self, advance_time: Callable[[RunningTask], None]) -> None:
        """Finish what the commit has to include: calls of async operators, cached updates, and due windows."""
        if self.async_calls:
            self._forward_results()
        await self._flush_operators()
        if self.progress is not None:
            advance_time(self)
            await self._flush_operators()
            self.progress.on_flushed()

    async def _flush_operators(self) -> None:
        while self.state.is_dirty:
            await self.async_calls.finish()
            self.core.flush()
            if not self.async_calls.delays_commit:
                return

    def positions(self, consumed: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """The offsets of the next records to process, given the consumer's positions."""
        waiting = {one: self.queues.first_offset(one) for one in self.partitions if one in consumed}
        return {one: consumed[one] if offset is None else offset for one, offset in waiting.items()}

    def take_output(self, *, is_transactional: bool) -> list[OutputRecord]:
        """The records to send now. Without a transaction, changelog records wait until no async call is pending.

        An operator can delete a record from its store when it forwards it, as an outer join does. If that deletion were written and the
        call then failed, nothing would emit the record again.
        """
        output = self.core.take_output()
        if not is_transactional and self.async_calls.delays_commit:
            topics = {one.topic for one in self.state.changelogs}
            self._held_changes += [record for record in output if record[0] in topics]
            self.core.context.commit_requested |= len(self._held_changes) > _HELD_RECORDS_MAX
            return [record for record in output if record[0] not in topics]
        if self._held_changes:
            output, self._held_changes = self._held_changes + output, []
        return output

    def changed_offsets(self, positions: Mapping[TopicPartition, OffsetAndMetadata]) -> dict[TopicPartition, OffsetAndMetadata]:
        """The offsets that differ from the committed ones. Without a waiting record, the consumer's position also passes markers."""
        found = {}
        replayable = self.async_calls.replayable_offsets()
        for partition in self.partitions:
            first_offset = self.queues.first_offset(partition)
            position = positions.get(partition)
            if first_offset is not None:
                # The epoch of a later record also reveals a truncation below this offset.
                position = OffsetAndMetadata(first_offset, "", None if position is None else position.leader_epoch)
            if position is not None:
                time_ms = self.core.partition_times.get(partition.topic, UNKNOWN_TIME)
                metadata, before = encode_offset_metadata(time_ms, self.core.context.offset_metadata), self.committed.get(partition)
                if partition in replayable or partition in self._inherited:
                    leader_epoch = NO_EPOCH if position.leader_epoch is None else position.leader_epoch
                    unfinished = replayable.get(partition, ())
                    finished = finished_offsets(unfinished, position.offset, leader_epoch, self._inherited.get(partition))
                    metadata = with_finished_offsets(metadata, finished)
                    position = OffsetAndMetadata(finished.start, "", position.leader_epoch)
                if before is None or partition in self._unsaved or (before.offset, before.metadata) != (position.offset, metadata):
                    found[partition] = OffsetAndMetadata(position.offset, metadata, position.leader_epoch)
        return found

    def on_flushed(self, written: Mapping[TopicPartition, int]) -> None:
        """The changelogs have the task's records up to these offsets."""
        for changelog in (one for one in self.state.changelogs if one in written and one not in self.partitions):
            self.state.positions[changelog] = written[changelog]
            if topic_id := self.state.topic_ids.get(changelog):
                self.core.context.offset_metadata[changelog_end_name(topic_id)] = written[changelog]

    def on_committed(self, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        """Kafka has committed everything that the task has processed, so the local state can follow."""
        own = {one: offsets[one] for one in self.partitions if one in offsets}
        self.committed |= own
        self._unsaved.difference_update(own)
        self.committed_values = dict(self.core.context.offset_metadata)
        self._inherited = {
            partition: finished for partition, finished in self._inherited.items() if self.committed[partition].offset < finished.end
        }
        if self.progress is not None:
            self.progress.on_committed()
        self.state.positions |= {one: offset.offset for one, offset in own.items() if one in self.state.changelogs}
        if self.state.is_dirty:
            self.state.commit()
            self.state.note_committed_expiry()

    def stop(self) -> None:
        """Close the operators. The state returns to the last commit."""
        try:
            self.core.close()
        finally:
            # What an operator writes while it closes reaches no changelog, so an in-memory store must not keep it.
            self.state.is_dirty |= bool(self.core.context.output)
            self.state.release_core()
