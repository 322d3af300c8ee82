"""Full disks in a cluster: a full replica hands its work over, and a full cluster can still be read and administered."""

import asyncio
from contextlib import suppress
from functools import partial

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import LOST_DIRECTORY
from odradek.broker.logs.space_watch import BALLAST_NAME
from odradek.protocol.messages import assign_replicas_to_dirs as assign
from odradek.protocol.messages import delete_records, delete_topics
from odradek.protocol.messages import incremental_alter_configs as configs
from odradek.storage.files.disk_space import AUTOMATIC, reserve_for
from tests.broker.logs.rounds import wait_for_retirement
from tests.simulator.clients.client import SimulatedClient
from tests.simulator.lasting.cluster import DISK_BYTES, NODE_IDS, TOPIC, TOPIC_RESOURCE, Reader, run_cluster, succeeds, write
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.node import CONTROLLER_PORT

LARGE = bytes(100_000)
# Only a full disk makes retention and deletions happen within a test.
PATIENT = {"log.retention.check.interval.ms": "3600000", "log.segment.delete.delay.ms": "3600000"}


def fill(node):
    """Take all free space, as another program would."""
    node.disk.mount().write_bytes("/other", bytes(node.disk.capacity_bytes - node.disk.used_bytes), sync=True)


async def delete_topic(cluster):
    request = delete_topics.DeleteTopicsRequest(topic_names=[TOPIC], timeout_ms=2_000)
    assert (await cluster.admin.request(request, delete_topics.DeleteTopicsResponse, 5)).responses[0].error_code == ErrorCode.NONE
    await cluster.create(TOPIC, [NODE_IDS])
    await asyncio.sleep(1)
    # The new topic's leader epochs start again at 0.
    cluster.scene.view.leaders.clear()


async def lower_retention(cluster):
    resource = configs.AlterConfigsResource(TOPIC_RESOURCE, TOPIC, [configs.AlterableConfig("retention.ms", 0, "1000")])
    response = await cluster.admin.request(configs.IncrementalAlterConfigsRequest([resource]), configs.IncrementalAlterConfigsResponse, 1)
    assert response.responses[0].error_code == ErrorCode.NONE


async def delete_all_records(cluster):
    topic = delete_records.DeleteRecordsTopic(TOPIC, [delete_records.DeleteRecordsPartition(0, -1)])
    request = delete_records.DeleteRecordsRequest(topics=[topic], timeout_ms=2_000)
    response = await cluster.admin.ask_node(cluster.registration().leader, request, delete_records.DeleteRecordsResponse, 2)
    assert response.topics[0].partitions[0].error_code == ErrorCode.NONE


@pytest.mark.parametrize(
    ("total", "reserve"), [(0, 0), (64 << 20, 8 << 20), (2 << 30, 64 << 20), (50_000 << 20, 500 << 20), (16 << 40, 1 << 30)]
)
def test_automatic_reserve_suits_the_size_of_the_disk(total, reserve):
    assert reserve_for(AUTOMATIC, total) == reserve


@pytest.mark.parametrize("remedy", [delete_topic, lower_retention, delete_all_records])
@pytest.mark.parametrize("has_other_program", [False, True])
def test_full_cluster_is_read_and_administered_after_a_restart_and_resumes_writes(remedy, has_other_program):
    async def scenario(cluster):
        for node in cluster.nodes:
            node.disk.capacity_bytes = DISK_BYTES // 4
        await cluster.start()
        await write(cluster, LARGE)
        written = [LARGE]
        # Each retirement of the journals frees the space of their copies.
        retired_count = 0
        while retired_count < len(written):
            retired_count = len(written)
            await wait_for_retirement()
            while await succeeds(cluster.write(cluster.admin, LARGE)):
                written.append(LARGE)
        for node in cluster.nodes:
            await node.crash(CrashKind.PROCESS)
            if has_other_program:
                fill(node)
        await asyncio.gather(*(node.start() for node in cluster.nodes))
        await cluster.scene.until_whole()

        await cluster.until(partial(cluster.commit, cluster.admin))
        await cluster.until(cluster.revoke)
        await asyncio.sleep(3)
        assert [await Reader(cluster.world, node).is_served() for node in cluster.nodes] == [False] * 3
        assert await cluster.values() == written
        assert not await succeeds(cluster.write(cluster.admin, LARGE))
        assert sorted(cluster.registration().isr) == [1, 2, 3]

        await remedy(cluster)
        await write(cluster, LARGE)

    run_cluster(scenario, PATIENT)


