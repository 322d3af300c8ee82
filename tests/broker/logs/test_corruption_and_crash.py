"""A crash does not turn one corrupt batch into the silent loss of all later ones."""

import asyncio

import pytest

from odradek.base.error_codes import ErrorCode
from tests.broker.logs.test_healing import MAGIC, SEGMENT, corrupt, error_at, segment_of, strays_of, until
from tests.simulator.lasting.cluster import TOPIC, run_cluster, write
from tests.simulator.machine.disk import CrashKind

DIRECTORY = f"/data/{TOPIC}-0"
VALUES = [b"%02d" % number * 100 for number in range(20)]


async def fill(cluster, replicas=(1, 2, 3), configs=None):
    # The journal would restore such recent records.
    await cluster.start([replicas], {"write.caching": "true", **(configs or {})})
    for value in VALUES:
        await write(cluster, value)


async def crash_and_start(nodes):
    await asyncio.gather(*(node.crash(CrashKind.PROCESS) for node in nodes))
    await asyncio.gather(*(node.start() for node in nodes))


def saved_files(node):
    return [f"{DIRECTORY}/{name}" for name in node.disk.mount().list_names(DIRECTORY) if name.endswith(".truncated")]


def test_replicas_with_different_corrupt_batches_repair_each_other_after_all_have_crashed():
    async def scenario(cluster):
        await fill(cluster)
        intact = segment_of(cluster.node(1))
        for node, offset in zip(cluster.nodes, (4, 8, 12), strict=True):
            corrupt(node, offset)

        await crash_and_start(cluster.nodes)

        await until(lambda: all(segment_of(node) == intact for node in cluster.nodes))
        assert await cluster.values() == VALUES
        assert not any(strays_of(node) for node in cluster.nodes)
        await write(cluster, b"after")
        assert await cluster.problems() == []

    run_cluster(scenario)


def test_only_replica_serves_the_batches_around_the_corrupt_one_and_reports_it():
    async def scenario(cluster):
        await fill(cluster, (1,))
        node = cluster.node(1)
        corrupt(node, 5)

        await crash_and_start([node])
        await write(cluster, b"after")
        await node.stop()
        await node.start()

        assert [await error_at(cluster, 1, offset) for offset in (4, 5, 19)] == [ErrorCode.NONE, ErrorCode.CORRUPT_MESSAGE, ErrorCode.NONE]
        assert await cluster.problems() == ["corrupt segments on broker 1: 1"]

    run_cluster(scenario)


def test_operator_can_truncate_at_a_batch_that_no_replica_can_supply():
    async def scenario(cluster):
        await fill(cluster)
        node = cluster.node(1)
        corrupt(node, 10)
        for follower in cluster.nodes[1:]:
            corrupt(follower, 5, MAGIC)
        await crash_and_start(cluster.nodes)
        await asyncio.sleep(15)
        assert "corrupt segments on broker 1: 1" in await cluster.problems()

        await node.stop()
        node.disk.mount().unlink(SEGMENT.replace(".log", ".index"))
        node.configure({"odradek.log.scrub.bytes.per.second": "0"})
        await node.start()
        await cluster.scene.until_whole()

        await write(cluster, b"after")
        assert await cluster.values() == [*VALUES[:10], b"after"]
        assert all(saved_files(node) for node in cluster.nodes)

    run_cluster(scenario)


def test_saved_file_is_removed_once_replication_has_restored_its_records():
    async def scenario(cluster):
        await fill(cluster)
        node = cluster.node(2)
        corrupt(node, 5, MAGIC)

        await crash_and_start([node])

        assert saved_files(node)
        await until(lambda: not saved_files(node))
        assert segment_of(node) == segment_of(cluster.node(1))
        await asyncio.sleep(1)
        assert await cluster.problems() == []

    run_cluster(scenario)


@pytest.mark.parametrize("remover", ["operator", "retention"])
def test_lost_records_are_reported_across_restarts_until_their_file_is_removed(remover):
    async def scenario(cluster):
        await fill(cluster, (1,), {"retention.ms": "45000"})
        node = cluster.node(1)
        corrupt(node, 5, MAGIC)
        await crash_and_start([node])
        for _ in VALUES:
            await write(cluster, b"reuses an offset")
        await node.stop()
        await node.start()
        await asyncio.sleep(3)
        assert await cluster.problems() == ["files with records that crash recovery removed from the logs of broker 1: 1"]

        if remover == "operator":
            node.disk.mount().unlink(*saved_files(node))
        await until(lambda: not saved_files(node))

        await asyncio.sleep(3)
        assert await cluster.problems() == []

    run_cluster(scenario)
