"""One commit of a worker: its tasks flush, the guarantee commits in Kafka, and then the local stores commit."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial
from typing import final

from odradek.client import TopicPartition
from odradek.streams.runtime.checks.history_guard import HistoryGuard
from odradek.streams.runtime.commits.guarantees import Guarantee
from odradek.streams.runtime.commits.schedule import CommitSchedule
from odradek.streams.runtime.commits.steps import CommitSteps, Offsets
from odradek.streams.runtime.record_writer import RecordWriter
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.status import WorkerCounters
from odradek.streams.runtime.task_set import TaskSet
from odradek.streams.runtime.task_thread import TaskThread, run_in


@final
class Committer:
    """Each commit updates `partition_counts`, with which the tasks partition their output."""

    def __init__(
        self,
        *,
        guarantee: Guarantee,
        steps: CommitSteps,
        schedule: CommitSchedule,
        tasks: TaskSet,
        flush_tasks: Callable[[list[RunningTask]], Awaitable[None]],
        thread: TaskThread | None,
        writer: RecordWriter,
        history: HistoryGuard,
        partition_counts: dict[str, int],
        counters: WorkerCounters,
        before_local_commit: Callable[[Mapping[TopicPartition, dict[str, int]]], None] | None,
    ) -> None:
        self._guarantee = guarantee
        self._steps = steps
        self._schedule = schedule
        self._tasks = tasks
        self._flush_tasks = flush_tasks
        self._thread = thread
        self._writer = writer
        self._history = history
        self._partition_counts = partition_counts
        self._counters = counters
        self._before_local_commit = before_local_commit
        self._clock = asyncio.get_running_loop().time

    @property
    def open_commit(self) -> int | None:
        return self._steps.open_commit

    async def commit(self, only: list[RunningTask] | None = None, *, is_last: bool = False, start_s: float | None = None) -> bool:
        """Return False if only the offsets of an at-least-once commit were not accepted. The tasks can then continue.

        Without a transaction, `only` selects the tasks that commit. `is_last` means that tasks will stop afterwards.
        `start_s` is the time of the tasks' flush, if the turn has already done that.
        """
        if start_s is None:
            start_s = self._clock()
        tasks = only or list(self._tasks.running.values())
        is_urgent = is_last or self._schedule.is_requested or any(task.core.context.commit_requested for task in tasks)
        if is_urgent:
            self._schedule.on_urgent_commit()
        if any(task.state.is_dirty for task in tasks) and not await self._guarantee.check_history():
            return False
        await self._tasks.check_tombstones(tasks)
        await self._flush_tasks(tasks)
        await self._writer.forget_closed_guests()
        await self._writer.choose_timeout(is_long=any(task.core.has_long_flush for task in tasks))
        try:
            offsets = await self._guarantee.write(tasks, is_urgent=is_urgent)
            if offsets is None:
                return False
            if self._before_local_commit is not None:
                self._before_local_commit({partition: task.committed_values for task in tasks for partition in task.partitions})
            has_local_writes = any(task.state.is_dirty and task.core.stores for task in tasks)
            await run_in(self._thread if has_local_writes else None, partial(_commit_locally, tasks, offsets))
        finally:
            self._steps.close_commit()
        await self._history.extend_histories(tasks, is_last=is_last)
        commit_s = self._clock() - start_s
        if only is None:
            self._schedule.start_interval_after(commit_s)
        self._counters.commit_s += commit_s
        await self.refresh_partition_counts()
        return True

    async def refresh_partition_counts(self) -> None:
        for topic in self._partition_counts:
            self._partition_counts[topic] = await self._writer.partition_count(topic)


def _commit_locally(tasks: Collection[RunningTask], offsets: Offsets) -> None:
    for task in tasks:
        task.on_committed(offsets)
