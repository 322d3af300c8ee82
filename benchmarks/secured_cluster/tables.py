"""Formats results for the terminal, the performance page and the sizing page. A figure in doubt always has a mark."""

from __future__ import annotations

import statistics
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from benchmarks.brokers.candidates import KAFKA_NAME
from benchmarks.report.table import NOTHING, figure_text
from benchmarks.secured_cluster.loads import LOADS, Load
from benchmarks.secured_cluster.results import Measurement, Results
from benchmarks.secured_cluster.verdicts import Capacity, Cost, Doubt, capacity_of, cost_of

ODRADEK_NAME: Final = "Odradek"
PRODUCT_NAMES: Final = (ODRADEK_NAME, KAFKA_NAME)
MARK_BY_DOUBT: Final = {Doubt.WARMING: "†", Doubt.BUSY: "‡", Doubt.MISSED_RATE: "§", Doubt.CLEANER_BEHIND: "¶", Doubt.OVERLOADED: "‖"}


@dataclass(frozen=True, slots=True)
class Figure:
    """`value` is None if the figure is missing or only a bound, and then there is no ratio."""

    text: str = NOTHING
    value: float | None = None
    doubts: frozenset[Doubt] = frozenset()

    def __str__(self) -> str:
        return self.text + _marks(self.doubts)


@dataclass(slots=True)
class Column:
    """One kind of figure, with its ratios so far."""

    summary_title: str
    is_higher_better: bool = False
    ratios: list[float] = field(default_factory=list)
    doubts: set[Doubt] = field(default_factory=set)

    def add(self, ours: Figure, theirs: Figure) -> list[str]:
        """Returns the cell of both figures, and that of their ratio."""
        if ours == theirs == Figure():
            return [NOTHING, NOTHING]
        ratio = NOTHING
        if ours.value is not None and theirs.value:
            self.ratios.append(ours.value / theirs.value)
            self.doubts |= ours.doubts | theirs.doubts
            ratio = figure_text(self.ratios[-1])
        return [f"{ours} / {theirs}", ratio]

    def summary(self) -> str:
        ordered = sorted(self.ratios, reverse=self.is_higher_better)
        median = figure_text(statistics.median(ordered)) + _marks(self.doubts)
        better_is = "higher" if self.is_higher_better else "lower"
        return _line([self.summary_title, str(len(ordered)), median, figure_text(ordered[0]), figure_text(ordered[-1]), better_is])


def progress_text(load: Load, measurement: Measurement) -> str:
    parts = []
    if cost := _cost(measurement):
        parts.append(f"{figure_text(cost.cpu_us)} µs per operation, busiest thread {figure_text(cost.busiest_thread_us)} µs")
        parts += sorted(cost.doubts)
    if capacity := _capacity(load, measurement):
        parts.append(f"highest rate {_rate_figure(capacity)} after {len(measurement.search_steps)} steps")
    if measurement.failure:
        parts.append(f"FAILED: {measurement.failure}")
    return "; ".join(parts)


def performance_section(results: Results) -> str:
    columns = (
        Column("CPU per operation, all loads"),
        Column("Busiest thread, all loads"),
        Column("Highest rate, all loads", is_higher_better=True),
    )
    lines = [
        "| Operation | Fixed rate, per s | CPU, µs | Ratio | Busiest thread, µs | Ratio | Highest rate, per s (limit) | Ratio |",
        "|---|--:|--:|--:|--:|--:|--:|--:|",
    ]
    failures = []
    for load in LOADS:
        by_product = {product: _measurement(results, product, load) for product in PRODUCT_NAMES}
        ours, theirs = (_figures(load, measurement) for measurement in by_product.values())
        cells = [f"{load.operation} (`{load.name}`)", f"{load.rate:,g}"]
        for column, our_figure, their_figure in zip(columns, ours, theirs, strict=True):
            cells += column.add(our_figure, their_figure)
        lines.append(_line(cells))
        for product, measurement in by_product.items():
            if measurement.failure:
                failures.append(f"`{load.name}` failed on {product}: {measurement.failure.splitlines()[-1]}.")
    table = "\n".join(lines)
    summary = [column.summary() for column in columns if column.ratios]
    if summary:
        summary = ["| Ratios | Loads | Median | Best | Worst | Better is |", "|---|--:|--:|--:|--:|---|", *summary]
    return "\n\n".join(filter(None, [_run_text(results), table, _legend(table), *failures, "\n".join(summary)]))


