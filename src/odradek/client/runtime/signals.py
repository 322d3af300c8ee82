"""Flags that let a task wait for any of several. With `asyncio.Event`, each such wait would need one task per flag."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import final


@final
class Signal:
    """The notifying side sets it, and the waiting side clears it. It belongs to one event loop."""

    __slots__ = ("_waiting", "is_set")

    def __init__(self) -> None:
        self.is_set = False
        self._waiting: set[asyncio.Future[None]] = set()

    def set(self) -> None:
        self.is_set = True
        for waiting in self._waiting:
            _end(waiting)

    def clear(self) -> None:
        self.is_set = False

    def add(self, waiting: asyncio.Future[None]) -> None:
        """Complete `waiting` when this signal is set."""
        self._waiting.add(waiting)

    def discard(self, waiting: asyncio.Future[None]) -> None:
        self._waiting.discard(waiting)


async def first_of(signals: Sequence[Signal], timeout_s: float) -> None:
    """Wait until one of the signals is set or the timeout expires. This always yields to the event loop."""
    if timeout_s <= 0 or any(signal.is_set for signal in signals):
        await asyncio.sleep(0)
        return
    loop = asyncio.get_running_loop()
    waiting: asyncio.Future[None] = loop.create_future()
    timer = loop.call_later(timeout_s, _end, waiting)
    for signal in signals:
        signal.add(waiting)
    try:
        await waiting
    finally:
        timer.cancel()
        for signal in signals:
            signal.discard(waiting)


def _end(waiting: asyncio.Future[None]) -> None:
    if not waiting.done():
        waiting.set_result(None)
