"""A backup keeps its guarantees under faults. More seeds: `make backup-simulation`."""

import pytest

from tests.sampling import random_seed
from tests.simulator.backup.simulation import BackupPlan, simulate_backup
from tests.system.simulation.planted_backup_bugs import BROKEN_BY

SEEDS_MAX = 12


@pytest.mark.parametrize("number", range(3))
def test_backup_keeps_its_guarantees_for_any_seed(number):
    outcome = simulate_backup(random_seed() + number)

    assert outcome.failure is None, outcome.scenario()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("event", "plan"),
    [
        ("former writers that resumed", BackupPlan(services_count=2, fault_kinds=("stalls",))),
        ("expired leases", BackupPlan(fault_kinds=("kills",))),
        ("losses of committed records", BackupPlan(seconds=2, losses_count=1)),
        ("unclean elections", BackupPlan(seconds=2, size=3, losses_count=1)),
        ("restored clusters with an open transaction", BackupPlan(seconds=2, restored_size=3)),
        ("reused objects", BackupPlan(seconds=2, is_tiered=True)),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_scenario_reaches_each_event(event, plan):
    for seed in range(SEEDS_MAX):
        outcome = simulate_backup(seed, plan)
        assert outcome.failure is None, outcome.scenario()
        if outcome.counts.get(event):
            break

    assert outcome.counts.get(event)


@pytest.mark.slow
@pytest.mark.parametrize("plant", BROKEN_BY, ids=lambda plant: plant.__name__)
def test_each_checker_finds_its_planted_bug(plant):
    guarantee, plan = BROKEN_BY[plant]
    failures = []
    for seed in range(SEEDS_MAX):
        with plant():
            failures.append(simulate_backup(seed, plan).failure or "")
        if failures[-1].startswith(guarantee):
            break

    assert failures[-1].startswith(guarantee), failures
    assert simulate_backup(len(failures) - 1, plan).failure is None