def sizing_section(results: Results) -> str:
    """Odradek's highest rates, and the CPU that they took."""
    lines = [
        "| Operation | Cores at a low rate | Highest rate, per s (limit) | Cores at that rate | Busiest thread, % of a core |",
        "|---|--:|--:|--:|--:|",
    ]
    for load in LOADS:
        measurement = _measurement(results, ODRADEK_NAME, load)
        cost, capacity = _cost(measurement), _capacity(load, measurement)
        if cost is None:
            continue
        cells = [load.operation, f"{cost.cpu_us * load.rate / 1e6:.2f} at {load.rate:,g} per s{_marks(cost.doubts)}"]
        if capacity is None or capacity.step is None:
            cells += [NOTHING] * 3
        else:
            cells += [str(_rate_figure(capacity)), f"{capacity.step.broker_cores:.2f}", f"{100 * capacity.step.busiest_thread_cores:.0f}"]
        lines.append(_line(cells))
    table = "\n".join(lines)
    return "\n\n".join(filter(None, [table, _legend(table)]))


def _measurement(results: Results, product: str, load: Load) -> Measurement:
    return results.measurements.get(product, {}).get(load.name, Measurement())


def _cost(measurement: Measurement) -> Cost | None:
    return cost_of(measurement.cost_steps, is_cleaner_behind=measurement.is_cleaner_behind) if measurement.cost_steps else None


def _capacity(load: Load, measurement: Measurement) -> Capacity | None:
    return capacity_of(load, measurement.cost_steps, measurement.search_steps) if measurement.search_steps else None


def _figures(load: Load, measurement: Measurement) -> list[Figure]:
    """The CPU time, the busiest thread's time and the highest rate."""
    cost, capacity = _cost(measurement), _capacity(load, measurement)
    if cost is None:
        return [Figure()] * 3
    is_overloaded = capacity is not None and (capacity.step is None or capacity.step.rate < load.rate)
    overload = {Doubt.OVERLOADED} if is_overloaded else set()
    times = [Figure(figure_text(time_us), time_us, cost.doubts | overload) for time_us in (cost.cpu_us, cost.busiest_thread_us)]
    rate = Figure() if capacity is None else _rate_figure(capacity)
    return [*times, replace(rate, doubts=rate.doubts | overload)]


def _rate_figure(capacity: Capacity) -> Figure:
    if capacity.step is None:
        return Figure(f"none ({capacity.limit})", None, capacity.doubts)
    # The search is no more precise than two digits.
    text = f"{float(f'{capacity.step.rate:.2g}'):,.0f} ({capacity.limit})"
    if capacity.is_lower_bound:
        return Figure(f"≥ {text}", None, capacity.doubts)
    return Figure(text, capacity.step.rate, capacity.doubts)


def _run_text(results: Results) -> str:
    versions = ", ".join(f"{name} {results.versions[name]}" for name in ("Python", KAFKA_NAME, "Java") if name in results.versions)
    text = f"One run on {results.date} at commit {results.commit}: {results.machine}; {versions}."
    if KAFKA_NAME in results.warm_up_s:
        text += f" Kafka's warm-ups took {results.warm_up_s[KAFKA_NAME]:.0f} s in all."
    return f"{text} Each pair is Odradek / Apache Kafka."


def _marks(doubts: Collection[Doubt]) -> str:
    return "".join(mark for doubt, mark in MARK_BY_DOUBT.items() if doubt in doubts)


def _legend(table: str) -> str:
    return " ".join(f"{mark} {doubt}." for doubt, mark in MARK_BY_DOUBT.items() if mark in table)


def _line(cells: Sequence[str]) -> str:
    return f"| {' | '.join(cells)} |"
