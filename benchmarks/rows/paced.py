"""Latency measurements at a fixed request rate. They run in short parts, so that brokers can alternate and see the same host load."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeVar

from benchmarks.brokers.session import Effort
from benchmarks.latency_histogram import merged
from benchmarks.load.generator import LoadOutcome

# Long enough that a moment which the machine spends on others does not decide about the slowest hundredth.
PACED_S: Final = 20.0
PART_S: Final = 2.0
# Broker and topic are warm; the connections are new.
PART_WARM_S: Final = 0.25
# Enough that a pause of two seconds does not stop the requests that are due.
PACED_CONNECTIONS: Final = 10
PACED_IN_FLIGHT: Final = 200

Outcome = TypeVar("Outcome")


def paced_parts(effort: Effort, measure: Callable[[int], Outcome], total_s: float = PACED_S) -> list[Outcome]:
    """`parts_in_turns` of one load."""
    (parts,) = parts_in_turns(effort, [measure], total_s)
    return parts


def parts_in_turns(effort: Effort, loads: Sequence[Callable[[int], Outcome]], total_s: float) -> list[list[Outcome]]:
    """The parts of each load. A load takes `PART_S` and is given the number of its part; before the first it runs once and does not count.

    The first writes to a log open its files, and a follower of Apache Kafka that asks for a new topic before its leader has it waits a
    second (`replica.fetch.backoff.ms`), which would be all of the slowest hundredth.
    """
    count = max(1, round(effort.seconds(total_s) / PART_S))
    for load in loads:
        load(count)
    rounds = [[load(number) for load in loads] for number in range(count)]
    return [list(parts) for parts in zip(*rounds, strict=True)]


def paced_figures(outcomes: Sequence[LoadOutcome]) -> dict[str, float]:
    """Of all requests together: latencies from when each was due, in milliseconds, and microseconds of the broker for each."""
    latencies = merged([outcome.latencies for outcome in outcomes])
    figures = {name: latencies.percentile_ns(percent) / 1e6 for name, percent in (("p50", 50), ("p99", 99), ("p999", 99.9))}
    cpu_s = [outcome.broker_cpu_s for outcome in outcomes if outcome.broker_cpu_s is not None]
    if len(cpu_s) == len(outcomes):
        figures["CPU per request"] = sum(cpu_s) / latencies.total * 1e6
    return figures
