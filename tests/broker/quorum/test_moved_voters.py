"""Voters that start at other addresses, as a move or as a copy, in the simulator."""

import asyncio
import random

import pytest

from odradek.base.identifiers import Uuid
from odradek.broker.formatting import FormatRequest, InitialQuorum
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse
from odradek.protocol.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    DescribeQuorumResponse,
)
from odradek.protocol.node_problems import PROBLEMS_KEY, controller_probe_key
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey, VoterSet
from tests.broker.quorum.three_nodes import CLUSTER_ID, Cluster, active_controller
from tests.sampling import random_seed
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.node import NodeFailed
from tests.simulator.machine.world import World

OLD_HOSTS = ["node-1", "node-2", "node-3"]


def quorum_at(hosts):
    return {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": ",".join(f"{host}:9093" for host in hosts)}


class DynamicCluster(Cluster):
    def _node(self, node_id, settings):
        return super()._node(node_id, settings | quorum_at(OLD_HOSTS))

    def _format_request(self, node_id):
        voters = VoterSet.of(
            Voter(key=VoterKey(voter_id, Uuid(bytes([voter_id] * 16))), endpoints=(VoterEndpoint("CONTROLLER", f"node-{voter_id}", 9093),))
            for voter_id in self.broker_ids
        )
        return FormatRequest(cluster_id=CLUSTER_ID, quorum=InitialQuorum.NAMED, voters=voters)

    def copy_to(self, host, node_id, hosts):
        """A machine with a copy of a node's disk. `hosts` are its bootstrap servers."""
        machine = self.world.node(host, {"node.id": str(node_id)} | quorum_at(hosts))
        machine.disk = self.node(node_id).disk.copy()
        return machine

    async def describe_quorum(self, broker_id):
        topic = DescribeQuorumRequestTopicData(topic_name="__cluster_metadata", partitions=[DescribeQuorumRequestPartitionData(0)])
        client = self.world.client("operator", self.node(broker_id), timeout_ms=30_000)
        return await client.request(DescribeQuorumRequest(topics=[topic]), DescribeQuorumResponse, 2)

    async def stored_endpoints(self):
        described = await self.describe_quorum(1)
        return [f"{node.listeners[0].host}:{node.listeners[0].port}" for node in sorted(described.nodes, key=lambda node: node.node_id)]

    async def probe(self, broker_id, voter_id):
        return await self.config(broker_id, controller_probe_key(voter_id))

    async def config(self, broker_id, key):
        resource = DescribeConfigsResource(ResourceType.BROKER, str(broker_id), [key])
        client = self.world.client("operator", self.node(broker_id), timeout_ms=30_000)
        response = await client.request(DescribeConfigsRequest([resource]), DescribeConfigsResponse, 4)
        return response.results[0].configs[0].value

    async def follower_id(self):
        return await active_controller(self, self.node(1)) % 3 + 1


def run(seed, scenario):
    world = World(seed=seed)
    cluster = DynamicCluster(world)

    async def with_one_record():
        await cluster.start()
        await cluster.create("orders")
        await cluster.produce("orders", b"before")
        await scenario(cluster)

    world.run(with_one_record())
    assert world.mistakes == []


@pytest.mark.parametrize("round_number", range(6))
def test_stopped_cluster_starts_at_the_addresses_of_its_bootstrap_servers(round_number):
    """Any nodes move, also to each other's addresses, and they start at different times."""
    seed = random_seed()
    rng = random.Random(seed)
    hosts = rng.sample([*OLD_HOSTS, "new-1", "new-2", "new-3"], 3)

    async def start_after(node, delay_s):
        await asyncio.sleep(delay_s)
        await node.start()

    async def scenario(cluster):
        for node in rng.sample(cluster.nodes, 3):
            await (node.stop() if rng.random() < 0.5 else node.crash(CrashKind.PROCESS))
        cluster.nodes = [cluster.copy_to(host, node_id, hosts) for node_id, host in enumerate(hosts, start=1)]
        await asyncio.gather(*(start_after(node, rng.choice([0, 0, 1, 15])) for node in cluster.nodes))
        await cluster.produce("orders", b"after")

        async def has_new_endpoints():
            return await cluster.stored_endpoints() == [f"{host}:9093" for host in hosts]

        await cluster.until(has_new_endpoints)
        assert list(dict.fromkeys(await cluster.values("orders"))) == [b"before", b"after"]

    run(seed, scenario)


def test_stopped_voter_does_not_seem_to_run_because_another_one_has_its_address():
    """`up` would reject its directory as the copy of a running node."""
    hosts = list(reversed(OLD_HOSTS))

    async def scenario(cluster):
        for node in cluster.nodes:
            await node.crash(CrashKind.PROCESS)
        cluster.nodes = [cluster.copy_to(host, node_id, hosts) for node_id, host in enumerate(hosts, start=1)]
        await asyncio.gather(cluster.node(2).start(), cluster.node(3).start())
        await asyncio.sleep(15)

        voters = (await cluster.describe_quorum(2)).topics[0].partitions[0].current_voters
        now_ms = max(voter.last_fetch_timestamp for voter in voters)
        assert {voter.replica_id for voter in voters if now_ms - voter.last_fetch_timestamp < 10_000} == {2, 3}
        await cluster.node(1).start()

    run(1, scenario)


def test_copy_of_a_running_voter_stops_without_taking_its_address():
    async def scenario(cluster):
        copy = cluster.copy_to("copy", await cluster.follower_id(), OLD_HOSTS)

        with pytest.raises(NodeFailed, match=r"another process at node-\d:9093 runs as node"):
            await copy.start()

        copy.failure = None
        assert await cluster.stored_endpoints() == [f"{host}:9093" for host in OLD_HOSTS]
        await cluster.produce("orders", b"after")

    run(1, scenario)


def test_voter_keeps_its_stored_address_while_the_new_one_is_unreachable():
    async def scenario(cluster):
        voter_id = await cluster.follower_id()
        other_id = voter_id % 3 + 1
        assert await cluster.probe(other_id, voter_id) == ""
        await cluster.node(voter_id).stop()
        moved = cluster.nodes[voter_id - 1] = cluster.copy_to("new", voter_id, OLD_HOSTS)

        with cluster.world.around.network.host("new").firewall(lambda source, port: port == 9093):
            await moved.start()
            await asyncio.sleep(20)
            assert await cluster.stored_endpoints() == [f"{host}:9093" for host in OLD_HOSTS]
            assert (await cluster.probe(other_id, voter_id)).startswith(f"node-{voter_id}:9093: ")
            assert "the quorum's leader cannot reach new:9093" in await cluster.config(voter_id, PROBLEMS_KEY)

        async def is_reached():
            return await cluster.probe(other_id, voter_id) == ""

        await cluster.until(is_reached)
        assert "new:9093" in await cluster.stored_endpoints()
        await asyncio.sleep(1)
        assert await cluster.config(voter_id, PROBLEMS_KEY) == "[]"

    run(2, scenario)
