"""A streams application under faults, on virtual time. More seeds: `python -m tests.simulator.simulate --scenario streams`."""

import pytest

from tests.simulator.cluster_simulation import plan_of
from tests.simulator.streams_simulation import simulate_streams

SECONDS = 8


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 1, 4, 6])
def test_the_output_is_that_of_an_undisturbed_run(seed):
    outcome = simulate_streams(seed, plan_of(seed, SECONDS))

    assert outcome.failure is None, outcome.scenario()
    assert outcome.counts["words"] > 50
    assert outcome.counts.get("kills", 0) + outcome.counts.get("cuts", 0) > 0


@pytest.mark.slow
@pytest.mark.parametrize("seed", [2, 11])
def test_no_count_is_too_low_without_transactions(seed):
    outcome = simulate_streams(seed, plan_of(seed, 15), given={"processing.guarantee": "at_least_once"})

    assert outcome.failure is None, outcome.scenario()
