"""Counts observations for a histogram metric. It is apart from `prometheus`, which a node loads only when it is scraped."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate
from typing import final


@final
class Histogram:
    """Counts observations by the lowest of the ascending `bounds` that they do not exceed."""

    def __init__(self, bounds: Sequence[float]) -> None:
        self._bounds = bounds
        self._counts = [0] * (len(bounds) + 1)
        self._sum = 0.0

    def observe(self, value: float) -> None:
        self._counts[bisect_left(self._bounds, value)] += 1
        self._sum += value

    def samples(self, label_values: Sequence[str]) -> list[tuple[Sequence[str], float]]:
        """The values for a metric of the kind HISTOGRAM. Each has one more label value: its bound, `sum` or `count`."""
        names = [*map(str, self._bounds), "+Inf", "sum", "count"]
        values = [*accumulate(self._counts), self._sum, sum(self._counts)]
        return [([*label_values, name], value) for name, value in zip(names, values, strict=True)]
