"""The classic protocol as scenarios: how a group comes to a generation, goes to the next, and what happens to those who do not keep up."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.group.classic.group import ClassicState
from odradek.coordinator.group.classic.join import PENDING_MEMBERS_MAX
from odradek.protocol.internal_records.group import GroupMetadataValue
from odradek.protocol.messages.join_group import JoinGroupResponse
from odradek.protocol.messages.sync_group import SyncGroupResponse
from tests.coordinator.group.classic.group_scenario import GroupScenario
from tests.coordinator.group.shard_scenario import GROUP


def test_dynamic_member_is_given_an_id_and_comes_back_with_it() -> None:
    scenario = GroupScenario()

    refused = scenario.response_to(scenario.join(client_id="app"), JoinGroupResponse)

    assert refused.error_code == ErrorCode.MEMBER_ID_REQUIRED
    assert refused.member_id.startswith("app-")
    assert len(refused.member_id) == len("app-") + 36
    # The group has a name from now on.
    assert [record.key.API_KEY for record in scenario.records] == [2]


def test_member_of_an_old_version_enters_without_an_id() -> None:
    scenario = GroupScenario()

    ticket = scenario.join(version=3)
    assert ticket not in scenario.responses
    scenario.advance(3_000)

    assert scenario.response_to(ticket, JoinGroupResponse).generation_id == 1


def test_member_that_never_comes_back_with_its_id_is_forgotten_with_its_session() -> None:
    scenario = GroupScenario()
    scenario.join(session_timeout_ms=10_000)
    assert len(scenario.group.pending_members) == 1

    scenario.advance(10_000)

    assert not scenario.group.pending_members


def test_first_generation_begins_when_nobody_has_come_for_the_initial_delay() -> None:
    scenario = GroupScenario()
    _, first = scenario.join_with_id()
    scenario.advance(2_900)
    _, second = scenario.join_with_id()
    scenario.advance(2_900)
    assert first not in scenario.responses
    scenario.advance(100)

    leader = scenario.response_to(first, JoinGroupResponse)
    follower = scenario.response_to(second, JoinGroupResponse)
    assert leader.generation_id == follower.generation_id == 1
    assert leader.leader == leader.member_id == follower.leader
    assert [member.member_id for member in leader.members] == [leader.member_id, follower.member_id]
    assert follower.members == []


def test_initial_delay_ends_with_the_rebalance_timeout_however_many_come() -> None:
    scenario = GroupScenario()
    _, first = scenario.join_with_id(rebalance_timeout_ms=7_000)
    for _ in range(4):
        scenario.advance(1_600)
        scenario.join_with_id(rebalance_timeout_ms=7_000)
    assert first not in scenario.responses

    scenario.advance(700)

    assert scenario.response_to(first, JoinGroupResponse).generation_id == 1


def test_everybody_gets_the_assignment_that_the_leader_brings() -> None:
    scenario = GroupScenario()
    (one, join_one), (two, _) = scenario.join_with_id(), scenario.join_with_id()
    scenario.advance(6_000)
    leader = scenario.response_to(join_one, JoinGroupResponse).leader
    follower = two if leader == one else one
    early = scenario.sync(follower, 1)
    assert early not in scenario.responses

    late = scenario.sync(leader, 1, {one: b"first", two: b"second"})

    assert {scenario.response_to(ticket, SyncGroupResponse).assignment for ticket in (early, late)} == {b"first", b"second"}
    assert scenario.group.state is ClassicState.STABLE
    value = scenario.records[-1].value
    assert isinstance(value, GroupMetadataValue)
    assert (value.generation, value.leader, value.protocol, value.protocol_type) == (1, leader, "range", "consumer")
    assert {member.member_id: member.assignment for member in value.members} == {one: b"first", two: b"second"}
    # A member that asks again gets its assignment again.
    assert scenario.response_to(scenario.sync(one, 1), SyncGroupResponse).assignment == b"first"


def test_new_member_makes_the_others_rejoin() -> None:
    scenario = GroupScenario()
    (one,) = scenario.stable_group()
    two, join_two = scenario.join_with_id()

    assert scenario.heartbeat(one, 1) is ErrorCode.REBALANCE_IN_PROGRESS
    join_one = scenario.join(one)

    assert scenario.response_to(join_one, JoinGroupResponse).generation_id == 2
    assert scenario.response_to(join_two, JoinGroupResponse).generation_id == 2
    assert set(scenario.group.members) == {one, two}


def test_member_that_does_not_rejoin_in_time_is_out() -> None:
    scenario = GroupScenario()
    one, two = scenario.stable_group(2, rebalance_timeout_ms=5_000, session_timeout_ms=30_000)
    rejoined = scenario.join(one, rebalance_timeout_ms=5_000, session_timeout_ms=30_000)

    scenario.advance(4_999)
    assert rejoined not in scenario.responses
    scenario.advance(1)

    assert scenario.response_to(rejoined, JoinGroupResponse).generation_id == 2
    assert list(scenario.group.members) == [one]
    assert scenario.heartbeat(two, 1) is ErrorCode.UNKNOWN_MEMBER_ID


def test_member_whose_session_ends_is_out_and_the_others_share_what_it_had() -> None:
    scenario = GroupScenario()
    one, two = scenario.stable_group(2, session_timeout_ms=10_000)
    scenario.advance(9_000)
    assert scenario.heartbeat(one, 1) is ErrorCode.NONE
    scenario.advance(1_000)

    assert scenario.group.state is ClassicState.PREPARING_REBALANCE
    assert scenario.heartbeat(one, 1) is ErrorCode.REBALANCE_IN_PROGRESS
    assert list(scenario.group.members) == [one]
    assert scenario.heartbeat(two, 1) is ErrorCode.UNKNOWN_MEMBER_ID


def test_sync_in_a_stable_group_renews_the_session() -> None:
    scenario = GroupScenario()
    (member_id,) = scenario.stable_group(session_timeout_ms=10_000)
    scenario.advance(9_000)
    scenario.sync(member_id, 1)

    scenario.advance(9_999)
    assert list(scenario.group.members) == [member_id]
    scenario.advance(1)
    assert not scenario.group.members


def test_leader_that_dies_with_one_who_waits_for_its_assignment_holds_up_the_others_for_two_sessions() -> None:
    """Whoever is kept waiting counts as alive, and has a whole session once it has to rejoin, as in Kafka (`propagateAssignment`)."""
    scenario = GroupScenario()
    ids = scenario.stable_group(3, session_timeout_ms=10_000)
    for member_id in ids:
        scenario.join(member_id, session_timeout_ms=10_000)
    leader, dead, alive = ids
    assert (scenario.group.leader_id, scenario.group.generation) == (leader, 2)
    scenario.sync(dead, 2)
    waiting = scenario.sync(alive, 2)

    scenario.advance(10_000)
    assert scenario.response_to(waiting, SyncGroupResponse).error_code == ErrorCode.REBALANCE_IN_PROGRESS
    rejoined = scenario.join(alive, session_timeout_ms=10_000)
    scenario.advance(9_999)
    assert rejoined not in scenario.responses
    scenario.advance(1)

    rejoined_as = scenario.response_to(rejoined, JoinGroupResponse)
    assert (rejoined_as.generation_id, rejoined_as.leader) == (3, alive)
    assert list(scenario.group.members) == [alive]


def test_last_member_that_leaves_leaves_an_empty_group() -> None:
    scenario = GroupScenario()
    (one,) = scenario.stable_group()

    assert scenario.leave((one, None), ("nobody", None)) == [ErrorCode.NONE, ErrorCode.UNKNOWN_MEMBER_ID]

    assert scenario.group.state is ClassicState.EMPTY
    assert scenario.group.generation == 2
    value = scenario.records[-1].value
    assert isinstance(value, GroupMetadataValue)
    assert (value.members, value.generation, value.protocol, value.leader) == ([], 2, None, None)


def test_member_that_never_syncs_is_out_after_the_rebalance_timeout() -> None:
    scenario = GroupScenario()
    (one, join_one), (two, _) = scenario.join_with_id(rebalance_timeout_ms=8_000), scenario.join_with_id(rebalance_timeout_ms=8_000)
    scenario.advance(3_000)
    leader = scenario.response_to(join_one, JoinGroupResponse).leader
    silent = two if leader == one else one
    scenario.sync(leader, 1, {one: b"1", two: b"2"})
    scenario.advance(7_999)
    assert silent in scenario.group.members
    scenario.heartbeat(leader, 1)
    scenario.advance(1)

    assert silent not in scenario.group.members
    assert scenario.group.state is ClassicState.PREPARING_REBALANCE


def test_who_waits_for_an_assignment_hears_that_another_rebalance_has_begun() -> None:
    scenario = GroupScenario()
    (one, join_one), (two, _) = scenario.join_with_id(), scenario.join_with_id()
    scenario.advance(6_000)
    leader = scenario.response_to(join_one, JoinGroupResponse).leader
    waiting = scenario.sync(two if leader == one else one, 1)

    scenario.join_with_id()

    assert scenario.code(waiting) is ErrorCode.REBALANCE_IN_PROGRESS


def test_protocol_is_the_favourite_of_most_among_those_that_all_offer() -> None:
    scenario = GroupScenario()
    _, join = scenario.join_with_id(protocols=(("sticky", b""), ("range", b""), ("mine", b"")))
    scenario.join_with_id(protocols=(("range", b""), ("sticky", b"")))
    scenario.join_with_id(protocols=(("range", b""), ("sticky", b"")))
    scenario.advance(6_000)

    assert scenario.response_to(join, JoinGroupResponse).protocol_name == "range"


def test_member_without_a_common_protocol_is_refused_and_does_no_harm() -> None:
    scenario = GroupScenario()
    (one,) = scenario.stable_group()

    assert scenario.code(scenario.join(protocols=(("other", b""),))) is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert scenario.code(scenario.join(protocol_type="connect")) is ErrorCode.INCONSISTENT_GROUP_PROTOCOL

    assert scenario.group.state is ClassicState.STABLE
    assert scenario.heartbeat(one, 1) is ErrorCode.NONE


@pytest.mark.parametrize("timeout_ms", [5_999, 1_800_001])
def test_session_timeout_has_bounds(timeout_ms: int) -> None:
    scenario = GroupScenario()

    assert scenario.code(scenario.join(session_timeout_ms=timeout_ms)) is ErrorCode.INVALID_SESSION_TIMEOUT
    assert scenario.shard.groups.get(GROUP) is None


def test_group_has_no_more_members_than_its_size_allows() -> None:
    scenario = GroupScenario(members_max=2)
    scenario.stable_group(2)

    assert scenario.code(scenario.join()) is ErrorCode.GROUP_MAX_SIZE_REACHED


def test_ids_that_nobody_comes_back_with_push_out_one_another() -> None:
    """KIP-394 gives an id to whoever asks; a node's memory is not for those who ask and never come."""
    scenario = GroupScenario()
    (one,) = scenario.stable_group()
    given = [scenario.response_to(scenario.join(), JoinGroupResponse).member_id for _ in range(PENDING_MEMBERS_MAX + 1)]

    assert len(scenario.group.pending_members) == PENDING_MEMBERS_MAX
    assert scenario.code(scenario.join(given[0])) is ErrorCode.UNKNOWN_MEMBER_ID
    assert scenario.heartbeat(one, 1) is ErrorCode.NONE
    scenario.join(given[-1])
    assert given[-1] in scenario.group.members


