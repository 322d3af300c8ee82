"""Admin operations that start after a broker was killed, and before the controller has fenced it."""

import asyncio

import pytest

from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import UnknownBroker
from odradek.reassignment.operations import Drain
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.world import World
from tests.simulator.standby.region import Region

KILLED = 4


def after_kill(work, kind):
    world = World(seed=1, lines_max=None)
    region = Region(world, "east", KILLED, {"odradek.fence.ended.brokers": "false", "broker.session.timeout.ms": "9000"})

    async def scenario():
        await region.start()
        async with region.admin() as admin:
            (await admin.create_topics({"orders": NewTopic(assignments=[[KILLED, 1]]), "single": NewTopic(assignments=[[KILLED]])})).all()
            await asyncio.sleep(1)
            await region.nodes[-1].crash(kind)
            assert KILLED in (await admin.describe_topics([])).brokers
            await work(admin)

    world.run(scenario())


pytestmark = pytest.mark.parametrize("kind", list(CrashKind))


def test_drain_plans_with_the_state_after_the_fencing(kind):
    async def work(admin):
        plan = await Drain([KILLED]).plan(admin)

        assert [move.partition.topic for move in plan.moves if KILLED not in move.after] == ["orders"]
        assert [partition.topic for partition in plan.blocked] == ["single"]
        assert plan.warnings == []

    after_kill(work, kind)


def test_only_the_key_of_the_killed_broker_fails(kind):
    async def work(admin):
        outcomes = await admin.log_directories.describe([1, KILLED])

        assert list(outcomes.done) == [1]
        assert isinstance(outcomes.refused[KILLED], UnknownBroker)

    after_kill(work, kind)


@pytest.mark.parametrize("listing", ["list_groups", "list_transactions"])
def test_listing_continues_with_the_remaining_brokers(kind, listing):
    async def work(admin):
        assert await getattr(admin, listing)() == []

    after_kill(work, kind)
