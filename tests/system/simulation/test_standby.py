"""A standby keeps its guarantees under faults. More seeds: `python -m tests.simulator.simulate --scenario standby --seconds 4`."""

import pytest

from tests.sampling import random_seed
from tests.simulator.standby.incidents import Incident
from tests.simulator.standby.simulation import StandbyPlan, Switch, drawn_plan, simulate_standby
from tests.system.simulation.planted_standby_bugs import BROKEN_BY

PLANTED_SEEDS_MAX = 12
FORMERLY_FAILING_SEEDS = (
    # One remote read took a whole response, so the standby never caught up with a tiered primary.
    581230199,
    # A rejoin saved the records of an earlier history from a remote segment, instead of the log's.
    581230337,
    # A broker with outdated metadata repeated its report after a rejoin, which halted the standby again.
    904417055,
)


@pytest.mark.parametrize("switch", list(Switch))
def test_promoted_standby_is_consistent_and_its_primary_rejoins(switch):
    outcome = simulate_standby(1, StandbyPlan(switches=(switch,)))

    assert outcome.failure is None, outcome.scenario()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("event", "plan"),
    [
        (Incident.FULL_DISK.value, StandbyPlan(incidents=(Incident.FULL_DISK,))),
        (Incident.OFFLINE_PARTITION.value, StandbyPlan(sizes=(3, 1), incidents=(Incident.OFFLINE_PARTITION,))),
        (Incident.ROTATION.value, StandbyPlan(is_secured=True, incidents=(Incident.ROTATION,))),
        ("second standbys that followed", StandbyPlan(is_secured=True, has_second_standby=True)),
        ("reports of two primaries", StandbyPlan(switches=(Switch.PLANNED,), restored_era=1)),
        ("repeated failbacks", StandbyPlan(switches=(Switch.PLANNED, Switch.OUTAGE, Switch.SEPARATION, Switch.PLANNED))),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_scenario_reaches_each_event(event, plan):
    outcome = simulate_standby(1, plan)

    assert outcome.failure is None, outcome.scenario()
    assert outcome.counts[event] == 1


@pytest.mark.parametrize("number", range(2))
def test_standby_keeps_its_guarantees_for_any_seed(number):
    outcome = simulate_standby(random_seed() + number)

    assert outcome.failure is None, outcome.scenario()


@pytest.mark.slow
@pytest.mark.parametrize("seed", FORMERLY_FAILING_SEEDS)
def test_formerly_failing_seed_passes(seed):
    outcome = simulate_standby(seed, drawn_plan(seed, seconds=4))

    assert outcome.failure is None, outcome.scenario()


@pytest.mark.slow
@pytest.mark.parametrize("plant", BROKEN_BY, ids=lambda plant: plant.__name__)
def test_each_checker_finds_its_planted_bug(plant):
    guarantee, plan = BROKEN_BY[plant]
    failures = []
    for seed in range(PLANTED_SEEDS_MAX):
        with plant():
            failures.append(simulate_standby(seed, plan).failure or "")
        if failures[-1].startswith(guarantee):
            break

    assert failures[-1].startswith(guarantee), failures
    assert simulate_standby(len(failures) - 1, plan).failure is None
