"""What a request costs does not grow with the group that it is for: ten thousand members joining must not hold up all others.

Counted are calls of functions, which are the same on every machine, and not time.
"""

from __future__ import annotations

import random
import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

import pytest

from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.base.steps import complete
from odradek.coordinator.group.assignors.assignor import AssignedMember, Assignor
from odradek.coordinator.group.assignors.range_assignor import assign_ranges
from odradek.coordinator.group.assignors.uniform_assignor import assign_uniformly
from odradek.coordinator.group.caller import Caller
from odradek.coordinator.group.consumer import records as consumer_records
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.group.shard import ACTIONS_PER_TURN_MAX, GroupShard
from odradek.coordinator.shard import Moment, Outcome, Ticket
from odradek.metadata.image import EMPTY_IMAGE
from odradek.protocol.internal_records.group import ConsumerGroupRegularExpressionValue
from odradek.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse
from tests.coordinator.group.shard_scenario import ShardScenario

GROUP = "readers"
# Version 3 is the last in which a member joins with one request.
CALLER = Caller(3, "client", "/127.0.0.1")
START = Moment(1_700_000_000_000, 0)
MEMBERS = 500

TraceFunction = Callable[[FrameType, str, Any], Any]


def calls_of(action: Callable[[], object]) -> int:
    """How many functions `action` calls; each element that a generator yields counts as one."""
    count = 0

    def on_event(frame: FrameType, event: str, argument: object) -> None:
        nonlocal count
        count += event == "call"

    sys.setprofile(on_event)
    try:
        action()
    finally:
        sys.setprofile(None)
    return count


def lines_of(action: Callable[[], object]) -> int:
    """How many lines `action` runs; those of a loop count each time."""
    count = 0

    def on_event(frame: FrameType, event: str, argument: object) -> TraceFunction:
        nonlocal count
        count += event == "line"
        return on_event

    before = sys.gettrace()
    sys.settrace(on_event)
    try:
        action()
    finally:
        sys.settrace(before)
    return count


def empty_shard() -> GroupShard:
    shard = GroupShard(lambda: GroupSettings(initial_rebalance_delay_ms=0, consumer_assignment_interval_ms=60_000), random.Random(1))
    shard.on_loaded(EMPTY_IMAGE, START)
    return shard


def replayed(shard: GroupShard, outcome: Outcome) -> Outcome:
    for record in outcome.records:
        if not record.is_applied:
            shard.replay(record, offset=0, producer_id=-1)
    return outcome


def join(shard: GroupShard, number: int, member_id: str = "", metadata: bytes = b"a") -> Outcome:
    request = JoinGroupRequest(
        group_id=GROUP,
        session_timeout_ms=10_000,
        rebalance_timeout_ms=60_000,
        member_id=member_id,
        protocol_type="consumer",
        protocols=[JoinGroupRequestProtocol(name="range", metadata=metadata)],
    )
    return replayed(shard, shard.join(Ticket(number), request, CALLER, START))


def calls_of_joins(count: int) -> tuple[int, int]:
    """What it costs that so many members join, and that they all join again in a rebalance."""
    shard = empty_shard()
    first = calls_of(lambda: [join(shard, number) for number in range(count)])
    (outcome,) = [it for it in shard.act_on_time(Moment(START.wall_ms, 1)) if it.responses]
    ids = [response.member_id for _, response in outcome.responses if isinstance(response, JoinGroupResponse)]
    assert len(ids) == count
    again = calls_of(lambda: [join(shard, count + number, member_id, b"b") for number, member_id in enumerate(ids)])
    return first, again


def test_joining_and_rejoining_cost_the_same_for_each_however_many_there_are() -> None:
    small, large = calls_of_joins(MEMBERS), calls_of_joins(2 * MEMBERS)

    assert [after / before < 2.2 for before, after in zip(small, large, strict=True)] == [True, True], f"{small} {large}"


def calls_of_heartbeat(count: int) -> int:
    """What the heartbeat of a member that has nothing to do costs in a group of so many."""
    shard = empty_shard()
    for number in range(count):
        request = ConsumerGroupHeartbeatRequest(
            group_id=GROUP, member_id=f"member{number}", rebalance_timeout_ms=60_000, subscribed_topic_regex="o.*", topic_partitions=[]
        )
        replayed(shard, shard.consumer_heartbeat(Ticket(number), request, CALLER, START))
    beat = ConsumerGroupHeartbeatRequest(group_id=GROUP, member_id="member0", member_epoch=1)
    # The first one may look at the topics.
    shard.consumer_heartbeat(Ticket(count), beat, CALLER, START)
    return calls_of(lambda: shard.consumer_heartbeat(Ticket(count + 1), beat, CALLER, START))


def test_heartbeat_at_rest_costs_the_same_however_many_members_there_are() -> None:
    assert calls_of_heartbeat(20) == calls_of_heartbeat(60)


