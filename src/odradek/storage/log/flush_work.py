"""The blocking part of a flush, which runs in a thread pool so that the event loop does not wait for the disk.

`Log.begin_flush` writes buffered data and collects the files on the loop. The work then runs on any thread, and `Log.end_flush` advances
the recovery point on the loop. The work of a few segments keeps their files open, even if they are renamed or deleted. A backlog of
segments is synced by path, one file at a time, so that it needs one descriptor whatever its size.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from odradek.base.errors import StorageFailure
from odradek.base.quick_dataclass import dataclass
from odradek.storage.errors import EpochsUnwritten, NoDescriptors, is_shortage
from odradek.storage.files.descriptors import is_descriptor_shortage
from odradek.storage.files.filesystem import File, FileSystem
from odradek.storage.log.epoch_file import EpochWrite


@dataclass(frozen=True, slots=True)
class FlushWork:
    """The files to fsync so that everything below `up_to` is durable."""

    up_to: int
    filesystem: FileSystem
    files: tuple[File, ...]
    paths: tuple[str, ...]
    # None if no entry of the log's directory has changed since its last fsync.
    directory: str | None
    # The counters when the work started, which tell `Log.end_flush` what became durable: changes of file names and of epochs, segment
    # removals, and truncations.
    names_version: int = 0
    epochs_version: int = 0
    removals_count: int = 0
    truncations_count: int = 0
    # The parent log directory, if the entry for this log may be new; None if that entry is durable.
    parent: str | None = None
    started_ms: int = 0
    # The segment files that are not in `files`.
    segment_paths: tuple[str, ...] = ()
    # As `names_version`, but only the names of `.log` files become durable.
    batch_names_version: int = 0
    # A tiered log's new leader epochs.
    epochs: EpochWrite | None = None

    def run(self) -> None:
        """Fsync the files.

        Raises:
            StorageFailure: the disk failed. Anything written since the last flush may be lost (`Log.flush_failed`).
            NoDescriptors: a file could not be opened. Its fsync was not attempted, so the flush can be retried.
            EpochsUnwritten: everything else is durable, and the flush can be retried.
        """
        try:
            self._sync()
            self._write_epochs()
        except OSError as error:
            if is_descriptor_shortage(error):
                raise NoDescriptors(f"too many files are open to flush a log: {error}") from error
            raise StorageFailure(f"a log could not be flushed: {error}") from error

    def _write_epochs(self) -> None:
        if self.epochs is None:
            return
        try:
            self.epochs.run()
        except FileNotFoundError:
            # The log was removed in the meantime.
            return
        except OSError as error:
            if is_shortage(error):
                raise EpochsUnwritten(f"the leader epochs of a log could not be written: {error}") from error
            raise

    def _sync(self) -> None:
        for file in self.files:
            file.fsync()
        self._sync_segment_paths()
        for path in self.paths:
            try:
                self.filesystem.fsync(path)
            except FileNotFoundError:
                # The file was removed with its segment or its log in the meantime.
                continue
        if self.directory is not None:
            try:
                self.filesystem.fsync_directory(self.directory)
            except FileNotFoundError:
                return
        if self.parent is not None:
            self.filesystem.fsync_directory(self.parent)

    def _sync_segment_paths(self) -> None:
        removed_from: str | None = None
        for path in self.segment_paths:
            try:
                self.filesystem.fsync(path)
            except FileNotFoundError:
                removed_from = path.rpartition("/")[0]
        if removed_from is not None:
            # The recovery point will pass a segment that was removed unsynced, so a power loss must not bring that segment back.
            with suppress(FileNotFoundError):
                self.filesystem.fsync_directory(removed_from)


def run_all(works: Iterable[FlushWork]) -> dict[FlushWork, StorageFailure]:
    """Run the flushes one after another, and return the failures."""
    failed: dict[FlushWork, StorageFailure] = {}
    for work in works:
        try:
            work.run()
        except StorageFailure as error:
            failed[work] = error
    return failed
