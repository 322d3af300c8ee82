"""One simulation of a cluster: several nodes, their clients, and what goes wrong, all out of one seed.

    outcome = simulate_cluster(17, ClusterPlan(brokers_count=5))
    assert outcome.failure is None, outcome.scenario()

Idempotent producers write with `acks=all` to topics of three replicas of which two have to be in sync; others write and never wait, so that
former leaders hold what nobody was promised. Consumers read wherever they are sent. Faults stay within what the protocol claims to survive
(`cluster_faults`). Then everything is well again: in bounded time every replica is in sync, everything is read once more, and all replicas
of a partition have the same bytes.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse
from tests.simulator.checkers.history import BrokenPromise, PartitionHistory, TopicHistory
from tests.simulator.checkers.promises import AllCheckers, all_checkers
from tests.simulator.checkers.replica_checks import ClusterWitness, check_metadata_logs, check_replicas
from tests.simulator.clients.client import NoResponse
from tests.simulator.clients.cluster_client import ClusterView
from tests.simulator.clients.consumers import Consumer, read_everything
from tests.simulator.clients.movers import Mover
from tests.simulator.clients.producers import Producer, ProducerKind
from tests.simulator.clients.time_seekers import TimeSeeker
from tests.simulator.cluster_faults import WITH_STALLS, WITHOUT_A_MAJORITY, ClusterFaultBudget, ClusterFaults
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.machine.cluster import form_cluster
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.node import LOG_DIRECTORY, SECOND_LOG_DIRECTORY
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.record_scene import back_off
from tests.simulator.record_simulation import Outcome, run_scenario
from tests.simulator.tiered_storage import NODE_SETTINGS as TIERED_SETTINGS
from tests.simulator.tiered_storage import TieredStorageScene, topic_settings

SECONDS_DEFAULT = 20
# What the last looks may take beyond the seconds of the plan.
ENDING_S_MAX = 900
REPLICAS_COUNT = 3
LOOKS_MAX = 20
TIMES_LOOKED_UP = 10
SEGMENTS_KEPT = 4
CREATE_TOPICS_VERSION = 7
TIMEOUT_MS = 10_000
SMALL_SEGMENT_BYTES = ("9000", "60000")
# By the rest of a seed: how many brokers, and how many machines that are controllers alone. All others have three of both in one.
SHAPES = {3: (5, 0), 7: (5, 0), 11: (5, 0), 15: (7, 0), 2: (3, 3), 10: (4, 3)}
THROUGH_WORKERS = {"odradek.worker.task.min.us": "0"}


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterPlan:
    """How long, with how much of what. `settings` are those of every node, over what is drawn.

    The brokers are the controllers, too, unless there are `controllers_count` machines that are nothing else.
    """

    seconds: int = SECONDS_DEFAULT
    brokers_count: int = 3
    controllers_count: int = 0
    topics_count: int = 2
    producers_per_topic: int = 2
    budget: ClusterFaultBudget = field(default_factory=ClusterFaultBudget)
    # Topics have remote storage, in a store that fails.
    is_tiered: bool = False
    # Records of these topics expire, in the store too.
    is_expiring: bool = False
    settings: Mapping[str, str] = field(default_factory=dict)


def plan_of(seed: int, seconds: int = SECONDS_DEFAULT) -> ClusterPlan:
    """Most clusters have three nodes; every eighth is without a majority at times."""
    budget = WITHOUT_A_MAJORITY if seed % 8 == 5 else ClusterFaultBudget()
    brokers_count, controllers_count = SHAPES.get(seed % 16, (3, 0))
    settings = THROUGH_WORKERS if seed % 5 == 4 else {}
    return ClusterPlan(seconds=seconds, brokers_count=brokers_count, controllers_count=controllers_count, budget=budget, settings=settings)


def stalling_plan(seconds: int = SECONDS_DEFAULT) -> ClusterPlan:
    """Three nodes with two disks each, of which the second stalls."""
    return ClusterPlan(seconds=seconds, budget=WITH_STALLS, settings={"log.dirs": f"{LOG_DIRECTORY},{SECOND_LOG_DIRECTORY}"})


def tiered_plan_of(seed: int, seconds: int = SECONDS_DEFAULT) -> ClusterPlan:
    """Topics with remote storage on three nodes, or on four between which their replicas move."""
    budget = replace(WITHOUT_A_MAJORITY if seed % 8 == 5 else ClusterFaultBudget(), crashes_at_store=True)
    settings = {"follower.fetch.last.tiered.offset.enable": "true"} if seed % 4 < 2 else {}
    brokers_count = 3 + seed % 2
    return ClusterPlan(
        seconds=seconds, brokers_count=brokers_count, budget=budget, is_tiered=True, is_expiring=seed % 3 == 2, settings=settings
    )


def simulate_cluster(seed: int, plan: ClusterPlan | None = None, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    """Run the simulation of `seed`. The last `lines_max` lines of its trace are kept, all for None."""
    return ClusterRun(World(seed, lines_max=lines_max), plan or ClusterPlan()).outcome()


class ClusterRun:
    """One run of `plan` in `world`."""

    def __init__(self, world: World, plan: ClusterPlan) -> None:
        self._plan = plan
        self._world = world
        self._scene = cluster_scene(world, plan, drawn_cluster_settings(world.rng_for("settings")) | dict(plan.settings))
        self._scene.checker = AllCheckers(all_checkers(is_tiered=plan.is_tiered, is_start_kept=not plan.is_expiring), may_fetch_behind=True)
        self._tiered = TieredStorageScene(world, self._scene, is_expiring=plan.is_expiring) if plan.is_tiered else None

    def outcome(self) -> Outcome:
        return run_scenario(self._world, self._scenario(), self._scene)

    async def _scenario(self) -> None:
        async with asyncio.timeout(self._plan.seconds + ENDING_S_MAX):
            scene = self._scene
            await asyncio.gather(*(node.start() for node in scene.nodes))
            async with asyncio.TaskGroup() as actors:
                await self._begin_to_work(actors)
                if self._tiered is not None:
                    actors.create_task(self._tiered.run(), name="remote store")
                if self._tiered is not None and self._plan.brokers_count > REPLICAS_COUNT:
                    mover = Mover(scene, "mover", range(1, self._plan.brokers_count + 1), REPLICAS_COUNT)
                    actors.create_task(mover.run(), name="mover")
                await ClusterFaults(scene, self._plan.budget, self._plan.seconds).run()
                scene.is_over = True
            scene.note("fate", "everybody falls quiet")
            if self._tiered is not None:
                await self._crash_all()
                await self._read_all()
            await scene.until_whole()
            if self._tiered is not None:
                await self._tiered.check()
            await self._look_at_everything()
            for group in scene.groups:
                await asyncio.gather(*(node.stop() for node in group if node is not scene.node))

    async def _begin_to_work(self, actors: asyncio.TaskGroup) -> list[asyncio.Task[None]]:
        """Create the topics, and have people work with each from then on: those are given back."""
        people = []
        for number in range(1, self._plan.topics_count + 1):
            topic = await self._create_topic(f"topic-{number}")
            people += [actors.create_task(work.run(), name=name) for name, work in self._people(topic, number).items()]
        return people

    async def _create_topic(self, name: str) -> TopicHistory:
        rng = self._world.rng_for(name)
        configs = {"min.insync.replicas": "2"}
        if rng.random() < 0.5:
            configs["internal.segment.bytes"] = rng.choice(SMALL_SEGMENT_BYTES)
        if self._tiered is not None:
            configs |= topic_settings(rng)
        if self._plan.is_expiring:
            configs["retention.bytes"] = str(SEGMENTS_KEPT * int(configs["internal.segment.bytes"]))
        asked = CreatableTopic(
            name=name,
            num_partitions=rng.randint(1, 3),
            replication_factor=REPLICAS_COUNT,
            configs=[CreatableTopicConfig(key, value) for key, value in configs.items()],
        )
        client = self._scene.client(f"{name}/creator", timeout_ms=2 * TIMEOUT_MS)
        request = CreateTopicsRequest(topics=[asked], timeout_ms=TIMEOUT_MS)
        while True:
            try:
                response = await client.request(request, CreateTopicsResponse, CREATE_TOPICS_VERSION)
            except NoResponse:
                await back_off(rng)
                continue
            code = ErrorCode(response.topics[0].error_code)
            self._scene.note("creator", f"create {name}", {"error": code.name, **configs})
            if code is ErrorCode.NONE:
                topic_id = response.topics[0].topic_id
                break
            image = self._scene.newest_image()
            if code is ErrorCode.TOPIC_ALREADY_EXISTS:
                # Nobody else creates it. A broker asks the next controller by itself when the first one has gone before it responded.
                if image is not None and name in image.topics.by_name:
                    topic_id = image.topics.by_name[name].id
                    break
            elif code not in (ErrorCode.INVALID_REPLICATION_FACTOR, ErrorCode.REQUEST_TIMED_OUT):
                raise BrokenPromise("no nonsense", f"creating {name} got {code.name}: {response.topics[0].error_message}")
            # Not every broker has registered yet, or another controller was elected meanwhile: who knows what has become of the request.
            await back_off(rng)
        client.close()
        partitions = [PartitionHistory(name, topic_id, index) for index in range(asked.num_partitions)]
        if self._plan.is_expiring:
            for partition in partitions:
                # Any record may go.
                partition.retention_ms_min = 0
        topic = TopicHistory(name, topic_id, partitions, configs, None)
        self._scene.topics.append(topic)
        return topic

    def _people(self, topic: TopicHistory, number: int) -> dict[str, Producer | Consumer | TimeSeeker]:
        """A topic's producers and its consumer, by name."""
        scene = self._scene
        kinds = [*[ProducerKind.IDEMPOTENT] * self._plan.producers_per_topic, ProducerKind.SILENT]
        people: dict[str, Producer | Consumer | TimeSeeker] = {}
        for index, kind in enumerate(kinds, 1):
            name = f"producer-{number}.{index}"
            people[name] = Producer(scene, name, topic, kind)
        people[f"consumer-{number}"] = Consumer(scene, f"consumer-{number}", topic)
        if self._tiered is not None and not self._plan.is_expiring:
            people[f"seeker-{number}"] = TimeSeeker(scene, f"seeker-{number}", topic)
        return people

    async def _crash_all(self) -> None:
        """End all processes at once: no leader knows at first how far the others had come."""
        nodes = self._scene.nodes
        self._scene.note("fate", "all processes crash")
        await asyncio.gather(*(node.crash(CrashKind.PROCESS) for node in nodes))
        await asyncio.gather(*(node.start() for node in nodes))

    async def _look_at_everything(self) -> None:
        """Read all that is there, then compare the replicas, of which one may have been given up meanwhile for a message that was late."""
        await self._read_all()
        await self._scene.until_whole()
        self._compare_replicas()

    async def _read_all(self) -> None:
        scene = self._scene
        for look in range(LOOKS_MAX):
            try:
                await read_everything(scene, f"look {look}")
                if self._tiered is not None and not self._plan.is_expiring:
                    await self._look_up_times(f"look {look}")
                break
            except NoResponse as silence:
                scene.note("keeper", "got no response", {"reason": silence})
                await asyncio.sleep(1)
        else:
            raise BrokenPromise("serves again", f"nothing is the matter any more, and yet not everything can be read after {LOOKS_MAX} s")

    async def _look_up_times(self, name: str) -> None:
        for topic in self._scene.topics:
            seeker = TimeSeeker(self._scene, f"{name} for times in {topic.name}", topic)
            for partition in topic.partitions:
                for _ in range(TIMES_LOOKED_UP):
                    await seeker.seek(partition)

    def _compare_replicas(self) -> None:
        scene = self._scene
        image = scene.newest_image()
        assert image is not None
        for partition in scene.histories():
            registration = image.topics.partition(partition.topic, partition.index)
            assert registration is not None
            holders = [scene.nodes[node_id - 1] for node_id in registration.replicas]
            check_replicas(holders, partition.topic, partition.index, partition.visible_end)
        check_metadata_logs(scene.nodes)