def test_members_may_not_say_more_of_their_protocols_than_could_ever_be_written() -> None:
    scenario = GroupScenario(metadata_bytes_max=1000)
    one, two = scenario.stable_group(2, protocols=[("range", b"x" * 395)])

    assert scenario.code(scenario.join(protocols=[("range", b"x" * 196)])) is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert scenario.code(scenario.join(two, protocols=[("range", b"x" * 596)])) is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert scenario.group.state is ClassicState.STABLE
    assert scenario.leave((two, None)) == [ErrorCode.NONE]
    scenario.join(one, protocols=[("range", b"x" * 995)])

    assert scenario.group.metadata_bytes == 1000
    assert scenario.leave((one, None)) == [ErrorCode.NONE]
    assert scenario.group.metadata_bytes == 0


def test_unknown_members_and_wrong_generations_are_refused() -> None:
    scenario = GroupScenario()
    assert scenario.code(scenario.join("ghost")) is ErrorCode.UNKNOWN_MEMBER_ID
    (one,) = scenario.stable_group()

    assert scenario.code(scenario.join("ghost")) is ErrorCode.UNKNOWN_MEMBER_ID
    assert scenario.code(scenario.sync("ghost", 1)) is ErrorCode.UNKNOWN_MEMBER_ID
    assert scenario.code(scenario.sync(one, 2)) is ErrorCode.ILLEGAL_GENERATION
    assert scenario.heartbeat("ghost", 1) is ErrorCode.UNKNOWN_MEMBER_ID
    assert scenario.heartbeat(one, 0) is ErrorCode.ILLEGAL_GENERATION


