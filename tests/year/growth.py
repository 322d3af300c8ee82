"""Decides which figures of a run keep growing. This module is pure.

Caches fill, pools start threads, and other programs slow the machine down, so a figure's first and last value prove nothing. A series is
divided into thirds instead, and each third has one *level*, its mean. A figure keeps growing if its last level exceeds the first by more
than its allowance, and the second by more than half of that. With an allowance of 10, the levels 100, 110, 120 are a leak.
The levels 100, 130, 131 are a warm-up.

A busy machine adds CPU time and never removes any, so the level of a CPU time is one of its lowest values. Two corrections cover a machine
that stays busy. A sample has the CPU time of a fixed loop, and for each operation the idle work that its processes did while it waited.
If those have risen, the earlier levels are raised to match.
"""

from dataclasses import dataclass
from statistics import mean

KIB = 1 << 10
MIB = 1 << 20
IDLE = "idle"
REFERENCE = ("reference", "loop")


@dataclass(frozen=True)
class Rule:
    """The allowance is `ratio` of the first level plus `amount`."""

    ratio: float
    amount: float
    unit: str = ""
    unit_size: float = 1
    is_cpu_time: bool = False
    # A restart resets such a figure, so only the weeks after the last restart count.
    ends_with_process: bool = False
    samples_min: int = 9


RULES = {
    "memory": Rule(0.04, 4 * MIB, "MiB", MIB, ends_with_process=True),
    "threads": Rule(0, 6, ends_with_process=True),
    "descriptors": Rule(0.05, 8, ends_with_process=True),
    "metric series": Rule(0.05, 20, ends_with_process=True),
    "disk": Rule(0.25, 64 * KIB, "KiB", KIB),
    "files": Rule(0.1, 20),
    "count": Rule(0.1, 5),
    "operation": Rule(0.5, 0.004, "CPU ms", 0.001, is_cpu_time=True),
    "start": Rule(0.5, 0.2, "CPU ms", 0.001, is_cpu_time=True, samples_min=3),
}


@dataclass(frozen=True)
class Trend:
    kind: str
    name: str
    levels: tuple[float, float, float]
    is_growing: bool

    def __str__(self):
        rule = RULES[self.kind]
        levels = " -> ".join(f"{level / rule.unit_size:.1f}" for level in self.levels)
        return f"{self.kind} of {self.name}: {levels} {rule.unit}".rstrip()


def trends(samples, steady_count):
    """Return the trend of each figure that has enough samples.

    A sample maps (kind, name) to a value. No process was restarted during the last `steady_count` samples.
    """
    found = []
    for figure in sorted({figure for sample in samples for figure in sample if figure[0] in RULES}):
        rule = RULES[figure[0]]
        series = samples[len(samples) - steady_count :] if rule.ends_with_process else samples
        # A missing CPU time was not measured. Anything else that is missing, such as a topic's files, did not exist.
        if rule.is_cpu_time:
            series = [sample for sample in series if figure in sample]
        if len(series) >= rule.samples_min:
            found.append(_trend(figure, rule, series))
    return found


def _trend(figure, rule, series):
    size = len(series) // 3
    thirds = series[:size], series[size:-size], series[-size:]
    level_of = _low_level if rule.is_cpu_time else mean
    levels = tuple(level_of([sample.get(figure, 0) for sample in third]) for third in thirds)
    first, second, last = levels
    if rule.is_cpu_time:
        first, second = (_under_load_of(thirds[2], third, figure) for third in thirds[:2])
    allowance = first * rule.ratio + rule.amount
    return Trend(*figure, levels, last - first > allowance and last - second > allowance / 2)


def _under_load_of(later, earlier, figure):
    """The level that the earlier samples would have had on the machine as it was later."""

    def level(samples, key):
        return _low_level([sample.get(key, 0) for sample in samples])

    slowdown = level(later, REFERENCE) / level(earlier, REFERENCE)
    more_idle_s = level(later, (IDLE, figure[1])) - level(earlier, (IDLE, figure[1]))
    return level(earlier, figure) * max(slowdown, 1) + max(more_idle_s, 0)


def _low_level(values):
    return sorted(values)[len(values) // 8]
