"""Decides which job runs next, for `Consumer.process` and Streams' async operators. It has no clock and runs nothing itself.

A *lane* is what orders jobs, such as a record's key. The oldest unfinished job of a lane holds it, and the others queue behind that job.
A job that holds its lane is ready, running or suspended. Only a running job takes one of the `concurrency` slots, so a job that waits for
a retry delays its own lane and nothing else.

Ready jobs start oldest first. A busy lane therefore keeps its turn, and the oldest unfinished offset, which limits commits, advances.

mypyc compiles this module; it also runs interpreted.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from heapq import heappop, heappush
from typing import Any, Generic, TypeVar, final

from mypy_extensions import mypyc_attr


@mypyc_attr(allow_interpreted_subclasses=True)
class Job:
    """A job whose lane is None is not ordered. `failed_attempts` is for the caller."""

    __slots__ = ("failed_attempts", "lane", "sequence", "successor")

    def __init__(self, lane: Hashable) -> None:
        self.lane = lane
        self.sequence = 0
        # The next job of the lane.
        self.successor: Any = None
        self.failed_attempts = 0


AnyJob = TypeVar("AnyJob", bound=Job)


@final
class Scheduler(Generic[AnyJob]):
    """Each job that `start_next` returns must be passed to `finish` or `suspend`."""

    __slots__ = ("_last_by_lane", "_next_sequence", "_ready", "_ready_sequences", "_running", "_suspended", "free_slots")

    def __init__(self, concurrency: int) -> None:
        self.free_slots = concurrency
        self._next_sequence = 0
        # The ready jobs by sequence number, and a heap of those numbers, which compare faster than pairs would.
        self._ready: dict[int, AnyJob] = {}
        self._ready_sequences: list[int] = []
        self._running: dict[AnyJob, None] = {}
        self._suspended: dict[AnyJob, None] = {}
        self._last_by_lane: dict[Hashable, AnyJob] = {}

    @property
    def startable_count(self) -> int:
        """The number of jobs that `start_next` would return in a row."""
        return min(len(self._ready), self.free_slots)

    @property
    def ready_count(self) -> int:
        return len(self._ready)

    @property
    def next_sequence(self) -> int:
        """The sequence number that the next added job gets."""
        return self._next_sequence

    def ready_jobs(self) -> list[AnyJob]:
        return list(self._ready.values())

    def oldest_ready(self) -> AnyJob | None:
        return self._ready[self._ready_sequences[0]] if self._ready_sequences else None

    def add(self, job: AnyJob) -> None:
        """Queue a job behind all earlier jobs of its lane."""
        job.sequence = self._next_sequence
        self._next_sequence += 1
        if job.lane is not None:
            last = self._last_by_lane.get(job.lane)
            self._last_by_lane[job.lane] = job
            if last is not None:
                last.successor = job
                return
        self._make_ready(job)

    def start_next(self) -> AnyJob | None:
        """Give a slot to the oldest ready job. Return None if there is no such job, or no free slot."""
        if not self._ready_sequences or not self.free_slots:
            return None
        self.free_slots -= 1
        job = self._ready.pop(heappop(self._ready_sequences))
        self._running[job] = None
        return job

    def start(self, job: AnyJob) -> bool:
        """Give a slot to a ready or suspended job, out of turn. Return False for any other job, or if there is no free slot."""
        if not self.free_slots:
            return False
        if job in self._suspended:
            del self._suspended[job]
        elif job.sequence in self._ready:
            del self._ready[job.sequence]
            self._ready_sequences = sorted(self._ready)
        else:
            return False
        self.free_slots -= 1
        self._running[job] = None
        return True

    def take_successor(self, holder: AnyJob) -> AnyJob:
        """Remove the next job from the lane of a running one. It runs in the same batch, and finishes with `holder`."""
        job: AnyJob = holder.successor
        holder.successor = job.successor
        job.successor = None
        if holder.successor is None:
            self._last_by_lane[holder.lane] = holder
        return job

    def restore_successors(self, holder: AnyJob, jobs: list[AnyJob]) -> None:
        """Undo `take_successor` for these jobs, which are in the order in which they were taken."""
        for job in reversed(jobs):
            if holder.successor is None:
                self._last_by_lane[holder.lane] = job
            job.successor = holder.successor
            holder.successor = job

    def finish(self, job: AnyJob) -> None:
        """Free the slot and the lane of a running job."""
        self.free_slots += 1
        del self._running[job]
        self._pass_lane(job)

    def suspend(self, job: AnyJob) -> None:
        """Free the slot of a running job. It keeps its lane, and runs again after `resume`."""
        self.free_slots += 1
        del self._running[job]
        self._suspended[job] = None

    def resume(self, job: AnyJob) -> None:
        """Make a suspended job ready, unless it was withdrawn."""
        if job in self._suspended:
            del self._suspended[job]
            self._make_ready(job)

    def abandon(self, job: AnyJob) -> None:
        """Free the lane of a suspended job, unless it was withdrawn."""
        if job in self._suspended:
            del self._suspended[job]
            self._pass_lane(job)

    def withdraw(self, is_selected: Callable[[AnyJob], bool]) -> None:
        """Remove the selected jobs, except those that are running."""
        waiting_holders = [*self._suspended, *self._ready.values()]
        for holder in [*self._running, *waiting_holders]:
            self._withdraw_successors(holder, is_selected)
        for holder in waiting_holders:
            if is_selected(holder):
                self._suspended.pop(holder, None)
                self._ready.pop(holder.sequence, None)
                self._pass_lane(holder)
        self._ready_sequences = sorted(self._ready)

    def _withdraw_successors(self, holder: AnyJob, is_selected: Callable[[AnyJob], bool]) -> None:
        last = holder
        while (job := last.successor) is not None:
            if is_selected(job):
                last.successor = job.successor
                job.successor = None
            else:
                last = job
        if holder.lane is not None:
            self._last_by_lane[holder.lane] = last

    def _make_ready(self, job: AnyJob) -> None:
        self._ready[job.sequence] = job
        heappush(self._ready_sequences, job.sequence)

    def _pass_lane(self, job: AnyJob) -> None:
        successor: AnyJob | None = job.successor
        if successor is not None:
            # A finished job that the caller keeps must not keep the rest of its lane alive.
            job.successor = None
            self._make_ready(successor)
        elif job.lane is not None:
            del self._last_by_lane[job.lane]
