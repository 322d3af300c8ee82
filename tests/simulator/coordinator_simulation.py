"""One simulation of coordinators: transactions and groups on a node, and what goes wrong, all out of one seed.

    outcome = simulate_coordinators(17)
    assert outcome.failure is None, outcome.scenario()

Writers of both transaction protocols write, abort, fall silent and come back under the same names; copiers carry what is committed from
one topic to another, with their group's offsets in the same transaction; members of groups of both protocols come, go, die and commit, over
topics whose partitions grow. Then everybody falls quiet, and in bounded time everything is copied, every partition has an owner, and no
transaction is open any more; the history of all transactions is looked at, the node starts once more, and so it is again.

A power cut may take nothing that was promised. One seed in four has `write.caching`, and then only processes crash.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping
from dataclasses import dataclass, field

from odradek.controller.topic_names import GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.promises import AllCheckers
from tests.simulator.checkers.transaction_operations import Isolation
from tests.simulator.clients.group_members import SESSION_TIMEOUT_MS
from tests.simulator.clients.transactional_readers import TransactionalReader
from tests.simulator.clients.vanishing_clients import check_leftovers
from tests.simulator.coordinated_work import OTHER, CoordinatedWork
from tests.simulator.coordinator_scene import CoordinatedScene
from tests.simulator.fault_schedule import FaultBudget, FaultKind, FaultSchedule
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.newer_records import leave_records, not_understood, of_unknown_kinds
from tests.simulator.quiet_simulation import SmallCircle
from tests.simulator.record_simulation import NODE, Outcome, drawn_settings, run_scenario

SECONDS_DEFAULT = 15
# What everything after the faults may take, beyond the seconds of the plan.
ENDING_S_MAX = 900
TOPIC, SET = 2, 0
# In which every coordinator has read its partition, or given up.
LOADING_S_MAX = 5

SETTINGS: Mapping[str, str] = {
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000",
    "group.initial.rebalance.delay.ms": "300",
    "group.consumer.session.timeout.ms": str(SESSION_TIMEOUT_MS),
    "group.consumer.heartbeat.interval.ms": "500",
    "group.consumer.assignment.interval.ms": "200",
}
# What power cannot take.
FAULTS_OF_PROCESSES = FaultBudget(
    (
        (FaultKind.CLEAN_RESTART, 8),
        (FaultKind.PROCESS_CRASH, 8),
        (FaultKind.CRASH_IN_OPERATION, 12),
        (FaultKind.CONNECTION_RESET, 12),
        (FaultKind.FULL_DISK, 3),
        (FaultKind.ROTTEN_SNAPSHOT, 2),
        (FaultKind.NO_DESCRIPTORS, 6),
        (FaultKind.ROOM_HERE_AND_THERE, 6),
    )
)


@dataclass(frozen=True, slots=True, kw_only=True)
class CoordinatedPlan:
    """How long, and with how much of what. `settings` are the node's, over those that are drawn.

    `shortages_of_markers` is how often the writers who are left at the end find no room to end their transactions.
    """

    seconds: int = SECONDS_DEFAULT
    shortages_of_markers: int = 1
    budget: FaultBudget = field(default_factory=FaultBudget)
    settings: Mapping[str, str] = field(default_factory=dict)


def simulate_coordinators(seed: int, plan: CoordinatedPlan | None = None, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    """Run the simulation of `seed`. The last `lines_max` lines of its trace are kept, all for None."""
    return _Run(seed, plan or CoordinatedPlan(), lines_max).outcome()


class _Run:
    def __init__(self, seed: int, plan: CoordinatedPlan, lines_max: int | None) -> None:
        self._plan = plan
        self._tube = world = World(seed, lines_max=lines_max)
        rng = world.rng_for("settings")
        self._is_durable = rng.random() < 0.75
        self._settings = settings = drawn_settings(rng) | coordinator_settings(rng) | dict(plan.settings)
        if not self._is_durable:
            settings["write.caching"] = "true"
        self._scene = CoordinatedScene(world.around, world.node(NODE, settings), AllCheckers(()))
        self._work = CoordinatedWork(self._scene)

    def outcome(self) -> Outcome:
        return run_scenario(self._tube, self._scenario(), self._scene)

    async def _scenario(self) -> None:
        async with asyncio.timeout(self._plan.seconds + ENDING_S_MAX):
            scene = self._scene
            await scene.node.start()
            await self._work.find_coordinators()
            await self._prepare_coordinators()
            await self._work.create_topics()
            await self._work.run(self._faults().run())
            await check_leftovers(scene)
            await SmallCircle(scene, (OTHER, 0), self._plan.shortages_of_markers).run()
            await scene.node.stop()
            await scene.node.start()
            await self._work.look_at_everything("second look")
            await self._come_back_from_a_newer_release()
            await scene.node.stop()

    async def _come_back_from_a_newer_release(self) -> None:
        """Coordinators find what they cannot understand; that may cost them their partition, and nobody else anything."""
        scene = self._scene
        for topic, count in self._coordinated_partitions().items():
            await leave_records(scene, topic, count, not_understood(topic, scene.now_ms, self._work.rng))
        await scene.node.stop()
        await scene.node.start()
        await asyncio.sleep(LOADING_S_MAX)
        if not scene.node.is_running:
            raise BrokenPromise("lives on", f"a record that is not understood has ended {scene.node.name}: {scene.node.failure!r}")
        reader = TransactionalReader(scene, "after a newer release", Isolation.READ_COMMITTED)
        for place in self._work.places():
            await reader.read_whole(place)
        reader.client.close()

    def _coordinated_partitions(self) -> dict[str, int]:
        return {
            GROUP_METADATA_TOPIC: int(self._settings["offsets.topic.num.partitions"]),
            TRANSACTION_STATE_TOPIC: int(self._settings["transaction.state.log.num.partitions"]),
        }

    def _faults(self) -> FaultSchedule:
        if self._is_durable:
            return FaultSchedule(self._scene, self._plan.budget, self._plan.seconds)
        return FaultSchedule(self._scene, FAULTS_OF_PROCESSES, self._plan.seconds, (CrashKind.PROCESS,))

    async def _prepare_coordinators(self) -> None:
        """Their logs begin new segments now and then, and hold records of which only newer releases know what they say."""
        scene, rng = self._scene, self._tube.rng_for("coordinators' topics")
        for topic, count in self._coordinated_partitions().items():
            await leave_records(scene, topic, count, of_unknown_kinds(scene.now_ms))
            smaller = AlterConfigsResource(TOPIC, topic, [AlterableConfig("internal.segment.bytes", SET, rng.choice(("6000", "20000")))])
            await scene.insist(
                "keeper",
                f"small segments for {topic}",
                self._work.client,
                rng,
                IncrementalAlterConfigsRequest(resources=[smaller]),
                IncrementalAlterConfigsResponse,
                1,
                lambda it: it.responses[0].error_code,
            )


def coordinator_settings(rng: random.Random) -> dict[str, str]:
    """Few partitions or several, so that coordinators share a log or not; small pieces in which it is loaded."""
    return dict(SETTINGS) | {
        "offsets.topic.num.partitions": str(rng.choice((1, 2, 3))),
        "transaction.state.log.num.partitions": str(rng.choice((1, 2))),
        "offsets.load.buffer.size": str(rng.choice((1, 3_000, 5_242_880))),
        "transaction.state.log.load.buffer.size": str(rng.choice((1, 3_000, 5_242_880))),
    }
