"""A new replica that is throttled takes its time, and one that is not does not (KIP-73)."""

from __future__ import annotations

import asyncio

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.config.resource_type import AlterOperation, ResourceType
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from tests.broker.quorum.three_nodes import Cluster
from tests.broker.replicas.placed_topic import create_on, move
from tests.simulator.machine.world import World

BYTES = 200_000
BYTES_PER_SECOND = 20_000


async def set_config(cluster: Cluster, resource_type: ResourceType, name: str, key: str, value: str) -> None:
    config = AlterableConfig(name=key, config_operation=AlterOperation.SET, value=value)
    resource = AlterConfigsResource(resource_type=resource_type, resource_name=name, configs=[config])
    # A broker changes its own settings and no other's.
    asked = cluster.node(int(name) if resource_type is ResourceType.BROKER else 1)
    response = await cluster.world.client("operator", asked).request(
        IncrementalAlterConfigsRequest(resources=[resource]), IncrementalAlterConfigsResponse, 1
    )
    assert response.responses[0].error_code == ErrorCode.NONE


@pytest.mark.parametrize(("throttled", "waited_ms"), [("0:1,0:2", (7_000, 20_000)), ("1:1,0:3", (0, 3_000))])
@pytest.mark.parametrize(("side", "broker"), [("leader", "1"), ("follower", "2")])
def test_new_replica_is_copied_no_faster_than_the_rate_of_either_side(
    side: str, broker: str, throttled: str, waited_ms: tuple[int, int]
) -> None:
    world = World(seed=1)
    cluster = Cluster(world, {"replica.fetch.max.bytes": "20000"})

    async def scenario() -> None:
        await cluster.start()
        await create_on(cluster, 1)
        for _ in range(20):
            await cluster.produce("orders", b"x" * (BYTES // 20))
        await set_config(cluster, ResourceType.BROKER, broker, f"{side}.replication.throttled.rate", str(BYTES_PER_SECOND))
        await set_config(cluster, ResourceType.TOPIC, "orders", f"{side}.replication.throttled.replicas", throttled)
        began_ms = world.around.clock.now_ms()

        await move(cluster, 1, 2)

        assert waited_ms[0] <= world.around.clock.now_ms() - began_ms < waited_ms[1]

    world.run(scenario())

    assert world.mistakes == []


@pytest.mark.parametrize("sides", [["leader"], ["follower"], ["leader", "follower"]], ids="+".join)
@pytest.mark.parametrize(("before", "after"), [((1, 2), (1, 3)), ((1,), (1, 3))], ids=["replicated", "single replica"])
def test_throttled_move_finishes_and_delays_no_write(sides, before, after, monkeypatch):
    """The writes take over half of the rate, so the move cannot finish if replication to the ISR counts too."""
    monkeypatch.setattr("tests.simulator.machine.socket.STALLED_RATIO", 0)
    monkeypatch.setattr("tests.simulator.machine.pool.LONG_RATIO", 0)
    world = World(seed=1)
    cluster = Cluster(world, {"replica.fetch.max.bytes": "100000"})
    now_ms = world.around.clock.now_ms

    async def scenario() -> None:
        await cluster.start()
        await create_on(cluster, *before, min_insync_replicas="2")
        for _ in range(15):
            await cluster.produce("orders", bytes(10_000))
        for side in sides:
            await set_config(cluster, ResourceType.TOPIC, "orders", f"{side}.replication.throttled.replicas", "*")
            for broker in "13":
                await set_config(cluster, ResourceType.BROKER, broker, f"{side}.replication.throttled.rate", str(BYTES_PER_SECOND))
        moving = asyncio.create_task(move(cluster, *after))
        latencies_ms = []
        while not moving.done():
            sent_ms = now_ms()
            await cluster.produce("orders", bytes(500))
            latencies_ms.append(now_ms() - sent_ms)
            await asyncio.sleep(max(50 - latencies_ms[-1], 0) / 1_000)
        await moving

        assert len(latencies_ms) > 10
        assert max(latencies_ms) < 200

    world.run(scenario())

    assert world.mistakes == []
