"""A follower with so many partitions of one leader that it limits its reconnects, on whole simulated nodes."""

import asyncio

from odradek.broker.replicas.follower_fetchers import RECONNECT_MS_PER_100
from odradek.protocol.messages.create_topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from tests.broker.quorum.three_nodes import Cluster
from tests.simulator.machine.world import World

PARKED_MS = 20_000


class TwoNodes(Cluster):
    broker_ids = (1, 2)


def test_partition_that_is_added_soon_after_a_reconnect_does_not_wait_for_the_parked_fetch(monkeypatch):
    reconnect_ms = 20 * RECONNECT_MS_PER_100
    monkeypatch.setattr("odradek.broker.replicas.follower_fetchers.RECONNECT_MS_PER_100", reconnect_ms)
    world = World(seed=1)
    cluster = TwoNodes(world, {"replica.fetch.wait.max.ms": str(PARKED_MS)})

    async def scenario():
        await cluster.start()
        assignments = [CreatableReplicaAssignment(partition_index=index, broker_ids=[1, 2]) for index in range(100)]
        wide = CreatableTopic(name="wide", num_partitions=-1, replication_factor=-1, assignments=assignments)
        await world.client("creator", cluster.node(1)).request(
            CreateTopicsRequest(topics=[wide], timeout_ms=30_000), CreateTopicsResponse, 7
        )
        await asyncio.sleep(3)
        await cluster.create("first", leader=1)
        await cluster.produce("first", b"after a reconnect")

        await cluster.create("second", leader=1)
        async with asyncio.timeout(2 * reconnect_ms / 1000):
            await cluster.produce("second", b"after the next reconnect")

    world.run(scenario())
    assert world.mistakes == []
