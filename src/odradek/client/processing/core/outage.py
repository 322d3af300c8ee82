"""Distinguishes an outage of the handler's service from bad records, for `pause_on_outage`.

Only a success proves that the service works. A record's failure is *explained* once a call that started later has succeeded
after it. Until the next success, two rules protect good records:

- When `FAILED_RECORDS_TO_PAUSE` records have failed, the worker *pauses*: only probes start.
- With less traffic, a record is *parked* instead of failing its last attempt, if a failure is unexplained. Other records still start.

A parked record keeps its lane, and its failures use no attempts. The attempts that it used since the last success are refunded, once.
Probes alternate between parked records and untried ones, so a good record ends a pause that a run of bad ones has caused.

If all records are bad, or a bad one blocks the only lane, no success can come. After `outage_limit_s`, some probes are therefore a
record's last attempt. Their number grows slowly, so that a long outage causes few dead letters and a long run of bad records still ends.

`partial_outage.py` protects the records that fail while others succeed.
"""

from __future__ import annotations

import math
import sys
from enum import Enum, auto
from random import Random
from typing import Final, final

from odradek.base.backoff import Backoff
from odradek.client.processing.core.backlog import Backlog, RecordJob
from odradek.client.processing.core.error_kinds import ErrorKind, error_kind
from odradek.client.processing.core.options import ProcessOptions
from odradek.client.processing.core.partial_outage import PROBE_BACKOFF, RELEASES_PER_LIMIT, PartialOutage

FAILED_RECORDS_TO_PAUSE: Final = 10
# With `until_caught_up`, no new record will end a pause, so data errors are trusted sooner.
CAUGHT_UP_DATA_LIMIT_S: Final = 30.0


class Verdict(Enum):
    # The failure uses an attempt.
    COUNT = auto()
    # The record waits for a probe or a success.
    PARK = auto()
    # The call may have started during an outage that has ended since.
    REPEAT = auto()
    GIVE_UP = auto()


@final
class _Streak:
    """What has happened since the last success."""

    def __init__(self) -> None:
        self.failed_record_count = 0
        # The attempts that each unfinished record has used.
        self.used_attempts: dict[RecordJob, int] = {}
        self.has_unexplained_failure = False
        self.has_only_data_errors = True
        self.last_failure_s = -math.inf
        # When the first record was parked.
        self.start_s = math.inf
        self.probe_count = 0
        self.next_probe_s = math.inf
        self.newest_probed = -1
        self.release_count = 0
        self.next_release_s = math.inf
        # How many more probes may be a record's last attempt, and those that have started.
        self.last_attempts_left = 0
        self.last_attempts: set[RecordJob] = set()


