"""A pool of reusable buffers. Allocating fresh memory costs more than copying into it."""

from __future__ import annotations

import mmap
import sys
from contextlib import suppress
from threading import Lock
from typing import Final, final

# Sizes are rounded up to a multiple of this, because consecutive requests rarely have the same size.
STEP_BYTES: Final = 512 << 10


@final
class SpareBuffers:
    """Keeps at most `count_max` buffers of at most `bytes_max` each. Thread-safe."""

    __slots__ = ("_buffers", "_bytes_max", "_count_max", "_lock")

    def __init__(self, count_max: int, bytes_max: int) -> None:
        self._count_max = count_max
        self._bytes_max = bytes_max
        self._lock = Lock()
        # Newest first.
        self._buffers: list[bytearray | mmap.mmap] = []

    def view(self, size: int) -> memoryview:
        """Return a writable view of `size` bytes with arbitrary contents. The buffer is not reused while any view of it exists."""
        if size > self._bytes_max:
            return memoryview(bytearray(size))
        with self._lock:
            for buffer in self._buffers:
                if len(buffer) >= size and _is_free(buffer):
                    return memoryview(buffer)[:size]
            made = _made(-(-size // STEP_BYTES) * STEP_BYTES)
            self._buffers = [made, *self._buffers[: self._count_max - 1]]
            return memoryview(made)[:size]


def _made(size: int) -> bytearray | mmap.mmap:
    """Allocate a buffer, with huge pages if possible. They make an allocation of a few megabytes five times faster."""
    if sys.platform != "linux":
        return bytearray(size)
    buffer = mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    # The kernel may not support huge pages.
    with suppress(OSError):
        buffer.madvise(mmap.MADV_HUGEPAGE)
    return buffer


def _is_free(buffer: bytearray | mmap.mmap) -> bool:
    """Whether no view of the buffer exists. Python does not allow resizing a buffer that has views."""
    try:
        if isinstance(buffer, bytearray):
            buffer.append(0)
            buffer.pop()
        else:
            buffer.resize(len(buffer))
    except BufferError:
        return False
    return True
