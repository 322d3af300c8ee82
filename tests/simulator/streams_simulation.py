"""A seeded simulation of a streams application whose instances start, stop, die, freeze and are cut off while the cluster has faults.

    python -m tests.simulator.simulate --scenario streams

The application counts words through a repartition topic. With exactly_once_v2, the committed output must be that of an undisturbed run.
With at_least_once, no final count may be too low, in the output or in the changelog. The instances use real SQLite files, and one that is
killed continues with a copy of the files as they were at that moment. Half of the runs lose the group's offsets before they finish.
"""

from __future__ import annotations

import asyncio
import contextvars
import random
import shutil
import tempfile
from collections import Counter, defaultdict
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from odradek.client import ClientError, NewTopic, TopicPartition
from odradek.streams import Materialized, Streams
from odradek.streams.runtime.clients import Environment
from odradek.streams.runtime.instance import Instance
from odradek.streams.settings import StreamsSettings
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.clients.group_witness import NoWitness
from tests.simulator.clients.programs import CONNECT_TIMEOUT_MS, NS_PER_MS, Machine
from tests.simulator.cluster_coordinators import SETTINGS
from tests.simulator.cluster_faults import ClusterFaults
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.cluster_simulation import ENDING_S_MAX, REPLICAS_COUNT, ClusterPlan, cluster_scene, drawn_cluster_settings
from tests.simulator.coordinator_simulation import coordinator_settings
from tests.simulator.machine.links import both_ways
from tests.simulator.machine.stream import connector_of
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.virtual_loop import LIFE, Life
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import Outcome, run_scenario

SOURCE, SINK, APPLICATION = "lines", "counts", "words"
PARTITION_COUNT: Final = 2
CHANGELOG: Final = f"{APPLICATION}-counts-changelog"
# Each second, one word is retired and another is added. Later counts of a word would hide one that was written too late.
WORDS_IN_USE: Final = 3
MACHINE_COUNT: Final = 3
SESSION_MS: Final = 3_000
SETTLING_S_MAX: Final = 240
NODE_SETTINGS: Final = {
    "group.min.session.timeout.ms": "1000",
    "group.initial.rebalance.delay.ms": "0",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000",
}
CHOICES: Final = {
    "processing.guarantee": ("exactly_once_v2", "exactly_once_v2", "at_least_once"),
    "statestore.cache.max.bytes": (0, 0, 2_000, 1 << 20),
    "commit.interval.ms": (100, 400),
    "num.standby.replicas": (0, 1),
    "num.stream.threads": (1, 1, 1, 2),
    "acceptable.recovery.lag": (5, 10_000),
    "max.poll.records": (3, 1_000),
    "linger.ms": (0, 100),
    "state.cleanup.delay.ms": (1_000, 600_000),
}
FIXED: Final = {
    "probing.rebalance.interval.ms": 2_000,
    "repartition.purge.interval.ms": 3_000,
    "replication.factor": REPLICAS_COUNT,
    "session.timeout.ms": SESSION_MS,
    "heartbeat.interval.ms": 500,
    "max.poll.interval.ms": 10_000,
    "transaction.timeout.ms": 4_000,
    "request.timeout.ms": 3_000,
    "default.api.timeout.ms": 10_000,
    "max.block.ms": 10_000,
    "socket.connection.setup.timeout.ms": CONNECT_TIMEOUT_MS,
    "enable.metrics.push": False,
}


def simulate_streams(
    seed: int, plan: ClusterPlan | None = None, *, lines_max: int | None = LINES_KEPT_DEFAULT, given: Mapping[str, object] | None = None
) -> Outcome:
    """Run the simulation of `seed`. The last `lines_max` lines of its trace are kept, all for None. `given` replaces drawn settings."""
    plan, world = plan or ClusterPlan(), World(seed, lines_max=lines_max)
    rng = world.rng_for("settings")
    settings = drawn_cluster_settings(rng) | coordinator_settings(rng) | SETTINGS | NODE_SETTINGS | dict(plan.settings)
    scene = cluster_scene(world, plan, settings)
    with tempfile.TemporaryDirectory() as directory:
        return run_scenario(world, _Scenario(scene, plan, Path(directory), given or {}).run(), scene)


