"""Everything that members of classic groups are refused by the coordinator: one case an error, whose name says who gets which.

So `pytest -k FENCED_INSTANCE_ID` shows who is fenced. What the consumer protocol refuses is in `test_consumer_refusals`, offsets are in
`test_offset_refusals`; what is decided before the coordinator is asked, in tests/broker/handlers/test_coordinator_refusals.py. That no
error goes without a case is watched by tests/docs/test_coordinator_errors.py, and that they are Kafka's, by the recorded
conversations of tests/system/conformance/differential.
"""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.group.classic.group import ClassicState
from odradek.protocol.messages.delete_groups import DeleteGroupsResponse
from odradek.protocol.messages.describe_groups import DescribeGroupsResponse
from odradek.protocol.messages.join_group import JoinGroupResponse
from odradek.protocol.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse, MemberIdentity
from tests.coordinator.group.classic.group_scenario import GroupScenario
from tests.coordinator.group.shard_scenario import GROUP
from tests.coordinator.refusal_case import RefusalCase, ids_of

FIRST_GENERATION = 1
OTHER_PROTOCOL = (("other", b"meta"),)


def code_of_join(scenario: GroupScenario, member_id: str = "", **details: object) -> ErrorCode:
    return scenario.code(scenario.join(member_id, **details))  # type: ignore[arg-type]


def join_of_a_group_without_a_name() -> ErrorCode:
    scenario = GroupScenario()
    scenario.group_id = ""
    return code_of_join(scenario)


def join_with_session_of(session_timeout_ms: int) -> ErrorCode:
    return code_of_join(GroupScenario(), session_timeout_ms=session_timeout_ms)


def join_in_a_stable_group(member_id: str = "", **details: object) -> ErrorCode:
    scenario = GroupScenario()
    scenario.stable_group()
    return code_of_join(scenario, member_id, **details)


def join_in_a_full_group() -> ErrorCode:
    scenario = GroupScenario(members_max=2)
    scenario.stable_group(2)
    return code_of_join(scenario)


def join_of_one_who_was_replaced() -> ErrorCode:
    scenario, former = restarted_static_member()
    return code_of_join(scenario, former, instance_id="one")


def join_that_waits_when_its_instance_comes_back() -> ErrorCode:
    scenario = GroupScenario()
    waiting = scenario.join(instance_id="one")
    scenario.join(instance_id="one")
    return scenario.code(waiting)


def join_that_waits_when_it_is_sent_again() -> ErrorCode:
    scenario = GroupScenario()
    member_id, waiting = scenario.join_with_id()
    scenario.join(member_id)
    return scenario.code(waiting)


def join_of_one_with_an_id_who_says_he_is_static() -> ErrorCode:
    scenario = GroupScenario()
    given = scenario.response_to(scenario.join(), JoinGroupResponse).member_id
    return code_of_join(scenario, given, instance_id="one")


def restarted_static_member() -> tuple[GroupScenario, str]:
    """A static member that has come back, and the id of its former self."""
    scenario = GroupScenario()
    first = scenario.join(instance_id="one")
    scenario.advance(scenario.settings.initial_rebalance_delay_ms * 2)
    former = scenario.response_to(first, JoinGroupResponse).member_id
    scenario.sync(former, FIRST_GENERATION, {former: b"all"}, instance_id="one")
    scenario.join(instance_id="one")
    return scenario, former


def group_that_prepares() -> tuple[GroupScenario, str]:
    """A stable member, and another who waits to join."""
    scenario = GroupScenario()
    (member,) = scenario.stable_group()
    scenario.join_with_id()
    assert scenario.group.state is ClassicState.PREPARING_REBALANCE
    return scenario, member


def sync_of_stable(member_id: str | None = None, generation: int = FIRST_GENERATION, **details: object) -> ErrorCode:
    scenario = GroupScenario()
    (member,) = scenario.stable_group()
    return scenario.code(scenario.sync(member if member_id is None else member_id, generation, **details))  # type: ignore[arg-type]


