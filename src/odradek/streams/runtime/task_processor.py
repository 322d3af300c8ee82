"""Runs the operators of a worker's tasks: one batch of each task in a turn, and their flushes before a commit."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import cache, partial
from typing import Final, NamedTuple, final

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


@dataclass(slots=True, kw_only=True)
class _Turn:
    """`remaining` has the tasks that have not had their batch yet. `end_s` is the end of the last batch, on the working clock."""

    remaining: deque[RunningTask]
    count_max: int
    lags: Callable[[], Mapping[TopicPartition, int]]
    now_ms: int
    may_flush: bool
    end_s: float
    largest_count: int = 0

    def lag_of(self, partition: TopicPartition) -> int | None:
        return self.lags().get(partition)


class _Batch(NamedTuple):
    task: RunningTask
    record_count: int
    is_slow: bool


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
        # When the turn has flushed the tasks for a due commit, in the thread call of its batches. None after that commit's `flush`.
        self.flushed_s: float | None = None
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
        # Deferred output needs no event loop between two batches, so they can share one thread call.
        self._shares_calls = thread is not None and self._is_exactly_once and self._defers_output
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
        self.flushed_s = None
        self._records_per_turn = 1
        self._current.task = None

    async def process(self, *, is_commit_due: bool) -> None:
        """Give each running task one batch. If that sets `flushed_s`, the caller has to commit next."""
        waiting = await self._handover.waiting_tasks() if self._handover else ()
        may_flush = is_commit_due and self._shares_calls
        if may_flush:
            # A flush acts on what this finds.
            await self._tasks.check_tombstones(self._tasks.running.values())
        start_s = self._working_clock()
        self.is_busy = False
        # A join needs the event loop, and the guard cannot send heartbeats for a generation that the member has not seen.
        is_paused = self._environment.is_paused() or (self._clock() < self._slow_until_s and self._membership.is_rebalancing)
        self.ahead = waiting if is_paused or self._watermarks is None else self._watermarks.prepare_turn()
        turn = _Turn(
            remaining=deque(self._tasks.running.values()),
            count_max=self._records_per_turn,
            lags=cache(self._tasks.input.lag),
            now_ms=self._environment.now_ms(),
            may_flush=may_flush,
            end_s=start_s,
        )
        while turn.remaining and not is_paused:
            for task, count, is_slow in await self._run_batches(turn):
                self._tasks.limit_input(task)
                turn.largest_count = max(turn.largest_count, count)
                self.is_busy |= count > 0 and task.queues.count > 0
                if is_slow:
                    # The other tasks go first in the next turn.
                    self._tasks.running[task.id] = self._tasks.running.pop(task.id)
                    self._slow_until_s, is_paused = self._clock() + _SLOW_PERIOD_S, True
                await self._send_or_defer_output(task, is_slow)
        for task in turn.remaining:
            task.was_paused |= self._environment.is_paused()
            self._tasks.limit_input(task)
        self._current.task = None
        if self.flushed_s is None:
            turn.end_s = self._working_clock()
        self._adapt_turn_size(turn, turn.end_s - start_s)
        if turn.largest_count and self.flushed_s is None:
            # Restoration and the producer need turns of the loop even if no task has output.
            await asyncio.sleep(0)

    def _adapt_turn_size(self, turn: _Turn, elapsed_s: float) -> None:
        self._counters.process_s += elapsed_s
        if elapsed_s > 2 * _TURN_S and turn.largest_count:
            self._records_per_turn = max(int(turn.largest_count * _TURN_S / elapsed_s), 1)
        elif elapsed_s < _TURN_S and turn.largest_count >= min(turn.count_max, _RECORDS_PER_TURN_MAX):
            self._records_per_turn = min(2 * turn.count_max, self._records_per_turn_max)

    async def _run_batches(self, turn: _Turn) -> list[_Batch]:
        """Run the next task, and the following ones too if that saves thread switches."""
        if self._thread is None or not self._has_work(turn.remaining[0], turn):
            return [self._run_next_task(turn)]
        return await self._thread.run(partial(self._run_in_thread, self._thread, turn))

    def _has_work(self, task: RunningTask, turn: _Turn) -> bool:
        return task.has_work(turn.now_ms) or (self._handover is not None and self._handover.has_records_of(task))

    def _run_in_thread(self, thread: TaskThread, turn: _Turn) -> list[_Batch]:
        batches = [self._run_next_task(turn)]
        while self._shares_calls and turn.remaining and not batches[-1].is_slow:
            thread.offer_pause()
            batches.append(self._run_next_task(turn))
        if turn.may_flush and not batches[-1].is_slow and self._is_caught_up():
            turn.end_s = self._working_clock()
            self.flushed_s = self._clock()
            thread.offer_pause()
            self._flush_in_thread(self._in_flush_order(list(self._tasks.running.values())))
        return batches

    def _is_caught_up(self) -> bool:
        """A flush would also clear a task's request for a commit, which makes that commit urgent."""
        return not any(task.queues.count or task.core.context.commit_requested for task in self._tasks.running.values())

    def _run_next_task(self, turn: _Turn) -> _Batch:
        task = self._current.task = turn.remaining.popleft()
        if self._thread is not None and not self._has_work(task, turn):
            return _Batch(task, record_count=0, is_slow=False)
        self._current.processing = task
        start_s = self._working_clock()
        count_max = 0 if self.is_draining or task.id in self.ahead else turn.count_max
        count = task.process(count_max, turn.lag_of, turn.now_ms)
        if not self.is_draining:
            task.punctuate()
        if self._handover:
            self._handover.deliver(task)
        self._current.processing = None
        return _Batch(task, count, is_slow=self._working_clock() - start_s > _SLOW_BATCH_S)

    def _working_clock(self) -> float:
        """This clock stops while the worker waits for the slices of other applications."""
        if self._thread is None:
            return self._clock()
        return self._clock() - self._thread.waited_s

    async def _send_or_defer_output(self, task: RunningTask, is_slow: bool) -> None:
        context = task.core.context
        is_deferring = self._defers_output or self._clock() < self._slow_until_s
        if self._is_exactly_once and is_deferring:
            context.commit_requested |= self.flushed_s is None and (is_slow or len(context.output) > _DEFERRED_RECORDS_MAX)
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
        if self.flushed_s is not None:
            self.flushed_s = None
            return
        ordered = self._in_flush_order(tasks)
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

    def _in_flush_order(self, tasks: list[RunningTask]) -> list[RunningTask]:
        return sorted(tasks, key=is_sender, reverse=True) if self._handover else tasks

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
