"""A load with a pace is timed in parts, and its figures are those of all their requests together."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from benchmarks.brokers.session import Effort
from benchmarks.latency_histogram import LatencyHistogram, bucket_of
from benchmarks.load.generator import LoadOutcome
from benchmarks.rows.paced import PART_S, paced_figures, paced_parts, parts_in_turns


def part_with(count: int, latency_ms: int, broker_cpu_s: float | None) -> LoadOutcome:
    latency_ns = latency_ms * 1_000_000
    return LoadOutcome(
        responses=count,
        responses_total=count,
        measured_s=PART_S,
        response_bytes=0,
        response_bytes_min=0,
        response_bytes_max=0,
        broker_cpu_s=broker_cpu_s,
        own_cpu_s=0.0,
        latencies=LatencyHistogram([(bucket_of(latency_ns), count)], latency_ns),
        first_response=b"",
        last_response=b"",
    )


def test_one_slow_part_is_the_slowest_hundredth_of_all() -> None:
    figures = paced_figures([part_with(980, 1, 0.098), part_with(20, 9, 0.002)])

    assert figures == pytest.approx({"p50": 1, "p99": 9, "p999": 9, "CPU per request": 100}, rel=0.01)


def test_broker_on_another_machine_has_no_processor_time() -> None:
    assert "CPU per request" not in paced_figures([part_with(10, 1, None)])


def test_first_part_does_not_count() -> None:
    made: list[int] = []

    def measure(number: int) -> int:
        made.append(number)
        return len(made)

    parts = paced_parts(Effort(), measure, 3 * PART_S)

    assert len(parts) == 3
    assert min(parts) > 1
    assert made[0] not in made[1:]


def test_loads_take_turns_and_each_gets_its_own_parts() -> None:
    made: list[str] = []

    def load_named(name: str) -> Callable[[int], str]:
        def load(number: int) -> str:
            made.append(f"{name}{number}")
            return made[-1]

        return load

    parts = parts_in_turns(Effort(), [load_named("a"), load_named("b")], 2 * PART_S)

    assert made == ["a2", "b2", "a0", "b0", "a1", "b1"]
    assert parts == [["a0", "a1"], ["b0", "b1"]]
