"""The records per second that `odradek consume --follow` shows, measured over a sliding window."""

from __future__ import annotations

from collections import deque
from typing import Final, final

WINDOW_S: Final = 5.0


@final
class RecordRate:
    """Counts records. `now_s` must be monotonic."""

    def __init__(self, now_s: float) -> None:
        self.count = 0
        self._marks: deque[tuple[float, int]] = deque([(now_s, 0)])

    def add(self, count: int, now_s: float) -> None:
        self.count += count
        self._marks.append((now_s, self.count))
        while len(self._marks) > 2 and self._marks[1][0] <= now_s - WINDOW_S:
            self._marks.popleft()

    def per_second(self) -> float:
        """Return the rate over the last `WINDOW_S` seconds, or since the start if that is shorter."""
        (began_s, before), (ended_s, after) = self._marks[0], self._marks[-1]
        return (after - before) / (ended_s - began_s) if ended_s > began_s else 0.0

    def text(self, lag: int) -> str:
        """Format the count, rate and lag for a progress line."""
        behind = f", {lag:,} to go" if lag else ""
        return f"{self.count:,} record{'s' * (self.count != 1)}, {self.per_second():,.0f} a second{behind}"
