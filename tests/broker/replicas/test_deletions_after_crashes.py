"""The records of an acknowledged DeleteRecords request stay deleted, whichever replica leads later."""

import asyncio

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages import delete_records
from tests.simulator.lasting.cluster import TOPIC, fetch_from, run_cluster, succeeds, write
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.links import both_ways

# No regular checkpoint comes in time.
SETTINGS = {"log.flush.start.offset.checkpoint.interval.ms": "3600000", "log.initial.task.delay.ms": "3600000"}


async def start_with_records(cluster):
    await cluster.start()
    for value in (b"a", b"b", b"c"):
        await write(cluster, value)


async def until(condition):
    async with asyncio.timeout(20):
        while not condition():
            await asyncio.sleep(0.1)
    await asyncio.sleep(0.5)


async def delete_before(cluster, offset):
    topic = delete_records.DeleteRecordsTopic(TOPIC, [delete_records.DeleteRecordsPartition(0, offset)])
    request = delete_records.DeleteRecordsRequest([topic], timeout_ms=2_000)
    response = await cluster.admin.ask_node(cluster.registration().leader, request, delete_records.DeleteRecordsResponse, 2)
    return response.topics[0].partitions[0].error_code


async def start_offset_on(cluster, node_id):
    return (await fetch_from(cluster.world.client("reader", cluster.node(node_id)), 2)).log_start_offset


@pytest.mark.parametrize("has_longest_log", [False, True])
def test_replica_that_was_down_does_not_restore_them_in_an_unclean_recovery(has_longest_log):
    async def scenario(cluster):
        await start_with_records(cluster)
        links = list(both_ways(["node-1"], ["node-2", "node-3"]))
        if has_longest_log:
            cluster.world.around.network.links.cut(links)
            assert not await succeeds(cluster.write(cluster.admin, b"uncommitted"))
        await cluster.node(1).crash(CrashKind.PROCESS)
        await until(lambda: cluster.registration().isr == (2, 3))
        cluster.world.around.network.links.mend(links)
        assert await delete_before(cluster, 2) == ErrorCode.NONE

        await asyncio.gather(*(cluster.node(node_id).crash(CrashKind.PROCESS) for node_id in (2, 3)))
        await asyncio.gather(*(cluster.node(node_id).start() for node_id in (1, 2, 3)))
        await until(lambda: len(cluster.registration().isr) == 3)

        assert (cluster.registration().leader == 1) == has_longest_log
        assert [await start_offset_on(cluster, node_id) for node_id in (1, 2, 3)] == [2, 2, 2]

    run_cluster(scenario, SETTINGS, controllers_count=1)


def test_followers_have_checkpointed_the_deletion_when_it_is_acknowledged():
    async def scenario(cluster):
        await start_with_records(cluster)
        assert await delete_before(cluster, 2) == ErrorCode.NONE

        await asyncio.gather(*(cluster.node(node_id).crash(CrashKind.POWER) for node_id in (2, 3)))

        for node_id in (2, 3):
            assert cluster.node(node_id).disk.mount().read_bytes("/data/log-start-offset-checkpoint") == b"0\n1\norders 0 2\n"

    run_cluster(scenario, SETTINGS, controllers_count=1)


def test_deletion_is_not_acknowledged_while_a_stopped_replica_could_be_elected():
    async def scenario(cluster):
        await start_with_records(cluster)
        await cluster.node(3).stop()
        await cluster.node(2).stop()
        await until(lambda: cluster.registration().eligible_leader_replicas == (2,))
        assert await delete_before(cluster, 2) == ErrorCode.REQUEST_TIMED_OUT

        await cluster.node(3).start()
        await until(lambda: len(cluster.registration().isr) == 2)

        assert await delete_before(cluster, 2) == ErrorCode.NONE

    run_cluster(scenario, SETTINGS, controllers_count=1)


def test_checkpoint_of_a_deletion_that_an_unclean_election_undid_deletes_no_new_records():
    async def scenario(cluster):
        await cluster.start([(1, 2)], {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"})
        await cluster.node(2).stop()
        for value in (b"a", b"b", b"c"):
            await write(cluster, value)
        assert await delete_before(cluster, 2) == ErrorCode.NONE
        await cluster.node(1).stop()
        await cluster.node(2).start()
        await write(cluster, b"new")
        await cluster.node(1).start()
        await until(lambda: len(cluster.registration().isr) == 2)

        await cluster.node(2).stop()
        await cluster.node(1).crash(CrashKind.PROCESS)
        await cluster.node(1).start()

        assert await cluster.values() == [b"new"]

    run_cluster(scenario, SETTINGS, controllers_count=1)
