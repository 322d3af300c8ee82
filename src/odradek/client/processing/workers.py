"""Carries out the dispatcher's decisions for `Consumer.process`: it starts calls, times them out, and writes the dead letters.

A `CallRunner` runs the handlers, in tasks or in threads, and reports each outcome here. There are two timers for all records: one for
the dispatcher's next deadline, and one for the next timeout.

A thread cannot be cancelled. One that has timed out or was cancelled keeps its slot and its lanes until it returns.
"""

from __future__ import annotations

import asyncio
import logging
import math
import random
from collections.abc import Collection
from contextvars import ContextVar, copy_context
from functools import partial
from typing import Final, Protocol, final

from odradek.base.backoff import Backoff
from odradek.base.dependency_errors import dependency_failure
from odradek.base.errors import Misuse
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.consumer.core.positions import PartitionState
from odradek.client.errors import ClientError
from odradek.client.processing.core.backlog import Backlog, PartitionBacklog
from odradek.client.processing.core.dead_letter import Stage, error_text
from odradek.client.processing.core.dispatcher import Call, Dispatcher
from odradek.client.processing.core.options import ProcessOptions, check_finished
from odradek.client.processing.errors import ProcessingFailed, RetryAfter
from odradek.client.processing.failure_log import DeadLetterLog, OutageLog, RetryLog
from odradek.client.processing.handler import Handler, Unreadable, describe, timeout_error
from odradek.client.processing.task_runner import TaskRunner
from odradek.client.processing.thread_runner import ThreadRunner
from odradek.client.runtime.signals import Signal

log = logging.getLogger("odradek.client")

# The workers to which the current handler belongs, also in the tasks and threads that it starts.
_CURRENT_WORKERS: Final[ContextVar[Workers | None]] = ContextVar("odradek_workers", default=None)
# The delays while a registry or the dead-letter topic is unavailable.
_DEPENDENCY_BACKOFF: Final = Backoff(0.2, 10.0)
# Timers are set this much after their deadline, because an event loop may fire them slightly early.
_TIMER_MARGIN_S: Final = 0.001
# Each check for timeouts visits all running calls, so there is at least this much time between two.
_TIMEOUT_RESOLUTION_S: Final = 0.01


class WorkerOwner(Protocol):
    def may_start(self) -> bool:
        """Whether handlers may start in this turn of the event loop. The owner calls `wake` when they may again."""

    def resume_if_possible(self, partition: PartitionBacklog) -> None:
        """A full partition has finished enough records."""

    def fail(self, error: BaseException) -> None:
        """Halt the workers, and raise this error from `process`."""


class DeadLetterWriter(Protocol):
    """The dead-letter topic of a run. The consumer creates and closes it, so that a run does not depend on the producer."""

    name: str

    async def ensure_exists(self) -> None:
        """Create the topic if it is missing."""

    async def send(self, record: ConsumerRecord, error: Exception, stage: Stage, attempts: int) -> None:
        """Return when the record is stored. Raises ClientError."""


class CallRunner(Protocol):
    def start_calls(self, now_s: float) -> None:
        """Run the calls that the dispatcher allows, now and whenever one has ended."""

    def close(self) -> None:
        """Release the idle tasks or threads."""


