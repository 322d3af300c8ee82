"""One running copy of an application: its state directory and its workers.

    async with app.start() as instance:
        await instance.wait_until_running()

Start more instances, on this machine or on others, to share the tasks among them.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import dataclass
from operator import attrgetter
from pathlib import Path
from types import TracebackType
from typing import Any, Final, Self, TypeVar, final

from odradek.base.errors import Misuse
from odradek.client import Admin
from odradek.services.core.progress import PartPositions
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.assignment.user_data import PartitionsByHost
from odradek.streams.runtime.clients import Clients, Environment
from odradek.streams.runtime.group.membership import TaskAssignment
from odradek.streams.runtime.state.state_directory import StateDirectory
from odradek.streams.runtime.state.task_state import database_kind
from odradek.streams.runtime.status import State, WorkerStatus, combined_state
from odradek.streams.runtime.worker import Worker
from odradek.streams.runtime.worker_process import WorkerProcess
from odradek.streams.runtime.worker_supervisor import WorkerSupervisor
from odradek.streams.runtime.worker_thread import WorkerThread
from odradek.streams.settings import NUM_STREAM_THREADS, STATE_MAX_AGE_MS, StreamsSettings
from odradek.streams.topology.copartitioning import store_source
from odradek.streams.topology.key_partitioners import KEY_PARTITIONERS, KeyPartitioner
from odradek.streams.topology.topology import SubTopology, Topology

log = logging.getLogger("odradek.streams")

T = TypeVar("T")

CLOSE_TIMEOUT_S: Final = 30.0


@dataclass(frozen=True, slots=True)
class PartitionHosts:
    """The `application.server` of the instance that runs a store's partition, if it has one, and those of its standbys."""

    active: HostInfo | None
    standbys: tuple[HostInfo, ...] = ()


@dataclass(frozen=True, slots=True)
class _StoreInputs:
    """What the tasks of a store read. `partitioner` is None for a function of the program, which cannot be pickled."""

    topics: tuple[str, ...]
    patterns: tuple[re.Pattern[str], ...]
    partitioner: str | None

    def has(self, topic: str) -> bool:
        return topic in self.topics or any(pattern.fullmatch(topic) for pattern in self.patterns)


def _worker_inputs(worker: Worker, store: str) -> _StoreInputs:
    return _inputs_of(worker.topology, worker.topology.deployed_names.get(store, store))


def _inputs_of(topology: Topology, store: str) -> _StoreInputs:
    part = next(part for part in topology.sub_topologies() if store in part.stores)
    partitioner = store_source(topology, store).partitioner
    name = next((name for name, known in KEY_PARTITIONERS.items() if known is partitioner), None)
    return _StoreInputs(part.source_topics, part.source_patterns, name)


