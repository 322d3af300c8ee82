"""What a full disk or a lost leadership leaves when it interrupts a write that no client will retry."""

import asyncio
from dataclasses import replace

import pytest

from odradek.base.identifiers import Uuid
from odradek.broker.quorum import controller_driver, log_end_queries
from odradek.broker.quorum.raft_driver import RaftDriver
from odradek.broker.quorum.recovery_driver import RecoveryDriver
from odradek.config.resource_type import ResourceType
from odradek.controller.activation import ABORT_REASON, BOOTSTRAP_NAME
from odradek.controller.controller import Controller
from odradek.controller.unclean_recovery import LogEnd
from odradek.protocol.internal_records.metadata import BeginTransactionRecord, ConfigRecord, PartitionRecord, TopicRecord
from odradek.protocol.messages.create_topics import CreateTopicsRequest
from odradek.storage.errors import NoRoom
from tests.broker.quorum.test_controller_driver import DIRECTORY_ID, formatted, in_a_loop, running
from tests.broker.quorum.three_nodes import Cluster, active_controller
from tests.simulator.machine.world import World

TOPIC_ID = Uuid(b"\x05" * 16)
# What an Apache Kafka controller leaves if it fails inside a metadata transaction.
UNFINISHED = [BeginTransactionRecord(name="unfinished"), TopicRecord(name="never", topic_id=TOPIC_ID)]


def contains(batches, text):
    return any(text.encode() in batch.data for batch in batches)


def fill_disk_once_at(text, monkeypatch):
    """Fail the first commit that contains `text`. The returned list is not empty afterwards."""
    commit, failed = RaftDriver.commit, []

    async def failing(raft, batches):
        if not failed and contains(batches, text):
            failed.append(text)
            raise NoRoom("the disk is full")
        return await commit(raft, batches)

    monkeypatch.setattr(controller_driver, "SHORTAGE_RETRY_S", 0.01)
    monkeypatch.setattr(RaftDriver, "commit", failing)
    return failed


@in_a_loop
async def test_changes_after_an_abort_that_found_the_disk_full_survive_a_restart(monkeypatch):
    filesystem = formatted()
    async with running(filesystem, leaves_in_order=False) as node:
        node.driver.write(UNFINISHED)
    failed = fill_disk_once_at(ABORT_REASON, monkeypatch)

    async with running(filesystem) as node:
        await node.create("orders")

    async with running(filesystem) as node:
        assert failed
        assert list(node.publisher.image.topics.by_name) == ["orders"]


@in_a_loop
async def test_bootstrap_records_that_found_the_disk_full_are_written_later(monkeypatch):
    failed = fill_disk_once_at(BOOTSTRAP_NAME, monkeypatch)

    async with running(formatted()) as node:
        assert failed
        assert node.publisher.image.features.metadata_version is not None


@pytest.mark.parametrize("is_appended", [True, False], ids=["appended", "not appended"])
def test_controller_that_loses_leadership_while_it_aborts_a_transaction_follows_its_successor(is_appended, monkeypatch):
    world = World(seed=1)
    cluster = Cluster(world)
    commit, decide, events = RaftDriver.commit, Controller.decide, []

    def leaving_a_transaction_open(controller, request, situation):
        decision = decide(controller, request, situation)
        is_chosen = isinstance(request, CreateTopicsRequest) and request.topics[0].name == "never"
        return replace(decision, records=UNFINISHED) if is_chosen else decision

    async def resigning(raft, batches):
        if contains(batches, ABORT_REASON) and not events:
            events.append("resigned during the abort")
            if is_appended:
                asyncio.get_running_loop().call_soon(raft.resign)
            else:
                raft.resign()
        high_watermark = await commit(raft, batches)
        if contains(batches, "unfinished"):
            raft.resign()
        return high_watermark

    monkeypatch.setattr(Controller, "decide", leaving_a_transaction_open)
    monkeypatch.setattr(RaftDriver, "commit", resigning)

    async def scenario():
        await cluster.start()
        await cluster.create("never")
        await asyncio.sleep(5)
        await cluster.create("orders")
        await asyncio.sleep(1)

        assert events
        assert [node.is_running and list(node.image.topics.by_name) for node in cluster.nodes] == [["orders"]] * 3

    world.run(scenario())

    assert world.mistakes == []


@in_a_loop
async def test_unclean_recovery_repeats_an_election_that_found_the_disk_full(monkeypatch):
    async def log_ends(brokers, broker_id, queries):
        return dict.fromkeys(queries, LogEnd(0, 10))

    monkeypatch.setattr(log_end_queries, "query_log_ends", log_ends)
    async with running(formatted()) as node:
        recovery = RecoveryDriver(node.driver, None, node.clock)
        node.publisher.add(recovery)
        node.driver.on_active = recovery.wake
        node.driver.write(
            [
                TopicRecord(name="orders", topic_id=TOPIC_ID),
                ConfigRecord(ResourceType.TOPIC, "orders", "unclean.leader.election.enable", "true"),
                PartitionRecord(partition_id=0, topic_id=TOPIC_ID, replicas=[1, 2], isr=[2], leader=-1, directories=[DIRECTORY_ID] * 2),
            ]
        )
        await node.create("first")
        failed = asyncio.Event()

        async def fail_after_the_next_round(batches):
            # As when the election waits behind a slow commit: the next round sees its uncommitted leader.
            while node.driver.controller.recovery.has_leaderless:
                await asyncio.sleep(0.01)
            failed.set()
            raise NoRoom("the disk is full")

        recovering = asyncio.ensure_future(recovery.run())
        with monkeypatch.context() as patch:
            patch.setattr(node.driver.raft, "commit", fail_after_the_next_round)
            await failed.wait()
        await node.create("second")
        for _ in range(300):
            if leader := max(node.publisher.image.topics.partition("orders", 0).leader, 0):
                break
            await asyncio.sleep(0.01)
        recovering.cancel()

    assert leader == 1


@pytest.mark.parametrize("seed", range(3))
def test_controller_with_a_full_disk_resigns_so_that_the_cluster_can_change(seed):
    world = World(seed=seed)
    cluster = Cluster(world)

    async def scenario():
        await cluster.start()
        full_id = await active_controller(cluster, cluster.node(1))
        disk, other = cluster.node(full_id).disk, cluster.node(full_id % 3 + 1)
        capacity_bytes, disk.capacity_bytes = disk.capacity_bytes, 0
        # The NoOpRecords first use up the last block of the log.
        await asyncio.sleep(60)

        assert await active_controller(cluster, other) != full_id

        disk.capacity_bytes = capacity_bytes
        await asyncio.sleep(15)
        await cluster.create("orders")
        await asyncio.sleep(1)
        assert [node.is_running and list(node.image.topics.by_name) for node in cluster.nodes] == [["orders"]] * 3

    world.run(scenario())


def test_cluster_whose_disks_were_all_full_continues_when_there_is_space():
    world = World(seed=1)
    cluster = Cluster(world)

    async def scenario():
        await cluster.start()
        for capacity_bytes in (0, cluster.node(1).disk.capacity_bytes):
            for node in cluster.nodes:
                node.disk.capacity_bytes = capacity_bytes
            await asyncio.sleep(60)
        await cluster.create("orders")
        await asyncio.sleep(1)

        assert [node.is_running and list(node.image.topics.by_name) for node in cluster.nodes] == [["orders"]] * 3

    world.run(scenario())