@final
class Workers:
    """`running` has the calls whose handlers have not returned."""

    def __init__(
        self,
        backlog: Backlog,
        handler: Handler,
        options: ProcessOptions,
        dead_letters: DeadLetterWriter | None,
        rng: random.Random,
        owner: WorkerOwner,
    ) -> None:
        # While this is set, no call starts.
        self.is_halted = False
        # Set when a call ends that a rebalance may be waiting for.
        self.call_ended = Signal()
        self.dispatcher = Dispatcher(options, backlog, rng)
        self.running = self.dispatcher.running
        self.is_threaded = handler.is_threaded
        self.needs_timeout_timer = options.timeout_s is not None
        self.may_start = owner.may_start
        self.outage_log = OutageLog(log, self.dispatcher.outage)
        self._options = options
        self._dead_letters = dead_letters
        self._rng = rng
        self._owner = owner
        self._loop = asyncio.get_running_loop()
        self._is_closed = False
        self._dead_letter_tasks: dict[Call, asyncio.Task[None]] = {}
        self._wake_s = math.inf
        self._wake_timer: asyncio.TimerHandle | None = None
        self._timeout_timer: asyncio.TimerHandle | None = None
        self._dependency_failures = 0
        self._calls_at_dependency_failure = 0
        self._retry_log = RetryLog(log)
        self._dead_letter_log = DeadLetterLog(log)
        # Each call starts with the context variables of the caller of `process`, and never with those of another call.
        self._context = copy_context()
        self._context.run(_CURRENT_WORKERS.set, self)
        self._runner: CallRunner
        if handler.is_threaded:
            self._runner = ThreadRunner(self, handler, self._context)
        else:
            self._runner = TaskRunner(self, handler, options, self._context)

    @property
    def is_caller_a_handler(self) -> bool:
        return _CURRENT_WORKERS.get() is self

    @property
    def is_busy(self) -> bool:
        """Whether a stop has anything to wait for. It does not wait for a thread that has timed out or was cancelled."""
        if self._dead_letter_tasks:
            return True
        if self.is_threaded:
            return any(not (call.is_timed_out or call.is_cancelled) for call in self.running)
        return bool(self.running)

    def calls_of(self, states: Collection[PartitionState] | None) -> list[Call]:
        """The calls in progress that have a record of these partitions, or all for None."""
        if self._is_closed:
            return []
        calls = self.running | self._dead_letter_tasks
        return [call for call in calls if states is None or any(job.partition.state in states for job in call.jobs)]

    # Starting and ending

    def wake(self) -> None:
        """Start the calls that are due."""
        if not self.is_halted and self.may_start():
            now_s = self._loop.time()
            self.dispatcher.advance(now_s)
            self._runner.start_calls(now_s)

    def schedule_wake(self, now_s: float) -> None:
        deadline_s = self.dispatcher.deadline_s(now_s)
        if deadline_s < self._wake_s:
            if self._wake_timer is not None:
                self._wake_timer.cancel()
            self._wake_s = deadline_s
            self._wake_timer = self._loop.call_at(deadline_s + _TIMER_MARGIN_S, self._on_wake_timer)

    def _on_wake_timer(self) -> None:
        self._wake_s = math.inf
        self.wake()

    def cancel(self, call: Call) -> asyncio.Task[None] | None:
        """Discard the outcome of a call, so that its records stay unfinished. Return the task that was cancelled, if any."""
        call.is_cancelled = True
        task: asyncio.Task[None] | None = self._dead_letter_tasks.get(call)
        if task is None and not self.is_threaded:
            task = call.runner
        if task is not None:
            task.cancel()
        return task

    def cancel_all(self) -> list[asyncio.Task[None]]:
        self.is_halted = True
        return [task for call in self.calls_of(None) if (task := self.cancel(call)) is not None]

    def close(self) -> None:
        """Ignore the calls that are still running."""
        self._is_closed = True
        self._runner.close()
        for timer in (self._wake_timer, self._timeout_timer):
            if timer is not None:
                timer.cancel()

    # Timeouts

    def start_timeout_timer(self, started_s: float) -> None:
        """All calls have the same timeout, so the oldest one expires first."""
        assert self._options.timeout_s is not None
        self.needs_timeout_timer = False
        self._timeout_timer = self._loop.call_at(started_s + self._options.timeout_s + _TIMER_MARGIN_S, self._expire_calls)

    def _expire_calls(self) -> None:
        timeout_s = self._options.timeout_s
        assert timeout_s is not None
        now_s = oldest_s = self._loop.time()
        for call in list(self.running):
            if call.is_deserializing or call.is_cancelled or call.is_abandoned:
                continue
            overdue_s = now_s - call.started_s - timeout_s
            if overdue_s < 0:
                oldest_s = min(oldest_s, call.started_s)
            elif self.is_threaded:
                self._expire_thread(call, overdue_s)
            elif not call.is_timed_out:
                call.is_timed_out = True
                call.runner.cancel()
        self.needs_timeout_timer = True
        if self.running:
            self.start_timeout_timer(max(oldest_s, now_s + _TIMEOUT_RESOLUTION_S - timeout_s))

    def _expire_thread(self, call: Call, overdue_s: float) -> None:
        """A retry would run alongside the thread. So the record either waits for the thread, or fails for good now."""
        call.is_timed_out = True
        options = self._options
        if len(call.jobs) > 1:
            return
        if options.pause_on_outage and (options.outage_limit_s is None or overdue_s < options.outage_limit_s):
            return
        call.is_abandoned = True
        call.job.failed_attempts += 1
        self._give_up(call, timeout_error(options.timeout_s), Stage.HANDLER)

    # Outcomes

    def on_return(self, call: Call, returned: object, now_s: float) -> None:
        if returned is not None:
            try:
                check_finished(returned)
            except Misuse as error:
                self.abort(call, error)
                return
        # A coroutine that suppresses its cancellation has not necessarily finished its work. A thread that is only late has.
        if call.is_cancelled or call.is_abandoned or (call.is_timed_out and not self.is_threaded):
            self.on_error(call, asyncio.CancelledError())
            return
        if self.dispatcher.succeed(call, now_s):
            for job in call.jobs:
                self._owner.resume_if_possible(job.partition)
        if call.job.partition.is_released:
            self.call_ended.set()

    def on_error(self, call: Call, error: BaseException) -> None:
        if self._is_closed:
            return
        self.call_ended.set()
        now_s = self._loop.time()
        if call.is_abandoned:
            self.dispatcher.end_failed(call, now_s)
            if call not in self._dead_letter_tasks:
                self.dispatcher.release(call)
        elif not isinstance(error, Exception | asyncio.CancelledError):
            self.abort(call, error)
        elif call.is_cancelled:
            # The records run again if the member keeps their partitions.
            self.dispatcher.postpone(call, 0.0, now_s)
        elif isinstance(error, asyncio.CancelledError):
            self._on_cancellation(call, error, now_s)
        elif isinstance(error, Unreadable):
            self._on_unreadable(call, error, now_s)
        elif isinstance(error, RetryAfter):
            delay_s = self.dispatcher.defer(call, error.seconds, now_s)
            self._retry_log.note(describe(call), call.job.failed_attempts + 1, delay_s, error)
        else:
            self._on_failure(call, error, now_s)

    def abort(self, call: Call, error: BaseException) -> None:
        """Leave the records of a call unfinished, and raise `error` from `process`."""
        if not self._is_closed:
            self.dispatcher.postpone(call, 0.0, self._loop.time())
            self._owner.fail(error)

    def _on_cancellation(self, call: Call, cancellation: asyncio.CancelledError, now_s: float) -> None:
        failure: Exception
        if call.is_timed_out:
            failure = timeout_error(self._options.timeout_s)
        elif self.is_threaded or not call.runner.cancelling():
            failure = RuntimeError("the handler awaited something that was cancelled")
        elif self.is_halted:
            self.dispatcher.postpone(call, 0.0, now_s)
            return
        else:
            self.abort(
                call, ProcessingFailed(call.job.record, "was not finished, because the application cancelled the task of its handler")
            )
            return
        failure.__cause__ = cancellation
        self._on_failure(call, failure, now_s)

    def _on_failure(self, call: Call, error: Exception, now_s: float) -> None:
        try:
            delay_s = self.dispatcher.fail(call, error, now_s)
        except BaseException as policy_error:  # from the application's `final` function
            self.dispatcher.release(call)
            self._owner.fail(policy_error)
            return
        if delay_s is None:
            self._give_up(call, error, Stage.HANDLER)
        elif delay_s == math.inf:
            self.outage_log.note(describe(call), error)
        else:
            self._retry_log.note(describe(call), max(call.job.failed_attempts, 1), delay_s, error)

    def _on_unreadable(self, call: Call, unreadable: Unreadable, now_s: float) -> None:
        dependency = dependency_failure(unreadable.error)
        if dependency is None:
            if self.dispatcher.reject(call, unreadable.jobs):
                self._give_up(call, unreadable.error, unreadable.stage)
            return
        if self.dispatcher.call_count != self._calls_at_dependency_failure:
            # Records were deserialized since the previous failure.
            self._calls_at_dependency_failure = self.dispatcher.call_count
            self._dependency_failures = 0
        delay_s = _DEPENDENCY_BACKOFF.jittered(self._dependency_failures, self._rng)
        self._dependency_failures += 1
        self.dispatcher.postpone(call, delay_s, now_s)
        self._retry_log.note(f"deserializing {describe(call)}", self._dependency_failures, delay_s, dependency)

    # Dead letters

    def _give_up(self, call: Call, error: Exception, stage: Stage) -> None:
        """Start to write the dead letter of a call with one record, or stop with ProcessingFailed."""
        record = call.job.record
        action = f"failed in attempt {call.job.failed_attempts}" if stage is Stage.HANDLER else "cannot be deserialized"
        problem = f"{action}: {type(error).__name__}: {error_text(error)}"
        topic = self._dead_letters
        if topic is not None and record.topic != topic.name:
            # The handler's task may still be cancelled by what the handler has left behind.
            writing = self._write_dead_letter(topic, call, error, stage, problem)
            task = self._loop.create_task(writing, name="write dead letter", context=self._context.copy())
            self._dead_letter_tasks[call] = task
            task.add_done_callback(partial(self._on_dead_letter_done, call))
            return
        advice = "fix the cause, or pass dead_letter=TOPIC to set such records aside"
        if topic is not None:
            advice = "it is in the dead-letter topic already, and would be copied for ever"
        failure = ProcessingFailed(record, f"{problem}; {advice}")
        failure.__cause__ = error
        self._owner.fail(failure)
        if call not in self.running:
            self.dispatcher.release(call)

    async def _write_dead_letter(self, topic: DeadLetterWriter, call: Call, error: Exception, stage: Stage, problem: str) -> None:
        job = call.job
        attempts = job.failed_attempts
        send_failures = 0
        while True:
            try:
                await topic.send(job.record, error, stage, attempts)
                break
            except (ClientError, Misuse) as rejection:
                if not (isinstance(rejection, ClientError) and rejection.retriable) or self.is_halted:
                    raise ProcessingFailed(job.record, f"{problem}; it could not be written to {topic.name}: {rejection}") from rejection
                delay_s = _DEPENDENCY_BACKOFF.jittered(send_failures, self._rng)
                send_failures += 1
                self._retry_log.note(f"the dead letter for {describe(call)}", send_failures, delay_s, rejection)
                await asyncio.sleep(delay_s)
        if self.dispatcher.finish_dead_letter(job):
            self._owner.resume_if_possible(job.partition)
        self._dead_letter_log.note(f"{describe(call)} {problem}", topic.name, self.dispatcher.dead_letter_count, error)

    def _on_dead_letter_done(self, call: Call, task: asyncio.Task[None]) -> None:
        del self._dead_letter_tasks[call]
        if not task.cancelled() and (error := task.exception()) is not None:
            self._owner.fail(error)
        if call not in self.running:
            self.dispatcher.release(call)
        self.call_ended.set()
        self.wake()
