"""What goes wrong in a simulated cluster, and when: as much at a time as the protocol claims to survive.

Of three nodes one may be in trouble, of five two, of seven three, where somebody is to be served meanwhile; brokers and controllers on
machines of their own are counted by themselves. Where nobody is to be served, any number of nodes may lose power together, because that
takes nothing that was acknowledged. What goes wrong on one machine is `fault_schedule`'s.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import Enum

from tests.simulator.checkers.promises import AllCheckers
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.fault_schedule import DURATIONS_DEFAULT, Durations, FaultBudget, FaultKind, FaultSchedule
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.links import Link, both_ways
from tests.simulator.machine.node import SimulatedNode
from tests.simulator.record_scene import Scene


class ClusterFaultKind(Enum):
    """One thing that can go wrong between machines, or with all of them."""

    # A node reaches no other, and none reaches it; clients do.
    ISOLATION = "isolation"
    # Clients do not reach it either.
    SILENCE = "silence"
    # What one node sends to another never arrives, the other way all is well.
    ONE_WAY_LINK = "one-way link"
    SLOW_LINKS = "slow links"
    LOST_CONNECTIONS = "lost connections"
    # Whoever waits for the disk of a node waits long, and everything behind it.
    SLOW_DISK = "slow disk"
    # Writes to the log directories other than the first make no progress.
    STALLED_DISK = "stalled disk"
    # The wall clock of a node is set to another time.
    CLOCK_JUMP = "clock jump"
    ROLLING_RESTART = "rolling restart"
    # All nodes that are not in other trouble lose power at one instant.
    BLACKOUT = "blackout"
    # A process dies between two calls to the remote store.
    CRASH_AT_STORE = "crash at the store"


Kind = ClusterFaultKind | FaultKind

# How often each comes, against the others.
WEIGHTS: tuple[tuple[Kind, int], ...] = (
    (ClusterFaultKind.ISOLATION, 5),
    (ClusterFaultKind.SILENCE, 2),
    (ClusterFaultKind.ONE_WAY_LINK, 4),
    (ClusterFaultKind.SLOW_LINKS, 2),
    (ClusterFaultKind.LOST_CONNECTIONS, 2),
    (ClusterFaultKind.SLOW_DISK, 1),
    (ClusterFaultKind.CLOCK_JUMP, 1),
    (ClusterFaultKind.ROLLING_RESTART, 1),
    (FaultKind.CLEAN_RESTART, 3),
    (FaultKind.PROCESS_CRASH, 5),
    (FaultKind.POWER_CUT, 4),
    (FaultKind.CRASH_IN_OPERATION, 4),
    (FaultKind.DISK_ERROR, 2),
    (FaultKind.FULL_DISK, 2),
    (FaultKind.ROOM_HERE_AND_THERE, 1),
)
PAUSE_MS_MAX = 1_000
CUT_MS = (300, 3_000, 6_000, 10_000)
SLOW_MS = (20, 200, 1_200)
SLOW_DISK_MS = (50, 500, 2_000)
STALL_MS = (500, 8_000)
# A copied segment takes some ten calls.
STORE_CALLS_AHEAD_MAX = 25
WAIT_FOR_CALL_S = 5
CLOCK_JUMPS_MS = (-1_800_000, -3_000, -200, 700, 30_000, 3_600_000)


@dataclass(frozen=True, slots=True)
class ClusterFaultBudget:
    """`at_once_max` nodes of a group may be in trouble at a time; None: as many as leave a majority."""

    weights: tuple[tuple[Kind, int], ...] = WEIGHTS
    at_once_max: int | None = None
    # Between one and the next.
    pause_ms_max: int = PAUSE_MS_MAX
    # Where there is a remote store.
    crashes_at_store: bool = False
    # How long links are cut, and disks slow, at most.
    cut_ms: tuple[int, ...] = CUT_MS
    on_machines: Durations = DURATIONS_DEFAULT
    # With `write.caching`, a node that has lost power is a copy again only when every ISR is full. The next fault then waits for that.
    waits_for_copies: bool = False


# Two of three in trouble at a time: nobody is served then, and nothing may be lost either.
WITHOUT_A_MAJORITY = ClusterFaultBudget(
    (*((kind, weight) for kind, weight in WEIGHTS if kind is not ClusterFaultKind.ROLLING_RESTART), (ClusterFaultKind.BLACKOUT, 8)),
    at_once_max=2,
)
# Leaders change and disks fill up while another node's disk is slow or stalled.
WITH_STALLS = replace(
    WITHOUT_A_MAJORITY, weights=(*WITHOUT_A_MAJORITY.weights, (ClusterFaultKind.STALLED_DISK, 20), (ClusterFaultKind.SLOW_DISK, 4))
)


class ClusterFaults:
    """Lets things go wrong for `seconds`, then has everything be well again."""

    def __init__(self, scene: ClusterScene, budget: ClusterFaultBudget, seconds: float) -> None:
        self._scene = scene
        self._budget = budget
        self._end_ms = 0
        self._seconds = seconds
        self._in_trouble: set[str] = set()
        self._on_machines = {node.name: _schedule(scene, node, tuple(CrashKind), budget.on_machines) for node in scene.nodes}

    async def run(self) -> None:
        """Everything that goes wrong; at the end the nodes are up and reach each other.

        Raises:
            BrokenPromise or NodeFailed: the cluster did not live through it.
        """
        self._end_ms = self._scene.around.clock.monotonic_ms() + int(self._seconds * 1000)
        async with asyncio.TaskGroup() as fates:
            for group in self._scene.groups:
                at_once = self._budget.at_once_max or (len(group) - 1) // 2
                for number in range(at_once):
                    name = f"fate {number}" if group[0] is self._scene.node else f"fate {number} of {group[0].name}"
                    fates.create_task(self._go_on(group, self._scene.rng_for(name)), name=name)
            await asyncio.sleep(self._seconds)

    async def _go_on(self, group: Sequence[SimulatedNode], rng: random.Random) -> None:
        of_store: tuple[tuple[Kind, int], ...] = ((ClusterFaultKind.CRASH_AT_STORE, 6),) if self._budget.crashes_at_store else ()
        kinds, weights = zip(*self._budget.weights, *of_store, strict=True)
        while True:
            await asyncio.sleep(rng.randint(0, self._budget.pause_ms_max) / 1000)
            if self._scene.around.clock.monotonic_ms() >= self._end_ms:
                return
            if self._budget.waits_for_copies:
                await self._scene.until_whole(faults_end_ms=self._end_ms)
            (kind,) = rng.choices(kinds, weights)
            unharmed = [node for node in group if node.name not in self._in_trouble]
            if not unharmed:
                continue
            victim = rng.choice(unharmed)
            self._in_trouble.add(victim.name)
            if kind is ClusterFaultKind.BLACKOUT:
                await self._black_out(victim)
            elif kind is ClusterFaultKind.ROLLING_RESTART:
                await self._restart_one_by_one(group, victim)
                self._in_trouble.discard(victim.name)
            else:
                await self._strike(kind, victim, rng)
                self._in_trouble.discard(victim.name)

    async def _black_out(self, victim: SimulatedNode) -> None:
        names = [node.name for node in self._scene.nodes if node is victim or node.name not in self._in_trouble]
        self._scene.note("fate", ClusterFaultKind.BLACKOUT.value, {"nodes": " ".join(names)})
        self._scene.count(ClusterFaultKind.BLACKOUT.value)
        self._in_trouble.update(names)
        await asyncio.gather(*(self._on_machines[name].strike(FaultKind.POWER_CUT) for name in names))
        self._in_trouble.difference_update(names)

    async def _restart_one_by_one(self, group: Sequence[SimulatedNode], victim: SimulatedNode) -> None:
        """Stop and start every node of the group in good order, but those that are in trouble already."""
        self._scene.note("fate", ClusterFaultKind.ROLLING_RESTART.value)
        self._scene.count(ClusterFaultKind.ROLLING_RESTART.value)
        for node in group:
            if node is victim or node.name not in self._in_trouble:
                self._in_trouble.add(node.name)
                await self._on_machines[node.name].strike(FaultKind.CLEAN_RESTART)
                if node is not victim:
                    self._in_trouble.discard(node.name)
        self._scene.note("fate", f"{ClusterFaultKind.ROLLING_RESTART.value} is over")

    async def _strike(self, kind: Kind, victim: SimulatedNode, rng: random.Random) -> None:
        self._scene.note("fate", kind.value, {"node": victim.name})
        self._scene.count(kind.value)
        match kind:
            case FaultKind():
                await self._on_machines[victim.name].strike(kind)
            case ClusterFaultKind.CLOCK_JUMP:
                victim.clock.ahead_ms = rng.choice(CLOCK_JUMPS_MS)
            case ClusterFaultKind.SLOW_DISK:
                victim.slow_down_disk(rng.choice(SLOW_DISK_MS))
                await asyncio.sleep(rng.randint(100, rng.choice(self._budget.cut_ms)) / 1000)
                victim.slow_down_disk(0)
            case ClusterFaultKind.STALLED_DISK:
                victim.slow_down_data_disks(None)
                await asyncio.sleep(rng.randint(*STALL_MS) / 1000)
                victim.slow_down_data_disks(0)
            case ClusterFaultKind.CRASH_AT_STORE:
                await self._crash_at_store(victim, rng)
            case ClusterFaultKind.LOST_CONNECTIONS:
                for connection in self._scene.around.network.host(victim.name).connections():
                    if rng.random() < 0.5:
                        connection.reset()
            case _:
                await self._disturb_links(kind, victim, rng)
        self._scene.note("fate", f"{kind.value} is over", {"node": victim.name})

    async def _crash_at_store(self, victim: SimulatedNode, rng: random.Random) -> None:
        assert victim.bucket is not None
        victim.bucket.crash_after(rng.randint(0, STORE_CALLS_AHEAD_MAX))
        with suppress(TimeoutError):
            async with asyncio.timeout(WAIT_FOR_CALL_S):
                await victim.bucket.has_struck.wait()
        victim.bucket.spare()
        await self._on_machines[victim.name].strike(FaultKind.PROCESS_CRASH)

    async def _disturb_links(self, kind: ClusterFaultKind, victim: SimulatedNode, rng: random.Random) -> None:
        links = self._scene.around.network.links
        others = [node.name for node in self._scene.nodes if node is not victim]
        disturbed: Sequence[Link]
        if kind is ClusterFaultKind.ONE_WAY_LINK:
            one = victim.name, rng.choice(others)
            disturbed = [one if rng.random() < 0.5 else one[::-1]]
        elif kind is ClusterFaultKind.SILENCE:
            disturbed = list(both_ways([victim.name], [*others, *(client.host_name for client in self._scene.clients)]))
        else:
            disturbed = list(both_ways([victim.name], others))
        if kind is ClusterFaultKind.SLOW_LINKS:
            links.slow_down(disturbed, rng.choice(SLOW_MS))
        else:
            links.cut(disturbed)
        await asyncio.sleep(rng.randint(100, rng.choice(self._budget.cut_ms)) / 1000)
        links.mend(disturbed)


def _schedule(scene: ClusterScene, node: SimulatedNode, crash_kinds: Sequence[CrashKind], lasting: Durations) -> FaultSchedule:
    """Faults of one machine. What the cluster has promised they take from nobody, so they know no partitions."""
    around = replace(scene.around, rng_for=lambda name: scene.rng_for(f"{node.name}/{len(crash_kinds)}/{name}"))
    of_node = Scene(around, node, AllCheckers(()), counts=scene.counts)
    return FaultSchedule(of_node, FaultBudget(()), 0, crash_kinds, lasting)
