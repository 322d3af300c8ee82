"""The consumer protocol (KIP-848) as scenarios: joining, revoking before releasing, leaving, fencing, and what topics do to groups."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.group.consumer.member import MemberState
from tests.coordinator.group.consumer.consumer_scenario import Consumer, ConsumerScenario, settle


def scenario_of(partitions: int = 6, **settings: int) -> ConsumerScenario:
    return ConsumerScenario({"orders": partitions}, **settings)


def test_first_member_has_everything_at_once() -> None:
    """KAFKA-20268: epoch 1 is that of a group nobody has been assigned anything in, so the first assignment is of epoch 2."""
    scenario = scenario_of()
    one = Consumer(scenario, "one")

    response = one.join()

    assert (response.error_code, response.member_epoch) == (0, 2)
    assert one.holds == {"orders": {0, 1, 2, 3, 4, 5}}
    assert scenario.group.state_name == "Stable"
    # Member, group epoch, target, target epoch, assignment: in the order in which a coordinator may stop between any two of them.
    assert [record.key.API_KEY for record in scenario.records] == [5, 3, 7, 6, 8]


def test_second_member_waits_until_the_first_has_given_up_its_part() -> None:
    scenario = scenario_of()
    one, two = Consumer(scenario, "one"), Consumer(scenario, "two")
    one.join()

    two.join()
    assert two.holds == {}
    assert scenario.group.members["two"].state is MemberState.UNRELEASED_PARTITIONS
    assert scenario.group.state_name == "Reconciling"
    heard = one.silent_beat()
    assert heard.assignment is not None
    assert scenario.group.members["one"].state is MemberState.UNREVOKED_PARTITIONS
    assert scenario.group.members["one"].epoch == 2
    two.beat()
    assert two.holds == {}
    one.obey()
    one.beat()
    assert one.epoch == 3
    two.beat()

    assert (sorted(one.holds["orders"]), sorted(two.holds["orders"])) == ([0, 1, 2], [3, 4, 5])
    assert scenario.group.state_name == "Stable"


def test_member_that_does_not_give_up_in_time_is_fenced() -> None:
    scenario = scenario_of()
    one, two = Consumer(scenario, "one"), Consumer(scenario, "two")
    one.join()
    two.join()
    one.silent_beat()
    scenario.advance(29_999)
    one.silent_beat()
    two.beat()
    assert "one" in scenario.group.members
    scenario.advance(1)

    assert "one" not in scenario.group.members
    assert one.beat().error_code == ErrorCode.UNKNOWN_MEMBER_ID
    two.beat()
    assert two.holds == {"orders": {0, 1, 2, 3, 4, 5}}


def test_member_that_is_silent_for_a_session_is_out() -> None:
    scenario = scenario_of()
    one, two = Consumer(scenario, "one"), Consumer(scenario, "two")
    one.join()
    two.join()
    settle(scenario, one, two)
    scenario.advance(44_000)
    two.beat()
    scenario.advance(1_000)
    settle(scenario, two)

    assert list(scenario.group.members) == ["two"]
    assert len(two.holds["orders"]) == 6


def test_member_that_leaves_leaves_its_partitions() -> None:
    scenario = scenario_of()
    one, two = Consumer(scenario, "one"), Consumer(scenario, "two")
    one.join()
    two.join()
    settle(scenario, one, two)

    assert one.leave().member_epoch == -1
    settle(scenario, two)

    assert len(two.holds["orders"]) == 6
    two.leave()
    assert scenario.group.state_name == "Empty"


def test_assignment_is_repeated_after_a_lost_response() -> None:
    scenario = scenario_of()
    one, two = Consumer(scenario, "one"), Consumer(scenario, "two")
    one.join()
    two.join()
    settle(scenario, one, two)
    epoch, holds = one.epoch, dict(one.holds)
    two.leave()
    one.beat()
    assert one.epoch == epoch + 1
    # The client never saw that response, and asks from where it was.
    one.epoch, one.holds = epoch, holds

    assert one.beat().error_code == ErrorCode.NONE
    assert one.epoch == epoch + 1
    assert len(one.holds["orders"]) == 6, "what it did not hear of is repeated, though it did not say that it missed anything"


def test_partition_is_repeated_after_a_lost_response_of_the_same_epoch() -> None:
    """librdkafka says again what it has when an response comes too late; nobody else could have the partition meanwhile."""
    scenario = scenario_of()
    one, two = Consumer(scenario, "one"), Consumer(scenario, "two")
    one.join()
    settle(scenario, one)
    two.join()
    one.beat()
    two.beat()
    one.beat()
    epoch, holds = two.epoch, dict(two.holds)
    lost = scenario.consumer_heartbeat("two", epoch, owned=holds)
    assert (lost.member_epoch, lost.assignment is not None) == (epoch, True)

    again = scenario.consumer_heartbeat("two", epoch, owned=holds)

    assert again.assignment == lost.assignment
    assert scenario.consumer_heartbeat("two", epoch).assignment is not None, "librdkafka does not report its partitions after a timeout"


def test_epochs_that_cannot_be_are_fenced() -> None:
    scenario = scenario_of()
    one = Consumer(scenario, "one")
    one.join()

    for epoch in (one.epoch + 1, one.epoch + 100):
        assert scenario.consumer_heartbeat("one", epoch, owned=one.holds).error_code == ErrorCode.FENCED_MEMBER_EPOCH
    assert scenario.consumer_heartbeat("ghost", 1).error_code == ErrorCode.UNKNOWN_MEMBER_ID
    assert one.beat().error_code == ErrorCode.NONE


def test_heartbeat_without_news_writes_nothing_and_says_nothing() -> None:
    scenario = scenario_of()
    one = Consumer(scenario, "one")
    one.join()
    one.beat()
    before = len(scenario.records)

    response = scenario.consumer_heartbeat("one", one.epoch)

    assert response.assignment is None
    assert len(scenario.records) == before


def test_member_that_says_everything_gets_its_whole_assignment() -> None:
    scenario = scenario_of()
    one = Consumer(scenario, "one")
    one.join()

    response = scenario.consumer_heartbeat("one", one.epoch, topics=["orders"], owned=one.holds, rebalance_timeout_ms=30_000)

    assert response.assignment is not None


def test_other_subscription_gives_up_what_is_not_wanted_any_more() -> None:
    scenario = ConsumerScenario({"orders": 3, "bills": 2})
    one = Consumer(scenario, "one", ["orders"])
    one.join()

    response = scenario.consumer_heartbeat("one", one.epoch, topics=["bills"], owned=one.holds)

    assert response.assignment is not None
    assert response.assignment.topic_partitions == []
    one.holds = {}
    settle(scenario, one)
    assert one.holds == {"bills": {0, 1}}


# Topics


def test_new_partitions_and_new_topics_are_assigned_with_the_next_heartbeat() -> None:
    scenario = ConsumerScenario({"orders": 2})
    one = Consumer(scenario, "one", ["orders", "bills"])
    one.join()
    scenario.create_topic("orders", 3)
    one.beat()
    assert one.holds == {"orders": {0, 1, 2}}
    scenario.create_topic("bills", 1)
    one.beat()

    assert one.holds == {"orders": {0, 1, 2}, "bills": {0}}


def test_partitions_of_a_deleted_topic_are_taken_back() -> None:
    scenario = ConsumerScenario({"orders": 2, "bills": 1})
    one = Consumer(scenario, "one", ["orders", "bills"])
    one.join()
    held = dict(one.holds)
    scenario.delete_topic("bills")
    one.holds = {"orders": held["orders"]}
    settle(scenario, one)

    assert one.holds == {"orders": {0, 1}}
    assert scenario.group.state_name == "Stable"


def test_expression_is_resolved_here_and_follows_the_topics() -> None:
    scenario = ConsumerScenario({"orders-eu": 1, "orders-us": 1, "bills": 1})
    one = Consumer(scenario, "one", regex="orders-.*")
    one.join()
    assert one.holds == {"orders-eu": {0}, "orders-us": {0}}
    scenario.create_topic("orders-asia", 2)
    one.beat()
    assert one.holds == {"orders-eu": {0}, "orders-us": {0}, "orders-asia": {0, 1}}
    one.leave()

    assert scenario.group.resolved_regexes == {}


def test_expression_stands_for_no_topic_that_its_member_may_not_describe() -> None:
    scenario = ConsumerScenario({"orders-eu": 1, "orders-secret": 1})
    scenario.hidden_topics.add("orders-secret")
    one = Consumer(scenario, "one", regex="orders-.*")
    one.join()
    assert one.holds == {"orders-eu": {0}}

    scenario.hidden_topics.clear()
    scenario.create_topic("orders-us", 1)
    one.beat()
    assert one.holds == {"orders-eu": {0}, "orders-secret": {0}, "orders-us": {0}}


@pytest.mark.parametrize("expression", ["(", "a{1001}", "(?=x)", "\\1"])
def test_expression_that_re2_does_not_know_is_refused(expression: str) -> None:
    response = Consumer(scenario_of(), "one", regex=expression).join()

    assert response.error_code == ErrorCode.INVALID_REGULAR_EXPRESSION
    assert expression in (response.error_message or "")


# Static members


def test_static_member_that_is_away_for_a_while_finds_everything_as_it_was() -> None:
    scenario = scenario_of()
    one, other = Consumer(scenario, "one", instance_id="i"), Consumer(scenario, "other")
    one.join()
    other.join()
    settle(scenario, one, other)
    held, epoch = dict(one.holds), scenario.group.epoch
    assert one.leave(for_a_while=True).member_epoch == -2
    other.beat()
    assert scenario.group.epoch == epoch
    again = Consumer(scenario, "again", instance_id="i")
    again.join()

    assert again.holds == held
    assert scenario.group.epoch == epoch
    assert set(scenario.group.members) == {"again", "other"}
    assert one.beat().error_code == ErrorCode.FENCED_INSTANCE_ID


def test_instance_id_is_not_given_away_while_its_holder_is_here() -> None:
    scenario = scenario_of()
    Consumer(scenario, "one", instance_id="i").join()

    assert Consumer(scenario, "two", instance_id="i").join().error_code == ErrorCode.UNRELEASED_INSTANCE_ID


def test_instance_id_of_one_that_died_is_free_after_a_whole_session_of_its_last_coordinator() -> None:
    """In the classic protocol it is free at once (KIP-345), in this one it is not: `throwIfInstanceIdIsUnreleased`."""
    scenario = scenario_of()
    Consumer(scenario, "one", instance_id="i").join()
    scenario.advance(44_000)
    scenario.reload()
    scenario.advance(44_999)

    assert Consumer(scenario, "two", instance_id="i").join().error_code == ErrorCode.UNRELEASED_INSTANCE_ID
    scenario.advance(1)
    three = Consumer(scenario, "three", instance_id="i")
    assert three.join().error_code == ErrorCode.NONE
    assert len(three.holds["orders"]) == 6


def test_static_member_that_does_not_come_back_is_out_with_its_session() -> None:
    scenario = scenario_of()
    one = Consumer(scenario, "one", instance_id="i")
    one.join()
    one.leave(for_a_while=True)
    scenario.advance(45_000)

    assert scenario.group.is_empty


# Limits, settings, requests that mean nothing


def test_group_has_no_more_members_than_its_size_allows() -> None:
    scenario = scenario_of(consumer_members_max=1)
    one = Consumer(scenario, "one")
    one.join()

    assert Consumer(scenario, "two").join().error_code == ErrorCode.GROUP_MAX_SIZE_REACHED
    assert one.join().error_code == ErrorCode.NONE


def test_assignments_are_not_made_more_often_than_the_interval_says() -> None:
    scenario = scenario_of(consumer_assignment_interval_ms=1_000)
    one, two, three = (Consumer(scenario, name) for name in ("one", "two", "three"))
    one.join()
    two.join()
    assert scenario.group.state_name == "Assigning"
    three.join()
    assert scenario.group.target_epoch == 2
    scenario.advance(1_000)
    settle(scenario, one, two, three)

    assert scenario.group.target_epoch == scenario.group.epoch == 4
    assert [len(it.holds["orders"]) for it in (one, two, three)] == [2, 2, 2]


def test_assignment_is_not_postponed_when_the_clock_is_behind_the_last_one():
    scenario = scenario_of(consumer_assignment_interval_ms=1_000)
    Consumer(scenario, "one").join()
    assigned_ms = scenario.group.target_timestamp_ms

    assert [scenario.group.is_assigned_too_recently(1_000, assigned_ms + ms) for ms in (-3_600_000, 0, 1_000)] == [False, True, False]


def test_assignor_that_most_members_ask_for_is_taken() -> None:
    scenario = ConsumerScenario({"orders": 4, "bills": 4})
    consumers = [Consumer(scenario, name, ["orders", "bills"], assignor="range") for name in ("one", "two")]
    for consumer in consumers:
        consumer.join()
    settle(scenario, *consumers)

    assert [it.holds for it in consumers] == [{"orders": {0, 1}, "bills": {0, 1}}, {"orders": {2, 3}, "bills": {2, 3}}]
    assert Consumer(scenario, "three", assignor="sticky").join().error_code == ErrorCode.UNSUPPORTED_ASSIGNOR


def test_requests_that_mean_nothing_are_refused() -> None:
    scenario = scenario_of()

    assert scenario.consumer_heartbeat("", 0, topics=["orders"], owned={}, rebalance_timeout_ms=1).error_code == ErrorCode.INVALID_REQUEST
    assert scenario.consumer_heartbeat("one", 0, topics=["orders"], owned={}).error_code == ErrorCode.INVALID_REQUEST
    assert scenario.consumer_heartbeat("one", 0, topics=["orders"], rebalance_timeout_ms=1).error_code == ErrorCode.INVALID_REQUEST
    assert scenario.consumer_heartbeat("one", 0, owned={}, rebalance_timeout_ms=1).error_code == ErrorCode.INVALID_REQUEST
    assert scenario.consumer_heartbeat("one", -3).error_code == ErrorCode.INVALID_REQUEST
    assert scenario.consumer_heartbeat("one", -2).error_code == ErrorCode.INVALID_REQUEST
    assert (
        scenario.consumer_heartbeat("one", 0, topics=[], owned={}, rebalance_timeout_ms=1, instance_id="").error_code
        == ErrorCode.INVALID_REQUEST
    )
    assert scenario.consumer_heartbeat("one", 5).error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert scenario.records == []


def test_member_of_version_0_is_given_an_id() -> None:
    response = scenario_of().consumer_heartbeat("", 0, topics=["orders"], owned={}, rebalance_timeout_ms=1, version=0)

    assert response.error_code == ErrorCode.NONE
    assert len(response.member_id or "") == 22


# Crashes and commits


def test_coordinator_that_takes_over_goes_on_where_the_other_stopped() -> None:
    scenario = scenario_of()
    one, two = Consumer(scenario, "one"), Consumer(scenario, "two")
    one.join()
    two.join()
    one.silent_beat()
    scenario.reload()
    scenario.advance(29_999)
    two.beat()
    one.obey()
    settle(scenario, one, two)

    assert (len(one.holds["orders"]), len(two.holds["orders"])) == (3, 3)


def test_revocation_that_was_under_way_is_not_forgotten_by_a_new_coordinator() -> None:
    scenario = scenario_of()
    one, two = Consumer(scenario, "one"), Consumer(scenario, "two")
    one.join()
    two.join()
    one.silent_beat()
    scenario.reload()
    scenario.advance(30_000)

    assert set(scenario.group.members) == {"two"}


def test_commit_counts_for_whoever_has_the_partition_since_the_epoch_it_says() -> None:
    scenario = scenario_of()
    one, two = Consumer(scenario, "one"), Consumer(scenario, "two")
    one.join()
    old_epoch = one.epoch
    two.join()
    settle(scenario, one, two)
    group, topic = scenario.group, scenario.image.topics.by_name["orders"].id

    assert group.refusal_of_commit("one", None, one.epoch, is_transactional=False, version=9) is ErrorCode.NONE
    assert group.refusal_of_commit("one", None, one.epoch + 1, is_transactional=False, version=9) is ErrorCode.STALE_MEMBER_EPOCH
    assert group.refusal_of_commit("ghost", None, 1, is_transactional=False, version=9) is ErrorCode.UNKNOWN_MEMBER_ID
    assert group.refusal_of_commit("one", None, one.epoch, is_transactional=False, version=8) is ErrorCode.UNSUPPORTED_VERSION
    assert group.refusal_of_commit("", None, -1, is_transactional=False, version=9) is ErrorCode.UNKNOWN_MEMBER_ID
    # What it has had since then it may still commit for in the old epoch; what it gave up it may not.
    assert group.refusal_of_partition_commit("one", old_epoch, "orders", topic, 0) is ErrorCode.NONE
    assert group.refusal_of_partition_commit("one", old_epoch, "orders", topic, 5) is ErrorCode.STALE_MEMBER_EPOCH


def test_first_member_of_an_emptied_group_does_not_wait_for_the_assignment_interval() -> None:
    scenario = ConsumerScenario({"orders": 2}, consumer_assignment_interval_ms=1_000)
    first, second = Consumer(scenario, "a"), Consumer(scenario, "b")
    first.join()
    first.leave()
    assert scenario.group.target_epoch == scenario.group.epoch

    second.join()

    assert second.holds == {"orders": {0, 1}}


def test_group_is_assigned_again_when_a_static_member_rejoins_with_another_assignor() -> None:
    scenario = ConsumerScenario({"orders": 2})
    before = Consumer(scenario, "a", instance_id="one", assignor="uniform")
    epoch = before.join().member_epoch
    before.leave(for_a_while=True)

    Consumer(scenario, "b", instance_id="one", assignor="range").join()

    assert (scenario.group.epoch, scenario.group.target_epoch) == (epoch + 1, epoch + 1)
