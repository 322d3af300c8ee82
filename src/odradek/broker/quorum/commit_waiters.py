"""Who waits until the quorum has committed what was appended for them."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import final

from odradek.base.quick_tuple import NamedTuple


class _Waiter(NamedTuple):
    """Somebody waits until everything below `end_offset` is committed."""

    end_offset: int
    done: asyncio.Future[None]


@final
class CommitWaiters:
    """In the order of their offsets, which is the one in which they came."""

    __slots__ = ("_waiters",)

    def __init__(self) -> None:
        self._waiters: deque[_Waiter] = deque()

    async def until(self, end_offset: int) -> None:
        """Wait for `end_offset`; raises what `fail` is given."""
        waiter = _Waiter(end_offset, asyncio.get_running_loop().create_future())
        self._waiters.append(waiter)
        await waiter.done

    def on_committed(self, offset: int) -> None:
        """Everything below `offset` is committed."""
        while self._waiters and self._waiters[0].end_offset <= offset:
            waiter = self._waiters.popleft()
            if not waiter.done.done():
                waiter.done.set_result(None)

    def fail(self, error: BaseException) -> None:
        """What they wait for may never come."""
        for waiter in self._waiters:
            if not waiter.done.done():
                waiter.done.set_exception(error)
        self._waiters.clear()
