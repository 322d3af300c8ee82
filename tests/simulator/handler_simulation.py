"""A group that runs `Consumer.process` with slow and failing handlers, while its members start, stop, die and are cut off.

    python -m tests.simulator.simulate --scenario handlers

The cluster has faults too, including slow links and disks. In even seeds members only start and stop, so that few repeats are excused.
In every other pair of seeds, the service has an outage and requests delays, and the members have the options of `handler_service.py`.
`checkers/handler_history.py` has the guarantees.
"""

import asyncio
import traceback
from contextlib import suppress
from functools import partial
from itertools import count
from types import SimpleNamespace
from unittest.mock import patch

from odradek.client import ClientError, Consumer, NewTopic, TopicPartition
from odradek.client.processing.core import dead_letter
from odradek.client.processing.core.finished_offsets import from_metadata
from tests.simulator.checkers import handler_history as history
from tests.simulator.checkers.handler_history import Event
from tests.simulator.clients.programs import Machine
from tests.simulator.cluster_coordinators import SETTINGS
from tests.simulator.cluster_faults import ClusterFaults
from tests.simulator.cluster_simulation import ENDING_S_MAX, REPLICAS_COUNT, cluster_scene, drawn_cluster_settings
from tests.simulator.coordinator_simulation import coordinator_settings
from tests.simulator.handler_service import Service
from tests.simulator.machine.links import both_ways
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import run_scenario

TOPIC, DEAD_LETTER_TOPIC, GROUP = "orders", "orders.dead", "billing"
PARTITION_COUNT = 3
MEMBER_COUNT = 3
SESSION_MS = 6_000
SLOW_S = 1.5
SETTLING_S_MAX = 200
NODE_SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.session.timeout.ms": str(SESSION_MS),
    "group.consumer.min.session.timeout.ms": "1000",
    "group.consumer.heartbeat.interval.ms": "500",
    "group.consumer.min.heartbeat.interval.ms": "100",
}
CLASSIC = {"heartbeat.interval.ms": 500}
PROTOCOLS = (CLASSIC, CLASSIC | {"partition.assignment.strategy": "cooperative-sticky"}, {"group.protocol": "consumer"})


def simulate_handlers(seed, plan, *, lines_max=LINES_KEPT_DEFAULT):
    """Run the simulation of `seed`. The last `lines_max` lines of its trace are kept, all for None."""
    world = World(seed, lines_max=lines_max)
    rng = world.rng_for("settings")
    settings = drawn_cluster_settings(rng) | coordinator_settings(rng) | SETTINGS | NODE_SETTINGS | dict(plan.settings)
    scene = cluster_scene(world, plan, settings)
    # A stack trace has the checkout's path and line numbers. They would change the size of a dead letter, and with it the whole run.
    with patch.object(dead_letter, "traceback", SimpleNamespace(format_exception=traceback.format_exception_only)):
        return run_scenario(world, _Scenario(scene, plan, seed).run(), scene)


