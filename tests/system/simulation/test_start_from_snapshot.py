"""A node that catches up from the leader's metadata snapshot finishes starting, even if no record follows the snapshot."""

import asyncio

from odradek.client.admin.core.topic_calls import NewTopic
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


def test_node_starts_from_a_snapshot_of_an_idle_cluster():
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

    outcome = run_scenario(world, scenario(), cluster.scene)

    assert outcome.failure is None
    assert any("installed the leader's metadata snapshot" in line for line in outcome.lines)
