"""Schedules metadata refreshes for a broker that has stopped returning records.

A leader that is partitioned from its cluster, but not from the consumer, keeps returning empty fetch responses after it was replaced.
That looks like an idle topic, so only another broker's metadata can reveal it.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final, final

# The times of the refreshes, counted from the broker's last record. Most cover the time in which a cluster fences a broker by default.
REFRESHES_MS: Final = (8_000, 9_000, 10_000, 11_000, 12_000, 13_500, 15_000, 20_000, 30_000, 60_000, 120_000)


@final
class QuietBrokers:
    """Tracks how long each broker's fetch responses have been empty."""

    def __init__(self) -> None:
        self._quiet_since_ms: dict[int, int] = {}
        self._refreshes_count: dict[int, int] = {}

    def on_records(self, node_id: int, now_ms: int) -> None:
        """A fetch response had records."""
        self._quiet_since_ms[node_id] = now_ms
        self._refreshes_count[node_id] = 0

    def on_empty_response(self, node_id: int, now_ms: int) -> bool:
        """Return whether a refresh is due. None is due for a broker that has never returned records."""
        if node_id not in self._quiet_since_ms:
            return False
        due_count = bisect_right(REFRESHES_MS, now_ms - self._quiet_since_ms[node_id])
        is_due = due_count > self._refreshes_count[node_id]
        self._refreshes_count[node_id] = due_count
        return is_due
