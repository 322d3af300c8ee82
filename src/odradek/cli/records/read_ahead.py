"""Reads what may keep one waiting (a pipe, a terminal, a slow disk) in a thread, so that what was read before is on its way meanwhile."""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import AsyncGenerator, Iterator
from contextlib import suppress
from typing import Generic, TypeVar, final

Item = TypeVar("Item")


@final
class ReadAhead(Generic[Item]):
    """`async for items in ReadAhead(...)` gives everything that has come since the last time, at most some `count_max`."""

    def __init__(self, source: Iterator[Item], count_max: int) -> None:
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

    async def __aiter__(self) -> AsyncGenerator[list[Item], None]:
        """Raises what the source has raised, behind all that came before."""
        # A thread that waits for a terminal must not keep the process from ending.
        threading.Thread(target=self._read, name="input", daemon=True).start()
        try:
            while True:
                await self._arrived.wait()
                self._arrived.clear()
                self._is_told = False
                # In this order: whatever comes later is told again.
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
            for item in self._source:
                self._there.append(item)
                if not self._is_told:
                    self._tell()
                if len(self._there) >= self._count_max:
                    self._room.clear()
                    # Somebody may have taken them before that.
                    if len(self._there) >= self._count_max and not self._is_left:
                        self._room.wait()
                if self._is_left:
                    return
        except BaseException as error:  # whoever waits for items gets it
            self._error = error
        finally:
            self._is_over = True
            self._tell()

    def _tell(self) -> None:
        self._is_told = True
        # The loop may have ended before the source.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._arrived.set)
