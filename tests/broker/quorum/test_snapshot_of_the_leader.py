"""A controller that was away for so long that the others have deleted what it lacks is given a snapshot instead (KIP-630)."""

from __future__ import annotations

import asyncio

import pytest

from odradek.base.identifiers import METADATA_TOPIC_NAME
from tests.broker.quorum.test_process_watch import active_controller
from tests.broker.quorum.three_nodes import Cluster
from tests.simulator.checkers.replica_checks import batches_of
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.world import World

SETTINGS = {
    "metadata.log.max.record.bytes.between.snapshots": "1000",
    "metadata.max.retention.bytes": "1000",
    "metadata.log.segment.ms": "200",
}


def test_node_that_lacks_what_the_others_have_deleted_goes_on_behind_their_snapshot() -> None:
    world = World(seed=1)
    cluster = Cluster(world, SETTINGS)
    topics = {"before", *(f"while-away-{number}" for number in range(6))}

    async def scenario() -> None:
        await cluster.start()
        await cluster.create("before")
        away, *others = cluster.node(3), cluster.node(1), cluster.node(2)
        await away.crash(CrashKind.POWER)
        last_held = max(batches_of(away, METADATA_TOPIC_NAME, 0))
        for topic in sorted(topics - {"before"}):
            await cluster.create(topic)
            await asyncio.sleep(1)
        assert min(min(batches_of(node, METADATA_TOPIC_NAME, 0)) for node in others) > last_held + 1

        await away.start()

        assert min(batches_of(away, METADATA_TOPIC_NAME, 0)) > last_held + 1
        assert away.image is not None
        assert away.image.topics.by_name.keys() == topics

    world.run(scenario())

    assert world.mistakes == []


@pytest.mark.parametrize("full_s", [30, 120])
def test_follower_with_a_full_disk_waits_for_space_for_the_snapshot(full_s: int) -> None:
    world = World(seed=1)
    cluster = Cluster(world, SETTINGS)

    async def scenario() -> None:
        await cluster.start()
        await cluster.create("before")
        full = cluster.node(2 if await active_controller(cluster) == 3 else 3)
        capacity_bytes, full.disk.capacity_bytes = full.disk.capacity_bytes, full.disk.used_bytes
        others = [node for node in cluster.nodes if node is not full]
        last_held = max(batches_of(full, METADATA_TOPIC_NAME, 0))
        await asyncio.sleep(full_s)
        assert min(min(batches_of(node, METADATA_TOPIC_NAME, 0)) for node in others) > last_held + 1
        assert full.failure is None

        full.disk.capacity_bytes = capacity_bytes
        await asyncio.sleep(15)
        await cluster.create("after")
        await asyncio.sleep(1)

        assert min(batches_of(full, METADATA_TOPIC_NAME, 0)) > last_held + 1
        assert full.image.topics.by_name.keys() == {"before", "after"}

    world.run(scenario())

    assert world.mistakes == []
