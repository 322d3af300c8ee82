"""Schedules of punctuators."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from odradek.streams.durations import TIME_MAX


@dataclass(order=True, slots=True)
class Schedule:
    """A periodic callback."""

    due: int
    sequence: int
    interval_ms: int = field(compare=False)
    operator: str = field(compare=False)
    callback: Callable[[int], object] = field(compare=False)
    is_cancelled: bool = field(default=False, compare=False)

    def cancel(self) -> None:
        self.is_cancelled = True


class PunctuationQueue:
    """The schedules of one task for one notion of time."""

    def __init__(self) -> None:
        self._heap: list[Schedule] = []
        self._count = 0

    def add(self, first_due: int, interval_ms: int, operator: str, callback: Callable[[int], object]) -> Schedule:
        self._count += 1
        schedule = Schedule(first_due, self._count, interval_ms, operator, callback)
        heapq.heappush(self._heap, schedule)
        return schedule

    def next_due(self) -> int:
        return self._heap[0].due if self._heap else TIME_MAX

    def take_due(self, now: int) -> Iterator[Schedule]:
        """Yield each schedule that is due, once even if several intervals have passed. Schedules stay aligned to their first time."""
        while self._heap and self._heap[0].due <= now:
            schedule = heapq.heappop(self._heap)
            if not schedule.is_cancelled:
                schedule.due += ((now - schedule.due) // schedule.interval_ms + 1) * schedule.interval_ms
                heapq.heappush(self._heap, schedule)
                yield schedule
