"""One round of `make fleets`, with its first two faults, and the plans that the search relies on."""

import confluent_kafka
import pytest

from tests.sampling import random_seed
from tests.system.conformance.clients import toolchain
from tests.system.integration.fleets.__main__ import THIS_ODRADEK, run_round
from tests.system.integration.fleets.plan import ROUND_SIZE, UNLIMITED, FleetPlan, Start, Stop


@pytest.mark.timeout(900)
def test_groups_of_third_party_clients_recover_and_lose_no_job_when_their_coordinator_stalls_and_dies(tmp_path):
    if reason := toolchain.missing_java_tools() or toolchain.missing_franz_go():
        pytest.skip(reason)
    if not hasattr(confluent_kafka, "ShareConsumer"):
        pytest.skip("this confluent-kafka has no share consumer")
    first = random_seed() * ROUND_SIZE

    failures = run_round(range(first, first + ROUND_SIZE), tmp_path, THIS_ODRADEK, faults_count=2)

    assert failures == [], f"make fleets SEED={first} COUNT={ROUND_SIZE}"


def test_plans_repeat_and_leave_a_lasting_member_after_each_episode():
    for seed in range(20 * ROUND_SIZE):
        plan = FleetPlan(seed)
        assert plan.episodes == FleetPlan(seed).episodes
        running = {start.member: start for start in plan.first_members}
        for episode in plan.episodes:
            for _, step in episode:
                if isinstance(step, Start):
                    running[step.member] = step
                elif isinstance(step, Stop):
                    del running[step.member]
            assert {start.records_max for start in running.values()} == {UNLIMITED}, seed
