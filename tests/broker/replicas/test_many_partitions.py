"""A cluster in the simulator whose brokers follow hundreds of partitions."""

import asyncio

from odradek.base.error_codes import ErrorCode
from odradek.broker.replicas import follower_fetchers
from odradek.protocol.messages.create_topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from tests.broker.quorum.three_nodes import Cluster
from tests.broker.replicas.placed_topic import create_on
from tests.simulator.machine.world import World

WIDE = 300


def test_new_partitions_are_served_and_replicated_without_a_full_fetch_for_each(monkeypatch):
    world = World(seed=1)
    cluster = Cluster(world)
    connects = []
    connect = follower_fetchers._Fetcher._connect
    monkeypatch.setattr(follower_fetchers._Fetcher, "_connect", lambda fetcher: connects.append(fetcher) or connect(fetcher))

    async def scenario():
        await cluster.start()
        client = world.client("creator", cluster.node(1))

        async def create(name, count):
            topic = CreatableTopic(name, -1, -1, [CreatableReplicaAssignment(index, [1, 2]) for index in range(count)])
            response = await client.request(CreateTopicsRequest(topics=[topic], timeout_ms=30_000), CreateTopicsResponse, 7)
            assert response.topics[0].error_code == ErrorCode.NONE

        await create("wide", WIDE)
        last = ListOffsetsTopic(name="wide", partitions=[ListOffsetsPartition(WIDE - 1, -1, -1)])
        listed = await client.request(ListOffsetsRequest(replica_id=-1, topics=[last]), ListOffsetsResponse, 7)
        assert listed.topics[0].partitions[0].error_code == ErrorCode.NONE

        await asyncio.sleep(2)
        connects.clear()
        started = asyncio.get_running_loop().time()
        for number in range(20):
            await create(f"narrow-{number}", 1)
        await cluster.produce("narrow-19", b"replicated")

        # Three hundred partitions allow one reconnect in 150 ms.
        assert len(connects) <= 1 + (asyncio.get_running_loop().time() - started) / 0.150 < 20
        assert (await cluster.partition("narrow-19")).isr_nodes == [1, 2]

    world.run(scenario())

    assert world.mistakes == []


def test_broker_in_controlled_shutdown_does_not_follow_the_new_leader(monkeypatch):
    world = World(seed=1)
    cluster = Cluster(world)
    followers = []
    follow = follower_fetchers._Fetcher.follow

    def record(fetcher, *partition):
        followers.append(fetcher._parts.node_id)
        follow(fetcher, *partition)

    async def scenario():
        await cluster.start()
        await create_on(cluster, 1, 2, 3)
        await cluster.produce("orders", b"one")
        monkeypatch.setattr(follower_fetchers._Fetcher, "follow", record)

        await cluster.node(1).stop()

        await cluster.produce("orders", b"two")
        assert followers == [3]

    world.run(scenario())

    assert world.mistakes == []
