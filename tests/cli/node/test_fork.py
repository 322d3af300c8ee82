"""The metadata of a fork, and the checks of `odradek cluster fork`."""

import asyncio
import shutil

from odradek.broker.quorum.stopped_node import read_stored_metadata
from odradek.controller.fork import forked_cluster_id, forked_image
from odradek.protocol.messages.create_topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from tests.broker.quorum.test_restores import JULY_2026_MS
from tests.broker.quorum.three_nodes import Cluster
from tests.simulator.machine.node import LOG_DIRECTORY
from tests.simulator.machine.world import World
from tests.support.shell_line import run_line
from tests.system.integration.cluster.test_up_cluster import running_up


def test_fork_has_no_address_and_only_the_absent_brokers_that_a_partition_needs():
    world = World(seed=1)
    cluster = Cluster(world)
    assignments = [CreatableReplicaAssignment(0, [3, 1, 2]), CreatableReplicaAssignment(1, [2, 3, 1])]
    topics = [
        CreatableTopic(name="replicated", num_partitions=-1, replication_factor=-1, assignments=assignments),
        CreatableTopic(name="elsewhere", num_partitions=-1, replication_factor=-1, assignments=[CreatableReplicaAssignment(0, [2])]),
    ]

    async def scenario():
        await cluster.start()
        await world.client("creator", cluster.node(1)).request(
            CreateTopicsRequest(topics=topics, timeout_ms=30_000), CreateTopicsResponse, 7
        )
        await asyncio.sleep(1)
        return read_stored_metadata(cluster.node(1).disk.copy().mount(), LOG_DIRECTORY)

    stored = world.run(scenario())
    image = forked_image(stored.image, {1}, "new", stored.quorum_epoch, JULY_2026_MS)

    replicas = {name: [partition.replicas for partition in topic.partitions.values()] for name, topic in image.topics.by_name.items()}
    assert replicas == {"replicated": [(1,), (1,)], "elsewhere": [(2,)]}
    assert {node_id: broker.listeners for node_id, broker in image.cluster.brokers.items()} == {1: {}, 2: {}}
    assert (image.cluster.controllers, forked_cluster_id(image), forked_cluster_id(stored.image)) == ({}, "new", None)


def test_fork_warns_if_it_would_start_without_the_security_of_its_original(tmp_path):
    with running_up("--data", str(tmp_path / "data"), "--port", "0", "--secure"):
        pass
    shutil.copytree(tmp_path / "data", tmp_path / "copy")
    fork = f"odradek cluster fork --data {tmp_path}/copy --dry-run"

    assert "start the copy with --secure" in run_line(fork).out
    shutil.copytree(tmp_path / "data.security", tmp_path / "copy.security")
    assert "warning" not in run_line(fork).out


def test_fork_names_what_it_would_share_with_its_original(tmp_path):
    (tmp_path / "remote").mkdir()
    tiering = ["--set", "remote.log.storage.system.enable=true", "--set", f"odradek.remote.store.url=file://{tmp_path}/remote"]
    with running_up("--data", str(tmp_path / "data"), "--port", "0", *tiering) as (_, bootstrap):
        for words in ("connect-configs", "clicks --set remote.storage.enable=true"):
            assert run_line(f"odradek topic create {words} -b {bootstrap}").code == 0
    identity = shutil.copytree(tmp_path / "data", tmp_path / "copy") / "meta.properties"
    before = identity.read_text()

    rejected = run_line(f"odradek cluster fork --data {tmp_path}/copy --yes")
    assert "use tiered storage or Iceberg tables: clicks" in rejected.err
    assert "Connect stops the copied connectors" in rejected.out
    assert run_line(f"odradek cluster fork --data {tmp_path}/copy --own-stores --dry-run").code == 0
    assert identity.read_text() == before
    assert run_line(f"odradek cluster fork --data {tmp_path}/copy --own-stores --yes").code == 0
    assert identity.read_text() != before