class StreamsMachine:
    """Runs one instance at a time."""

    def __init__(self, scene: ClusterScene, name: str, app: Streams, directory: Path) -> None:
        self.name = name
        self._scene, self._app, self._root = scene, app, directory
        self._rng = scene.rng_for(name)
        self._host = scene.around.network.host(name)
        self._generation = 0
        self._life = Life(name)
        self._instance: Instance | None = None
        self._dying: list[asyncio.Task[None]] = []
        self.task: asyncio.Task[None] | None = None
        # Registers the host, so that faults can cut it off from a node.
        scene.client(name)

    @property
    def _state_dir(self) -> Path:
        return self._root / f"{self.name}-{self._generation}"

    def start(self) -> None:
        scene = self._scene
        self._life = Life(self.name)
        environment = Environment(
            connector=connector_of(scene.around.loop, self._host, self._life, NoWitness),
            new_rng=lambda: random.Random(self._rng.random()),
            time_ns=lambda: scene.now_ms * NS_PER_MS,
            uses_threads=False,
        )
        settings = StreamsSettings(self._app.application_id, self._app.settings | {"state.dir": self._state_dir})
        self._instance = instance = Instance(self._app.topology(), settings, environment)
        context = contextvars.copy_context()
        context.run(LIFE.set, self._life)
        self.task = asyncio.get_running_loop().create_task(self._run(instance), context=context, name=self.name)
        scene.note(self.name, "starts")
        scene.count("starts")

    async def _run(self, instance: Instance) -> None:
        await instance.start()
        try:
            await instance.wait()
        finally:
            for worker in await instance.status():
                for name in ("commits", "recoveries", "rebalances", "evictions", "records_restored", "state_wipes"):
                    self._scene.count(name.replace("_", " "), getattr(worker.counters, name))
            await instance.close(timeout_s=0)

    def check(self) -> None:
        """An instance ends only when it is told to."""
        if self.task is not None and self.task.done():
            self.task.result()
            raise BrokenPromise("keeps running", f"{self.name} has ended")

    async def stop(self) -> None:
        self._scene.note(self.name, "stops")
        task, self.task = self.task, None
        if task is not None and self._instance is not None:
            await asyncio.sleep(0)
            self._instance.stop()
            await task

    def kill(self, *, loses_disk: bool) -> None:
        assert self.task is not None
        self._scene.note(self.name, "is killed", {"loses_disk": loses_disk})
        self._scene.count("kills")
        self._life.is_dying = True
        self._host.crash()
        before, self._generation = self._state_dir, self._generation + 1
        if not loses_disk and before.exists():
            shutil.copytree(before, self._state_dir)
        # The old instance cleans up without a network, and in a directory that is never read again.
        self.task.cancel()
        self._dying.append(self.task)
        self.task = None

    async def freeze(self, seconds: float) -> None:
        self._scene.note(self.name, "is frozen", {"seconds": seconds})
        self._scene.count("freezes")
        await self._scene.around.loop.freeze(self._life, seconds)

    async def cut_off(self, seconds: float) -> None:
        """Its requests arrive late, unless it resets their connections."""
        self._scene.note(self.name, "is cut off", {"seconds": seconds})
        self._scene.count("cuts")
        links, network = list(both_ways([self.name], [node.name for node in self._scene.nodes])), self._scene.around.network
        network.links.cut(links)
        await asyncio.sleep(seconds)
        network.links.mend(links)

    async def finish(self) -> None:
        await self.stop()
        await asyncio.gather(*self._dying, return_exceptions=True)


