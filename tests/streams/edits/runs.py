"""Deploys both versions of a generated program on the real runtime and one simulated broker, in virtual time."""

import asyncio
import json
import random
import shutil
import tempfile
import uuid
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import patch

from odradek.cli.streams.rebuild_steps import Rebuild
from odradek.client import NewTopic, TopicPartition
from odradek.streams import Streams
from odradek.streams.assignment.partitions import AssignmentError
from odradek.streams.runtime import task_set
from odradek.streams.runtime.checks.deployment_check import DeploymentCheck
from odradek.streams.runtime.clients import Clients, Environment
from odradek.streams.runtime.instance import Instance
from odradek.streams.runtime.state.store_manifests import Findings
from odradek.streams.settings import StreamsSettings
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.clients.group_witness import NoWitness
from tests.simulator.clients.programs import NS_PER_MS, Machine
from tests.simulator.cluster_simulation import ClusterPlan, cluster_scene
from tests.simulator.machine.stream import connector_of
from tests.simulator.machine.virtual_loop import Life
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import run_scenario
from tests.simulator.streams_simulation import APPLICATION, FIXED, NODE_SETTINGS
from tests.streams.edits.loops import differences
from tests.streams.edits.programs import LEFT, OUTPUT, RIGHT, TABLES, TWIN_OUTPUT, build, generate
from tests.streams.plain_loop.runs import INPUT_PRODUCER, SINGLE_NODE

SETTINGS = {"replication.factor": 1, "commit.interval.ms": 300, "poll.ms": 250, "fetch.max.wait.ms": 500, "linger.ms": 0}
READER = {"isolation.level": "read_committed", "auto.offset.reset": "earliest", "max.poll.records": 10_000, "fetch.max.wait.ms": 100}
LARGE_FETCHES = {"max.partition.fetch.bytes": 1 << 20, "fetch.max.bytes": 1 << 20}
SETTLING_ROUNDS = 20


def run(seed):
    """Return the simulation's outcome. Its counts show what became of the second version."""
    world = World(seed)
    scene = cluster_scene(world, ClusterPlan(brokers_count=1), NODE_SETTINGS | SINGLE_NODE)
    with tempfile.TemporaryDirectory() as directory:
        return run_scenario(world, _Run(seed, scene, Path(directory)).run(), scene)


