"""A quorum that grows from one node to three by itself, loses its first node to the operator, and goes on (KIP-853)."""

from __future__ import annotations

import asyncio

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.broker.formatting import FormatRequest, InitialQuorum
from odradek.protocol.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    DescribeQuorumResponse,
)
from odradek.protocol.messages.remove_raft_voter import RemoveRaftVoterRequest, RemoveRaftVoterResponse
from odradek.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey, VoterSet
from tests.broker.quorum.three_nodes import CLUSTER_ID, Cluster, quorum_of
from tests.simulator.clients.client import NoResponse
from tests.simulator.machine.node import SimulatedNode
from tests.simulator.machine.world import World

FIRST = "node-1:9093"


class GrowingCluster(Cluster):
    """Three nodes of which the first is formatted as the whole quorum, and the others join it by themselves."""

    def _node(self, node_id: int, settings: dict[str, str]) -> SimulatedNode:
        joining = {
            "controller.quorum.voters": "",
            "controller.quorum.bootstrap.servers": FIRST,
            "controller.quorum.auto.join.enable": "true",
        }
        return super()._node(node_id, settings | joining)

    def _format_request(self, node_id: int) -> FormatRequest:
        return FormatRequest(cluster_id=CLUSTER_ID, quorum=InitialQuorum.STANDALONE if node_id == 1 else InitialQuorum.NONE)


class MovedCluster(Cluster):
    """Three voters, of which the metadata log knows only addresses where nobody listens any more."""

    def _node(self, node_id: int, settings: dict[str, str]) -> SimulatedNode:
        moved = {
            "controller.quorum.voters": "",
            "controller.quorum.bootstrap.servers": FIRST,
            "odradek.controller.addresses": settings["controller.quorum.voters"],
        }
        return super()._node(node_id, settings | moved)

    def _format_request(self, node_id: int) -> FormatRequest:
        voters = VoterSet.of(
            Voter(key=VoterKey(one, Uuid(bytes([one] * 16))), endpoints=(VoterEndpoint("CONTROLLER", f"node-{one}", 1),))
            for one in self.broker_ids
        )
        return FormatRequest(cluster_id=CLUSTER_ID, quorum=InitialQuorum.NAMED, voters=voters)


def last_running(cluster: Cluster) -> SimulatedNode:
    return next(node for node in reversed(cluster.nodes) if node.is_running)


async def until_voters_are(cluster: Cluster, expected: list[int]) -> dict[int, Uuid]:
    """Wait for these voters; their directories."""
    found: dict[int, Uuid] = {}

    async def are_voters() -> bool:
        try:
            described = await quorum_of(cluster, last_running(cluster))
        except NoResponse:
            return False
        found.clear()
        found.update({voter.replica_id: voter.replica_directory_id for voter in described.current_voters})
        return sorted(found) == expected

    await cluster.until(are_voters)
    return found


def test_controllers_join_a_lone_node_which_then_leaves_the_quorum() -> None:
    world = World(seed=4)
    cluster = GrowingCluster(world)

    async def scenario() -> None:
        await cluster.start()
        directories = await until_voters_are(cluster, [1, 2, 3])
        await cluster.create("orders")
        await cluster.produce("orders", b"one")

        request = RemoveRaftVoterRequest(cluster_id=CLUSTER_ID, voter_id=1, voter_directory_id=directories[1])
        response = await world.client("operator", cluster.node(3), timeout_ms=30_000).request(request, RemoveRaftVoterResponse, 0)

        assert response.error_code == ErrorCode.NONE, response.error_message

    world.run(scenario())

    assert world.mistakes == []


def test_static_quorum_becomes_a_dynamic_one_while_it_works() -> None:
    world = World(seed=6)
    cluster = Cluster(world)

    async def scenario() -> None:
        await cluster.start()
        update = FeatureUpdateKey(feature="kraft.version", max_version_level=1, upgrade_type=1)

        async def is_upgraded() -> bool:
            client = world.client("operator", cluster.node(1), timeout_ms=30_000)
            return (await client.request(UpdateFeaturesRequest(feature_updates=[update]), UpdateFeaturesResponse, 2)).error_code == 0

        await cluster.until(is_upgraded)
        directories = await until_voters_are(cluster, [1, 2, 3])
        leader = (await quorum_of(cluster, last_running(cluster))).leader_id

        request = RemoveRaftVoterRequest(cluster_id=CLUSTER_ID, voter_id=leader, voter_directory_id=directories[leader])
        response = await world.client("operator", cluster.node(1), timeout_ms=30_000).request(request, RemoveRaftVoterResponse, 0)

        assert response.error_code == ErrorCode.NONE, response.error_message
        await until_voters_are(cluster, [node_id for node_id in (1, 2, 3) if node_id != leader])
        assert (await quorum_of(cluster, last_running(cluster))).leader_id != leader
        # Their files still name the voters of before; the log knows better.
        await asyncio.gather(*(node.stop() for node in cluster.nodes))
        await cluster.start()
        await until_voters_are(cluster, [node_id for node_id in (1, 2, 3) if node_id != leader])
        await cluster.create("orders")

    world.run(scenario())

    assert world.mistakes == []


def test_quorum_that_has_moved_as_a_whole_is_found_by_the_settings_and_writes_down_where_it_is() -> None:
    world = World(seed=7)
    cluster = MovedCluster(world)

    async def ports_in_the_log() -> set[int]:
        topic = DescribeQuorumRequestTopicData(topic_name="__cluster_metadata", partitions=[DescribeQuorumRequestPartitionData(0)])
        client = world.client("operator", cluster.node(1), timeout_ms=30_000)
        described = await client.request(DescribeQuorumRequest(topics=[topic]), DescribeQuorumResponse, 2)
        return {listener.port for node in described.nodes for listener in node.listeners}

    async def scenario() -> None:
        await cluster.start()
        await cluster.create("orders")

        async def is_written_down() -> bool:
            return await ports_in_the_log() == {9093}

        await cluster.until(is_written_down)

    world.run(scenario())

    assert world.mistakes == []
