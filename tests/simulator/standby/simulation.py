"""Two clusters that take turns as primary and standby, with faults in both and between them, all from one seed.

    python -m tests.simulator.simulate --scenario standby --seconds 4

Each era runs the applications, then switches: as planned, or after a disaster at a random moment. The promoted region is checked, and the
other one returns and rejoins. In the end, both must have the same records, and the bank must have processed every order exactly once.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import TopicPartition
from odradek.metadata.standby_state import PRIMARY, STOPPED
from odradek.protocol import standby
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.replica_checks import check_replicas
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.links import both_ways
from tests.simulator.machine.node import SimulatedNode
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import Outcome, run_scenario
from tests.simulator.standby import checks
from tests.simulator.standby.faults import Faults
from tests.simulator.standby.region import PATIENCE_S, PAUSE_S, Region, StoredRecord
from tests.simulator.standby.workload import CREDITS, DEBITS, ORDERS, Workload, create_settings, create_topics

SECONDS_DEFAULT: Final = 4
ENDING_S_MAX: Final = 900


class Switch(Enum):
    PLANNED = "planned switches"
    # The primary's machines stop.
    OUTAGE = "outages"
    # The primary keeps accepting writes, but the standby cannot reach it.
    SEPARATION = "separations"


@dataclass(frozen=True, slots=True, kw_only=True)
class StandbyPlan:
    """`seconds` is the longest total time for which the applications are busy before the switches."""

    seconds: int = SECONDS_DEFAULT
    sizes: tuple[int, int] = (1, 1)
    switches: tuple[Switch, ...] = (Switch.OUTAGE,)
    tiered: tuple[bool, bool] = (False, False)
    # One way, between the regions and between the nodes of the first primary.
    delay_ms: int = 35
    inner_delay_ms: int = 0
    pause_ms_max: int = 150
    has_faults: bool = False
    has_churn: bool = False
    settings: dict[str, str] = field(default_factory=dict)


def drawn_plan(seed: int, seconds: int) -> StandbyPlan:
    rng = random.Random(f"{seed}/plan")
    return StandbyPlan(
        seconds=seconds,
        sizes=rng.choice(((3, 3), (3, 1), (1, 3), (3, 1), (1, 3), (1, 1), (1, 1))),
        switches=tuple(rng.choice(list(Switch)) for _ in range(rng.choice((1, 1, 1, 2)))),
        tiered=rng.choice(((False, False),) * 6 + ((True, True), (True, False))),
        delay_ms=rng.choice((0, 35, 35, 150)),
        pause_ms_max=rng.choice((40, 100, 250)),
        inner_delay_ms=rng.choice((0, 0, 0, 10)),
        has_faults=True,
        has_churn=rng.random() < 0.5,
    )


def simulate_standby(seed: int, plan: StandbyPlan | None = None, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    """Run the simulation of `seed`. The last `lines_max` lines of its trace are kept, all for None."""
    world = World(seed, lines_max=lines_max)
    run = _Run(world, plan or drawn_plan(seed, SECONDS_DEFAULT))
    return run_scenario(world, run.scenario(), run)


class _Run:
    def __init__(self, world: World, plan: StandbyPlan) -> None:
        self._world = world
        self._plan = plan
        self._rng = world.rng_for("operator")
        self.counts: Counter[str] = Counter()
        self._primary = Region(world, "east", plan.sizes[0], plan.settings | {"log.retention.hours": "720"}, is_tiered=plan.tiered[0])
        following = plan.settings | {"odradek.standby.of": self._primary.servers}
        self._standby = Region(world, "west", plan.sizes[1], following, is_tiered=plan.tiered[1])
        self._witness = checks.PointWitness()
        for node in world.nodes:
            node.metadata_subscriber = self._witness
        self._faults = Faults(world, (self._primary, self._standby), plan.delay_ms, self.counts)
        world.around.network.links.slow_down(both_ways(self._primary.hosts, self._primary.hosts), plan.inner_delay_ms)
        self._steps_count = 0
        self._lost_power = False

    async def scenario(self) -> None:
        async with asyncio.timeout(self._plan.seconds + ENDING_S_MAX):
            await self._primary.start()
            await create_topics(self._primary, is_tiered=self._plan.tiered[0])
            await create_settings(self._primary)
            settings = checks.shared_settings(self._primary)
            workload = self._start_workload(0)
            # The standby has a backlog to copy.
            await asyncio.sleep(self._rng.random() * self._plan.seconds / 2)
            await self._standby.start()
            self._cause_faults(1)
            for era, switch in enumerate(self._plan.switches, 1):
                workload = await self._switch(workload, switch, era)
                checks.check_same_settings(checks.ONLY_ROLE_CHANGES, settings, self._primary)
            await self._finish(workload)

    def _start_workload(self, era: int) -> Workload:
        workload = Workload(self._world, self._primary, era, self._steps_count, self._plan.pause_ms_max)
        workload.start(has_churn=self._plan.has_churn)
        return workload

    def _cause_faults(self, within_s: float, *targets: Region) -> None:
        if self._plan.has_faults:
            self._faults.cause_some(within_s, *(targets or (self._primary, self._standby, None)))

    async def _switch(self, workload: Workload, switch: Switch, era: int) -> Workload:
        """Promote the standby, check it, and make the other region follow it. Return the new era's applications."""
        former, promoted, rng = self._primary, self._standby, self._rng
        await promoted.until("have all topics in its point", lambda status: status.point_ms and self._has_topics(promoted))
        await promoted.until_applied()
        busy_s = rng.uniform(0.3, 1) * self._plan.seconds / len(self._plan.switches)
        workload.is_busy = True
        self._cause_faults(busy_s)
        await asyncio.sleep(busy_s)
        if switch is Switch.PLANNED:
            await self._switch_as_planned()
        else:
            await self._lose_primary(switch)
        seen = {} if switch is Switch.PLANNED else await self._read_standby()
        copied_ends = {} if switch is Switch.PLANNED else await promoted.copied_ends()
        if switch is not Switch.PLANNED:
            self._cause_faults(0.05, promoted)
            await promoted.command(standby.PROMOTE, force=True)
        status = await promoted.until("become the primary", lambda status: status.role == PRIMARY and status.peer_id == former.cluster_id)
        await promoted.until_applied()
        await workload.stop()
        self.counts[switch.value] += 1
        self.counts["points"] += self._witness.check(workload.steps)

        contents = await checks.settled_contents(promoted)
        checks.check_seen(contents, seen)
        self._steps_count = checks.check_consistent(contents)
        if switch is Switch.PLANNED:
            checks.check_nothing_lost(contents, self._steps_count, workload)
        checks.check_point_age(self._steps_count, workload, status.point_ms)
        self.counts["saved by promotions"] += await checks.check_copied_saved(promoted, copied_ends, workload.steps, self._steps_count)

        self._primary, self._standby = promoted, former
        continued = self._start_workload(era)
        await self._rejoin(switch)
        # A power loss takes the records that were not flushed.
        if not (switch is Switch.OUTAGE and self._lost_power):
            self.counts["saved records"] += await checks.check_saved(former, workload.steps, self._steps_count)
        return continued

    def _has_topics(self, region: Region) -> bool:
        return {"orders", "state", "debits", "credits", "purged"} <= region.image.topics.by_name.keys()

    async def _switch_as_planned(self) -> None:
        self._cause_faults(0.5)
        await self._standby.command(standby.PROMOTE)
        if self._rng.random() < 0.25:
            await asyncio.sleep(self._rng.random() * 0.3)
            try:
                await self._standby.command(standby.CANCEL)
            except RequestRefused:
                return
            # A node that has seen neither command would also report no request.
            await self._standby.until_applied()
            await self._standby.until("cancel the switch", lambda status: not status.request)
            await self._primary.until("resume its writes", lambda status: status.role == PRIMARY)
            await self._standby.until_applied()
            self.counts["cancelled switches"] += 1
            await self._standby.command(standby.PROMOTE)

    async def _lose_primary(self, switch: Switch) -> None:
        self._faults.separate()
        self._lost_power = self._rng.random() < 0.3
        if switch is Switch.SEPARATION:
            await asyncio.sleep(self._rng.random() * 3)
            return
        self._faults.abandon(self._primary)
        kind = CrashKind.POWER if self._lost_power else CrashKind.PROCESS
        await asyncio.gather(*(node.crash(kind) for node in self._primary.nodes if node.is_running))

    async def _read_standby(self) -> dict[TopicPartition, list[StoredRecord]]:
        return {partition: await self._standby.read(partition) for partition in (*ORDERS, DEBITS)}

    async def _rejoin(self, switch: Switch) -> None:
        former = self._standby
        if switch is Switch.OUTAGE:
            await former.start()
        self._faults.connect()
        if self._rng.random() < 0.5:
            await former.until("stop its writes", lambda status: status.role == STOPPED)
        self._cause_faults(1.5)
        async with asyncio.timeout(PATIENCE_S):
            while not await self._try_to_follow():
                await asyncio.sleep(PAUSE_S)
        await former.catch_up()

    async def _try_to_follow(self) -> bool:
        try:
            await self._standby.follow(self._primary)
        except RequestRefused as error:
            if error.code is not ErrorCode.POLICY_VIOLATION or "cannot follow the cluster at" not in error.message:
                raise
            return False
        return True

    async def _finish(self, workload: Workload) -> None:
        await self._faults.end(self._primary, self._standby, None)
        await workload.end_chain()
        primary = self._primary
        async with asyncio.timeout(PATIENCE_S):
            while sum((await checks.stable_offsets(primary)).values()) < sum([(await primary.ends(partition))[2] for partition in ORDERS]):
                await asyncio.sleep(5 * PAUSE_S)
        await workload.stop()
        contents = await checks.settled_contents(primary)
        steps_count = checks.check_consistent(contents)
        checks.check_nothing_lost(contents, steps_count, workload)
        if contents.numbers(DEBITS) != contents.numbers(*ORDERS):
            raise BrokenPromise("exactly once", "the bank has not processed every order")
        await primary.until_applied()
        await self._standby.catch_up()
        self.counts["points"] += self._witness.check(workload.steps)
        await checks.check_equal(primary, self._standby)
        for partition in (DEBITS, CREDITS):
            check_replicas(
                [*_holders(primary, partition), *_holders(self._standby, partition)],
                *partition,
                end_offset=(await primary.ends(partition))[2],
            )
        self.counts["steps"] += steps_count


def _holders(region: Region, partition: TopicPartition) -> list[SimulatedNode]:
    """The nodes in the partition's ISR."""
    return [region.nodes[node_id - 1] for node_id in region.image.topics.partition(*partition).isr]
