"""The lasting-faults scenario: one fault stays on one node of three, while clients write, commit offsets and try to read.

The other scenarios check that nothing is lost. This one also checks that the cluster keeps working (`checkers.availability`). The seed
selects the fault, so consecutive seeds cover all of them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial
from itertools import count
from unittest.mock import patch

from tests.simulator.checkers.availability import REVOCATION_S_MAX, Availability, LogVolume, Revocation, check_healthy, check_reported
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.replica_checks import ClusterWitness, check_replicas
from tests.simulator.lasting.cluster import NODE_IDS, RETRY_S, TOPIC, Reader, SmallCluster, succeeds
from tests.simulator.lasting.faults import FAULTS, LastingFault
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import Outcome, run_scenario

ASSIGNMENTS = ((1, 2, 3), (2, 3, 1), (3, 1, 2))
# A segment holds a few records, so that writes keep needing new files.
CONFIGS = {"internal.segment.bytes": "1024"}
FIRST_RECORDS_COUNT = 8
PADDING = bytes(100)
WRITE_PAUSE_S = 1.0
READ_PAUSE_S = 2.0
# How long the fault outlasts the limits.
MARGIN_S = 5
RUN_S_MAX = 600
SCRUB_REST_S = 5
# A shortage is reported for 30 seconds after its last failure.
HEALTHY_AGAIN_S_MAX = 45


def simulate_lasting_fault(seed: int, fault: LastingFault | None = None, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    world = World(seed, lines_max=lines_max)
    run = _Run(world, fault or FAULTS[seed % len(FAULTS)])
    with patch("odradek.broker.upkeep.SCRUB_DELAY_S", 0), patch("odradek.broker.logs.scrubber.REST_S", SCRUB_REST_S):
        return run_scenario(world, run.scenario(), run.cluster.scene)


class _Run:
    def __init__(self, world: World, fault: LastingFault) -> None:
        self._rng = world.rng_for("fault")
        self._fault = fault
        self.cluster = SmallCluster(world)
        self._scene = self.cluster.scene
        self._victim_id = self._rng.choice(NODE_IDS)
        self._availability = Availability(fault.pause_s_max)
        self._revocation = Revocation()
        self._log_volume = LogVolume()
        self._witness = ClusterWitness(world.mistakes)
        self._acknowledged: list[list[bytes]] = [[] for _ in ASSIGNMENTS]
        world.trace.on_note = self._on_note
        for node in self.cluster.nodes:
            self._witness.watch(node)

    def _on_note(self, who: str, event: str, fields: Mapping[str, object]) -> None:
        self._witness.on_note(who, event, fields)
        self._log_volume.on_note(who, event, fields)

    async def scenario(self) -> None:
        async with asyncio.timeout(RUN_S_MAX):
            await self._prepare()
            async with asyncio.TaskGroup() as clients:
                for index in range(len(ASSIGNMENTS)):
                    clients.create_task(self._keep_writing(index))
                clients.create_task(self._keep_committing())
                for node_id in NODE_IDS:
                    if not (self._fault.is_isolating and node_id == self._victim_id):
                        clients.create_task(self._keep_reading(node_id))
                await asyncio.sleep(1 + self._rng.random())
                await self._damage_and_repair()
                self._scene.is_over = True
            await self._verify()

    async def _prepare(self) -> None:
        cluster = self.cluster
        await cluster.start(ASSIGNMENTS, CONFIGS)
        await cluster.until(partial(cluster.commit, cluster.admin))
        for index, acknowledged in enumerate(self._acknowledged):
            for number in range(FIRST_RECORDS_COUNT):
                acknowledged.append(b"first %d" % number + PADDING)
                await cluster.until(partial(cluster.write, cluster.admin, acknowledged[-1], index))
        await self._scene.until_whole()

    async def _damage_and_repair(self) -> None:
        cluster, fault = self.cluster, self._fault
        victim = cluster.node(self._victim_id)
        self._scene.note("fate", fault.name, {"node": self._victim_id})
        self._scene.count(fault.name)
        with fault.inject(cluster, victim, self._rng):
            limit_s = cluster.now_s + fault.pause_s_max
            await asyncio.sleep(self._rng.random() * MARGIN_S)
            await cluster.until(cluster.revoke)
            self._revocation.revoked_s = cluster.now_s
            await asyncio.sleep(max(limit_s - cluster.now_s, REVOCATION_S_MAX) + MARGIN_S)
            if fault.symptom is not None:
                check_reported(await cluster.problems(), self._victim_id, fault.symptom)
        self._scene.note("fate", "the fault ends", {"longest_pause_s": round(self._availability.longest_pause_s, 1)})
        if fault.is_fatal and not victim.is_running:
            await victim.start()
        await self._scene.until_whole()

    async def _keep_writing(self, index: int) -> None:
        client = self._scene.client(f"writer-{index}", timeout_ms=self._fault.request_timeout_ms)
        for number in count():
            value = b"%d" % number + PADDING
            has_succeeded = await succeeds(self.cluster.write(client, value, index))
            if has_succeeded:
                self._acknowledged[index].append(value)
            if not await self._continues(f"{TOPIC}-{index}", has_succeeded=has_succeeded):
                return

    async def _keep_committing(self) -> None:
        client = self._scene.client("committer", timeout_ms=self._fault.request_timeout_ms)
        while await self._continues("the group coordinator", has_succeeded=await succeeds(self.cluster.commit(client))):
            pass

    async def _continues(self, subject: str, *, has_succeeded: bool) -> bool:
        """Record an attempt, and pause before the next one."""
        self._availability.note(subject, self.cluster.now_s, has_succeeded=has_succeeded)
        await asyncio.sleep(WRITE_PAUSE_S if has_succeeded else RETRY_S)
        return not self._scene.is_over

    async def _keep_reading(self, node_id: int) -> None:
        reader = Reader(self.cluster.world, self.cluster.node(node_id))
        while not self._scene.is_over:
            sent_s = self.cluster.now_s
            if await reader.is_served():
                self._revocation.note_authorized(node_id, sent_s)
            await asyncio.sleep(READ_PAUSE_S)

    async def _verify(self) -> None:
        cluster = self.cluster
        self._log_volume.check()
        # The scrubber needs a whole pass to find the last corruption.
        await asyncio.sleep(3 * SCRUB_REST_S)
        deadline_s = cluster.now_s + HEALTHY_AGAIN_S_MAX
        while (problems := await cluster.problems()) and cluster.now_s < deadline_s:
            await asyncio.sleep(READ_PAUSE_S)
        check_healthy(problems)
        await self._scene.until_whole()
        for index, acknowledged in enumerate(self._acknowledged):
            await cluster.until(partial(cluster.write, cluster.admin, b"last", index))
            values = await cluster.values(index)
            missing = set(acknowledged) - set(values)
            if missing:
                raise BrokenPromise("nothing lost", f"{TOPIC}-{index} lacks {len(missing)} acknowledged records")
            check_replicas(cluster.nodes, TOPIC, index, len(values))
            self._scene.count("acknowledged", len(acknowledged))
