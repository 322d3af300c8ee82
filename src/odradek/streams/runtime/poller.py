"""Polls for a worker's input, and decides how long each poll may wait."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Final, final

from odradek.client import ClientError
from odradek.client.consumer.record_delivery import Run
from odradek.client.runtime.signals import first_of
from odradek.streams.runtime.clients import Environment
from odradek.streams.runtime.cohort import CohortMember
from odradek.streams.runtime.commits.failures import RETRY_S
from odradek.streams.runtime.commits.schedule import BACKLOG_OFFSETS, CommitSchedule
from odradek.streams.runtime.group.membership import Membership
from odradek.streams.runtime.idle_mode import IdleMode
from odradek.streams.runtime.input_delay import InputDelay
from odradek.streams.runtime.input_queues import by_partition
from odradek.streams.runtime.record_writer import RecordWriter
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.shared_fetch import Subscription
from odradek.streams.runtime.status import WorkerCounters
from odradek.streams.runtime.task_processor import TaskProcessor
from odradek.streams.runtime.task_set import TaskSet

# The poll timeout while a task waits for something other than records.
_SHORT_POLL_S: Final = 0.01


@final
class Poller:
    """In a cohort, each poll also takes the records of the shared fetch."""

    def __init__(
        self,
        *,
        environment: Environment,
        poll_s: float,
        membership: Membership,
        tasks: TaskSet,
        processor: TaskProcessor,
        schedule: CommitSchedule,
        writer: RecordWriter,
        idle: IdleMode,
        delay: InputDelay | None,
        cohort: CohortMember | None,
        repartition_topics: Collection[str],
        block_topics: Collection[str],
        counters: WorkerCounters,
    ) -> None:
        """A backlog of `block_topics` reaches the tasks without an object for each record."""
        self._environment = environment
        self._poll_s = poll_s
        self._membership = membership
        self._tasks = tasks
        self._processor = processor
        self._schedule = schedule
        self._writer = writer
        self._idle = idle
        self._delay = delay
        self._cohort = cohort
        self._repartition_topics = repartition_topics
        self._block_topics = block_topics
        self._counters = counters
        self._clock = asyncio.get_running_loop().time
        # When the running poll times out. None between polls.
        self._poll_ends_s: float | None = None
        self._has_urgent_input = False

    async def poll(self, *, is_running: bool) -> None:
        """Add the next records to the tasks' queues. A rebalance can revoke and assign tasks during this call."""
        tasks, start_s = self._tasks, self._clock()
        self._writer.on_poll()
        if self._delay is not None and is_running and self._has_own_steady_input() and await self._delay.wait(self._poll_s):
            return
        if any(task.async_calls.is_pending for task in tasks.running.values()) and not self._processor.is_busy:
            await _first_finished(tasks.running.values())
            self._processor.is_busy = True
        try:
            await self._membership.step()
            timeout_s = self._timeout_s()
            self._poll_ends_s = self._clock() + timeout_s
            runs = await self._next_runs(timeout_s)
        except ClientError as error:
            if not error.retriable:
                raise
            await asyncio.sleep(RETRY_S)
        else:
            if self._cohort is not None:
                self._has_urgent_input = False
                runs += by_partition(tasks.input.take_shared())
                if (fetch := self._cohort.fetch) is None:
                    tasks.input.stop_sharing()
                else:
                    tasks.input.share(fetch, tasks.running_partitions)
            for partition, records in runs:
                tasks.add_records(partition, records)
                self._counters.records_consumed += len(records)
            self._idle.note(is_active=not is_running or any(task.queues.count for task in tasks.running.values()))
        finally:
            self._poll_ends_s = None
        self._counters.poll_s += self._clock() - start_s

    def _has_own_steady_input(self) -> bool:
        """A shared fetch does not wait for a worker."""
        is_shared = self._cohort is not None and self._cohort.fetch is not None
        return not is_shared and not self._membership.is_rebalancing and self._schedule.has_work()

    async def _next_runs(self, timeout_s: float) -> list[Run]:
        consumer, count_max = self._membership.consumer, self._processor.poll_records_max
        if count_max is None:
            return list(by_partition(await consumer.get_many(timeout_s=timeout_s)))
        return await consumer._get_runs(count_max, self._block_topics, timeout_s=timeout_s)

    def _timeout_s(self) -> float:
        if self._processor.is_busy or self._has_urgent_input:
            return 0.0
        if self._environment.is_paused():
            return self._poll_s
        running = self._tasks.running.values()
        if self._tasks.restoring or any(task.queues.count for task in running):
            return min(self._poll_s, _SHORT_POLL_S)
        timeout_s = self._idle.poll_s
        if any(task.state.is_dirty for task in running) or self._tasks.input.has_shared_input:
            timeout_s = min(timeout_s, self._schedule.due_s - self._clock())
        if running:
            due_ms = min(task.core.next_wall_clock_punctuation() for task in running)
            timeout_s = min(timeout_s, (due_ms - self._environment.now_ms()) / 1_000)
        return max(timeout_s, 0.001)

    def on_shared_input(self, subscription: Subscription) -> None:
        """A few source records can wait until the commit is due, which saves a turn and delays no result."""
        is_repartitioned = subscription.partition.topic in self._repartition_topics
        if subscription.has_ended or is_repartitioned or len(subscription.waiting) > BACKLOG_OFFSETS:
            self._has_urgent_input = True
            self.end_poll()
        elif self._poll_ends_s is not None and self._poll_ends_s > self._schedule.due_s + _SHORT_POLL_S:
            self.end_poll()

    def end_poll(self) -> None:
        if self._delay is not None:
            self._delay.end()
        if self._poll_ends_s is not None:
            self._membership.consumer.end_poll()


async def _first_finished(tasks: Collection[RunningTask]) -> None:
    await first_of([signal for task in tasks for signal in task.async_calls.signals], _SHORT_POLL_S)
