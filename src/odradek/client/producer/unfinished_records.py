"""What a producer has sent and nobody has taken or given up yet: waiting until there is less of it, or nothing."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import final

from odradek.client.errors import DeadlinePassed
from odradek.client.producer.core.accumulator import Accumulator
from odradek.client.producer.delivery import settle
from odradek.client.producer.placement import RecordPlacement
from odradek.config.client.producer_settings import MAX_BLOCK_MS


@final
class UnfinishedRecords:
    """`hurry` has batches leave that would linger."""

    def __init__(self, accumulator: Accumulator, placement: RecordPlacement, hurry: Callable[[], None]) -> None:
        self._accumulator = accumulator
        self._placement = placement
        self._hurry = hurry
        self._awaiting_end: list[asyncio.Future[None]] = []
        accumulator.on_end = self._on_end

    @property
    def size(self) -> int:
        """In bytes."""
        return self._accumulator.bytes_held + self._placement.bytes_waiting

    async def until_at_most(self, size: int, timeout_s: float) -> None:
        """Wait until so many bytes are left.

        Raises:
            DeadlinePassed: there are more after `timeout_s`.
        """
        try:
            async with asyncio.timeout(timeout_s):
                while self.size > size:
                    await self._next_end()
        except TimeoutError:
            raise DeadlinePassed(f"no room within {timeout_s:g} s ({MAX_BLOCK_MS.name})") from None

    async def until_none(self) -> None:
        """Wait until every record is written or given up."""
        self._hurry()
        while self._placement.is_waiting or not self._accumulator.is_empty:
            self._hurry()
            await self._next_end()

    async def _next_end(self) -> None:
        """Wait until one batch more is done."""
        if self._accumulator.is_empty:
            await asyncio.sleep(0.005)
            return
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._awaiting_end.append(done)
        await done

    def _on_end(self) -> None:
        awaiting, self._awaiting_end = self._awaiting_end, []
        for one in awaiting:
            settle(one)
