"""The durability scenario: lost disks, reassignments, unclean elections and operator errors must not cost acknowledged records.

The other cluster scenarios undo each fault before the next one starts. Here faults persist and overlap: a run is a random walk over the
state of the cluster (`events`), on topics with retention, compaction and tiered storage (`plan`). `verification` judges the result.
"""

from __future__ import annotations

import asyncio

from tests.simulator.durability.admin import Admin
from tests.simulator.durability.cluster import Cluster
from tests.simulator.durability.events import Events
from tests.simulator.durability.plan import DurabilityPlan, draw_compaction_plan, draw_plan
from tests.simulator.durability.writer import Writer
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import Outcome, run_scenario

# An event and the pause after it take about half a second of virtual time.
EVENTS_PER_SECOND = 2
FIRST_START_S_MAX = 30
RUN_S_MAX = 900


def simulate_durability(
    seed: int, seconds: int, *, plan: DurabilityPlan | None = None, lines_max: int | None = LINES_KEPT_DEFAULT
) -> Outcome:
    """Run one seed. The last `lines_max` lines of its trace are kept, or all for None."""
    world = World(seed, lines_max=lines_max)
    cluster = Cluster(world, plan or draw_plan(world.rng_for("plan")))
    return run_scenario(world, _run(cluster, seconds), cluster.scene)


def simulate_compaction(seed: int, seconds: int, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    """Like `simulate_durability`, with long outages, slow moves and transactions on a compacted topic."""
    world = World(seed, lines_max=lines_max)
    cluster = Cluster(world, draw_compaction_plan(world.rng_for("plan")))
    return run_scenario(world, _run(cluster, seconds), cluster.scene)


async def _run(cluster: Cluster, seconds: int) -> None:
    plan = cluster.plan
    cluster.scene.note("plan", f"{plan.theme.name}, {plan.shape}", {"events": ", ".join(event.value for event in plan.weights)})
    async with asyncio.timeout(seconds + RUN_S_MAX), asyncio.TaskGroup() as actors:
        await asyncio.gather(*(machine.start(FIRST_START_S_MAX) for machine in cluster.machines))
        cluster.check()
        admin = Admin(cluster)
        await admin.create_topics()
        if plan.throttle_bytes_per_second is not None:
            await admin.throttle(plan.throttle_bytes_per_second)
        if plan.steady_pause_ms is not None:
            actors.create_task(Writer(cluster, "steady").run(plan.steady_pause_ms), name="steady writer")
        events = Events(cluster, admin)
        await events.run(seconds * EVENTS_PER_SECOND)
        cluster.scene.is_over = True
        if cluster.check():
            await events.recover()
