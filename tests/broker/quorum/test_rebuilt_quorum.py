"""Five nodes of a static quorum lose three, and are rebuilt from the other two, in virtual time."""

import asyncio
from dataclasses import replace

import pytest

from odradek.base.restored_history import is_restored_between
from odradek.broker.formatting import InitialQuorum, format_directories
from odradek.broker.quorum.stopped_node import install_image, read_stored_metadata
from odradek.cli.cluster.rebuild import loss_lines
from odradek.controller.rebuild import rebuilt_image
from odradek.metadata.feature_levels import ELIGIBLE_LEADER_REPLICAS_VERSION
from odradek.protocol.messages.create_topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey, VoterSet
from odradek.storage.directories.meta_properties import read_meta_properties
from tests.broker.quorum.test_restores import JULY_2026_MS, start
from tests.broker.quorum.three_nodes import Cluster
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.node import LOG_DIRECTORY, NodeFailed
from tests.simulator.machine.world import World


class FiveNodes(Cluster):
    broker_ids = (1, 2, 3, 4, 5)
    elr_level = 1

    def _format_request(self, node_id):
        return replace(super()._format_request(node_id), features={ELIGIBLE_LEADER_REPLICAS_VERSION: self.elr_level})

    def rebuild(self, *node_ids):
        """Do what the command does on the first of these nodes, and with `--snapshot` on the others."""
        first = self.node(node_ids[0])
        stored = read_stored_metadata(first.disk.mount(), LOG_DIRECTORY)
        image = rebuilt_image(stored.image, node_ids, stored.quorum_epoch, self.world.around.clock.now_ms())
        key = VoterKey(node_ids[0], read_meta_properties(first.disk.mount(), LOG_DIRECTORY).directory_id)
        voters = VoterSet.of([Voter(key=key, endpoints=(VoterEndpoint("CONTROLLER", first.name, 9093),))])
        for node in map(self.node, node_ids):
            install_image(node.disk.mount(), LOG_DIRECTORY, image, voters)
            node.configure({"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": f"{first.name}:9093"})

    def replace_disk(self, node_id):
        """Prepare a lost node to join the cluster that was rebuilt from node 1."""
        node = self.node(node_id)
        node.configure({"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": "node-1:9093"})
        mount = node.disk.mount()
        mount.remove_tree(LOG_DIRECTORY)
        request = replace(self._format_request(node_id), quorum=InitialQuorum.NONE)
        rng = self.world.rng_for(f"{node.name}/new disk")
        format_directories(node.settings, request, filesystem=mount, clock=self.world.around.clock, rng=rng)


class WithoutElr(FiveNodes):
    elr_level = 0


async def crash(*nodes):
    await asyncio.gather(*(node.crash(CrashKind.PROCESS) for node in nodes))


def run(scenario, kind=FiveNodes, seed=1):
    """Run the scenario after node 1 has missed the second record, and node 2 the third. The other nodes are still running."""
    world = World(seed)
    world.around.clock.set_wall_clock(JULY_2026_MS)
    cluster = kind(world)

    async def whole():
        await cluster.start()
        await cluster.create("orders", leader=5)
        for node_id, value in ((1, b"first"), (2, b"second")):
            await cluster.produce("orders", value)
            await crash(cluster.node(node_id))
            await asyncio.sleep(15)
        await cluster.produce("orders", b"third")
        await scenario(cluster)

    world.run(whole())
    assert world.mistakes == []


@pytest.mark.parametrize("kind", [FiveNodes, WithoutElr])
def test_longest_surviving_log_wins_and_a_rebuild_can_be_repeated(kind):
    async def scenario(cluster):
        first, second, *lost = cluster.nodes
        await crash(*lost)
        cluster.rebuild(1, 2)
        await start(first, second)
        await cluster.produce("orders", b"new")
        assert await cluster.values("orders") == [b"first", b"second", b"new"]
        assert is_restored_between(10, (await cluster.partition("orders")).leader_epoch)

        await asyncio.sleep(5)
        await crash(first, second)
        cluster.rebuild(2)
        await second.start()
        await cluster.produce("orders", b"last")
        assert await cluster.values("orders") == [b"first", b"second", b"new", b"last"]

    run(scenario, kind)


@pytest.mark.parametrize("kind", [FiveNodes, WithoutElr])
def test_lost_partitions_restart_empty_on_the_replacements(kind):
    replicas = {"single": [4], "pair": [4, 5]}

    async def scenario(cluster):
        await cluster.node(1).start()
        topics = [CreatableTopic(name, -1, -1, [CreatableReplicaAssignment(0, ids)]) for name, ids in replicas.items()]
        await cluster.world.client("creator", cluster.node(1)).request(CreateTopicsRequest(topics), CreateTopicsResponse, 7)
        for name in replicas:
            await cluster.produce(name, b"lost")
        await crash(*map(cluster.node, (1, 3, 4, 5)))
        cluster.rebuild(1)
        cluster.replace_disk(4)
        cluster.replace_disk(5)
        await start(*map(cluster.node, (1, 4, 5)))
        for name in replicas:
            await cluster.produce(name, b"new")
            assert await cluster.values(name) == [b"new"]

    run(scenario, kind)


def test_old_majority_that_kept_running_stops_for_good():
    async def scenario(cluster):
        first, _, *old = cluster.nodes
        cluster.rebuild(1)
        await first.start()
        await asyncio.sleep(45)
        assert [node.is_running for node in old] == [False] * 3
        assert [broker.node_id for broker in first.image.cluster.brokers.values() if not broker.is_fenced] == [1]
        assert await cluster.values("orders") == [b"first"]

        await first.stop()
        for node in old:
            with pytest.raises(NodeFailed, match="or its rebuild"):
                await node.start()

    run(scenario)


def test_losses_are_listed_and_a_torn_log_is_reported():
    async def scenario(cluster):
        filesystem = cluster.node(2).disk.mount()
        image = read_stored_metadata(filesystem, LOG_DIRECTORY).image
        last_lines = [list(loss_lines(image, [node_id]))[-1].split()[:3] for node_id in (2, 1, 9)]
        assert last_lines == [["partitions", "lost:", "0"], ["orders", "behind", "0"], ["orders", "lost", "0"]]

        path = f"{LOG_DIRECTORY}/__cluster_metadata-0/{0:020}.log"
        filesystem.replace(path, filesystem.read_bytes(path)[:-4] + b"torn", sync=True)
        torn = read_stored_metadata(filesystem, LOG_DIRECTORY)
        assert torn.damage is not None
        assert 0 < torn.image.offset < image.offset

    run(scenario)
