"""What goes wrong in and between two regions. A region loses one node at a time, and a single node keeps its power.

`incidents.py` has the faults that need an operator, or after which a standby has to catch up before it can be promoted.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Final

from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.links import both_ways
from tests.simulator.machine.world import World
from tests.simulator.standby.region import Region

FAULT_RATIO: Final = 0.45
TROUBLE_MS: Final = (100, 1_000, 2_500)


class Faults:
    """`delay_ms` is the usual one-way delay between the regions."""

    def __init__(self, world: World, regions: tuple[Region, Region], delay_ms: int, counts: Counter[str]) -> None:
        self._world = world
        self._regions = regions
        self._delay_ms = delay_ms
        self._counts = counts
        self._links = world.around.network.links
        self._between = list(both_ways(regions[0].hosts, regions[1].hosts))
        self._rng = world.rng_for("faults")
        self._is_separated = False
        self._tasks: dict[Region | None, asyncio.Task[None]] = {}
        self.connect()

    def separate(self) -> None:
        """Cut the regions off from each other until `connect`."""
        self._is_separated = True
        self._links.cut(self._between)

    def connect(self) -> None:
        self._is_separated = False
        self._links.mend(self._between)
        self._links.slow_down(self._between, self._delay_ms)

    def cause_some(self, within_s: float, *targets: Region | None) -> None:
        """Maybe start a fault soon in each of these regions that has none. None stands for the network between them."""
        for target in targets:
            task = self._tasks.get(target)
            if task is not None and task.done():
                self._tasks.pop(target).result()
            if target not in self._tasks and self._rng.random() < FAULT_RATIO:
                self._tasks[target] = asyncio.create_task(self._run(target, self._rng.random() * within_s))

    async def end(self, *targets: Region | None) -> None:
        """Return once the faults of these targets are over."""
        await asyncio.gather(*(self._tasks.pop(target) for target in targets if target in self._tasks))

    def abandon(self, region: Region) -> None:
        """Leave the region's fault as it is, because the whole region is about to be lost."""
        if region in self._tasks:
            self._tasks.pop(region).cancel()
        self._links.mend(both_ways(region.hosts, region.hosts))

    async def _run(self, target: Region | None, delay_s: float) -> None:
        await asyncio.sleep(delay_s)
        duration_s = self._rng.choice(TROUBLE_MS) / 1000
        await (self._disturb_network(duration_s) if target is None else self._disturb_node(target, duration_s))

    async def _disturb_network(self, duration_s: float) -> None:
        kind = self._rng.choice(("cut between regions", "partial cut between regions", "delay between regions"))
        self._note(kind, "")
        if kind == "delay between regions":
            self._links.slow_down(self._between, self._rng.choice((200, 800)))
        else:
            self._links.cut([link for link in self._between if kind == "cut between regions" or self._rng.random() < 0.3])
        await asyncio.sleep(duration_s)
        if not self._is_separated:
            self.connect()

    async def _disturb_node(self, region: Region, duration_s: float) -> None:
        node = self._rng.choice(region.nodes)
        kind = self._rng.choice(("kill", "restart", *(("power loss", "isolation", "isolation") if region.size >= 3 else ())))
        self._note(kind, node.name)
        if kind == "isolation":
            links = list(both_ways([node.name], [host for host in region.hosts if host != node.name]))
            self._links.cut(links)
            await asyncio.sleep(duration_s)
            self._links.mend(links)
        else:
            await (node.stop() if kind == "restart" else node.crash(CrashKind.PROCESS if kind == "kill" else CrashKind.POWER))
            await asyncio.sleep(duration_s)
            await node.start()
        await region.until_whole()

    def _note(self, kind: str, node: str) -> None:
        self._counts[kind] += 1
        self._world.trace.note("fate", kind, {"node": node})
