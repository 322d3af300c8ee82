"""Feature upgrades in a simulated cluster: a departed controller, and a level that a running node does not support."""

import asyncio
from contextlib import suppress

from odradek.base.error_codes import ErrorCode
from odradek.broker.formatting import FormatRequest, InitialQuorum
from odradek.broker.quorum import committed_metadata
from odradek.metadata import feature_levels
from odradek.metadata.version_range import VersionRange
from odradek.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse
from tests.broker.quorum.three_nodes import CLUSTER_ID, Cluster
from tests.simulator.machine.node import NodeFailed
from tests.simulator.machine.world import World

OBSERVER_ID = 104


class OlderCluster(Cluster):
    """A cluster at metadata.version 30 with one voter, which is also the only broker."""

    broker_ids = (1,)

    def _node(self, node_id, settings):
        return super()._node(node_id, settings | {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": "node-1:9093"})

    def _format_request(self, node_id):
        quorum = InitialQuorum.STANDALONE if node_id == 1 else InitialQuorum.NONE
        return FormatRequest(cluster_id=CLUSTER_ID, quorum=quorum, metadata_version=30)

    def controller(self, node_id):
        return self._node(node_id, {"process.roles": "controller", "listeners": f"CONTROLLER://node-{node_id}:9093"})


async def upgrade(cluster):
    request = UpdateFeaturesRequest(10_000, [FeatureUpdateKey("metadata.version", 33)])
    response = await cluster.world.client("operator", cluster.node(1), timeout_ms=30_000).request(request, UpdateFeaturesResponse, 2)
    return response.error_code


async def start_as_older_release(cluster, node, monkeypatch):
    async def is_registered():
        return OBSERVER_ID in cluster.node(1).image.cluster.controllers

    with monkeypatch.context() as patch:
        patch.setitem(feature_levels.SUPPORTED_FEATURES, "metadata.version", VersionRange(7, 30))
        await node.start()
        await cluster.until(is_registered)


def test_old_observer_blocks_the_upgrade_until_it_has_departed_and_stops_if_it_returns(monkeypatch):
    world = World(seed=1)
    cluster = OlderCluster(world)
    observer = cluster.controller(OBSERVER_ID)

    async def scenario():
        await cluster.start()
        await start_as_older_release(cluster, observer, monkeypatch)
        await asyncio.sleep(30)
        assert await upgrade(cluster) == ErrorCode.INVALID_UPDATE_VERSION
        await observer.stop()
        assert await upgrade(cluster) == ErrorCode.INVALID_UPDATE_VERSION
        await asyncio.sleep(10)

        assert await upgrade(cluster) == ErrorCode.NONE
        assert list(cluster.node(1).image.cluster.controllers) == [1]

        # Only the returning node is older from here on.
        follow = committed_metadata.CommittedMetadata._require_supported_levels

        def follow_as_older_release(self):
            with monkeypatch.context() as patch:
                if not self._raft.node.is_leader:
                    patch.setitem(feature_levels.SUPPORTED_FEATURES, "metadata.version", VersionRange(7, 30))
                follow(self)

        monkeypatch.setattr(committed_metadata.CommittedMetadata, "_require_supported_levels", follow_as_older_release)
        with suppress(NodeFailed):
            await observer.start()
        await asyncio.sleep(5)
        assert not observer.is_running

    world.run(scenario())

    assert "has metadata.version 33, but this release supports 7 to 30" in repr(observer.failure)
    assert world.mistakes == []
