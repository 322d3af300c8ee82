"""Runs a generated query on the real Streams runtime and a broker in the simulator, with a backlog, live input and a kill or a restart."""

import asyncio
import tempfile
from pathlib import Path

from odradek.client import NewTopic, TopicPartition
from odradek.sql.engines.streaming.topology import build
from odradek.sql.runtime.server.settings import SqlSettings
from tests.simulator.clients.programs import Machine
from tests.simulator.cluster_simulation import ClusterPlan, cluster_scene
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import run_scenario
from tests.simulator.streams_simulation import APPLICATION, FIXED, NODE_SETTINGS, StreamsMachine
from tests.sql.engines.streaming.generated_cases import PARTITIONS
from tests.streams.plain_loop.runs import CHOICES, SETTLING_S_MAX, SINGLE_NODE

READING = {"isolation.level": "read_committed", "auto.offset.reset": "earliest", "fetch.max.wait.ms": 5_000}


def run_on_broker(seed, case, is_expected):
    """Return the sink's records, once all input is committed and `is_expected` accepts them, or else after a timeout."""
    world = World(seed)
    scene = cluster_scene(world, ClusterPlan(brokers_count=1), NODE_SETTINGS | SINGLE_NODE | {"log.retention.ms": "-1"})
    with tempfile.TemporaryDirectory() as directory:
        run = _Run(case, scene, Path(directory))
        failure = run_scenario(world, run.run(is_expected), scene).failure
    assert failure is None, failure
    return run.output


class _Run:
    def __init__(self, case, scene, directory):
        self.case, self.scene, self.rng, self.output = case, scene, scene.rng_for("run"), []
        if case.is_large or self.rng.random() < 0.5:
            settings = SqlSettings({}).streams
        else:
            settings = FIXED | {name: self.rng.choice(values) for name, values in CHOICES.items()}
        servers = [f"{host}:{port}" for host, port in scene.view.addresses.values()]
        self.settings = settings | {"bootstrap.servers": servers, "replication.factor": 1, "auto.offset.reset": "earliest"}
        self.directory, app = directory, self.deploy(case.streaming)
        # With at-least-once processing, a kill or a rebalance may count a record twice.
        self.is_transactional = settings.get("processing.guarantee") == "exactly_once_v2"
        self.may_kill = self.is_transactional and not case.replacement
        self.machines = [StreamsMachine(scene, f"server-{n}", app, directory) for n in range(self.rng.randint(1, 1 + self.may_kill))]
        self.client = Machine(scene, "client")
        self.ends = {}
        topics = sorted(topic for part in app.topology().sub_topologies() for topic in part.source_topics)
        self.inputs = [TopicPartition(topic, one) for topic in topics for one in range(PARTITIONS)]

    def deploy(self, query):
        engine = self.case.engine
        engine.run(f"CREATE OR REPLACE TABLE result WITH (FORMAT = 'JSON') AS {query}")
        return build(engine.catalog.materializing("RESULT").plan, APPLICATION, self.settings, engine.environment, log=lambda _: None).app

    async def run(self, is_expected):
        records, rng = self.case.records, self.rng
        await self.scene.node.start()
        async with self.client.admin() as admin, self.client.producer({"linger.ms": 5, "compression.type": "none"}) as producer:
            (await admin.create_topics(dict.fromkeys(self.case.engine.topics, NewTopic(PARTITIONS, 1)))).all()
            backlog = self.case.preloaded or rng.choice([0, rng.randrange(len(records)), len(records) - 4])
            restart_at = rng.randrange(backlog, len(records))
            await self.write(producer, records[:backlog])
            for machine in self.machines:
                machine.start()
            await (self.wait_for_commits(admin) if self.case.preloaded else asyncio.sleep(0.5))
            await self.write(producer, records[backlog:restart_at])
            await asyncio.sleep(rng.choice([0.1, 0.3, 0.6, rng.uniform(0.1, 3)]))
            if self.may_kill:
                self.machines[0].kill(loses_disk=rng.random() < 0.5)
            else:
                await self.machines[0].stop()
            await self.write(producer, records[restart_at:])
            if self.case.replacement:
                self.machines = [StreamsMachine(self.scene, "server-0", self.deploy(self.case.replacement), self.directory)]
            self.machines[0].start()
            await self.read(admin, is_expected)

    async def write(self, producer, records):
        """Short inputs arrive record by record. Timestamps stay nearly in order across the topics."""
        step = 1 + len(self.case.records) // 20
        for start in range(0, len(records), step):
            batch = records[start : start + step]
            for topic, sent in [(topic, producer.send(topic, value, key=key, timestamp_ms=time)) for topic, key, value, time in batch]:
                written = await sent
                self.ends[TopicPartition(topic, written.partition)] = written.offset + 1

    async def is_drained(self, admin):
        """Whether the query has committed everything in its sources and repartition topics."""
        for machine in self.machines:
            machine.check()
        committed = (await admin.committed_offsets([APPLICATION])).single()
        ends = await admin.log_end_offsets(self.inputs)
        # A transaction's marker may follow the last record.
        ends = {one: end - self.is_transactional for one, end in ends.items()} | self.ends
        return all((committed[one].offset if one in committed else 0) >= end for one, end in ends.items())

    async def wait_for_commits(self, admin):
        for _ in range(2 * SETTLING_S_MAX):
            await asyncio.sleep(0.5)
            if await self.is_drained(admin):
                return
        raise AssertionError("the query has not committed its input")

    async def read(self, admin, is_expected):
        async with self.client.consumer(READING) as consumer:

            async def poll():
                while records := await consumer.get_many(timeout_s=0.3):
                    self.output += records

            await consumer.assign([TopicPartition("RESULT", one) for one in range(PARTITIONS)])
            await self.wait_for_commits(admin)
            # Windows can close later, when watermarks have advanced.
            for _ in range(SETTLING_S_MAX):
                await poll()
                if is_expected(self.output) and await self.is_drained(admin):
                    break
            await asyncio.gather(*(machine.finish() for machine in self.machines))
            await poll()
