"""The records that `Consumer.process` has taken and not finished: which offsets can be committed, and how many more records fit.

Half of each limit, for records and for bytes, is divided evenly among the partitions, so that stuck ones never block the others. Beyond
its own share, a partition may take more while it holds less than the partitions together leave of that half. It is also full when the
offsets of its finished records might no longer fit into a commit's metadata.

mypyc compiles this module; it also runs interpreted.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Sequence, Sized
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.consumer.core.positions import NO_EPOCH, PartitionState
from odradek.client.processing.core import finished_offsets as finished
from odradek.client.processing.core.options import ProcessOptions
from odradek.client.processing.core.scheduler import Job, Scheduler

# The default of the broker's `offset.metadata.max.bytes`.
METADATA_CHARACTERS_MAX: Final = 4_096
_HEADER_BYTES: Final = 128


@final
class FailureHistory:
    """What the earlier calls of a record mean for its next one. A record that never fails has none."""

    __slots__ = ("batch_size_max", "deferral_count", "explained_after", "is_refunded")

    def __init__(self) -> None:
        # The success of a call with a higher number shows that the record failed while the service worked. None until it fails alone.
        self.explained_after: int | None = None
        self.is_refunded = False
        # The largest batch that may contain the record, or 0 if none of its batches has failed.
        self.batch_size_max = 0
        # How often its handler has raised `RetryAfter`.
        self.deferral_count = 0


@final
class RecordJob(Job):
    """A raw record. `size` is what it counts towards `buffer_bytes`."""

    __slots__ = ("history", "partition", "record", "size")

    def __init__(self, lane: Hashable, record: ConsumerRecord, size: int, partition: PartitionBacklog) -> None:
        Job.__init__(self, lane)
        self.record = record
        self.size = size
        self.partition = partition
        self.history: FailureHistory | None = None

    def ensure_history(self) -> FailureHistory:
        if self.history is None:
            self.history = FailureHistory()
        return self.history


@final
class PartitionBacklog:
    """The unfinished records of one assigned partition. A partition that is revoked and assigned again gets a new one."""

    __slots__ = ("_inherited", "_inherited_commit", "held", "is_paused", "is_released", "jobs", "resume_count", "size", "state")

    def __init__(self, state: PartitionState) -> None:
        self.state = state
        # In the order in which they were taken.
        self.jobs: dict[RecordJob, None] = {}
        self.size = 0
        # If the partition is full, it is checked again when no more than this many records are left.
        self.resume_count = -1
        # True once the partition is being handed over, after which none of its records starts.
        self.is_released = False
        # Whether the application has paused the partition, and the jobs that would have started meanwhile.
        self.is_paused = False
        self.held: list[RecordJob] = []
        self._inherited_commit: OffsetAndMetadata | None = None
        self._inherited: finished.FinishedOffsets | None = None

    def inherited(self) -> finished.FinishedOffsets | None:
        """What the previous owner has finished, as long as the partition is read on from that owner's commit."""
        commit = self.state.resumed_from
        if commit is not self._inherited_commit:
            self._inherited_commit = commit
            self._inherited = None if commit is None else finished.from_metadata(commit.metadata, commit.offset)
        return self._inherited

    def commit(self, position: int, metadata_bytes_max: int) -> OffsetAndMetadata:
        """The offset and the metadata to commit. `position` is the offset after the records that were taken."""
        leader_epoch = self.state.leader_epoch
        offsets = [job.record.offset for job in self.jobs]
        progress = finished.finished_offsets(offsets, position, leader_epoch, self.inherited())
        metadata = finished.to_metadata(progress, metadata_bytes_max)
        # The epoch of a later record also reveals a truncation below the offset.
        return OffsetAndMetadata(progress.start, metadata, None if leader_epoch == NO_EPOCH else leader_epoch)

    def first_unfinished_offset(self) -> int | None:
        return next(iter(self.jobs)).record.offset if self.jobs else None

    def metadata_size_bound(self, added_count: int) -> int:
        """The size that the metadata can reach after this many more records are taken."""
        if not self.jobs:
            return 0
        position = self.state.position or 0
        first_offset = next(iter(self.jobs)).record.offset
        return finished.size_bound(len(self.jobs) + added_count, max(position - first_offset, 0) + added_count)


