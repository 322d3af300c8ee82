"""A share group keeps its guarantees under faults. More seeds: `python -m tests.simulator.simulate --scenario share`."""

import pytest

from tests.simulator.share_simulation import simulate_share_group
from tests.system.simulation.planted import SECONDS_MAX, assert_found


@pytest.mark.parametrize("seed", [0, 2, 3])
def test_share_group_keeps_its_guarantees(seed):
    outcome = simulate_share_group(seed)

    assert outcome.failure is None, outcome.scenario()
    assert min(outcome.counts[name] for name in ("records", "redeliveries", "dead letters")) > 0, outcome.counts


@pytest.mark.slow
@pytest.mark.timeout(SECONDS_MAX + 30)
def test_simulator_finds_a_planted_bug():
    assert_found("new_share_leaders_ignore_stored_acknowledgements", 16)
