"""A steady rate: how many of something are due by now. Who falls behind catches up, though not with more than a second's worth at once."""

from __future__ import annotations

from typing import Final, final

# Shorter pauses cost more than they smooth.
PAUSE_S: Final = 0.01


@final
class Pace:
    """`rate` things a second from `began_s` on; as many as can be without a rate."""

    def __init__(self, rate: float | None, began_s: float) -> None:
        self._rate = rate
        self._began_s = began_s
        self._count = 0

    def pause_s(self, now_s: float) -> float:
        """How long to wait before the next one; 0 where it is due."""
        if self._rate is None:
            return 0.0
        due_s = self._began_s + self._count / self._rate
        if now_s - due_s > 1.0:
            # The machine slept: what was due meanwhile is not made up for.
            self._began_s += now_s - due_s - 1.0
        return max(due_s - now_s, PAUSE_S) if due_s > now_s else 0.0

    def count(self, number: int = 1) -> None:
        """So many more are done."""
        self._count += number
