"""Clocks and an event loop for a node whose time a test can advance.

Retention, session and transaction timeouts last minutes or hours, which a test cannot wait for. Timers that expire when time is advanced
fire immediately, in the order of their deadlines.
"""

from __future__ import annotations

import asyncio
import sys
import time
from typing import final


@final
class TimeShift:
    """How far a node's time is ahead of the system's. The node's clock and event loop read it, and `NodeThread` advances it."""

    __slots__ = ("ms",)

    def __init__(self) -> None:
        self.ms = 0


@final
class MovedClock:
    """An `odradek.base.clock.Clock` that adds a shift to the system clocks."""

    __slots__ = ("_shift",)

    def __init__(self, shift: TimeShift) -> None:
        self._shift = shift

    def now_ms(self) -> int:
        return time.time_ns() // 1_000_000 + self._shift.ms

    def monotonic_ms(self) -> int:
        return time.monotonic_ns() // 1_000_000 + self._shift.ms


if sys.platform == "linux":
    from odradek.net.turn_loop import TurnLoop as NodeLoop
else:
    from asyncio import SelectorEventLoop as NodeLoop


@final
class MovedLoop(NodeLoop):
    """The event loop of a node, ahead by the same shift."""

    def __init__(self, shift: TimeShift) -> None:
        self._shift = shift
        super().__init__()

    def time(self) -> float:
        return super().time() + self._shift.ms / 1_000


def moved_loop(shift: TimeShift) -> asyncio.AbstractEventLoop:
    """A new loop, for `asyncio.Runner`."""
    return MovedLoop(shift)
