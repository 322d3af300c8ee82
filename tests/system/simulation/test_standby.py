"""A standby keeps its guarantees under faults. More seeds: `python -m tests.simulator.simulate --scenario standby --seconds 10`."""

import pytest

from tests.simulator.standby.simulation import StandbyPlan, Switch, simulate_standby


@pytest.mark.parametrize("switch", list(Switch))
def test_promoted_standby_is_consistent_and_its_primary_rejoins(switch):
    outcome = simulate_standby(1, StandbyPlan(seconds=4, switches=(switch,)))

    assert outcome.failure is None, outcome.scenario()
