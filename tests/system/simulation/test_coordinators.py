"""Scenarios of transactions and groups, with crashes and power cuts.

More of them: `make simulate SCENARIO=coordinators`.
"Tests and the simulator" in ARCHITECTURE.md explains how to read the trace of a failing one.
"""

from __future__ import annotations

import gc
from collections import Counter

import pytest

from tests.simulator.coordinator_simulation import CoordinatedPlan, simulate_coordinators

SEEDS_COUNT = 8
SEEDS_PER_TEST = 4
# Less than half of what `make simulate` gives a seed.
SECONDS = 6
# What the scenarios of one test have to have counted, or they show nothing.
COUNTS_MIN = {
    "transactions committed": 25,
    "transactions aborted": 5,
    "producers fenced": 5,
    "copies": 15,
    "offsets committed": 15,
    "members lost": 2,
    "partitions added": 2,
}


@pytest.mark.parametrize("first", range(0, SEEDS_COUNT, SEEDS_PER_TEST))
def test_coordinators_keep_their_promises_for_any_seed(first: int) -> None:
    reported: Counter[str] = Counter()
    for seed in range(first, first + SEEDS_PER_TEST):
        outcome = simulate_coordinators(seed, CoordinatedPlan(seconds=SECONDS))
        assert outcome.failure is None, outcome.scenario()
        reported.update(outcome.counts)
    gc.collect()
    assert {what: number for what, number in COUNTS_MIN.items() if reported[what] < number} == {}, (
        "the seeds were too kind to show anything"
    )
    assert sum(reported[kind] for kind in ("process crash", "power cut", "crash in an operation")) >= SEEDS_PER_TEST // 2


def test_same_seed_gives_the_same_trace() -> None:
    first, second = (simulate_coordinators(3, CoordinatedPlan(seconds=3)) for _ in range(2))

    assert first.digest == second.digest
