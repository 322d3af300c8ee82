"""Measurements during which the host of a virtual machine took its processors away are made again.

Only what the host took decides, never the outcome, and the rule is the same for every broker: of the attempts the least disturbed counts.
"""

from __future__ import annotations

import sys
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Generic, TypeVar, final

from benchmarks.brokers import processes
from benchmarks.report.comparison import Metric, RowResult

# Among the figures of a run: the share of the time, in percent.
STOLEN: Final = "stolen"
STOLEN_PERCENT_MAX: Final = 1.5
# Where the slowest hundredth counts: a hundredth of the time that the host takes would be all of it.
STOLEN_OF_TAIL_PERCENT_MAX: Final = 0.3
# Beyond these even the best attempt says more of the host than of a broker.
SPOILING_PERCENT: Final = 5.0
SPOILING_OF_TAIL_PERCENT: Final = 1.0
ATTEMPTS_MAX: Final = 3
# What takes longer meets good and bad moments anyway.
REPEATED_SECONDS_MAX: Final = 60.0
# Of one call: on a host that is never quiet the benchmark comes to its end too.
ALL_REPEATED_SECONDS_MAX: Final = 900.0
TELLING_INTERVAL_S: Final = 60.0

Outcome = TypeVar("Outcome")


@dataclass(frozen=True, slots=True)
class Part(Generic[Outcome]):
    """A part of a measurement: how long it took, and how much of that the host has taken."""

    outcome: Outcome
    elapsed_s: float
    stolen_s: float


def stolen_percent(parts: Iterable[Part[Outcome]]) -> float:
    """Of all of them together."""
    parts = list(parts)
    elapsed_s = sum(part.elapsed_s for part in parts)
    return 100 * sum(part.stolen_s for part in parts) / elapsed_s if elapsed_s > 0 else 0.0


def quiet_parts(
    measure: Callable[[int], Outcome],
    count: int,
    *,
    is_of_tail: bool,
    attempts_max: int = ATTEMPTS_MAX,
    may_repeat: Callable[[Part[Outcome]], bool] = lambda _: True,
    stolen_s: Callable[[], float] = processes.stolen_s,
    now_s: Callable[[], float] = time.monotonic,
) -> list[Part[Outcome]]:
    """`measure` of each number below `count`. A disturbed part is made again behind the others, until all have had `attempts_max` on
    an average: a host that is never quiet for a minute is so for many seconds. `may_repeat` is asked before, and can forbid it.
    """
    stolen_percent_max = STOLEN_OF_TAIL_PERCENT_MAX if is_of_tail else STOLEN_PERCENT_MAX
    best: dict[int, Part[Outcome]] = {}
    due = deque(range(count))
    attempts_left = attempts_max * count
    told_s = now_s()
    while due:
        number = due.popleft()
        began_s, stolen_before_s = now_s(), stolen_s()
        outcome = measure(number)
        part = Part(outcome, now_s() - began_s, stolen_s() - stolen_before_s)
        attempts_left -= 1
        best[number] = min(best.get(number, part), part, key=lambda attempt: stolen_percent([attempt]))
        if stolen_percent([part]) > stolen_percent_max and len(due) < attempts_left and may_repeat(part):
            due.append(number)
        if due and count > 1 and now_s() - told_s >= TELLING_INTERVAL_S:
            told_s = now_s()
            _tell(count, len(due), attempts_left, part.elapsed_s)
    return list(best.values())


def _tell(count: int, due_count: int, attempts_left: int, part_s: float) -> None:
    minutes = f"{due_count * part_s / 60:.0f} to {attempts_left * part_s / 60:.0f}"
    print(f"{count - due_count} of {count} parts are done; {minutes} minutes more, as the host allows", file=sys.stderr, flush=True)


def has_tail(metrics: Iterable[Metric]) -> bool:
    """Whether a p99 has a floor."""
    return any(metric.floor is not None and metric.name.endswith("p99") for metric in metrics)


def most_stolen(row: RowResult) -> float:
    """The share of the time that the most disturbed measurement of `row` has lost, of whichever broker."""
    return max((run.get(STOLEN, 0.0) for runs in row.figures.values() for run in runs), default=0.0)


def is_spoilt(row: RowResult) -> bool:
    return most_stolen(row) > (SPOILING_OF_TAIL_PERCENT if has_tail(row.metrics) else SPOILING_PERCENT)


@final
class Undisturbed:
    """The measurements of one call. `stolen_s` is `brokers.processes.stolen_s`."""

    def __init__(self, stolen_s: Callable[[], float], now_s: Callable[[], float] = time.monotonic) -> None:
        self._stolen_s = stolen_s
        self._now_s = now_s
        self._repeated_s = 0.0

    def measured(
        self, prepare: Callable[[], None], measure: Callable[[], Mapping[str, float]], *, may_repeat: bool, is_of_tail: bool = False
    ) -> dict[str, float]:
        """The figures of `measure`, with what was stolen meanwhile; `prepare` comes before each attempt.

        What says itself how much was stolen has repeated its own parts (`quiet_parts`).
        """

        def prepared_for_another(whole: Part[Mapping[str, float]]) -> bool:
            has_time = whole.elapsed_s <= REPEATED_SECONDS_MAX and self._repeated_s + whole.elapsed_s <= ALL_REPEATED_SECONDS_MAX
            if STOLEN in whole.outcome or not may_repeat or not has_time:
                return False
            self._repeated_s += whole.elapsed_s
            print(f"the host took {stolen_percent([whole]):.1f} % of the time: once more", file=sys.stderr, flush=True)
            prepare()
            return True

        prepare()
        (best,) = quiet_parts(
            lambda _: measure(), 1, is_of_tail=is_of_tail, may_repeat=prepared_for_another, stolen_s=self._stolen_s, now_s=self._now_s
        )
        return {STOLEN: stolen_percent([best]), **best.outcome}
