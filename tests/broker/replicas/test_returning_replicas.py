"""Replicas that return with a log that cannot be trusted as it is, on whole simulated nodes."""

import asyncio

import pytest

from odradek.broker.quorum import recovery_driver
from odradek.broker.replicas import out_of_range
from odradek.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.broker.quorum.three_nodes import DedicatedCluster
from tests.broker.replicas.placed_topic import create_on, move
from tests.broker.replicas.test_lost_replicas import crash, leader, make_empty_follower_ahead, produce, run, start, until_isr, wipe


class FourBrokers(DedicatedCluster):
    broker_ids = (1, 2, 3, 4)


async def write(cluster, key, value):
    batch = encode_batch([Record(0, cluster.world.around.clock.now_ms(), key, value)])
    topic = TopicProduceData(name="orders", partition_data=[PartitionProduceData(index=0, records=batch)])
    client = cluster.world.client("producer", cluster.node(await leader(cluster)))
    response = await client.request(ProduceRequest(acks=-1, timeout_ms=5000, topic_data=[topic]), ProduceResponse, 9)
    assert response.responses[0].partition_responses[0].error_code == 0


async def start_move(cluster, *replicas):
    """Start a reassignment, or cancel the running one if there are no `replicas`."""
    topic = ReassignableTopic(name="orders", partitions=[ReassignablePartition(partition_index=0, replicas=list(replicas) or None)])
    client = cluster.world.client("mover", cluster.node(await leader(cluster)))
    await client.request(AlterPartitionReassignmentsRequest(topics=[topic]), AlterPartitionReassignmentsResponse, 1)


def strays(cluster, node_id):
    return [name for name in cluster.node(node_id).disk.mount().list_names("/data") if name.endswith("-stray")]


@pytest.mark.parametrize("is_leader_up", [True, False])
def test_deleted_key_stays_deleted_when_a_replica_is_moved_away_and_back_during_one_outage(is_leader_up):
    async def scenario(cluster):
        await create_on(cluster, 1, 3, cleanup_policy="compact", segment_ms="1000", delete_retention_ms="0", min_cleanable_dirty_ratio="0")
        await write(cluster, b"deleted", b"secret")
        await cluster.node(3).stop()
        await move(cluster, 1)
        await write(cluster, b"deleted", None)
        for _ in range(4):
            await asyncio.sleep(16)
            await write(cluster, b"other", b"kept")
        assert set(await cluster.values("orders")) == {b"kept"}
        await start_move(cluster, 1, 3)

        if is_leader_up:
            await start(cluster, 3)
        else:
            await cluster.node(1).stop()
            await start(cluster, 3)
            # Without a leader, this log may be the last copy.
            assert strays(cluster, 3) == []
            await start(cluster, 1)

        await until_isr(cluster, 1, 3)
        await cluster.node(1).stop()
        await asyncio.sleep(1)
        assert set(await cluster.values("orders")) == {b"kept"}

    run(scenario)


def test_replica_of_an_uncompacted_topic_resumes_its_reassignment_after_a_restart():
    async def scenario(cluster):
        await create_on(cluster, 1)
        await produce(cluster, b"one")
        await cluster.node(2).stop()
        await start_move(cluster, 1, 2, 3)
        await until_isr(cluster, 1, 3)
        await cluster.node(3).stop()

        await start(cluster, 3)

        await until_isr(cluster, 1, 3)
        assert strays(cluster, 3) == []

    run(scenario)


def test_empty_follower_at_the_leaders_log_end_joins_the_isr_only_after_it_has_copied_the_log(monkeypatch):
    reset = out_of_range._leader_offset

    async def scenario(cluster):
        await make_empty_follower_ahead(cluster)
        # Both logs now end at offset 4, but broker 3 has none of the records.
        await produce(cluster, b"new", b"new", b"new")
        may_continue = asyncio.Event()

        async def slow_lookup(*arguments):
            await may_continue.wait()
            return await reset(*arguments)

        monkeypatch.setattr(out_of_range, "_leader_offset", slow_lookup)
        await start(cluster, 3)
        await asyncio.sleep(3)
        assert (await cluster.partition("orders")).isr_nodes == [2]

        may_continue.set()
        await until_isr(cluster, 2, 3)
        await crash(cluster, 2)
        assert await cluster.values("orders") == [b"old", b"new", b"new", b"new"]

    run(scenario)


def test_replica_of_a_cancelled_reassignment_is_not_elected_when_it_is_added_again():
    async def scenario(cluster):
        await create_on(cluster, 1, 2, min_insync_replicas="2")
        await produce(cluster, b"one")
        await cluster.node(2).stop()
        await cluster.node(4).stop()
        # Broker 4 is down, so this reassignment cannot complete.
        await start_move(cluster, 3, 4)
        await until_isr(cluster, 1, 3)
        await start_move(cluster)
        await asyncio.sleep(1)
        await cluster.node(3).stop()
        await start_move(cluster, 3, 4)
        await cluster.node(1).stop()

        await start(cluster, 3)
        await asyncio.sleep(2)
        await start(cluster, 1)

        await until_isr(cluster, 1, 3)
        assert await cluster.values("orders") == [b"one"]

    run(scenario, cluster_type=FourBrokers)


def test_controller_warns_when_it_cannot_query_the_brokers(monkeypatch):
    warnings = []
    monkeypatch.setattr(recovery_driver.log, "warning", lambda message, extra: warnings.append(extra))

    async def scenario(cluster):
        for controller in cluster.controllers:
            await controller.stop()
            protocols = "CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT"
            controller.configure({"inter.broker.listener.name": "INTERNAL", "listener.security.protocol.map": protocols})
            await controller.start()
        await create_on(cluster, 1, 2)
        await produce(cluster, b"one")
        await crash(cluster, 2, 1)
        wipe(cluster, 1)

        await start(cluster, 1, 2)
        await asyncio.sleep(20)

        assert sorted(warning["broker"] for warning in warnings) == [1, 2]
        assert "listener INTERNAL" in warnings[0]["reason"]

    run(scenario)


def test_log_with_a_gap_loses_the_unclean_recovery_to_a_complete_one():
    async def scenario(cluster):
        await create_on(cluster, 1, 2, segment_ms="100", write_caching="true")
        for value in (b"one", b"two", b"three"):
            await produce(cluster, value)
            await asyncio.sleep(0.2)
        await crash(cluster, 2, 1)
        filesystem = cluster.node(1).disk.mount()
        # Only a segment past the recovery point can be lost.
        filesystem.unlink("/data/recovery-point-offset-checkpoint")
        for name in filesystem.list_names("/data/orders-0"):
            if name.startswith(f"{1:020}."):
                filesystem.unlink(f"/data/orders-0/{name}")
        assert f"{2:020}.log" in filesystem.list_names("/data/orders-0")

        await start(cluster, 1, 2)

        await until_isr(cluster, 1, 2)
        assert await leader(cluster) == 2

    run(scenario)