def sync_while_others_join() -> ErrorCode:
    scenario, member = group_that_prepares()
    return scenario.code(scenario.sync(member, FIRST_GENERATION))


def sync_of_a_former_self() -> ErrorCode:
    scenario, former = restarted_static_member()
    return scenario.code(scenario.sync(former, FIRST_GENERATION, instance_id="one"))


def sync_that_waits_when_it_is_sent_again() -> ErrorCode:
    scenario = GroupScenario()
    (first, _), (second, _) = scenario.join_with_id(client_id="a"), scenario.join_with_id(client_id="b")
    scenario.advance(scenario.settings.initial_rebalance_delay_ms * 2)
    follower = second if scenario.group.leader_id == first else first
    waiting = scenario.sync(follower, FIRST_GENERATION)
    scenario.sync(follower, FIRST_GENERATION)
    return scenario.code(waiting)


def sync_too_large_to_be_written() -> ErrorCode:
    scenario = GroupScenario()
    member, _ = scenario.join_with_id()
    scenario.advance(scenario.settings.initial_rebalance_delay_ms * 2)
    scenario.records_max = 0
    return scenario.code(scenario.sync(member, FIRST_GENERATION, {member: b"all"}))


def heartbeat_of_stable(member_id: str | None = None, generation: int = FIRST_GENERATION, **details: object) -> ErrorCode:
    scenario = GroupScenario()
    (member,) = scenario.stable_group()
    return scenario.heartbeat(member if member_id is None else member_id, generation, **details)  # type: ignore[arg-type]


def heartbeat_while_others_join() -> ErrorCode:
    scenario, member = group_that_prepares()
    return scenario.heartbeat(member, FIRST_GENERATION)


def heartbeat_of_a_former_self() -> ErrorCode:
    scenario, former = restarted_static_member()
    return scenario.heartbeat(former, FIRST_GENERATION, instance_id="one")


def leave_of_a_stranger() -> ErrorCode:
    scenario = GroupScenario()
    scenario.stable_group()
    (code,) = scenario.leave(("stranger", None))
    return code


def leave_of_a_former_self() -> ErrorCode:
    scenario, former = restarted_static_member()
    (code,) = scenario.leave((former, "one"))
    return code


def leave_of_an_unknown_group() -> ErrorCode:
    (code,) = GroupScenario().leave(("stranger", None))
    return code


def in_a_group_without_a_name(api: str) -> ErrorCode:
    scenario = GroupScenario()
    scenario.group_id = ""
    match api:
        case "SyncGroup":
            return scenario.code(scenario.sync("stranger", FIRST_GENERATION))
        case "Heartbeat":
            return scenario.heartbeat("stranger", FIRST_GENERATION)
        case _:
            request = LeaveGroupRequest(group_id="", members=[MemberIdentity(member_id="stranger")])
            ticket = scenario.ask(lambda ticket: scenario.shard.leave(ticket, request, scenario.now))
            return ErrorCode(scenario.response_to(ticket, LeaveGroupResponse).error_code)


def deletion(*, is_there: bool) -> ErrorCode:
    scenario = GroupScenario()
    if is_there:
        scenario.stable_group()
    ticket = scenario.ask(lambda ticket: scenario.shard.delete_group(ticket, GROUP))
    return ErrorCode(scenario.response_to(ticket, DeleteGroupsResponse).results[0].error_code)


def description_of_an_unknown_group() -> ErrorCode:
    scenario = GroupScenario()
    caller = scenario.caller(6)
    ticket = scenario.ask(lambda ticket: scenario.shard.describe_classic(ticket, GROUP, caller))
    return ErrorCode(scenario.response_to(ticket, DescribeGroupsResponse).groups[0].error_code)


