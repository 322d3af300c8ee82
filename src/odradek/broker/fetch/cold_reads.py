"""Loads records into the page cache on the thread pool before a fetch searches and sends them.

`sendfile` blocks when a page is not cached, and so does the search for a fetch's first and last batch. That would block the event loop: a
consumer that catches up on old data would raise the latency of every producer. A fetch therefore reads only cached pages (`page_cache`). A
thread loads the missing pages, and then the fetch is retried. The same threads verify checksums (`storage.log.verified_offsets`).

At most `WARMING_MAX` fetches load pages concurrently, so that flushes find a free thread; the others are queued. Read errors are ignored
here, because sending fails in the same way and closes the connection.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Executor
from functools import partial
from typing import Final, final

from odradek.storage.files.page_cache import ColdPages

# Half of the pool's threads.
WARMING_MAX: Final = 2


@final
class Warming:
    """A fetch that waits for its pages. Call `cancel` when its connection closes."""

    __slots__ = ("done", "is_over", "missing")

    def __init__(self, missing: Sequence[ColdPages], done: Callable[[], None]) -> None:
        self.missing = missing
        self.done = done
        self.is_over = False

    def cancel(self) -> None:
        """Drop the callback. A read in progress runs to completion."""
        self.is_over = True

    def hurry(self) -> None:
        """Do nothing: this fetch waits only for the disk."""


@final
class ColdReads:
    """The fetches of one node that wait for pages."""

    __slots__ = ("_loop", "_pool", "_waiting", "_warming_count")

    def __init__(self, loop: asyncio.AbstractEventLoop, pool: Executor) -> None:
        self._loop = loop
        self._pool = pool
        self._waiting: deque[Warming] = deque()
        self._warming_count = 0

    def warm(self, missing: Sequence[ColdPages], done: Callable[[], None]) -> Warming:
        """Load the `missing` pages, then call `done` on the event loop, never before this method returns."""
        warming = Warming(missing, done)
        self._waiting.append(warming)
        self._begin()
        return warming

    def _begin(self) -> None:
        while self._waiting and self._warming_count < WARMING_MAX:
            warming = self._waiting.popleft()
            if warming.is_over:
                continue
            self._warming_count += 1
            future = self._loop.run_in_executor(self._pool, _read, warming.missing)
            future.add_done_callback(partial(self._end, warming))

    def _end(self, warming: Warming, finished: asyncio.Future[None]) -> None:
        self._warming_count -= 1
        if finished.cancelled():
            return
        self._begin()
        for pages in warming.missing:
            if pages.check is not None:
                pages.check.finish()
        if not warming.is_over:
            warming.is_over = True
            warming.done()


def _read(missing: Sequence[ColdPages]) -> None:
    """Load the pages. Runs on a pool thread."""
    for pages in missing:
        try:
            pages.bring_in()
        except OSError:
            continue
