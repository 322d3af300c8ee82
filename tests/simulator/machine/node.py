"""A whole node in a test world: `broker.assembly.NodeRun` over a simulated disk, pool and network, in the loop's virtual time.

    node = SimulatedNode("node-1", surroundings)
    await node.start()
    await node.crash(CrashKind.POWER)
    await node.start()          # finds what the crash has left
    await node.stop()

The disk outlives the node's lives. A crash ends everything at one moment: the disk takes nothing more, what the pool had under way
never happens, every connection breaks. The code of the node is then cancelled and runs to its end without being able to do anything.
A node whose process ends by itself, because its disk failed, is found in `failure`, and its disk is as `kill -9` leaves it.
"""

from __future__ import annotations

import asyncio
import contextvars
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from odradek.base.clock import ManualClock
from odradek.broker.assembly import NodeRun
from odradek.broker.formatting import format_if_empty
from odradek.broker.quorum.metadata_publisher import MetadataSubscriber
from odradek.broker.ready_report import ReadyReport
from odradek.buckets.bucket_store import BucketStore
from odradek.config.broker.precedence import log_directories
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.settings import Settings
from odradek.metadata.image import MetadataImage
from tests.simulator.machine.clock import MachineClock
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.simulator.machine.disk_operations import CHANGES, SYNCS, Fault, MachineCrashed, Operation
from tests.simulator.machine.filesystem import SimulatedFileSystem
from tests.simulator.machine.network import SimulatedNetwork
from tests.simulator.machine.pool import SimulatedPool
from tests.simulator.machine.remote_store import MachineBucket
from tests.simulator.machine.trace import Trace, is_of_the_disk
from tests.simulator.machine.virtual_loop import LIFE, Life, VirtualLoop

CLIENT_PORT = 9092
CONTROLLER_PORT = 9093
LOG_DIRECTORY = "/data"
SECOND_LOG_DIRECTORY = "/more"
# A start reads and writes some hundred times, a stop too; each may have to wait for a slow disk.
START_S_MAX = 120
STOP_S_MAX = 120
DEATH_S_MAX = 60
# From how many bytes on a write to a log is a thread's: every write, those of several batches, none.
LARGE_WRITES_BYTES = (1, 300, 1 << 30)
# As many calls wait for the remote store at a time, apart from those that wait for the disk.
STORE_WORKERS_COUNT = 8

# Everything by the clock comes round often enough for a scenario of a minute.
SETTINGS: Mapping[str, str] = {
    "process.roles": "broker,controller",
    "node.id": "1",
    "controller.listener.names": "CONTROLLER",
    "log.dirs": LOG_DIRECTORY,
    "offsets.topic.replication.factor": "1",
    "auto.create.topics.enable": "false",
    "log.initial.task.delay.ms": "1000",
    "log.retention.check.interval.ms": "3000",
    "log.flush.offset.checkpoint.interval.ms": "5000",
    "log.flush.start.offset.checkpoint.interval.ms": "5000",
    "log.segment.delete.delay.ms": "4000",
    # The scrubber starts later than most scenarios end, and its timer would change the meaning of the kept seeds.
    "odradek.log.scrub.bytes.per.second": "0",
    # So would these timers. Without a reserve, writes also reach the disk's real end. The `lasting-faults` scenario has the defaults.
    "odradek.log.dir.reserve.bytes": "0",
    "odradek.metadata.stale.timeout.ms": "0",
    "odradek.unreachable.timeout.ms": "0",
}


