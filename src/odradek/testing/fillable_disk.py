"""An in-memory disk for a test node, which a test can mark as full."""

from __future__ import annotations

import errno
import os
from collections.abc import Sequence
from typing import final

from odradek.storage.files.filesystem import File
from odradek.storage.files.memory_filesystem import MemoryFileSystem


class FillableDisk(MemoryFileSystem):
    """While `is_full` is set, writes fail. Existing files can still be read and deleted."""

    __slots__ = ("is_full",)

    def __init__(self) -> None:
        super().__init__()
        self.is_full = False

    def open(self, path: str, *, create: bool = False) -> File:  # type: ignore[override]
        if create and not self.exists(path):
            self.refuse_if_full(path)
        return _DiskFile(super().open(path, create=create), self, path)

    def replace(self, path: str, data: bytes, *, sync: bool) -> None:
        self.refuse_if_full(path)
        super().replace(path, data, sync=sync)

    def usable_bytes(self, path: str) -> int:
        return 0 if self.is_full else super().usable_bytes(path)

    def refuse_if_full(self, path: str) -> None:
        """Raises OSError with ENOSPC while the disk is full."""
        if self.is_full:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), path)


@final
class _DiskFile:
    """A file that does not grow on a full disk."""

    __slots__ = ("_disk", "_file", "_path")

    def __init__(self, file: File, disk: FillableDisk, path: str) -> None:
        self._file = file
        self._disk = disk
        self._path = path

    def fileno(self) -> int | None:
        return self._file.fileno()

    def size(self) -> int:
        return self._file.size()

    def pread(self, size: int, position: int) -> bytes:
        return self._file.pread(size, position)

    def pread_cached(self, size: int, position: int) -> bytes | None:
        return self._file.pread_cached(size, position)

    def append(self, data: bytes | bytearray | memoryview) -> None:
        self._disk.refuse_if_full(self._path)
        self._file.append(data)

    def append_gathered(self, parts: Sequence[bytes | memoryview]) -> None:
        self._disk.refuse_if_full(self._path)
        self._file.append_gathered(parts)

    def truncate(self, size: int) -> None:
        self._file.truncate(size)

    def fsync(self) -> None:
        self._file.fsync()
