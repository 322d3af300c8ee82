"""The metadata log on disk: a `storage` partition plus its snapshots.

The directory is `__cluster_metadata-0`. The log starts at offset 0 or at the end of the oldest retained snapshot. The latest snapshot
covers all records that the log no longer has.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import pairwise

from odradek.base.clock import Clock
from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import METADATA_TOPIC_ID, METADATA_TOPIC_NAME, TopicPartition
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.raft.batches import ReadBatch, read_batches
from odradek.raft.events import ProposedBatch
from odradek.raft.log_outline import LogOutline, OffsetAndEpoch
from odradek.raft.snapshot_files import (
    BOOTSTRAP_SNAPSHOT,
    Snapshot,
    SnapshotId,
    list_snapshots,
    partial_name,
    read_snapshot,
    snapshot_name,
    write_snapshot,
)
from odradek.raft.snapshot_schedule import KeptSnapshot
from odradek.storage.errors import NoRoom
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.log.flush_work import FlushWork
from odradek.storage.log.log import Log

METADATA_PARTITION = TopicPartition(METADATA_TOPIC_NAME, 0)
READ_BYTES_MAX = 8 << 20


def metadata_log_directory(log_directory: str) -> str:
    """Return the path of the metadata log within a log directory."""
    return f"{log_directory}/{METADATA_PARTITION}"


class MetadataLog:
    """A replica's open metadata log."""

    __slots__ = ("_clock", "_directory", "_filesystem", "_log")

    def __init__(self, filesystem: FileSystem, directory: str, log: Log, clock: Clock) -> None:
        self._filesystem = filesystem
        self._directory = directory
        self._log = log
        self._clock = clock

    @classmethod
    def open(cls, filesystem: FileSystem, directory: str, configuration: LogConfiguration, clock: Clock, *, was_clean: bool) -> MetadataLog:
        """Open or create the log in `directory`. After an unclean shutdown, its tail is validated and truncated if needed."""
        filesystem.make_directories(directory)
        # The election state is written to the directory before any log data is durable, so the directory must survive power loss.
        filesystem.fsync_directory(directory.rpartition("/")[0])
        snapshots = list_snapshots(filesystem, directory)
        log = Log.open(
            filesystem,
            directory,
            METADATA_PARTITION,
            configuration,
            clock,
            topic_id=METADATA_TOPIC_ID,
            recovery_point=0,
            log_start_offset=snapshots[0].end_offset if snapshots else 0,
            was_clean=was_clean,
        )
        if snapshots and snapshots[-1].end_offset > log.log_end_offset:
            # The previous run crashed during `install_snapshot`. The snapshot covers the whole log.
            log.truncate_fully_and_start_at(snapshots[-1].end_offset)
        return cls(filesystem, directory, log, clock)

    @property
    def filesystem(self) -> FileSystem:
        return self._filesystem

    @property
    def directory(self) -> str:
        return self._directory

    @property
    def start_offset(self) -> int:
        return self._log.log_start_offset

    @property
    def end_offset(self) -> int:
        return self._log.log_end_offset

    def outline(self) -> LogOutline:
        """Build the replica's in-memory view of the log."""
        snapshots = list_snapshots(self._filesystem, self._directory)
        start = next((it for it in snapshots if it.end_offset == self.start_offset), BOOTSTRAP_SNAPSHOT)
        entries = self._log.leader_epochs.entries
        bounds = [*(entry.start_offset for entry in entries), self.end_offset]
        return LogOutline(
            start=OffsetAndEpoch(self.start_offset, start.epoch),
            end_offset=self.end_offset,
            # The leader epoch checkpoint may still list epochs that end before the log start or whose records are gone.
            epochs=[
                OffsetAndEpoch(max(entry.start_offset, self.start_offset), entry.epoch)
                for entry, end in zip(entries, bounds[1:], strict=True)
                if entry.start_offset < self.end_offset and end > self.start_offset
            ],
            snapshot=OffsetAndEpoch(*snapshots[-1]) if snapshots and snapshots[-1] != BOOTSTRAP_SNAPSHOT else None,
        )

    def append(self, batches: Iterable[ProposedBatch], leader_epoch: int) -> None:
        """Append batches, assigning their offsets and epoch. This does not flush.

        Raises:
            NoRoom: the disk is full. Nothing was appended.
            StorageFailure: the disk failed.
        """
        parts = [batch.data for batch in batches]
        data = b"".join(parts)
        tail = self._log.tail
        # Roll first. A roll between the batches would split the append into two writes, and the second could fail alone.
        if tail.is_ready and not tail.end.has_room_for(len(data), len(parts), tail.segment_bytes):
            self._log.roll()
        self._log.append(data, leader_epoch, self._clock.now_ms())

    def append_fetched(self, data: bytes) -> None:
        """Append the leader's batches unchanged.

        Raises:
            NoRoom: the disk is full. A prefix of the data may have been appended.
            StorageFailure: the disk failed.
        """
        self._log.append_as_follower(data)

    def truncate(self, end_offset: int) -> None:
        """Remove all records at and after `end_offset`."""
        self._log.truncate_to(end_offset)

    def read_bytes(self, offset: int, bytes_max: int) -> bytes:
        """Return at least one whole batch starting at `offset`, or no bytes at the end of the log."""
        if offset >= self._log.log_end_offset:
            return b""
        piece = self._log.read(offset, bytes_max, upper_bound=self._log.log_end_offset)
        return piece.file.pread(piece.size, piece.position)

    def begin_flush(self) -> FlushWork | None:
        """Return the work that flushes all appended data, or None if it is flushed. Its `run` may be called in another thread."""
        try:
            # One fsync instead of three: `open` does not use a recovery point.
            return self._log.begin_flush(spares_last_indexes=True)
        except NoRoom:
            # The indexes can wait: everything after the recovery point is read again after a crash.
            return self._log.begin_flush_of_batches()

    def end_flush(self, work: FlushWork) -> None:
        """Complete a flush whose work has run."""
        self._log.end_flush(work)

    def advance_high_watermark(self, offset: int) -> None:
        self._log.advance_high_watermark(offset)

    def read(self, from_offset: int) -> Iterator[ReadBatch]:
        """Yield the batches from `from_offset` to the end of the log."""
        offset = max(from_offset, self._log.log_start_offset)
        while offset < self._log.log_end_offset:
            piece = self._log.read(offset, READ_BYTES_MAX, upper_bound=self._log.log_end_offset)
            for batch in read_batches(piece.file.pread(piece.size, piece.position)):
                if batch.next_offset > offset:
                    yield batch
                    offset = batch.next_offset

    def read_control(self, from_offset: int) -> Iterator[ReadBatch]:
        """Like `read`, but yield only control batches, without decoding the far more numerous data batches."""
        offset = max(from_offset, self._log.log_start_offset)
        while offset < self._log.log_end_offset:
            piece = self._log.read(offset, READ_BYTES_MAX, upper_bound=self._log.log_end_offset)
            for batch in read_batches(piece.file.pread(piece.size, piece.position), is_control_only=True):
                if batch.next_offset > offset:
                    yield batch
            offset = piece.next_offset

    def snapshots(self) -> list[KeptSnapshot]:
        """The snapshots on disk, oldest first."""
        kept = []
        for snapshot_id in list_snapshots(self._filesystem, self._directory):
            path = f"{self._directory}/{snapshot_name(snapshot_id)}"
            kept.append(KeptSnapshot(snapshot_id, self._filesystem.size(path), self._filesystem.modified_ms(path)))
        return kept

    def newest_snapshot(self) -> SnapshotId | None:
        snapshots = list_snapshots(self._filesystem, self._directory)
        return snapshots[-1] if snapshots else None

    def read_snapshot(self, snapshot_id: SnapshotId) -> Snapshot:
        """Read and decode a snapshot.

        Raises:
            CorruptRecords: the snapshot is corrupt.
        """
        return read_snapshot(self._filesystem.read_bytes(f"{self._directory}/{snapshot_name(snapshot_id)}"))

    def write_snapshot(self, snapshot_id: SnapshotId, batches: Iterable[bytes]) -> int:
        """Write a snapshot durably and return its size. Intended to run outside the appending thread."""
        return write_snapshot(self._filesystem, self._directory, snapshot_id, batches)

    def read_snapshot_part(self, snapshot_id: SnapshotId, position: int, bytes_max: int) -> tuple[int, bytes] | None:
        """Return a snapshot's total size and a chunk starting at `position`, or None if it has been deleted."""
        path = f"{self._directory}/{snapshot_name(snapshot_id)}"
        if not self._filesystem.exists(path):
            return None
        file = self._filesystem.open(path)
        size = file.size()
        return size, file.pread(min(bytes_max, max(size - position, 0)), position)

    def write_snapshot_part(self, snapshot_id: SnapshotId, position: int, data: bytes) -> None:
        """Append a chunk of the leader's snapshot. Position 0 restarts the file. A call that has failed can be repeated."""
        path = f"{self._directory}/{partial_name(snapshot_id)}"
        if position == 0:
            self._filesystem.unlink(path)
        file = self._filesystem.open(path, create=position == 0)
        if file.size() > position:
            file.truncate(position)
        file.append(data)

    def verify_snapshot(self, snapshot_id: SnapshotId) -> Snapshot:
        """Decode a fetched snapshot and make its bytes durable. May run in another thread; call `install_snapshot` next.

        Raises:
            CorruptRecords: the snapshot is corrupt and has been deleted.
        """
        partial = f"{self._directory}/{partial_name(snapshot_id)}"
        try:
            snapshot = read_snapshot(self._filesystem.read_bytes(partial))
        except CorruptRecords:
            self._filesystem.unlink(partial)
            raise
        self._filesystem.fsync(partial)
        return snapshot

    def install_snapshot(self, snapshot_id: SnapshotId) -> None:
        """Replace the whole log with a verified snapshot. This must run in the thread that reads the log."""
        self._filesystem.rename(f"{self._directory}/{partial_name(snapshot_id)}", f"{self._directory}/{snapshot_name(snapshot_id)}")
        self._filesystem.fsync_directory(self._directory)
        self._log.truncate_fully_and_start_at(snapshot_id.end_offset)

    def delete_snapshots(self, doomed: Iterable[SnapshotId]) -> None:
        """Delete old snapshots and the log segments before the oldest remaining one. This blocks on disk I/O."""
        self.unlink_snapshots(doomed)
        for path in self.drop_what_snapshots_hold():
            self._filesystem.unlink(path)

    def unlink_snapshots(self, doomed: Iterable[SnapshotId]) -> int:
        """Delete snapshot files and return their count. May run in another thread; call `drop_what_snapshots_hold` afterwards."""
        count = 0
        for snapshot_id in doomed:
            self._filesystem.unlink(f"{self._directory}/{snapshot_name(snapshot_id)}")
            count += 1
        return count

    def drop_what_snapshots_hold(self) -> list[str]:
        """Advance the log start to the end of the oldest snapshot. Return the paths that can now be passed to `unlink`.

        Raises:
            StorageFailure: the disk failed, or the log is waiting for disk space.
        """
        kept = list_snapshots(self._filesystem, self._directory)
        if kept and kept[0].end_offset > self._log.log_start_offset:
            self._log.delete_records_before(kept[0].end_offset)
            self._remove_obsolete_segments()
        return [path for path, _ in self._log.location.deletions.take_due(self._clock.monotonic_ms())]

    def unlink(self, paths: Iterable[str]) -> int:
        """Delete the files that `drop_what_snapshots_hold` returned, and return their count. May run in another thread."""
        count = 0
        for path in paths:
            self._filesystem.unlink(path)
            count += 1
        return count

    def _remove_obsolete_segments(self) -> None:
        segments = list(self._log.segments)
        # A segment is obsolete if the next one starts at or below the log start offset. The active segment never is.
        obsolete = [before for before, after in pairwise(segments) if after.base_offset <= self._log.log_start_offset]
        self._log.remove_segments(obsolete)

    @property
    def size(self) -> int:
        """The size of the log in bytes, excluding snapshots."""
        return self._log.size

    def close(self) -> None:
        self._log.close()
