"""Limits the bytes of large requests that the node receives concurrently (`queued.max.request.bytes`).

A large frame reserves its full size as soon as its length is known; without a limit, a thousand clients that announce 100 MB each could
take 100 GB. When the budget is exhausted, a connection is not read until another request completes. A request larger than the whole budget
is admitted when no other is in progress, so that every client makes progress (as with `SimpleMemoryPool`).

This module also pools the receive buffers. They are `io.BytesIO` objects: the socket writes into `getbuffer`, and `getvalue` returns the
same memory without a copy. A few are kept for reuse, because the kernel maps new memory page by page. Python copies a buffer on write while
its last frame is still referenced, so the least recently used buffer is taken first.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from io import SEEK_END, BytesIO
from typing import Final, final

UNLIMITED: Final = -1
# Doubling this gives sizes that hold the clients' default 16 KiB and 1 MiB requests, including their overhead.
BUFFER_SIZE_MIN: Final = 17 << 10
# The total size of pooled buffers: enough for three producers that send requests of the default maximum size.
SPARE_BYTES_MAX: Final = 6 << 20


@final
class ReceiveBudget:
    """Tracks the bytes of partly received frames and pools their buffers. A node's controller listeners have their own."""

    __slots__ = ("_spare", "_spare_bytes", "_used_classes", "_waiting", "size_max", "used")

    def __init__(self, size_max: int = UNLIMITED) -> None:
        self.size_max = size_max
        self.used = 0
        self._waiting: deque[Callable[[], None]] = deque()
        self._spare: dict[int, deque[BytesIO]] = {}
        self._spare_bytes = 0
        # The size classes that were returned since the last `drop_unused`.
        self._used_classes: set[int] = set()

    def take(self, size: int) -> bool:
        """Reserve `size` bytes. Return False if they are not available now."""
        if self.size_max > 0 and self.used > 0 and self.used + size > self.size_max:
            return False
        self.used += size
        return True

    def give_back(self, size: int) -> None:
        """Release `size` bytes and wake the waiting connections."""
        self.used -= size
        assert self.used >= 0
        waiting, self._waiting = self._waiting, deque()
        for try_again in waiting:
            try_again()

    def buffer_of(self, size: int) -> BytesIO:
        """Return a buffer of `size` bytes with arbitrary contents. `take_back` returns it to the pool."""
        spare = self._spare.get(_size_class(size))
        if not spare:
            return BytesIO(bytes(size))
        buffer = spare.popleft()
        length = buffer.seek(0, SEEK_END)
        self._spare_bytes -= length
        if length > size:
            buffer.truncate(size)
        elif length < size:
            buffer.seek(size - 1)
            buffer.write(b"\0")
        return buffer

    def take_back(self, buffer: BytesIO) -> None:
        """Return an unused buffer to the pool, unless the pool is full."""
        length = buffer.seek(0, SEEK_END)
        size_class = _size_class(length)
        self._used_classes.add(size_class)
        if self._spare_bytes + length > SPARE_BYTES_MAX:
            return
        try:
            buffer.truncate(length)
        except BufferError:
            # A view of the buffer still exists and would see the next frame.
            return
        self._spare_bytes += length
        self._spare.setdefault(size_class, deque()).append(buffer)

    def drop_unused(self) -> int:
        """Free the buffers of size classes that were not used since the last call. Return the bytes freed."""
        dropped_bytes = 0
        for size_class in [size_class for size_class in self._spare if size_class not in self._used_classes]:
            dropped_bytes += sum([buffer.seek(0, SEEK_END) for buffer in self._spare.pop(size_class)])
        self._spare_bytes -= dropped_bytes
        self._used_classes.clear()
        return dropped_bytes

    def wait(self, try_again: Callable[[], None]) -> None:
        """Call `try_again` once, when bytes are released."""
        self._waiting.append(try_again)


def _size_class(size: int) -> int:
    """Return the smallest doubling of `BUFFER_SIZE_MIN` that holds `size`. Buffers of one class are interchangeable."""
    largest = BUFFER_SIZE_MIN
    while largest < size:
        largest *= 2
    return largest
