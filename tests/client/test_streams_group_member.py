"""`StreamsGroupMember` against a node: hand-over, fencing, lost responses, shutdown and fatal errors."""

import asyncio
import itertools
from contextlib import closing

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client import (
    BrokerError,
    CommitFailed,
    ConnectionLost,
    OffsetAndMetadata,
    StreamsGroupMember,
    StreamsStatus,
    StreamsSubtopology,
    TopicPartition,
)
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.protocol.messages.streams_group_heartbeat import StreamsGroupHeartbeatResponse
from tests.streams.runtime.harness import in_loop
from tests.support.cluster_work import ClusterWork
from tests.support.node_in_process import NodeInProcess
from tests.support.patient_loop import run_patiently
from tests.support.polling import until

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.assignment.interval.ms": "0",
    "group.streams.min.heartbeat.interval.ms": "30",
    "group.streams.heartbeat.interval.ms": "30",
}
OFFSETS = {TopicPartition("in", index): OffsetAndMetadata(1) for index in range(2)}
_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def node():
    with NodeInProcess(SETTINGS) as started, closing(ClusterWork("127.0.0.1", started.port)) as work:
        work.create_topic("in", 2)
        yield started


@pytest.fixture
def member(node):
    group_id = f"group-{next(_NUMBERS)}"

    def new(settings=None, subtopology_id="0"):
        topology = [StreamsSubtopology(subtopology_id=subtopology_id, source_topics=["in"])]
        given = {"group.id": group_id, **(settings or {})}
        return StreamsGroupMember(f"127.0.0.1:{node.port}", given, subtopologies=topology, process_id=str(next(_NUMBERS)))

    return new


async def assignment_with(member, count):
    return await until(lambda: (found := member.poll()) and len(found.active) == count and found)


@in_loop
async def test_static_member_keeps_its_tasks_while_it_restarts(member):
    static = {"group.instance.id": "worker-1"}
    async with member() as other:
        other.acknowledge(await assignment_with(other, 2))
        async with member(static) as first:
            other.acknowledge(await assignment_with(other, 1))
            tasks = (await assignment_with(first, 1)).active
        async with member(static) as successor:
            assert (await assignment_with(successor, 1)).active == tasks
            await successor.commit(OFFSETS)


@in_loop
async def test_task_moves_only_after_its_owner_acknowledges(member):
    async with member() as first:
        first.acknowledge(await assignment_with(first, 2))
        async with member() as second:
            smaller = await assignment_with(first, 1)
            await asyncio.sleep(0.2)
            assert second.poll().active == frozenset()
            await first.commit(OFFSETS)

            first.acknowledge(smaller)
            assert (await assignment_with(second, 1)).active | smaller.active == {("0", 0), ("0", 1)}


@pytest.mark.parametrize("is_acknowledged_late", [False, True])
@in_loop
async def test_polling_again_does_not_release_the_tasks_of_an_unacknowledged_assignment(member, is_acknowledged_late):
    async with member() as first:
        larger = await assignment_with(first, 2)
        async with member() as second:
            smaller = await assignment_with(first, 1)
            await assignment_with(second, 0)
            await asyncio.sleep(0.3)
            if is_acknowledged_late:
                first.acknowledge(larger)
                await asyncio.sleep(0.2)
            assert second.poll().active == frozenset()

            first.acknowledge(smaller)
            await assignment_with(second, 1)


def test_member_that_stops_polling_loses_its_tasks_and_rejoins(member):
    async def scenario():
        async with member({"max.poll.interval.ms": 1_000}) as stalled:
            stalled.acknowledge(await assignment_with(stalled, 2))
            await until(lambda: stalled.membership.is_lost)
            with pytest.raises(CommitFailed):
                await stalled.commit(OFFSETS)

            lost = stalled.poll()
            assert (lost.is_lost, lost.active) == (True, frozenset())
            stalled.acknowledge(lost)
            stalled.acknowledge(await assignment_with(stalled, 2))
            await stalled.commit(OFFSETS)

    run_patiently(scenario())


@in_loop
async def test_assignment_is_recovered_from_a_broker_that_does_not_resend_it(member, monkeypatch):
    ask, dropped = GroupCoordinator.ask, []

    async def lose_growth(coordinator, request, *arguments):
        response = await ask(coordinator, request, *arguments)
        has_tasks = isinstance(response, StreamsGroupHeartbeatResponse) and request.active_tasks and response.active_tasks
        if has_tasks and len(response.active_tasks[0].partitions) > len(request.active_tasks[0].partitions):
            dropped.append(response)
            response.active_tasks = response.standby_tasks = response.warmup_tasks = None
            if len(dropped) == 1:
                raise ConnectionLost("the test dropped the response")
        return response

    async with member() as first:
        await assignment_with(first, 2)
        async with member() as second:
            first.acknowledge(await assignment_with(first, 1))
            await assignment_with(second, 1)
            monkeypatch.setattr(GroupCoordinator, "ask", lose_growth)
        await assignment_with(first, 2)
    assert dropped


@in_loop
async def test_transient_server_error_is_retried(member, monkeypatch):
    ask, failures = GroupCoordinator.ask, [StreamsGroupHeartbeatResponse(error_code=ErrorCode.UNKNOWN_SERVER_ERROR)] * 2

    async def fail_first(*arguments):
        return failures.pop() if failures else await ask(*arguments)

    monkeypatch.setattr(GroupCoordinator, "ask", fail_first)
    async with member() as joining:
        await assignment_with(joining, 2)


@in_loop
async def test_shutdown_request_reaches_the_others_and_another_topology_is_fatal(member):
    async with member() as first:
        await assignment_with(first, 2)
        async with member(subtopology_id="1") as other:
            with pytest.raises(BrokerError, match=r"Topology updates .* group\.protocol=classic.* `odradek group delete \S+`"):
                await until(other.poll)
        async with member() as failing:
            await failing.request_shutdown()
        await until(lambda: StreamsStatus.SHUTDOWN_APPLICATION in first.statuses)
