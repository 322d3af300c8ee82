"""Callers that wait for the quorum to commit their appends."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import final

from odradek.base.quick_tuple import NamedTuple


class _Waiter(NamedTuple):
    """Waits until all offsets below `end_offset` are committed."""

    end_offset: int
    done: asyncio.Future[None]


@final
class CommitWaiters:
    """A queue of waiters. They arrive in offset order."""

    __slots__ = ("_waiters",)

    def __init__(self) -> None:
        self._waiters: deque[_Waiter] = deque()

    async def until(self, end_offset: int) -> None:
        """Wait until `end_offset` is committed. Raises the error passed to `fail`."""
        waiter = _Waiter(end_offset, asyncio.get_running_loop().create_future())
        self._waiters.append(waiter)
        await waiter.done

    def on_committed(self, offset: int) -> None:
        """Complete the waiters whose end offset is at most `offset`."""
        while self._waiters and self._waiters[0].end_offset <= offset:
            waiter = self._waiters.popleft()
            if not waiter.done.done():
                waiter.done.set_result(None)

    def fail(self, error: BaseException) -> None:
        """Fail all waiters, because their records may never be committed."""
        for waiter in self._waiters:
            if not waiter.done.done():
                waiter.done.set_exception(error)
        self._waiters.clear()
