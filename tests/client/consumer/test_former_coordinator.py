"""A member reads committed offsets only from the coordinator that it has joined."""

import asyncio

from odradek.client import Consumer, TopicPartition
from odradek.protocol.messages.find_coordinator import Coordinator, FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupResponse
from odradek.protocol.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse
from odradek.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchResponse,
    OffsetFetchResponseGroup,
    OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
)
from odradek.protocol.messages.sync_group import SyncGroupRequest, SyncGroupResponse
from tests.client.scripted_broker import ScriptedBroker

ORDERS = TopicPartition("orders", 0)


def offsets(offset):
    topic = OffsetFetchResponseTopics(name="orders", partitions=[OffsetFetchResponsePartitions(partition_index=0, committed_offset=offset)])
    return OffsetFetchResponse(groups=[OffsetFetchResponseGroup(group_id="readers", topics=[topic])])


def test_the_offsets_of_a_former_coordinator_are_ignored():
    outdated_lookups, brokers = [], {}

    def script(offset):
        def respond(request, version):
            match request:
                case FindCoordinatorRequest():
                    node_id = outdated_lookups.pop() if outdated_lookups else 1
                    return FindCoordinatorResponse(coordinators=[Coordinator("readers", node_id, "127.0.0.1", brokers[node_id].port)])
                case JoinGroupRequest():
                    return JoinGroupResponse(generation_id=1, protocol_name=request.protocols[0].name, leader="other", member_id="me")
                case OffsetFetchRequest():
                    return offsets(offset)
            usual = {SyncGroupRequest: SyncGroupResponse, HeartbeatRequest: HeartbeatResponse, LeaveGroupRequest: LeaveGroupResponse}
            return usual[type(request)]() if type(request) in usual else None

        return respond

    async def run():
        async with ScriptedBroker(script(9)) as brokers[1], ScriptedBroker(script(5)) as brokers[2]:
            settings = {"group.id": "readers", "group.protocol": "classic", "enable.auto.commit": False}
            async with Consumer(f"127.0.0.1:{brokers[1].port}", settings) as consumer:
                await consumer.subscribe("orders")
                while consumer.membership.generation != 1:
                    await consumer.get_many(timeout_s=0.02)
                outdated_lookups.append(2)
                assert await consumer.committed([ORDERS]) == {ORDERS: 9}

    asyncio.run(asyncio.wait_for(run(), 60))
