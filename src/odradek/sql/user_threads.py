"""Keeps a user's costly work off the event loop.

Each user has one thread, so more queries do not get that user a larger share of the interpreter. The queries take turns in short slices.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import lru_cache, partial
from typing import Final, ParamSpec, TypeVar, final

P = ParamSpec("P")
T = TypeVar("T")

# A shorter text is parsed within a few milliseconds.
SHORT_TEXT_MAX: Final = 2_000
_SLICE_S: Final = 0.02
_CHUNK_MAX: Final = 128
# An evicted thread ends with the last query that uses it.
_THREADS_KEPT: Final = 256


@final
class UserThread:
    def __init__(self) -> None:
        self._executor = ThreadPoolExecutor(1, "odradek sql user")

    async def run(self, work: Callable[P, T], *arguments: P.args, **keywords: P.kwargs) -> T:
        return await asyncio.wrap_future(self._executor.submit(work, *arguments, **keywords))

    async def run_if(self, is_costly: bool, work: Callable[[], T]) -> T:
        return await self.run(work) if is_costly else work()

    async def parse(self, text: str, work: Callable[P, T], *arguments: P.args, **keywords: P.kwargs) -> T:
        """Run work whose cost grows with `text`. Variables can make a short text long."""
        return await self.run_if(len(text) > SHORT_TEXT_MAX or "${" in text, partial(work, *arguments, **keywords))

    async def in_slices(self, work: Callable[[Sequence[T]], object], items: Sequence[T], check: Callable[[], None]) -> None:
        """Pass all items to `work`, in chunks. `check` runs between two slices, and raises an exception to stop."""
        done = 0
        while done < len(items):
            check()
            done = await self.run(_run_slice, work, items, done)

    async def clean_up(self, work: Callable[[], None]) -> None:
        """Like `run`, but cancellation does not skip the work."""
        # An interpreter that is shutting down accepts no work.
        with suppress(RuntimeError):
            await asyncio.shield(asyncio.wrap_future(self._executor.submit(work)))


@lru_cache(_THREADS_KEPT)
def thread_of(principal: str) -> UserThread:
    return UserThread()


def _run_slice(work: Callable[[Sequence[T]], object], items: Sequence[T], done: int) -> int:
    deadline_s, size = time.monotonic() + _SLICE_S, 1
    while done < len(items) and time.monotonic() < deadline_s:
        work(items[done : done + size])
        done, size = done + size, min(4 * size, _CHUNK_MAX)
    return done
