"""A node that catches up from the leader's metadata snapshot finishes starting, even if no record follows the snapshot."""

import asyncio
import traceback

from odradek.client.admin.core.topic_calls import NewTopic
from odradek.raft.metadata_log import MetadataLog
from tests.simulator.clients.programs import Machine
from tests.simulator.elasticity.cluster import ElasticCluster
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import run_scenario

SETTINGS = {
    "metadata.max.idle.interval.ms": "0",
    "metadata.log.max.record.bytes.between.snapshots": "1",
    "metadata.max.retention.bytes": "1",
    "metadata.log.segment.ms": "100",
}


def start_follower_from_snapshot():
    world = World(1, lines_max=None)
    cluster = ElasticCluster(world, SETTINGS)
    operator = Machine(cluster.scene, "operator")

    async def create_topics():
        async with operator.admin() as admin:
            for name in "abc":
                (await admin.create_topics({name: NewTopic(1, 1)})).all()
                await asyncio.sleep(2)

    async def scenario():
        await cluster.start()
        follower = next(machine for one, machine in cluster.machines.items() if one != cluster.controller_id)
        await follower.stop()
        await operator.run(create_topics())
        await follower.start()
        await cluster.until_ready()

    return run_scenario(world, scenario(), cluster.scene)


def test_metadata_log_is_not_replaced_by_a_thread_while_the_event_loop_reads_it(monkeypatch):
    install, is_in_pool = MetadataLog.install_snapshot, []

    def noting(log, snapshot_id):
        is_in_pool.append(any(frame.filename.endswith("pool.py") for frame in traceback.extract_stack()))
        return install(log, snapshot_id)

    monkeypatch.setattr(MetadataLog, "install_snapshot", noting)
    start_follower_from_snapshot()

    assert set(is_in_pool) == {False}


def test_node_starts_from_a_snapshot_of_an_idle_cluster():
    outcome = start_follower_from_snapshot()

    assert outcome.failure is None
    assert any("installed the leader's metadata snapshot" in line for line in outcome.lines)
