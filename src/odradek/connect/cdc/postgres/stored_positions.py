"""Decides how far the slot may advance. It does no I/O.

PostgreSQL cannot send changes again once their position is confirmed, and the promotion of a Kafka standby returns to offsets that are a
few seconds old. So while the cluster has a standby, a stored position is confirmed only after a delay. The delay is fixed, so that a
standby that is slow or lost cannot fill the database's disk. A continuous backup counts as a standby here.
"""

from __future__ import annotations

from collections import deque
from typing import Final, final

STANDBY_DELAY_S: Final = 120.0


@final
class StoredPositions:
    """The positions that are stored in Kafka, with the times at which they were stored."""

    def __init__(self) -> None:
        self._waiting: deque[tuple[float, int]] = deque()
        self._confirmable_lsn = 0

    def add(self, lsn: int, now_s: float) -> None:
        self._waiting.append((now_s, lsn))

    def confirmable(self, now_s: float, *, has_standby: bool) -> int:
        """The latest position to confirm, or 0."""
        while self._waiting and (not has_standby or now_s - self._waiting[0][0] >= STANDBY_DELAY_S):
            _, self._confirmable_lsn = self._waiting.popleft()
        return self._confirmable_lsn
