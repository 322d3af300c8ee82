"""DescribeQuorum changes nothing, so a broker repeats it if the active controller fails before it responds."""

import asyncio

from odradek.broker.quorum.controller_driver import ControllerDriver
from tests.broker.quorum.three_nodes import Cluster, active_controller, quorum_of
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.world import World


def test_request_in_flight_is_answered_by_the_next_controller(monkeypatch):
    world = World(seed=1)
    cluster = Cluster(world)
    decide = ControllerDriver.decide

    async def decide_slowly(driver, *request):
        await asyncio.sleep(1)
        return await decide(driver, *request)

    async def scenario():
        await cluster.start()
        leader_id = await active_controller(cluster, cluster.node(1))
        asked = cluster.node(leader_id % 3 + 1)
        monkeypatch.setattr(ControllerDriver, "decide", decide_slowly)
        describing = asyncio.ensure_future(quorum_of(cluster, asked))
        await asyncio.sleep(0.5)

        await cluster.node(leader_id).crash(CrashKind.PROCESS)

        assert (await describing).leader_id in {1, 2, 3} - {leader_id}

    world.run(scenario())

    assert world.mistakes == []
