"""How much a follower, such as a standby or a backup, raises the p99 of a primary's writes.

A machine's p99 drifts by more than that effect. So each round with the follower is compared with an adjacent one without it, and the order
alternates. The figure is the median of these ratios, with its 95% confidence interval. The rounds continue until that interval is narrow,
whatever the ratio is, or until the time is over.
"""

from __future__ import annotations

import math
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from benchmarks.brokers.candidates import Broker
from benchmarks.load.generator import LoadPlan, run_load
from benchmarks.load.request_frames import produce_error_positions, produce_frames, single_record_batch
from benchmarks.topics import create_topic

TOPIC: Final = "timed"
ROW_S_DEFAULT: Final = 300.0
# With fewer, even the lowest and the highest ratio are no 95% interval.
PAIRS_MIN: Final = 6
# The upper end of an interval that resolves 10%, divided by its lower end.
RESOLVED_SPREAD_MAX: Final = 1.10
TAIL_PROBABILITY: Final = 0.025


@dataclass(frozen=True, slots=True, kw_only=True)
class Rounds:
    round_s: float
    row_s_max: float = ROW_S_DEFAULT
    writes_per_s: int = 1_000


QUICK_ROUNDS: Final = Rounds(round_s=1.0, row_s_max=0, writes_per_s=100)


class Setup(NamedTuple):
    """With `is_control`, the follower runs at idle priority."""

    title: str
    nodes: int
    is_synced: bool = False
    is_control: bool = False

    @property
    def settings(self) -> list[str]:
        """A sync takes longer, and varies more, than anything that a follower adds."""
        return [] if self.is_synced else ["write.caching=true"]


SETUPS: Final = (
    Setup("one node", 1),
    Setup("three nodes", 3),
    Setup("three nodes, follower at idle priority", 3, is_control=True),
    Setup("three nodes that sync", 3, is_synced=True),
)


class Round(NamedTuple):
    p99_ms: float
    cpu_s_per_write: float


class Pair(NamedTuple):
    alone: Round
    followed: Round


def latency_table(cells_of: Callable[[Setup], str]) -> Iterator[str]:
    yield "| primary | alone, ms | followed, ms | ratio | 95% interval | pairs | primary's CPU per write, ratio |"
    yield "|---|--:|--:|--:|--:|--:|--:|"
    for setup in SETUPS:
        yield f"| {setup.title} | {cells_of(setup)} |"


def compared_latency(broker: Broker, nodes: int, rounds: Rounds, hold: Callable[[bool], None]) -> str:
    """The cells of a row. `hold` cuts the follower off, or lets it catch up."""
    broker.replicas = range(1, nodes + 1)
    create_topic(broker, TOPIC, 1)
    plan = LoadPlan(
        frames=produce_frames(TOPIC, 1, single_record_batch(1_024)),
        connections=10,
        in_flight=1,
        measured_s=rounds.round_s,
        warm_s=0.3,
        rate=rounds.writes_per_s,
        checked_positions=produce_error_positions(TOPIC),
    )

    def measure(is_held: bool) -> Round:
        hold(is_held)
        started_cpu_s = broker.cpu_s()
        outcome = run_load(broker, plan)
        return Round(outcome.latencies.percentile_ns(99) / 1e6, (broker.cpu_s() - started_cpu_s) / outcome.responses_total)

    pairs: list[Pair] = []
    end_s = time.monotonic() + rounds.row_s_max
    while not pairs or (time.monotonic() < end_s and not is_resolved(_ratios(pairs))):
        order = (False, True) if len(pairs) % 2 == 0 else (True, False)
        by_hold = {is_held: measure(is_held) for is_held in order}
        pairs.append(Pair(alone=by_hold[True], followed=by_hold[False]))
    return _cells(pairs)


def median_interval(ratios: Sequence[float]) -> tuple[float, float]:
    """The sign test's interval, which assumes no distribution.

    >>> median_interval(range(1, 21))
    (6, 15)
    """
    ordered, count = sorted(ratios), len(ratios)
    skipped = 0
    while sum(math.comb(count, below) for below in range(skipped + 2)) / 2**count <= TAIL_PROBABILITY:
        skipped += 1
    return ordered[skipped], ordered[-1 - skipped]


def is_resolved(ratios: Sequence[float]) -> bool:
    low, high = median_interval(ratios)
    return len(ratios) >= PAIRS_MIN and high / low <= RESOLVED_SPREAD_MAX


def _ratios(pairs: Sequence[Pair]) -> list[float]:
    return [pair.followed.p99_ms / pair.alone.p99_ms for pair in pairs]


def _cells(pairs: Sequence[Pair]) -> str:
    ratios = _ratios(pairs)
    low, high = median_interval(ratios)
    interval = f"{low:.2f} to {high:.2f}" if len(pairs) >= PAIRS_MIN else "too few pairs"
    alone_ms = statistics.median(pair.alone.p99_ms for pair in pairs)
    followed_ms = statistics.median(pair.followed.p99_ms for pair in pairs)
    alone_cpu_s = statistics.fmean(pair.alone.cpu_s_per_write for pair in pairs)
    cpu_ratio = statistics.fmean(pair.followed.cpu_s_per_write for pair in pairs) / alone_cpu_s
    return f"{alone_ms:.2f} | {followed_ms:.2f} | {statistics.median(ratios):.2f} | {interval} | {len(pairs)} | {cpu_ratio:.2f}"
