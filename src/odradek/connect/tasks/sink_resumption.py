"""Makes a sink task resume at the positions in its target; see `core/sink_runs.py` and `plugin/positions.py`.

Every poll passes through `admit`. No record reaches the connector until its partition has a committed run, and the target's position for
that run has been read and checked against the log's history.
"""

from __future__ import annotations

import logging
import secrets
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Final, final

from odradek.base.restored_history import is_restored_between
from odradek.client import Admin, ClientError, ConsumerRecord, OffsetAndMetadata, TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.history.checking import check_positions
from odradek.client.history.consumer_history import ConsumerHistory
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import LogPosition
from odradek.connect.core.sink_runs import RUN_ID_BITS, committed_run, resume_offset, run_metadata, without_run
from odradek.connect.data.target_differences import Difference, report_difference
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.plugin.positions import IfLost, Run, Slot, TargetPosition, TargetPositions
from odradek.connect.tasks.host import TaskPlan

log = logging.getLogger("odradek.connect")

_CHECK_S_MAX: Final = 15.0

# Commits the offsets with their runs. The flag also copies them to the worker's offset store. Raises ClientError.
type Commit = Callable[[Mapping[TopicPartition, int], bool], Awaitable[None]]


def report_divergence(task: str, divergence: LogDiverged) -> None:
    log.warning(
        "a sink's topic was rewound, so its target may have records that Kafka has lost",
        extra={"task": task, "reason": str(divergence), "help": "check the target for the lost offsets, or rebuild it; the sink continues"},
    )
    report_difference(Difference.REPLACED_TOPIC, divergence.partition.topic)


