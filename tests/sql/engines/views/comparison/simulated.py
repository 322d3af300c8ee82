"""Runs views on the real runtime with default settings and a real broker, in virtual time.

The views share the broker and the history. Each has one to three servers, which start at any point of the history and are killed.
"""

import asyncio
import tempfile
from pathlib import Path

from odradek.client import NewTopic, TopicPartition
from odradek.sql.engines.views.problems import committed_clock_ms
from tests.simulator.clients.programs import Machine
from tests.simulator.cluster_simulation import ClusterPlan, cluster_scene
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import run_scenario
from tests.simulator.streams_simulation import NODE_SETTINGS, StreamsMachine
from tests.sql.engines.views.comparison import clocks
from tests.sql.engines.views.comparison.planning import DEFAULTS, Planned
from tests.streams.plain_loop.runs import SETTLING_S_MAX, SINGLE_NODE

WRITING = {"linger.ms": 5, "batch.size": 16_384, "compression.type": "none", "delivery.timeout.ms": 120_000}
READING = {"isolation.level": "read_committed", "auto.offset.reset": "earliest", "max.poll.records": 10_000}
READING |= {"max.partition.fetch.bytes": 1 << 20, "fetch.max.bytes": 1 << 20}
BATCH_COUNT = 5
BATCH_INTERVAL_S = 0.3
# The queries' clock stops this long after the start.
CLOCK_MS = 9_000
SESSION_S = int(DEFAULTS.streams["session.timeout.ms"]) / 1_000


def run(case, counts):
    world = World(case.seed)
    scene = cluster_scene(world, ClusterPlan(brokers_count=1), NODE_SETTINGS | SINGLE_NODE | {"log.retention.ms": "-1"})
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(case, scene, Path(directory))
        failure = run_scenario(world, cluster.run(), scene).failure
    counts.update({name: count for name, count in scene.counts.items() if "kills" in name or "servers" in name})
    return cluster.results if failure is None else {view.name: AssertionError(failure[-400:]) for view in case.views}


class Cluster:
    def __init__(self, case, scene, directory):
        self._case, self._scene, self._directory = case, scene, directory
        self._stop_ms = scene.now_ms + CLOCK_MS
        self._planned, self._client = Planned(clocks.stopping_at(case, self._stop_ms)), Machine(scene, "client")
        self.results = dict(self._planned.rejected)
        # The task that writes each topic.
        self._writers = {}

    async def run(self):
        await self._scene.node.start()
        async with self._client.admin() as self._admin, asyncio.TaskGroup() as tasks:
            (await self._admin.create_topics({name: NewTopic(count, 1) for name, count in self._planned.topics.items()})).all()
            self._writers |= dict.fromkeys(self._case.sources, tasks.create_task(self._write()))
            self._writers |= {plan.sink.topic: tasks.create_task(self._view(name)) for name, plan in self._planned.plans.items()}

    async def _write(self):
        changes = self._case.changes
        async with self._client.producer(WRITING) as producer:
            for start in range(0, len(changes), size := 1 + len(changes) // BATCH_COUNT):
                await asyncio.sleep(BATCH_INTERVAL_S)
                for one in changes[start : start + size]:
                    key, value = self._case.sources[one.source].encode(one)
                    producer.send(one.source, value, key=key, partition=one.partition, timestamp_ms=one.time_ms)
                await producer.flush()

    async def _view(self, name):
        scene, plan, servers = self._scene, self._planned.plans[name], []
        rng, settings = scene.rng_for(name), {"bootstrap.servers": [f"{host}:{port}" for host, port in scene.view.addresses.values()]}
        try:
            app, count = self._planned.application(name, settings), rng.choice((1, 1, 1, 2, 2, 3))
            servers = [StreamsMachine(scene, f"{name}-server-{number}", app, self._directory) for number in range(count)]
            scene.count(f"views on {len(servers)} servers")
            await asyncio.sleep(rng.choice((0, 0, rng.uniform(0, BATCH_COUNT * BATCH_INTERVAL_S))))
            for server in servers:
                server.start()
            await self._disturb(name, servers, rng)
            await asyncio.wait([self._writers[topic] for topic in plan.topics])
            offsets = await self._caught_up(name, servers)
            self.results[name] = self._planned.rows(name, await self._read(plan.sink.topic), [one.metadata or "" for one in offsets])
        except Exception as error:
            self.results[name] = error
        await asyncio.gather(*(server.finish() for server in servers), return_exceptions=True)

    async def _disturb(self, name, servers, rng):
        """Kill servers soon after the first commit, when the view has both state and work left."""
        await self._poll(name, servers, 0.15, lambda committed: asyncio.sleep(0, bool(committed)))
        await asyncio.sleep(rng.uniform(0.05, 0.7))
        victims = rng.choice(([], servers[:1], servers, servers))
        for server in victims:
            server.check()
            server.kill(loses_disk=rng.random() < 0.4)
        if victims == servers:
            await asyncio.sleep(rng.choice((0, SESSION_S, SESSION_S, SESSION_S)))
        for server in victims[: rng.randint(victims == servers, len(victims))]:
            server.start()

    async def _caught_up(self, name, servers):
        """The rows are compared once, as soon as the offsets show that no work is left."""
        plan = self._planned.plans[name]
        internal = [TopicPartition(f"{name}-changes-repartition", one) for one in range(plan.partitions)]
        inputs = internal + [one for topic in plan.topics for one in self._partitions(topic)]

        async def has_no_lag(committed):
            times_ms = (committed_clock_ms(committed[one].metadata) if one in committed else 0 for one in internal)
            if plan.view.uses_clock and min(times_ms) < self._stop_ms:
                return False
            ends = await self._admin.log_end_offsets(inputs)
            return internal[0] in committed and all(ends[one] <= (committed[one].offset if one in committed else 0) for one in inputs)

        return (await self._poll(name, servers, 0.7, has_no_lag)).values()

    async def _poll(self, name, servers, interval_s, accept):
        for _ in range(int(SETTLING_S_MAX / 4 / interval_s)):
            await asyncio.sleep(interval_s)
            for server in servers:
                server.check()
            if await accept(committed := (await self._admin.committed_offsets([name])).single()):
                return committed
        raise AssertionError("the view has not caught up")

    def _partitions(self, topic):
        return [TopicPartition(topic, one) for one in range(self._planned.topics[topic])]

    async def _read(self, topic):
        ends, records = await self._admin.log_end_offsets(self._partitions(topic)), []
        async with self._client.consumer(READING) as consumer, asyncio.timeout(SETTLING_S_MAX):
            await consumer.assign(list(ends))
            while any(consumer.positions().get(one, 0) < end for one, end in ends.items()):
                records += await consumer.get_many(timeout_s=0.1)
        return records
