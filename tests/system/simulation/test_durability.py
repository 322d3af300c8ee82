"""Clusters keep their acknowledged records through lost disks, reassignments, unclean elections and operator errors.

For more seeds, run `python -m tests.simulator.simulate --scenario durability`.
"""

from __future__ import annotations

import gc
from collections import Counter

import pytest

from tests.simulator.durability.simulation import simulate_compaction, simulate_durability

SECONDS = 20
SAMPLE = (11, 13, 20, 39)
# What the sample must have done, or it shows nothing.
REQUIRED = ("acknowledged", "wiped disk", "failed disk", "blackout", "start with different settings", "verifications")


def test_sample_of_seeds_loses_nothing() -> None:
    counts: Counter[str] = Counter()
    for seed in SAMPLE:
        outcome = simulate_durability(seed, SECONDS)
        assert outcome.failure is None, outcome.scenario()
        counts.update(outcome.counts)
    gc.collect()

    assert [what for what in REQUIRED if not counts[what]] == []


@pytest.mark.parametrize("seed", [1, 3, 4, 16])
def test_replicas_stay_equal_through_long_outages_and_slow_moves(seed: int) -> None:
    outcome = simulate_compaction(seed, 8)
    gc.collect()

    assert outcome.failure is None, outcome.scenario()
    assert outcome.counts["acknowledged"] > 0


def test_same_seed_gives_the_same_trace() -> None:
    first, second = (simulate_durability(SAMPLE[0], 5, lines_max=1) for _ in range(2))

    assert first.digest == second.digest
