"""Runs all views of a case on the same one or two servers, so that they share fetches and transactions. The time is virtual.

The history arrives as a trickle. Meanwhile single views start, stop and are closed without a commit, servers are killed or cut off for
longer than their sessions, and the broker restarts. Most faults hit a server during a shared commit.
"""

import asyncio
import contextvars
import random
import shutil
import tempfile
from collections import Counter
from contextlib import contextmanager, suppress
from pathlib import Path
from unittest.mock import patch

from odradek.client import NewTopic
from odradek.streams.runtime import shared_commit
from odradek.streams.runtime.clients import Environment
from odradek.streams.runtime.cohort import Cohorts
from odradek.streams.runtime.instance import Instance
from odradek.streams.runtime.worker_input import WorkerInput
from odradek.streams.settings import StreamsSettings
from tests.simulator.clients.group_witness import NoWitness
from tests.simulator.clients.programs import NS_PER_MS
from tests.simulator.cluster_simulation import ClusterPlan, cluster_scene
from tests.simulator.machine.links import both_ways
from tests.simulator.machine.stream import connector_of
from tests.simulator.machine.virtual_loop import LIFE, Life
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import run_scenario
from tests.simulator.streams_simulation import NODE_SETTINGS
from tests.sql.engines.views.comparison.simulated import SESSION_S, WRITING, Cluster
from tests.streams.plain_loop.runs import SINGLE_NODE

FAULTS = ("kills", "cuts", "stopped views", "closed views", "broker restarts")
FAULT_COUNT = 2
BATCHES_PER_FAULT = 20
BATCH_INTERVAL_S = 0.15


def run(case, counts):
    cluster, failure = simulate(case, SharedCluster.disturb)
    counts.update(cluster.counts)
    if failure is not None:
        return {view.name: AssertionError(failure[-400:]) for view in case.views}
    return cluster.results


def simulate(case, scenario, node_settings=None):
    """Run `scenario(cluster)`, and then read the views. Return the cluster, and the text of a failure or None."""
    world = World(case.seed)
    settings = NODE_SETTINGS | SINGLE_NODE | {"log.retention.ms": "-1", "auto.create.topics.enable": "false"} | (node_settings or {})
    scene = cluster_scene(world, ClusterPlan(brokers_count=1), settings)
    with tempfile.TemporaryDirectory() as directory:
        cluster = SharedCluster(case, scene, Path(directory))
        with cluster.observing():
            return cluster, run_scenario(world, cluster.play(scenario), scene).failure


class Server:
    """The views of one process."""

    def __init__(self, scene, name, planned, directory):
        self.name, self.instances, self.tasks = name, {}, {}
        self._scene, self._planned, self._directory = scene, planned, directory
        self._host, self._rng = scene.around.network.host(name), scene.rng_for(name)
        self._life, self._cohorts, self._generation, self._dying = Life(name), Cohorts(), 0, []
        scene.client(name)

    @property
    def _state_dir(self):
        return self._directory / f"{self.name}-{self._generation}"

    def start(self, view, **options):
        scene = self._scene
        addresses = [f"{host}:{port}" for host, port in scene.view.addresses.values()]
        app = self._planned.application(view, {"bootstrap.servers": addresses, "state.dir": self._state_dir})
        environment = Environment(
            connector=connector_of(scene.around.loop, self._host, self._life, NoWitness),
            new_rng=lambda: random.Random(self._rng.random()),
            time_ns=lambda: scene.now_ms * NS_PER_MS,
            uses_threads=False,
            batches_backlog=True,
            cohorts=self._cohorts,
            **options,
        )
        instance = self.instances[view] = Instance(app.topology(), StreamsSettings(view, app.settings), environment)
        context = contextvars.copy_context()
        context.run(LIFE.set, self._life)
        self.tasks[view] = asyncio.get_running_loop().create_task(self._run(instance), context=context)

    def start_missing(self):
        for view in self._planned.plans:
            if view not in self.tasks:
                self.start(view)

    async def _run(self, instance):
        try:
            await instance.start()
            await instance.wait()
        finally:
            await instance.close(timeout_s=0)

    async def stop(self, view, timeout_s=30):
        task = self.tasks.pop(view)
        await self.instances.pop(view).close(timeout_s=timeout_s)
        await task

    def kill(self, *, loses_disk):
        self._life.is_dying = True
        self._host.crash()
        previous = self._state_dir
        self._generation += 1
        if not loses_disk:
            shutil.copytree(previous, self._state_dir)
        for task in self.tasks.values():
            task.cancel()
            self._dying.append(task)
        self._life, self._cohorts, self.instances, self.tasks = Life(self.name), Cohorts(), {}, {}

    async def cut_off(self, seconds):
        links = list(both_ways([self.name], [node.name for node in self._scene.nodes]))
        self._scene.around.network.links.cut(links)
        await asyncio.sleep(seconds)
        self._scene.around.network.links.mend(links)

    def check(self):
        for view, task in self.tasks.items():
            if task.done():
                task.result()
                raise AssertionError(f"{view} has ended")

    async def finish(self):
        await asyncio.gather(*map(self.stop, list(self.tasks)), *self._dying, return_exceptions=True)


