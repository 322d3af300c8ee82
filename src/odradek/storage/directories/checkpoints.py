"""Writes the checkpoint files of all log directories without blocking the event loop.

`Checkpoints.begin` collects the offsets on the loop, `CheckpointWork.run` writes them in any thread, and `Checkpoints.end` takes failed
directories offline on the loop. Writes can be reordered in the pool, so each has a sequence number and an outdated one is skipped.

The log start offsets take two files. Kafka's omits a log that is not tiered and starts at its first segment. If the topic becomes tiered
while the node is down, that log looks like a tiered log whose entry is missing, and whose earlier records are in the remote store.
`odradek-first-segment-checkpoint` distinguishes the two: it lists the logs that have no records below their first segment.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import field
from enum import Enum
from typing import assert_never, final

from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.storage.directories.directory_set import DirectorySet
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.errors import is_shortage
from odradek.storage.files.checkpoint_file import (
    CLEANER_OFFSET_CHECKPOINT,
    FIRST_SEGMENT_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
    REPLICATION_OFFSET_CHECKPOINT,
    TIMESTAMP_CHECKPOINT,
)
from odradek.storage.files.disk_steps import DiskSteps
from odradek.storage.log.log import Log


class Checkpoint(Enum):
    """The kinds of checkpoint. Each value is a file name."""

    RECOVERY_POINTS = RECOVERY_POINT_CHECKPOINT
    LOG_STARTS = LOG_START_OFFSET_CHECKPOINT
    HIGH_WATERMARKS = REPLICATION_OFFSET_CHECKPOINT
    FIRST_DIRTY_OFFSETS = CLEANER_OFFSET_CHECKPOINT
    CHECKED_TIMESTAMPS = TIMESTAMP_CHECKPOINT


def offsets_for(checkpoint: Checkpoint, logs: Iterable[Log]) -> dict[TopicPartition, int]:
    """The current checkpoint entries for the logs of one directory."""
    match checkpoint:
        case Checkpoint.RECOVERY_POINTS:
            return {held.topic_partition: _recovery_point_of(held) for held in logs}
        case Checkpoint.LOG_STARTS:
            return {held.topic_partition: held.log_start_offset for held in logs if not held.is_log_start_in_names}
        case Checkpoint.HIGH_WATERMARKS:
            return {held.topic_partition: held.high_watermark for held in logs}
        case Checkpoint.FIRST_DIRTY_OFFSETS:
            return {held.topic_partition: held.first_dirty_offset for held in logs if held.first_dirty_offset is not None}
        case Checkpoint.CHECKED_TIMESTAMPS:
            return {held.topic_partition: offset for held in logs if (offset := min(int(held.tail.unchecked_offset), held.high_watermark))}
        case _:
            assert_never(checkpoint)


def _files_for(checkpoint: Checkpoint, logs: Sequence[Log]) -> dict[str, Mapping[TopicPartition, int]]:
    """The entries by file name, in the order in which the files must be written."""
    files: dict[str, Mapping[TopicPartition, int]] = {}
    if checkpoint is Checkpoint.LOG_STARTS:
        # A log must be in this file before Kafka's file omits it.
        files[FIRST_SEGMENT_CHECKPOINT] = {
            held.topic_partition: offset for held in logs if 0 < (offset := held.segments.first.base_offset) <= held.log_start_offset
        }
    files[checkpoint.value] = offsets_for(checkpoint, logs)
    return files


def _recovery_point_of(held: Log) -> int:
    """A gap that replication has not dealt with yet must be found again by the next recovery."""
    return held.recovery_point if held.hole_offset is None else min(held.recovery_point, held.hole_offset)


@dataclass(slots=True, kw_only=True)
class CheckpointWork:
    """One checkpoint's files for each directory, with sequence number `number`. `failures` lists the directories that failed."""

    checkpoint: Checkpoint
    number: int
    files: list[tuple[LogDirectory, dict[str, Mapping[TopicPartition, int]]]]
    # Removed logs that the checkpoint no longer lists once this write completes.
    gone: frozenset[TopicPartition]
    failures: list[tuple[LogDirectory, OSError]] = field(default_factory=list)

    def run(self) -> None:
        """Write the files, blocking on the disks. Disk errors are added to `failures` instead of being raised."""
        for directory, files in self.files:
            try:
                for name, offsets in files.items():
                    directory.write_checkpoint(name, self.number, offsets)
            except OSError as error:
                self.failures.append((directory, error))


