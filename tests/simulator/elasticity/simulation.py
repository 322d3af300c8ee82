"""The elasticity scenario: three nodes become five and then three again under transactional load, with a crash in every stage.

Even seeds use the operations of the commands: balance, cordon, drain and remove. Odd seeds use self-balancing, which gives the new brokers
their share and rebuilds the replicas when they are lost for good. `crash_points` selects the step and the node of each crash. The clients
and their checkers are those of `coordinated_work`: no committed record may be lost or duplicated.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager

from odradek.client.admin.admin import Admin
from odradek.client.errors import ClientError
from odradek.config.broker.log_settings import ALL_LOG_DIRS, CORDONED_LOG_DIRS
from odradek.reassignment.cordons import set_cordon
from odradek.reassignment.execution import Limits, execute
from odradek.reassignment.operations import Balance, Drain, Operation
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.clients import programs
from tests.simulator.cluster_coordinators import SETTINGS
from tests.simulator.cluster_simulation import drawn_cluster_settings
from tests.simulator.coordinated_work import CoordinatedWork
from tests.simulator.coordinator_simulation import coordinator_settings
from tests.simulator.elasticity.cluster import FIRST_IDS, WAIT_S_MAX, ElasticCluster
from tests.simulator.elasticity.crash_points import CrashPoint, Party, Step, crash_point, is_automatic_seed
from tests.simulator.elasticity.steps import Parties, StepWatcher
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import Outcome, run_scenario

REPLICAS_COUNT = 3
NEW_IDS = (4, 5)
RUN_S_MAX = 1_500
# A crash follows its step immediately, or while the step's messages and disk writes are in flight.
CRASH_DELAYS_MS = (0, 0, 1, 2, 5)
# A node returns immediately, after an election, or after self-balancing has started to rebuild its replicas.
DOWNTIMES_S = (0.1, 0.1, 2, 2, 7)
# Catching up takes several fetches.
MOVE_SETTINGS = {"replica.fetch.max.bytes": "2000"}
SELF_BALANCING = {
    "odradek.self.balancing.enable": "true",
    "odradek.self.balancing.interval.ms": "500",
    "odradek.self.balancing.broker.timeout.ms": "3000",
    "odradek.self.balancing.max.moves": "3",
}


def simulate_elasticity(seed: int, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    """Run one seed. The last `lines_max` lines of its trace are kept, or all for None. The counts name each crash point that it has hit."""
    world = World(seed, lines_max=lines_max)
    run = _Run(world)
    with run.steps.watching_controllers():
        return run_scenario(world, run.scenario(), run.scene)


class _Run:
    def __init__(self, world: World) -> None:
        self._seed = world.seed
        self._is_automatic = is_automatic_seed(world.seed)
        self._rng = rng = world.rng_for("elasticity")
        settings = drawn_cluster_settings(rng) | coordinator_settings(rng) | SETTINGS | MOVE_SETTINGS
        self._cluster = cluster = ElasticCluster(world, settings | (SELF_BALANCING if self._is_automatic else {}))
        self.scene = cluster.scene
        self._work = CoordinatedWork(self.scene, replicas_count=REPLICAS_COUNT)
        self._operator = programs.Machine(self.scene, "operator")
        self.steps = StepWatcher(self._on_step)
        cluster.on_published, cluster.on_node_event = self.steps.on_published, self.steps.on_note
        self._armed: tuple[CrashPoint, asyncio.Future[tuple[int, int]]] | None = None
        self._joining_id: int | None = None

    async def scenario(self) -> None:
        async with asyncio.timeout(RUN_S_MAX):
            await self._cluster.start()
            await self._work.find_coordinators()
            await self._work.create_topics()
            await self._work.run(self._grow_and_shrink())
            await self.scene.until_whole()
            self._cluster.compare_replicas()
            self.scene.count("automatic moves", len(self._cluster.reported("moves a partition")))

    async def _grow_and_shrink(self) -> None:
        await asyncio.sleep(1)
        for round_index, node_id in enumerate(NEW_IDS):
            await self._grow(round_index, node_id)
        for round_index, node_id in enumerate(reversed(NEW_IDS)):
            await self._shrink(round_index, node_id)
        if (registered := sorted(self._cluster.image.cluster.brokers)) != list(FIRST_IDS):
            raise BrokenPromise("elasticity", f"the brokers {registered} are registered at the end")

    async def _grow(self, round_index: int, node_id: int) -> None:
        cluster = self._cluster

        async def is_voter(admin: Admin) -> bool:
            return node_id in (await admin.describe_quorum()).voters

        def has_share() -> bool:
            counts = cluster.counts()
            return counts[node_id] >= 0.8 * counts.total() // len(cluster.machines)

        async def uncordon(admin: Admin) -> bool:
            (await admin.alter_broker_settings([node_id], {CORDONED_LOG_DIRS.name: ""})).all()
            return True

        self._joining_id = node_id
        # A node becomes a voter only after self-balancing has moved its share, unless a cordon delays the moves.
        is_delayed = self._is_automatic and crash_point(self._seed, "join", round_index).step is Step.VOTER_ADDITION
        # Self-balancing starts soon after the join, so its moves would be over before every replica is in sync again.
        async with self._stage("join", round_index, step_wait_s=30, is_hurried=self._is_automatic):
            await cluster.add(node_id, {CORDONED_LOG_DIRS.name: ALL_LOG_DIRS} if is_delayed else None)
        async with self._stage("grow", round_index):
            if is_delayed:
                await self._operate(f"broker {node_id} is uncordoned", uncordon)
            await self._move(f"broker {node_id} gets its share", has_share, Balance(sample_ms=0))
        await self._operate(f"node {node_id} becomes a voter", is_voter)

    async def _shrink(self, round_index: int, node_id: int) -> None:
        cluster = self._cluster

        async def cordon(admin: Admin) -> bool:
            await set_cordon(admin, [node_id], is_cordoned=True)
            return True

        async def remove(admin: Admin) -> bool:
            if (voter := (await admin.describe_quorum()).voters.get(node_id)) is not None:
                await admin.remove_voter(node_id, voter.directory_id)
            elif node_id in cluster.image.cluster.brokers:
                await admin.unregister_broker(node_id)
            return node_id not in cluster.image.cluster.brokers

        if self._is_automatic:
            # A long crash in an earlier stage can empty the broker, until self-balancing refills it.
            await cluster.until(f"broker {node_id} has replicas", lambda: cluster.counts()[node_id] >= 3 and not cluster.has_moves())
            await cluster.take_out(node_id).crash(CrashKind.POWER)
        else:
            async with self._stage("cordon", round_index):
                await self._operate(f"broker {node_id} is cordoned", cordon)
                await cluster.until("the controller has the cordon", lambda: cluster.image.cluster.brokers[node_id].cordoned_directories)
        async with self._stage("shrink", round_index):
            await self._move(f"broker {node_id} is emptied", lambda: not cluster.counts()[node_id], Drain([node_id]))
        if not self._is_automatic:
            await cluster.take_out(node_id).stop()
        async with self._stage("remove", round_index):
            await self._operate(f"node {node_id} is removed", remove)

    @asynccontextmanager
    async def _stage(self, stage: str, round_index: int, *, step_wait_s: float = 0.5, is_hurried: bool = False) -> AsyncIterator[None]:
        """Crash a node while the body runs or just after it. Then wait until it is back and, unless hurried, every replica is in sync."""
        point = crash_point(self._seed, stage, round_index)
        self.scene.note("fate", "stage", {"crash": point})
        reached = asyncio.get_running_loop().create_future()
        self._armed = point, reached
        async with asyncio.TaskGroup() as tasks:
            crash = tasks.create_task(self._crash(point, reached, DOWNTIMES_S[:-1] if is_hurried else DOWNTIMES_S), name="crash")
            yield
            await asyncio.wait([reached], timeout=step_wait_s)
            self._armed = None
            if not reached.done():
                self.scene.count("stages without a crash")
                crash.cancel()
        await self._cluster.until_ready()
        if not is_hurried:
            await self.scene.until_whole()

    def _on_step(self, step: Step, parties: Parties) -> None:
        if self._armed is None or self._armed[0].step is not step:
            return
        point, reached = self._armed
        if point.stage == "join" and parties[Party.TARGET] != self._joining_id:
            return
        cluster = self._cluster
        follower = max(one for one in cluster.machines if one != cluster.controller_id)
        node_id = {Party.CONTROLLER: cluster.controller_id, Party.FOLLOWER: follower, **parties}.get(point.party)
        if node_id not in cluster.machines or not cluster.machines[node_id].is_up:
            return
        self._armed = None
        delay_ms = self._rng.choice(CRASH_DELAYS_MS)
        if not delay_ms:
            cluster.machines[node_id].node.die()
        reached.set_result((node_id, delay_ms))

    async def _crash(self, point: CrashPoint, reached: Awaitable[tuple[int, int]], downtimes_s: Sequence[float]) -> None:
        node_id, delay_ms = await reached
        machine = self._cluster.machines[node_id]
        await asyncio.sleep(delay_ms / 1_000)
        self.scene.count(str(point))
        self.scene.count("crashes")
        await machine.node.crash(self._rng.choice(list(CrashKind)))
        await asyncio.sleep(self._rng.choice(downtimes_s))
        await machine.start()

    async def _move(self, what: str, is_reached: Callable[[], bool], operation: Operation) -> None:
        """Wait for self-balancing, or run the operation."""

        def is_done() -> bool:
            return is_reached() and not self._cluster.has_moves()

        async def run(admin: Admin) -> bool:
            await execute(admin, operation, await operation.plan(admin), Limits(concurrency=3))
            self.scene.count("operations")
            return is_done()

        await (self._cluster.until(what, is_done) if self._is_automatic else self._operate(what, run))

    async def _operate(self, what: str, command: Callable[[Admin], Awaitable[bool]]) -> None:
        """Repeat a command until it returns True, as an operator would after it has failed."""
        deadline_ms = self.scene.now_ms + WAIT_S_MAX * 1_000
        is_done = False

        async def attempt() -> None:
            nonlocal is_done
            try:
                async with self._operator.admin() as admin:
                    is_done = await command(admin)
            except ClientError as error:
                self.scene.note("operator", "failed", {"error": error})

        while True:
            await self._operator.run(attempt())
            if is_done:
                return
            self._cluster.check(what, deadline_ms)
            await asyncio.sleep(0.25)