class SharedCluster(Cluster):
    """`commits` has the views of each shared commit that has succeeded. `before_commit` is awaited before each one."""

    def __init__(self, case, scene, directory):
        super().__init__(case, scene, directory)
        self.counts, self.servers, self.commits, self.before_commit = Counter(), [], [], None
        self._unwritten = list(case.changes)

    @property
    def admin(self):
        return self._admin

    @contextmanager
    def observing(self):
        commit, take_shared = shared_commit._commit, WorkerInput.take_shared

        async def observed_commit(shares):
            if self.before_commit is not None:
                await self.before_commit()
            try:
                await commit(shares)
            except BaseException:
                self.counts["failed shared commits"] += 1
                raise
            self.counts["shared commits"] += 1
            self.commits.append({share.identity.group_id for share in shares})

        def observed_take(worker_input):
            records = take_shared(worker_input)
            self.counts["shared records"] += len(records)
            return records

        with patch.object(shared_commit, "_commit", observed_commit), patch.object(WorkerInput, "take_shared", observed_take):
            yield

    def add_server(self):
        self.servers.append(Server(self._scene, f"server-{len(self.servers)}", self._planned, self._directory))
        return self.servers[-1]

    async def play(self, scenario):
        await self._scene.node.start()
        async with self._client.admin() as self._admin, self._client.producer(WRITING) as self._producer:
            (await self._admin.create_topics({name: NewTopic(count, 1) for name, count in self._planned.topics.items()})).all()
            try:
                await scenario(self)
                await self.write(1, len(self._unwritten))
                for name in self._planned.plans:
                    self.results[name] = await self.rows(name)
            finally:
                await asyncio.gather(*(server.finish() for server in self.servers))

    async def rows(self, name):
        """The view's rows after it has caught up."""
        offsets = await self._caught_up(name, self.servers)
        records = await self._read(self._planned.plans[name].sink.topic)
        return self._planned.rows(name, records, [offset.metadata or "" for offset in offsets])

    async def write(self, batch_count, batch_size=1):
        for _ in range(batch_count):
            batch, self._unwritten = self._unwritten[:batch_size], self._unwritten[batch_size:]
            for change in batch:
                key, value = self._case.sources[change.source].encode(change)
                self._producer.send(change.source, value, key=key, partition=change.partition, timestamp_ms=change.time_ms)
            await self._producer.flush()
            await asyncio.sleep(BATCH_INTERVAL_S)

    async def disturb(self):
        rng = self._scene.rng_for("faults")
        batch_size = 1 + len(self._unwritten) // (FAULT_COUNT * BATCHES_PER_FAULT + 1)
        for _ in range(rng.choice((1, 2))):
            server = self.add_server()
            for number, view in enumerate(self._planned.plans):
                if number < 2 or rng.random() < 0.8:
                    server.start(view)
        for fault in rng.choices(FAULTS, k=FAULT_COUNT):
            await asyncio.sleep(3)
            await self.write(BATCHES_PER_FAULT // 2, batch_size)
            await asyncio.gather(self.write(BATCHES_PER_FAULT // 2, batch_size), self._inject(fault, rng))
            for server in self.servers:
                server.start_missing()

    async def _inject(self, fault, rng):
        server, is_committing = rng.choice(self.servers), asyncio.Event()

        async def note_commit():
            if LIFE.get().machine == server.name:
                is_committing.set()

        self.before_commit = note_commit
        with suppress(TimeoutError):
            await asyncio.wait_for(is_committing.wait(), 1)
        await asyncio.sleep(rng.uniform(0, rng.choice((0.005, 0.05))))
        server.check()
        self.counts[fault] += 1
        if fault == "kills":
            server.kill(loses_disk=rng.random() < 0.3)
        elif fault == "cuts":
            await server.cut_off(SESSION_S + 3)
        elif fault == "broker restarts":
            await self._scene.node.stop()
            await self._scene.node.start()
        else:
            await server.stop(rng.choice(list(server.tasks)), timeout_s=30 if fault == "stopped views" else 0)
