"""How many bytes of large requests the node takes in at once (`queued.max.request.bytes`).

A large frame gets a buffer of its size as soon as its length is known; a thousand clients that announce 100 MB each would otherwise get
100 GB. A connection that finds the budget spent waits unread, in turn, until another's request is done. A request that alone is more than
the budget is let in when nothing else is, so that everybody gets on (`SimpleMemoryPool` hands out its last bytes the same way).

It also has the buffers. They are what `io.BytesIO` has inside: the socket writes into it (`getbuffer`), and the frame is that same memory
(`getvalue`), not a copy. Those that were used are kept for the next frame, a few of them, because the kernel maps a new one page by page.
Python copies such a buffer before it is written to again if anybody still holds its last frame; so the one that was used longest ago
is taken first.

mypyc compiles this module; it also runs as it stands.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from io import SEEK_END, BytesIO
from typing import Final, final

UNLIMITED: Final = -1
# Doubled, this gives sizes that hold a request of 16 KiB or 1 MiB, as clients make them by default, with what is around the records.
BUFFER_SIZE_MIN: Final = 17 << 10
# What is kept for later, all sizes together: three producers in the midst of the largest requests that clients send by default.
SPARE_BYTES_MAX: Final = 6 << 20


@final
class ReceiveBudget:
    """Counts the bytes of the frames under way, and keeps their buffers. One per node."""

    __slots__ = ("_spare", "_spare_bytes", "_used_classes", "_waiting", "size_max", "used")

    def __init__(self, size_max: int = UNLIMITED) -> None:
        self.size_max = size_max
        self.used = 0
        self._waiting: deque[Callable[[], None]] = deque()
        self._spare: dict[int, deque[BytesIO]] = {}
        self._spare_bytes = 0
        # The sizes that were given back since `drop_unused`.
        self._used_classes: set[int] = set()

    def take(self, size: int) -> bool:
        """Take `size` bytes; False when they are not to be had now."""
        if self.size_max > 0 and self.used > 0 and self.used + size > self.size_max:
            return False
        self.used += size
        return True

    def give_back(self, size: int) -> None:
        """The buffer of `size` bytes is used no longer: who waits tries again."""
        self.used -= size
        assert self.used >= 0
        waiting, self._waiting = self._waiting, deque()
        for try_again in waiting:
            try_again()

    def buffer_of(self, size: int) -> BytesIO:
        """A buffer of `size` bytes; what is in it is anything. It may be given back with `take_back`."""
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
        """Keep a buffer that nobody looks into any more for the next frame, unless enough are kept."""
        length = buffer.seek(0, SEEK_END)
        size_class = _size_class(length)
        self._used_classes.add(size_class)
        if self._spare_bytes + length > SPARE_BYTES_MAX:
            return
        try:
            buffer.truncate(length)
        except BufferError:
            # Somebody has a view of it after all, and would see the next frame in it.
            return
        self._spare_bytes += length
        self._spare.setdefault(size_class, deque()).append(buffer)

    def drop_unused(self) -> int:
        """Let go of the buffers of sizes that no frame has had since the last call; how many bytes they were."""
        dropped_bytes = 0
        for size_class in [size_class for size_class in self._spare if size_class not in self._used_classes]:
            dropped_bytes += sum([buffer.seek(0, SEEK_END) for buffer in self._spare.pop(size_class)])
        self._spare_bytes -= dropped_bytes
        self._used_classes.clear()
        return dropped_bytes

    def wait(self, try_again: Callable[[], None]) -> None:
        """Call `try_again` once, when bytes were given back."""
        self._waiting.append(try_again)


def _size_class(size: int) -> int:
    """Buffers of one class replace each other: the smallest size that holds `size`, of those that double."""
    largest = BUFFER_SIZE_MIN
    while largest < size:
        largest *= 2
    return largest
