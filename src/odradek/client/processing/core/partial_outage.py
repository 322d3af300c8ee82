"""Detects the outage of a service that only some records need. The other records succeed, so their successes prove nothing.

A record is parked instead of failing its last attempt if its service is unreachable, or if the requests of several keys get no response.
Parked records take turns as probes. Only the success of a probe resumes them. After `outage_limit_s`, a slowly growing number of
probes fail for good, as in `outage.py`.
"""

from __future__ import annotations

import math
import sys
from random import Random
from typing import Final, final

from odradek.base.backoff import Backoff
from odradek.client.processing.core.backlog import Backlog, RecordJob
from odradek.client.processing.core.error_kinds import is_interrupted, is_unreachable

PROBE_BACKOFF: Final = Backoff(0.5, 10.0)
# After the limit, one record is failed this many times in each period of `outage_limit_s`. In each further period, twice as many are.
RELEASES_PER_LIMIT: Final = 15
_FAILING_RECORDS_TO_PARK: Final = 3
# An outage survives this long without a parked record, so that a rebalance or a dead letter does not restart its limit.
_IDLE_S_MAX: Final = 60.0


@final
class PartialOutage:
    """With `is_finite`, the run has to end, so one unreachable record is not an outage."""

    def __init__(self, backlog: Backlog, limit_s: float, rng: Random, *, is_finite: bool) -> None:
        # A record stays here while it is a probe. The one that was probed longest ago is first.
        self.parked: dict[RecordJob, None] = {}
        self.start_s = math.inf
        self.release_s = math.inf
        self._scheduler = backlog.scheduler
        self._limit_s = limit_s
        self._rng = rng
        self._is_finite = is_finite
        # The unfinished records that have had a connection failure, and when each was first parked.
        self.failing: dict[RecordJob, float] = {}
        # The number and the sequence numbers of the records that were added since `failing` was empty.
        self._failed_count = 0
        self._failed_range = range(0)
        self._last_parked_s = -math.inf
        self._probe_count = 0
        self._next_probe_s = math.inf
        self._release_count = 0
        self._last_attempts_left = 0

    @property
    def probe_s(self) -> float:
        """When the next probe is due."""
        return min(self._next_probe_s, self.release_s) if self.parked else math.inf

    def on_failure(self, job: RecordJob, error: Exception) -> None:
        if not (is_unreachable(error) or is_interrupted(error)):
            self.forget(job)
        elif job not in self.failing:
            if not self.failing:
                self._failed_count = 0
                self._failed_range = range(job.sequence, job.sequence)
            self.failing[job] = math.inf
            self._failed_count += 1
            self._failed_range = range(min(self._failed_range.start, job.sequence), max(self._failed_range.stop, job.sequence + 1))

    def try_park(self, job: RecordJob, error: Exception, now_s: float) -> bool:
        """A probe or a last attempt has failed. Return False if the record should fail for good."""
        if job in self.parked:
            del self.parked[job]
            if self._last_attempts_left:
                self._last_attempts_left -= 1
                if self._last_attempts_left:
                    self._next_probe_s = now_s
                return False
        elif not self._suggests_outage(job, error, now_s):
            return False
        elif not self.parked and now_s - self._last_parked_s > _IDLE_S_MAX:
            self._start(now_s)
        self.failing[job] = min(self.failing[job], now_s)
        self._last_parked_s = now_s
        self.parked[job] = None
        return True

    def _suggests_outage(self, job: RecordJob, error: Exception, now_s: float) -> bool:
        # The recoveries of other records must not restart the limit of one that never succeeds.
        if job not in self.failing or now_s - self.failing[job] > self._limit_s:
            return False
        if self.parked or (is_unreachable(error) and not self._is_finite):
            return True
        # Consecutive failures that later successes have explained are a run of bad records.
        is_one_run = len(self._failed_range) <= self._failed_count
        return len(self.failing) >= _FAILING_RECORDS_TO_PARK and not is_one_run

    def _start(self, now_s: float) -> None:
        self.start_s = now_s
        self.release_s = now_s + self._limit_s
        self._probe_count = self._release_count = self._last_attempts_left = 0
        self._next_probe_s = now_s + PROBE_BACKOFF.jittered(0, self._rng)

    def on_success(self, job: RecordJob) -> None:
        self.failing.pop(job, None)
        if job in self.parked:
            for parked in self.parked:
                self._scheduler.resume(parked)
            self.parked.clear()
            self._last_parked_s = -math.inf

    def forget(self, job: RecordJob) -> None:
        self.failing.pop(job, None)
        self.parked.pop(job, None)

    def forget_released(self) -> None:
        for job in [job for job in self.failing if job.partition.is_released]:
            self.forget(job)

    def start_probe(self, now_s: float) -> RecordJob | None:
        """Start a job in the scheduler, if a probe is due and a record is available."""
        if now_s < self.probe_s:
            return None
        if now_s >= self.release_s:
            self._last_attempts_left = Backoff(1, sys.maxsize).delay(self._release_count // RELEASES_PER_LIMIT)
            self._release_count += 1
            self.release_s = now_s + self._limit_s / RELEASES_PER_LIMIT
        self._probe_count += 1
        self._next_probe_s = now_s + PROBE_BACKOFF.jittered(self._probe_count, self._rng)
        # The oldest records may all need a service that stays down, so every second probe is a random one.
        candidates = (
            [job for job in self.parked if not job.partition.is_paused] if self._probe_count % 2 and not self._last_attempts_left else []
        )
        if candidates and self._scheduler.start(job := self._rng.choice(candidates)):
            return job
        return next((job for job in self.parked if not job.partition.is_paused and self._scheduler.start(job)), None)
