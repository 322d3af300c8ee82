"""Decides which handler call of `Consumer.process` starts when, and what its outcome means. It has no clock and runs nothing itself.

It applies `concurrency`, `rate`, batches, retries and outages to the scheduler's jobs. A call keeps its slot and its lanes from
`start_next` until `succeed`, or until a method says that it has released them. A record that fails for good keeps both until `release`,
so that its key continues only after the dead letter is written.

mypyc compiles this module; it also runs interpreted.
"""

from __future__ import annotations

import math
from heapq import heapify, heappop, heappush
from random import Random
from typing import Any, Final, final

from odradek.base.backoff import Backoff
from odradek.client.processing.core.backlog import Backlog, RecordJob
from odradek.client.processing.core.batches import Batch, BatchBuilder, bisect
from odradek.client.processing.core.options import ProcessOptions
from odradek.client.processing.core.outage import OutageDetector, Verdict
from odradek.client.processing.core.rate_limit import RateLimit
from odradek.client.processing.core.retry_after import REPEAT_DELAY_S_MIN

# A record that keeps raising `RetryAfter` waits this much longer than the others, so that it cannot starve them.
_DEFERRAL_BACKOFF: Final = Backoff(REPEAT_DELAY_S_MIN, 30.0)
_NEVER: Final = math.inf


@final
class Call:
    """One call of the handler, for `job` or for a batch that starts with it. The other fields are for the code that runs the call."""

    __slots__ = (
        "batch",
        "is_abandoned",
        "is_cancelled",
        "is_deserializing",
        "is_timed_out",
        "job",
        "number",
        "runner",
        "started_s",
        "success_before",
    )

    def __init__(self, job: RecordJob, batch: Batch | None, number: int, started_s: float) -> None:
        self.job = job
        self.batch = batch
        self.number = number
        self.started_s = started_s
        # The outage detector's `last_success` when the call started.
        self.success_before = -1
        # The task, or the id of the thread.
        self.runner: Any = None
        # True while a deserializer waits for a schema registry, which does not count towards the timeout.
        self.is_deserializing = False
        self.is_timed_out = False
        self.is_cancelled = False
        # True if the record has failed for good while its thread is still running.
        self.is_abandoned = False

    @property
    def jobs(self) -> list[RecordJob]:
        return [self.job] if self.batch is None else self.batch.jobs


