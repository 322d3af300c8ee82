"""Three nodes, each broker and controller: they elect, they replicate, and one of them can go."""

from __future__ import annotations

import asyncio

import pytest

from odradek.broker.logs.opener import LogOpener
from tests.broker.quorum.three_nodes import Cluster, active_controller, quorum_of
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.world import World

RECOVERY_S = 60


def test_record_that_all_have_outlives_the_leader_of_its_partition() -> None:
    world = World(seed=1)
    cluster = Cluster(world)

    async def scenario() -> None:
        await cluster.start()
        await cluster.create("orders")
        await cluster.produce("orders", b"before")
        leader = (await cluster.partition("orders")).leader_id

        await cluster.node(leader).crash(CrashKind.PROCESS)
        await cluster.produce("orders", b"after")

        partition = await cluster.partition("orders")
        assert partition.leader_id != leader
        assert leader not in partition.isr_nodes
        assert await cluster.values("orders") == [b"before", b"after"]

    world.run(scenario())

    assert world.mistakes == []


def test_new_leader_of_the_quorum_knows_when_the_one_before_was_last_heard_of() -> None:
    """It never fetched from this leader. Operators ask since when a node is gone."""
    world = World(seed=3)
    cluster = Cluster(world)

    async def scenario() -> None:
        await cluster.start()
        await cluster.create("orders")
        gone = await active_controller(cluster, cluster.node(1))
        gone_since_ms = world.around.clock.now_ms()

        await cluster.node(gone).crash(CrashKind.PROCESS)
        await cluster.produce("orders", b"after")
        await asyncio.sleep(RECOVERY_S)

        described = await quorum_of(cluster, next(node for node in cluster.nodes if node.is_running))
        (found,) = (voter for voter in described.current_voters if voter.replica_id == gone)
        assert described.leader_id != gone
        assert abs(found.last_fetch_timestamp - gone_since_ms) < 2_000

    world.run(scenario())

    assert world.mistakes == []


def test_node_decides_for_the_others_while_it_still_opens_its_logs() -> None:
    """Either survivor can win the election, so schedules are tried until the starting node wins."""
    assert any(next_controller_while_node_3_starts(seed) == 3 for seed in range(10))


def next_controller_while_node_3_starts(seed):
    world = World(seed=seed)
    monkeypatch = pytest.MonkeyPatch()
    cluster = Cluster(world, {"controller.quorum.election.timeout.ms": "20000"})
    # This one stands for election before the others.
    cluster.node(3).configure({"controller.quorum.election.timeout.ms": "500"})
    open_all = LogOpener.open_all

    async def open_slowly(self: LogOpener, *arguments: object) -> bool:
        await asyncio.sleep(RECOVERY_S)
        return await open_all(self, *arguments)  # type: ignore[arg-type]  # as it was called

    async def scenario() -> int:
        await cluster.start()
        await cluster.node(3).stop()
        leader = await active_controller(cluster, cluster.node(1))
        other = cluster.node(3 - leader)
        monkeypatch.setattr(LogOpener, "open_all", open_slowly)
        starting = asyncio.ensure_future(cluster.node(3).start())
        await asyncio.sleep(RECOVERY_S / 3)

        await cluster.node(leader).crash(CrashKind.PROCESS)
        # A request that is forwarded before the connection's end is noticed fails with REQUEST_TIMED_OUT.
        await asyncio.sleep(0.1)

        async with asyncio.timeout(RECOVERY_S / 3):
            winner = await active_controller(cluster, other)
        assert not starting.done()
        await starting
        return winner

    try:
        winner = world.run(scenario())
    finally:
        monkeypatch.undo()

    assert world.mistakes == []
    return winner


def test_node_that_was_away_comes_back_into_the_in_sync_set_with_everything() -> None:
    world = World(seed=2)
    cluster = Cluster(world)

    async def scenario() -> None:
        await cluster.start()
        await cluster.create("orders")
        await cluster.produce("orders", b"one")
        leader = (await cluster.partition("orders")).leader_id
        away = next(node for node in cluster.nodes if node is not cluster.node(leader))
        await away.crash(CrashKind.POWER)
        await cluster.produce("orders", b"two")

        await away.start()

        async def is_complete() -> bool:
            return sorted((await cluster.partition("orders")).isr_nodes) == [1, 2, 3]

        await cluster.until(is_complete)
        await cluster.node(leader).crash(CrashKind.POWER)
        await cluster.produce("orders", b"three")
        # Where an acknowledgement was waited for in vain, the value was sent again.
        assert list(dict.fromkeys(await cluster.values("orders"))) == [b"one", b"two", b"three"]

    world.run(scenario())

    assert world.mistakes == []


def test_node_that_starts_while_the_controllers_have_no_room_waits_for_it() -> None:
    world = World(seed=3)
    cluster = Cluster(world)

    async def scenario() -> None:
        await cluster.start()
        await cluster.node(3).crash(CrashKind.PROCESS)
        for node_id in (1, 2):
            disk = cluster.node(node_id).disk
            disk.capacity_bytes = disk.used_bytes

        async with asyncio.TaskGroup() as tasks:
            start = tasks.create_task(cluster.node(3).start())
            await asyncio.sleep(5)
            assert not start.done()
            for node_id in (1, 2):
                cluster.node(node_id).disk.capacity_bytes = 1 << 30

        assert cluster.node(3).is_running

    world.run(scenario())

    assert world.mistakes == []
