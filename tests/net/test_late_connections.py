"""Connection attempts that take longer than the requests that start them."""

import asyncio
from contextlib import suppress

from odradek.base.clock import ManualClock
from odradek.net.late_connections import LateConnections
from odradek.net.peer_client import Address, PeerClient
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from tests.broker.quorum.three_nodes import Cluster
from tests.simulator.machine.node import CLIENT_PORT
from tests.simulator.machine.virtual_loop import VirtualLoop
from tests.simulator.machine.world import World


class Peer:
    """Attempt number N takes `durations_s[N]`, and its connection is that number."""

    def __init__(self, durations_s):
        self.attempts = enumerate(durations_s)
        self.running_count = 0
        self.unclaimed = []
        self.late = LateConnections(self.connect, lambda address, connection: self.unclaimed.append(connection))

    async def connect(self, address):
        number, duration_s = next(self.attempts)
        self.running_count += 1
        try:
            await asyncio.sleep(duration_s)
        finally:
            self.running_count -= 1
        return number

    async def open(self):
        with suppress(TimeoutError):
            async with asyncio.timeout(2):
                return await self.late.open("peer")


def test_later_request_gets_the_slow_connection_and_no_connection_is_leaked():
    peer = Peer([3, 3])

    async def scenario():
        assert [await peer.open(), await peer.open()] == [None, 0]
        await asyncio.sleep(5)

    World(seed=1).run(scenario())

    assert peer.unclaimed == [1]


def test_stuck_attempts_neither_accumulate_nor_delay_the_next():
    peer = Peer([1_000] * 20 + [0.1])

    async def scenario():
        assert [await peer.open() for _ in range(21)] == [None] * 20 + [20]
        assert peer.running_count == 1
        peer.late.cancel_all()
        await asyncio.sleep(0.1)
        assert peer.running_count == 0

    World(seed=1).run(scenario())


def test_requests_of_a_stopped_loop_can_be_garbage_collected():
    """The collector closes their coroutines while no loop is running, as after a node has crashed in the simulator."""
    peer = Peer([1_000] * 2)
    requests = [peer.late.open("peer") for _ in range(2)]

    async def start_requests():
        for request in requests:
            request.send(None)
        await asyncio.sleep(1)

    with asyncio.Runner(loop_factory=lambda: VirtualLoop(ManualClock())) as runner:
        runner.run(start_requests())
        for request in requests:
            request.close()
        runner.run(asyncio.sleep(1))

        assert peer.running_count == 1


def test_node_is_reached_although_connecting_takes_longer_than_the_request_timeout():
    world = World(seed=1)
    cluster = Cluster(world)

    class SlowNetwork:
        async def connect(self, host, port):
            await asyncio.sleep(3)
            return await world.around.network.host("peer").connect(host, port)

    async def scenario():
        await cluster.start()
        client = PeerClient(SlowNetwork(), "peer")
        responses = []
        for _ in range(3):
            with suppress(TimeoutError):
                address = Address("node-1", CLIENT_PORT)
                responses.append(await client.request(address, MetadataRequest, lambda _: MetadataRequest(), MetadataResponse, 2))
        client.close()
        return responses

    assert len(world.run(scenario())) == 2