class _Scenario:
    def __init__(self, scene: ClusterScene, plan: ClusterPlan, directory: Path, given: Mapping[str, object]) -> None:
        self._scene, self._plan = scene, plan
        self._rng = rng = scene.rng_for("application")
        drawn = {name: rng.choice(values) for name, values in CHOICES.items()} | dict(given)
        self._is_exact = drawn["processing.guarantee"] == "exactly_once_v2"
        self._is_cached = drawn["statestore.cache.max.bytes"] != 0
        app = Streams(
            APPLICATION, FIXED | drawn | {"bootstrap.servers": [f"{host}:{port}" for host, port in scene.view.addresses.values()]}
        )
        words = app.stream(SOURCE, value=str).flat_map_values(str.split)
        if rng.random() < 0.3:
            words = words.map_values_async(self._look_up, concurrency=2)
        counts = words.group_by(lambda word: word, key=str, value=str).count(Materialized("counts", in_memory=rng.random() < 0.2))
        counts.to_stream().map_values(str).to(SINK, value=str)
        self._drawn = drawn
        self._machines = [StreamsMachine(scene, f"instance-{number}", app, directory) for number in range(1, MACHINE_COUNT + 1)]
        self._client = Machine(scene, "client")

    async def _look_up(self, word: str) -> str:
        await asyncio.sleep(self._rng.random() / 20)
        return word

    async def run(self) -> None:
        scene = self._scene
        async with asyncio.timeout(self._plan.seconds + ENDING_S_MAX):
            await asyncio.gather(*(node.start() for node in scene.nodes))
            await self._create_topics()
            scene.note("application", "has settings", self._drawn)
            self._machines[0].start()
            async with asyncio.TaskGroup() as actors:
                actors.create_task(self._write(), name="writer")
                for machine in self._machines:
                    actors.create_task(self._disturb(machine), name=f"fate of {machine.name}")
                await ClusterFaults(scene, self._plan.budget, self._plan.seconds).run()
                scene.is_over = True
            await scene.until_whole()
            await self._finish()

    async def _create_topics(self) -> None:
        async with self._client.admin() as admin:
            while not all(topic.partitions for topic in (await admin.describe_topics([SOURCE, SINK])).topics.values()):
                await admin.create_topics(dict.fromkeys((SOURCE, SINK), NewTopic(PARTITION_COUNT, REPLICAS_COUNT)))
                await asyncio.sleep(0.3)

    async def _write(self) -> None:
        rng = self._scene.rng_for("writer")
        async with self._client.producer({"delivery.timeout.ms": 120_000}) as producer:
            while not self._scene.is_over:
                first = int(asyncio.get_running_loop().time())
                words = [f"w{first + rng.randrange(WORDS_IN_USE)}" for _ in range(3)]
                producer.send(SOURCE, " ".join(words), partition=rng.randrange(PARTITION_COUNT))
                await asyncio.sleep(rng.random() / 4)

    async def _disturb(self, machine: StreamsMachine) -> None:
        rng = self._scene.rng_for(f"fate of {machine.name}")
        while True:
            await asyncio.sleep(rng.uniform(0.2, 2 if machine.task is None else 6))
            machine.check()
            if self._scene.is_over:
                return
            if machine.task is None:
                machine.start()
            elif (chance := rng.random()) < 0.5:
                machine.kill(loses_disk=chance < 0.1)
            elif chance < 0.65:
                await machine.freeze(rng.uniform(0.5, 4 * SESSION_MS / 1_000))
            elif chance < 0.8:
                await machine.cut_off(rng.uniform(0.5, 2.5 * SESSION_MS / 1_000))
            else:
                await machine.stop()

    async def _finish(self) -> None:
        """Scale in to one instance, which has to process the rest."""
        last, *others = self._machines
        if self._rng.random() < 0.5:
            await self._lose_offsets()
        if last.task is None:
            last.start()
        await asyncio.gather(*(machine.finish() for machine in others))
        expected = Counter(word for _, line in await self._read(SOURCE) for word in line.decode().split())
        self._scene.count("words", expected.total())
        with suppress(TimeoutError):
            async with asyncio.timeout(SETTLING_S_MAX):
                while self._problem(await self._read(SINK), expected) is not None:
                    last.check()
                    await asyncio.sleep(2)
        await last.finish()
        if (problem := self._problem(await self._read(SINK), expected)) is not None:
            raise BrokenPromise("the output of an undisturbed run", problem)
        stored = {word: int.from_bytes(count) for word, count in await self._read(CHANGELOG)}
        for word, total in sorted(expected.items()):
            if stored.get(word, 0) < total:
                raise BrokenPromise("no state is lost", f"{word} occurs {total} times, and its changelog has {stored.get(word)}")

    async def _lose_offsets(self) -> None:
        """Kill all instances, and delete the group, as the coordinator does after `offsets.retention.minutes`."""
        for machine in self._machines:
            if machine.task is not None:
                machine.kill(loses_disk=False)
        async with self._client.admin() as admin:
            while (await admin.committed_offsets([APPLICATION])).done.get(APPLICATION) != {}:
                await admin.delete_groups([APPLICATION])
                await asyncio.sleep(1)
        self._scene.note("application", "has lost its offsets")
        self._scene.count("lost offsets")

    def _problem(self, output: list[tuple[str, bytes]], expected: Counter[str]) -> str | None:
        counts = defaultdict(list)
        for word, count in output:
            counts[word].append(int(count))
        for word, total in sorted(expected.items()):
            found = counts[word]
            if self._is_exact and (
                found != (sorted(set(found)) if self._is_cached else list(range(1, len(found) + 1))) or found[-1:] > [total]
            ):
                raise BrokenPromise("exactly once", f"{word} occurs {total} times, and has the counts {found}")
            if found[-1:] < [total]:
                return f"{word} occurs {total} times, and has the counts {found}"
        return None

    async def _read(self, topic: str) -> list[tuple[str, bytes]]:
        """All committed records."""
        settings = {"isolation.level": "read_committed", "auto.offset.reset": "earliest", "max.poll.records": 1_000}
        while True:
            records = []
            with suppress(ClientError):
                async with self._client.consumer(settings | {"max.partition.fetch.bytes": 1 << 20, "fetch.max.bytes": 1 << 20}) as consumer:
                    await consumer.assign([TopicPartition(topic, index) for index in range(PARTITION_COUNT)])
                    while list(consumer.lag().values()) != [0] * PARTITION_COUNT:
                        records += await consumer.get_many(timeout_s=0.5)
                return [((record.key or b"").decode(), record.value) for record in records]
            await asyncio.sleep(1)
