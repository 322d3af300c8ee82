"""Copies a log's files to another log directory, to move a replica between disks (KIP-113).

The copy proceeds in successively shorter rounds while the log is in use. The event loop supplies the size up to which each segment is final
and may be copied. Indexes and other files are copied in full whenever they have changed. The copy is durable after each round.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Final, final

from odradek.storage.directories.log_removal import is_file_of_log
from odradek.storage.files.filesystem import TEMPORARY_SUFFIX, FileSystem
from odradek.storage.files.names import DELETED_SUFFIX, LEADER_EPOCH_CHECKPOINT, LOG_SUFFIX
from odradek.storage.files.truncated_file import TRUNCATED_SUFFIX

CHUNK_BYTES: Final = 1 << 20


@final
class LogCopy:
    """The files of the log in `source`, copied to the new directory `target`."""

    __slots__ = ("_filesystem", "_size_by_segment", "_source", "_stamp_by_file", "target")

    def __init__(self, filesystem: FileSystem, source: str, target: str) -> None:
        self._filesystem = filesystem
        self._source = source
        self.target = target
        self._size_by_segment: dict[str, int] = {}
        # The size and modification time of each non-segment file when it was copied.
        self._stamp_by_file: dict[str, tuple[int, int]] = {}

    @property
    def size(self) -> int:
        """The number of segment bytes copied so far."""
        return sum(self._size_by_segment.values())

    def catch_up(self, size_by_segment: Mapping[str, int]) -> None:
        """Copy what has changed since the last round, up to the sizes in `size_by_segment`. May be called in any thread.

        Raises:
            OSError: one of the two disks failed.
        """
        filesystem = self._filesystem
        filesystem.make_directories(self.target)
        names = {name for name in filesystem.list_names(self._source) if is_file_of_log(name)}
        names = {name for name in names if not name.endswith((DELETED_SUFFIX, TEMPORARY_SUFFIX))}
        for gone in [name for name in (*self._size_by_segment, *self._stamp_by_file) if name not in names]:
            self._size_by_segment.pop(gone, None)
            self._stamp_by_file.pop(gone, None)
            filesystem.unlink(f"{self.target}/{gone}")
        for name in sorted(names):
            # Retention may delete a segment concurrently; the next round detects that.
            with suppress(FileNotFoundError):
                if name.endswith(LOG_SUFFIX):
                    self._copy_batches(name, size_by_segment.get(name, 0))
                elif name.endswith(TRUNCATED_SUFFIX):
                    self._copy_batches(name, filesystem.size(f"{self._source}/{name}"))
                else:
                    self._copy_whole(name)
        filesystem.fsync_directory(self.target)

    def _copy_batches(self, name: str, size: int) -> None:
        position = self._size_by_segment.get(name)
        if position is not None and position >= size:
            return
        position = position or 0
        source = self._filesystem.open(f"{self._source}/{name}")
        target = self._filesystem.open(f"{self.target}/{name}", create=True)
        while position < size:
            data = source.pread(min(CHUNK_BYTES, size - position), position)
            if not data:
                raise OSError(f"{self._source}/{name} ends at {position} and should have {size} bytes")
            target.append(data)
            position += len(data)
        self._filesystem.set_modified_ms(f"{self.target}/{name}", self._filesystem.modified_ms(f"{self._source}/{name}"))
        target.fsync()
        self._size_by_segment[name] = position

    def _copy_whole(self, name: str) -> None:
        path = f"{self._source}/{name}"
        stamp = (self._filesystem.size(path), self._filesystem.modified_ms(path))
        if self._stamp_by_file.get(name) == stamp and name != LEADER_EPOCH_CHECKPOINT:
            return
        self._filesystem.write_bytes(f"{self.target}/{name}", self._filesystem.read_bytes(path), sync=True)
        self._stamp_by_file[name] = stamp

    def discard(self) -> None:
        """Remove the copy, unless it has already been renamed to the log's directory."""
        self._filesystem.remove_tree(self.target)
