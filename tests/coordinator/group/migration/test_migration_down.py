"""Groups that go back to the classic protocol when the last member of the other one has gone, as scenarios (KIP-848)."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.group.classic.group import ClassicState
from odradek.coordinator.group.settings import MigrationPolicy
from odradek.protocol.internal_records.group import GroupMetadataValue
from odradek.protocol.messages.join_group import JoinGroupResponse
from tests.coordinator.group.consumer.consumer_scenario import Consumer
from tests.coordinator.group.migration.migration_scenario import (
    ORDERS,
    ClassicConsumer,
    MigrationScenario,
    check_shared,
    classic_pair,
    mixed,
    partitions_of,
    scenario_of,
    settle,
    subscription_bytes,
)


def test_last_member_of_the_new_protocol_leaves_a_classic_group_behind() -> None:
    scenario = scenario_of()
    one, two = classic_pair(scenario)
    three = Consumer(scenario, "three")
    three.join()
    settle(scenario, one, two, three)
    epoch = scenario.consumer_group.epoch

    assert three.leave().error_code == ErrorCode.NONE

    assert scenario.classic_group.state is ClassicState.PREPARING_REBALANCE
    assert scenario.classic_group.generation == epoch
    value = scenario.records[-1].value
    assert isinstance(value, GroupMetadataValue)
    assert (value.protocol_type, value.protocol, value.generation) == ("consumer", "range", epoch)
    assert {member.member_id: partitions_of(member.assignment) for member in value.members} == {
        one.member_id: one.holds,
        two.member_id: two.holds,
    }
    assert one.beat() is ErrorCode.REBALANCE_IN_PROGRESS
    settle(scenario, one, two)
    check_shared([one, two], ORDERS)


def test_last_member_of_the_new_protocol_falls_silent() -> None:
    scenario = scenario_of(consumer_session_timeout_ms=5_000)
    one, two = classic_pair(scenario)
    three = Consumer(scenario, "three")
    three.join()
    settle(scenario, one, two, three)
    for _ in range(6):
        scenario.advance(1_000)
        one.beat()
        two.beat()

    assert scenario.type_name == "classic"
    settle(scenario, one, two)
    check_shared([one, two], ORDERS)


def test_group_goes_down_when_a_tool_removes_the_last_member_of_the_new_protocol() -> None:
    scenario = scenario_of()
    modern, classic = mixed(scenario)

    assert scenario.leave(("modern", None)) == [ErrorCode.NONE]

    assert scenario.type_name == "classic"
    assert modern.beat().error_code == ErrorCode.UNKNOWN_MEMBER_ID
    settle(scenario, classic)
    check_shared([classic], ORDERS)


def test_rebalance_of_a_group_that_went_down_is_not_forgotten_by_the_next_coordinator() -> None:
    scenario = scenario_of()
    one, two = classic_pair(scenario)
    three = Consumer(scenario, "three")
    three.join()
    settle(scenario, one, two, three)
    three.leave()

    scenario.reload()

    assert scenario.classic_group.state is ClassicState.PREPARING_REBALANCE
    settle(scenario, one, two)
    check_shared([one, two], ORDERS)


@pytest.mark.parametrize("policy", [MigrationPolicy.DISABLED, MigrationPolicy.UPGRADE])
def test_policy_forbids_going_down(policy: MigrationPolicy) -> None:
    scenario = scenario_of()
    modern, _ = mixed(scenario)
    scenario.settings = MigrationScenario({}, consumer_migration_policy=policy).settings

    assert modern.leave().error_code == ErrorCode.NONE

    assert scenario.type_name == "consumer"
    assert scenario.consumer_group.classic_count == 1


def test_group_that_is_too_large_for_the_classic_protocol_does_not_go_down() -> None:
    scenario = scenario_of()
    one, two = classic_pair(scenario)
    three = Consumer(scenario, "three")
    three.join()
    settle(scenario, one, two, three)
    scenario.settings = MigrationScenario({}, members_max=1).settings

    three.leave()

    assert scenario.type_name == "consumer"
    settle(scenario, one, two)
    check_shared([one, two], ORDERS)


def test_group_that_is_empty_after_the_last_member_stays_what_it_is() -> None:
    scenario = scenario_of()
    only = Consumer(scenario, "only")
    only.join()

    only.leave()

    assert scenario.consumer_group.is_empty


def test_group_that_is_too_large_for_a_batch_does_not_go_down() -> None:
    scenario = scenario_of()
    modern, classic = mixed(scenario)
    scenario.records_max = 5

    assert modern.leave().error_code == ErrorCode.NONE

    assert list(scenario.consumer_group.members) == [classic.member_id]
    scenario.advance(9_999)
    assert classic.member_id in scenario.consumer_group.members
    scenario.advance(1)
    assert scenario.consumer_group.is_empty


def test_last_static_member_comes_back_with_the_classic_protocol() -> None:
    """Where everybody has what he is meant to have, nobody has to rejoin."""
    scenario = scenario_of()
    one = ClassicConsumer(scenario, "one")
    static = Consumer(scenario, "static", instance_id="first")
    static.join()
    settle(scenario, one, static)
    had, generation = dict(static.holds), one.generation

    back = ClassicConsumer(scenario, "back", instance_id="first")
    back.step()
    assert scenario.classic_group.state is ClassicState.STABLE
    back.step()
    back.step()

    assert back.holds == had
    assert (back.generation, one.beat()) == (generation, ErrorCode.NONE)
    assert static.beat().error_code == ErrorCode.GROUP_ID_NOT_FOUND


def test_last_static_member_that_comes_back_with_other_topics_has_all_assigned_anew() -> None:
    scenario = MigrationScenario({"orders": 4, "bills": 2})
    one = ClassicConsumer(scenario, "one")
    static = Consumer(scenario, "static", instance_id="first")
    static.join()
    settle(scenario, one, static)

    back = ClassicConsumer(scenario, "back", ["bills"], instance_id="first")
    back.step()

    assert not back.is_waiting
    assert scenario.classic_group.state is ClassicState.PREPARING_REBALANCE
    settle(scenario, one, back)
    check_shared([one, back], {"orders": 4, "bills": 2})


def test_last_static_member_that_comes_back_after_topics_have_changed_has_all_assigned_anew() -> None:
    scenario = scenario_of()
    static = Consumer(scenario, "static", instance_id="first")
    static.join()
    scenario.create_topic("orders", 8)

    back = ClassicConsumer(scenario, "back", instance_id="first")
    settle(scenario, back)

    assert back.holds == {"orders": set(range(8))}


def test_last_static_member_of_an_old_client_has_all_assigned_anew() -> None:
    """Before version 9 a response cannot say that a member leads without assigning, and nobody else would watch the topics (KIP-814)."""
    scenario = scenario_of()
    static = Consumer(scenario, "static", instance_id="first")
    static.join()

    ticket = scenario.join(instance_id="first", protocols=[("range", subscription_bytes(["orders"], {}))], version=8)

    response = scenario.response_to(ticket, JoinGroupResponse)
    assert (response.leader, response.skip_assignment) == (response.member_id, False)
    assert scenario.classic_group.state is ClassicState.COMPLETING_REBALANCE


def test_last_static_member_that_comes_back_is_not_given_what_another_has_still_to_give_up() -> None:
    scenario = scenario_of()
    one = ClassicConsumer(scenario, "one", is_cooperative=True)
    settle(scenario, one)
    static = Consumer(scenario, "static", instance_id="first")
    static.join()
    assert static.holds == {}

    back = ClassicConsumer(scenario, "back", instance_id="first", is_cooperative=True)
    back.step()

    assert not back.is_waiting
    back.step()
    back.step()
    assert (back.holds, back.is_joined) == ({}, False)
    settle(scenario, one, back)
    check_shared([one, back], ORDERS)


def test_rebalance_that_the_group_left_behind_on_its_way_up_does_not_end_after_its_way_down() -> None:
    scenario = scenario_of()
    one, two = ClassicConsumer(scenario, "one", instance_id="first"), ClassicConsumer(scenario, "two")
    settle(scenario, one, two)
    extra, _ = scenario.join_with_id(protocols=[("range", subscription_bytes(["orders"], {}))], rebalance_timeout_ms=20_000)
    assert scenario.classic_group.state is ClassicState.PREPARING_REBALANCE
    modern = Consumer(scenario, "modern", instance_id="first")
    modern.join()
    scenario.leave((extra, None))
    settle(scenario, two, modern)
    back = ClassicConsumer(scenario, "back", instance_id="first")
    settle(scenario, two, back)
    generation = scenario.classic_group.generation

    for _ in range(6):
        scenario.advance(5_000)
        assert (two.beat(), back.beat()) == (ErrorCode.NONE, ErrorCode.NONE)

    assert scenario.classic_group.generation == generation


def test_group_goes_up_and_down_and_up_again() -> None:
    scenario = scenario_of()
    one, two = classic_pair(scenario)
    for name in ("three", "four"):
        modern = Consumer(scenario, name)
        modern.join()
        settle(scenario, one, two, modern)
        check_shared([one, two, modern], ORDERS)
        modern.leave()
        settle(scenario, one, two)
        check_shared([one, two], ORDERS)
    assert scenario.commit(7, one.member_id, one.generation) is ErrorCode.NONE
    assert scenario.committed() == 7
