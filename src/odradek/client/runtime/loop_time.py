"""The clock for a client's deadlines and backoffs."""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.base.real_time import real_monotonic_s

# A timer may fire this much too early. The remainder is too short to wait for.
TIMER_S: Final = 0.001


def monotonic_ms() -> int:
    """Return the running event loop's time in milliseconds. Tests can advance this clock."""
    return int(asyncio.get_running_loop().time() * 1_000)


class RealTimeLoop(asyncio.SelectorEventLoop):
    """A loop for a background thread. Its timers fire even while the program's test has frozen time."""

    def time(self) -> float:
        return real_monotonic_s()