@final
class Backlog:
    """Passes the records that it takes to `scheduler`."""

    def __init__(self, options: ProcessOptions, assignment: Sized) -> None:
        self._assignment = assignment
        # Each lane of a batch takes one of the scheduler's slots. The dispatcher limits the calls.
        self.scheduler = Scheduler[RecordJob](options.concurrency * (options.batch_size or 1))
        self.partitions: dict[TopicPartition, PartitionBacklog] = {}
        self.metadata_characters_max = METADATA_CHARACTERS_MAX
        self._order = options.order
        self._records_max = options.buffer_records
        self._bytes_max = options.buffer_bytes
        self.record_count = 0
        self.size = 0

    def of(self, state: PartitionState) -> PartitionBacklog:
        if state.partition not in self.partitions:
            self.partitions[state.partition] = PartitionBacklog(state)
        return self.partitions[state.partition]

    def allowance(self, partition: PartitionBacklog, count_max: int) -> int:
        """How many more records the partition may take now, up to `count_max`. `take` also applies the limit for bytes."""
        if partition.is_released or self._space(partition.size, self.size, self._bytes_max) <= 0:
            return 0
        count = min(self._space(len(partition.jobs), self.record_count, self._records_max), count_max)
        capacity = finished.metadata_capacity(self.metadata_characters_max)
        # If the broker accepts no useful metadata, waiting would not prevent repeats.
        while count > 0 and capacity > finished.size_bound(0, 0) and partition.metadata_size_bound(count) > capacity:
            count //= 2
        return max(count, 0)

    def _space(self, own: int, total: int, limit: int) -> int:
        """How much more a partition may take, in records or in bytes. One that holds nothing may always take a record."""
        half = limit // 2
        own_share = max(half // max(len(self._assignment), 1), 1)
        return max(own_share - own, (half - total - own + 1) // 2)

    def take(self, partition: PartitionBacklog, records: Sequence[ConsumerRecord], leader_epoch: int) -> int:
        """Queue the next records of a partition, which all have this epoch. Return how many were taken or skipped, at least one."""
        inherited = partition.inherited()
        if inherited is not None and (leader_epoch > inherited.leader_epoch or records[0].offset >= inherited.end):
            inherited = partition.state.resumed_from = None
        topic_partition = partition.state.partition
        is_by_key = self._order == "key"
        lane: Hashable = topic_partition if self._order == "partition" else None
        size_max = self._space(partition.size, self.size, self._bytes_max)
        jobs = partition.jobs
        count_before = len(jobs)
        taken_count = taken_size = 0
        for record in records:
            taken_count += 1
            if inherited is not None and record.offset in inherited:
                continue
            key = record.key
            if is_by_key:
                lane = None if key is None else (topic_partition, key)
            size = _size(key) + _size(record.value)
            if record.headers:
                for header in record.headers:
                    size += _HEADER_BYTES + len(header.key) + _size(header.value)
            job = RecordJob(lane, record, size, partition)
            jobs[job] = None
            self.scheduler.add(job)
            taken_size += size
            if taken_size >= size_max:
                break
        partition.size += taken_size
        self.size += taken_size
        self.record_count += len(jobs) - count_before
        return taken_count

    def finish(self, job: RecordJob) -> bool:
        """Allow commits to pass a record. Return True if its partition was full and should be checked again."""
        partition = job.partition
        jobs = partition.jobs
        if job not in jobs:
            # The partition was dropped while the handler ran.
            return False
        del jobs[job]
        partition.size -= job.size
        self.size -= job.size
        self.record_count -= 1
        return len(jobs) == partition.resume_count

    def hold(self, job: RecordJob) -> None:
        """Set a job of a paused partition aside instead of running it."""
        self.scheduler.suspend(job)
        job.partition.held.append(job)

    def set_paused(self, partition: PartitionBacklog, *, is_paused: bool) -> None:
        partition.is_paused = is_paused
        while partition.held and not is_paused:
            self.scheduler.resume(partition.held.pop())

    def release(self, partitions: Collection[PartitionBacklog]) -> None:
        """Start no more records of these partitions. Their unfinished records still limit commits."""
        for partition in partitions:
            partition.is_released = True
        self.scheduler.withdraw(lambda job: job.partition.is_released)

    def drop(self, partition: PartitionBacklog) -> None:
        """Forget a released partition."""
        del self.partitions[partition.state.partition]
        self.clear(partition)

    def clear(self, partition: PartitionBacklog) -> None:
        """Let commits pass the unfinished records of a released partition."""
        self.size -= partition.size
        self.record_count -= len(partition.jobs)
        partition.size = 0
        partition.jobs.clear()

    def commits(self, positions: dict[TopicPartition, OffsetAndMetadata]) -> dict[TopicPartition, OffsetAndMetadata]:
        """Replace the consumer's positions by what is safe to commit."""
        capacity = finished.metadata_capacity(self.metadata_characters_max)
        commits = {}
        for topic_partition, position in positions.items():
            partition = self.partitions.get(topic_partition)
            commits[topic_partition] = position if partition is None else partition.commit(position.offset, capacity)
        return commits


def _size(data: bytes | None) -> int:
    return 0 if data is None else len(data)
