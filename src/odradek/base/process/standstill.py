"""Measures how long the process was stalled by suspension or overload.

A failure detector that runs far too late could not have received heartbeats in the meantime, so that silence proves nothing. Only the
stalled time is discounted, so a process that is always late still detects failures.
"""

from __future__ import annotations

from typing import final


@final
class Standstill:
    """Detects stalls from calls to `look`, which are expected every `interval_ms`."""

    __slots__ = ("_interval_ms", "_looked_ms")

    def __init__(self, interval_ms: int, now_ms: int) -> None:
        self._interval_ms = interval_ms
        self._looked_ms = now_ms

    def look(self, now_ms: int) -> int:
        """Return the milliseconds stalled since the previous call, or 0 if this call is less than one interval late."""
        deaf_ms = now_ms - self._looked_ms - self._interval_ms
        self._looked_ms = now_ms
        return deaf_ms if deaf_ms > self._interval_ms else 0
