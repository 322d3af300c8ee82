"""With a long commit interval, lets a steady input collect in the broker until shortly before the commit.

An exactly-once view shows nothing before its commit. At one commit a second, fifty fetches and turns of 100 records each would give the
same result at the same time as one of 5,000, which costs much less.
"""

from __future__ import annotations

import asyncio
from typing import Final, final

from odradek.client.runtime.signals import Signal, first_of
from odradek.streams.runtime.commits.schedule import CommitSchedule
from odradek.streams.runtime.status import WorkerCounters

# The input is read this long before the commit, besides twice the time that the previous interval's records took.
LEAD_S: Final = 0.15
# A rebalance needs a poll.
DELAY_S_MAX: Final = 2.0
_DELAY_S_MIN: Final = 0.005


@final
class InputDelay:
    def __init__(self, schedule: CommitSchedule, counters: WorkerCounters) -> None:
        self._schedule = schedule
        self._counters = counters
        self._clock = asyncio.get_running_loop().time
        self._ended = Signal()
        # The commit that `_end_s` belongs to, and the worker's processing time when its delay started.
        self._due_s = self._end_s = self._process_s = 0.0

    async def wait(self, timeout_s: float) -> bool:
        """Return False, without waiting, if the input is needed now."""
        now_s, schedule = self._clock(), self._schedule
        if schedule.due_s != self._due_s:
            work_s = self._counters.process_s - self._process_s
            self._due_s, self._process_s = schedule.due_s, self._counters.process_s
            self._end_s = min(schedule.due_s - LEAD_S - 2 * work_s, now_s + DELAY_S_MAX)
        remaining_s = self._end_s - now_s
        if remaining_s < _DELAY_S_MIN or schedule.was_urgent_lately or schedule.has_backlog():
            return False
        self._ended.clear()
        await first_of([self._ended], min(timeout_s, remaining_s))
        return True

    def end(self) -> None:
        """Make a waiting call return."""
        self._ended.set()
