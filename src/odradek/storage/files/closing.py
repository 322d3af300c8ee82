"""Closes large files in a background thread, so that dropping the last reference to one does not block on the disk.

The last close of an unlinked file frees its blocks, and a close also waits while the kernel flushes that file. Either took up to a second
for a log of a few hundred megabytes.
"""

from __future__ import annotations

import os
import threading
from contextlib import suppress
from queue import SimpleQueue
from typing import Final, final

from odradek.base.errors import StartRefused

CLOSED_AT_ONCE_BYTES_MAX: Final = 1 << 20


@final
class LargeFileCloser:
    """The closing thread of a process. It starts eagerly, because `close` may run in a destructor, which should not start threads."""

    __slots__ = ("_given",)

    def __init__(self) -> None:
        """Raises StartRefused if the thread cannot be started."""
        # Its `put` may be called from a destructor, unlike that of other queues.
        self._given: SimpleQueue[int] = SimpleQueue()
        try:
            threading.Thread(target=self._close_given, name="odradek-closing", daemon=True).start()
        except RuntimeError as error:
            raise StartRefused(
                f"cannot start the thread that closes files: {error}; raise the user's process limit (ulimit -u, TasksMax=)"
            ) from error

    def close(self, descriptor: int) -> None:
        """Close a small file immediately and a large one in the background."""
        if os.fstat(descriptor).st_size <= CLOSED_AT_ONCE_BYTES_MAX:
            os.close(descriptor)
        else:
            self._given.put(descriptor)

    def _close_given(self) -> None:
        while True:
            descriptor = self._given.get()
            with suppress(OSError):  # the descriptor is released anyway, and durability depends on fsync
                os.close(descriptor)