@final
class Instance:
    """`state_listeners` are called with the new state. If one worker fails, the others commit and stop."""

    def __init__(self, topology: Topology, settings: StreamsSettings, environment: Environment | None = None) -> None:
        """Raises SettingError."""
        if not topology.nodes:
            raise Misuse(f"the application {settings.application_id} has no sources; call stream() or table() before running it")
        database_kind(settings)
        self.topology = topology
        self.settings = settings
        self.state = State.CREATED
        self.state_listeners: list[Callable[[State], object]] = []
        self.state_changes = 0
        # These run for as long as the workers do, as the query server does. Add them before `start`.
        self.services: list[Callable[[Instance], AbstractAsyncContextManager[object]]] = []
        self._environment = environment or Environment()
        self._parts_by_store = {store: part for part in topology.sub_topologies() if not part.is_global for store in part.stores}
        self._directory: StateDirectory | None = None
        self._workers: list[WorkerSupervisor | WorkerProcess | WorkerThread] = []
        self._running: asyncio.Task[None] | None = None
        self._state_changed = asyncio.Event()

    def fork_workers(self) -> None:
        """Give each worker its own process. Call this before `start`, while the program has no event loop and no other thread."""
        directory = self._open_directory()
        processes: list[WorkerProcess] = []
        for supervisor in self._supervisors(directory):
            processes.append(WorkerProcess(supervisor, processes, directory.release))
        self._workers += processes

    def _open_directory(self) -> StateDirectory:
        if self._directory is not None:
            raise Misuse("an instance can be started only once; create a new one")
        self._directory = StateDirectory(self.settings, self._environment.new_rng())
        if self.settings[STATE_MAX_AGE_MS] >= 0:
            self._directory.remove_unused(self._environment.now_ms() - self.settings[STATE_MAX_AGE_MS])
        return self._directory

    def _supervisors(self, directory: StateDirectory) -> list[WorkerSupervisor]:
        numbers = range(1, self.settings[NUM_STREAM_THREADS] + 1)
        clients = (Clients(self.settings, self._environment, directory.process_id, number) for number in numbers)
        return [WorkerSupervisor(self.topology, one, directory) for one in clients]

    async def start(self) -> Self:
        """Start the workers and return immediately, as `async with` does. Without `fork_workers`, they share this event loop."""
        if self._running is not None or not self._workers:
            supervisors, is_isolated = self._supervisors(self._open_directory()), self._environment.isolates_workers
            self._workers += [WorkerThread(one) if is_isolated else one for one in supervisors]
            if len(self._workers) > 1 and not is_isolated:
                log.info("the workers share one event loop; Streams.run() gives each its own process")
        for worker in self._workers:
            worker.on_state = self._update_state
        self._running = asyncio.create_task(self._run(), name=f"streams {self.settings.application_id}")
        await asyncio.sleep(0)
        return self

    async def _run(self) -> None:
        assert self._directory is not None
        log.info("starting", extra={"application": self.settings.application_id, "state_directory": str(self._directory.path)})
        tasks = [asyncio.create_task(worker.run()) for worker in self._workers]
        has_failed = False
        try:
            # A task that is cancelled before its first step would not clean up its worker.
            await asyncio.sleep(0)
            async with AsyncExitStack() as stack:
                for service in self.services:
                    await stack.enter_async_context(service(self))
                done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                self.stop()
                await asyncio.wait(tasks)
            for task in sorted(tasks, key=lambda one: one not in done):
                task.result()
        except Exception:
            has_failed = True
            raise
        finally:
            for task in tasks:
                task.cancel()
            outcomes = await asyncio.gather(*tasks, return_exceptions=True)
            self._directory.release()
            self._set_state(State.ERROR if has_failed or any(isinstance(one, Exception) for one in outcomes) else State.NOT_RUNNING)

    def _update_state(self) -> None:
        """The final states wait until the state directory is released."""
        state = combined_state([worker.state for worker in self._workers])
        self._set_state({State.ERROR: State.PENDING_ERROR, State.NOT_RUNNING: State.PENDING_SHUTDOWN}.get(state, state))

    def _set_state(self, state: State) -> None:
        if state is not self.state:
            self.state = state
            self.state_changes += 1
            log.info("the application is %s", state.value, extra={"application": self.settings.application_id})
            self._state_changed.set()
            for listener in self.state_listeners:
                try:
                    listener(state)
                except Exception:
                    log.exception("a state listener failed")

    async def wait_until_running(self) -> None:
        """Wait until the instance has its assignment and has restored its tasks. If it ends first, raise its error or Misuse."""
        self._task()
        while self.state is not State.RUNNING:
            if self.state in (State.ERROR, State.NOT_RUNNING):
                await self.wait()
                raise Misuse("the instance was closed")
            self._state_changed.clear()
            await self._state_changed.wait()

    async def wait(self) -> None:
        """Wait until the instance has ended, and raise the error that ended it. Cancelling this does not stop the instance."""
        await asyncio.wait([running := self._task()])
        if not running.cancelled():
            running.result()

    def _task(self) -> asyncio.Task[None]:
        if self._running is None:
            raise Misuse("the instance was not started: use `async with app.start() as instance`")
        return self._running

    def stop(self) -> None:
        """Start a graceful shutdown: the workers commit, close their tasks and leave the group."""
        for worker in self._workers:
            worker.stop()

    async def close(self, *, timeout_s: float = CLOSE_TIMEOUT_S) -> None:
        """Shut down gracefully, and raise the error of a worker that has failed. After `timeout_s`, close without a commit."""
        if self._running is None:
            return
        self.stop()
        try:
            await asyncio.wait([self._running], timeout=timeout_s)
        finally:
            if not self._running.done():
                log.warning("the shutdown was cut short; the records since the last commit will be processed again")
                self._running.cancel()
        await self.wait()

    async def __aenter__(self) -> Self:
        return await self.start()

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self.close()

    # For queries and metrics

    async def call(self, function: Callable[..., T], *arguments: Any) -> list[T]:
        """Run `function(worker, *arguments)` in each worker, between two of its batches, and return the results.

        With worker processes, the function must be defined at the top level of a module, and the arguments and results are pickled.
        """
        self._task()
        return list(await asyncio.gather(*(worker.call(function, *arguments) for worker in self._workers)))

    def loop_workers(self, *, include_computing: bool = False) -> list[Worker]:
        """The workers of a running instance that share its event loop. Code on that loop may use them until its next `await`.

        A worker is omitted while its `TaskThread` is running. With `include_computing`, the caller must not read or write a store.
        """
        if self.state is not State.RUNNING:
            return []
        return [supervisor.worker for supervisor in self._loop_supervisors() if include_computing or supervisor.is_readable]

    def _loop_supervisors(self) -> list[WorkerSupervisor]:
        return [worker for worker in self._workers if isinstance(worker, WorkerSupervisor)]

    @property
    def has_long_call(self) -> bool:
        """Whether `call` may have to wait for a `TaskThread`."""
        return any(supervisor.has_long_call for supervisor in self._loop_supervisors())

    async def until_readable(self) -> None:
        """Wait until no `TaskThread` is running, which normally takes at most one time slice."""
        while computing := [supervisor for supervisor in self._loop_supervisors() if not supervisor.is_readable]:
            await computing[0].until_readable()

    async def status(self) -> list[WorkerStatus]:
        """The state, counters and tasks of each worker."""
        return await self.call(Worker.status)

    async def positions(self) -> PartPositions:
        """The next offsets of the tasks that should be making progress, for `ServiceHealth`."""
        return {name: offsets for tasks in await self.call(Worker.positions) for name, offsets in tasks.items()}

    @property
    def state_path(self) -> Path:
        """The directory with the files of this instance's tasks."""
        self._task()
        assert self._directory is not None
        return self._directory.path

    def admin(self) -> Admin:
        """A new admin client with the application's settings."""
        self._task()
        assert self._directory is not None
        return Clients(self.settings, self._environment, self._directory.process_id, 0).admin()

    async def partition_count(self, store: str) -> int:
        """The number of partitions of a store, whichever instances have them. This queries the cluster, and raises ClientError."""
        self._task()
        inputs = await self._store_inputs(store)
        async with self.admin() as admin:
            topics = (await admin.describe_topics(None if inputs.patterns else inputs.topics)).topics
        return max((len(topic.partitions) for name, topic in topics.items() if inputs.has(name)), default=0)

    async def key_partitioner(self, store: str) -> KeyPartitioner:
        """The function that selects the partition of a store's key."""
        self._task()
        name = (await self._store_inputs(store)).partitioner
        return store_source(self.topology, store).partitioner if name is None else KEY_PARTITIONERS[name]

    async def _store_inputs(self, store: str) -> _StoreInputs:
        """A worker can run another topology than the program's: with deployed names, an adopted partitioner or realigned inputs."""
        self._part_with(store)
        if not (self._environment.compares_program or self._environment.places_input):
            return _inputs_of(self.topology, store)
        inputs: _StoreInputs = await self._workers[0].call(_worker_inputs, store)
        return inputs

    def _part_with(self, store: str) -> SubTopology:
        if (part := self._parts_by_store.get(store)) is None:
            raise Misuse(f"the topology has no partitioned store {store!r}")
        return part

    async def hosts(self, store: str) -> dict[int, PartitionHosts]:
        """Where each partition of a store is, as of the latest rebalance. This is complete if every instance has an endpoint."""
        self._task()
        inputs = await self._store_inputs(store)
        assignment: TaskAssignment = await self._workers[0].call(attrgetter("assignment"))

        def of_store(by_host: PartitionsByHost) -> Mapping[HostInfo, set[int]]:
            return {host: {one.partition for one in partitions if inputs.has(one.topic)} for host, partitions in sorted(by_host.items())}

        active, standby = of_store(assignment.active_by_host), of_store(assignment.standby_by_host)
        return {
            index: PartitionHosts(
                next((host for host, found in active.items() if index in found), None),
                tuple(host for host, found in standby.items() if index in found),
            )
            for index in sorted(set[int]().union(*active.values(), *standby.values()))
        }
