"""The result of a log read: a range of complete batches in a segment file, whose bytes have not been read yet."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from mypy_extensions import mypyc_attr

from odradek.base.errors import Misuse
from odradek.storage.files.filesystem import File

# The interval at which the page cache is probed. The pages between two cached ones were read along with them.
LOOKED_AT_EVERY_BYTES: Final = 256 << 10


class EmptyFile:
    """The file of an empty slice, so that fetching from an idle partition opens no file."""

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
        raise Misuse("an empty slice cannot be truncated")

    def fsync(self) -> None:
        return


EMPTY_FILE = EmptyFile()


@final
@mypyc_attr(acyclic=True, free_list_len=1)
class LogSlice:
    """Complete batches in a file: `size` bytes from `position`, for `sendfile` (`file.fileno()`) or `read`.

    The slice keeps the file open. An empty slice refers to `EMPTY_FILE`. `next_offset` is the offset for the next read.
    """

    __slots__ = ("file", "next_offset", "position", "size")

    def __init__(self, file: File, position: int, size: int, next_offset: int) -> None:
        self.file = file
        self.position = position
        self.size = size
        self.next_offset = next_offset

    def is_cold(self) -> bool:
        """Whether sending would block on the disk, because a probed page is not in the page cache."""
        file, last = self.file, self.position + self.size - 1
        position = self.position
        while position < last:
            if file.pread_cached(1, position) is None:
                return True
            position += LOOKED_AT_EVERY_BYTES
        return file.pread_cached(1, last) is None

    def read(self) -> bytes:
        """Read the bytes. This may block on the disk."""
        return self.file.pread(self.size, self.position) if self.size else b""
