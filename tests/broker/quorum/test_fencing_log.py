import asyncio
from unittest.mock import Mock

import pytest

from odradek.broker.quorum import fencing_log
from odradek.config.broker.own_settings import FENCE_ENDED_BROKERS
from tests.broker.quorum.three_nodes import Cluster, active_controller
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.world import World

UNFENCED = ("info", "unfenced a broker", "it sends heartbeats and has caught up with the metadata")


@pytest.mark.parametrize(
    ("fences_ended", "down_s", "level", "cause"),
    [
        ("true", 20, "warning", "its port refuses connections, and it has no open heartbeat connection to this controller"),
        ("false", 20, "warning", "no heartbeat within broker.session.timeout.ms (9000)"),
        ("false", 0, "info", "it restarted without a controlled shutdown"),
    ],
)
def test_fencing_and_unfencing_are_logged_once_with_their_cause(monkeypatch, fences_ended, down_s, level, cause):
    world, log = World(seed=1), Mock()
    cluster = Cluster(world, {FENCE_ENDED_BROKERS.name: fences_ended})

    async def scenario():
        await cluster.start()
        node_id = await active_controller(cluster, cluster.nodes[0]) % 3 + 1
        monkeypatch.setattr(fencing_log, "log", log)
        await cluster.node(node_id).crash(CrashKind.PROCESS)
        await asyncio.sleep(down_s)
        await cluster.node(node_id).start()
        await cluster.node(node_id).stop()
        assert {call.kwargs["extra"]["broker"] for call in log.method_calls} == {node_id}

    world.run(scenario())
    lines = [(name, text, named["extra"]["cause"]) for name, (text,), named in log.method_calls]
    assert lines == [(level, "fenced a broker", cause), UNFENCED, ("info", "fenced a broker", "controlled shutdown")]
