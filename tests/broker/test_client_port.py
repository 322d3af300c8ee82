"""The client port of a broker refuses connections until the broker can serve, so that a TCP health check means "ready"."""

import asyncio

import pytest

from tests.broker.quorum.three_nodes import Cluster
from tests.simulator.machine.world import World


def test_client_port_is_closed_while_the_broker_waits_for_a_quorum():
    world = World(seed=1)
    cluster = Cluster(world)
    first = cluster.node(1)

    async def scenario():
        probe = world.around.network.host("probe")
        starting = asyncio.ensure_future(first.start())
        await asyncio.sleep(5)
        with pytest.raises(ConnectionRefusedError):
            await probe.connect(first.name, 9092)

        await asyncio.gather(starting, cluster.node(2).start())
        (await probe.connect(first.name, 9092)).close()

    world.run(scenario())
