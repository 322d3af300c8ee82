"""Runs the handler of `Consumer.process` for the jobs of a backlog: deserialization, timeouts, retries and dead letters.

A worker is a task that runs ready jobs until there are none. Workers are added only while jobs are waiting for one, so a handler that
rarely suspends costs no task per record.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
import math
import random
from collections.abc import Callable
from contextlib import AbstractContextManager
from contextvars import ContextVar
from dataclasses import dataclass
from types import CoroutineType
from typing import TYPE_CHECKING, Any, Final, Protocol, final

from odradek.base.backoff import Backoff
from odradek.base.dependency_errors import dependency_failure
from odradek.base.errors import Misuse
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.errors import ClientError
from odradek.client.processing.core.backlog import Backlog, PartitionBacklog, RecordJob
from odradek.client.processing.core.dead_letter import Stage, error_text
from odradek.client.processing.core.options import ProcessOptions, check_finished
from odradek.client.processing.errors import ProcessingFailed
from odradek.client.processing.failure_log import WARNING_INTERVAL_S, RetryLog
from odradek.client.runtime.signals import Signal
from odradek.client.serialization import FieldDeserializer, WouldWait, without_waiting

if TYPE_CHECKING:
    from odradek.client.processing.dead_letter_topic import DeadLetterTopic

log = logging.getLogger("odradek.client")

# The workers to which the current handler belongs, also in the tasks and threads that it starts.
_CURRENT_WORKERS: Final[ContextVar[Workers | None]] = ContextVar("odradek_workers", default=None)
# Workers start no more jobs in a turn of the event loop that has taken this long, so that heartbeats and polls continue.
_TURN_S: Final = 0.02
# In place of the end of a turn in which no job has started.
_NO_TURN: Final = -math.inf
# A plain function that takes this long in the event loop defeats `concurrency` and `timeout_s`.
_BLOCKING_S: Final = 0.1
# Each new worker may add this many, so that all slots are used after a few turns.
_WORKERS_PER_START: Final = 2
# The delays while a registry or the dead-letter topic is unavailable.
_DEPENDENCY_BACKOFF: Final = Backoff(0.2, 10.0)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Handler:
    """If `is_threaded`, `function` returns the future of a call in another thread, which cannot be cancelled."""

    function: Callable[[ConsumerRecord[Any, Any]], Any]
    is_threaded: bool
    # None if the consumer has no deserializer.
    deserializers: tuple[FieldDeserializer, FieldDeserializer] | None
    span: Callable[[ConsumerRecord], AbstractContextManager[None]] | None


class WorkerOwner(Protocol):
    def may_start(self) -> bool:
        """Whether handlers may start in this turn of the event loop. The owner calls `wake` when they may again."""

    def resume_if_possible(self, partition: PartitionBacklog) -> None:
        """A full partition has finished enough records."""

    def fail(self, error: BaseException) -> None:
        """Halt the workers, and raise this error from `process`."""


class _Unreadable(Exception):
    def __init__(self, stage: Stage, error: Exception) -> None:
        self.stage = stage
        self.error = error


@final
class Workers:
    """`running` has the worker of each job whose attempt is in progress."""

    def __init__(
        self,
        backlog: Backlog,
        handler: Handler,
        options: ProcessOptions,
        dead_letters: DeadLetterTopic | None,
        rng: random.Random,
        owner: WorkerOwner,
    ) -> None:
        # While this is set, no job starts.
        self.is_halted = False
        # Set when a job of a released partition ends.
        self.job_ended = Signal()
        self.running: dict[RecordJob, asyncio.Task[None]] = {}
        # The calls in other threads. One that was cancelled or timed out stays here, with its slot and its lane, until it returns.
        self.threads: dict[RecordJob, asyncio.Future[object]] = {}
        self.started_s: dict[RecordJob, float] = {}
        self.succeeded_count = self.call_count = 0
        self.handler_seconds = 0.0
        self._backlog = backlog
        self._scheduler = backlog.scheduler
        self._handler = handler
        self._options = options
        self._dead_letters = dead_letters
        self._rng = rng
        self._owner = owner
        self._loop = asyncio.get_running_loop()
        self._tasks: dict[asyncio.Task[None], None] = {}
        # The workers that are about to take their first job, or are waiting for the next turn.
        self._idle: set[asyncio.Task[None]] = set()
        # `Task.cancelling` cannot replace this: before Python 3.13, a TaskGroup that fails in a handler leaves it raised.
        self._cancelled: set[asyncio.Task[None]] = set()
        self._turn_end_s = _NO_TURN
        self._may_start_in_turn = True
        self._retry_timers: dict[RecordJob, asyncio.TimerHandle] = {}
        self._dependency_failures = 0
        self._retry_log = RetryLog(log)
        self.dead_letter_count = 0
        self._next_dead_letter_warning_s = 0.0
        self._warns_of_blocking = not handler.is_threaded and (options.concurrency > 1 or options.timeout_s is not None)
        # Takes a job, and returns what the handler returns or an awaitable of that.
        self._start_attempt: Callable[[RecordJob], object] = self._call_with_options
        if not handler.is_threaded and handler.deserializers is None and handler.span is None and options.timeout_s is None:
            self._start_attempt = self._call_first

    @property
    def is_caller_a_handler(self) -> bool:
        return _CURRENT_WORKERS.get() is self

    def wake(self, count_max: int = 1) -> None:
        """Add workers if there are more startable jobs than idle workers."""
        count = min(self._scheduler.startable_count - len(self._idle), count_max)
        if count <= 0 or self.is_halted or not self._owner.may_start():
            return
        for _ in range(count):
            task = self._loop.create_task(self._work(), name="record handler")
            self._tasks[task] = None
            self._idle.add(task)
            task.add_done_callback(self._on_worker_done)

    def cancel_retries(self) -> None:
        """Call this after partitions were released."""
        for job in [job for job in self._retry_timers if job.partition.is_released]:
            self._retry_timers.pop(job).cancel()

    def cancel(self, task: asyncio.Task[None]) -> None:
        """Cancel a worker. Its record stays unfinished."""
        self._cancelled.add(task)
        task.cancel()

    async def close(self) -> None:
        """Cancel all handlers and wait for them."""
        self.is_halted = True
        for task in self._tasks:
            self.cancel(task)
        if self._tasks:
            await asyncio.wait(self._tasks)

    def _on_worker_done(self, task: asyncio.Task[None]) -> None:
        del self._tasks[task]
        self._idle.discard(task)
        self._cancelled.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            self._owner.fail(error)
        self.wake()

    async def _work(self) -> None:
        task = asyncio.current_task()
        assert task is not None
        _CURRENT_WORKERS.set(self)
        new_workers_max = _WORKERS_PER_START
        while not self.is_halted and not task.cancelling():
            if self._is_turn_over():
                await asyncio.sleep(0)
                continue
            job = self._scheduler.start_next() if self._may_start_in_turn else None
            if job is None:
                return
            self._idle.discard(task)
            self.wake(new_workers_max)
            new_workers_max = 1
            await self._run_jobs(job, task)
            self._idle.add(task)

    async def _run_jobs(self, job: RecordJob | None, task: asyncio.Task[None]) -> None:
        """Run this job, and further ones until the turn is over. This loop is the cost per record, so its usual path has few calls."""
        scheduler, backlog, running, clock = self._scheduler, self._backlog, self.running, self._loop.time
        while job is not None:
            if job.partition.is_paused:
                backlog.hold(job)
                job = scheduler.start_next()
                continue
            running[job] = task
            self.started_s[job] = clock()
            retry_delay_s = None
            try:
                try:
                    returned = self._start_attempt(job)
                    if returned is not None and (type(returned) is CoroutineType or inspect.isawaitable(returned)):
                        returned = await returned
                except (Exception, asyncio.CancelledError) as error:  # from the application's code
                    retry_delay_s = await self._on_exception(job, task, error)
                else:
                    if returned is not None or self._cancelled:
                        self._check_success(task, returned)
                    self.succeeded_count += 1
                    if backlog.finish(job):
                        self._owner.resume_if_possible(job.partition)
            except (asyncio.CancelledError, GeneratorExit):
                self._check_cancellation(job, task)
                # The record runs again if the member keeps its partition.
                retry_delay_s = 0.0
                raise
            except BaseException as error:  # also SystemExit, which has to reach the application through `process`
                self._owner.fail(error)
            finally:
                del running[job]
                self.call_count += 1
                self.handler_seconds += clock() - self.started_s.pop(job)
                if retry_delay_s is None and not self.threads and not job.partition.is_released:
                    scheduler.finish(job)
                else:
                    self._after_attempt(job, retry_delay_s)
            # A handler may have left the task in the cancelling state, which the next one must not inherit.
            if self.is_halted or task.cancelling() or (clock() > self._turn_end_s and self._is_turn_over()) or not self._may_start_in_turn:
                return
            job = scheduler.start_next()
            if not self._idle and scheduler.startable_count:
                self.wake()

    def _is_turn_over(self) -> bool:
        now_s = self._loop.time()
        if self._turn_end_s == _NO_TURN:
            self._turn_end_s = now_s + _TURN_S
            self._may_start_in_turn = self._owner.may_start()
            self._loop.call_soon(self._end_turn)
        return now_s > self._turn_end_s

    def _end_turn(self) -> None:
        self._turn_end_s = _NO_TURN

    def _check_cancellation(self, job: RecordJob, task: asyncio.Task[None]) -> None:
        if task not in self._cancelled and not self.is_halted:
            self._owner.fail(ProcessingFailed(job.record, "was not finished, because the application cancelled the task of its handler"))

    def _after_attempt(self, job: RecordJob, retry_delay_s: float | None) -> None:
        if self.threads:
            thread = self.threads.get(job)
            if thread is not None and not thread.done():
                thread.add_done_callback(lambda _: self._on_thread_returned(job))
                return
            self.threads.pop(job, None)
        is_released = job.partition.is_released
        if retry_delay_s is None or is_released:
            self._scheduler.finish(job)
        else:
            self._scheduler.suspend(job)
            self._retry_timers[job] = self._loop.call_later(retry_delay_s, self._retry, job)
        if is_released:
            self.job_ended.set()

    def _on_thread_returned(self, job: RecordJob) -> None:
        # Its outcome no longer counts, but asyncio would log an exception that is never retrieved.
        self.threads[job].exception()
        self._after_attempt(job, None)
        self.wake()

    def _retry(self, job: RecordJob) -> None:
        del self._retry_timers[job]
        self._scheduler.resume(job)
        self.wake()

    # One attempt

    def _call_directly(self, job: RecordJob) -> object:
        return self._handler.function(job.record)

    def _call_first(self, job: RecordJob) -> object:
        """Until a call has shown whether the handler is a plain function that blocks the event loop."""
        returned = self._call(job.record)
        if not self._warns_of_blocking:
            self._start_attempt = self._call_directly
        return returned

    def _call(self, record: ConsumerRecord[Any, Any]) -> object:
        if not self._warns_of_blocking:
            return self._handler.function(record)
        start_s = self._loop.time()
        returned = self._handler.function(record)
        if inspect.isawaitable(returned):
            self._warns_of_blocking = False
        elif self._loop.time() - start_s > _BLOCKING_S:
            self._warns_of_blocking = False
            log.warning(
                "the handler blocks the event loop, so concurrency and timeout_s have no effect; "
                "make it a coroutine function, or use odradek.client.blocking.Consumer, which runs handlers in threads"
            )
        return returned

    async def _call_with_options(self, job: RecordJob) -> object:
        handler = self._handler
        record = job.record
        if handler.deserializers is not None:
            try:
                with without_waiting():
                    record = _deserialize(record, *handler.deserializers)
            except WouldWait:
                record = await asyncio.to_thread(_deserialize, record, *handler.deserializers)
            self._dependency_failures = 0
        if handler.span is None:
            return await self._call_with_timeout(job, record)
        with handler.span(record):
            return await self._call_with_timeout(job, record)

    async def _call_with_timeout(self, job: RecordJob, record: ConsumerRecord[Any, Any]) -> object:
        timeout_s = self._options.timeout_s
        if timeout_s is None:
            return await self._call_and_wait(job, record)
        try:
            async with asyncio.timeout(timeout_s) as limit:
                returned = await self._call_and_wait(job, record)
        except TimeoutError:
            if not limit.expired():
                raise
        if limit.expired():
            raise TimeoutError(f"the handler did not finish within {timeout_s:g} s")
        return returned

    async def _call_and_wait(self, job: RecordJob, record: ConsumerRecord[Any, Any]) -> object:
        if self._handler.is_threaded:
            thread = self.threads[job] = self._handler.function(record)
            return await asyncio.shield(thread)
        returned = self._call(record)
        if inspect.isawaitable(returned):
            return await returned
        return returned

    def _check_success(self, task: asyncio.Task[None], returned: object) -> None:
        check_finished(returned)
        if task in self._cancelled:
            # A handler that suppresses its cancellation has not necessarily finished its work.
            raise asyncio.CancelledError

    # Failures. These methods return the delay before the next attempt, or None if the record has finished.

    async def _on_exception(self, job: RecordJob, task: asyncio.Task[None], error: Exception | asyncio.CancelledError) -> float | None:
        is_cancellation = isinstance(error, asyncio.CancelledError)
        if task in self._cancelled or (is_cancellation and task.cancelling()):
            raise asyncio.CancelledError from error
        if isinstance(error, _Unreadable):
            return await self._on_unreadable(job, error)
        if isinstance(error, Exception):
            return await self._on_failure(job, error)
        failure = RuntimeError("the handler awaited something that was cancelled")
        failure.__cause__ = error
        return await self._on_failure(job, failure)

    async def _on_failure(self, job: RecordJob, error: Exception) -> float | None:
        job.failed_attempts += 1
        retry = self._options.retry
        # A retry would run alongside the thread that timed out.
        is_still_running = job in self.threads and not self.threads[job].done()
        delay_s = None if retry is None or is_still_running else retry.delay_s(error, job.failed_attempts, self._rng)
        if delay_s is None:
            await self._give_up(job, error, Stage.HANDLER)
        else:
            self._retry_log.note(_position(job), job.failed_attempts, delay_s, error)
        return delay_s

    async def _on_unreadable(self, job: RecordJob, unreadable: _Unreadable) -> float | None:
        dependency = dependency_failure(unreadable.error)
        if dependency is None:
            job.failed_attempts += 1
            await self._give_up(job, unreadable.error, unreadable.stage)
            return None
        delay_s = _DEPENDENCY_BACKOFF.jittered(self._dependency_failures, self._rng)
        self._dependency_failures += 1
        self._retry_log.note(f"deserializing {_position(job)}", self._dependency_failures, delay_s, dependency)
        return delay_s

    async def _give_up(self, job: RecordJob, error: Exception, stage: Stage) -> None:
        """Write the dead letter and finish the record, or raise ProcessingFailed."""
        record = job.record
        action = f"failed in attempt {job.failed_attempts}" if stage is Stage.HANDLER else "cannot be deserialized"
        problem = f"{action}: {type(error).__name__}: {error_text(error)}"
        topic = self._dead_letters
        if topic is None:
            raise ProcessingFailed(record, f"{problem}; fix the cause, or pass dead_letter=TOPIC to set such records aside") from error
        if record.topic == topic.name:
            raise ProcessingFailed(record, f"{problem}; it is in the dead-letter topic already, and would be copied for ever") from error
        send_failures = 0
        while True:
            try:
                await topic.send(record, error, stage, job.failed_attempts)
                break
            except (ClientError, Misuse) as rejection:
                if not (isinstance(rejection, ClientError) and rejection.retriable) or self.is_halted:
                    raise ProcessingFailed(record, f"{problem}; it could not be written to {topic.name}: {rejection}") from rejection
                delay_s = _DEPENDENCY_BACKOFF.jittered(send_failures, self._rng)
                send_failures += 1
                self._retry_log.note(f"the dead letter for {_position(job)}", send_failures, delay_s, rejection)
                await asyncio.sleep(delay_s)
        if self._backlog.finish(job):
            self._owner.resume_if_possible(job.partition)
        self._log_dead_letter(f"{_position(job)} {problem}", topic.name, error)

    def _log_dead_letter(self, description: str, topic: str, error: Exception) -> None:
        self.dead_letter_count += 1
        now_s = self._loop.time()
        if now_s >= self._next_dead_letter_warning_s:
            self._next_dead_letter_warning_s = now_s + WARNING_INTERVAL_S
            count = self.dead_letter_count
            log.warning("a record was written to the dead-letter topic %s (%d so far): %s", topic, count, description, exc_info=error)


def _position(job: RecordJob) -> str:
    return f"offset {job.record.offset} of {job.partition.state.partition}"


def _deserialize(record: ConsumerRecord, key_of: FieldDeserializer, value_of: FieldDeserializer) -> ConsumerRecord[Any, Any]:
    """Each attempt gets new objects, because a failed handler may have changed them."""
    stage = Stage.KEY
    try:
        key = key_of(record.topic, record.key, record.headers)
        stage = Stage.VALUE
        value = value_of(record.topic, record.value, record.headers)
    except WouldWait:
        raise
    except Exception as error:  # from the application's code or from a serde
        raise _Unreadable(stage, error) from error
    return ConsumerRecord(record.topic, record.partition, record.offset, record.timestamp_ms, key, value, record.headers)
