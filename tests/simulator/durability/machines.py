"""The machines of a durability run, and what an operator or bad luck can do to one of them."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping, Sequence
from contextlib import suppress

from odradek.base.errors import StartRefused
from odradek.base.identifiers import Uuid, random_uuid
from odradek.broker.formatting import FormatRequest, InitialQuorum, format_directories
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey, VoterSet
from odradek.storage.directories.meta_properties import read_meta_properties
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.replica_checks import METADATA_DISK_REPLACED
from tests.simulator.durability.plan import DurabilityPlan
from tests.simulator.fault_schedule import FailInDirectory
from tests.simulator.machine.cluster import CLUSTER_ID
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.node import CLIENT_PORT, CONTROLLER_PORT, LOG_DIRECTORY, SECOND_LOG_DIRECTORY, NodeFailed, SimulatedNode
from tests.simulator.machine.remote_store import MachineBucket
from tests.simulator.machine.world import World

# A supervisor kills a node whose controlled shutdown takes longer, as it does without a controller.
STOP_S_MAX = 3
SETTINGS: Mapping[str, str] = {
    "controller.quorum.auto.join.enable": "true",
    "broker.session.timeout.ms": "2000",
    "broker.heartbeat.interval.ms": "600",
    "replica.lag.time.max.ms": "3000",
    "replica.fetch.wait.max.ms": "1000",
    "replica.fetch.backoff.ms": "300",
    # No-op records would be most of what an idle cluster costs.
    "metadata.max.idle.interval.ms": "0",
    "log.initial.task.delay.ms": "100",
    "log.retention.check.interval.ms": "250",
    "log.cleaner.backoff.ms": "250",
    "log.cleaner.dedupe.buffer.size": "4194304",
    "log.segment.delete.delay.ms": "100",
}
REMOTE_STORE_SETTINGS: Mapping[str, str] = {
    "remote.log.storage.system.enable": "true",
    # The node never opens this URL, because the simulator passes it the store.
    "odradek.remote.store.url": "file:///archive",
    "remote.log.manager.task.interval.ms": "500",
    "remote.log.manager.task.retry.backoff.max.ms": "2000",
    "rlmm.config.remote.log.metadata.topic.num.partitions": "1",
}
# How one node's properties file can differ from the others. None removes a setting.
DIFFERENCES: tuple[Mapping[str, str | None], ...] = (
    {"log.cleaner.threads": "2", "log.index.interval.bytes": "1"},
    {"replica.fetch.max.bytes": "1", "num.replica.fetchers": "2"},
    # The topics override these defaults.
    {"log.retention.ms": "1", "min.insync.replicas": "1"},
)
REMOTE_STORE_DIFFERENCES: tuple[Mapping[str, str | None], ...] = (
    dict.fromkeys(REMOTE_STORE_SETTINGS),
    {"remote.log.storage.system.enable": "false"},
    {"rlmm.config.remote.log.metadata.topic.num.partitions": "3"},
)


class Machine:
    """A node with the state of its disks and its properties file."""

    def __init__(self, world: World, node_id: int, node: SimulatedNode, *, is_broker: bool, is_voter: bool) -> None:
        self.node_id = node_id
        self.node = node
        self.is_broker = is_broker
        self.is_voter = is_voter
        # The path and the id of the log directory whose disk is broken.
        self.failed_directory: tuple[str, Uuid] | None = None
        self.has_different_settings = False
        self._world = world
        self._rng = world.rng_for(f"{node.name}/machine")
        self._correct_settings = node.given_settings
        self._bucket = node.bucket
        self._starting: asyncio.Task[None] | None = None

    @property
    def is_up(self) -> bool:
        return self.node.is_running

    @property
    def is_ready(self) -> bool:
        """Whether the node has finished starting. A broker has registered and is unfenced by then."""
        return self.is_up and self._starting is not None and self._starting.done()

    def directory_id(self, path: str) -> Uuid:
        mount = self.node.disk.mount()
        meta = read_meta_properties(mount, path)
        mount.end()
        assert meta is not None
        assert meta.directory_id is not None
        return meta.directory_id

    def format(self, voters: VoterSet | None = None) -> None:
        """Format the log directories that are empty. Without `voters`, the node joins a running quorum."""
        quorum = InitialQuorum.NONE if voters is None else InitialQuorum.NAMED
        request = FormatRequest(cluster_id=CLUSTER_ID, quorum=quorum, voters=voters, ignore_formatted=True)
        format_directories(self.node.settings, request, filesystem=self.node.disk.mount(), clock=self.node.clock, rng=self._rng)
        self.node.disk.settle()

    async def start(self, wait_s: float = 0) -> None:
        """Start the process and wait at most `wait_s` for it. A node cannot become ready while the quorum has no majority."""
        self.check_exit()
        if self._starting is not None:
            self._starting.cancel()
        self._starting = asyncio.create_task(self._start(), name=f"start of {self.node.name}")
        await asyncio.wait([self._starting], timeout=max(wait_s, 0.001))

    async def _start(self) -> None:
        # `check_exit` judges a start that fails.
        with suppress(NodeFailed):
            await self.node.start()

    async def stop(self) -> None:
        """Shut the node down gracefully if it is up."""
        if self.is_up:
            with suppress(NodeFailed, TimeoutError):
                async with asyncio.timeout(STOP_S_MAX):
                    await self.node.stop()
            await self.crash(CrashKind.PROCESS)
        self.check_exit()

    async def crash(self, kind: CrashKind) -> None:
        if self.is_up:
            await self.node.crash(kind)
        elif kind is CrashKind.POWER:
            self.node.lose_power(kind)

    def check_exit(self) -> None:
        """A node may exit because its disk has failed, and it may refuse to start with different settings.

        Raises:
            BrokenPromise: it has exited for another reason.
        """
        failure, self.node.failure = self.node.failure, None
        if failure is None or self.failed_directory is not None or (self.has_different_settings and isinstance(failure, StartRefused)):
            return
        raise BrokenPromise("node stays up", f"{self.node.name} exited although its disks work: {failure!r}")

    def fail_disk(self, path: str) -> None:
        """Fail the next write to a log directory and every operation there after it, also across restarts."""
        self.failed_directory = path, self.directory_id(path)
        self.node.disk_fault = FailInDirectory(0, self._rng, path)

    def repair_disk(self) -> None:
        """Bring the failed disk of a stopped node back, without the data that was not flushed."""
        self.check_exit()
        self.failed_directory = self.node.disk_fault = None
        self.node.lose_power(CrashKind.POWER)

    def replace_disks(self, paths: Sequence[str]) -> None:
        """Give a stopped node empty, newly formatted disks for these log directories."""
        self.check_exit()
        if self.failed_directory is not None and self.failed_directory[0] in paths:
            self.failed_directory = self.node.disk_fault = None
        mount = self.node.disk.mount()
        for path in paths:
            mount.remove_tree(path)
        mount.end()
        self._world.trace.note(self.node.name, METADATA_DISK_REPLACED if LOG_DIRECTORY in paths else "data disk is replaced")
        self.format()

    def change_settings(self, difference: Mapping[str, str | None]) -> None:
        """Edit the properties file of a stopped node. An empty `difference` restores it."""
        self.check_exit()
        settings = {name: value for name, value in {**self._correct_settings, **difference}.items() if value is not None}
        self.node.replace_settings(settings)
        self.node.bucket = self._bucket if settings.get("remote.log.storage.system.enable") == "true" else None
        self.has_different_settings = bool(difference)


def formatted_machines(world: World, plan: DurabilityPlan) -> list[Machine]:
    """The brokers, followed by the dedicated controller if there is one. The quorum is dynamic, so a wiped voter can rejoin it."""
    shape = plan.shape
    broker_ids = range(1, shape.brokers_count + 1)
    voter_ids = [shape.brokers_count + 1] if shape.has_dedicated_controller else list(broker_ids)
    common = {**SETTINGS, "controller.quorum.bootstrap.servers": ",".join(f"node-{one}:{CONTROLLER_PORT}" for one in voter_ids)}
    common |= plan.settings
    if plan.has_remote_store:
        common |= REMOTE_STORE_SETTINGS
        common["rlmm.config.remote.log.metadata.topic.replication.factor"] = str(min(3, shape.brokers_count))
    objects: dict[str, bytes] = {}
    machines = []
    for node_id in sorted({*broker_ids, *voter_ids}):
        is_broker, is_voter = node_id in broker_ids, node_id in voter_ids
        settings = common | _role_settings(node_id, is_broker=is_broker, is_voter=is_voter)
        if is_broker and plan.has_two_log_directories:
            settings["log.dirs"] = f"{LOG_DIRECTORY},{SECOND_LOG_DIRECTORY}"
        node = world.node(f"node-{node_id}", settings)
        if plan.has_remote_store:
            node.bucket = MachineBucket(objects, world.rng_for(f"{node.name}/remote store"))
        machines.append(Machine(world, node_id, node, is_broker=is_broker, is_voter=is_voter))
    voters = _voters(voter_ids, world.rng_for("voters"))
    for machine in machines:
        machine.format(voters if machine.is_voter else None)
    return machines


def _role_settings(node_id: int, *, is_broker: bool, is_voter: bool) -> dict[str, str]:
    listener_by_role = {"broker": f"PLAINTEXT://node-{node_id}:{CLIENT_PORT}"} if is_broker else {}
    if is_voter:
        listener_by_role["controller"] = f"CONTROLLER://node-{node_id}:{CONTROLLER_PORT}"
    return {"node.id": str(node_id), "process.roles": ",".join(listener_by_role), "listeners": ",".join(listener_by_role.values())}


def _voters(voter_ids: Sequence[int], rng: random.Random) -> VoterSet:
    return VoterSet.of(
        Voter(key=VoterKey(one, random_uuid(rng)), endpoints=(VoterEndpoint("CONTROLLER", f"node-{one}", CONTROLLER_PORT),))
        for one in voter_ids
    )
