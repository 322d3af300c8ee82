"""Offset gaps that a follower copies from its leader must not count as lost records in an unclean recovery."""

import asyncio

from odradek.base.identifiers import DEBUGGING_REPLICA_ID, LATEST_TIMESTAMP
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from tests.broker.replicas.placed_topic import create_on, move
from tests.broker.replicas.test_deleted_records import delete_below
from tests.broker.replicas.test_lost_replicas import crash, leader, produce, run, start, until_isr, wipe
from tests.broker.replicas.test_returning_replicas import write
from tests.simulator.machine.disk import CrashKind


async def reported_log_end(cluster, node_id):
    topic = ListOffsetsTopic(name="orders", partitions=[ListOffsetsPartition(partition_index=0, timestamp=LATEST_TIMESTAMP)])
    request = ListOffsetsRequest(replica_id=DEBUGGING_REPLICA_ID, topics=[topic])
    response = await cluster.world.client("controller", cluster.node(node_id)).request(request, ListOffsetsResponse, 5)
    return response.topics[0].partitions[0].offset


async def add_broker_2_and_kill_both(cluster):
    """Broker 2 is in the ISR when it is killed, but its busy disk has not taken a recovery point checkpoint yet."""
    cluster.node(2).slow_down_disk(1000)
    await move(cluster, 1, 2)
    await cluster.node(2).crash(CrashKind.PROCESS)
    cluster.node(2).slow_down_disk(0)
    await asyncio.sleep(1)
    await crash(cluster, 1)


def test_new_replica_that_starts_past_offset_zero_beats_a_wiped_leader():
    async def scenario(cluster):
        await create_on(cluster, 1)
        await produce(cluster, b"deleted", b"kept")
        await delete_below(cluster, 1)
        await add_broker_2_and_kill_both(cluster)
        wipe(cluster, 1)

        await start(cluster, 1)
        await asyncio.sleep(1)
        await start(cluster, 2)

        await until_isr(cluster, 1, 2)
        assert await leader(cluster) == 2
        assert await reported_log_end(cluster, 2) == 2

    run(scenario)


def test_new_replica_of_a_compacted_log_reports_the_records_after_a_gap():
    async def scenario(cluster):
        await create_on(cluster, 1, cleanup_policy="compact", segment_ms="100", min_cleanable_dirty_ratio="0")
        for key in (b"a", b"b", b"b", b"b", b"c"):
            await write(cluster, key, b"value")
            await asyncio.sleep(0.2)
        await asyncio.sleep(16)
        await add_broker_2_and_kill_both(cluster)

        await start(cluster, 2)

        assert await reported_log_end(cluster, 2) == 5

    run(scenario)
