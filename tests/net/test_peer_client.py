"""The pool of connections to another node."""

import asyncio

from odradek.net.peer_client import IDLE_KEPT, SURPLUS_IDLE_S_MAX, Address, PeerClient
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from tests.broker.quorum.three_nodes import Cluster
from tests.simulator.machine.node import CLIENT_PORT
from tests.simulator.machine.world import World


def test_connections_of_a_burst_are_reused_until_they_have_been_idle_for_long():
    world = World(seed=1)
    client = PeerClient(world.around.network.host("peer"), "peer")

    async def opened_by(count):
        """Each new connection sends one ApiVersions request."""
        before = client.requests_count
        address = Address("node-1", CLIENT_PORT)
        await asyncio.gather(
            *(client.request(address, MetadataRequest, lambda _: MetadataRequest(), MetadataResponse, 5) for _ in range(count))
        )
        return client.requests_count - before - count

    async def scenario():
        await Cluster(world).start()
        assert [await opened_by(40), await opened_by(40)] == [40, 0]
        await asyncio.sleep(SURPLUS_IDLE_S_MAX)
        assert [await opened_by(1), await opened_by(40)] == [0, 40 - IDLE_KEPT]
        client.close()

    world.run(scenario())