@final
class Checkpoints:
    """Manages the checkpoints of all directories, and tracks which of them still list removed logs."""

    __slots__ = ("_directories", "_fail", "_gone", "_logs_in", "_outdated", "_works_count")

    def __init__(
        self,
        directories: DirectorySet,
        logs_in: Callable[[LogDirectory], list[Log]],
        fail: Callable[[LogDirectory, OSError], None],
    ) -> None:
        """`fail` takes a directory offline after a disk error."""
        self._directories = directories
        self._logs_in = logs_in
        self._fail = fail
        self._works_count = 0
        self._gone: dict[Checkpoint, set[TopicPartition]] = {checkpoint: set() for checkpoint in Checkpoint}
        # The checkpoints whose offsets have moved back, and that did not fit on the disk.
        self._outdated: dict[LogDirectory, list[Checkpoint]] = {}

    def begin(self, checkpoint: Checkpoint) -> CheckpointWork:
        """Collect the current offsets. Then call `run` on the result, optionally in a pool, and pass it to `end`."""
        self._works_count += 1
        return CheckpointWork(
            checkpoint=checkpoint,
            number=self._works_count,
            files=[(directory, _files_for(checkpoint, self._logs_in(directory))) for directory in self._directories.online()],
            gone=frozenset(self._gone[checkpoint]),
        )

    def end(self, work: CheckpointWork) -> None:
        """Handle the result of `run`. A directory with a write error goes offline; after a shortage, the next checkpoint retries."""
        is_written = True
        for directory, error in work.failures:
            if is_shortage(error):
                self._directories.note_shortage(directory, error)
                is_written = False
            else:
                self._fail(directory, error)
        if is_written:
            self._gone[work.checkpoint] -= work.gone

    def write(self, checkpoint: Checkpoint) -> dict[LogDirectory, OSError]:
        """Write the checkpoint synchronously, and return the failures."""
        work = self.begin(checkpoint)
        work.run()
        self.end(work)
        return dict(work.failures)

    def write_lowered(self, directory: LogDirectory, *checkpoints: Checkpoint) -> DiskSteps:
        """Write checkpoints in which an offset of the directory has moved back. Call `require_current` before the next append."""
        for checkpoint in checkpoints:
            work = self.begin(checkpoint)
            work.files = [(one, files) for one, files in work.files if one is directory]
            # The other directories still list their removed logs.
            work.gone = frozenset()
            yield work.run
            self.end(work)
            if work.failures and checkpoint not in self._outdated.setdefault(directory, []):
                self._outdated[directory].append(checkpoint)

    def require_current(self, directory: LogDirectory) -> None:
        """Retry what `write_lowered` could not write. Recovery would misjudge the records that are appended below an outdated offset.

        Raises:
            OSError: the disk failed or is still full.
        """
        outdated = self._outdated.get(directory)
        while outdated:
            error = self.write(outdated[-1]).get(directory)
            if error is not None:
                raise error
            outdated.pop()

    def write_before_move(self, target: LogDirectory, held: Log) -> None:
        """Add a log to the checkpoints that recovery needs in the directory that it is about to move to. Waits for the disk.

        After a crash without them, deleted records would come back, and gaps from retention or compaction would count as lost records.

        Raises:
            OSError: the disk failed or is full.
        """
        logs = [*self._logs_in(target), held]
        for checkpoint in (Checkpoint.RECOVERY_POINTS, Checkpoint.LOG_STARTS):
            self._works_count += 1
            for name, offsets in _files_for(checkpoint, logs).items():
                target.write_checkpoint(name, self._works_count, offsets)

    def note_gone(self, partition: TopicPartition) -> None:
        """Record that a log was removed. The checkpoint files list it until they are rewritten."""
        for gone in self._gone.values():
            gone.add(partition)

    def note_found(self, checkpoint: Checkpoint, named: Iterable[TopicPartition], found: set[TopicPartition]) -> None:
        """Treat listed partitions that have no log as removed. A crash can occur between a deletion and the next checkpoint."""
        self._gone[checkpoint].update(set(named) - found)

    def lists_former(self, partition: TopicPartition) -> bool:
        """Whether a checkpoint lists a removed log of this partition, whose offsets recovery would apply to a new log.

        The new records could then be below the log start offset, and torn writes could be before the recovery point.
        """
        return any(partition in gone for gone in self._gone.values())

    def forget_gone(self) -> DiskSteps:
        """Rewrite the checkpoints that list removed logs. On a full disk, they keep listing them."""
        for checkpoint, gone in self._gone.items():
            if gone:
                work = self.begin(checkpoint)
                yield work.run
                self.end(work)