def join_consumers(shard: GroupShard, count: int, **subscription: object) -> None:
    for number in range(count):
        details = {"member_id": f"member{number:03}", "rebalance_timeout_ms": 60_000, "topic_partitions": [], **subscription}
        request = ConsumerGroupHeartbeatRequest(group_id=GROUP, **details)  # type: ignore[arg-type]
        replayed(shard, shard.consumer_heartbeat(Ticket(number), request, CALLER, START))


def calls_with_topics(topics: int, members: int, action: Callable[[GroupShard, list[str]], object]) -> int:
    """What `action` costs in a group whose members subscribe to so many topics by an expression."""
    names = [f"orders-{number}" for number in range(topics)]
    shard = ShardScenario(dict.fromkeys(names, 1), consumer_assignment_interval_ms=60_000).shard
    join_consumers(shard, members, subscribed_topic_regex="orders.*")
    return calls_of(lambda: action(shard, names))


class CountedName(str):
    """A name that knows how often names were put into sets or looked up there."""

    hashed = 0

    def __hash__(self) -> int:
        CountedName.hashed += 1
        return super().__hash__()


def test_expiry_looks_at_each_topic_of_a_regular_expression_once() -> None:
    names = [CountedName(f"orders-{number}") for number in range(200)]
    scenario = ShardScenario()
    join_consumers(scenario.shard, 3, subscribed_topic_regex="orders.*")
    resolved = ConsumerGroupRegularExpressionValue(topics=list(names))
    scenario.shard.replay(consumer_records.regular_expression(GROUP, "orders.*", resolved), offset=0, producer_id=-1)
    for name in names:
        scenario.shard.offsets.replay(GROUP, name, 0, CommittedOffset(1, -1, "", 0, -1, ZERO_UUID, 0), producer_id=-1)
    CountedName.hashed = 0

    later_ms = 2 * scenario.settings.offsets_retention_check_interval_ms
    for _ in scenario.shard.act_on_time(Moment(START.wall_ms, later_ms)):
        pass

    assert len(names) <= CountedName.hashed < 10 * len(names)


def test_member_joins_and_leaves_at_the_same_cost_however_many_topics_the_others_read() -> None:
    def come_and_go(shard: GroupShard, names: list[str]) -> None:
        # Nothing is assigned anew by that, which would cost as much as is assigned.
        newcomer = ConsumerGroupHeartbeatRequest(
            group_id=GROUP, member_id="late", rebalance_timeout_ms=60_000, subscribed_topic_regex="orders.*", topic_partitions=[]
        )
        replayed(shard, shard.consumer_heartbeat(Ticket(900), newcomer, CALLER, START))
        newcomer.member_epoch = -1
        replayed(shard, shard.consumer_heartbeat(Ticket(901), newcomer, CALLER, START))

    assert len({calls_with_topics(topics, 3, come_and_go) for topics in (50, 100)}) == 1


@pytest.mark.parametrize("assignor", [assign_ranges, assign_uniformly])
@pytest.mark.parametrize("subscriptions", [1, 2])
def test_assignors_do_not_look_at_each_topic_for_each_member(assignor: Assignor, subscriptions: int) -> None:
    def steps(member_count: int, topic_count: int) -> int:
        topics = [Uuid(number.to_bytes(16)) for number in range(topic_count)]
        said = [frozenset(topics[first:]) for first in range(subscriptions)]
        members = [AssignedMember(f"member{number:03}", None, said[number % subscriptions], {}) for number in range(member_count)]
        return lines_of(lambda: complete(assignor(members, dict.fromkeys(topics, 1))))

    # Twice the members with twice the topics are four times the pairs.
    assert steps(100, 400) < 2.7 * steps(50, 200)


def test_members_who_are_missed_together_are_given_up_a_few_at_a_time() -> None:
    scenario = ShardScenario()
    join_consumers(scenario.shard, 3 * ACTIONS_PER_TURN_MAX, subscribed_topic_names=["orders"])
    late = Moment(START.wall_ms, scenario.settings.consumer_session_timeout_ms)

    outcomes = [replayed(scenario.shard, outcome) for outcome in scenario.shard.act_on_time(late)]

    assert len(outcomes) == ACTIONS_PER_TURN_MAX
    deadline_ms = scenario.shard.next_deadline_ms()
    assert deadline_ms is not None
    assert deadline_ms <= late.monotonic_ms


def test_members_who_say_the_same_share_one_set_of_names_and_it_goes_with_them() -> None:
    """As in the midst of a change of subscriptions: otherwise each of them is compared name by name whenever somebody joins."""
    scenario = ShardScenario()
    for number in range(10):
        join_consumers(scenario.shard, 1, member_id=f"member{number}", subscribed_topic_names=["orders", f"other{number % 2}"])
    assert len({id(member.topic_names) for member in scenario.consumer_group.members.values()}) == 2

    for number in range(100):
        join_consumers(scenario.shard, 1, member_id="fickle", subscribed_topic_names=[f"topic{number}"])
    assert len(scenario.consumer_group._said_names) < 25
