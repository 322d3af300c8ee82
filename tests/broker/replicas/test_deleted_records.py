"""DeleteRecords in a cluster: the response waits until every live replica has deleted as much (`DelayedDeleteRecords`)."""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP
from odradek.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsPartitionResult,
    DeleteRecordsRequest,
    DeleteRecordsResponse,
    DeleteRecordsTopic,
)
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from tests.broker.quorum.three_nodes import Cluster
from tests.broker.replicas.placed_topic import create_on
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.links import both_ways
from tests.simulator.machine.world import World


async def delete_below(cluster: Cluster, offset: int, *, timeout_ms: int = 4_000) -> DeleteRecordsPartitionResult:
    leader = (await cluster.partition("orders")).leader_id
    topic = DeleteRecordsTopic(name="orders", partitions=[DeleteRecordsPartition(partition_index=0, offset=offset)])
    client = cluster.world.client("cleaner", cluster.node(leader))
    response = await client.request(DeleteRecordsRequest(topics=[topic], timeout_ms=timeout_ms), DeleteRecordsResponse, 2)
    return response.topics[0].partitions[0]


async def first_offset(cluster: Cluster) -> int:
    leader = (await cluster.partition("orders")).leader_id
    topic = ListOffsetsTopic(name="orders", partitions=[ListOffsetsPartition(partition_index=0, timestamp=EARLIEST_TIMESTAMP)])
    client = cluster.world.client("reader", cluster.node(leader))
    response = await client.request(ListOffsetsRequest(topics=[topic]), ListOffsetsResponse, 7)
    return response.topics[0].partitions[0].offset


def test_deleted_records_are_gone_when_another_node_leads() -> None:
    world = World(seed=1)
    cluster = Cluster(world)

    async def scenario() -> None:
        await cluster.start()
        await create_on(cluster, 1, 2, 3)
        for value in (b"one", b"two", b"three"):
            await cluster.produce("orders", value)

        result = await delete_below(cluster, 2)
        assert (result.error_code, result.low_watermark) == (ErrorCode.NONE, 2)
        await cluster.node(1).crash(CrashKind.PROCESS)
        await cluster.produce("orders", b"four")

        assert await first_offset(cluster) == 2

    world.run(scenario())

    assert world.mistakes == []


def test_deletion_that_the_followers_are_too_slow_for_is_timed_out_and_carried_out_all_the_same() -> None:
    world = World(seed=2)
    cluster = Cluster(world)

    async def scenario() -> None:
        await cluster.start()
        await create_on(cluster, 1, 2, 3)
        for value in (b"one", b"two"):
            await cluster.produce("orders", value)

        followers = list(both_ways(["node-1"], ["node-2", "node-3"]))
        world.around.network.links.slow_down(followers, extra_ms=50)
        assert (await delete_below(cluster, 1, timeout_ms=0)).error_code == ErrorCode.REQUEST_TIMED_OUT
        world.around.network.links.mend(followers)

        assert await first_offset(cluster) == 1
        assert (await delete_below(cluster, 1)).error_code == ErrorCode.NONE

    world.run(scenario())

    assert world.mistakes == []