class _Run:
    def __init__(self, seed, scene, directory):
        self.scene, self.rng, self.directory = scene, scene.rng_for("run"), directory / "state"
        self.pair = generate(seed, scene.now_ms)
        self.client = Machine(scene, "client")
        self.settings = FIXED | SETTINGS | {"processing.guarantee": self.rng.choice(("exactly_once_v2", "at_least_once"))}
        self.settings |= {"bootstrap.servers": [f"{host}:{port}" for host, port in scene.view.addresses.values()]}
        self.outputs = {OUTPUT: ([], []), TWIN_OUTPUT: ([], [])}
        scene.client("instance")

    def deployment(self, version, *, compares_program=True):
        app = Streams(APPLICATION, self.settings | {"state.dir": self.directory})
        build(app, version)
        environment = Environment(
            connector=connector_of(self.scene.around.loop, self.scene.around.network.host("instance"), Life("instance"), NoWitness),
            new_rng=lambda: random.Random(self.rng.random()),
            time_ns=lambda: self.scene.now_ms * NS_PER_MS,
            uses_threads=False,
            compares_program=compares_program,
        )
        settings = StreamsSettings(APPLICATION, app.settings)
        return Instance(app.topology(), settings, environment), Clients(settings, environment, uuid.UUID(int=1), 0)

    async def run(self):
        pair = self.pair
        await self.scene.node.start()
        async with self.client.admin() as self.admin, self.client.consumer(READER | LARGE_FETCHES) as self.reader:
            inputs = dict.fromkeys((LEFT, RIGHT), NewTopic(pair.first.partitions, 1))
            (await self.admin.create_topics(inputs | dict.fromkeys(self.outputs, NewTopic(1, 1)))).all()
            await self.reader.assign([TopicPartition(topic, 0) for topic in self.outputs])
            await self.write(pair.phases[0])
            with patch.object(task_set, "update_manifests", lambda *arguments: Findings()) if pair.is_released else nullcontext():
                await self.process(*self.deployment(pair.first, compares_program=not pair.is_released))
            await self.read(0)
            if pair.loses_local_state:
                shutil.rmtree(self.directory)
            if pair.second.partitions > pair.first.partitions:
                (await self.admin.add_partitions(dict.fromkeys(inputs, pair.second.partitions))).all()
                await asyncio.sleep(0.5)
            await self.write(pair.phases[1])
            await self.deploy_second()

    async def write(self, events):
        async with self.client.producer(INPUT_PRODUCER) as producer:
            deliveries = [producer.send(event.topic, json.dumps(event.row), key=event.key, timestamp_ms=event.time) for event in events]
        assert not [delivery.error for delivery in deliveries if delivery.error], "the input was not written"

    async def read(self, phase):
        ends = await self.admin.log_end_offsets([TopicPartition(topic, 0) for topic in self.outputs])
        while any(self.reader.positions().get(partition, 0) < end for partition, end in ends.items()):
            for record in await self.reader.get_many(timeout_s=0.1):
                self.outputs[record.topic][phase].append(tuple(json.loads(record.value)))

    async def process(self, instance, clients, settle=None):
        """Run until everything is committed, and then `settle`."""
        async with instance:
            await instance.wait_until_running()
            for _ in range(SETTLING_ROUNDS):
                await asyncio.sleep(0.7)
                await instance.wait_until_running()
                if await self.is_drained(instance) and (settle is None or await settle()):
                    return

    async def is_drained(self, instance):
        (topology,) = await instance.call(lambda worker: worker.topology)
        topics = [topic for part in topology.sub_topologies() if not part.is_global for topic in part.source_topics]
        described = (await self.admin.describe_topics(topics)).topics
        ends = await self.admin.log_end_offsets([TopicPartition(name, index) for name in topics for index in described[name].partitions])
        committed = (await self.admin.committed_offsets([APPLICATION])).all()[APPLICATION]
        return all(partition in committed and committed[partition].offset == end for partition, end in ends.items())

    async def problems(self, instance, clients):
        return (await DeploymentCheck(instance.topology, clients, self.admin).compare_with_topics()).problems()

    async def deploy_second(self):
        instance, clients = self.deployment(self.pair.second)
        problems = await self.problems(instance, clients)
        try:
            await self.process(instance, clients, self.settles(is_rebuilt=False))
        except AssignmentError as error:
            if not problems:
                self.fail("the check predicts a failed start", str(error))
        else:
            if problems:
                self.fail("an incompatible program does not start", str(problems))
            self.scene.count("continued")
            await self.compare(is_rebuilt=False)
            if problems := await self.problems(*self.deployment(self.pair.second)):
                self.fail("a deployed program fits its state", str(problems))
            return
        if self.must_start():
            self.fail("an added step needs nothing", str(problems))
        await self.read(1)
        if any(later for _, later in self.outputs.values()):
            self.fail("an incompatible program writes nothing", str(problems))
        await self.rebuild()

    def must_start(self):
        """The exceptions are those of docs/streams-changes.md."""
        first, second = self.pair.first, self.pair.second
        remaining = iter(second.steps)
        if self.pair.edits.keys() != {"steps"} or not all(step in remaining for step in first.steps):
            return False
        needs_manifest = first.table_filter and first.operator != "table_join" if first.operator in TABLES else first.twin
        former, present = ([kind for kind, _ in version.steps].count("repartition") for version in (first, second))
        has_alike_repartitions = 0 < former < present
        return first.logging and not (self.pair.is_released and (needs_manifest or has_alike_repartitions))

    async def rebuild(self):
        instance, clients = self.deployment(self.pair.second)
        plan = await (rebuild := Rebuild(instance.topology, clients, self.admin)).plan()
        if plan.missing_input:
            self.fail("the input is complete", str(plan.missing_input))
        # The state directory stays, as on another machine, unless it has a store that no changelog invalidates.
        is_cleared = not (self.pair.first.logging and self.pair.second.logging) or self.rng.random() < 0.5
        await rebuild.delete_state(plan, lambda: is_cleared and shutil.rmtree(self.directory, ignore_errors=True))
        await rebuild.compute(plan, instance, lambda done, total: None)
        if not await (settle := self.settles(is_rebuilt=True))():
            await self.process(*self.deployment(self.pair.second), settle)
        self.scene.count("rebuilt")
        return await self.compare(is_rebuilt=True)

    def settles(self, *, is_rebuilt):
        async def is_right():
            await self.read(1)
            return not any(differences(self.pair, *self.outputs.values(), is_rebuilt=is_rebuilt))

        return is_right

    async def compare(self, *, is_rebuilt):
        await self.read(1)
        missing, unexpected = differences(self.pair, *self.outputs.values(), is_rebuilt=is_rebuilt)
        if missing or unexpected:
            self.fail("a rebuild is right" if is_rebuilt else "no silent difference", f"missing {missing[:3]}, unexpected {unexpected[:3]}")

    def fail(self, promise, details):
        pair = self.pair
        raise BrokenPromise(promise, f"{details:.600}\n  {pair.first}\n  {pair.edits}, {pair.is_released=}, {pair.loses_local_state=}")