@final
class OutageDetector:
    """Calls are identified by their numbers, which count up in the order in which they start."""

    def __init__(self, options: ProcessOptions, backlog: Backlog, rng: Random) -> None:
        self.is_paused = False
        # A record stays here while it is a probe. The one that was probed longest ago is first.
        self.parked: dict[RecordJob, None] = {}
        self._backlog = backlog
        self._scheduler = backlog.scheduler
        self._rng = rng
        self._is_finite = options.until_caught_up
        retries_forever = options.retry is not None and options.retry.attempts is None
        self._limit_s = math.inf if retries_forever or options.outage_limit_s is None else options.outage_limit_s
        self.partial = PartialOutage(backlog, self._limit_s, rng, is_finite=self._is_finite)
        self._streak: _Streak | None = None
        # The highest number of a call that has succeeded.
        self.last_success = -1
        self._first_call_after_pause = 0
        # Jobs before this sequence number may belong to a run of bad records, and their failures cause no further pause.
        self._bad_run_end = 0

    @property
    def is_waiting(self) -> bool:
        """Whether any record waits for the service to recover."""
        return self.awaits_any_success or bool(self.partial.parked)

    @property
    def awaits_any_success(self) -> bool:
        return self.is_paused or bool(self.parked)

    @property
    def start_s(self) -> float:
        return math.inf if self._streak is None else self._streak.start_s

    @property
    def release_s(self) -> float:
        """When probes next become last attempts."""
        streak = self._streak
        if streak is None:
            return math.inf
        if streak.release_count:
            return streak.next_release_s
        if self._is_finite and streak.has_only_data_errors and self._limit_s < math.inf:
            return streak.start_s + min(self._limit_s, CAUGHT_UP_DATA_LIMIT_S)
        return streak.start_s + self._limit_s

    @property
    def probe_s(self) -> float:
        """When the next probe is due."""
        return min(self._own_probe_s(), self.partial.probe_s) if self.partial.parked else self._own_probe_s()

    def _own_probe_s(self) -> float:
        streak = self._streak
        if streak is None or not self.awaits_any_success:
            return math.inf
        if streak.last_attempts_left:
            return -math.inf
        return min(streak.next_probe_s, self.release_s)

    # Outcomes

    def on_success(self, call_number: int, next_call_number: int, *, had_failed: bool) -> None:
        if call_number > self.last_success:
            self.last_success = call_number
        if had_failed:
            self._bad_run_end = 0
        if self._streak is None:
            return
        if self.is_paused:
            self._first_call_after_pause = next_call_number
            if not had_failed:
                self._bad_run_end = self._scheduler.next_sequence
        for job in self.parked:
            self._scheduler.resume(job)
        self.parked.clear()
        self.is_paused = False
        self._streak = None

    def on_failure(
        self, job: RecordJob, error: Exception, call_number: int, now_s: float, *, success_before_call: int, is_last_attempt: bool
    ) -> Verdict:
        """A record has failed alone, with an error that is not final. `success_before_call` is `last_success` at the call's start."""
        self.partial.on_failure(job, error)
        if job in self.partial.parked:
            return Verdict.PARK if self.partial.try_park(job, error, now_s) else Verdict.GIVE_UP
        if call_number < self._first_call_after_pause:
            return Verdict.REPEAT
        kind = error_kind(error)
        streak = self._continue_streak(kind, now_s)
        if job in streak.last_attempts:
            return Verdict.GIVE_UP
        explained_after = self._explained_after(job, error, call_number)
        is_explained = self.last_success > explained_after
        may_be_outage = kind is ErrorKind.CONNECTION or (kind is ErrorKind.OTHER and not self._is_finite)
        if may_be_outage and is_last_attempt and is_explained and success_before_call <= explained_after and job not in self.parked:
            # The service may have recovered while this call was waiting for its timeout.
            return Verdict.REPEAT
        if may_be_outage and not is_explained:
            streak.has_unexplained_failure = True
        if job not in streak.used_attempts:
            streak.used_attempts[job] = 0
            if job.sequence >= self._bad_run_end and (kind is ErrorKind.CONNECTION or not is_explained):
                streak.failed_record_count += 1
        if streak.failed_record_count >= FAILED_RECORDS_TO_PAUSE and not self.is_paused:
            self.is_paused = True
            for failed in streak.used_attempts:
                self._refund(failed, streak)
        if self.is_paused or job in self.parked or (is_last_attempt and may_be_outage and streak.has_unexplained_failure):
            self._park(job, streak, now_s)
            return Verdict.PARK
        if is_last_attempt and self.partial.try_park(job, error, now_s):
            return Verdict.PARK
        streak.used_attempts[job] += 1
        return Verdict.COUNT

    def _explained_after(self, job: RecordJob, error: Exception, call_number: int) -> int:
        history = job.ensure_history()
        if history.explained_after is None:
            # A call that hangs fails long after its cause, so the successes during it count too.
            is_timeout = isinstance(error, TimeoutError)
            history.explained_after = call_number if is_timeout else max(call_number, self.last_success)
        return history.explained_after

    def _continue_streak(self, kind: ErrorKind, now_s: float) -> _Streak:
        streak = self._streak
        if streak is None or (not self.awaits_any_success and now_s - streak.last_failure_s > self._limit_s):
            streak = self._streak = _Streak()
        streak.last_failure_s = now_s
        if kind is not ErrorKind.DATA and streak.has_only_data_errors:
            streak.has_only_data_errors = False
            streak.release_count = streak.last_attempts_left = 0
            streak.last_attempts.clear()
        return streak

    def _park(self, job: RecordJob, streak: _Streak, now_s: float) -> None:
        self._refund(job, streak)
        self.parked.pop(job, None)
        self.parked[job] = None
        if streak.start_s == math.inf:
            streak.start_s = now_s
            streak.next_probe_s = now_s + PROBE_BACKOFF.jittered(0, self._rng)

    def _refund(self, job: RecordJob, streak: _Streak) -> None:
        """A second refund would let a bad record among other bad ones fail without end."""
        history = job.ensure_history()
        if streak.used_attempts[job] and not history.is_refunded:
            history.is_refunded = True
            job.failed_attempts -= streak.used_attempts[job]
            streak.used_attempts[job] = 0

    def forget(self, job: RecordJob) -> None:
        """The record has failed for good, or its partition was released."""
        self.partial.forget(job)
        self.parked.pop(job, None)
        if self._streak is not None:
            self._streak.used_attempts.pop(job, None)
            self._streak.last_attempts.discard(job)

    def forget_released(self) -> None:
        self.partial.forget_released()
        if self._streak is not None:
            for job in [job for job in self._streak.used_attempts if job.partition.is_released]:
                self.forget(job)

    def resume_if_idle(self) -> None:
        """End a pause that has no records left. The streak continues, so that a rebalance does not restart the limit."""
        if self.is_paused and self._streak is not None and not self._backlog.record_count:
            self.is_paused = False
            self._streak.failed_record_count = 0

    # Probes

    def start_probe(self, now_s: float) -> RecordJob | None:
        """Start a job in the scheduler, if a probe is due and a record is available."""
        return self.partial.start_probe(now_s) or self._start_own_probe(now_s)

    def _start_own_probe(self, now_s: float) -> RecordJob | None:
        streak = self._streak
        if streak is None or now_s < self._own_probe_s():
            return None
        if now_s >= self.release_s:
            self._release(streak, now_s)
        if streak.last_attempts_left:
            return self._start_last_attempt(streak)
        if streak.probe_count % 2 == 0:
            job = self._start_untried(streak) or self._start_parked()
        else:
            job = self._start_parked() or self._start_untried(streak)
        if job is not None:
            # The next probe does not wait for this one, which may hang.
            streak.probe_count += 1
            streak.next_probe_s = now_s + PROBE_BACKOFF.jittered(streak.probe_count, self._rng)
        return job

    def _release(self, streak: _Streak, now_s: float) -> None:
        periods = streak.release_count // RELEASES_PER_LIMIT
        streak.last_attempts_left = sys.maxsize if streak.has_only_data_errors else Backoff(1, sys.maxsize).delay(periods)
        streak.release_count += 1
        streak.next_release_s = now_s + self._limit_s / RELEASES_PER_LIMIT

    def _start_last_attempt(self, streak: _Streak) -> RecordJob | None:
        job = self._start_parked()
        while job is None and self.is_paused and (job := self._scheduler.start_next()) is not None and job.partition.is_paused:
            self._backlog.hold(job)
            job = None
        if job is not None:
            streak.last_attempts_left -= 1
            streak.last_attempts.add(job)
        return job

    def _start_parked(self) -> RecordJob | None:
        for job in self.parked:
            if not job.partition.is_paused and self._scheduler.start(job):
                return job
        return None

    def _start_untried(self, streak: _Streak) -> RecordJob | None:
        """The newest record is the most likely one to be past a run of bad records. Without a new one, any may be."""
        if not self.is_paused:
            return None
        jobs = [job for job in self._scheduler.ready_jobs() if not job.partition.is_paused]
        if not jobs:
            return None
        job = max(jobs, key=lambda job: job.sequence)
        if job.sequence > streak.newest_probed:
            streak.newest_probed = job.sequence
        else:
            job = self._rng.choice(jobs)
        self._scheduler.start(job)
        return job
