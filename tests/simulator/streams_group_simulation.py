"""A streams group (KIP-1071) whose members come and go while its coordinator crashes, moves and is partitioned.

    python -m tests.simulator.simulate --scenario streams-group --seeds 20

The coordinator creates the internal topics during the faults. `checkers/streams_group_history.py` has the guarantees.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.streams_group_history import StreamsGroupHistory, convergence_problem
from tests.simulator.clients.client import NoResponse
from tests.simulator.clients.streams_members import HEARTBEAT_MS, SESSION_MS, SOURCE, StreamsMember
from tests.simulator.cluster_faults import ClusterFaults
from tests.simulator.cluster_simulation import ENDING_S_MAX, REPLICAS_COUNT, cluster_scene, drawn_cluster_settings, plan_of
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import Outcome, run_scenario

PARTITIONS = 3
# The process of each member.
PROCESSES = "aabc"
STATEFUL_TASKS = [f"1_{partition}" for partition in range(PARTITIONS)]
TASKS = [f"0_{partition}" for partition in range(PARTITIONS)] + STATEFUL_TASKS
CONVERGENCE_S_MAX = 30
SETTINGS = {
    "min.insync.replicas": "2",
    "default.replication.factor": str(REPLICAS_COUNT),
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": str(REPLICAS_COUNT),
    "group.streams.session.timeout.ms": str(SESSION_MS),
    "group.streams.min.session.timeout.ms": str(SESSION_MS),
    "group.streams.heartbeat.interval.ms": str(HEARTBEAT_MS),
    "group.streams.min.heartbeat.interval.ms": str(HEARTBEAT_MS),
}


def simulate_streams_group(seed: int, seconds: int = 10, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    """Run the simulation of `seed`, with faults for `seconds`."""
    return _Run(seed, seconds, lines_max).outcome()


class _Run:
    def __init__(self, seed: int, seconds: int, lines_max: int | None) -> None:
        self._plan = plan_of(seed, seconds)
        self._world = World(seed, lines_max=lines_max)
        rng = self._world.rng_for("settings")
        self._standby_count = rng.randrange(3)
        drawn = {
            "group.streams.num.standby.replicas": str(self._standby_count),
            "group.streams.assignment.interval.ms": rng.choice(("0", "1000")),
            "group.streams.initial.rebalance.delay.ms": rng.choice(("0", "500")),
        }
        self._scene = cluster_scene(self._world, self._plan, drawn_cluster_settings(rng) | SETTINGS | drawn)
        self._history = StreamsGroupHistory()

    def outcome(self) -> Outcome:
        return run_scenario(self._world, self._scenario(), self._scene)

    async def _scenario(self) -> None:
        scene = self._scene
        async with asyncio.timeout(self._plan.seconds + ENDING_S_MAX):
            await asyncio.gather(*(node.start() for node in scene.nodes))
            await self._create_source()
            members = [StreamsMember(scene, f"member-{number}", process, self._history) for number, process in enumerate(PROCESSES)]
            async with asyncio.TaskGroup() as actors:
                running = [actors.create_task(member.run()) for member in members]
                await ClusterFaults(scene, self._plan.budget, self._plan.seconds).run()
                scene.is_over = True
                await scene.until_whole()
                await self._await_convergence(members)
                for task in running:
                    task.cancel()
            await self._check_offsets()
        scene.count("task handovers", sum(len(owners) - 1 for owners in self._history.confirmed.values()))

    async def _create_source(self) -> None:
        admin, request = self._scene.client("admin"), CreateTopicsRequest([CreatableTopic(SOURCE, PARTITIONS, REPLICAS_COUNT)], 4_000)
        while True:
            with suppress(NoResponse):
                if (await admin.request(request, CreateTopicsResponse, 7)).topics[0].error_code == ErrorCode.TOPIC_ALREADY_EXISTS:
                    return
            await asyncio.sleep(0.1)

    async def _await_convergence(self, members: list[StreamsMember]) -> None:
        for _ in range(CONVERGENCE_S_MAX):
            await asyncio.sleep(1)
            views = [member.view for member in members]
            if (problem := convergence_problem(views, TASKS, STATEFUL_TASKS * self._standby_count)) is None:
                return
        raise BrokenPromise("the group converges", f"{CONVERGENCE_S_MAX} s after the last fault, {problem}: {views}")

    async def _check_offsets(self) -> None:
        requested_at = self._history.tick()
        while True:
            reader = StreamsMember(self._scene, f"reader-{self._history.tick()}", "", self._history)
            with suppress(NoResponse):
                for task in TASKS:
                    self._history.check_offset(task, await reader.fetch_offset(task), requested_at)
                return
            await asyncio.sleep(1)
