"""How the writers of sinks divide their changes into requests, and find the changes that a target rejects. It does no I/O."""

from __future__ import annotations

import sys
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence, Sized
from itertools import accumulate
from typing import TypeVar

Item = TypeVar("Item")


def request_ranges(parts: Sequence[Sized], *, count_max: int = sys.maxsize, size_max: int = sys.maxsize) -> Iterator[range]:
    """The positions of the parts in each request. A part that exceeds `size_max` is sent alone."""
    sizes_before = [0, *accumulate(map(len, parts))]
    start = 0
    while start < len(parts):
        fitting_end = bisect_right(sizes_before, sizes_before[start] + size_max) - 1
        end = max(min(fitting_end, start + count_max), start + 1)
        yield range(start, end)
        start = end


def rejected_items(items: Sequence[Item], attempt: Callable[[Sequence[Item]], str | None]) -> list[tuple[Item, str]]:
    """Bisect to find the items that cannot be written. `attempt` writes all of them, or none and returns the problem."""
    problem = attempt(items) if items else None
    if problem is None:
        return []
    if len(items) == 1:
        return [(items[0], problem)]
    half = len(items) // 2
    return rejected_items(items[:half], attempt) + rejected_items(items[half:], attempt)
