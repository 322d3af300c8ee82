"""Waiting for the records that a producer has accepted: for a flush, or for buffer space."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final, final

from odradek.client.errors import OperationTimedOut
from odradek.client.producer.core.accumulator import Accumulator
from odradek.client.producer.delivery import settle
from odradek.client.producer.placement import RecordPlacement
from odradek.client.runtime.signals import Signal, first_of
from odradek.config.client.producer_settings import BUFFER_MEMORY, MAX_BLOCK_MS

# Records that wait for metadata release their buffer space without a notification, so they are polled.
_POLL_S: Final = 0.005


@final
class UnfinishedRecords:
    """While a caller waits here, batches ignore `linger.ms`. `wake` wakes the sender."""

    def __init__(self, accumulator: Accumulator, placement: RecordPlacement, wake: Callable[[], None]) -> None:
        self._accumulator = accumulator
        self._placement = placement
        self._wake = wake
        self._batch_done = Signal()
        accumulator.on_end = self._batch_done.set

    @property
    def size(self) -> int:
        """The bytes that count against `buffer.memory`."""
        return self._accumulator.bytes_held + self._placement.bytes_waiting

    @property
    def count(self) -> int:
        waiting_count = len(self._placement.waiting_deliveries())
        return waiting_count + sum(batch.record_count for batch in self._accumulator.unfinished_batches())

    async def until_at_most(self, size: int, timeout_s: float) -> None:
        """Wait until at most `size` bytes are buffered.

        Raises:
            OperationTimedOut: more are buffered after `timeout_s`.
        """
        with suppress(TimeoutError), self._without_linger():
            async with asyncio.timeout(timeout_s):
                while self.size > size:
                    self._batch_done.clear()
                    await first_of([self._batch_done], _POLL_S if self._placement.is_waiting else timeout_s)
        if self.size > size:
            raise OperationTimedOut(f"{BUFFER_MEMORY.name} is still full after {timeout_s:g} s ({MAX_BLOCK_MS.name})")

    async def flush(self) -> None:
        """Wait until the records that were accepted before this call are delivered or have failed."""
        loop = asyncio.get_running_loop()
        deliveries, batches = self._placement.waiting_deliveries(), self._accumulator.unfinished_batches()
        if not deliveries and not batches:
            return
        with self._without_linger():
            for delivery in deliveries:
                if not delivery.is_done:
                    done: asyncio.Future[None] = loop.create_future()
                    delivery.when_done(partial(settle, done))
                    await done
            # Starting with the newest batch saves wake-ups.
            while batches:
                batch = batches.pop()
                if not batch.is_done:
                    done = loop.create_future()
                    batch.listeners.append(partial(settle, done))
                    await done

    @contextmanager
    def _without_linger(self) -> Iterator[None]:
        self._accumulator.flushes += 1
        self._wake()
        try:
            yield
        finally:
            self._accumulator.flushes -= 1
