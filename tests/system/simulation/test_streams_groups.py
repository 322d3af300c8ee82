"""A streams group keeps its guarantees under faults. More seeds: `python -m tests.simulator.simulate --scenario streams-group`."""

import pytest

from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.streams_group_history import NO_OFFSET, Ownership, StreamsGroupHistory
from tests.simulator.streams_group_simulation import simulate_streams_group
from tests.system.simulation.planted import SECONDS_MAX, assert_found


@pytest.mark.parametrize("seed", [0, 2])
def test_streams_group_keeps_its_guarantees(seed):
    outcome = simulate_streams_group(seed)

    assert outcome.failure is None, outcome.scenario()
    assert min(outcome.counts[name] for name in ("commits", "task handovers")) > 0, outcome.counts


@pytest.mark.slow
@pytest.mark.timeout(SECONDS_MAX + 30)
def test_simulator_finds_a_planted_bug():
    assert_found("tasks_are_assigned_before_they_are_revoked", 16)


def test_checker_finds_a_lost_and_a_rejected_offset():
    history = StreamsGroupHistory()
    owner = Ownership("0_0", "a", 1, NO_OFFSET, history.tick(), history.tick())
    history.on_accepted(owner, history.start_commit("0_0"))
    history.on_rejected("0_0", rejected := history.start_commit("0_0"))

    with pytest.raises(BrokenPromise, match="committed offsets are kept"):
        history.check_offset("0_0", NO_OFFSET, history.tick())
    with pytest.raises(BrokenPromise, match="only accepted offsets"):
        history.check_offset("0_0", rejected, history.tick())