CASES = [
    RefusalCase("JoinGroup", "a_group_without_a_name", ErrorCode.INVALID_GROUP_ID, join_of_a_group_without_a_name),
    RefusalCase("JoinGroup", "a_session_that_is_too_short", ErrorCode.INVALID_SESSION_TIMEOUT, lambda: join_with_session_of(5_999)),
    RefusalCase("JoinGroup", "a_session_that_is_too_long", ErrorCode.INVALID_SESSION_TIMEOUT, lambda: join_with_session_of(1_800_001)),
    RefusalCase("JoinGroup", "a_negative_session", ErrorCode.INVALID_SESSION_TIMEOUT, lambda: join_with_session_of(-1)),
    RefusalCase("JoinGroup", "a_newcomer_without_an_id", ErrorCode.MEMBER_ID_REQUIRED, lambda: code_of_join(GroupScenario())),
    RefusalCase(
        "JoinGroup", "a_stranger_in_an_unknown_group", ErrorCode.UNKNOWN_MEMBER_ID, lambda: code_of_join(GroupScenario(), "stranger")
    ),
    RefusalCase("JoinGroup", "a_stranger", ErrorCode.UNKNOWN_MEMBER_ID, lambda: join_in_a_stable_group("stranger")),
    RefusalCase(
        "JoinGroup", "an_unknown_instance", ErrorCode.UNKNOWN_MEMBER_ID, lambda: join_in_a_stable_group("stranger", instance_id="one")
    ),
    RefusalCase("JoinGroup", "a_former_self", ErrorCode.FENCED_INSTANCE_ID, join_of_one_who_was_replaced),
    RefusalCase("JoinGroup", "one_whose_instance_comes_back", ErrorCode.FENCED_INSTANCE_ID, join_that_waits_when_its_instance_comes_back),
    RefusalCase("JoinGroup", "one_who_asks_again", ErrorCode.REBALANCE_IN_PROGRESS, join_that_waits_when_it_is_sent_again),
    RefusalCase("JoinGroup", "no_protocols", ErrorCode.INCONSISTENT_GROUP_PROTOCOL, lambda: code_of_join(GroupScenario(), protocols=())),
    RefusalCase("JoinGroup", "no_kind", ErrorCode.INCONSISTENT_GROUP_PROTOCOL, lambda: code_of_join(GroupScenario(), protocol_type="")),
    RefusalCase(
        "JoinGroup", "another_kind", ErrorCode.INCONSISTENT_GROUP_PROTOCOL, lambda: join_in_a_stable_group(protocol_type="connect")
    ),
    RefusalCase(
        "JoinGroup", "no_common_protocol", ErrorCode.INCONSISTENT_GROUP_PROTOCOL, lambda: join_in_a_stable_group(protocols=OTHER_PROTOCOL)
    ),
    RefusalCase("JoinGroup", "one_too_many", ErrorCode.GROUP_MAX_SIZE_REACHED, join_in_a_full_group),
    RefusalCase("JoinGroup", "one_given_an_id_who_is_static", ErrorCode.UNKNOWN_SERVER_ERROR, join_of_one_with_an_id_who_says_he_is_static),
    RefusalCase("SyncGroup", "a_group_without_a_name", ErrorCode.INVALID_GROUP_ID, lambda: in_a_group_without_a_name("SyncGroup")),
    RefusalCase(
        "SyncGroup",
        "an_unknown_group",
        ErrorCode.UNKNOWN_MEMBER_ID,
        lambda: (scenario := GroupScenario()).code(scenario.sync("stranger", 1)),
    ),
    RefusalCase("SyncGroup", "a_stranger", ErrorCode.UNKNOWN_MEMBER_ID, lambda: sync_of_stable("stranger")),
    RefusalCase("SyncGroup", "an_unknown_instance", ErrorCode.UNKNOWN_MEMBER_ID, lambda: sync_of_stable(instance_id="one")),
    RefusalCase("SyncGroup", "a_former_self", ErrorCode.FENCED_INSTANCE_ID, sync_of_a_former_self),
    RefusalCase("SyncGroup", "a_past_generation", ErrorCode.ILLEGAL_GENERATION, lambda: sync_of_stable(generation=0)),
    RefusalCase("SyncGroup", "a_coming_generation", ErrorCode.ILLEGAL_GENERATION, lambda: sync_of_stable(generation=2)),
    RefusalCase("SyncGroup", "another_protocol", ErrorCode.INCONSISTENT_GROUP_PROTOCOL, lambda: sync_of_stable(protocol="other")),
    RefusalCase("SyncGroup", "one_while_others_join", ErrorCode.REBALANCE_IN_PROGRESS, sync_while_others_join),
    RefusalCase("SyncGroup", "one_who_asks_again", ErrorCode.REBALANCE_IN_PROGRESS, sync_that_waits_when_it_is_sent_again),
    RefusalCase("SyncGroup", "an_assignment_too_large", ErrorCode.UNKNOWN_SERVER_ERROR, sync_too_large_to_be_written),
    RefusalCase("Heartbeat", "a_group_without_a_name", ErrorCode.INVALID_GROUP_ID, lambda: in_a_group_without_a_name("Heartbeat")),
    RefusalCase("Heartbeat", "an_unknown_group", ErrorCode.UNKNOWN_MEMBER_ID, lambda: GroupScenario().heartbeat("stranger", 1)),
    RefusalCase("Heartbeat", "a_stranger", ErrorCode.UNKNOWN_MEMBER_ID, lambda: heartbeat_of_stable("stranger")),
    RefusalCase("Heartbeat", "nobody", ErrorCode.UNKNOWN_MEMBER_ID, lambda: heartbeat_of_stable("")),
    RefusalCase("Heartbeat", "an_unknown_instance", ErrorCode.UNKNOWN_MEMBER_ID, lambda: heartbeat_of_stable(instance_id="one")),
    RefusalCase("Heartbeat", "a_former_self", ErrorCode.FENCED_INSTANCE_ID, heartbeat_of_a_former_self),
    RefusalCase("Heartbeat", "a_past_generation", ErrorCode.ILLEGAL_GENERATION, lambda: heartbeat_of_stable(generation=0)),
    RefusalCase("Heartbeat", "a_coming_generation", ErrorCode.ILLEGAL_GENERATION, lambda: heartbeat_of_stable(generation=2)),
    RefusalCase("Heartbeat", "a_negative_generation", ErrorCode.ILLEGAL_GENERATION, lambda: heartbeat_of_stable(generation=-1)),
    RefusalCase("Heartbeat", "one_while_others_join", ErrorCode.REBALANCE_IN_PROGRESS, heartbeat_while_others_join),
    RefusalCase("LeaveGroup", "a_group_without_a_name", ErrorCode.INVALID_GROUP_ID, lambda: in_a_group_without_a_name("LeaveGroup")),
    RefusalCase("LeaveGroup", "an_unknown_group", ErrorCode.UNKNOWN_MEMBER_ID, leave_of_an_unknown_group),
    RefusalCase("LeaveGroup", "a_stranger", ErrorCode.UNKNOWN_MEMBER_ID, leave_of_a_stranger),
    RefusalCase("LeaveGroup", "a_former_self", ErrorCode.FENCED_INSTANCE_ID, leave_of_a_former_self),
    RefusalCase("DeleteGroups", "an_unknown_group", ErrorCode.GROUP_ID_NOT_FOUND, lambda: deletion(is_there=False)),
    RefusalCase("DeleteGroups", "a_group_with_members", ErrorCode.NON_EMPTY_GROUP, lambda: deletion(is_there=True)),
    RefusalCase("DescribeGroups", "an_unknown_group", ErrorCode.GROUP_ID_NOT_FOUND, description_of_an_unknown_group),
]


@pytest.mark.parametrize("case", CASES, ids=ids_of(CASES))
def test_refusal(case: RefusalCase) -> None:
    assert case.ask() is case.code
