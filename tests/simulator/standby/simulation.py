"""Two clusters that take turns as primary and standby, with faults in both and between them, all from one seed.

    python -m tests.simulator.simulate --scenario standby --seconds 4

Each era runs the applications, then switches: as planned, or after a disaster at a random moment. The promoted region is checked, and the
other one returns and rejoins. In the end, both must have the same records, and the bank must have processed every order exactly once.
A seed can also have a second standby, an incident before each switch (`incidents.py`), and a restore of the former primary.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import TopicPartition
from odradek.base.restored_history import generation_at
from odradek.metadata.standby_state import PRIMARY, STOPPED, standby_state
from odradek.protocol import standby
from odradek.standby.promotion import EPOCH_MARGIN
from odradek.storage.directories.restore_marker import RESTORE_MARKER
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.replica_checks import check_replicas
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.simulator.machine.links import both_ways
from tests.simulator.machine.node import LOG_DIRECTORY, SimulatedNode
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import Outcome, run_scenario
from tests.simulator.standby import checks
from tests.simulator.standby.faults import Faults
from tests.simulator.standby.incidents import RESERVE_BYTES, Incident, Incidents
from tests.simulator.standby.region import PATIENCE_S, PAUSE_S, Region, StoredRecord
from tests.simulator.standby.shared_settings import add_link_user, administer, change_settings, link_settings
from tests.simulator.standby.workload import CREDITS, DEBITS, ORDERS, PARTITIONS, STATE, Acknowledged, Workload, create_topics

SECONDS_DEFAULT: Final = 4
ENDING_S_MAX: Final = 900
INCIDENT_RATIO: Final = 0.3
# The version of the settings that a primary gets after it was cut off.
DIVERGENT_VERSION: Final = 99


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
    is_secured: bool = False
    has_second_standby: bool = False
    # What happens before each switch.
    incidents: tuple[Incident | None, ...] = ()
    # The switch, counted from 1, after which the former primary is restored from a backup. 0 for none.
    restored_era: int = 0
    # How many of the outages are power losses.
    power_loss_ratio: float = 0.3
    # The last primary loses power while it is followed, if it is a single node.
    ends_with_power_loss: bool = False
    # Only with `write.caching` can a power loss take committed records.
    caches_writes: bool = True
    settings: dict[str, str] = field(default_factory=dict)


def drawn_plan(seed: int, seconds: int) -> StandbyPlan:
    rng = random.Random(f"{seed}/plan")
    sizes = rng.choice(((3, 3), (3, 1), (1, 3), (3, 1), (1, 3), (1, 1), (1, 1)))
    switches_count = rng.choice((1,) * 9 + (2, 2, 4))
    tiered = rng.choice(((False, False),) * 6 + ((True, True), (True, False)))
    is_secured = rng.random() < 0.5
    # A backup of the disks does not include the remote store.
    is_restored = not any(tiered) and rng.random() < 0.2
    return StandbyPlan(
        seconds=seconds,
        sizes=sizes,
        switches=tuple(rng.choice(list(Switch)) for _ in range(switches_count)),
        tiered=tiered,
        delay_ms=rng.choice((0, 35, 35, 150)),
        pause_ms_max=rng.choice((40, 100, 250)),
        inner_delay_ms=rng.choice((0, 0, 0, 10)),
        has_faults=True,
        has_churn=rng.random() < 0.5,
        is_secured=is_secured,
        has_second_standby=rng.random() < 0.25,
        incidents=tuple(_drawn_incident(rng, sizes[index % 2], is_secured=is_secured) for index in range(switches_count)),
        restored_era=rng.randint(1, switches_count) if is_restored else 0,
        ends_with_power_loss=(ends_with_power_loss := rng.random() < 0.25),
        caches_writes=ends_with_power_loss or rng.random() < 0.5,
    )


def _drawn_incident(rng: random.Random, primary_size: int, *, is_secured: bool) -> Incident | None:
    possible = [Incident.FULL_DISK, Incident.STANDBY_POWER_LOSS]
    possible += [Incident.OFFLINE_PARTITION] * (2 if primary_size >= 3 else 0)
    possible += [Incident.ROTATION] * (2 if is_secured else 0)
    return rng.choice(possible) if rng.random() < INCIDENT_RATIO else None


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
        common = plan.settings | ({"odradek.log.dir.reserve.bytes": str(RESERVE_BYTES)} if Incident.FULL_DISK in plan.incidents else {})
        common |= {"write.caching": str(plan.caches_writes).lower()}
        region = partial(Region, world, is_secured=plan.is_secured)
        self._primary = region("east", plan.sizes[0], common | {"log.retention.hours": "720"}, is_tiered=plan.tiered[0])
        following = common | {"odradek.standby.of": self._primary.link_servers}
        if plan.is_secured:
            following["odradek.standby.client.properties"] = "\n".join(f"{name}={value}" for name, value in link_settings(0).items())
        self._standby = region("west", plan.sizes[1], following, is_tiered=plan.tiered[1])
        # This list is empty, or has the standby that is never promoted.
        self._seconds = [region("north", 1, following)] if plan.has_second_standby else []
        self._witnesses = {region: checks.PointWitness() for region in (self._primary, *self._followers)}
        for watched, witness in self._witnesses.items():
            for node in watched.nodes:
                node.metadata_subscriber = witness
        self._faults = Faults(world, (self._primary, self._standby), plan.delay_ms, self.counts)
        self._incidents = Incidents(world, self._faults, self.counts)
        world.around.network.links.slow_down(both_ways(self._primary.hosts, self._primary.hosts), plan.inner_delay_ms)
        self._steps_count = 0
        self._lost_power = False

    @property
    def _followers(self) -> list[Region]:
        return [self._standby, *self._seconds]

    @property
    def _link_settings(self) -> dict[str, str]:
        return link_settings(self._incidents.rotations_count) if self._plan.is_secured else {}

    async def scenario(self) -> None:
        async with asyncio.timeout(self._plan.seconds + ENDING_S_MAX):
            await self._primary.start()
            await create_topics(self._primary, is_tiered=self._plan.tiered[0])
            if self._plan.is_secured:
                await add_link_user(self._primary, 0)
                self.counts["secured links"] += 1
            await self._change_settings(0)
            workload = self._start_workload(0)
            # The standby has a backlog to copy.
            await asyncio.sleep(self._rng.random() * self._plan.seconds / 2)
            await asyncio.gather(*(follower.start() for follower in self._followers))
            self._cause_faults(1)
            for era, switch in enumerate(self._plan.switches, 1):
                workload = await self._switch(workload, switch, era)
            await self._finish(workload)

    async def _change_settings(self, version: int) -> None:
        await administer(self._primary, partial(change_settings, version=version, has_acls=self._plan.is_secured))

    def _start_workload(self, era: int) -> Workload:
        workload = Workload(self._world, self._primary, era, self._steps_count, self._plan.pause_ms_max)
        workload.start(has_churn=self._plan.has_churn)
        return workload

    def _cause_faults(self, within_s: float, *targets: Region | None) -> None:
        if self._plan.has_faults:
            self._faults.cause_some(within_s, *(targets or (self._primary, *self._followers, None)))

    def _check_points(self, primary: Region, workload: Workload) -> None:
        self.counts["points"] += sum(witness.check(primary, workload.steps) for witness in self._witnesses.values())

    async def _prepare(self, switch: Switch, era: int) -> bool:
        """Wait until a promotion is possible, and go through the era's incident. Return whether a node of the primary stays down."""
        primary, follower = self._primary, self._standby
        await follower.until("have all topics in its point", lambda status: status.point_ms and self._has_topics(follower))
        for second in self._seconds:
            await second.until("learn of the other standby", lambda status: status.point_ms and follower.cluster_id in status.sibling_ids)
        if era > 1:
            await self._change_settings(era)
            await follower.catch_up()
        await follower.until_applied()
        incident = self._plan.incidents[era - 1] if era <= len(self._plan.incidents) else None
        if incident is None:
            return False
        await self._faults.end(primary, *self._followers, None)
        stays_down = incident is Incident.OFFLINE_PARTITION and switch is not Switch.PLANNED and self._rng.random() < 0.5
        if incident is Incident.FULL_DISK:
            await self._incidents.fill_disk(primary, follower)
        elif incident is Incident.OFFLINE_PARTITION:
            await self._incidents.take_partition_offline(primary, follower, era, stays_offline=stays_down)
        elif incident is Incident.ROTATION:
            await self._incidents.rotate(primary, self._followers)
        else:
            await self._incidents.cut_power_of_standby(follower)
        return stays_down

    async def _switch(self, workload: Workload, switch: Switch, era: int) -> Workload:
        """Promote the standby, check it, and make the other region follow it. Return the new era's applications."""
        former, promoted, rng = self._primary, self._standby, self._rng
        is_node_down = await self._prepare(switch, era)
        settings = checks.shared_settings(former)
        busy_s = rng.uniform(0.3, 1) * self._plan.seconds / len(self._plan.switches)
        workload.is_busy = True
        self._cause_faults(busy_s, *((*self._followers, None) if is_node_down else ()))
        await asyncio.sleep(busy_s)
        backup = [node.disk.copy() for node in former.nodes] if era == self._plan.restored_era else None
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
        self.counts["failbacks"] += era % 2 == 0
        self.counts["repeated failbacks"] += era % 2 == 0 and era > 2
        self.counts["promotions with an offline partition"] += is_node_down
        self._check_points(former, workload)

        contents = await checks.settled_contents(promoted)
        checks.check_seen(contents, seen)
        self._steps_count = checks.check_consistent(contents)
        if switch is Switch.PLANNED:
            checks.check_nothing_lost(contents, self._steps_count, workload)
        checks.check_point_age(self._steps_count, workload, status.point_ms)
        self._count_saved("promotions", await checks.check_copied_saved(promoted, copied_ends, workload.steps, self._steps_count))

        self._primary, self._standby = promoted, former
        continued = self._start_workload(era)
        if backup is not None:
            await self._restore(backup)
        elif switch is Switch.OUTAGE or is_node_down:
            await former.start()
        has_lost_records = backup is not None or (switch is Switch.OUTAGE and self._lost_power)
        survivors = {partition: await former.records_on_disk(partition) for partition in (*ORDERS, STATE)} if has_lost_records else None
        self.counts["gaps in a former primary"] += any(map(former.has_accepted_gap, PARTITIONS))
        await self._rejoin(is_stopped=backup is None)
        saved = await checks.check_saved(former, workload.steps, self._steps_count, survivors)
        self._count_saved("rejoins after a power loss or restore" if has_lost_records else "rejoins", saved)
        await self._until_seconds_follow()
        self.counts["second standbys that followed"] += len(self._seconds)
        checks.check_same_settings(checks.ONLY_ROLE_CHANGES, settings, promoted)
        return continued

    def _count_saved(self, by_what: str, saved: Sequence[Acknowledged]) -> None:
        self.counts[f"saved by {by_what}"] += len(saved)
        self.counts["saved of a compacted topic"] += sum(done.step.partition == STATE for done in saved)

    async def _until_seconds_follow(self) -> None:
        primary_id = self._primary.cluster_id
        for second in self._seconds:
            await second.until("follow the new primary", lambda status: status.peer_id == primary_id, guarantee=checks.SECOND_FOLLOWS)
            await second.catch_up()

    async def _restore(self, backup: Sequence[SimulatedDisk]) -> None:
        """Restore the former primary from snapshots of its disks. If the promoted region has stopped it before, both must report it."""
        former, promoted = self._standby, self._primary
        await self._faults.end(former)
        await asyncio.gather(*(node.crash(CrashKind.PROCESS) for node in former.nodes if node.is_running))
        was_stopped = standby_state(promoted.image).is_predecessor_stopped
        generation = max(generation_at(self._world.around.clock.now_ms()), standby_state(promoted.image).generation + EPOCH_MARGIN)
        for node, disk in zip(former.nodes, backup, strict=True):
            node.disk = disk
            disk.mount().write_bytes(f"{LOG_DIRECTORY}/{RESTORE_MARKER}", f"{generation}\n".encode(), sync=True)
            disk.settle()
        await former.start()
        await former.until("finish its restore", lambda status: status.generation >= generation)
        await former.until_applied()
        self.counts["restores"] += 1
        if was_stopped:
            for region in (former, promoted):
                await region.until("report the other primary", lambda status: status.other_primary_id, guarantee=checks.BOTH_REPORT)
            self.counts["reports of two primaries"] += 1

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
        self._lost_power = self._rng.random() < self._plan.power_loss_ratio
        if switch is Switch.SEPARATION:
            # The rejoin has to undo this.
            await self._change_settings(DIVERGENT_VERSION)
            await asyncio.sleep(self._rng.random() * 3)
            return
        self._faults.abandon(self._primary)
        kind = CrashKind.POWER if self._lost_power else CrashKind.PROCESS
        await asyncio.gather(*(node.crash(kind) for node in self._primary.nodes if node.is_running))

    async def _read_standby(self) -> dict[TopicPartition, list[StoredRecord]]:
        return {partition: await self._standby.read(partition) for partition in (*ORDERS, DEBITS)}

    async def _rejoin(self, *, is_stopped: bool) -> None:
        """`is_stopped` is whether the promoted region is certain to stop the former primary."""
        former = self._standby
        self._faults.connect()
        if is_stopped and self._rng.random() < 0.5:
            await former.until("stop its writes", lambda status: status.role == STOPPED)
        self._cause_faults(1.5)
        async with asyncio.timeout(PATIENCE_S):
            while not await self._try_to_follow():
                await asyncio.sleep(PAUSE_S)
        await former.catch_up()

    async def _try_to_follow(self) -> bool:
        try:
            await self._standby.follow(self._primary, self._link_settings)
        except RequestRefused as error:
            if error.code is not ErrorCode.POLICY_VIOLATION or "cannot follow the cluster at" not in error.message:
                raise
            return False
        return True

    async def _finish(self, workload: Workload) -> None:
        await self._faults.end(self._primary, *self._followers, None)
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
        await asyncio.gather(*(follower.catch_up() for follower in self._followers))
        self._check_points(primary, workload)
        for follower in self._followers:
            await checks.check_equal(primary, follower)
        for partition in (DEBITS, CREDITS):
            check_replicas(
                [node for region in (primary, *self._followers) for node in _holders(region, partition)],
                *partition,
                end_offset=(await primary.ends(partition))[2],
            )
        self.counts["steps"] += steps_count
        if self._plan.ends_with_power_loss and primary.size == 1:
            await self._incidents.cut_power_of_primary(primary, self._followers, self._link_settings)


def _holders(region: Region, partition: TopicPartition) -> list[SimulatedNode]:
    """The nodes in the partition's ISR."""
    return [region.nodes[node_id - 1] for node_id in region.image.topics.partition(*partition).isr]
