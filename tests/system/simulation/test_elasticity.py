"""A cluster grows from three to five nodes and shrinks again under transactional load, with a crash in every stage.

`python -m tests.simulator.elasticity.sweep` runs all crash points.
"""

import gc

import pytest

from odradek.controller.partition_change import PartitionChange
from tests.simulator.elasticity.crash_points import ROUNDS, SEEDS_PER_SWEEP, crash_point, is_automatic_seed, stages
from tests.simulator.elasticity.simulation import simulate_elasticity


@pytest.mark.parametrize("is_automatic", [False, True])
def test_a_sweep_has_every_crash_point(is_automatic):
    seeds = [seed for seed in range(7, 7 + SEEDS_PER_SWEEP) if is_automatic_seed(seed) == is_automatic]
    for stage, points in stages(is_automatic=is_automatic).items():
        assert {crash_point(seed, stage, round_index) for seed in seeds for round_index in range(ROUNDS)} == set(points)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [4, 7, 10, 13, 16, 19])
def test_nothing_is_lost_or_duplicated(seed):
    outcome = simulate_elasticity(seed)
    gc.collect()

    assert outcome.failure is None, outcome.scenario()
    assert outcome.counts["automatic moves" if is_automatic_seed(seed) else "operations"]
    assert outcome.counts["crashes"] >= 6


@pytest.mark.slow
def test_checkers_notice_a_move_that_completes_before_its_target_has_caught_up(monkeypatch):
    complete = PartitionChange._complete_move

    def complete_early(change):
        change.target_isr = (*change.target_isr, *(one for one in change.target_adding if one not in change.target_isr))
        complete(change)

    monkeypatch.setattr(PartitionChange, "_complete_move", complete_early)
    failure = next(filter(None, (simulate_elasticity(seed).failure for seed in (2, 4, 6))), None)
    gc.collect()

    # The metadata looks correct with this bug. Which checker notices first depends on whose records are lost.
    assert failure is not None
    assert not failure.startswith(("elasticity", "whole again", "comes to rest"))
