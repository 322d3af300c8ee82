"""Tracks which parts of a log survive a power loss: the files that a flush must sync, and what is durable afterwards.

A flush has three steps. `begin` writes buffered data and collects the files, `FlushWork.run` waits for the disk on any thread, and `end`
advances the recovery point.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final, final

from odradek.base.errors import StorageFailure
from odradek.storage.errors import EpochsUnwritten, NoDescriptors
from odradek.storage.files.filesystem import File
from odradek.storage.files.names import PARTITION_METADATA
from odradek.storage.files.open_files import FileHandle
from odradek.storage.log.flush_work import FlushWork
from odradek.storage.log.leader_epochs import LeaderEpochs
from odradek.storage.log.location import LogLocation
from odradek.storage.log.writer import LogWriter
from odradek.storage.segment.segments import Segments

# A flush keeps at most this many files open, which covers two segments. A larger one syncs its files by path.
HELD_FILES_MAX: Final = 8


@final
class LogFlusher:
    """The flushes of one log.

    `truncations_count` counts truncations, after which offsets may be reused. `removals_count` counts segment removals, which a power loss
    can undo.
    """

    __slots__ = (
        "_batch_names_version",
        "_durable_removals_count",
        "_leader_epochs",
        "_location",
        "_segments",
        "_writer",
        "removals_count",
        "truncations_count",
    )

    def __init__(self, location: LogLocation, segments: Segments, leader_epochs: LeaderEpochs, writer: LogWriter) -> None:
        self._location = location
        self._segments = segments
        self._leader_epochs = leader_epochs
        self._writer = writer
        self.truncations_count = 0
        self.removals_count = 0
        self._durable_removals_count = 0
        # The writer's latest `names_version` at which the names of the `.log` files were durable.
        self._batch_names_version = 0

    @property
    def are_removals_durable(self) -> bool:
        """Whether no removed segment can reappear after a power loss."""
        return self._durable_removals_count == self.removals_count

    def begin(self, up_to: int | None, *, spares_last_indexes: bool, holds_files: bool) -> FlushWork | None:
        """As `Log.begin_flush`."""
        writer = self._writer
        tail = writer.tail
        if writer.is_offline:
            raise StorageFailure(f"the log of {self._location.topic_partition} is offline")
        if not tail.is_writing:
            tail.write_staged()
        up_to = int(tail.log_end_offset) if up_to is None else up_to
        recovery_point = int(tail.recovery_point)
        if up_to <= recovery_point:
            return None
        handles: list[FileHandle] = []
        try:
            for segment in self._segments.between(recovery_point, up_to):
                segment.write_indexes()
                writer.names_version += segment.transaction_index.take_new_name()
                is_spared = spares_last_indexes and segment is self._segments.active
                handles.extend([segment.log] if is_spared else segment.handles_to_sync())
            files, segment_paths = _files_or_paths(handles, HELD_FILES_MAX if holds_files else 0)
            epochs_write = self._leader_epochs.begin_write()
        except OSError as error:
            raise writer.side_file_failed(error) from error
        paths = list(writer.paths_to_sync)
        epochs = self._leader_epochs.path_to_sync()
        if epochs is not None:
            paths.append(epochs)
        return FlushWork(
            up_to,
            self._location.filesystem,
            files,
            (*paths, *self._new_metadata_paths()),
            self._location.directory if writer.has_new_names or epochs is not None or not self.are_removals_durable else None,
            names_version=writer.names_version,
            epochs_version=self._leader_epochs.version,
            truncations_count=self.truncations_count,
            removals_count=self.removals_count,
            parent=self._parent_to_sync(),
            started_ms=self._location.clock.monotonic_ms(),
            segment_paths=segment_paths,
            epochs=epochs_write,
        )

    def begin_of_batches(self, *, holds_files: bool) -> FlushWork:
        """As `Log.begin_flush_of_batches`."""
        tail = self._writer.tail
        recovery_point = int(tail.recovery_point)
        handles = [segment.log for segment in self._segments.between(recovery_point, int(tail.log_end_offset) + 1)]
        has_new_names = self._writer.has_new_names and self._writer.names_version > self._batch_names_version
        try:
            files, segment_paths = _files_or_paths(handles, HELD_FILES_MAX if holds_files else 0)
        except OSError as error:
            raise self._writer.side_file_failed(error) from error
        return FlushWork(
            recovery_point,
            self._location.filesystem,
            files,
            self._new_metadata_paths() if has_new_names else (),
            self._location.directory if has_new_names else None,
            batch_names_version=self._writer.names_version,
            truncations_count=self.truncations_count,
            parent=self._parent_to_sync() if has_new_names else None,
            started_ms=self._location.clock.monotonic_ms(),
            segment_paths=segment_paths,
        )

    def _new_metadata_paths(self) -> tuple[str, ...]:
        """The path of partition.metadata, if its directory entry may not be durable yet."""
        is_new = self._writer.has_new_names and self._writer.has_topic_id
        return (f"{self._location.directory}/{PARTITION_METADATA}",) if is_new else ()

    def _parent_to_sync(self) -> str | None:
        """The parent directory, until the first flush: a power loss must not drop the log's own directory entry."""
        writer = self._writer
        is_new = writer.names_version > 0 == writer.durable_names_version
        return self._location.directory.rpartition("/")[0] if is_new else None

    def end(self, work: FlushWork) -> None:
        """Record that the work has run, so what it covers is durable.

        Several flushes of one log may be in progress and finish in any order, so each covers everything that no finished flush has. If the
        log was truncated meanwhile, the flushed offsets may now hold other records, so the recovery point does not advance.
        """
        writer = self._writer
        writer.durable_names_version = max(writer.durable_names_version, work.names_version)
        self._batch_names_version = max(self._batch_names_version, work.batch_names_version)
        self._durable_removals_count = max(self._durable_removals_count, work.removals_count)
        self._leader_epochs.durable_version = max(self._leader_epochs.durable_version, work.epochs_version)
        if work.epochs is not None:
            self._leader_epochs.end_write(work.epochs)
        if work.paths:
            synced = set(work.paths)
            writer.paths_to_sync = tuple(path for path in writer.paths_to_sync if path not in synced)
        if work.truncations_count == self.truncations_count and work.up_to > writer.tail.recovery_point:
            writer.tail.recovery_point = work.up_to
        self._location.disk.on_flushed(self._location.clock.monotonic_ms() - work.started_ms)

    def failed(self, failure: StorageFailure | None) -> None:
        """As `Log.flush_failed`."""
        if isinstance(failure, (NoDescriptors, EpochsUnwritten)):
            return
        cause = None if failure is None else failure.__cause__
        self._writer.fail(cause if isinstance(cause, OSError) else OSError("the log could not be flushed to disk"))

    def write_unflushed(self) -> None:
        """Write the index entries and epochs that a flush would write, without syncing anything."""
        tail = self._writer.tail
        if tail.recovery_point < tail.log_end_offset:
            for segment in self._segments.between(int(tail.recovery_point), int(tail.log_end_offset)):
                segment.write_indexes()
                self._writer.names_version += segment.transaction_index.take_new_name()
        self._leader_epochs.write_changes()

    def note_all_durable(self) -> None:
        """Record that the whole file system was synced after `write_unflushed`, and that nothing was written in between."""
        writer = self._writer
        writer.durable_names_version = writer.names_version
        writer.paths_to_sync = ()
        writer.tail.recovery_point = max(writer.tail.recovery_point, writer.tail.log_end_offset)
        self._durable_removals_count = self.removals_count
        self._leader_epochs.durable_version = self._leader_epochs.version

    def sync_leftovers(self) -> None:
        """Sync the side files that were written after their batches were already durable, which no flush covers."""
        writer = self._writer
        for path in writer.paths_to_sync:
            with suppress(FileNotFoundError):
                self._location.filesystem.fsync(path)
        writer.paths_to_sync = ()
        if writer.has_new_names or not self.are_removals_durable:
            self._location.filesystem.fsync_directory(self._location.directory)
            self._durable_removals_count = self.removals_count


def _files_or_paths(handles: list[FileHandle], files_max: int) -> tuple[tuple[File, ...], tuple[str, ...]]:
    """The open files of `handles`, or their paths if there are more than `files_max`."""
    if len(handles) > files_max:
        return (), tuple(handle.path for handle in handles)
    return tuple(handle.file() for handle in handles), ()
