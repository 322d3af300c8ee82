"""Puts the points of one history in the order in which they were taken, using only their names. This module is pure.

Neither the sequence nor the time is enough. Objects that were copied from another location, or undeleted, have unrelated sequences.
After a backward step of the clock, a later point has an earlier time. So three rules apply, in this order:

1. The points of one writer follow their sequences.
2. A writer that continues the sequences of another one comes after it.
3. The time decides everything else.
"""

from __future__ import annotations

import heapq
from bisect import bisect_left, bisect_right
from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from odradek.backup.names import ObjectName

# A former writer can store an entry and a data object after its successor has listed the bucket, and a listing can miss a new entry.
OVERLAP_MAX: Final = 3


class Sequences(NamedTuple):
    """The first and the last sequence in the names of a writer's objects."""

    first: int
    last: int


def in_order(points: Iterable[ObjectName], writers: Mapping[str, Sequences]) -> list[ObjectName]:
    """`writers` includes those without a point, because they link their predecessors to their successors."""
    remaining: dict[str, deque[ObjectName]] = {writer: deque() for writer in writers}
    for point in sorted(points):
        remaining[point.writer].append(point)
    successors: dict[str, list[str]] = {writer: [] for writer in writers}
    predecessors_count: Counter[str] = Counter()
    for predecessor, successor in _takeovers(writers):
        successors[predecessor].append(successor)
        predecessors_count[successor] += 1
    ready = [writer for writer in writers if not predecessors_count[writer]]
    next_points: list[tuple[int, ObjectName]] = []
    ordered: list[ObjectName] = []
    while ready or next_points:
        if not ready:
            _, point = heapq.heappop(next_points)
            ordered.append(point)
            ready.append(point.writer)
        writer = ready.pop()
        if remaining[writer]:
            point = remaining[writer].popleft()
            heapq.heappush(next_points, (point.time_ms, point))
            continue
        for successor in successors[writer]:
            predecessors_count[successor] -= 1
            if not predecessors_count[successor]:
                ready.append(successor)
    return ordered


def _takeovers(writers: Mapping[str, Sequences]) -> Iterator[tuple[str, str]]:
    """Each writer with each one that starts where it ends. Two writers that both start at sequence 1 are unrelated."""
    by_start = sorted(writers, key=writers.__getitem__)
    starts = [writers[writer].first for writer in by_start]
    for writer, sequences in writers.items():
        after_end = sequences.last + 1
        for other in by_start[bisect_left(starts, after_end - OVERLAP_MAX) : bisect_right(starts, after_end)]:
            if writers[other] > sequences and writers[other].first > 1:
                yield writer, other
