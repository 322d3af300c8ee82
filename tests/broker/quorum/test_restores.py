"""Restores in which a step of the manual is skipped or repeated, in virtual time."""

import asyncio

import pytest

from odradek.base.restored_history import generation_at
from odradek.metadata.restore_generation import generation_of
from odradek.raft.restore_file import ABANDONED_EPOCH_FILE, abandon_history
from odradek.storage.directories.restore_marker import mark_restored
from tests.broker.quorum.test_snapshot_of_the_leader import SETTINGS as FREQUENT_SNAPSHOTS
from tests.broker.quorum.three_nodes import Cluster, DedicatedCluster, active_controller, quorum_of
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.node import LOG_DIRECTORY, NodeFailed
from tests.simulator.machine.world import World

JULY_2026_MS, DAY_MS = 1_783_000_000_000, 86_400_000
MISSED, ALONE = "this node missed the restore.*storage restore", "restored without its cluster.*restore the other nodes"


async def start(*nodes):
    await asyncio.gather(*(node.start() for node in nodes))


async def stop(*nodes):
    await asyncio.gather(*(node.stop() for node in nodes))


class Site:
    """A stopped cluster that has written `saved` before its backup, and `lost` after it."""

    def __init__(self, cluster):
        self.cluster, self.nodes, self.clock = cluster, cluster.world.nodes, cluster.world.around.clock

    async def prepare(self):
        await self.cluster.start()
        await self.cluster.create("orders")
        await self.cluster.produce("orders", b"saved")
        await self.back_up()
        await self.cluster.produce("orders", b"lost")
        await stop(*self.nodes)

    async def back_up(self):
        # The last broker leaves the ISR first, so the partition does not wait for it.
        await self.cluster.nodes[-1].stop()
        await stop(*(node for node in self.nodes if node.is_running))
        self.backups = {node: node.disk.copy() for node in self.nodes}
        await self.cluster.start()

    async def restore(self, *nodes, is_disk_lost=False, later_ms=0):
        """Do what the command does, one node every ten seconds."""
        path = f"{LOG_DIRECTORY}/{ABANDONED_EPOCH_FILE}"
        for node in nodes:
            await asyncio.sleep(10)
            old, node.disk = node.disk.mount(), self.backups[node].copy()
            new = node.disk.mount()
            if not is_disk_lost:
                abandon_history(old, LOG_DIRECTORY)
                new.replace(path, old.read_bytes(path), sync=True)
            abandon_history(new, LOG_DIRECTORY)
            mark_restored(new, LOG_DIRECTORY, generation_at(self.clock.now_ms() + later_ms))

    async def values_after(self, value):
        await self.cluster.produce("orders", value)
        return await self.cluster.values("orders")

    async def rejects(self, node, text):
        with pytest.raises(NodeFailed, match=text):
            await node.start()


def run(scenario, kind=Cluster, seed=1):
    world = World(seed)
    site = Site(kind(world))
    site.clock.set_wall_clock(JULY_2026_MS)

    async def whole():
        await site.prepare()
        await scenario(site)

    world.run(whole())
    assert world.mistakes == []


def test_node_that_missed_the_restore_is_rejected_until_it_is_restored():
    async def scenario(site):
        first, second, late = site.nodes
        await site.restore(first, second)
        await start(first, second)
        await site.cluster.produce("orders", b"new")
        generation = generation_of(first.image)
        await second.crash(CrashKind.PROCESS)
        rejection = asyncio.create_task(site.rejects(late, MISSED))
        await asyncio.sleep(8)
        await asyncio.gather(second.start(), rejection)
        epoch = (await quorum_of(site.cluster, first)).leader_epoch
        await site.rejects(late, MISSED)

        await site.restore(late, later_ms=DAY_MS)
        await late.start()
        assert (await quorum_of(site.cluster, first)).leader_epoch == epoch
        while (leader := site.cluster.node(await active_controller(site.cluster, late))) is not late:
            await leader.crash(CrashKind.PROCESS)
            await asyncio.sleep(5)
            await leader.start()
        assert await site.values_after(b"last") == [b"saved", b"new", b"last"]
        assert generation_of(late.image) == generation
        assert 0 <= (await site.cluster.partition("orders")).leader_epoch - generation < 100

    run(scenario)


def test_majority_that_missed_the_restore_keeps_its_data():
    async def scenario(site):
        *others, restored = site.nodes
        await site.restore(restored)
        await asyncio.gather(start(*others), site.rejects(restored, ALONE))
        assert [generation_of(node.image) for node in others] == [0, 0]

        await stop(*others)
        await site.restore(*site.nodes)
        await site.cluster.start()
        assert await site.values_after(b"new") == [b"saved", b"new"]

    run(scenario)


@pytest.mark.parametrize("kind", ["same backup", "later backup", "lost disks", "disk rollback"])
def test_node_that_missed_a_second_restore_is_rejected(kind):
    async def scenario(site):
        *others, late = site.nodes
        await site.restore(*site.nodes)
        await site.cluster.start()
        if kind == "later backup":
            await asyncio.sleep(5)
            await site.back_up()
        await site.cluster.produce("orders", b"lost again")
        await stop(*site.nodes)
        generation = generation_of(late.image)
        if kind == "lost disks":
            site.clock.set_wall_clock(JULY_2026_MS + DAY_MS)
        await site.restore(*others, is_disk_lost=kind in ("lost disks", "disk rollback"))
        # At first, the node with the longest log and one restored node are a majority.
        early = asyncio.gather(others[0].start(), site.rejects(late, MISSED))
        await asyncio.sleep(10)
        await asyncio.gather(others[1].start(), early)
        assert await site.values_after(b"new") == [b"saved", b"new"]
        assert generation_of(others[0].image) > generation

    run(scenario)


@pytest.mark.parametrize("is_restored_again", [False, True])
def test_restored_node_accepts_only_a_snapshot_of_its_own_restore(is_restored_again):
    async def scenario(site):
        *others, late = site.nodes
        await site.restore(*site.nodes)
        await site.cluster.start()
        await stop(*site.nodes)
        if is_restored_again:
            await site.restore(*others, is_disk_lost=True)
        for node in others:
            node.configure(FREQUENT_SNAPSHOTS)
        await start(*others)
        await asyncio.sleep(20)
        if is_restored_again:
            await site.rejects(late, MISSED)
            await site.restore(late, is_disk_lost=True)
        await late.start()
        assert generation_of(late.image) == generation_of(others[0].image)

    run(scenario)


def test_repeated_restore_of_one_node_is_rejected_and_an_empty_disk_joins():
    async def scenario(site):
        node = site.nodes[2]
        await site.restore(*site.nodes, node)
        await site.cluster.start()
        await node.stop()
        await site.restore(node)
        await site.rejects(node, ALONE)
        await site.cluster._node(3, node.given_settings).start()
        assert await site.values_after(b"new") == [b"saved", b"new"]

    run(scenario)


def test_broker_that_kept_running_stops_and_joins_after_its_restore():
    async def scenario(site):
        late = site.cluster.nodes[1]
        others = [node for node in site.nodes if node is not late]
        await site.cluster.start()
        await stop(*others)
        await site.restore(*others)
        await start(*others)
        await asyncio.sleep(5)
        assert "missed the restore" in repr(late.failure)
        await site.rejects(late, MISSED)
        await site.restore(late)
        await late.start()
        assert await site.values_after(b"new") == [b"saved", b"new"]

    run(scenario, DedicatedCluster)
