"""Builds the batches of a batch handler, and bisects those that fail.

A batch holds the lanes of its records, so it can have several records of one key, in order, and no other call has that key meanwhile.
A failed batch returns to the scheduler, and each record may then join only a batch of the size of its half. The limit of a bad record
therefore halves with each failure until it runs alone, and a rebalance or a stop needs to know nothing about the bisection.
"""

from __future__ import annotations

import math
from heapq import heappop, heappush
from typing import final

from odradek.client.processing.core.backlog import Backlog, RecordJob


@final
class Batch:
    """`lanes` maps each job that the scheduler has started to the later jobs of its lane. `jobs` has all of them."""

    __slots__ = ("jobs", "lanes")

    def __init__(self) -> None:
        self.jobs: list[RecordJob] = []
        self.lanes: dict[RecordJob, list[RecordJob]] = {}

    def add_lane(self, holder: RecordJob) -> None:
        self.jobs.append(holder)
        self.lanes[holder] = []


@final
class BatchBuilder:
    """`due_s` is the time at which a short batch stops waiting for more records."""

    def __init__(self, backlog: Backlog, size: int, wait_s: float) -> None:
        self.due_s = math.inf
        self._backlog = backlog
        self._scheduler = backlog.scheduler
        self._size = size
        self._wait_s = wait_s

    def start(self, free_slots: int, now_s: float) -> Batch | None:
        """Return None if no record is ready, or if a short batch should wait."""
        oldest = self._oldest_ready()
        if oldest is None:
            self.due_s = math.inf
            return None
        self.due_s = min(self.due_s, now_s + self._wait_s)
        may_be_short = now_s >= self.due_s or oldest.history is not None
        if not may_be_short and self._backlog.record_count < self._size:
            return None
        batch = Batch()
        is_full = self._fill(batch, free_slots)
        if not is_full and not may_be_short:
            self._undo(batch)
            return None
        self.due_s = math.inf
        return batch

    def _oldest_ready(self) -> RecordJob | None:
        while (job := self._scheduler.oldest_ready()) is not None and job.partition.is_paused:
            self._scheduler.start_next()
            self._backlog.hold(job)
        return job

    def _fill(self, batch: Batch, free_slots: int) -> bool:
        """Add the oldest records. Return False if there are too few."""
        # A batch that took every lane would leave the other slots without work.
        lanes_wanted = math.ceil(self._scheduler.ready_count / free_slots)
        # The lanes of this batch that have more jobs, by the sequence number of the next one.
        successors: list[tuple[int, RecordJob]] = []
        size_max = self._size
        while len(batch.jobs) < size_max:
            ready = self._oldest_ready()
            if ready is not None and (not successors or (len(batch.lanes) < lanes_wanted and ready.sequence < successors[0][0])):
                holder = job = ready
            elif successors:
                holder = heappop(successors)[1]
                job = holder.successor
            else:
                return False
            if job.history is not None and job.history.batch_size_max:
                size_max = min(size_max, job.history.batch_size_max)
                if len(batch.jobs) >= size_max:
                    break
            self._add(batch, holder, job)
            if holder.successor is not None:
                heappush(successors, (holder.successor.sequence, holder))
        return True

    def _add(self, batch: Batch, holder: RecordJob, job: RecordJob) -> None:
        if job is holder:
            self._scheduler.start_next()
            batch.add_lane(holder)
        else:
            batch.lanes[holder].append(self._scheduler.take_successor(holder))
            batch.jobs.append(job)

    def _undo(self, batch: Batch) -> None:
        for holder, successors in batch.lanes.items():
            self._scheduler.restore_successors(holder, successors)
            self._scheduler.suspend(holder)
            self._scheduler.resume(holder)


def bisect(jobs: list[RecordJob]) -> None:
    """Limit the next batches of these records to their halves."""
    middle = (len(jobs) + 1) // 2
    for half in (jobs[:middle], jobs[middle:]):
        for job in half:
            job.ensure_history().batch_size_max = len(half)
