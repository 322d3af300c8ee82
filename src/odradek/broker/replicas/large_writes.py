"""Large writes to logs, in threads: a disk that is behind does not hold up the loop.

The kernel lets a large write wait while it brings earlier ones of the same file to the disk: tenths of a second as a rule, seconds where
the disk has more to do. All others stay with the loop, because a thread costs a tenth more: those that fit into a few pages, which
hardly ever wait, and those that come while the disk rests.

mypyc compiles this module; it also runs as it stands.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import suppress
from typing import Final, final

from odradek.storage.log.tail import BegunWrite

LARGE_WRITE_BYTES: Final = 256 << 10
# One may be held up, and the others go on.
THREADS_MAX: Final = 4
# So long the loop waits for a write: most are over by then, and to come back to one costs more.
PATIENCE_S: Final = 0.001


def write_threads() -> Executor:
    """A pool that makes its threads when there is something large to write."""
    return ThreadPoolExecutor(THREADS_MAX, thread_name_prefix="odradek-write")


@final
class LargeWrite:
    """One of them, until the loop has seen its end."""

    __slots__ = ("_begun_s", "_is_left", "_patience_s", "_write")

    def __init__(self, write: BegunWrite, patience_s: float) -> None:
        self._write = write
        self._patience_s = patience_s
        self._begun_s = time.monotonic()
        self._is_left = False

    def is_over_soon(self) -> bool:
        """Whether it is over; waits for it a little while it is new. If not, `on_over` will be called."""
        if not self._is_left and self._write.is_over_within(self._begun_s + self._patience_s - time.monotonic()):
            return True
        # In this order: a thread that has not seen the first is seen by the second.
        self._is_left = True
        return self._write.is_over

    def do(self, on_over: Callable[[], None]) -> None:
        """In a thread: write, and call `on_over` if nobody has waited so long."""
        self._write.run()
        if self._is_left:
            on_over()


@final
class LargeWrites:
    """Gives to `threads` what is written while `is_disk_busy`, if it has `bytes_min` or more."""

    __slots__ = ("_loop", "_patience_s", "_threads", "bytes_min", "is_disk_busy")

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        threads: Executor,
        is_disk_busy: Callable[[], bool],
        *,
        bytes_min: int = LARGE_WRITE_BYTES,
        patience_s: float = PATIENCE_S,
    ) -> None:
        self._loop = loop
        self._threads = threads
        self._patience_s = patience_s
        self.is_disk_busy = is_disk_busy
        self.bytes_min = bytes_min

    def begin(self, write: BegunWrite, on_over: Callable[[], None]) -> LargeWrite:
        """Have `write` done; the loop calls `on_over` if it did not see the end before."""
        begun = LargeWrite(write, self._patience_s)

        def tell() -> None:
            with suppress(RuntimeError):  # the loop has ended, and whoever closes the log waits for the write
                self._loop.call_soon_threadsafe(on_over)

        try:
            self._threads.submit(begun.do, tell)
        except RuntimeError:
            # The system has no thread to give.
            write.run()
        return begun
