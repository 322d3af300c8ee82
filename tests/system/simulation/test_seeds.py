"""Many scenarios of produce, fetch, delete, restart and crash.

More of them: `make simulate`. "Tests and the simulator" in ARCHITECTURE.md explains how to read the trace of a failing one.
"""

from __future__ import annotations

import gc

import pytest

from tests.simulator.record_simulation import SimulationPlan, simulate

SEEDS_COUNT = 24
SEEDS_PER_TEST = 8
# A third of what `make simulate` gives a seed: there is a crash in most of them, and two restarts and a look at everything in each.
SECONDS = 6


@pytest.mark.slow
@pytest.mark.parametrize("first", range(0, SEEDS_COUNT, SEEDS_PER_TEST))
def test_node_keeps_its_promises_for_any_seed(first: int) -> None:
    crashes_count = 0
    for seed in range(first, first + SEEDS_PER_TEST):
        outcome = simulate(seed, SimulationPlan(seconds=SECONDS))
        assert outcome.failure is None, outcome.scenario()
        crashes_count += sum(outcome.counts.get(kind, 0) for kind in ("process crash", "power cut", "crash in an operation"))
    gc.collect()
    assert crashes_count >= SEEDS_PER_TEST // 2, "the seeds were too kind to show anything"
