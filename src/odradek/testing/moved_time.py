"""Clocks and an event loop for a node whose time a test can advance.

Retention, session and transaction timeouts last minutes or hours, which a test cannot wait for. Timers that expire when time is advanced
fire immediately, in the order of their deadlines.

If a test freezes time, the node's wall clock follows it, so that retention keeps the test's records. Its timers keep running.
"""

from __future__ import annotations

import asyncio
import sys
import time
from typing import final

from odradek.base.real_time import real_monotonic_s, real_time_ns
from odradek.net.turn_loop import TurnLoop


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
        return int(real_monotonic_s() * 1_000) + self._shift.ms


@final
class ProduceClock:
    """The clock that limits how far ahead a record's timestamp may be: the later of the test's time and the machine's.

    While a test freezes time, Python clients use its time, but librdkafka and other processes use the machine's.
    """

    __slots__ = ("_clock", "_shift")

    def __init__(self, shift: TimeShift) -> None:
        self._clock = MovedClock(shift)
        self._shift = shift

    def now_ms(self) -> int:
        return max(self._clock.now_ms(), real_time_ns() // 1_000_000 + self._shift.ms)

    def monotonic_ms(self) -> int:
        return self._clock.monotonic_ms()


class MovedLoop(asyncio.SelectorEventLoop):
    """The event loop of a node, ahead by the same shift."""

    def __init__(self, shift: TimeShift) -> None:
        self._shift = shift
        super().__init__()

    def time(self) -> float:
        return real_monotonic_s() + self._shift.ms / 1_000


@final
class _MovedTurnLoop(MovedLoop, TurnLoop):
    """The same for the loop that a node process has on Linux."""


def moved_loop(shift: TimeShift) -> asyncio.AbstractEventLoop:
    """A new loop, for `asyncio.Runner`."""
    # A `TurnLoop` measures its waits with `time.monotonic`, which freezegun stops.
    if sys.platform == "linux" and "freezegun" not in sys.modules:
        return _MovedTurnLoop(shift)
    return MovedLoop(shift)
