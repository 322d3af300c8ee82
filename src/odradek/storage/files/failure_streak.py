"""Distinguishes a lasting shortage, for which replicas are withdrawn, from a brief one that retries overcome."""

from __future__ import annotations

from typing import Final, final

LASTING_MS: Final = 2_000
# Failures that are further apart belong to different shortages.
GAP_MS_MAX: Final = 10_000
# A withdrawn replica writes rarely, so a lasting shortage ends only after this long without a failure.
QUIET_MS: Final = 30_000


@final
class FailureStreak:
    """The latest series of failures. Times are monotonic."""

    __slots__ = ("_first_ms", "_last_ms")

    def __init__(self) -> None:
        self._first_ms = self._last_ms = -QUIET_MS

    def note(self, now_ms: int) -> None:
        if now_ms - self._last_ms > GAP_MS_MAX and not self.is_lasting(now_ms):
            self._first_ms = now_ms
        self._last_ms = now_ms

    def is_lasting(self, now_ms: int) -> bool:
        return self._last_ms - self._first_ms >= LASTING_MS and now_ms - self._last_ms < QUIET_MS
