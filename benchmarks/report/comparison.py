"""The figures of two brokers, and their ratios.

Absolute figures on a shared machine drift by half within minutes. So each ratio pairs two measurements of the same run, and only then is
the median taken.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum


class Better(Enum):
    MORE = "more"
    LESS = "less"


@dataclass(frozen=True, slots=True)
class Metric:
    """One figure of a row."""

    name: str
    unit: str
    better: Better


def more(name: str, unit: str) -> Metric:
    return Metric(name, unit, Better.MORE)


def less(name: str, unit: str) -> Metric:
    return Metric(name, unit, Better.LESS)


@dataclass(slots=True)
class RowResult:
    """All runs of one row. `figures` has, for each broker, one mapping of metric names per run; that of a failed run is empty."""

    row: str
    title: str
    load: str
    metrics: Sequence[Metric]
    figures: dict[str, list[Mapping[str, float]]] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)

    def runs_of(self, candidate: str, metric: Metric) -> list[float]:
        return [run[metric.name] for run in self.figures.get(candidate, []) if metric.name in run]

    def ratios_of(self, measured: str, against: str, metric: Metric) -> list[float]:
        """One ratio for each run that both brokers finished, unless the divisor is 0."""
        pairs = zip(self.figures.get(measured, []), self.figures.get(against, []), strict=False)
        return [run[metric.name] / other[metric.name] for run, other in pairs if metric.name in run and other.get(metric.name)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """The results of one benchmark command."""

    measured: str
    against: Sequence[str]
    machine: str
    date: str
    runs: int
    versions: Mapping[str, str]
    rows: Sequence[RowResult]
