"""Whole clusters through crashes, power cuts, cut links and sick disks.

More of them: `python -m tests.simulator.simulate --scenario cluster`, or `cluster-coordinators` for transactions and groups.
"Tests and the simulator" in ARCHITECTURE.md explains how to read the trace of a failing one.
"""

from __future__ import annotations

import gc
from collections import Counter

import pytest

from odradek.config.broker.log_settings import LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS
from tests.simulator.cluster_faults import CLOCK_JUMPS_MS
from tests.simulator.simulate import SCENARIOS

SECONDS = 12
# Three nodes with controllers of their own and five; then moments of three, and of three that are without a majority at times.
FIRST_SEEDS = {"cluster": (18,), "cluster-moments": (49,), "cluster-coordinators": (24,)}
SEEDS_PER_TEST = 2
# What the simulations of one test have to have done, or they show nothing.
DONE = {
    "cluster": {"acknowledged": 300},
    "cluster-moments": {"moments": 24, "acknowledged": 300},
    "cluster-coordinators": {"transactions committed": 15, "transactions aborted": 2, "copies": 15},
}
FAULTS = ("process crash", "power cut", "crash in an operation", "isolation", "silence", "one-way link")


@pytest.mark.parametrize(("scenario", "first"), [(scenario, first) for scenario, seeds in FIRST_SEEDS.items() for first in seeds])
def test_cluster_keeps_its_promises_for_any_seed(scenario: str, first: int) -> None:
    counts: Counter[str] = Counter()
    for seed in range(first, first + SEEDS_PER_TEST):
        outcome = SCENARIOS[scenario](seed, SECONDS, 400)
        assert outcome.failure is None, outcome.scenario()
        counts.update(outcome.counts)
    gc.collect()
    assert {what: number for what, number in DONE[scenario].items() if counts[what] < number} == {}, "the seeds were too unkind"
    assert sum(counts[kind] for kind in FAULTS) >= SEEDS_PER_TEST, "the seeds were too kind"


def test_clock_never_jumps_so_far_back_that_records_seem_to_come_from_the_future() -> None:
    """A node whose clock is more than an hour behind refuses the records of everybody else with INVALID_TIMESTAMP, and so does Kafka's."""
    assert -min(CLOCK_JUMPS_MS) < LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS.default


def test_same_seed_gives_the_same_trace() -> None:
    first, second = (SCENARIOS["cluster"](0, 3, 1) for _ in range(2))

    assert first.digest == second.digest


@pytest.mark.slow
@pytest.mark.parametrize("seed", [2, 3])
def test_cluster_keeps_its_guarantees_while_disks_stall(seed):
    outcome = SCENARIOS["disks"](seed, SECONDS, 400)
    assert outcome.failure is None, outcome.scenario()
    assert outcome.counts["stalled disk"] > 0
