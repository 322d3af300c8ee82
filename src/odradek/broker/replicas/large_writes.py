"""Decides which log writes run on threads, so that a disk does not block the event loop, and starts them.

Every write to an isolated or slow disk does (`storage.files.disk_health`). A turn's small writes to a healthy disk share one handover.

Otherwise only large writes do, while the disk is busy or the event loop is saturated. The kernel blocks a large write while it writes back
earlier pages of the same file: usually for tenths of a second, and for seconds on a loaded disk. A thread adds about 10% overhead to such a
write.

mypyc compiles this module.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, final

from odradek.storage.files.disk_health import DiskHealth
from odradek.storage.log.log import Log
from odradek.storage.log.tail import BegunWrite

LARGE_WRITE_BYTES: Final = 256 << 10
# How long the event loop waits for a write. Most finish by then, and resuming later costs more.
PATIENCE_S: Final = 0.001


def _never() -> bool:
    return False


@final
class LargeWrite:
    """A background write whose completion the event loop has not observed yet."""

    __slots__ = ("deadline_s", "is_left", "last", "on_over", "write")

    def __init__(self, write: BegunWrite, on_over: Callable[[], None]) -> None:
        self.write = write
        # The last write of the same handover. Waiting for that one takes a single wakeup.
        self.last = write
        self.on_over = on_over
        self.deadline_s = 0.0
        self.is_left = False

    def is_over_soon(self) -> bool:
        """Whether the write has finished, waiting briefly if it has just started. If not, `on_over` will be called."""
        if not self.is_left and self.last.is_over_within(self.deadline_s - time.monotonic()) and self.write.is_over:
            return True
        # The order matters: if the thread missed the flag, it has finished, and the check below sees that.
        self.is_left = True
        return self.write.is_over


@final
class LargeWrites:
    """The background writes of one node. A write of at least `bytes_min` is large."""

    __slots__ = ("_bytes_min", "_is_disk_busy", "_is_saturated", "_loop", "_patience_s", "_small")

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        is_disk_busy: Callable[[], bool],
        is_saturated: Callable[[], bool] = _never,
        *,
        bytes_min: int = LARGE_WRITE_BYTES,
        patience_s: float = PATIENCE_S,
    ) -> None:
        self._loop = loop
        self._patience_s = patience_s
        self._is_disk_busy = is_disk_busy
        self._is_saturated = is_saturated
        self._bytes_min = bytes_min
        self._small: dict[DiskHealth, list[LargeWrite]] = {}

    def is_for_thread(self, log: Log, size: int) -> bool:
        """Whether a thread should write `size` bytes to `log`."""
        disk = None if size == 0 else log.location.disk.health
        if disk is None:
            return False
        return disk.is_isolated or disk.is_slow or (size >= self._bytes_min and (self._is_saturated() or self._is_disk_busy()))

    def begin(self, log: Log, on_over: Callable[[], None]) -> LargeWrite:
        """Prepare the write of the staged batches. `start_all` must follow before anything waits for it.

        `on_over` is called on the event loop unless the loop has already observed the completion.

        Raises:
            StorageFailure: as `LogTail.begin_write`.
        """
        disk = log.location.disk.health
        assert disk is not None
        is_alone = log.tail.staged_bytes >= self._bytes_min or disk.is_slow
        begun = LargeWrite(log.tail.begin_write(), on_over)
        begun.write.patience_s = partial(self._wait_limit_s, disk, disk.now_s())
        if is_alone:
            self._start(disk, [begun], 0.0 if disk.is_slow or self._is_saturated() else self._patience_s)
        else:
            self._small.setdefault(disk, []).append(begun)
        return begun

    def start_all(self) -> None:
        """Hand over the small writes that have been prepared."""
        while self._small:
            disk, writes = self._small.popitem()
            self._start(disk, writes, self._patience_s)

    def _wait_limit_s(self, disk: DiskHealth, started_s: float) -> float | None:
        self.start_all()
        return disk.patience_s(started_s)

    def _start(self, disk: DiskHealth, writes: list[LargeWrite], patience_s: float) -> None:
        deadline_s = time.monotonic() + patience_s
        for each in writes:
            each.last = writes[-1].write
            each.deadline_s = deadline_s
        disk.pending[writes[0]] = disk.now_s()
        try:
            disk.write_threads.submit(self._run, disk, writes)
        except RuntimeError:
            # No thread could be started.
            self._run(disk, writes)

    def _run(self, disk: DiskHealth, writes: list[LargeWrite]) -> None:
        queued_s = disk.pending.get(writes[0])
        for each in writes:
            if not each.write.is_over:
                started_s = disk.now_s()
                each.write.run()
                disk.note_write(started_s, queued_s)
                disk.pending[writes[0]] = disk.now_s()
            if each.is_left:
                with suppress(RuntimeError):  # the loop is closed; closing the log waits for the write
                    self._loop.call_soon_threadsafe(each.on_over)
        del disk.pending[writes[0]]
