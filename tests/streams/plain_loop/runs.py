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
from tests.streams.plain_loop import table_cases
from tests.streams.plain_loop.cases import OUTPUT, SECOND, TOPICS, build, generate
from tests.streams.plain_loop.loops import difference, expected_results
from tests.streams.plain_loop.table_loops import expected_rows, row_difference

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
# A quarter of the table cases, and all large ones, leave the cache, the commit interval and the batches at their defaults.
KEPT_WITH_DEFAULTS = ("processing.guarantee",)
# Most CPU time of a table case would go into empty polls between commits.
LONG_WAITS = {"poll.ms": 1_000, "fetch.max.wait.ms": 2_000, "heartbeat.interval.ms": 1_000}
# A large backlog takes longer to write than the simulator's usual delivery timeout.
INPUT_PRODUCER = {"linger.ms": 5, "batch.size": 16_384, "compression.type": "none", "delivery.timeout.ms": 120_000}
SETTLING_S_MAX = 240
RESTARTS = ("restarts", 0)


def has_tables(seed):
    """Whether a seed stands for a graph of tables. The others stand for a chain of windows and stream joins."""
    return seed % 3 > 0


def run(seed, settings=None, omitted=frozenset(), *, tables=False, run_class=None):
    """Return the simulation's outcome. `settings` override those that the seed selects, and `omitted` has `parts` of its case."""
    world = World(seed)
    scene = cluster_scene(world, ClusterPlan(brokers_count=1), NODE_SETTINGS | SINGLE_NODE)
    with tempfile.TemporaryDirectory() as directory:
        run_class = run_class or (_TableRun if tables else _WindowRun)
        return run_scenario(world, run_class(seed, scene, Path(directory), settings or {}, omitted).run(), scene)