# Static members


def test_static_member_comes_back_without_a_rebalance() -> None:
    scenario = GroupScenario()
    first = scenario.join(instance_id="i")
    scenario.advance(3_000)
    old = scenario.response_to(first, JoinGroupResponse).member_id
    scenario.sync(old, 1, {old: b"mine"}, instance_id="i")

    again = scenario.response_to(scenario.join(instance_id="i"), JoinGroupResponse)

    assert (again.generation_id, again.skip_assignment, again.leader) == (1, True, again.member_id)
    assert again.member_id != old
    assert scenario.response_to(scenario.sync(again.member_id, 1, instance_id="i"), SyncGroupResponse).assignment == b"mine"
    assert scenario.heartbeat(old, 1, instance_id="i") is ErrorCode.FENCED_INSTANCE_ID


def test_static_leader_of_an_older_client_gets_its_former_self_as_leader() -> None:
    scenario = GroupScenario()
    first = scenario.join(instance_id="i", version=8)
    scenario.advance(3_000)
    old = scenario.response_to(first, JoinGroupResponse).member_id
    scenario.sync(old, 1, {old: b"mine"}, instance_id="i")

    again = scenario.response_to(scenario.join(instance_id="i", version=8), JoinGroupResponse)

    assert (again.leader, again.members, again.skip_assignment) == (old, [], False)