def cluster_scene(world: World, plan: ClusterPlan, settings: Mapping[str, str]) -> ClusterScene:
    """A cluster that is formatted and not started, with a witness of all that its nodes agree on."""
    tiered = TIERED_SETTINGS if plan.is_tiered else {}
    nodes = form_cluster(world, plan.brokers_count, {**settings, **tiered}, controllers_count=plan.controllers_count)
    brokers, controllers = nodes[: plan.brokers_count], nodes[plan.brokers_count :]
    witness = ClusterWitness(world.mistakes)
    world.trace.on_note = witness.on_note
    for node in nodes:
        witness.watch(node)
    view = ClusterView({number: node.address for number, node in enumerate(brokers, 1)})
    groups = [brokers, controllers] if controllers else [brokers]
    return ClusterScene(world.around, nodes[0], AllCheckers(()), nodes=nodes, groups=groups, view=view, is_fencing_explained=False)


def drawn_cluster_settings(rng: random.Random) -> dict[str, str]:
    """Nodes that notice the dead soon or late, and write snapshots of the metadata now and then."""
    drawn = {
        # Shorter than many a cut: who cannot be reached is succeeded, and goes on believing that it leads.
        "broker.session.timeout.ms": rng.choice(("6000", "1500")),
        "broker.heartbeat.interval.ms": "400",
        "replica.lag.time.max.ms": rng.choice(("30000", "3000")),
        "replica.fetch.wait.max.ms": rng.choice(("500", "50")),
    }
    if rng.random() < 0.5:
        drawn |= {
            "metadata.log.max.record.bytes.between.snapshots": str(rng.choice((1_500, 6_000))),
            # Whoever was away finds that the others have deleted what it lacks.
            "metadata.max.retention.bytes": "10000",
            "metadata.log.segment.ms": "900",
        }
    return drawn
