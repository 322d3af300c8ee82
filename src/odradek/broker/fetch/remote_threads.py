"""The threads that read from the remote store. They are separate from the disk threads, so an unresponsive store blocks only its readers.

Up to `remote.log.reader.threads` tasks run and up to `remote.log.reader.max.pending.tasks` wait; further tasks are rejected. Read-ahead
uses only idle threads.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor
from functools import partial
from threading import Lock
from typing import Protocol, final


class RemoteWork(Protocol):
    """A task for a reader thread."""

    def run(self) -> None:
        """Run in the thread, and store the result or the error. Must not raise."""
        ...

    def end(self) -> None:
        """Called on the event loop after `run`."""
        ...


@final
class RemoteThreads:
    """Runs tasks in `pool`, which must be dedicated or large enough. `threads_max` is called each time, because the limit can change."""

    __slots__ = ("_ahead_count", "_lock", "_loop", "_pool", "_running_count", "_threads_max", "_waiting", "_waiting_max")

    def __init__(self, loop: asyncio.AbstractEventLoop, pool: Executor, threads_max: Callable[[], int], waiting_max: int) -> None:
        self._loop = loop
        self._pool = pool
        self._threads_max = threads_max
        self._waiting_max = waiting_max
        self._waiting: deque[RemoteWork] = deque()
        self._running_count = 0
        # The number of read-ahead tasks. The threads also update it.
        self._ahead_count = 0
        self._lock = Lock()

    def begin(self, work: RemoteWork) -> bool:
        """Queue `work` for the next free thread. Return False if the queue is full."""
        if self._running_count >= self._threads_max() and len(self._waiting) >= self._waiting_max:
            return False
        self._waiting.append(work)
        self._begin_waiting()
        return True

    def give_up(self, work: RemoteWork) -> bool:
        """Remove `work` from the queue. Return False if it has already started; it then runs to completion."""
        if work not in self._waiting:
            return False
        self._waiting.remove(work)
        return True

    def read_later(self, read: Callable[[], None]) -> bool:
        """Run `read` in an idle thread, if there is one. May be called from any thread."""
        with self._lock:
            if self._running_count + self._ahead_count >= self._threads_max():
                return False
            self._ahead_count += 1
        try:
            self._pool.submit(self._read_ahead, read)
        except RuntimeError:
            # The node is shutting down, or the system cannot start a thread.
            self._end_ahead()
            return False
        return True

    def _read_ahead(self, read: Callable[[], None]) -> None:
        try:
            read()
        finally:
            self._end_ahead()

    def _end_ahead(self) -> None:
        with self._lock:
            self._ahead_count -= 1

    def _begin_waiting(self) -> None:
        while self._waiting and self._running_count < self._threads_max():
            work = self._waiting.popleft()
            self._running_count += 1
            self._loop.run_in_executor(self._pool, work.run).add_done_callback(partial(self._end, work))

    def _end(self, work: RemoteWork, finished: asyncio.Future[None]) -> None:
        self._running_count -= 1
        if finished.cancelled():
            return
        self._begin_waiting()
        work.end()
