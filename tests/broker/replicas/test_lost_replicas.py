"""Replicas that lose their disk, their log tail or their assignment, on whole simulated nodes."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from odradek.base.identifiers import EARLIEST_TIMESTAMP
from odradek.broker.formatting import format_directories
from odradek.broker.replicas import out_of_range
from odradek.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.protocol.messages.elect_leaders import ElectLeadersRequest, ElectLeadersResponse, TopicPartitions
from tests.broker.quorum.three_nodes import DedicatedCluster, active_controller
from tests.broker.replicas.placed_topic import create_on, move
from tests.broker.replicas.test_deleted_records import delete_below, first_offset
from tests.broker.replicas.test_failed_directory import break_directory
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.network import SimulatedHost
from tests.simulator.machine.world import World

SEGMENT = "/data/orders-0/00000000000000000000.log"


class ThreeBrokers(DedicatedCluster):
    broker_ids = (1, 2, 3)


def run(scenario, *, expects_errors=False, cluster_type=ThreeBrokers):
    world = World(seed=1)
    cluster = cluster_type(world)

    async def started():
        await cluster.start()
        await scenario(cluster)

    world.run(started())
    assert expects_errors or world.mistakes == []


def wipe(cluster, node_id):
    node = cluster.node(node_id)
    filesystem = node.disk.mount()
    filesystem.remove_tree("/data")
    rng = cluster.world.rng_for(f"{node.name}/new disk")
    format_directories(node.settings, cluster._format_request(node_id), filesystem=filesystem, clock=node.clock, rng=rng)
    node.disk.settle()


async def produce(cluster, *values):
    for value in values:
        await cluster.produce("orders", value)


async def crash(cluster, *node_ids):
    for node_id in node_ids:
        await cluster.node(node_id).crash(CrashKind.PROCESS)
        await asyncio.sleep(1)


async def start(cluster, *node_ids):
    for node_id in node_ids:
        await cluster.node(node_id).start()


async def until_isr(cluster, *node_ids):
    async def is_reached():
        return sorted((await cluster.partition("orders")).isr_nodes) == list(node_ids)

    await cluster.until(is_reached)


async def leader(cluster):
    return (await cluster.partition("orders")).leader_id


def test_wiped_last_leader_waits_through_restarts_and_a_controller_failover():
    async def scenario(cluster):
        await create_on(cluster, 3, 2, 1)
        await produce(cluster, b"one")
        await crash(cluster, 2)
        await produce(cluster, b"two")
        await crash(cluster, 1, 3)
        wipe(cluster, 3)

        await start(cluster, 3, 2)
        await asyncio.sleep(2)
        await cluster.node(3).stop()
        await start(cluster, 3)
        active = await active_controller(cluster, cluster.node(3))
        await next(node for node in cluster.controllers if node.name == f"node-{active}").crash(CrashKind.PROCESS)
        await asyncio.sleep(40)
        assert await leader(cluster) == -1

        await start(cluster, 1)
        await until_isr(cluster, 1, 2, 3)
        assert await leader(cluster) == 1
        assert await cluster.values("orders") == [b"one", b"two"]

    run(scenario)


def test_higher_epoch_beats_a_longer_log_of_an_older_epoch():
    async def scenario(cluster):
        await create_on(cluster, 1, 2, 3)
        await produce(cluster, b"one")
        await crash(cluster, 2, 3)
        await produce(cluster, b"abandoned", b"abandoned", b"abandoned")
        await crash(cluster, 1)
        await start(cluster, 2, 3)
        request = ElectLeadersRequest(election_type=1, topic_partitions=[TopicPartitions(topic="orders", partitions=[0])])
        await cluster.world.client("operator", cluster.node(2)).request(request, ElectLeadersResponse, 2)
        await until_isr(cluster, 2, 3)
        await produce(cluster, b"two")
        await crash(cluster, 3, 2)
        wipe(cluster, 2)

        await start(cluster, 1, 2, 3)

        await until_isr(cluster, 1, 2, 3)
        assert await cluster.values("orders") == [b"one", b"two"]

    run(scenario)


def test_last_leader_that_lost_its_log_tail_does_not_truncate_the_others():
    async def scenario(cluster):
        await create_on(cluster, 1, 2, 3)
        await produce(cluster, b"one", b"two")
        await crash(cluster, 3, 2, 1)
        cluster.node(1).disk.mount().unlink(SEGMENT)

        await start(cluster, 1, 2, 3)

        await until_isr(cluster, 1, 2, 3)
        assert await cluster.values("orders") == [b"one", b"two"]

    run(scenario)


def test_unclean_election_of_an_operator_skips_the_wiped_preferred_replica():
    async def scenario(cluster):
        await create_on(cluster, 1, 2, 3)
        await produce(cluster, b"one")
        await crash(cluster, 2, 1, 3)
        wipe(cluster, 1)
        await start(cluster, 1, 2)
        await asyncio.sleep(1)

        request = ElectLeadersRequest(election_type=1, topic_partitions=[TopicPartitions(topic="orders", partitions=[0])])
        await cluster.world.client("operator", cluster.node(2)).request(request, ElectLeadersResponse, 2)

        await until_isr(cluster, 1, 2)
        assert await cluster.values("orders") == [b"one"]

    run(scenario)


def test_replica_on_a_failed_disk_leaves_the_isr_and_does_not_hold_up_writes():
    async def scenario(cluster):
        # The topics on the healthy disk keep the follower's fetch session alive.
        cluster.node(2).configure({"log.dirs": "/data,/other", "metadata.log.dir": "/data"})
        await cluster.node(2).stop()
        follower = cluster.node(2)
        rng = cluster.world.rng_for("second disk")
        request = replace(cluster._format_request(2), ignore_formatted=True)
        format_directories(follower.settings, request, filesystem=follower.disk.mount(), clock=follower.clock, rng=rng)
        await start(cluster, 2)
        for topic in ("first", "orders", "third", "busy"):
            await cluster.create(topic, leader=1)
            await cluster.produce(topic, b"one")
        assert {"orders-0", "busy-0"} <= set(follower.disk.mount().list_names("/other"))

        break_directory(SimpleNamespace(node=follower), "/other")
        await cluster.produce("busy", b"two")

        await asyncio.sleep(2)
        for _ in range(10):
            await asyncio.sleep(0.3)
            assert sorted((await cluster.partition("orders")).isr_nodes) == [1, 3]
        before_ms = follower.clock.now_ms()
        await produce(cluster, b"two")
        assert follower.clock.now_ms() - before_ms < 1_000

    run(scenario, expects_errors=True)


def test_replica_that_was_reassigned_while_its_node_was_down_is_not_reused():
    async def scenario(cluster):
        await create_on(cluster, 1, 3)
        await produce(cluster, b"one")
        await cluster.node(3).stop()
        await move(cluster, 1, 2)

        await start(cluster, 3)

        (name,) = [name for name in cluster.node(3).disk.mount().list_names("/data") if name.startswith("orders-0")]
        assert name.endswith("-stray")
        await move(cluster, 1, 3)

    run(scenario)


async def make_empty_follower_ahead(cluster):
    """Leave broker 2 leading a log that ends at offset 1, and broker 3 stopped with an empty log that starts at offset 4."""
    await create_on(cluster, 1, 2, unclean_leader_election_enable="true")
    await produce(cluster, b"old")
    await cluster.node(2).stop()
    await produce(cluster, b"old", b"old", b"old")
    await delete_below(cluster, 4)
    topic = ReassignableTopic(name="orders", partitions=[ReassignablePartition(partition_index=0, replicas=[1, 2, 3])])
    client = cluster.world.client("mover", cluster.node(1))
    await client.request(AlterPartitionReassignmentsRequest(topics=[topic]), AlterPartitionReassignmentsResponse, 1)
    await until_isr(cluster, 1, 3)
    await cluster.node(3).stop()
    await cluster.node(1).stop()
    await start(cluster, 2)
    await until_isr(cluster, 2)


@pytest.mark.parametrize("new_records", [1, 5])
def test_empty_follower_ahead_of_its_new_leader_copies_everything(new_records):
    async def scenario(cluster):
        await make_empty_follower_ahead(cluster)
        await produce(cluster, *[b"new"] * new_records)

        await start(cluster, 3)

        await until_isr(cluster, 2, 3)
        await cluster.node(2).stop()
        await asyncio.sleep(1)
        assert await cluster.values("orders") == [b"old", *[b"new"] * new_records]

    run(scenario)


def test_follower_that_became_leader_during_an_offset_lookup_keeps_its_log(monkeypatch):
    lookup = out_of_range._leader_offset

    async def scenario(cluster):
        await make_empty_follower_ahead(cluster)

        async def lookup_then_lose_leader(partition, leader_id, brokers, timestamp, timeout_s):
            offset = await lookup(partition, leader_id, brokers, timestamp, timeout_s)
            if timestamp == EARLIEST_TIMESTAMP:
                await crash(cluster, 2)
            return offset

        monkeypatch.setattr(out_of_range, "_leader_offset", lookup_then_lose_leader)
        await start(cluster, 3)

        await until_isr(cluster, 3)
        await asyncio.sleep(2)
        assert await first_offset(cluster) == 4

    run(scenario)


@pytest.mark.parametrize(("has_moved", "limit_ms"), [(True, 3_000), (False, 15_000)])
def test_follower_abandons_a_connect_that_hangs(monkeypatch, has_moved, limit_ms):
    async def scenario(cluster):
        await create_on(cluster, 2, 1)
        connect = SimulatedHost.connect
        is_dropping = True
        has_connected = asyncio.Event()

        async def hanging_connect(self, name, port):
            if (self.name, name) != ("node-1", "node-2"):
                return await connect(self, name, port)
            if is_dropping:
                await asyncio.Event().wait()
            connection = await connect(self, name, port)
            has_connected.set()
            return connection

        await asyncio.sleep(1)
        monkeypatch.setattr(SimulatedHost, "connect", hanging_connect)
        # A new partition makes the follower reconnect.
        await cluster.create("payments", leader=2)
        await asyncio.sleep(0.5)
        is_dropping = False
        if has_moved:
            await cluster.node(2).stop()
            cluster.node(2).configure({"listeners": "PLAINTEXT://node-2:9099"})
            await start(cluster, 2)
            await cluster.create("later", leader=2)

        await asyncio.wait_for(has_connected.wait(), limit_ms / 1000)

    run(scenario)