@final
class SinkResumption:
    def __init__(
        self, plan: TaskPlan, group: str, positions: TargetPositions, consumer: Consumer, history: ConsumerHistory, commit: Commit
    ) -> None:
        self._plan, self._positions, self._commit = plan, positions, commit
        positions.connector, positions.group = plan.id.connector, group
        self._consumer, self._history = consumer, history
        # The partitions whose position must be read from the target, with the position up to which their writes have succeeded.
        self._unread: dict[TopicPartition, LogPosition] = {}
        # The partitions that a task without runs has committed, with the leader epoch of that commit.
        self._inherited: dict[TopicPartition, int] = {}
        # The end of each batch that is being repeated, and the records that have arrived of it.
        self._repeat_ends: dict[TopicPartition, int] = {}
        self._held: dict[TopicPartition, list[ConsumerRecord]] = {}

    @property
    def has_unread_positions(self) -> bool:
        return bool(self._unread)

    def on_assigned(self, partition: TopicPartition, committed: OffsetAndMetadata) -> None:
        """The consumer must be at the committed position."""
        metadata = committed.metadata or ""
        run = committed_run(metadata, committed.offset)
        if run is None:
            if metadata and metadata == without_run(metadata) and self._positions.adopt is not None:
                self._inherited[partition] = committed.leader_epoch or 0
            return
        self._positions.runs[partition] = run
        if self._positions.read is not None:
            self._unread[partition] = self._history.position(partition, committed.offset)
        elif run.end > committed.offset:
            self._repeat_ends[partition] = run.end

    def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        for partition in partitions:
            self._positions.forget(partition)
            for by_partition in (self._unread, self._inherited, self._repeat_ends, self._held):
                by_partition.pop(partition, None)

    def metadata(self, partition: TopicPartition, offset: int) -> str:
        run = self._positions.runs.get(partition)
        return "" if run is None and partition in self._inherited else run_metadata(run, partition.topic, offset)

    def held_offsets(self) -> dict[TopicPartition, int]:
        """The first offsets of the records that the consumer has returned, but `admit` has not."""
        return {partition: records[0].offset for partition, records in self._held.items() if records}

    async def admit(self, records: Sequence[ConsumerRecord]) -> Sequence[ConsumerRecord]:
        """Return the records to write now. The consumer returns the others again, also after RetriableError."""
        if self._repeat_ends and not self._unread:
            records = self._whole_batches(records)
        first_offsets = _first_offsets(records)
        try:
            if not self._unread:
                await self._start_runs(first_offsets)
            if self._unread:
                self._put_back(first_offsets)
                return []
            if self._positions.commits_batches and records:
                await self._commit_batch(first_offsets, records)
        except BaseException as error:
            self._put_back(first_offsets)
            if isinstance(error, ClientError):
                raise RetriableError(f"the sink cannot commit its offsets: {error}") from error
            raise
        offsets = self._consumer.positions()
        for partition in first_offsets:
            self._positions.histories[partition] = self._history.position(partition, offsets[partition])
        return records

    def on_moved(self, records: Sequence[ConsumerRecord]) -> None:
        """The target has rejected a batch for its position. The records must be of assigned partitions."""
        first_offsets = _first_offsets(records)
        self._put_back(first_offsets)
        self._unread |= {partition: self._history.position(partition, offset) for partition, offset in first_offsets.items()}

    async def check_target(self) -> None:
        """Notice a restore of the target even if no record arrives. Call it only after a flush. Raises RetriableError."""
        known = {Slot(self._positions.runs[partition].id, partition): position for partition, position in self._positions.stored.items()}
        if self._positions.read is None or self._positions.if_lost is IfLost.CONTINUE or not known:
            return
        found = await self._positions.read(known)
        offsets = self._consumer.positions() | self.held_offsets()
        for slot, position in known.items():
            if found.get(slot) != position and self._positions.slot(slot.partition) == slot and slot.partition in offsets:
                self._unread.setdefault(slot.partition, self._history.position(slot.partition, offsets[slot.partition]))

    def _put_back(self, first_offsets: Mapping[TopicPartition, int]) -> None:
        for partition, offset in (dict(first_offsets) | self.held_offsets()).items():
            self._consumer.seek(partition, offset)
            started = self._positions.stored.get(partition) or self._positions.runs.get(partition)
            if started is not None and started.end > offset:
                self._repeat_ends[partition] = started.end
        self._held.clear()

    def _whole_batches(self, records: Sequence[ConsumerRecord]) -> list[ConsumerRecord]:
        """A repeated batch can arrive in several polls, and the last one can go beyond it."""
        ready = []
        for record in records:
            partition = TopicPartition(record.topic, record.partition)
            if partition not in self._repeat_ends:
                ready.append(record)
            elif record.offset < self._repeat_ends[partition]:
                self._held.setdefault(partition, []).append(record)
        offsets, lags = self._consumer.positions(), self._consumer.lag()
        for partition, end in list(self._repeat_ends.items()):
            offset = offsets.get(partition, -1)
            # A restored log can end before the batch.
            if offset >= end or (partition in self._held and not records and lags.get(partition) == 0):
                ready += self._held.pop(partition, ())
                del self._repeat_ends[partition]
                self._consumer.seek(partition, min(offset, end))
        return ready

    async def _start_runs(self, first_offsets: Mapping[TopicPartition, int]) -> None:
        """Kafka rejects the commit of a task that was replaced, so only a partition's owner starts a run."""
        runs = {
            partition: Run(secrets.randbits(RUN_ID_BITS), offset)
            for partition, offset in first_offsets.items()
            if partition not in self._positions.runs
        }
        if not runs:
            return
        adopted = [partition for partition, run in runs.items() if await self._adopt(Slot(run.id, partition))]
        self._positions.runs |= runs
        try:
            await self._commit({partition: run.start for partition, run in runs.items()}, True)
        except BaseException:
            for partition in runs:
                self._positions.forget(partition)
            raise
        for partition in runs:
            self._inherited.pop(partition, None)
        self._unread |= {partition: self._history.position(partition, runs[partition].start) for partition in adopted}

    async def _adopt(self, slot: Slot) -> bool:
        """The state of an earlier release has no history, so it does not survive a restore of Kafka."""
        committed_epoch = self._inherited.get(slot.partition)
        if committed_epoch is None or self._positions.adopt is None:
            return False
        is_restored = is_restored_between(committed_epoch, self._history.leader_epoch(slot.partition) or 0)
        return not is_restored and await self._positions.adopt(slot)

    async def _commit_batch(self, first_offsets: Mapping[TopicPartition, int], records: Sequence[ConsumerRecord]) -> None:
        runs = self._positions.runs
        for (topic, index), last_offset in {(record.topic, record.partition): record.offset for record in records}.items():
            partition = TopicPartition(topic, index)
            runs[partition] = runs[partition]._replace(end=last_offset + 1)
        await self._commit(first_offsets, False)

    async def resume(self) -> None:
        """Read the unread positions, and seek there.

        Raises:
            RetriableError: the target or Kafka is unavailable.
            PositionLost: the target has lost its position.
        """
        assert self._positions.read is not None, "only a target with positions has unread ones"
        # More partitions can be assigned meanwhile.
        unread = dict(self._unread)
        for partition, handled in unread.items():
            self._seek(partition, handled)
        slots = [Slot(self._positions.runs[partition].id, partition) for partition in unread]
        found = {slot.partition: position for slot, position in (await self._positions.read(slots)).items()}
        checked = await self._checked(found)
        for partition, handled in unread.items():
            result = checked.get(partition)
            if isinstance(result, LogDiverged):
                self._end_run(handled, result, found[partition])
            else:
                self._resume_run(partition, handled, found.get(partition), result)
            del self._unread[partition]

    async def _checked(self, found: Mapping[TopicPartition, TargetPosition]) -> Mapping[TopicPartition, LogPosition | LogDiverged]:
        """A restore of Kafka rewinds the group with the log, and new records then get the offsets that the target has passed."""
        ends = {
            partition: LogPosition.parse(max(position.offset, position.end), position.history)
            for partition, position in found.items()
            if max(position.offset, position.end) > self._unread[partition].offset
        }
        if not ends:
            return {}
        try:
            async with Admin(settings=self._plan.client.admin_of_consumer()) as admin:
                return await check_positions(admin.requester, ends, _CHECK_S_MAX)
        except ClientError as error:
            raise RetriableError(f"the sink cannot check its target's position in Kafka: {error}") from error

    def _end_run(self, handled: LogPosition, divergence: LogDiverged, position: TargetPosition) -> None:
        partition = divergence.partition
        report_divergence(str(self._plan.id), divergence)
        self._positions.forget(partition)
        self._repeat_ends.pop(partition, None)
        offset = min(divergence.resume.offset, position.offset)
        # The consumer checks `handled` itself.
        if offset > handled.offset and not divergence.is_replaced:
            self._seek(partition, divergence.resume.at(offset))

    def _resume_run(
        self, partition: TopicPartition, handled: LogPosition, position: TargetPosition | None, checked: LogPosition | None
    ) -> None:
        run = self._positions.runs[partition]
        offset = resume_offset(run, handled.offset, None if position is None else position.offset, self._positions.if_lost)
        if offset is None:
            raise self._positions.lost(
                f"The target had the records of {partition} before offset {run.stored}, but it has lost the sink's position: it was "
                "emptied, restored or replaced"
            )
        if offset < handled.offset:
            details = {"task": str(self._plan.id), "partition": str(partition), "first_offset": offset}
            log.warning(
                "a sink's target has lost records, which are written again",
                extra={**details, "help": "the target was restored or emptied; nothing needs to be done"},
            )
        self._positions.set(partition, position)
        self._seek(partition, (checked or handled).at(offset))
        self._repeat_ends.pop(partition, None)
        if position is not None and position.end > offset:
            self._repeat_ends[partition] = position.end

    def _seek(self, partition: TopicPartition, position: LogPosition) -> None:
        self._history.seek(partition, position)
        # The target may have the records that the consumer has skipped. If it does not, the consumer skips them again.
        self._history.take_skipped(partition)


def _first_offsets(records: Sequence[ConsumerRecord]) -> dict[TopicPartition, int]:
    offsets = {(record.topic, record.partition): record.offset for record in reversed(records)}
    return {TopicPartition(*partition): offset for partition, offset in offsets.items()}
