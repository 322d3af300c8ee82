"""The time that deadlines and pauses of a client are counted in."""

from __future__ import annotations

import asyncio
from typing import Final

# A timer may come a little early, and what is left then is no time to wait for.
TIMER_S: Final = 0.001


def monotonic_ms() -> int:
    """Milliseconds in the time of the running loop, which a test can move."""
    return int(asyncio.get_running_loop().time() * 1_000)
