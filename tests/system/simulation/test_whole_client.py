"""Programs with `odradek.client` through crashes, cut links and lost connections, each on virtual time.

More of them: `python -m tests.simulator.simulate --scenario client`. That they would show a fault is what `planted_client_bugs` is for.
"""

from __future__ import annotations

import gc
from collections import Counter

from tests.simulator.client_simulation import simulate_application, simulate_client
from tests.simulator.cluster_simulation import plan_of

SECONDS = 4
# A group that reads, and one that copies in transactions.
SEEDS = (140, 137)
APPLICATION_SEED = 1
DONE = {"acknowledged": 80, "read": 300, "copies": 5, "offsets committed": 10}


def test_clients_keep_their_promises_for_any_seed() -> None:
    counts: Counter[str] = Counter()
    for seed in SEEDS:
        outcome = simulate_client(seed, plan_of(seed, SECONDS))
        assert outcome.failure is None, outcome.scenario()
        counts.update(outcome.counts)
    gc.collect()

    assert {what: number for what, number in DONE.items() if counts[what] < number} == {}, "the seeds were too unkind"


def test_guarantees_hold_for_applications_that_misbehave() -> None:
    """More seeds: `--scenario application`."""
    outcome = simulate_application(APPLICATION_SEED, plan_of(APPLICATION_SEED, SECONDS))

    assert outcome.failure is None, outcome.scenario()
    assert outcome.counts["asyncio applications"] > 0
    assert outcome.counts["blocking applications"] > 0


def test_new_partition_is_not_reported_as_missing_because_its_leader_is_isolated() -> None:
    seed = 81003008
    outcome = simulate_application(seed, plan_of(seed, 20))

    assert outcome.failure is None, outcome.scenario()
