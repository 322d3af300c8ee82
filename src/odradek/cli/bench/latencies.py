"""A compact latency histogram with buckets narrower than one percent, plus the exact mean and maximum."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final, Self, final

# Significant bits kept of each latency in microseconds.
_DIGITS: Final = 8
PERCENTILES: Final = {"p50_ms": 0.5, "p95_ms": 0.95, "p99_ms": 0.99, "p99_9_ms": 0.999}


@final
class Latencies:
    """A latency histogram that can be merged across clients."""

    def __init__(self) -> None:
        self._counts: Counter[int] = Counter()
        self._sum_us = 0
        self._max_us = 0

    def add(self, seconds: float) -> None:
        microseconds = max(0, int(seconds * 1_000_000))
        step = max(0, microseconds.bit_length() - _DIGITS)
        self._counts[microseconds >> step << step] += 1
        self._sum_us += microseconds
        self._max_us = max(self._max_us, microseconds)

    def summary(self) -> dict[str, float]:
        """Return the mean, percentiles and maximum in milliseconds, or an empty dict if there are no samples."""
        total = self._counts.total()
        if not total:
            return {}
        percentiles = {name: self._at(share * total) / 1_000 for name, share in PERCENTILES.items()}
        return {"average_ms": round(self._sum_us / total / 1_000, 3), **percentiles, "max_ms": self._max_us / 1_000}

    def _at(self, rank: float) -> int:
        seen = 0
        for microseconds, number in sorted(self._counts.items()):
            seen += number
            if seen >= rank:
                return min(microseconds, self._max_us)
        return self._max_us

    # Transfer between processes

    def as_data(self) -> dict[str, object]:
        return {"counts": list(self._counts.items()), "sum_us": self._sum_us, "max_us": self._max_us}

    @classmethod
    def merged(cls, parts: Iterable[Mapping[str, object]]) -> Self:
        """Merge the `as_data` results of several histograms."""
        whole = cls()
        for part in parts:
            counts, sum_us, max_us = part["counts"], part["sum_us"], part["max_us"]
            assert isinstance(counts, list)
            assert isinstance(sum_us, int)
            assert isinstance(max_us, int)
            for microseconds, number in counts:
                whole._counts[microseconds] += number
            whole._sum_us += sum_us
            whole._max_us = max(whole._max_us, max_us)
        return whole