class _Run:
    def __init__(self, seed, scene, directory, settings, omitted):
        self.scene, self.rng = scene, scene.rng_for("run")
        self.case = self.generate(seed, (scene.now_ms // SECOND - 30_000) * SECOND, omitted)
        self.is_disturbed = RESTARTS not in omitted
        drawn = self.draw_settings() | settings
        # Most runs wait longer than the default, because empty fetches only cost CPU time here.
        drawn.setdefault("fetch.max.wait.ms", 500 if seed % 4 else 100)
        # The comparison also runs with Java's rule, and with releases that have no watermarks.
        has_watermarks = "stream.time.rule" in STREAMS_SETTINGS and "stream.time.rule" not in settings
        self.settings = {name: value for name, value in drawn.items() if has_watermarks or not name.startswith("watermark.")}
        servers = [f"{host}:{port}" for host, port in scene.view.addresses.values()]
        app = Streams(APPLICATION, FIXED | self.settings | {"bootstrap.servers": servers, "replication.factor": 1})
        self.build(app, self.case)
        self.machines = [StreamsMachine(scene, f"instance-{number}", app, directory) for number in range(self.rng.randint(1, 3))]
        self.client = Machine(scene, "client")

    def draw_settings(self):
        return {name: self.rng.choice(values) for name, values in CHOICES.items()}

    async def run(self):
        events, rng = self.case.events, self.rng
        await self.scene.node.start()
        async with self.client.admin() as admin:
            (await admin.create_topics(dict.fromkeys(self.topics, NewTopic(self.case.partition_count, 1)) | {OUTPUT: NewTopic(1, 1)})).all()
        backlog = rng.choice((0, rng.randrange(len(events)), len(events)))
        async with self.client.producer(INPUT_PRODUCER) as producer:
            await self.write(producer, events[:backlog])
            for machine in self.machines:
                machine.start()
            async with asyncio.TaskGroup() as actors:
                actors.create_task(self.disturb())
                for first in range(backlog, len(events), size := max((len(events) - backlog) // 4, 10)):
                    await asyncio.sleep(rng.choice((0.1, 0.6, 2.5)))
                    await self.write(producer, events[first : first + size])
            await self.compare(producer)

    async def write(self, producer, events):
        """Fill one partition after the other, which is the least favorable order."""
        by_partition, deliveries = {}, []
        for event in events:
            by_partition.setdefault((event[0], partition_of_key(event[1].encode(), self.case.partition_count)), []).append(event)
        for run_of_events in by_partition.values():
            for topic, key, value, time in run_of_events:
                deliveries.append(producer.send(topic, self.encode(value), key=key, timestamp_ms=time))
            await asyncio.sleep(0.03)
        await producer.flush()
        assert not [one.error for one in deliveries if one.error], "the input was not written"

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

    async def compare(self, producer):
        expected, output = self.expected_results(self.case), []
        settings = {"isolation.level": "read_committed", "auto.offset.reset": "earliest", "max.poll.records": 10_000}
        settings |= {"max.partition.fetch.bytes": 1 << 20, "fetch.max.bytes": 1 << 20, "fetch.max.wait.ms": 500}
        async with self.client.consumer(settings) as consumer:

            async def read():
                while records := await consumer.get_many(timeout_s=1):
                    output.extend((record.key.decode(), self.decode(record.value)) for record in records)

            await consumer.assign([TopicPartition(OUTPUT, 0)])
            with suppress(TimeoutError):
                async with asyncio.timeout(SETTLING_S_MAX):
                    while not await self.is_settled(expected, output, producer):
                        for machine in self.machines:
                            machine.check()
                        await read()
            await asyncio.gather(*(machine.finish() for machine in self.machines))
            await read()
        self.scene.count("results", len(expected))
        if any(found := self.differences(expected, output)):
            setup = f"{self.case.partition_count} partitions, {len(self.machines)} instances, {self.settings}, {self.case.steps}"
            missing, unexpected = (f"{len(each)} {sorted(each, key=self.simplest_first)[:2]!s:.200}" for each in found)
            raise BrokenPromise("the results of a plain loop", f"of {len(expected)}, missing {missing}, unexpected {unexpected}; {setup}")


class _WindowRun(_Run):
    generate, build, expected_results, encode = map(staticmethod, (generate, build, expected_results, json.dumps))
    topics = TOPICS

    def decode(self, data):
        return data and json.loads(data)

    def simplest_first(self, result):
        return len(result[1])

    def differences(self, expected, output):
        # An instance that closes during a rebalance cannot commit either.
        may_repeat = self.settings["processing.guarantee"] == "at_least_once" and self.scene.counts["starts"] > len(self.machines)
        return difference(self.case, expected, output, may_repeat=may_repeat)

    async def is_settled(self, expected, output, producer):
        return not any(self.differences(expected, output))


class _TableRun(_Run):
    generate, build, expected_results, differences = map(
        staticmethod, (table_cases.generate, table_cases.build, expected_rows, row_difference)
    )
    simplest_first = None
    tick_count = 0

    @property
    def topics(self):
        return self.case.topics

    def encode(self, value):
        return value

    def decode(self, data):
        return None if data is None else data.decode()

    def draw_settings(self):
        drawn = super().draw_settings()
        if self.case.is_large or self.rng.random() < 0.25:
            return {name: drawn[name] for name in KEPT_WITH_DEFAULTS} | LONG_WAITS
        return drawn

    async def disturb(self):
        """With at_least_once, a crash repeats changes, so tables have no exact result."""
        if self.settings["processing.guarantee"] == "exactly_once_v2":
            await super().disturb()

    async def is_settled(self, expected, output, producer):
        """The results must be right after all input is committed, or they could be right only in passing."""
        if not any(self.differences(expected, output)):
            async with self.client.admin() as admin:
                committed = (await admin.committed_offsets([APPLICATION])).all()[APPLICATION]
                ends = await admin.log_end_offsets(list(committed))
            if ends and all(committed[one].offset == end for one, end in ends.items()):
                return True
            await asyncio.sleep(self.settings.get("commit.interval.ms", 30_000) / 10_000)
            return False
        if self.case.waits_for_time:
            self.tick_count += 1
            await self.write(producer, self.case.ticks(self.tick_count))
            await asyncio.sleep(min(self.tick_count - 1, 10))
        return False
