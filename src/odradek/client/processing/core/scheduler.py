"""Decides which job runs next, for `Consumer.process` and Streams' async operators. It has no clock and runs nothing itself.

A *lane* is what orders jobs, such as a record's key. The oldest unfinished job of a lane holds it, and the others queue behind that job.
A job that holds its lane is ready, running or suspended. Only a running job takes one of the `concurrency` slots, so a job that waits for
a retry delays its own lane and nothing else.

Ready jobs start oldest first. A busy lane therefore keeps its turn, and the oldest unfinished offset, which limits commits, advances.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from heapq import heapify, heappop, heappush
from typing import Generic, TypeVar, final


class Job:
    """A job whose lane is None is not ordered. `failed_attempts` is for the caller."""

    __slots__ = ("failed_attempts", "lane", "sequence")

    def __init__(self, lane: Hashable) -> None:
        self.lane = lane
        self.sequence = 0
        self.failed_attempts = 0


AnyJob = TypeVar("AnyJob", bound=Job)


@final
class Scheduler(Generic[AnyJob]):
    """Each job that `start_next` returns must be passed to `finish` or `suspend`."""

    __slots__ = ("_lanes", "_next_sequence", "_ready", "_suspended", "free_slots")

    def __init__(self, concurrency: int) -> None:
        self.free_slots = concurrency
        self._next_sequence = 0
        self._ready: list[tuple[int, AnyJob]] = []
        self._suspended: dict[AnyJob, None] = {}
        # The lanes that are held, with the jobs behind the holder. Most lanes never have any, and a deque is large.
        self._lanes: dict[Hashable, deque[AnyJob] | None] = {}

    @property
    def startable_count(self) -> int:
        """The number of jobs that `start_next` would return in a row."""
        return min(len(self._ready), self.free_slots)

    def add(self, job: AnyJob) -> None:
        """Queue a job behind all earlier jobs of its lane."""
        job.sequence = self._next_sequence
        self._next_sequence += 1
        lane = job.lane
        if lane is not None:
            if lane in self._lanes:
                queue = self._lanes[lane]
                if queue is None:
                    queue = self._lanes[lane] = deque()
                queue.append(job)
                return
            self._lanes[lane] = None
        heappush(self._ready, (job.sequence, job))

    def start_next(self) -> AnyJob | None:
        """Give a slot to the oldest ready job. Return None if there is no such job, or no free slot."""
        if not self._ready or not self.free_slots:
            return None
        self.free_slots -= 1
        return heappop(self._ready)[1]

    def finish(self, job: AnyJob) -> None:
        """Free the slot and the lane of a running job."""
        self.free_slots += 1
        self._pass_lane(job.lane)

    def suspend(self, job: AnyJob) -> None:
        """Free the slot of a running job. It keeps its lane, and runs again after `resume`."""
        self.free_slots += 1
        self._suspended[job] = None

    def resume(self, job: AnyJob) -> None:
        """Make a suspended job ready, unless it was withdrawn."""
        if job in self._suspended:
            del self._suspended[job]
            heappush(self._ready, (job.sequence, job))

    def withdraw(self, is_selected: Callable[[AnyJob], bool]) -> None:
        """Remove the selected jobs, except those that are running."""
        for lane, queue in self._lanes.items():
            if queue:
                self._lanes[lane] = deque(job for job in queue if not is_selected(job))
        holders = [*self._suspended, *(job for _, job in self._ready)]
        self._suspended = {job: None for job in self._suspended if not is_selected(job)}
        self._ready = [(sequence, job) for sequence, job in self._ready if not is_selected(job)]
        heapify(self._ready)
        for job in filter(is_selected, holders):
            self._pass_lane(job.lane)

    def _pass_lane(self, lane: Hashable) -> None:
        if lane is None:
            return
        queue = self._lanes[lane]
        if queue:
            successor = queue.popleft()
            heappush(self._ready, (successor.sequence, successor))
        else:
            del self._lanes[lane]
