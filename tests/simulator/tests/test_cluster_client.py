"""The simulated cluster client follows leaders as a real client does."""

import asyncio
from contextlib import suppress

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from tests.simulator.clients.client import NoResponse
from tests.simulator.cluster_faults import both_ways
from tests.simulator.cluster_simulation import ClusterPlan, cluster_scene
from tests.simulator.machine.world import World
from tests.support.raw_produce import batch_of


def test_fetch_by_name_avoids_a_deposed_leader_once_its_successor_is_known_by_topic_id():
    """The isolated leader does not know of its successor, so it would report the successor's offsets as out of range."""
    world = World(1)
    scene = cluster_scene(world, ClusterPlan(), {"broker.session.timeout.ms": "1500", "broker.heartbeat.interval.ms": "400"})
    client = scene.client("reader")

    async def retried(request, response_type, version):
        while True:
            with suppress(NoResponse):
                return await client.request(request, response_type, version)
            await asyncio.sleep(0.1)

    async def fetch_error(offset):
        topic = FetchTopic(topic="t", partitions=[FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1_000)])
        return (await retried(FetchRequest(topics=[topic]), FetchResponse, 12)).responses[0].partitions[0].error_code

    async def scenario():
        await asyncio.gather(*(node.start() for node in scene.nodes))
        topic = CreatableTopic(name="t", num_partitions=1, replication_factor=3)
        created = await retried(CreateTopicsRequest(topics=[topic], timeout_ms=5_000), CreateTopicsResponse, 7)
        assert await fetch_error(0) == ErrorCode.NONE
        leader, *_ = scene.view.leaders.values()
        deposed = scene.nodes[leader.node_id - 1]
        scene.around.network.links.cut(list(both_ways([deposed.name], [node.name for node in scene.nodes if node is not deposed])))
        await asyncio.sleep(15)
        part = PartitionProduceData(0, batch_of([b"new"], timestamp_ms=scene.now_ms))
        data = TopicProduceData(topic_id=created.topics[0].topic_id, partition_data=[part])
        produced = await retried(ProduceRequest(acks=-1, timeout_ms=30_000, topic_data=[data]), ProduceResponse, 13)
        assert produced.responses[0].partition_responses[0].error_code == ErrorCode.NONE

        assert ErrorCode(await fetch_error(1)) is ErrorCode.NONE

    world.run(scenario())
