"""Large groups get their target assignment, descriptions and offsets in steps, while the group keeps changing."""

import random

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID
from odradek.base.steps import complete
from odradek.coordinator.group.consumer import background_assignment, steps
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.protocol.messages.offset_fetch import OffsetFetchRequestGroup
from tests.coordinator.group.consumer.consumer_scenario import Consumer, ConsumerScenario

LARGE = steps.INLINE_PARTITIONS_MAX + 200


def target_sizes(scenario):
    return {member: sum(map(len, target.values())) for member, target in scenario.group.targets.items()}


def started(*names):
    scenario = ConsumerScenario({"orders": LARGE})
    members = [Consumer(scenario, name, instance_id=name) for name in names]
    for member in members:
        member.join()
    scenario.advance(1)
    assert (scenario.group.state_name, scenario.group.targets) == ("Assigning", {})
    return scenario, *members


def test_replacement_of_a_static_member_gets_its_target_and_a_member_that_left_gets_none():
    scenario, _, replaced, leaving = started("a", "b", "c")
    replaced.leave(for_a_while=True)
    Consumer(scenario, "b2", instance_id="b").join()
    leaving.leave()
    scenario.advance(100)

    assert (target_sizes(scenario), scenario.group.state_name) == ({"a": LARGE // 3, "b2": LARGE // 3}, "Assigning")


def test_deleted_group_is_not_recreated_by_its_assignment():
    scenario, member = started("a")
    member.leave()
    scenario.ask(lambda ticket: scenario.shard.delete_group(ticket, scenario.group_id))
    scenario.advance(100)

    assert scenario.shard.groups.get(scenario.group_id) is None


def test_members_get_an_error_when_the_assignment_does_not_fit_into_a_batch():
    scenario, member, *_ = started("a", "b", "c")
    scenario.records_max = 3
    scenario.advance(100)

    assert member.beat().error_code == ErrorCode.UNKNOWN_SERVER_ERROR


@pytest.mark.parametrize("seed", range(20))
def test_group_converges_after_changes_and_failovers_during_assignments(seed, monkeypatch):
    monkeypatch.setattr(steps, "INLINE_PARTITIONS_MAX", 0)
    monkeypatch.setattr(background_assignment, "STEPS_PER_ACTION", 10)
    rng, scenario, members, count = random.Random(seed), ConsumerScenario({"orders": 12, "other": 3}), {}, 12
    for number in range(80):
        instance, action = rng.choice("abcd"), rng.choice(["beat", "beat", "beat", "replace", "leave", "grow", "reload"])
        if instance in members and action in ("replace", "leave"):
            members.pop(instance).leave(for_a_while=action == "replace")
        if instance not in members and (action != "leave" or not members):
            members[instance] = Consumer(scenario, f"m{number}", ["orders", "other"][: 1 + (instance == "a")], instance_id=instance)
            members[instance].join()
        elif action == "beat":
            members[instance].beat()
        elif action == "grow":
            scenario.create_topic("orders", count := count + 1)
        elif action == "reload":
            scenario.reload()
        scenario.advance(rng.randrange(6))
    for member in list(members.values()) * 6:
        member.beat()
        scenario.advance(100)

    assert sorted(index for member in members.values() for index in member.holds.get("orders", ())) == list(range(count))
    assert scenario.group.state_name == "Stable"


def test_large_description_shows_the_group_at_the_time_of_the_request():
    scenario, member = started("a")
    scenario.advance(100)
    member.beat()
    ticket = scenario.ask(lambda ticket: scenario.shard.describe_consumer(ticket, scenario.group_id))
    member.leave()

    (described,) = complete(scenario.responses[ticket].steps).groups[0].members
    assert described.target_assignment.topic_partitions[0].partitions == list(range(LARGE))


def test_large_offset_fetch_shows_offsets_and_open_transactions_at_the_time_of_the_request():
    scenario, _ = started("a")

    def commit(index, offset, producer_id=-1):
        scenario.shard.offsets.replay(
            scenario.group_id, "orders", index, CommittedOffset(offset, -1, "", 0, -1, ZERO_UUID, offset), producer_id
        )

    for index in range(LARGE):
        commit(index, 1)
    commit(0, 2, producer_id=7)
    ((_, response),) = scenario.shard.fetch_offsets(
        1, OffsetFetchRequestGroup(scenario.group_id, topics=None), is_stable_required=True
    ).responses
    commit(1, 3)
    scenario.shard.offsets.end_transaction(7, is_committed=True)

    found = [(it.committed_offset, it.error_code) for it in complete(response.steps).groups[0].topics[0].partitions]
    assert found == [(-1, ErrorCode.UNSTABLE_OFFSET_COMMIT)] + [(1, 0)] * (LARGE - 1)
