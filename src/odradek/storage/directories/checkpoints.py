"""Writing a checkpoint of every log directory without stopping the loop: the waiting half, to be run in a pool.

Begun on the loop (`Checkpoints.begin`), which looks at the logs; run anywhere; ended on the loop (`Checkpoints.end`), which takes a
directory offline whose disk refused. Works may overtake each other in the pool: each has a number, and what is older than what was written
last is not written any more.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import field
from enum import Enum
from typing import assert_never, final

from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.storage.directories.directory_set import DirectorySet
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.errors import NoRoom, is_shortage
from odradek.storage.files.checkpoint_file import (
    CLEANER_OFFSET_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
    REPLICATION_OFFSET_CHECKPOINT,
)
from odradek.storage.log.log import Log


class Checkpoint(Enum):
    """Which checkpoint; the value is the name of its file."""

    RECOVERY_POINTS = RECOVERY_POINT_CHECKPOINT
    LOG_STARTS = LOG_START_OFFSET_CHECKPOINT
    HIGH_WATERMARKS = REPLICATION_OFFSET_CHECKPOINT
    FIRST_DIRTY_OFFSETS = CLEANER_OFFSET_CHECKPOINT


def offsets_for(checkpoint: Checkpoint, logs: Iterable[Log]) -> dict[TopicPartition, int]:
    """What the checkpoint says now of the logs of one directory."""
    match checkpoint:
        case Checkpoint.RECOVERY_POINTS:
            return {held.topic_partition: _recovery_point_of(held) for held in logs}
        case Checkpoint.LOG_STARTS:
            return {held.topic_partition: held.log_start_offset for held in logs if not held.is_log_start_in_names}
        case Checkpoint.HIGH_WATERMARKS:
            return {held.topic_partition: held.high_watermark for held in logs}
        case Checkpoint.FIRST_DIRTY_OFFSETS:
            return {held.topic_partition: held.first_dirty_offset for held in logs if held.first_dirty_offset is not None}
        case _:
            assert_never(checkpoint)


def _recovery_point_of(held: Log) -> int:
    """A gap that replication has not dealt with yet must be found again by the next recovery."""
    return held.recovery_point if held.hole_offset is None else min(held.recovery_point, held.hole_offset)


@dataclass(slots=True, kw_only=True)
class CheckpointWork:
    """What one checkpoint said of each directory at the moment `number`. `failures` has the directories whose disk refused."""

    checkpoint: Checkpoint
    number: int
    offsets: list[tuple[LogDirectory, Mapping[TopicPartition, int]]]
    # Logs that are gone, and in no checkpoint any more once this one is written.
    gone: frozenset[TopicPartition]
    failures: list[tuple[LogDirectory, OSError]] = field(default_factory=list)

    def run(self) -> None:
        """Wait for the disks. Never raises: a disk that refuses is in `failures`."""
        for directory, offsets in self.offsets:
            try:
                directory.write_checkpoint(self.checkpoint.value, self.number, offsets)
            except OSError as error:
                self.failures.append((directory, error))


@final
class Checkpoints:
    """The checkpoints of all directories, and which of them still name logs that are gone."""

    __slots__ = ("_directories", "_fail", "_gone", "_logs_in", "_works_count")

    def __init__(
        self,
        directories: DirectorySet,
        logs_in: Callable[[LogDirectory], list[Log]],
        fail: Callable[[LogDirectory, OSError], None],
    ) -> None:
        """`fail` takes a directory offline whose disk refused."""
        self._directories = directories
        self._logs_in = logs_in
        self._fail = fail
        self._works_count = 0
        self._gone: dict[Checkpoint, set[TopicPartition]] = {checkpoint: set() for checkpoint in Checkpoint}

    def begin(self, checkpoint: Checkpoint) -> CheckpointWork:
        """What the checkpoint says now. Then `run`, in a pool if one likes, then `end`."""
        self._works_count += 1
        return CheckpointWork(
            checkpoint=checkpoint,
            number=self._works_count,
            offsets=[(directory, offsets_for(checkpoint, self._logs_in(directory))) for directory in self._directories.online()],
            gone=frozenset(self._gone[checkpoint]),
        )

    def end(self, work: CheckpointWork) -> None:
        """The work has run: a directory that could not be written is offline, or waits for the next time if there was no room."""
        is_written = True
        for directory, error in work.failures:
            if is_shortage(error):
                self._directories.note_shortage(directory, error)
                is_written = False
            else:
                self._fail(directory, error)
        if is_written:
            self._gone[work.checkpoint] -= work.gone

    def write(self, checkpoint: Checkpoint) -> None:
        """Write it, waiting for the disks."""
        work = self.begin(checkpoint)
        work.run()
        self.end(work)

    def write_before_move(self, target: LogDirectory, held: Log) -> None:
        """Add a log to the checkpoints that recovery needs in the directory that it is about to move to. Waits for the disk.

        After a crash without them, deleted records would come back, and gaps from retention or compaction would count as lost records.

        Raises:
            OSError: the disk failed or is full.
        """
        logs = [*self._logs_in(target), held]
        for checkpoint in (Checkpoint.RECOVERY_POINTS, Checkpoint.LOG_STARTS):
            self._works_count += 1
            target.write_checkpoint(checkpoint.value, self._works_count, offsets_for(checkpoint, logs))

    def note_gone(self, partition: TopicPartition) -> None:
        """The log is gone; the files name it until they are written anew."""
        for gone in self._gone.values():
            gone.add(partition)

    def note_found(self, checkpoint: Checkpoint, named: Iterable[TopicPartition], found: set[TopicPartition]) -> None:
        """What a directory's file names and the directory does not hold is gone: a crash can come between a deletion and the checkpoint."""
        self._gone[checkpoint].update(set(named) - found)

    def names_gone_logs(self, checkpoint: Checkpoint) -> bool:
        """Whether the checkpoint still names logs that are gone; a new log of such a name has to wait until it is written anew."""
        return bool(self._gone[checkpoint])

    def forget_former(self, partition: TopicPartition) -> None:
        """Make sure that no file names a former log of this partition: a crash would take what it says for the new one's.

        Its records would lie below the log start, and what a crash has torn before the recovery point.

        Raises:
            NoRoom: there is no room to write the files anew.
        """
        for checkpoint, gone in self._gone.items():
            if partition in gone:
                self.write(checkpoint)
                if partition in gone:
                    raise NoRoom(f"the checkpoints still name a former log of {partition}, and there is no room to write them anew")
