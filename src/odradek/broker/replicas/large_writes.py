"""Runs large log writes on threads, so that a busy disk does not block the event loop.

The kernel blocks a large write while it writes back earlier pages of the same file: usually for tenths of a second, and for seconds on a
loaded disk. A thread adds about 10% overhead, so other writes stay on the event loop: those of a few pages, which rarely block, and those
made while the disk is idle.

mypyc compiles this module.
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
# Several threads, so that one blocked write does not delay the others.
THREADS_MAX: Final = 4
# How long the event loop waits for a write. Most finish by then, and resuming later costs more.
PATIENCE_S: Final = 0.001


def write_threads() -> Executor:
    """Create the pool. Its threads start on first use."""
    return ThreadPoolExecutor(THREADS_MAX, thread_name_prefix="odradek-write")


@final
class LargeWrite:
    """A background write whose completion the event loop has not observed yet."""

    __slots__ = ("_begun_s", "_is_left", "_patience_s", "_write")

    def __init__(self, write: BegunWrite, patience_s: float) -> None:
        self._write = write
        self._patience_s = patience_s
        self._begun_s = time.monotonic()
        self._is_left = False

    def is_over_soon(self) -> bool:
        """Whether the write has finished, waiting briefly if it has just started. If not, `on_over` will be called."""
        if not self._is_left and self._write.is_over_within(self._begun_s + self._patience_s - time.monotonic()):
            return True
        # The order matters: if the thread missed the flag, it has finished, and the check below sees that.
        self._is_left = True
        return self._write.is_over

    def do(self, on_over: Callable[[], None]) -> None:
        """Run the write on a thread, and call `on_over` if the event loop has stopped waiting."""
        self._write.run()
        if self._is_left:
            on_over()


@final
class LargeWrites:
    """Moves writes of at least `bytes_min` to `threads` while `is_disk_busy`."""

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
        """Start `write`. `on_over` is called on the event loop unless the loop has already observed the completion."""
        begun = LargeWrite(write, self._patience_s)

        def tell() -> None:
            with suppress(RuntimeError):  # the loop is closed; closing the log waits for the write
                self._loop.call_soon_threadsafe(on_over)

        try:
            self._threads.submit(begun.do, tell)
        except RuntimeError:
            # No thread could be started.
            write.run()
        return begun
