"""Paces work at a steady rate. A caller that falls behind catches up, with a burst of at most one second's worth."""

from __future__ import annotations

from typing import Final, final

# The minimum pause. Shorter pauses add more overhead than smoothness.
PAUSE_S: Final = 0.01


@final
class Pace:
    """Allows `rate` items per second, starting at `began_s`. A rate of None means no limit."""

    def __init__(self, rate: float | None, began_s: float) -> None:
        self._rate = rate
        self._began_s = began_s
        self._count = 0

    def pause_s(self, now_s: float) -> float:
        """Return the seconds to wait before the next item, or 0 if it is due."""
        if self._rate is None:
            return 0.0
        due_s = self._began_s + self._count / self._rate
        if now_s - due_s > 1.0:
            # Drop the backlog beyond one second, for example after the machine was suspended.
            self._began_s += now_s - due_s - 1.0
        return max(due_s - now_s, PAUSE_S) if due_s > now_s else 0.0

    def count(self, number: int = 1) -> None:
        """Record `number` completed items."""
        self._count += number
