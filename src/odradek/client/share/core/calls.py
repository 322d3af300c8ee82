"""Decides which handler call of `ShareConsumer.process` starts when, and what its failure means. It has no clock and runs nothing itself.

A failed record is normally released, and the broker delivers it again after its backoff. The consumer *holds* it, with its lock, while it
waits for a retry or for the end of an outage. The workers' `OutageDetector` decides about outages, and a delivery counts as an attempt.
During a pause, one untried record is held too, as a probe. A record that neither fails nor arrives during a pause needs no `RecordJob`.

A data error is never taken for an outage here. A queue cannot probe past a run of bad records, which would therefore stop it.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from heapq import heappop, heappush
from random import Random
from typing import Final, NamedTuple, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.consumer.core.positions import Positions
from odradek.client.processing.core.backlog import Backlog, RecordJob
from odradek.client.processing.core.error_kinds import ErrorKind, error_kind
from odradek.client.processing.core.options import ProcessOptions
from odradek.client.processing.core.outage import OutageDetector, Verdict
from odradek.client.share.core.locks import AcknowledgeType
from odradek.client.share.record import ShareRecord, mark_seen

# The default of `share.delivery.count.limit`. Brokers do not report a group's limit to its members.
LAST_DELIVERY: Final = 5
# How many released records are recognized when they return, so that one bad record does not count as several.
REMEMBERED_RECORDS_MAX: Final = 1_000
PARKED: Final = math.inf

_Position = tuple[str, int, int]


@final
class Call:
    """One call of the handler. `success_before` is the outage detector's `last_success` when it started."""

    __slots__ = ("job", "number", "record", "success_before")

    def __init__(self, record: ShareRecord, job: RecordJob | None, number: int, success_before: int) -> None:
        self.record = record
        self.job = job
        self.number = number
        self.success_before = success_before

    @property
    def failed_attempts(self) -> int:
        """The earlier attempts of this delivery."""
        return 0 if self.job is None else self.job.failed_attempts


class Failure(NamedTuple):
    """A handler's error, and what the retry policy makes of it. `delay_s` is None if the policy has no further attempt."""

    error: Exception
    delay_s: float | None
    is_final: bool = False
    is_deferral: bool = False


