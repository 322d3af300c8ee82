"""Runs a generated case on the real runtime and one simulated broker, in virtual time."""

import asyncio
import json
import tempfile
from contextlib import suppress
from pathlib import Path

from odradek.client import NewTopic, TopicPartition, partition_of_key
from odradek.streams import Streams
from odradek.streams.settings import STREAMS_SETTINGS
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.clients.programs import Machine
from tests.simulator.cluster_simulation import ClusterPlan, cluster_scene
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import run_scenario
from tests.simulator.streams_simulation import APPLICATION, FIXED, NODE_SETTINGS, StreamsMachine
from tests.streams.plain_loop.cases import OUTPUT, SECOND, TOPICS, build, generate
from tests.streams.plain_loop.loops import difference, expected_results

SINGLE_NODE = {
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
}
CHOICES = {
    "processing.guarantee": ("exactly_once_v2", "at_least_once"),
    "statestore.cache.max.bytes": (0, 5_000, 1 << 20),
    "commit.interval.ms": (200, 2_000),
    "num.standby.replicas": (0, 0, 1),
    "max.poll.records": (5, 1_000),
    "watermark.max.lead.records": (10, 200_000),
    "watermark.idle.partition.ms": (1_000,),
    "poll.ms": (250,),
}
SETTLING_S_MAX = 60
RESTARTS = ("restarts", 0)


def run(seed, settings=None, omitted=frozenset()):
    """Return the simulation's outcome. `settings` override those that the seed selects, and `omitted` has `parts` of its case."""
    world = World(seed)
    scene = cluster_scene(world, ClusterPlan(brokers_count=1), NODE_SETTINGS | SINGLE_NODE)
    with tempfile.TemporaryDirectory() as directory:
        return run_scenario(world, _Run(seed, scene, Path(directory), settings or {}, omitted).run(), scene)


class _Run:
    def __init__(self, seed, scene, directory, settings, omitted):
        self.scene, self.rng = scene, scene.rng_for("run")
        self.case = generate(seed, (scene.now_ms // SECOND - 30_000) * SECOND, omitted)
        self.is_disturbed = RESTARTS not in omitted
        drawn = {name: self.rng.choice(values) for name, values in CHOICES.items()} | settings
        # Most runs wait longer than the default, because empty fetches only cost CPU time here.
        drawn.setdefault("fetch.max.wait.ms", 500 if seed % 4 else 100)
        # The comparison also runs with Java's rule, and with releases that have no watermarks.
        has_watermarks = "stream.time.rule" in STREAMS_SETTINGS and "stream.time.rule" not in settings
        self.settings = {name: value for name, value in drawn.items() if has_watermarks or not name.startswith("watermark.")}
        servers = [f"{host}:{port}" for host, port in scene.view.addresses.values()]
        app = Streams(APPLICATION, FIXED | self.settings | {"bootstrap.servers": servers, "replication.factor": 1})
        build(app, self.case)
        self.machines = [StreamsMachine(scene, f"instance-{number}", app, directory) for number in range(self.rng.randint(1, 3))]
        self.client = Machine(scene, "client")

    async def run(self):
        events, rng = self.case.events, self.rng
        await self.scene.node.start()
        async with self.client.admin() as admin:
            (await admin.create_topics(dict.fromkeys(TOPICS, NewTopic(self.case.partition_count, 1)) | {OUTPUT: NewTopic(1, 1)})).all()
        backlog = rng.choice((0, rng.randrange(len(events)), len(events)))
        async with self.client.producer({"linger.ms": 5, "batch.size": 16_384, "compression.type": "none"}) as producer:
            await self.write(producer, events[:backlog])
            for machine in self.machines:
                machine.start()
            async with asyncio.TaskGroup() as actors:
                actors.create_task(self.disturb())
                for first in range(backlog, len(events), size := max((len(events) - backlog) // 4, 10)):
                    await asyncio.sleep(rng.choice((0.1, 0.6, 2.5)))
                    await self.write(producer, events[first : first + size])
        await self.compare()

    async def write(self, producer, events):
        """Fill one partition after the other, which is the least favorable order."""
        by_partition = {}
        for event in events:
            by_partition.setdefault((event.topic, partition_of_key(event.key.encode(), self.case.partition_count)), []).append(event)
        for run_of_events in by_partition.values():
            for topic, key, ids, time in run_of_events:
                producer.send(topic, json.dumps(ids), key=key, timestamp_ms=time)
            await asyncio.sleep(0.03)
        await producer.flush()

    async def disturb(self):
        for _ in range(self.rng.choice((0, 1, 1, 3)) if self.is_disturbed else 0):
            await asyncio.sleep(self.rng.uniform(0.3, 3))
            machine, chance = self.rng.choice(self.machines), self.rng.random()
            machine.check()
            if chance < 0.7:
                machine.kill(loses_disk=chance < 0.25)
            else:
                await machine.stop()
            await asyncio.sleep(self.rng.random())
            machine.start()

    async def compare(self):
        expected, output = expected_results(self.case), []

        def differences():
            # An instance that closes during a rebalance cannot commit either.
            may_repeat = self.settings["processing.guarantee"] == "at_least_once" and self.scene.counts["starts"] > len(self.machines)
            return difference(self.case, expected, output, may_repeat=may_repeat)

        settings = {"isolation.level": "read_committed", "auto.offset.reset": "earliest", "max.poll.records": 10_000}
        settings |= {"max.partition.fetch.bytes": 1 << 20, "fetch.max.bytes": 1 << 20, "fetch.max.wait.ms": 500}
        async with self.client.consumer(settings) as consumer:

            async def read():
                while records := await consumer.get_many(timeout_s=1):
                    output.extend((record.key.decode(), record.value and json.loads(record.value)) for record in records)

            await consumer.assign([TopicPartition(OUTPUT, 0)])
            with suppress(TimeoutError):
                async with asyncio.timeout(SETTLING_S_MAX):
                    while any(differences()):
                        for machine in self.machines:
                            machine.check()
                        await read()
            await asyncio.gather(*(machine.finish() for machine in self.machines))
            await read()
        self.scene.count("results", expected.total())
        if any(found := differences()):
            setup = f"{self.case.partition_count} partitions, {len(self.machines)} instances, {self.settings}, {self.case.steps}"
            missing, unexpected = (f"{len(each)} {sorted(each, key=lambda one: len(one[1]))[:2]!s:.200}" for each in found)
            raise BrokenPromise(
                "the results of a plain loop", f"of {expected.total()}, missing {missing}, unexpected {unexpected}; {setup}"
            )
