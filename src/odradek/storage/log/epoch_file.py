"""Replaces one log's `leader-epoch-checkpoint`, in any thread. Threads can finish in any order, so an outdated write is skipped."""

from __future__ import annotations

import threading
from typing import NamedTuple, final

from odradek.storage.files.checkpoint_file import EpochStart, write_epoch_checkpoint
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import LEADER_EPOCH_CHECKPOINT, PARTIAL_EPOCHS_MARKER


@final
class EpochFile:
    """The checkpoint in `directory`, and the marker that shows it to be partial."""

    __slots__ = ("_directory", "_filesystem", "_has_marker", "_last_number", "_lock", "is_abandoned")

    def __init__(self, filesystem: FileSystem, directory: str, *, has_marker: bool) -> None:
        self._filesystem = filesystem
        self._directory = directory
        self._has_marker = has_marker
        self._last_number = 0
        self._lock = threading.Lock()
        # Set when the directory is renamed, because its path may soon belong to another log.
        self.is_abandoned = False

    def store(self, write: EpochWrite) -> None:
        """Raises OSError if the disk has failed or is full."""
        marker = f"{self._directory}/{PARTIAL_EPOCHS_MARKER}"
        with self._lock:
            if self.is_abandoned or write.number <= self._last_number:
                return
            if write.is_partial and not self._has_marker:
                self._filesystem.replace(marker, b"", sync=True)
                self._has_marker = True
            write_epoch_checkpoint(self._filesystem, f"{self._directory}/{LEADER_EPOCH_CHECKPOINT}", write.entries, sync=write.is_synced)
            if self._has_marker and not write.is_partial:
                self._filesystem.unlink(marker)
                self._has_marker = False
            self._last_number = write.number


@final
class EpochWrite(NamedTuple):
    """One replacement of `file`. Later ones have higher numbers."""

    file: EpochFile
    number: int
    entries: tuple[EpochStart, ...]
    is_partial: bool
    is_synced: bool

    def run(self) -> None:
        self.file.store(self)
