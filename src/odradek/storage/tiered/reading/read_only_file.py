"""Read-only files that are backed by memory or by a remote source instead of the disk."""

from __future__ import annotations

from collections.abc import Sequence
from typing import final

from odradek.base.errors import Misuse


class ReadOnlyFile:
    """A `File` without a descriptor. Subclasses implement `size` and `pread`."""

    __slots__ = ()

    def fileno(self) -> int | None:
        return None

    def size(self) -> int:
        raise NotImplementedError

    def pread(self, size: int, position: int) -> bytes:
        raise NotImplementedError

    def pread_cached(self, size: int, position: int) -> bytes | None:
        return self.pread(size, position)

    def append(self, data: bytes | bytearray | memoryview) -> None:
        raise Misuse("a read-only file cannot be written")

    def append_gathered(self, parts: Sequence[bytes | memoryview]) -> None:
        raise Misuse("a read-only file cannot be written")

    def truncate(self, size: int) -> None:
        raise Misuse("a read-only file cannot be truncated")

    def fsync(self) -> None:
        return


class BytesInMemory(ReadOnlyFile):
    """`data` as a file."""

    __slots__ = ("_data",)

    def __init__(self, data: bytes) -> None:
        self._data = data

    def size(self) -> int:
        return len(self._data)

    def pread(self, size: int, position: int) -> bytes:
        return self._data[position : position + size]


@final
class HeldRange(ReadOnlyFile):
    """A range of a larger file, presented as a separate file. It keeps its `chunks` in memory."""

    __slots__ = ("_chunks", "_size")

    def __init__(self, chunks: Sequence[memoryview]) -> None:
        self._chunks = chunks
        self._size = sum(map(len, chunks))

    def size(self) -> int:
        return self._size

    def pread(self, size: int, position: int) -> bytes:
        parts = []
        while size > 0:
            part = self.view(size, position)
            if not part:
                break
            parts.append(part)
            size -= len(part)
            position += len(part)
        return bytes(parts[0]) if len(parts) == 1 else b"".join(parts)

    def view(self, size: int, position: int) -> memoryview:
        """A view of at most `size` bytes from `position`, up to the end of their chunk. Empty past the last chunk."""
        for chunk in self._chunks:
            length = len(chunk)
            if position < length:
                return chunk[position : position + size]
            position -= length
        return memoryview(b"")