def test_full_cluster_accepts_the_state_of_services_but_not_their_data():
    state_topics = ["_schemas", "connect-configs", "connect-status", "_confluent-ksql-default__command_topic"]
    changelog = "_confluent-ksql-default_query_VIEW_T_1-rows-changelog"

    async def scenario(cluster):
        await cluster.start()
        for topic in (*state_topics, changelog):
            await cluster.create(topic, [NODE_IDS])
        await asyncio.sleep(3)
        for node in cluster.nodes:
            fill(node)
        await asyncio.sleep(5)

        for topic in state_topics:
            await cluster.until(partial(cluster.write, cluster.admin, b"state", topic=topic))
        assert not await succeeds(cluster.write(cluster.admin, b"row", topic=changelog))

    run_cluster(scenario)


def test_full_leader_stays_withdrawn_across_a_restart_until_deleted_records_free_its_disk():
    async def scenario(cluster):
        await cluster.start()
        for _ in range(20):
            await write(cluster, LARGE)
        await wait_for_retirement()
        fill(cluster.node(1))
        filled_s = cluster.now_s
        await write(cluster, LARGE)
        assert cluster.now_s - filled_s < 5

        await cluster.node(1).stop()
        await cluster.node(1).start()
        await asyncio.sleep(10)
        assert (cluster.registration().isr, cluster.registration().withdrawn_replicas) == ((2, 3), (1,))

        await delete_all_records(cluster)
        await cluster.scene.until_whole()
        await asyncio.sleep(2)
        assert cluster.node(1).disk.mount().exists(f"/data/{BALLAST_NAME}")

    run_cluster(scenario, PATIENT)


def test_withdrawn_replica_returns_when_the_others_cannot_continue_without_it():
    async def scenario(cluster):
        await cluster.start()
        await cluster.until(partial(cluster.commit, cluster.admin))
        fill(cluster.node(1))
        await asyncio.sleep(5)
        assert cluster.registration().withdrawn_replicas == (1,)

        await cluster.node(2).crash(CrashKind.PROCESS)
        await cluster.until(partial(cluster.commit, cluster.admin))
        assert cluster.registration().withdrawn_replicas == ()

    run_cluster(scenario)


def test_controller_keeps_the_last_in_sync_replica_from_withdrawing():
    async def scenario(cluster):
        await cluster.start([(1, 2)], {"unclean.leader.election.enable": "true"})
        await cluster.node(2).stop()
        image, around = cluster.scene.newest_image(), cluster.world.around
        topic = assign.AssignReplicasToDirsRequestTopicData(
            image.topics.by_name[TOPIC].id, [assign.AssignReplicasToDirsRequestPartitionData(0)]
        )
        lost = assign.AssignReplicasToDirsRequestDirectoryData(LOST_DIRECTORY, [topic])
        request = assign.AssignReplicasToDirsRequest(1, image.cluster.brokers[1].epoch, [lost])
        client = SimulatedClient(around.loop, around.network.host("broker"), ("node-4", CONTROLLER_PORT))

        response = await client.request(request, assign.AssignReplicasToDirsResponse, 0)

        assert response.directories[0].topics[0].partitions[0].error_code == ErrorCode.NOT_ENOUGH_REPLICAS
        assert cluster.registration().leader == 1

    run_cluster(scenario, controllers_count=1)


def test_ballast_outlasts_a_program_that_writes_until_the_disk_is_full():
    async def scenario(cluster):
        await cluster.start()
        await asyncio.sleep(2)
        disk = cluster.node(1).disk
        other = disk.mount().open("/other", create=True)
        other.append(bytes(DISK_BYTES - disk.used_bytes - 450_000))
        with suppress(OSError):
            while True:
                await asyncio.sleep(1)
                other.append(LARGE)
        await asyncio.sleep(2)

        assert DISK_BYTES - disk.used_bytes > 200_000

    run_cluster(scenario)


def test_short_lived_node_on_a_large_disk_writes_no_ballast():
    async def scenario(cluster):
        cluster.node(1).disk.capacity_bytes = 1 << 40
        await cluster.start()
        await asyncio.sleep(3)
        assert [node.disk.mount().exists(f"/data/{BALLAST_NAME}") for node in cluster.nodes] == [False, True, True]

    run_cluster(scenario)


def test_brokers_keep_serving_without_a_quorum():
    async def scenario(cluster):
        await cluster.start()
        await write(cluster, b"before")
        await cluster.node(4).crash(CrashKind.POWER)
        await asyncio.sleep(60)

        assert await cluster.write(cluster.admin, b"after")
        assert await cluster.values() == [b"before", b"after"]

    run_cluster(scenario, controllers_count=1)


def test_broker_with_stale_metadata_is_fenced_and_closed_until_it_catches_up():
    async def scenario(cluster):
        await cluster.start()
        reader = Reader(cluster.world, cluster.node(1))
        cluster.node(1).disk.capacity_bytes = 0
        await asyncio.sleep(20)
        assert cluster.scene.newest_image().cluster.brokers[1].is_fenced
        assert not await reader.is_served()

        cluster.node(1).disk.capacity_bytes = DISK_BYTES
        await cluster.scene.until_whole()
        assert await reader.is_served()

    run_cluster(scenario, controllers_count=1)
