"""A corrupt replica is repaired from the others, and a range that is known to be corrupt is never served."""

import asyncio
from functools import partial

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.records.batch import iterate_batches
from tests.simulator.checkers.replica_checks import batches_of, check_replicas
from tests.simulator.lasting.cluster import TOPIC, fetch_from, run_cluster, succeeds, write
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.disk_operations import Fault, MachineCrashed, Operation

SEGMENT = f"/data/{TOPIC}-0/{0:020}.log"
VALUES = [b"%02d" % number + bytes(1_000) for number in range(30)]
SMALL_SEGMENTS = {"internal.segment.bytes": "25000"}
# Positions in a batch.
LENGTH, MAGIC, RECORDS = 9, 16, 100


@pytest.fixture
def scrubs_often(monkeypatch):
    monkeypatch.setattr("odradek.broker.upkeep.SCRUB_DELAY_S", 0)
    monkeypatch.setattr("odradek.broker.logs.scrubber.REST_S", 3)


def segment_of(node):
    return node.disk.mount().read_bytes(SEGMENT)


def corrupt(node, offset, field=RECORDS):
    position = next(batch.position for batch in iterate_batches(segment_of(node)) if batch.header.base_offset == offset)
    node.disk.mount().stored_file(SEGMENT).flip_bit(position + field, 2)


def strays_of(node):
    return [name for name in node.disk.mount().list_names("/data") if name.endswith("-stray")]


async def write_all(cluster):
    for value in VALUES:
        await write(cluster, value)


async def until(condition):
    async with asyncio.timeout(90):
        while not condition():
            await asyncio.sleep(0.01)


async def error_at(cluster, node_id, offset):
    return (await fetch_from(cluster.world.client("consumer", cluster.node(node_id)), offset)).error_code


@pytest.mark.parametrize(("field", "configs"), [(RECORDS, SMALL_SEGMENTS), (RECORDS, {}), (LENGTH, SMALL_SEGMENTS), (MAGIC, {})])
def test_leader_repairs_the_batch_at_which_a_follower_is_stuck(field, configs):
    async def scenario(cluster):
        await cluster.start(configs=configs)
        await cluster.node(3).stop()
        await write_all(cluster)
        corrupt(cluster.node(1), 5, field)

        await cluster.node(3).start()
        await cluster.scene.until_whole()

        await write(cluster, b"after")
        assert await cluster.values() == [*VALUES, b"after"]
        check_replicas(cluster.nodes, TOPIC, 0, len(VALUES))

    run_cluster(scenario)


@pytest.mark.parametrize("node_id", [1, 2], ids=["leader", "follower"])
def test_active_segment_is_repaired_during_writes_although_no_replica_is_stuck(scrubs_often, node_id):
    async def scenario(cluster):
        await cluster.start()
        await write_all(cluster)
        intact = segment_of(cluster.node(node_id))
        corrupt(cluster.node(node_id), 5)

        for value in VALUES:
            await write(cluster, value)
            await asyncio.sleep(0.2)

        await until(lambda: segment_of(cluster.node(node_id)).startswith(intact))
        assert await cluster.values() == VALUES * 2

    run_cluster(scenario)


def test_replicas_that_are_all_corrupt_at_different_offsets_repair_each_other(scrubs_often):
    async def scenario(cluster):
        await cluster.start(configs=SMALL_SEGMENTS)
        await write_all(cluster)
        intact = segment_of(cluster.node(1))
        for node, offsets in zip(cluster.nodes, ((3, 9), (3, 15), (9, 15)), strict=True):
            for offset in offsets:
                corrupt(node, offset)

        await until(lambda: all(segment_of(node) == intact for node in cluster.nodes))
        assert await cluster.values() == VALUES

    run_cluster(scenario)


@pytest.mark.parametrize(("replicas", "code"), [((1,), ErrorCode.CORRUPT_MESSAGE), ((1, 2), ErrorCode.KAFKA_STORAGE_ERROR)])
def test_batch_without_an_intact_copy_is_kept_and_never_served_even_after_a_restart(scrubs_often, monkeypatch, replicas, code):
    async def scenario(cluster):
        await cluster.start([replicas], SMALL_SEGMENTS)
        await write_all(cluster)
        node = cluster.node(1)
        for node_id in replicas:
            corrupt(cluster.node(node_id), 5)
        damaged = segment_of(node)
        await asyncio.sleep(8)
        monkeypatch.setattr("odradek.broker.upkeep.SCRUB_DELAY_S", 600)

        await node.stop()
        await node.start()
        assert [await error_at(cluster, 1, offset) for offset in (5, 4, 6)] == [code, ErrorCode.NONE, ErrorCode.NONE]
        assert segment_of(node) == damaged

        await node.stop()
        # The second flip restores the bit, as a backup would.
        corrupt(node, 5)
        await node.start()
        assert await error_at(cluster, 1, 5) == ErrorCode.NONE

    run_cluster(scenario)


@pytest.mark.parametrize("step", [Operation.WRITE, Operation.SYNC, Operation.RENAME])
def test_power_loss_during_a_repair_keeps_the_damaged_file(scrubs_often, step):
    async def scenario(cluster):
        await cluster.start(configs=SMALL_SEGMENTS)
        await write_all(cluster)
        await asyncio.sleep(3)
        node = cluster.node(1)
        intact = segment_of(node)
        corrupt(node, 5)
        damaged = segment_of(node)
        node.disk_fault = lambda operation, path, _: Fault(MachineCrashed()) if operation is step and path.endswith(".cleaned") else None
        await until(lambda: node.is_dying)
        await node.crash(CrashKind.POWER)
        assert segment_of(node) == damaged

        node.disk_fault = None
        await node.start()
        await until(lambda: segment_of(node) == intact)

    run_cluster(scenario)


def test_replica_that_is_compacted_differently_is_copied_again_and_keeps_its_files_until_it_is_in_sync(scrubs_often):
    async def scenario(cluster):
        node = cluster.node(1)
        node.configure({"log.cleaner.enable": "false"})
        await cluster.start(configs=SMALL_SEGMENTS | {"cleanup.policy": "compact"})
        for value in VALUES:
            await cluster.until(partial(cluster.write, cluster.admin, value, key=b"key"))
        await asyncio.sleep(5)
        assert 5 not in batches_of(cluster.node(2), TOPIC, 0)
        corrupt(node, 5)

        await until(lambda: strays_of(node))
        assert 1 not in cluster.registration().isr
        await until(lambda: not strays_of(node))
        assert 1 in cluster.registration().isr
        assert batches_of(node, TOPIC, 0) == batches_of(cluster.node(2), TOPIC, 0)

    run_cluster(scenario, {"log.cleaner.backoff.ms": "500"})


def test_leader_hands_over_when_a_batch_is_corrupt_before_any_follower_has_it():
    async def scenario(cluster):
        await cluster.start()
        await write_all(cluster)
        links = [("node-1", "node-2"), ("node-1", "node-3")]
        cluster.world.around.network.links.cut(links)
        # The first batch completes the fetches that are waiting, and the last one is served from memory.
        for value in VALUES[:3]:
            assert not await succeeds(cluster.write(cluster.world.client("writer", cluster.node(1), timeout_ms=500), value))
        corrupt(cluster.node(1), len(VALUES) + 1)
        cluster.world.around.network.links.mend(links)

        await write(cluster, b"after")
        await cluster.scene.until_whole()

        values = await cluster.values()
        assert (values[: len(VALUES)], values[-1]) == (VALUES, b"after")
        check_replicas(cluster.nodes[:3], TOPIC, 0, len(values))

    run_cluster(scenario, controllers_count=1)
