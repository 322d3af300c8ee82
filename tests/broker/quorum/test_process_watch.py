"""How long the partitions of a broker wait for another leader when its process has ended."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.broker.quorum import fencing_log
from odradek.broker.quorum.process_watch import ProcessWatch
from odradek.net.peer_client import Address
from odradek.protocol.messages.add_raft_voter import AddRaftVoterRequest, AddRaftVoterResponse, Listener
from odradek.protocol.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    DescribeQuorumResponse,
)
from tests.broker.quorum.test_dynamic_voters import GrowingCluster
from tests.broker.quorum.three_nodes import CLUSTER_ID, Cluster
from tests.broker.replicas.placed_topic import create_on
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.world import World

SESSION_MS = 6_000


async def active_controller(cluster: Cluster) -> int:
    asked = DescribeQuorumRequestTopicData(
        topic_name="__cluster_metadata", partitions=[DescribeQuorumRequestPartitionData(partition_index=0)]
    )
    response = await cluster.world.client("asker", cluster.nodes[0]).request(
        DescribeQuorumRequest(topics=[asked]), DescribeQuorumResponse, 2
    )
    return response.topics[0].partitions[0].leader_id


@pytest.mark.parametrize(("is_watched", "waited_ms"), [("true", (0, 1_000)), ("false", (SESSION_MS - 2_500, SESSION_MS + 3_000))])
def test_partition_of_a_broker_that_has_ended_is_led_by_another_at_once_or_after_its_session(
    is_watched: str, waited_ms: tuple[int, int]
) -> None:
    world = World(seed=1)
    cluster = Cluster(world, {"odradek.fence.ended.brokers": is_watched, "broker.session.timeout.ms": str(SESSION_MS)})

    async def scenario() -> None:
        await cluster.start()
        controller = await active_controller(cluster)
        victim, heir = (node_id for node_id in (1, 2, 3) if node_id != controller)
        await create_on(cluster, victim, heir)
        clock = world.around.clock

        await cluster.node(victim).crash(CrashKind.PROCESS)
        ended_ms = clock.now_ms()

        async def is_inherited() -> bool:
            return (await cluster.partition("orders")).leader_id == heir

        await cluster.until(is_inherited)
        assert waited_ms[0] <= clock.now_ms() - ended_ms < waited_ms[1]

    world.run(scenario())

    assert world.mistakes == []


def test_mistyped_port_of_a_new_voter_does_not_fence_its_broker():
    world = World(seed=1)
    cluster = GrowingCluster(world)
    for node in cluster.nodes:
        node.configure({"controller.quorum.auto.join.enable": "false"})

    async def scenario():
        await cluster.start()
        await create_on(cluster, 2, 1)
        listener = Listener(name="CONTROLLER", host="node-2", port=1234)
        request = AddRaftVoterRequest(
            cluster_id=CLUSTER_ID, timeout_ms=3_000, voter_id=2, voter_directory_id=Uuid(b"some directory 2"), listeners=[listener]
        )

        response = await world.client("operator", cluster.node(1)).request(request, AddRaftVoterResponse, 0)

        await asyncio.sleep(3)
        assert response.error_code != ErrorCode.NONE
        assert (await cluster.partition("orders")).leader_id == 2

    world.run(scenario())

    assert world.mistakes == []


def test_proxy_that_accepts_and_closes_is_redialled_with_backoff():
    attempts = []

    async def dial(host, port, handler, on_closed):
        attempts.append(host)
        asyncio.get_running_loop().call_later(0.001, on_closed)
        return SimpleNamespace()

    async def scenario():
        brokers = {2: SimpleNamespace(node_id=2, epoch=7, is_fenced=False)}
        metadata = SimpleNamespace(image=SimpleNamespace(cluster=SimpleNamespace(brokers=brokers)))
        peers = SimpleNamespace(address_of=lambda _: Address("proxy", 9092))
        watching = asyncio.ensure_future(ProcessWatch(metadata, peers, SimpleNamespace(dial=dial), 1, pytest.fail).run())
        await asyncio.sleep(10)
        watching.cancel()

    World(seed=1).run(scenario())

    assert 10 <= len(attempts) <= 20


def test_observer_connects_to_no_broker_until_it_is_a_voter():
    events = []

    async def dial(host, port, handler, on_closed):
        events.append("connected")
        return SimpleNamespace()

    async def scenario():
        metadata = SimpleNamespace(image=SimpleNamespace(cluster=SimpleNamespace(brokers={2: SimpleNamespace(epoch=7, is_fenced=False)})))
        peers = SimpleNamespace(address_of=lambda _: Address("node-2", 9092))
        watch = ProcessWatch(metadata, peers, SimpleNamespace(dial=dial), 1, pytest.fail, lambda: "promoted" in events)
        watching = asyncio.ensure_future(watch.run())
        await asyncio.sleep(10)
        events.append("promoted")
        await asyncio.sleep(2)
        watching.cancel()

    World(seed=1).run(scenario())

    assert events == ["promoted", "connected"]


def test_broker_that_sends_heartbeats_is_not_fenced_when_its_port_refuses_connections(monkeypatch):
    world, log = World(seed=1), Mock()
    cluster = Cluster(world, {"connections.max.idle.ms": "6000"})

    async def scenario():
        await cluster.start()
        controller_id = await active_controller(cluster)
        broker_id = controller_id % 3 + 1
        monkeypatch.setattr(fencing_log, "log", log)

        # The broker closes the idle watch connections, and new ones are refused.
        world.around.network.listeners[f"node-{broker_id}", 9092].backlog = 0
        await asyncio.sleep(30)
        assert log.method_calls == []

        await cluster.node(controller_id).crash(CrashKind.PROCESS)
        await asyncio.sleep(15)
        assert [call.kwargs["extra"]["broker"] for call in log.method_calls] == [controller_id]

    world.run(scenario())


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_new_controller_fences_only_its_killed_predecessor_just_after_the_other_ports_began_to_refuse(monkeypatch, seed):
    world, log = World(seed=seed), Mock()
    cluster = Cluster(world)

    async def scenario():
        await cluster.start()
        controller_id = await active_controller(cluster)
        monkeypatch.setattr(fencing_log, "log", log)
        for broker_id in {1, 2, 3} - {controller_id}:
            world.around.network.listeners[f"node-{broker_id}", 9092].backlog = 0
            for end in world.around.network.host(f"node-{broker_id}").connections():
                if end.getsockname()[1] == 9092:
                    end.vanish()

        await cluster.node(controller_id).crash(CrashKind.PROCESS)
        await asyncio.sleep(1.5)
        assert [call.kwargs["extra"]["broker"] for call in log.method_calls] == [controller_id]
        await asyncio.sleep(15)
        assert [call.kwargs["extra"]["broker"] for call in log.method_calls] == [controller_id]

    world.run(scenario())
