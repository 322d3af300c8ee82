"""Adapts the commit intervals of the applications in one process to their load.

A commit costs milliseconds however little it contains. Many applications with a trickle of records would therefore use the whole CPU, and
delay each other and all queries. So the busy ones share a rate of commits. An occasional record is still committed immediately.
"""

from __future__ import annotations

from typing import Final, final

COMMITS_PER_S: Final = 20
INTERVAL_S_MAX: Final = 2.0
# A worker with a backlog postpones its commit by up to this time, because larger batches cost less per record.
BACKLOG_DELAY_S: Final = 0.9
# A worker is busy after this many commits, each of which was at most `_PAUSE_S` later than it could have been.
_BUSY_COMMITS: Final = 3
_PAUSE_S: Final = 1.0
_FORGOTTEN_S: Final = 60.0


@final
class CommitPacing:
    def __init__(self) -> None:
        # By worker: the length of its series of commits, and when that series ends. Workers in other threads use this too.
        self._series: dict[str, tuple[int, float]] = {}

    def interval_s(self, worker: str, started_s: float, now_s: float) -> float:
        """Call this after a commit that started at `started_s`. Return the least time until the worker's next one."""
        count, ends_s = self._series.pop(worker, (0, started_s))
        count, busy_count = count + 1 if started_s <= ends_s else 1, 1
        for other, (other_count, ends_s) in self._series.copy().items():
            if now_s > ends_s + _FORGOTTEN_S:
                self._series.pop(other, None)
            busy_count += other_count >= _BUSY_COMMITS and started_s <= ends_s
        interval_s = min(busy_count / COMMITS_PER_S, INTERVAL_S_MAX) if count >= _BUSY_COMMITS else 0.0
        self._series[worker] = count, now_s + interval_s + _PAUSE_S
        return interval_s
