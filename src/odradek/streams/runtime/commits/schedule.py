"""Decides when a worker commits."""

from __future__ import annotations

import asyncio
from typing import Final, final

from odradek.streams.runtime.state.changelog_reader import UNCOMMITTED_BYTES_MAX
from odradek.streams.runtime.task_set import TaskSet

# A smaller lag can be just the records that arrived during the last fetch or commit.
BACKLOG_OFFSETS: Final = 100
# A worker with a backlog can postpone its commit by this time. It catches up sooner, because larger batches cost less per record.
_BACKLOG_DELAY_S: Final = 0.9
# A worker commits early with its cohort if this share of the interval has passed since its last commit.
_EARLY_COMMIT_SHARE: Final = 0.25
# However long a commit takes, this share of the interval is left for processing before the next one.
_PROCESSING_SHARE_MIN: Final = 0.25
_URGENT_PERIOD_S: Final = 2.0


@final
class CommitSchedule:
    """`due_s` is the time of the next commit, on the event loop's clock."""

    def __init__(self, tasks: TaskSet, interval_s: float, *, batches_backlog: bool) -> None:
        self.due_s = 0.0
        self._tasks = tasks
        self._interval_s = interval_s
        self._batches_backlog = batches_backlog
        self._clock = asyncio.get_running_loop().time
        self._committed_s = 0.0
        self._was_shared = False
        self._urgent_until_s = 0.0

    def request(self) -> None:
        """Make the next commit due now, and urgent."""
        self.due_s = 0.0

    @property
    def is_requested(self) -> bool:
        return self.due_s == 0

    def on_urgent_commit(self) -> None:
        self._urgent_until_s = self._clock() + _URGENT_PERIOD_S

    @property
    def was_urgent_lately(self) -> bool:
        """Whether a read or a task is likely to request the next commit too."""
        return self._clock() < self._urgent_until_s

    def start_interval(self) -> None:
        self.due_s = self._clock() + self._interval_s

    def start_interval_after(self, commit_s: float) -> None:
        """Call this after a commit that took `commit_s`. That time is part of the interval, so a record waits for only one commit.

        With a backlog, or after a shared commit, the cost of the commits matters more than their delay, and a whole interval follows.
        """
        was_shared, self._was_shared = self._was_shared, False
        if was_shared or self.has_backlog():
            self.start_interval()
        else:
            self.due_s = self._clock() + max(self._interval_s - commit_s, _PROCESSING_SHARE_MIN * self._interval_s)

    def retry_in(self, delay_s: float) -> None:
        self.due_s = self._clock() + delay_s

    def bring_forward(self, due_s: float) -> None:
        self.due_s = min(self.due_s, due_s)

    def on_committed(self, *, is_shared: bool) -> None:
        self._committed_s = self._clock()
        self._was_shared = is_shared

    def is_too_early(self, now_s: float) -> bool:
        """Whether the last commit is too recent for the worker to join a shared one."""
        return now_s - self._committed_s < _EARLY_COMMIT_SHARE * self._interval_s

    def is_due(self, *, has_waiting_tasks: bool) -> bool:
        """Tasks that wait for slower ones need the commit, so a backlog does not postpone it then."""
        overdue_s = self._clock() - self.due_s
        is_postponed = self._batches_backlog and 0 <= overdue_s < _BACKLOG_DELAY_S and not has_waiting_tasks and self.has_backlog()
        return (overdue_s >= 0 and not is_postponed) or any(
            task.core.context.commit_requested or task.state.uncommitted_bytes > UNCOMMITTED_BYTES_MAX
            for task in self._tasks.running.values()
        )

    def is_due_without_backlog(self) -> bool:
        """Whether a commit follows this turn, provided that the tasks process all their queued records."""
        return self._clock() >= self.due_s and not self._has_lag()

    def has_work(self) -> bool:
        """Whether there is anything to commit."""
        return self._tasks.input.has_shared_input or any(task.state.is_dirty for task in self._tasks.running.values())

    def has_backlog(self) -> bool:
        return any(task.queues.count for task in self._tasks.running.values()) or self._has_lag()

    def _has_lag(self) -> bool:
        running = self._tasks.running_partitions
        return any(lag > BACKLOG_OFFSETS and partition in running for partition, lag in self._tasks.input.lag().items())
