"""Figures of two brokers and their ratios, with spread, floor and goal.

Absolute figures of a shared machine move by half within minutes, so a ratio is made of two neighbours in time, run by run, and only then is
the median taken. A floor is met when every run meets it; a goal when the median does. A floor or a goal bounds the ratio of the measured
broker to the other one: from below where more is better, from above where less is better.
"""

from __future__ import annotations

import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from benchmarks.report.machine import UNKNOWN

# Among the versions of a report.
COMMIT: Final = "at commit"


class Better(Enum):
    MORE = "more"
    LESS = "less"


@dataclass(frozen=True, slots=True, kw_only=True)
class Metric:
    """One column of one row. `floor` and `goal` bound the ratio; None where the score asks for nothing."""

    name: str
    unit: str
    better: Better
    floor: float | None = None
    goal: float | None = None


def more(name: str, unit: str, floor: float | None = None, goal: float | None = None) -> Metric:
    return Metric(name=name, unit=unit, better=Better.MORE, floor=floor, goal=goal)


def less(name: str, unit: str, floor: float | None = None, goal: float | None = None) -> Metric:
    return Metric(name=name, unit=unit, better=Better.LESS, floor=floor, goal=goal)


@dataclass(frozen=True, slots=True)
class Spread:
    """Median, least and greatest of some runs."""

    median: float
    least: float
    greatest: float


def spread(figures: Sequence[float]) -> Spread:
    """Raises ValueError for no figures."""
    if not figures:
        raise ValueError("there is no spread of nothing")
    return Spread(statistics.median(figures), min(figures), max(figures))


def ratios(measured: Sequence[float], against: Sequence[float]) -> list[float]:
    """Run by run; a run in which the other broker's figure is 0 has no ratio.

    Raises:
        ValueError: the runs are not pairs.
    """
    if len(measured) != len(against):
        raise ValueError(f"{len(measured)} runs cannot be paired with {len(against)}")
    return [figure / other for figure, other in zip(measured, against, strict=True) if other != 0]


class BoundResult(Enum):
    """How a ratio compares with its floor and goal."""

    GOAL = "goal"
    FLOOR = "floor"
    BELOW = "below the floor"
    NOT_ASKED = "no floor"
    UNKNOWN = "not compared"


def bound_result(metric: Metric, run_ratios: Sequence[float]) -> BoundResult:
    """Whether every run meets the floor, and the median the goal."""
    if metric.floor is None:
        return BoundResult.NOT_ASKED
    if not run_ratios:
        return BoundResult.UNKNOWN
    found = spread(run_ratios)
    worst = found.least if metric.better is Better.MORE else found.greatest
    if not _meets(metric, worst, metric.floor):
        return BoundResult.BELOW
    if metric.goal is not None and _meets(metric, found.median, metric.goal):
        return BoundResult.GOAL
    return BoundResult.FLOOR


def _meets(metric: Metric, ratio: float, bound: float) -> bool:
    """Whether it does by its first three digits: two brokers that wait two seconds for the same heartbeats differ by a thousandth."""
    ratio = float(f"{ratio:.3g}")
    return ratio >= bound if metric.better is Better.MORE else ratio <= bound


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """When and where a row was measured, and from which commit Odradek was built."""

    date: str
    machine: str
    commit: str


@dataclass(slots=True)
class RowResult:
    """All runs of one row: for each broker, by name of the metric, one figure a run. `failures` says what could not be measured.

    `origin` is None for a row of the call that its report describes.
    """

    row: str
    title: str
    load: str
    metrics: Sequence[Metric]
    figures: dict[str, list[Mapping[str, float]]] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    origin: Origin | None = None

    def runs_of(self, candidate: str, metric: Metric) -> list[float]:
        """One figure per run that has one."""
        return [run[metric.name] for run in self.figures.get(candidate, []) if metric.name in run]

    def ratios_of(self, measured: str, against: str, metric: Metric) -> list[float]:
        """Ratios of the runs that both brokers finished."""
        pairs = zip(self.figures.get(measured, []), self.figures.get(against, []), strict=False)
        found = [(run[metric.name], other[metric.name]) for run, other in pairs if metric.name in run and metric.name in other]
        return ratios([figure for figure, _ in found], [other for _, other in found])

    def result_of(self, measured: str, against: str, metric: Metric) -> BoundResult:
        return bound_result(metric, self.ratios_of(measured, against, metric))


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """One call of the benchmark: one broker against others, on what machine, when, and the rows."""

    measured: str
    against: Sequence[str]
    machine: str
    date: str
    command: str
    runs: int
    versions: Mapping[str, str]
    rows: Sequence[RowResult]
    import_times: Sequence[tuple[str, float]] = ()
    # The part of the page that `benchmarks.clients` writes.
    clients: str = ""
    # And `benchmarks.connect`.
    connect: str = ""
    # That of `benchmarks.command_line`.
    command_line: str = ""

    def origin_of(self, row: RowResult) -> Origin:
        return row.origin or Origin(date=self.date, machine=self.machine, commit=self.versions.get(COMMIT, UNKNOWN))
