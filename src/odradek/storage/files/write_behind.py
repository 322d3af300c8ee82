"""Keeps a bulk write from filling the page cache, and from leaving all of its disk writes to the final fsync.

This guarantees no durability, and does nothing on systems other than Linux.
"""

from __future__ import annotations

import os
import sys
from collections import deque
from concurrent.futures import Executor, Future
from typing import Final, final

from odradek.storage.files.open_files import FileHandle

# The disk has normally written a file's pages once this much has followed them.
IN_FLIGHT_BYTES: Final = 32 << 20
# Each of these has a descriptor.
RELEASES_MAX: Final = 8


@final
class WriteBehind:
    """Starting the disk's writes takes time and can block, so `threads` do that."""

    def __init__(self, threads: Executor) -> None:
        self._threads = threads
        self._releases: deque[Future[None]] = deque()
        self._in_flight: deque[tuple[FileHandle, int]] = deque()
        self._in_flight_bytes = 0

    def note(self, handle: FileHandle, size_bytes: int) -> None:
        """Call this after appending to a file. Raises OSError."""
        self._release(handle)
        self._in_flight.append((handle, size_bytes))
        self._in_flight_bytes += size_bytes
        while self._in_flight_bytes > IN_FLIGHT_BYTES:
            written, written_bytes = self._in_flight.popleft()
            self._in_flight_bytes -= written_bytes
            self._release(written)

    def _release(self, handle: FileHandle) -> None:
        descriptor = handle.file().fileno() if sys.platform == "linux" else None
        if descriptor is None:
            return
        if len(self._releases) == RELEASES_MAX:
            self._releases.popleft().result()
        # The handle can close its own descriptor before the thread runs.
        self._releases.append(self._threads.submit(_release_pages, os.dup(descriptor)))


def _release_pages(descriptor: int) -> None:
    """Linux starts to write the dirty pages, and frees the others. This closes the descriptor."""
    try:
        if sys.platform == "linux":
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
    finally:
        os.close(descriptor)
