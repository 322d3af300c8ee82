"""The only controller loses its volume, and returns as an empty cluster with the same id. Its broker must keep everything."""

import asyncio

import pytest

from odradek.broker.quorum.history_guard import LOST_METADATA_MARKER
from tests.broker.quorum.test_snapshot_of_the_leader import SETTINGS as FREQUENT_SNAPSHOTS
from tests.broker.quorum.three_nodes import Cluster, voters
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.node import NodeFailed
from tests.simulator.machine.world import World

LOST = "the controllers have lost metadata that this node has"


class OneController(Cluster):
    broker_ids = (1,)

    def __init__(self, world):
        super().__init__(world, voters([9]) | {"process.roles": "broker", "listeners": "PLAINTEXT://node-1:9092"})
        self.broker = self.nodes[0]
        self.controller = self._node(9, voters([9]) | {"process.roles": "controller", "listeners": "CONTROLLER://node-9:9093"})

    async def restart_controller(self):
        await self.controller.stop()
        await self.controller.start()

    async def lose_volume(self, *, epoch):
        empty = self.controller.disk.copy()
        await self.controller.start()
        for _ in range(epoch - 1):
            await self.restart_controller()
        await self.start()
        await self.create("orders")
        await self.produce("orders", b"kept")
        await self.controller.stop()
        self.volume, self.controller.disk = self.controller.disk, empty

    async def return_volume(self):
        await self.controller.stop()
        self.controller.disk = self.volume
        await self.controller.start()

    async def check_rejection_and_remedy(self):
        with pytest.raises(NodeFailed, match=LOST):
            await self.broker.start()
        await self.restart_controller()
        with pytest.raises(NodeFailed, match=LOST):
            await self.broker.start()
        await self.return_volume()
        self.broker.disk.mount().unlink(f"/data/__cluster_metadata-0/{LOST_METADATA_MARKER}")
        await self.broker.start()
        await self.produce("orders", b"new")
        assert await self.values("orders") == [b"kept", b"new"]


def run(scenario):
    world = World(seed=1)
    world.run(scenario(OneController(world)))
    assert world.mistakes == []


def test_running_broker_stops_and_keeps_its_logs_when_it_is_restarted():
    async def scenario(cluster):
        await cluster.lose_volume(epoch=1)
        await cluster.controller.start()
        await asyncio.sleep(10)
        assert LOST in repr(cluster.broker.failure)
        await cluster.check_rejection_and_remedy()

    run(scenario)


@pytest.mark.parametrize(("old_epoch", "new_epoch"), [(1, 1), (1, 2), (2, 3)])
def test_stopped_broker_does_not_join_the_empty_cluster(old_epoch, new_epoch):
    async def scenario(cluster):
        await cluster.lose_volume(epoch=old_epoch)
        await cluster.broker.crash(CrashKind.PROCESS)
        await cluster.controller.start()
        for _ in range(new_epoch - 1):
            await cluster.restart_controller()
        await cluster.check_rejection_and_remedy()

    run(scenario)


def test_broker_reports_a_lower_epoch_and_serves_until_the_volume_returns(monkeypatch):
    errors = []
    monkeypatch.setattr("odradek.broker.quorum.history_guard.log.error", lambda message, extra: errors.append(extra))

    async def scenario(cluster):
        await cluster.lose_volume(epoch=2)
        await cluster.controller.start()
        await asyncio.sleep(10)
        assert errors == [{"controllers": "9", "epoch": 2}]
        assert await cluster.values("orders") == [b"kept"]
        await cluster.return_volume()
        await cluster.create("later")

    run(scenario)


def test_running_broker_rejects_a_snapshot_of_the_empty_cluster():
    """The snapshot lacks the broker's topics, which would count as deleted."""

    async def scenario(cluster):
        await cluster.lose_volume(epoch=2)
        cluster.controller.configure(FREQUENT_SNAPSHOTS)
        await cluster.controller.start()
        newcomer = cluster._node(2, {**cluster.broker.given_settings, "node.id": "2", "listeners": "PLAINTEXT://node-2:9092"})
        await newcomer.start()
        await asyncio.sleep(40)
        await newcomer.stop()
        await cluster.restart_controller()
        await asyncio.sleep(10)
        assert cluster.broker.disk.mount().exists("/data/orders-0")
        assert "a snapshot of another history" in repr(cluster.broker.failure)
        await cluster.check_rejection_and_remedy()

    run(scenario)
