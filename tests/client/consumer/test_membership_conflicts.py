"""A consumer does not keep reading partitions that other members may own, and does not wait silently for an instance id."""

import asyncio

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client import blocking
from odradek.client.consumer.errors import CommitFailed
from odradek.client.errors import BrokerError
from odradek.client.membership.core.epoch_state import PATIENCE_S
from odradek.protocol.messages.heartbeat import HeartbeatResponse
from odradek.protocol.messages.leave_group import MemberIdentity
from tests.client.consumer.groups import BOTH_PROTOCOLS, Group, poll_until, run


@BOTH_PROTOCOLS
def test_subscribe_replaces_a_manual_assignment(node, protocol):
    manual, group = Group(node, 3), Group(node, 1, protocol=protocol)

    async def scenario():
        async with group.consumer() as consumer:
            await consumer.assign([manual.first])
            await consumer.get()
            await consumer.subscribe(group.name)
            assert not consumer.assignment
            assert (await consumer.get()).topic == group.name
            assert await consumer.committed([manual.first]) == {manual.first: 1}

    run(scenario())


def test_blocking_subscribe_continues_where_the_manual_assignment_stopped(node):
    group = Group(node, 3)
    with group.consumer({"auto.offset.reset": "latest"}, kind=blocking.Consumer) as consumer:
        consumer.assign([group.first])
        consumer.seek(group.first, 0)
        assert consumer.get(timeout_s=30).offset == 0
        consumer.subscribe(group.name)
        assert consumer.get(timeout_s=30).offset == 1


def test_rejected_commit_evicts_before_the_next_heartbeat(node):
    group, lost = Group(node, 3), []

    async def scenario():
        async with group.consumer({"heartbeat.interval.ms": 20_000, "enable.auto.commit": False}) as consumer:
            await consumer.subscribe(group.name, on_lost=lost.extend)
            await consumer.get()
            await consumer._member._coordinator.leave([MemberIdentity(member_id=consumer.membership.member_id)])
            with pytest.raises(CommitFailed):
                await consumer.commit()
            assert ((await consumer.get()).offset, lost) == (0, [group.first])

    run(scenario())


@pytest.mark.parametrize(
    ("protocol", "settings"), [("classic", {"session.timeout.ms": 10_000}), ("consumer", {"request.timeout.ms": 5_000})]
)
def test_heartbeat_times_out_before_the_session(node, protocol, settings):
    group = Group(node, protocol=protocol)

    async def scenario():
        async with group.consumer(settings) as consumer:
            await consumer.subscribe(group.name)
            await poll_until(lambda: consumer.assignment, consumer)
            coordinator, timeouts = consumer._member._coordinator, asyncio.Queue()

            async def ask(request, response_type, timeout_s=None):
                del coordinator.ask
                timeouts.put_nowait(timeout_s)
                return HeartbeatResponse(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)

            coordinator.ask = ask
            return await timeouts.get()

    assert run(scenario()) == 5


def test_instance_id_that_stays_in_use_is_reported(node, monkeypatch):
    monkeypatch.setitem(PATIENCE_S, ErrorCode.UNRELEASED_INSTANCE_ID, 0.2)
    group, settings = Group(node, protocol="consumer"), {"group.instance.id": "one"}

    async def scenario():
        async with group.consumer(settings) as first, group.consumer(settings) as second:
            await first.subscribe(group.name)
            await poll_until(lambda: first.assignment, first)
            await second.subscribe(group.name)
            with pytest.raises(BrokerError, match="UNRELEASED_INSTANCE_ID"):
                await second.get(timeout_s=10)

    run(scenario())