class NodeFailed(Exception):
    """The node ended though nobody asked it to, or did not do what was asked of it in time."""


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What the machines of one simulation share. `rng_for` gives each user its own random numbers, by name."""

    loop: VirtualLoop
    clock: ManualClock
    network: SimulatedNetwork
    trace: Trace
    rng_for: Callable[[str], random.Random]


# Asked before every operation on the node's disk: what becomes of it.
DiskFault = Callable[[Operation, str, int], Fault | None]


class SimulatedNode:
    """A machine that runs a node, through any number of lives."""

    def __init__(self, name: str, surroundings: Surroundings, settings: Mapping[str, str] | None = None) -> None:
        self.name = name
        self.address = (name, CLIENT_PORT)
        self.clock = MachineClock(surroundings.clock)
        self.disk = SimulatedDisk(self.clock.now_ms)
        self.disk_fault: DiskFault | None = None
        self.failure: BaseException | None = None
        self.lives_count = 0
        # The machine's way to a remote store, if there is one.
        self.bucket: MachineBucket | None = None
        # Hears of every change of the metadata that the node learns of, in each of its lives.
        self.metadata_subscriber: MetadataSubscriber | None = None
        self._surroundings = surroundings
        self._given = dict(SETTINGS) | {
            "listeners": f"PLAINTEXT://{name}:{CLIENT_PORT},CONTROLLER://{name}:{CONTROLLER_PORT}",
            "controller.quorum.bootstrap.servers": f"{name}:{CONTROLLER_PORT}",
        }
        self.configure(settings or {})
        self._host = surroundings.network.host(name)
        self._rng = surroundings.rng_for(f"{name}/crash")
        self._life: Life | None = None
        self._mount: SimulatedFileSystem | None = None
        self._pool: SimulatedPool | None = None
        self._disk_pools: dict[str, SimulatedPool] = {}
        self._store_pool: SimulatedPool | None = None
        self._stop: asyncio.Event | None = None
        self._run: NodeRun | None = None
        self._task: asyncio.Task[None] | None = None
        # Done when the node serves, or never will in this life.
        self._is_ready: asyncio.Future[None] | None = None
        self._is_stopping = False
        # Done when the machine dies, whatever its code still waits for.
        self._death: asyncio.Future[None] | None = None

    def configure(self, settings: Mapping[str, str]) -> None:
        """Let `settings` hold, over those that hold now, from the next start on."""
        self._given |= settings
        self._settings = load_broker_settings(self._given)

    def replace_settings(self, settings: Mapping[str, str]) -> None:
        """Use exactly `settings` from the next start on."""
        self._given = {}
        self.configure(settings)

    @property
    def given_settings(self) -> Mapping[str, str]:
        """A copy of the node's properties file."""
        return dict(self._given)

    @property
    def settings(self) -> Settings:
        """What the node reads at its next start."""
        return self._settings

    @property
    def log_directories(self) -> list[str]:
        """Where the node keeps its logs; the first one also has that of the quorum."""
        return log_directories(self._settings)

    @property
    def is_running(self) -> bool:
        """Whether there is a process, be it on its way up or down."""
        return self._task is not None and not self._task.done()

    @property
    def waiting_count(self) -> int:
        """How many requests wait in the node for something to happen."""
        return 0 if self._run is None else self._run.waiting_count

    @property
    def image(self) -> MetadataImage | None:
        """The metadata of the cluster as this node knows them; None before its first start."""
        return None if self._run is None else self._run._publisher.image

    @property
    def is_dying(self) -> bool:
        """Whether its life is over and nobody has completed that with `crash` yet."""
        return self._life is not None and self._life.is_dying and not self._life.is_over

    async def start(self) -> None:
        """Start the node's process and wait until it serves; the first time the disk is formatted.

        Raises:
            NodeFailed: it ended before it was ready, or took too long.
        """
        assert not self.is_running, f"{self.name} runs already"
        around = self._surroundings
        self.lives_count += 1
        self.failure = None
        self._is_stopping = False
        self._life = life = Life(self.name)
        self._stop = asyncio.Event()
        rng = around.rng_for(f"{self.name}/life {self.lives_count}")
        if self.lives_count == 1:
            format_if_empty(self._settings, filesystem=self.disk.mount(), clock=self.clock, rng=rng)
            self.disk.settle()
        self._mount = self.disk.mount(self)
        self._pool = SimulatedPool(around.loop, random.Random(rng.random()))
        self._disk_pools = {
            path: SimulatedPool(around.loop, around.rng_for(f"{self.name}{path} in life {self.lives_count}"))
            for path in self.log_directories[1:]
        }
        if self.bucket is not None:
            store_rng = around.rng_for(f"{self.name}/store in life {self.lives_count}")
            self._store_pool = SimulatedPool(around.loop, store_rng, STORE_WORKERS_COUNT)
            self.bucket.die = self.die
        context = contextvars.copy_context()
        context.run(LIFE.set, life)
        self._is_ready = is_ready = around.loop.create_future()
        self._death = around.loop.create_future()
        around.trace.note(self.name, "starts", {"life": self.lives_count})
        self._task = around.loop.create_task(self._live(life, self._mount, rng, is_ready), context=context, name=self.name)
        await asyncio.wait([self._task, is_ready], timeout=START_S_MAX, return_when=asyncio.FIRST_COMPLETED)
        # A machine can die at the very moment in which it is ready.
        if not is_ready.done() or self.is_dying or not self.is_running:
            raise NodeFailed(f"{self.name} is not ready: {self.failure!r}")
        around.trace.note(self.name, "is ready")

    async def stop(self) -> None:
        """Stop as SIGTERM does, and wait.

        Raises:
            NodeFailed: it failed while stopping, or does not come to an end.
        """
        assert self._stop is not None
        assert self._task is not None
        self._surroundings.trace.note(self.name, "is asked to stop")
        self._is_stopping = True
        self._stop.set()
        assert self._death is not None
        await asyncio.wait([self._task, self._death], timeout=STOP_S_MAX, return_when=asyncio.FIRST_COMPLETED)
        if not self._task.done() or self.failure is not None or self.is_dying:
            raise NodeFailed(f"{self.name} did not stop in good order: {self.failure!r}")
        self._surroundings.trace.note(self.name, "has stopped")

    async def crash(self, kind: CrashKind) -> None:
        """End the process, or the machine under it, at this moment; or complete what `die` has begun."""
        assert self._task is not None
        self.die()
        self._surroundings.trace.note(self.name, "crash", {"kind": kind.value})
        self._task.cancel()
        await asyncio.wait([self._task], timeout=DEATH_S_MAX)
        assert self._task.done(), f"the code of {self.name} does not come to an end after a crash"
        self._bury(kind)

    def lose_power(self, kind: CrashKind) -> None:
        """As `crash`, for a machine whose process has ended by itself already."""
        assert not self.is_running
        self._surroundings.trace.note(self.name, "crash", {"kind": kind.value})
        self.disk.crash(kind, self._rng)

    def slow_down_disk(self, extra_ms: int) -> None:
        """Let everybody who waits for the disk wait so much longer, from now until the process ends."""
        assert self._pool is not None
        self._pool.extra_ms = extra_ms
        self.slow_down_data_disks(extra_ms)

    def slow_down_data_disks(self, extra_ms: int | None) -> None:
        """Delay the writes to every log directory but the first, until the process ends. None stalls them until the next call."""
        for pool in self._disk_pools.values():
            pool.extra_ms = extra_ms or 0
            pool.stall(extra_ms is None)

    def slow_down_store(self, extra_ms: int) -> None:
        """Let everything that begins from now on take so much longer in the remote store, until the process ends."""
        assert self._store_pool is not None
        self._store_pool.extra_ms = extra_ms

    def die(self) -> None:
        """From this moment on the process has no effect on anything; `crash` says what its disk looks like afterwards."""
        assert self._life is not None
        assert self._mount is not None
        assert self._pool is not None
        if not self._life.is_dying:
            self._life.is_dying = True
            if self._death is not None and not self._death.done():
                self._death.set_result(None)
            self._mount.end()
            for pool in (self._pool, *self._disk_pools.values()):
                pool.crash()
            if self._store_pool is not None:
                self._store_pool.crash()
            self._host.crash()
            has_peers = bool(self._given.get("controller.quorum.voters"))
            if has_peers and self._is_ready is not None and not self._is_ready.done():
                # Its code may wait for another machine, which will never respond to this one; without peers it ends by itself.
                self._is_ready.set_result(None)

    def before(self, operation: Operation, path: str, size: int) -> Fault | None:
        """As `disk_operations.Faults`: note what the disk is asked to do, and let `disk_fault` decide what becomes of it."""
        fault = self.disk_fault(operation, path, size) if self.disk_fault is not None else None
        if fault is not None:
            self._surroundings.trace.note(self.name, f"disk {operation.value} {path} {size} fails", {"error": repr(fault.error)})
            if isinstance(fault.error, MachineCrashed):
                self.die()
        elif operation in CHANGES or operation in SYNCS:
            self._surroundings.trace.note(self.name, f"disk {operation.value} {path}", {"size": size} if size else None)
        return fault

    async def _live(self, life: Life, mount: SimulatedFileSystem, rng: random.Random, is_ready: asyncio.Future[None]) -> None:
        assert self._stop is not None

        def on_ready(report: ReadyReport) -> None:
            if not is_ready.done():
                is_ready.set_result(None)

        rng_of_writes = self._surroundings.rng_for(f"{self.name}/writes in life {self.lives_count}")
        store = None if self.bucket is None else BucketStore(self.bucket, pause=lambda _: None)
        self._run = NodeRun(
            self._settings,
            mount,
            self.clock,
            rng,
            pool=self._pool,
            network=self._host,
            store=store,
            store_pool=self._store_pool,
            disk_pools=self._disk_pools,
            large_write_bytes=rng_of_writes.choice(LARGE_WRITES_BYTES),
        )
        if self.metadata_subscriber is not None:
            self._run._publisher.add(self.metadata_subscriber)
        try:
            await self._run.run(self._stop, on_ready)
        except BaseException as failure:
            if not life.is_dying:
                self._fail(failure)
        else:
            assert self._is_stopping, f"{self.name} stopped by itself"
            self._host.crash()
            self._surroundings.loop.end_life(life)

    def _fail(self, failure: BaseException) -> None:
        """The process ends with an error of its own: for its disk that is a kill."""
        self.failure = failure
        self._surroundings.trace.note(self.name, "process ended by itself", {"error": repr(failure)})
        self.die()
        self._bury(CrashKind.PROCESS)

    def _bury(self, kind: CrashKind) -> None:
        assert self._life is not None
        # A process that is dying may have connected once more, and nobody would ever read from that connection.
        self._host.crash()
        self._surroundings.loop.end_life(self._life)
        self.disk.crash(kind, self._rng)


def on_unhandled(report: Callable[[str], None]) -> Callable[[asyncio.AbstractEventLoop, dict[str, object]], None]:
    """A loop's exception handler that reports what no code has caught, unless it comes from a machine that is dying."""

    def handle(loop: asyncio.AbstractEventLoop, context: dict[str, object]) -> None:
        error = context.get("exception")
        life = context.get("life")
        is_of_the_dying = isinstance(life, Life) and life.is_dying
        is_expected = isinstance(error, MachineCrashed | GeneratorExit | asyncio.CancelledError) or is_of_the_disk(error)
        # A task that was cancelled as its process exited never gets to finish.
        has_exited = not getattr(context.get("task"), "can_end", True)
        if not is_of_the_dying and not is_expected and not has_exited:
            report(f"{context.get('message')}: {error or context.get('task')!r}")

    return handle