def test_static_member_that_comes_back_with_other_topics_has_all_assigned_anew() -> None:
    scenario = GroupScenario()
    orders, bills = (bytes(4) + b"\0\1\0\6" + topic + bytes(4) for topic in (b"orders", b"billss"))
    first = scenario.join(instance_id="i", protocols=(("range", orders),))
    scenario.advance(3_000)
    old = scenario.response_to(first, JoinGroupResponse).member_id
    scenario.sync(old, 1, {old: b"mine"}, instance_id="i")

    again = scenario.response_to(scenario.join(instance_id="i", protocols=(("range", bills),)), JoinGroupResponse)

    assert (again.generation_id, again.skip_assignment, again.leader) == (2, False, again.member_id)


def test_static_member_is_waited_for_through_a_rebalance() -> None:
    scenario = GroupScenario()
    first = scenario.join(instance_id="i", rebalance_timeout_ms=5_000, session_timeout_ms=60_000)
    _, dynamic_join = scenario.join_with_id(rebalance_timeout_ms=5_000, session_timeout_ms=60_000)
    scenario.advance(6_000)
    static = scenario.response_to(first, JoinGroupResponse).member_id
    dynamic = scenario.response_to(dynamic_join, JoinGroupResponse).member_id
    scenario.sync(dynamic, 1)
    scenario.sync(static, 1, {static: b"1", dynamic: b"2"}, instance_id="i")

    rejoined = scenario.join(dynamic, protocols=(("range", b"changed"),), rebalance_timeout_ms=5_000, session_timeout_ms=60_000)
    scenario.advance(5_000)

    assert scenario.response_to(rejoined, JoinGroupResponse).generation_id == 2
    assert set(scenario.group.members) == {static, dynamic}


def test_static_member_can_be_sent_away_by_its_instance_id() -> None:
    scenario = GroupScenario()
    first = scenario.join(instance_id="i")
    scenario.advance(3_000)
    member_id = scenario.response_to(first, JoinGroupResponse).member_id
    scenario.sync(member_id, 1, {}, instance_id="i")

    assert scenario.leave(("", "nobody"), ("", "i")) == [ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.NONE]
    assert scenario.group.state is ClassicState.EMPTY


# Crashes


def test_members_go_on_after_a_crash_of_the_coordinator() -> None:
    scenario = GroupScenario()
    one, two = scenario.stable_group(2)
    scenario.reload()

    assert scenario.heartbeat(one, 1) is ErrorCode.NONE
    assert scenario.commit(7, two, 1) is ErrorCode.NONE
    assert scenario.response_to(scenario.sync(one, 1), SyncGroupResponse).assignment == one.encode()
    scenario.advance(10_000)
    assert scenario.group.state is not ClassicState.STABLE


def test_group_that_is_larger_than_allowed_when_loaded_makes_a_new_generation() -> None:
    scenario = GroupScenario()
    one, _, _ = scenario.stable_group(3)
    scenario.settings = type(scenario.settings)(members_max=2)
    scenario.reload()

    assert scenario.heartbeat(one, 1) is ErrorCode.REBALANCE_IN_PROGRESS


def test_static_member_comes_back_in_the_midst_of_a_change_of_strategies() -> None:
    """Its former self had rejoined already, without the protocol of the last generation."""
    scenario = GroupScenario()
    both = [("range", b"\x00\x00" + bytes(8)), ("sticky", b"\x00\x00" + bytes(8))]
    first = [scenario.join(instance_id=name, protocols=both) for name in ("one", "two")]
    scenario.advance(scenario.settings.initial_rebalance_delay_ms * 2)
    ids = [scenario.response_to(ticket, JoinGroupResponse).member_id for ticket in first]
    assert scenario.group.protocol_name == "range"
    former = scenario.join(ids[0], instance_id="one", protocols=both[1:])
    assert scenario.group.state is ClassicState.PREPARING_REBALANCE

    back = scenario.join(instance_id="one", protocols=both[1:])
    scenario.join(ids[1], instance_id="two", protocols=both[1:])

    assert scenario.code(former) is ErrorCode.FENCED_INSTANCE_ID
    assert scenario.response_to(back, JoinGroupResponse).protocol_name == "sticky"
