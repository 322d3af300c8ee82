"""Reads a blocking source (a pipe, a terminal, a slow disk) in a thread, so that earlier records are sent in the meantime."""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import suppress
from typing import Generic, TypeVar, final

Item = TypeVar("Item")


@final
class ReadAhead(Generic[Item]):
    """`async for items in ReadAhead(...)` yields the items read since the last iteration, up to about `count_max`."""

    def __init__(self, source: Iterator[Item], count_max: int, weight_of: Callable[[Item], int] = lambda _: 1) -> None:
        """A large item can count as several."""
        self._weight_of = weight_of
        self._source = source
        self._count_max = count_max
        self._there: deque[Item] = deque()
        self._loop = asyncio.get_running_loop()
        self._arrived = asyncio.Event()
        self._is_told = False
        self._room = threading.Event()
        self._is_over = False
        self._is_left = False
        self._error: BaseException | None = None

    async def __aiter__(self) -> AsyncGenerator[list[Item]]:
        """Re-raises the source's exception after yielding all items that preceded it."""
        # A thread that is blocked on a terminal must not prevent the process from exiting.
        threading.Thread(target=self._read, name="input", daemon=True).start()
        try:
            while True:
                await self._arrived.wait()
                self._arrived.clear()
                self._is_told = False
                # The order matters: anything that arrives after this point triggers a new notification.
                is_over = self._is_over
                taken = [self._there.popleft() for _ in range(len(self._there))]
                self._room.set()
                if taken:
                    yield taken
                if is_over:
                    break
        finally:
            self._is_left = True
            self._room.set()
        if self._error is not None:
            raise self._error

    def _read(self) -> None:
        try:
            weight = 0
            for item in self._source:
                weight = (weight if self._there else 0) + self._weight_of(item)
                self._there.append(item)
                if not self._is_told:
                    self._tell()
                if weight >= self._count_max:
                    self._room.clear()
                    # Check again, because the consumer may have taken the items before the event was cleared.
                    if self._there and not self._is_left:
                        self._room.wait()
                if self._is_left:
                    return
        except BaseException as error:  # Re-raised in the consumer.
            self._error = error
        finally:
            self._is_over = True
            self._tell()

    def _tell(self) -> None:
        self._is_told = True
        # The event loop may have closed before the source ended.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._arrived.set)
