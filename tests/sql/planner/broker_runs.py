"""Runs a generated query on the real Streams runtime and a broker in the simulator, with a backlog, live input and a kill or a restart."""

import asyncio
import tempfile
from pathlib import Path

from odradek.client import NewTopic, TopicPartition
from odradek.sql.planner.topology import build
from tests.simulator.clients.programs import Machine
from tests.simulator.cluster_simulation import ClusterPlan, cluster_scene
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import run_scenario
from tests.simulator.streams_simulation import APPLICATION, FIXED, NODE_SETTINGS, StreamsMachine
from tests.sql.planner.generated_cases import PARTITIONS
from tests.streams.plain_loop.runs import CHOICES, SETTLING_S_MAX, SINGLE_NODE

READING = {"isolation.level": "read_committed", "auto.offset.reset": "earliest", "fetch.max.wait.ms": 500}


def run_on_broker(seed, case, is_expected):
    """Return the sink's records, once all input is committed and `is_expected` accepts them, or else after a virtual minute."""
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
        settings = FIXED | {name: self.rng.choice(values) for name, values in CHOICES.items()}
        servers = [f"{host}:{port}" for host, port in scene.view.addresses.values()]
        settings |= {"bootstrap.servers": servers, "replication.factor": 1, "auto.offset.reset": "earliest"}
        app = build(
            case.engine.catalog.materializing("RESULT").plan, APPLICATION, settings, case.engine.environment, log=lambda _: None
        ).app
        # With at-least-once processing, a kill or a rebalance may count a record twice.
        self.may_kill = settings["processing.guarantee"] == "exactly_once_v2"
        self.machines = [StreamsMachine(scene, f"server-{n}", app, directory) for n in range(self.rng.randint(1, 1 + self.may_kill))]
        self.client = Machine(scene, "client")
        self.ends = {}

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
            await asyncio.sleep(12 if self.case.preloaded else 2)
            await self.write(producer, records[backlog:restart_at])
            await asyncio.sleep(rng.uniform(0.1, 3))
            if self.may_kill:
                self.machines[0].kill(loses_disk=rng.random() < 0.5)
            else:
                await self.machines[0].stop()
            await self.write(producer, records[restart_at:])
            self.machines[0].start()
        await self.read(is_expected)

    async def write(self, producer, records):
        for topic, key, value, time in records:
            written = await producer.send(topic, value, key=key, timestamp_ms=time)
            self.ends[TopicPartition(topic, written.partition)] = written.offset + 1

    async def read(self, is_expected):
        async with self.client.consumer(READING | {"group.id": APPLICATION, "enable.auto.commit": False}) as consumer:

            async def poll():
                while records := await consumer.get_many(timeout_s=1):
                    self.output += records

            await consumer.assign([TopicPartition("RESULT", one) for one in range(PARTITIONS)])
            # The result must also stay right while the last records pass the repartition topics.
            stable_s = 0
            for _ in range(SETTLING_S_MAX):
                for machine in self.machines:
                    machine.check()
                await poll()
                committed = await consumer.committed(list(self.ends))
                is_read = all(committed.get(one, 0) >= end for one, end in self.ends.items())
                if (stable_s := stable_s + 1 if is_read and is_expected(self.output) else 0) > 3:
                    break
            await asyncio.gather(*(machine.finish() for machine in self.machines))
            await poll()
