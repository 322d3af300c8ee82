"""A semaphore whose limit can change while it is in use."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import final


@final
class Slots:
    """At most `limit()` tasks hold a slot; the others wait in `take`."""

    __slots__ = ("_freed", "_limit", "_taken")

    def __init__(self, limit: Callable[[], int]) -> None:
        self._limit = limit
        self._taken = 0
        self._freed = asyncio.Condition()

    @asynccontextmanager
    async def take(self) -> AsyncIterator[None]:
        """Wait for a slot and hold it for the duration of the block."""
        async with self._freed:
            await self._freed.wait_for(lambda: self._taken < self._limit())
            self._taken += 1
        try:
            yield
        finally:
            self._taken -= 1
            async with self._freed:
                self._freed.notify()