class _Scenario:
    def __init__(self, scene, plan, seed):
        self._scene, self._plan, self._is_gentle = scene, plan, seed % 2 == 0
        self._service = Service(scene, has_batches=seed % 8 >= 4) if seed % 4 >= 2 else None
        rng = scene.rng_for("application")
        self._order = rng.choice(["key", "key", "key", "partition", "none"])
        self._settings = rng.choice(PROTOCOLS) | {
            "group.id": GROUP,
            "auto.offset.reset": "earliest",
            "auto.commit.interval.ms": rng.choice([200, 5_000]),
            "session.timeout.ms": SESSION_MS,
            "max.poll.interval.ms": 60_000,
            "enable.metrics.push": False,
        }
        self._client = Machine(scene, "client")
        self._events = []
        self._times = count()
        # Each commit that was seen, with the number of events at that time.
        self._commits = []

    async def run(self):
        scene = self._scene
        async with asyncio.timeout(self._plan.seconds + ENDING_S_MAX):
            await asyncio.gather(*(node.start() for node in scene.nodes))
            await self._create_topics()
            scene.note("application", "has settings", self._settings | {"order": self._order})
            machines = [Machine(scene, f"member-{number}", has_ledger=False) for number in range(MEMBER_COUNT)]
            async with asyncio.TaskGroup() as actors:
                actors.create_task(self._write(), name="writer")
                actors.create_task(self._watch_commits(), name="auditor")
                for machine in machines:
                    actors.create_task(self._disturb(machine), name=f"fate of {machine.name}")
                await ClusterFaults(scene, self._plan.budget, self._plan.seconds).run()
                scene.is_over = True
            await scene.until_whole()
            await self._finish(machines[0])

    async def _create_topics(self):
        names = [TOPIC, DEAD_LETTER_TOPIC]
        async with self._client.admin() as admin:
            while not all(topic.partitions for topic in (await admin.describe_topics(names)).topics.values()):
                await admin.create_topics(dict.fromkeys(names, NewTopic(PARTITION_COUNT, REPLICAS_COUNT)))
                await asyncio.sleep(0.3)

    async def _write(self):
        rng = self._scene.rng_for("writer")
        async with self._client.producer({"delivery.timeout.ms": 120_000}) as producer:
            while not self._scene.is_over:
                for _ in range(rng.randint(1, 15)):
                    key, value = history.drawn_record(rng, key_count=20)
                    producer.send(TOPIC, value, key=key)
                await asyncio.sleep(rng.random() / 2)

    async def _watch_commits(self):
        async with self._client.admin() as admin:
            while not self._scene.is_over:
                await self._committed(admin)
                await asyncio.sleep(0.3)

    async def _committed(self, admin):
        commits = {}
        with suppress(ClientError):
            commits = (await admin.committed_offsets([GROUP])).single()
        self._commits += [(len(self._events), name.partition, commit) for name, commit in commits.items()]
        return {name.partition: commit.offset for name, commit in commits.items()}

    async def _disturb(self, machine):
        scene, rng = self._scene, self._scene.rng_for(f"fate of {machine.name}")
        for life in count():
            await asyncio.sleep(rng.uniform(0, 2))
            if scene.is_over:
                return
            member, lifetime_s = f"{machine.name}/{life}", rng.uniform(1, 10)
            fate = "stops" if self._is_gentle else rng.choice(["stops", "dies", "is cut off"])
            scene.count(f"member {fate}")
            if fate == "dies":
                await machine.run(self._process(machine, member, asyncio.Event().wait), dies_after_s=lifetime_s)
                self._note(member, history.KILLED)
            elif fate == "stops":
                await machine.run(self._process(machine, member, lambda seconds=lifetime_s: asyncio.sleep(seconds)))
            else:
                await machine.run(self._process(machine, member, lambda seconds=lifetime_s: self._cut_off(machine, seconds)))

    async def _cut_off(self, machine, seconds):
        await asyncio.sleep(seconds)
        links = list(both_ways([machine.name], [node.name for node in self._scene.nodes]))
        self._scene.around.network.links.cut(links)
        await asyncio.sleep(2 * seconds)
        self._scene.around.network.links.mend(links)
        await asyncio.sleep(2)

    def _note(self, member, kind, position=None, batch=None):
        self._events.append(Event(next(self._times), member, kind, position, batch))
        self._scene.note(member, kind, {"position": position})

    async def _process(self, machine, member, until):
        rng = self._scene.rng_for(member)

        def note(kind, position=None, batch=None):
            if not machine.is_asked_by_the_dead:
                self._note(member, kind, position, batch)

        async def handle(record):
            with history.recorded_call(record, rng, note):
                await asyncio.sleep(history.duration_s(record.value, rng, SLOW_S))

        options = {"handler": handle, "retry": history.RETRY}
        if self._service is not None:
            options = self._service.options(member, rng, note, SLOW_S)
        async with machine.consumer(self._settings, partial(Consumer, value_deserializer=history.deserialize)) as consumer:
            await consumer.subscribe(TOPIC, on_lost=lambda _: note(history.EVICTED))
            stopper = asyncio.ensure_future(until())
            stopper.add_done_callback(lambda _: consumer.stop())
            try:
                await consumer.process(
                    concurrency=rng.choice([2, 16]),
                    order=self._order,
                    dead_letter=DEAD_LETTER_TOPIC,
                    buffer_records=rng.choice([32, 20_000]),
                    **options,
                )
            finally:
                stopper.cancel()

    async def _finish(self, machine):
        """One member processes the rest."""
        records = {(record.partition, record.offset): history.content(record.key, record.value) for record in await self._read(TOPIC)}
        ends = {partition: offset + 1 for partition, offset in sorted(records)}

        async def until_committed():
            with suppress(TimeoutError):
                async with self._client.admin() as admin, asyncio.timeout(SETTLING_S_MAX):
                    while not ends.items() <= (await self._committed(admin)).items():
                        await asyncio.sleep(1)

        await machine.run(self._process(machine, "last", until_committed))
        dead_letters = {
            history.origin(record.headers): history.content(record.key, record.value) for record in await self._read(DEAD_LETTER_TOPIC)
        }
        if self._service is not None:
            self._service.check(dead_letters)
        for event_count, partition, commit in self._commits:
            finished = from_metadata(commit.metadata, commit.offset)
            self._scene.count("commits with metadata", finished is not None)
            history.check_commit(self._events[:event_count], records, partition, commit.offset, finished or ())
        self._scene.count("records", len(records))
        self._scene.count("dead letters", len(dead_letters))
        self._scene.count("evictions", sum(event.kind == history.EVICTED for event in self._events))
        self._scene.count("repeats", history.check_history(self._events, records, dead_letters, self._order))

    async def _read(self, topic):
        settings = {"auto.offset.reset": "earliest", "max.partition.fetch.bytes": 1 << 20, "fetch.max.bytes": 1 << 20}
        while True:
            records = []
            with suppress(ClientError):
                async with self._client.consumer(settings | {"max.poll.records": 1_000}) as consumer:
                    await consumer.assign([TopicPartition(topic, index) for index in range(PARTITION_COUNT)])
                    while list(consumer.lag().values()) != [0] * PARTITION_COUNT:
                        records += await consumer.get_many(timeout_s=0.5)
                return records
            await asyncio.sleep(1)
