"""The recent throughput and lag of a cluster, computed from consecutive samples and kept in memory."""

from __future__ import annotations

from array import array
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, final

from odradek.health.sample import Sample

POINTS_MAX: Final = 180
# Samples that are closer together than this would give noisy rates.
STEP_MS_MIN: Final = 2_000
# After a longer pause in sampling, the history restarts.
GAP_MS_MAX: Final = 180_000
# Groups commit only every few seconds, so their rates are averages over this time.
GROUP_RATE_MS: Final = 60_000


@final
class Lags(Mapping[str, int]):
    """The lags of one point. Abandoned groups stay, so the points share their names, and their numbers while those are equal."""

    def __init__(self, lags: Mapping[str, int], previous: Mapping[str, int]) -> None:
        self._indexes: dict[str, int]
        self._numbers: array[int]
        shared = previous._indexes if isinstance(previous, Lags) else {}
        # A few groups appear and disappear all the time. New names are appended, so the indexes stay valid for the earlier points.
        self._indexes = shared if len(shared) <= 2 * len(lags) else {}
        for name in lags:
            self._indexes.setdefault(name, len(self._indexes))
        self._numbers = array("q", [lags.get(name, 0) for name in self._indexes])
        if isinstance(previous, Lags) and previous._numbers == self._numbers:
            self._numbers = previous._numbers

    def __getitem__(self, name: str) -> int:
        index = self._indexes[name]
        if index >= len(self._numbers) or not self._numbers[index]:
            raise KeyError(name)
        return self._numbers[index]

    def __iter__(self) -> Iterator[str]:
        return iter([name for name, lag in zip(self._indexes, self._numbers, strict=False) if lag])

    def __len__(self) -> int:
        return len(self._numbers) - self._numbers.count(0)


@final
@dataclass(frozen=True, slots=True)
class Point:
    """Rates are in records per second. The mappings omit zeros."""

    time_ms: int
    produced: float
    consumed: float
    lag: int
    rate_by_topic: Mapping[str, float]
    lag_by_group: Mapping[str, int]
    consumed_by_group: Mapping[str, int] = field(default_factory=dict)


@final
class History:
    def __init__(self) -> None:
        self.points: deque[Point] = deque(maxlen=POINTS_MAX)
        self._previous: Sample | None = None

    @property
    def rate_by_topic(self) -> Mapping[str, float]:
        """The latest rates."""
        return self.points[-1].rate_by_topic if self.points else {}

    def group_rates(self, sample: Sample) -> dict[str, float]:
        """How fast the committed offsets of the sample's groups advance. A group without any has no rate."""
        intervals = [pair for pair in pairwise(self.points) if sample.time_ms - pair[1].time_ms < GROUP_RATE_MS]
        seconds = sum(end.time_ms - start.time_ms for start, end in intervals) / 1_000
        names = [name for name, group in sample.groups.items() if seconds and group.lag_by_topic]
        return {name: sum(end.consumed_by_group.get(name, 0) for _, end in intervals) / seconds for name in names}

    def series(self, value: Callable[[Point], float]) -> list[tuple[int, float]]:
        return [(point.time_ms, value(point)) for point in self.points]

    def add(self, sample: Sample) -> None:
        previous = self._previous
        if previous is None or not 0 <= sample.time_ms - previous.time_ms <= GAP_MS_MAX:
            self.points.clear()
        elif sample.time_ms - previous.time_ms < STEP_MS_MIN:
            return
        else:
            self.points.append(_point(previous, sample, self.points[-1].lag_by_group if self.points else {}))
        self._previous = sample


def _point(before: Sample, now: Sample, earlier_lags: Mapping[str, int]) -> Point:
    """Only partitions and groups in both samples count, so a broker that returns does not look like a burst of records."""
    seconds = (now.time_ms - before.time_ms) / 1_000
    rates: dict[str, float] = {}
    for partition, end in now.ends.items():
        if (added := end - before.ends.get(partition, end)) > 0:
            rates[partition.topic] = rates.get(partition.topic, 0) + added / seconds
    consumed = {
        name: group.position - earlier.position
        for name, group in now.groups.items()
        if (earlier := before.groups.get(name)) is not None
        and earlier.lag_by_topic.keys() == group.lag_by_topic.keys()
        and group.position > earlier.position
    }
    lags = {name: lag for name, group in now.groups.items() if (lag := group.lag)}
    produced = sum(rate for name, rate in rates.items() if not now.cluster.topics[name].is_internal)
    return Point(now.time_ms, produced, sum(consumed.values()) / seconds, sum(lags.values()), rates, Lags(lags, earlier_lags), consumed)
