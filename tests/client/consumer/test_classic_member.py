"""A member of the classic protocol whose user is busy with records while a rebalance ends."""

from __future__ import annotations

import asyncio
import random
from types import SimpleNamespace
from typing import Any

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.classic_member import ClassicMember
from odradek.client.consumer.core.assignors import BuiltInAssignor
from odradek.client.consumer.core.classic_protocol import ASSIGNMENT_VERSION
from odradek.client.consumer.group_member import MemberSettings
from odradek.coordinator.group.classic.consumer_metadata import encode_assignment
from odradek.protocol.internal_records.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolAssignmentTopicPartition
from odradek.protocol.message import Message
from odradek.protocol.messages.heartbeat import HeartbeatResponse
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupResponse
from odradek.protocol.messages.sync_group import SyncGroupRequest, SyncGroupResponse
from tests.client.consumer.test_consumer_member import Rebalancing
from tests.support.polling import TIMEOUT_S

SETTINGS = MemberSettings(assignors=[BuiltInAssignor("range")], session_timeout_ms=6_000, rebalance_timeout_ms=15_000, heartbeat_ms=1)
GIVEN = TopicPartition("orders", 0)


class Coordinator:
    """Another member leads the group, and gives this one `GIVEN`. `code` is what heartbeats hear."""

    group_id = "readers"
    requester = SimpleNamespace(pool=SimpleNamespace(rng=random.Random(0)))

    def __init__(self, code: ErrorCode) -> None:
        self._code = code
        self.heard_heartbeat = asyncio.Event()

    async def ask(self, request: Message, *_: object) -> Message:
        match request:
            case JoinGroupRequest():
                return JoinGroupResponse(generation_id=1, protocol_name="range", leader="another", member_id="this one")
            case SyncGroupRequest():
                topics = [ConsumerProtocolAssignmentTopicPartition(topic=GIVEN.topic, partitions=[GIVEN.partition])]
                assignment = ConsumerProtocolAssignment(assigned_partitions=topics, user_data=None)
                return SyncGroupResponse(assignment=encode_assignment(assignment, ASSIGNMENT_VERSION))
        self.heard_heartbeat.set()
        return HeartbeatResponse(error_code=self._code)


@pytest.mark.parametrize(("code", "owned"), [(ErrorCode.NONE, {GIVEN}), (ErrorCode.UNKNOWN_MEMBER_ID, set())])
def test_member_stays_by_heartbeats_when_its_user_has_not_asked_since_it_joined(code: ErrorCode, owned: set[TopicPartition]) -> None:
    async def scenario() -> frozenset[TopicPartition]:
        coordinator: Any = Coordinator(code)
        member = ClassicMember(coordinator, SETTINGS, Rebalancing(), coordinator)
        member.subscribe(frozenset({"orders"}))
        await member.settle()
        staying = asyncio.create_task(member.run(lambda: True))
        await asyncio.wait_for(coordinator.heard_heartbeat.wait(), TIMEOUT_S)
        # The response is taken in behind that.
        await asyncio.sleep(0)
        staying.cancel()
        await member.settle()
        return member.owned

    assert asyncio.run(scenario()) == owned
