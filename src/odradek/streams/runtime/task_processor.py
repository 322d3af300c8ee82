"""Runs the operators of a worker's tasks: one batch of each task in a turn, and their flushes before a commit."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from functools import cache, partial
from typing import Final, final

from odradek.client import TopicPartition
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.runtime.clients import Environment
from odradek.streams.runtime.current_task import CurrentTask
from odradek.streams.runtime.group.membership import Membership
from odradek.streams.runtime.handover import Handover, is_sender
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.status import WorkerCounters
from odradek.streams.runtime.task_output import TaskOutput
from odradek.streams.runtime.task_set import TaskSet
from odradek.streams.runtime.task_thread import TaskThread
from odradek.streams.runtime.watermark_exchange import WatermarkExchange
from odradek.streams.settings import StreamsSettings

# Heartbeats and commits share the event loop with the operators, so the records per turn adapt to keep a turn about this short.
_TURN_S: Final = 0.05
_RECORDS_PER_TURN_MAX: Final = 2_000
# The same for an application that batches its backlog, which can process a record in less time than its share of a turn takes.
_BACKLOG_RECORDS_PER_TURN_MAX: Final = 8_192
# A task whose batch takes this long ends the turn, and makes the worker cautious for `_SLOW_PERIOD_S`.
_SLOW_BATCH_S: Final = 0.5
_SLOW_PERIOD_S: Final = 600.0
# The pause after the output of a slow batch is sent.
_RESPONSES_S: Final = 0.01
# With exactly_once_v2 and at most this commit interval, output waits for the commit, so no transaction is open while operators run.
_DEFERRING_INTERVAL_MS_MAX: Final = 1_000
_DEFERRED_RECORDS_MAX: Final = 20_000


@final
class TaskProcessor:
    """With `thread`, the operators run there instead of on the event loop."""

    def __init__(
        self,
        *,
        settings: StreamsSettings,
        environment: Environment,
        tasks: TaskSet,
        output: TaskOutput,
        current: CurrentTask,
        thread: TaskThread | None,
        membership: Membership,
        handover: Handover | None,
        watermarks: WatermarkExchange | None,
        counters: WorkerCounters,
        has_snapshots: bool,
    ) -> None:
        # Whether the tasks have more to process, so that the next poll must not wait.
        self.is_busy = False
        # True while a due commit waits for async calls. The tasks take no input meanwhile, but the worker keeps polling.
        self.is_draining = False
        # The tasks that wait for slower ones.
        self.ahead: Collection[TaskId] = ()
        self._environment = environment
        self._tasks = tasks
        self._output = output
        self._current = current
        self._thread = thread
        self._membership = membership
        self._handover = handover
        self._watermarks = watermarks
        self._counters = counters
        self._clock = asyncio.get_running_loop().time
        self._is_exactly_once = settings.is_exactly_once
        # A transaction that is already open cannot get the timeout of a long flush.
        self._defers_output = has_snapshots or settings.commit_interval_ms <= _DEFERRING_INTERVAL_MS_MAX
        has_poll_limit = any(name.endswith("max.poll.records") for name in settings.given)
        has_large_turns = environment.batches_backlog and not has_poll_limit
        self._records_per_turn_max = _BACKLOG_RECORDS_PER_TURN_MAX if has_large_turns else _RECORDS_PER_TURN_MAX
        self._records_per_turn = 1
        self._slow_until_s = 0.0

    @property
    def poll_records_max(self) -> int | None:
        """The size of the next poll, or None for the consumer's `max.poll.records`."""
        return self._records_per_turn if self._records_per_turn > _RECORDS_PER_TURN_MAX else None

    def on_failure(self) -> None:
        """The tasks return to their last commit, and start again with small batches."""
        self.is_busy = False
        self._records_per_turn = 1
        self._current.task = None

    async def process(self) -> None:
        """Give each running task one batch."""
        waiting = await self._handover.waiting_tasks() if self._handover else ()
        start_s, now_ms, lags = self._working_clock(), self._environment.now_ms(), cache(self._tasks.input.lag)
        count_max, largest = self._records_per_turn, 0
        self.is_busy = False
        # A join needs the event loop, and the guard cannot send heartbeats for a generation that the member has not seen.
        is_paused = self._environment.is_paused() or (self._clock() < self._slow_until_s and self._membership.is_rebalancing)
        self.ahead = ahead = waiting if is_paused or self._watermarks is None else self._watermarks.prepare_turn()
        for task in list(self._tasks.running.values()):
            if is_paused:
                task.was_paused |= self._environment.is_paused()
                self._tasks.limit_input(task)
                continue
            self._current.task = self._current.processing = task
            batch_start_s = self._working_clock()
            is_waiting = self.is_draining or task.id in ahead
            batch = partial(self._process_batch, task, 0 if is_waiting else count_max, lambda partition: lags().get(partition), now_ms)
            count = 0
            if self._thread is None:
                count = batch()
            elif task.has_work(now_ms) or (self._handover and self._handover.has_records_of(task)):
                count = await self._thread.run(batch)
            self._tasks.limit_input(task)
            largest = max(largest, count)
            self.is_busy |= count > 0 and task.queues.count > 0
            self._current.processing = None
            is_slow = self._working_clock() - batch_start_s > _SLOW_BATCH_S
            if is_slow:
                # The other tasks go first in the next turn.
                self._tasks.running[task.id] = self._tasks.running.pop(task.id)
                self._slow_until_s, is_paused = self._clock() + _SLOW_PERIOD_S, True
            await self._send_or_defer_output(task, is_slow)
        self._current.task = None
        elapsed_s = self._working_clock() - start_s
        self._counters.process_s += elapsed_s
        if elapsed_s > 2 * _TURN_S and largest:
            self._records_per_turn = max(int(largest * _TURN_S / elapsed_s), 1)
        elif elapsed_s < _TURN_S and largest >= min(count_max, _RECORDS_PER_TURN_MAX):
            self._records_per_turn = min(2 * count_max, self._records_per_turn_max)
        if largest:
            # Restoration and the producer need turns of the loop even if no task has output.
            await asyncio.sleep(0)

    def _process_batch(self, task: RunningTask, count_max: int, lag_of: Callable[[TopicPartition], int | None], now_ms: int) -> int:
        count = task.process(count_max, lag_of, now_ms)
        if not self.is_draining:
            task.punctuate()
        if self._handover:
            self._handover.deliver(task)
        return count

    def _working_clock(self) -> float:
        """This clock stops while the worker waits for the slices of other applications."""
        if self._thread is None:
            return self._clock()
        return self._clock() - self._thread.waited_s

    async def _send_or_defer_output(self, task: RunningTask, is_slow: bool) -> None:
        context = task.core.context
        is_deferring = self._defers_output or self._clock() < self._slow_until_s
        if self._is_exactly_once and is_deferring:
            context.commit_requested |= is_slow or len(context.output) > _DEFERRED_RECORDS_MAX
            return
        await self._output.send(task)
        if is_slow:
            # Records would expire in the producer during further slow calls, and responses need several turns of the loop.
            await self._output.wait_until_sent()
            await asyncio.sleep(_RESPONSES_S)

    def prepare_flush(self) -> bool:
        """Return False if the commit has to wait for async calls. Waiting inside the commit could exceed `max.poll.interval.ms`."""
        self.is_draining = False
        for task in self._tasks.running.values():
            if task.async_calls.may_delay_commits:
                self._current.task = task
                was_requested = task.core.context.commit_requested
                self.is_draining |= not task.prepare_flush(partial(self._advance_time, self._tasks.input.positions()))
                task.core.context.commit_requested |= was_requested
        self._current.task = None
        return not self.is_draining

    async def flush(self, tasks: list[RunningTask]) -> None:
        """Make the tasks emit what their caches hold, before a commit."""
        ordered = sorted(tasks, key=is_sender, reverse=True) if self._handover else tasks
        if self._thread is None:
            advance_time = partial(self._advance_time, self._tasks.input.positions())
            for task in ordered:
                self._current.task = task
                await task.flush(advance_time)
                if self._handover:
                    self._handover.deliver(task)
        elif any(task.state.is_dirty for task in tasks):
            await self._thread.run(partial(self._flush_in_thread, ordered))
        self._current.task = None

    def _flush_in_thread(self, tasks: list[RunningTask]) -> None:
        """Such tasks have neither async operators nor watermarks."""
        for task in tasks:
            self._current.task = task
            if task.state.is_dirty:
                task.core.flush()
            if self._handover:
                self._handover.deliver(task)

    def _advance_time(self, positions: dict[TopicPartition, int], task: RunningTask) -> None:
        if self._watermarks is not None and not self._environment.is_paused():
            self._watermarks.advance(task, positions)