@final
class Dispatcher:
    """`running` has the calls whose handlers have not returned, oldest first. The counters are those of `ProcessingStatistics`."""

    def __init__(self, options: ProcessOptions, backlog: Backlog, rng: Random) -> None:
        self.running: dict[Call, None] = {}
        self.free_slots = options.concurrency
        self.outage: OutageDetector | None = OutageDetector(options, backlog, rng) if options.pause_on_outage else None
        self.succeeded_count = 0
        self.dead_letter_count = 0
        self.call_count = 0
        self.failed_call_count = 0
        self.handler_seconds = 0.0
        self._backlog = backlog
        self._scheduler = backlog.scheduler
        self._retry = options.retry
        self._rng = rng
        self._has_rate = options.rate is not None
        self._rate_limit = RateLimit(options.rate)
        self._batches: BatchBuilder | None = None
        if options.batch_size is not None:
            self._batches = BatchBuilder(backlog, options.batch_size, options.batch_wait_s)
        self._next_number = 0
        # A heap of the suspended jobs that wait for a time. The call's number and the job's sequence number break ties.
        self._delayed: list[tuple[float, int, int, RecordJob]] = []

    # Starting calls

    def advance(self, now_s: float) -> None:
        """Make the jobs ready whose delay has passed."""
        while self._delayed and self._delayed[0][0] <= now_s:
            self._scheduler.resume(heappop(self._delayed)[3])

    def deadline_s(self, now_s: float) -> float:
        """When `advance` and `start_next` are due, unless a call ends or records arrive before."""
        deadline_s = self._delayed[0][0] if self._delayed else _NEVER
        if self._rate_limit.next_call_s > now_s:
            return min(deadline_s, self._rate_limit.next_call_s)
        if self._batches is not None and self._batches.due_s > now_s:
            deadline_s = min(deadline_s, self._batches.due_s)
        if self.outage is not None and (probe_s := self.outage.probe_s) > now_s:
            deadline_s = min(deadline_s, probe_s)
        return deadline_s

    def startable_count(self, now_s: float) -> int:
        """An upper bound of the calls that `start_next` would return in a row."""
        if now_s < self._rate_limit.next_call_s:
            return 0
        count = self._scheduler.ready_count
        outage = self.outage
        if outage is not None:
            if outage.is_paused:
                count = 0
            if now_s >= outage.probe_s:
                count += 1
        return min(count, self.free_slots)

    def start_next(self, now_s: float) -> Call | None:
        if not self.free_slots or now_s < self._rate_limit.next_call_s:
            return None
        outage = self.outage
        if outage is not None and (outage.is_paused or outage.parked or outage.partial.parked):
            probe = outage.start_probe(now_s)
            if probe is not None:
                return self._start_alone(probe, now_s)
            if outage.is_paused:
                return None
        if self._batches is not None:
            batch = self._batches.start(self.free_slots, now_s)
            return None if batch is None else self._start(batch.jobs[0], batch, now_s)
        while (job := self._scheduler.start_next()) is not None:
            if not job.partition.is_paused:
                return self._start(job, None, now_s)
            self._backlog.hold(job)
        return None

    def _start_alone(self, job: RecordJob, now_s: float) -> Call:
        if self._batches is None:
            return self._start(job, None, now_s)
        batch = Batch()
        batch.add_lane(job)
        return self._start(job, batch, now_s)

    def _start(self, job: RecordJob, batch: Batch | None, now_s: float) -> Call:
        call = Call(job, batch, self._next_number, now_s)
        self._next_number += 1
        self.free_slots -= 1
        self.running[call] = None
        if self.outage is not None:
            call.success_before = self.outage.last_success
        if self._has_rate:
            self._rate_limit.on_call(now_s)
        return call

    # Outcomes. Each call gets exactly one.

    def succeed(self, call: Call, now_s: float) -> bool:
        """Finish the records, and release the call. Return True if a full partition of the call should be checked again."""
        self._end(call, now_s)
        self.free_slots += 1
        batch = call.batch
        if batch is None:
            self.succeeded_count += 1
            has_space = self._backlog.finish(call.job)
            had_failed = _has_failed_alone(call.job)
            self._scheduler.finish(call.job)
        else:
            self.succeeded_count += len(batch.jobs)
            has_space = had_failed = False
            for job in batch.jobs:
                has_space |= self._backlog.finish(job)
                had_failed |= _has_failed_alone(job)
            for holder in batch.lanes:
                self._scheduler.finish(holder)
        if self.outage is not None:
            self.outage.on_success(call.number, self._next_number, had_failed=had_failed)
            if self.outage.partial.failing:
                for job in call.jobs:
                    self.outage.partial.on_success(job)
        return has_space

    def fail(self, call: Call, error: Exception, now_s: float) -> float | None:
        """Release the call and return the delay before the next one, which is infinite for a parked record.

        Return None if the record has failed for good. The call is not released then, nor if the application's `final` function raises.
        """
        self.end_failed(call, now_s)
        jobs = call.jobs
        if len(jobs) > 1:
            # Any one record may be the cause, so this uses no attempt and is no sign of an outage.
            bisect(jobs)
            self.release(call)
            return 0.0
        delay_s = self._judge(call, error, now_s)
        if delay_s is not None:
            self._release(call, delay_s, now_s)
        return delay_s

    def _judge(self, call: Call, error: Exception, now_s: float) -> float | None:
        job, retry = call.job, self._retry
        job.ensure_history().batch_size_max = 1
        verdict = Verdict.COUNT
        if self.outage is not None and not (retry is not None and retry.is_final(error)):
            if job.partition.is_released:
                # The next owner can find out whether this was an outage.
                return 0.0
            is_last = retry is None or (retry.attempts is not None and job.failed_attempts + 1 >= retry.attempts)
            verdict = self.outage.on_failure(
                job, error, call.number, now_s, success_before_call=call.success_before, is_last_attempt=is_last
            )
        if verdict is Verdict.PARK:
            return _NEVER
        if verdict is Verdict.REPEAT:
            return 0.0
        job.failed_attempts += 1
        if verdict is Verdict.GIVE_UP or retry is None:
            return None
        return retry.delay_s(error, job.failed_attempts, self._rng)

    def defer(self, call: Call, requested_s: float, now_s: float) -> float:
        """The handler has raised `RetryAfter`. Release the call, and return the delay before its records run again."""
        self.end_failed(call, now_s)
        self._rate_limit.defer_until(now_s + requested_s)
        history = call.job.ensure_history()
        delay_s = max(requested_s, REPEAT_DELAY_S_MIN)
        if history.deferral_count:
            delay_s += _DEFERRAL_BACKOFF.delay(history.deferral_count)
        history.deferral_count += 1
        self._release(call, delay_s, now_s)
        return delay_s

    def postpone(self, call: Call, delay_s: float, now_s: float) -> None:
        """Release a call that was cancelled or never reached the handler. It counts as nothing."""
        del self.running[call]
        self._release(call, delay_s, now_s)

    def reject(self, call: Call, unreadable: list[RecordJob]) -> bool:
        """These records cannot be deserialized. Return True if the call has one record, which has failed for good; else release it."""
        del self.running[call]
        if len(call.jobs) == 1:
            call.job.failed_attempts += 1
            return True
        for job in unreadable:
            job.ensure_history().batch_size_max = 1
        self.release(call)
        return False

    def end_failed(self, call: Call, now_s: float) -> None:
        """Count a failed call, without releasing it."""
        self._end(call, now_s)
        self.failed_call_count += 1

    def _end(self, call: Call, now_s: float) -> None:
        del self.running[call]
        self.call_count += 1
        self.handler_seconds += now_s - call.started_s

    # Releasing calls

    def finish_dead_letter(self, job: RecordJob) -> bool:
        """The dead letter was written. Return True if the record's partition was full and should be checked again."""
        self.dead_letter_count += 1
        has_space = self._backlog.finish(job)
        if self.outage is not None:
            self.outage.forget(job)
            self.outage.resume_if_idle()
        return has_space

    def release(self, call: Call) -> None:
        """Free the slot and the lanes of a call that has ended. Its unfinished records are ready again."""
        self._release(call, 0.0, 0.0)

    def _release(self, call: Call, delay_s: float, now_s: float) -> None:
        self.free_slots += 1
        lanes: dict[RecordJob, list[RecordJob]] = {call.job: []} if call.batch is None else call.batch.lanes
        for holder, successors in lanes.items():
            if holder.partition.is_released or holder not in holder.partition.jobs:
                self._scheduler.finish(holder)
                continue
            self._scheduler.restore_successors(holder, successors)
            self._scheduler.suspend(holder)
            if delay_s == 0:
                self._scheduler.resume(holder)
            elif delay_s != _NEVER:
                heappush(self._delayed, (now_s + delay_s, call.number, holder.sequence, holder))

    def forget_released(self) -> None:
        """Call this after partitions were released."""
        self._delayed = [entry for entry in self._delayed if not entry[3].partition.is_released]
        heapify(self._delayed)
        if self.outage is not None:
            self.outage.forget_released()

    def on_partition_dropped(self) -> None:
        if self.outage is not None:
            self.outage.resume_if_idle()


def _has_failed_alone(job: RecordJob) -> bool:
    history = job.history
    return history is not None and history.explained_after is not None
