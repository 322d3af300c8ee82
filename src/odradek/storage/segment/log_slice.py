"""A range of a segment's file, as a reader gets it: whole batches, none of them read."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from odradek.base.errors import Misuse
from odradek.storage.files.filesystem import File

# Pages so far from each other are asked for: what lies between two that are in memory was read with them.
LOOKED_AT_EVERY_BYTES: Final = 256 << 10


class EmptyFile:
    """What an empty slice lies in, so that asking an idle partition opens no file."""

    __slots__ = ()

    def fileno(self) -> int | None:
        return None

    def size(self) -> int:
        return 0

    def pread(self, size: int, position: int) -> bytes:
        return b""

    def pread_cached(self, size: int, position: int) -> bytes | None:
        return b""

    def append(self, data: bytes | bytearray | memoryview) -> None:
        raise Misuse("nothing can be written to an empty slice")

    def append_gathered(self, parts: Sequence[bytes | memoryview]) -> None:
        raise Misuse("nothing can be written to an empty slice")

    def truncate(self, size: int) -> None:
        raise Misuse("an empty slice cannot be cut")

    def fsync(self) -> None:
        return


EMPTY_FILE = EmptyFile()


@final
class LogSlice:
    """Whole batches in a file: `size` bytes from `position`, for `sendfile` (`file.fileno()`) or `read`.

    The file stays open as long as this lives. An empty slice lies in `EMPTY_FILE`.

    `next_offset` is where to read on.
    """

    __slots__ = ("file", "next_offset", "position", "size")

    def __init__(self, file: File, position: int, size: int, next_offset: int) -> None:
        self.file = file
        self.position = position
        self.size = size
        self.next_offset = next_offset

    def is_cold(self) -> bool:
        """Whether sending would wait for the disk: one of the pages that are looked at is not in the page cache."""
        file, last = self.file, self.position + self.size - 1
        position = self.position
        while position < last:
            if file.pread_cached(1, position) is None:
                return True
            position += LOOKED_AT_EVERY_BYTES
        return file.pread_cached(1, last) is None

    def read(self) -> bytes:
        """The bytes themselves; may wait for the disk."""
        return self.file.pread(self.size, self.position) if self.size else b""