@final
class Calls:
    """Each call in `running` must be passed to `succeed`, `fail` or `abandon`."""

    def __init__(self, options: ProcessOptions, rng: Random) -> None:
        self.running: dict[Call, None] = {}
        # The records that have a job: those that wait, and those whose call is running.
        self.held: dict[RecordJob, ShareRecord] = {}
        self._concurrency = options.concurrency
        self._has_retry = options.retry is not None
        self._backlog = Backlog(options, ())
        self._scheduler = self._backlog.scheduler
        self.outage = OutageDetector(options, self._backlog, rng) if options.pause_on_outage else None
        # Members share partitions, so none is ever revoked or paused, and one backlog serves for all.
        any_partition = TopicPartition("", 0)
        positions = Positions()
        positions.assign([any_partition])
        self._partition = self._backlog.of(positions[any_partition])
        self._released: dict[_Position, RecordJob] = {}
        # A heap of the jobs that wait for a retry, with the number of the call that failed. They keep their slots.
        self._delayed: list[tuple[float, int, RecordJob]] = []
        self._next_number = 0

    # Starting calls

    @property
    def _is_paused(self) -> bool:
        return self.outage is not None and self.outage.is_paused

    def wanted_count(self) -> int:
        """How many more records `add` may get."""
        if self._is_paused:
            return int(not self._scheduler.ready_count)
        return max(self._concurrency - len(self.running) - len(self._delayed) - self._scheduler.ready_count, 0)

    def add(self, records: Iterable[ShareRecord]) -> list[Call]:
        """Take new records, and return the calls that start now."""
        calls = []
        is_paused = self._is_paused
        for record in records:
            if is_paused:
                self._hold(record)
            elif self._released and _position(record) in self._released:
                job = self._hold(record)
                self._scheduler.start(job)
                calls.append(self._start(record, job))
            else:
                calls.append(self._start(record, None))
        return calls

    def start_due(self, now_s: float) -> list[Call]:
        """Return the retries, probes and resumed records that start now. Those whose lock is gone are dropped."""
        while self._delayed and self._delayed[0][0] <= now_s:
            self._scheduler.resume(heappop(self._delayed)[2])
        if self.held and self.outage is not None and now_s >= self.outage.probe_s:
            # Such a record would waste the probe.
            for lost in [job for job, record in self.held.items() if _has_no_lock(record)]:
                if self._scheduler.start(lost):
                    self._forget(lost)
        calls = []
        while self.held and len(self.running) < self._concurrency and (job := self._next_job(now_s)) is not None:
            if _has_no_lock(self.held[job]):
                self._forget(job)
            else:
                calls.append(self._start(self.held[job], job))
        return calls

    def deadline_s(self, now_s: float) -> float:
        """When `start_due` has work, unless a call ends or records arrive before."""
        retry_s = self._delayed[0][0] if self._delayed else math.inf
        probe_s = math.inf if self.outage is None else self.outage.probe_s
        return min(retry_s, probe_s) if probe_s > now_s else retry_s

    def _next_job(self, now_s: float) -> RecordJob | None:
        probe = None if self.outage is None else self.outage.start_probe(now_s)
        return probe if probe is not None or self._is_paused else self._scheduler.start_next()

    def _start(self, record: ShareRecord, job: RecordJob | None) -> Call:
        call = Call(record, job, self._next_number, -1 if self.outage is None else self.outage.last_success)
        self._next_number += 1
        self.running[call] = None
        return call

    def _hold(self, record: ShareRecord) -> RecordJob:
        job = self._released.pop(_position(record), None)
        if job is None:
            job = RecordJob(None, ConsumerRecord(*_position(record), record.timestamp_ms, None, None), 0, self._partition)
        self.held[job] = record
        self._backlog.record_count += 1
        self._scheduler.add(job)
        return job

    # Outcomes

    def succeed(self, call: Call) -> None:
        del self.running[call]
        job, outage = call.job, self.outage
        if job is not None:
            self._let_go(job)
        if outage is not None:
            outage.on_success(call.number, self._next_number, had_failed=job is not None and job.history is not None)
            if job is not None:
                outage.partial.on_success(job)

    def abandon(self, call: Call) -> None:
        """End a call that shows nothing about the handler's service, such as a cancelled one."""
        del self.running[call]
        if call.job is not None:
            self._forget(call.job)

    def fail(self, call: Call, failure: Failure, now_s: float) -> AcknowledgeType | float:
        """Return how to acknowledge the record, or how long it is held before its next call, which can be `PARKED`."""
        del self.running[call]
        job = call.job
        if job is None:
            job = self._hold(call.record)
            self._scheduler.start(job)
        verdict = None if failure.is_deferral else self._judge(call, job, failure, now_s)
        if verdict in (Verdict.PARK, Verdict.REPEAT):
            # If the consumer stops now, this delivery does not count.
            mark_seen([call.record], is_seen=False)
            return self._wait(call, job, PARKED if verdict is Verdict.PARK else 0.0, now_s)
        if verdict is not None:
            job.failed_attempts += 1
        if failure.delay_s is not None and verdict is not Verdict.GIVE_UP:
            return self._wait(call, job, failure.delay_s, now_s)
        if verdict is Verdict.COUNT and self._awaits_redelivery(call.record, job):
            self._remember(call.record, job)
        else:
            self._forget(job)
        return AcknowledgeType.REJECT if self._has_retry else AcknowledgeType.RELEASE

    def _judge(self, call: Call, job: RecordJob, failure: Failure, now_s: float) -> Verdict:
        if self.outage is None:
            return Verdict.COUNT
        if failure.is_final or error_kind(failure.error) is ErrorKind.DATA:
            self.outage.forget(job)
            return Verdict.COUNT
        is_last = failure.delay_s is None if self._has_retry else call.record.delivery_count >= LAST_DELIVERY
        return self.outage.on_failure(
            job, failure.error, call.number, now_s, success_before_call=call.success_before, is_last_attempt=is_last
        )

    def _awaits_redelivery(self, record: ShareRecord, job: RecordJob) -> bool:
        """Whether the outage detector knows the job, and would count its next delivery as another record."""
        return not self._has_retry and job.history is not None and record.delivery_count < LAST_DELIVERY

    def _wait(self, call: Call, job: RecordJob, delay_s: float, now_s: float) -> float:
        self._scheduler.suspend(job)
        if delay_s != PARKED:
            heappush(self._delayed, (now_s + delay_s, call.number, job))
        return delay_s

    def _remember(self, record: ShareRecord, job: RecordJob) -> None:
        assert self.outage is not None, "only the outage detector gives a job a history"
        self._let_go(job)
        self._released[_position(record)] = job
        if len(self._released) > REMEMBERED_RECORDS_MAX:
            self.outage.forget(self._released.pop(next(iter(self._released))))

    def _forget(self, job: RecordJob) -> None:
        self._let_go(job)
        if self.outage is not None:
            self.outage.forget(job)
            self.outage.resume_if_idle()

    def _let_go(self, job: RecordJob) -> None:
        del self.held[job]
        self._backlog.record_count -= 1
        self._scheduler.finish(job)


def _has_no_lock(record: ShareRecord) -> bool:
    lock = record._lock
    return lock is None or lock.is_lost or lock.is_acknowledged


def _position(record: ShareRecord) -> _Position:
    return record.topic, record.partition, record.offset
