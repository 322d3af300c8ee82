"""Assembles a node: creates its parts in dependency order, runs them, and closes them in reverse order.

The clock, random numbers, disk and sockets are arguments, so that a test can assemble the same node over simulated ones. A start reserves
the ports (a port in use is reported before any file is touched), locks the log directories, replays the metadata log, opens the logs with
the settings stored in the metadata, and registers the broker. The client ports refuse connections until the broker has caught up.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import Callable, Coroutine, Mapping
from concurrent.futures import Executor, ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, final

from odradek.base.clock import Clock
from odradek.base.errors import StorageFailure
from odradek.base.lazy_imports import PASSWORD_MODULES, load_now
from odradek.broker.access.client_quotas import ClientQuotas
from odradek.broker.background import Background
from odradek.broker.configs.dynamic import DynamicConfiguration, SettingsChange
from odradek.broker.control_tasks import ControlTasks
from odradek.broker.coordinators.parts import CoordinatorParts
from odradek.broker.coordinators.peer_channel import PeerChannels
from odradek.broker.dispatch import Dispatcher
from odradek.broker.foundation import Foundation, lay_foundation
from odradek.broker.frame_paths import frame_paths, metered_paths
from odradek.broker.groups.coordinator import GroupCoordinator
from odradek.broker.handover import finish_deliveries, redirect_clients
from odradek.broker.late_imports import load_late
from odradek.broker.logs.disk_pool import METADATA_THREADS, disk_pool
from odradek.broker.logs.group_commit import GroupCommit
from odradek.broker.logs.opener import ProgressListener
from odradek.broker.logs.replica_moves import ReplicaMoves
from odradek.broker.logs.strays import RecordedDeletions, set_strays_aside
from odradek.broker.logs.threads import LogThreads
from odradek.broker.loopback import client_addresses
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.metrics.overruns import Overruns
from odradek.broker.node import Node
from odradek.broker.node_metrics import NodeMetrics, NodeProbes
from odradek.broker.produce.append_turn import AppendTurn
from odradek.broker.produce.conversions import Conversions, pause
from odradek.broker.produce.inline_validation import InlineValidation
from odradek.broker.quorum.assembly import Resources
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.fencing import Farewell, has_successor
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.quorum.stored_levels import require_supported_levels
from odradek.broker.ready_report import ReadyReport
from odradek.broker.replicas.large_writes import LARGE_WRITE_BYTES, LargeWrites
from odradek.broker.replicas.replication_throttle import rate_of
from odradek.broker.requests.frame_path import FramePath
from odradek.broker.requests.purgatory import Purgatory
from odradek.broker.requests.slices import Slices
from odradek.broker.server import Server
from odradek.broker.share_state.coordinator import ShareCoordinator
from odradek.broker.spare_memory import FrozenGarbage, SpareMemory
from odradek.broker.standby_switch import StandbySwitch, wait_for_standbys
from odradek.broker.tables.keeper_process import KeeperProcess
from odradek.broker.tiering.missing_store import MissingStoreReporter, require_no_tiered_topics
from odradek.broker.tracing.points import TracePoints
from odradek.broker.transactions.coordinator import TransactionCoordinator
from odradek.broker.upkeep import Upkeep
from odradek.broker.worker_pools import WorkerPools, usable_cores
from odradek.config.broker import table as setting
from odradek.config.broker.dynamic import REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND
from odradek.config.broker.listeners import has_secured_listeners, inter_broker_listener_name
from odradek.config.broker.own_listener import own_address
from odradek.config.broker.own_settings import LOG_SCRUB_BYTES_PER_SECOND, OPENED_BATCH_MAX_BYTES, VALIDATE_RECORDS, WORKER_TASK_MIN_US
from odradek.config.broker.precedence import log_directories, metadata_log_directory
from odradek.config.broker.remote_settings import REMOTE_LOG_STORAGE_SYSTEM_ENABLE
from odradek.config.broker.roles import is_broker
from odradek.config.settings import Settings
from odradek.net.dialler import Dialler
from odradek.net.listener import FrameDispatcher
from odradek.net.loop_load import LoopLoad
from odradek.net.network import Network
from odradek.net.peer_client import PeerClient
from odradek.net.readiness import EpollReadiness, Readiness
from odradek.net.scheduler import stopped_clock
from odradek.net.server_network import ServerNetwork, SystemServerNetwork
from odradek.net.turn import Turn
from odradek.net.workers import Workers
from odradek.records.validation import do_not_pause
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.restore_marker import require_finished_restores
from odradek.storage.files.descriptors import DESCRIPTORS_MAX_DEFAULT, open_files_for
from odradek.storage.files.disk_health import DiskHealth
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.guarded_filesystem import GuardedFileSystem
from odradek.storage.files.write_back import WriteBack

if TYPE_CHECKING:
    from odradek.broker.authentication.entrance import Entrance
    from odradek.broker.tiering.tiered_storage import TieredStorage
    from odradek.storage.tiered.store import SegmentStore

log = logging.getLogger(__name__)


@final
class NodeRun:
    """One node from its start to its stop."""

    def __init__(
        self,
        settings: Settings,
        filesystem: FileSystem,
        clock: Clock,
        rng: random.Random,
        *,
        pool: Executor | None = None,
        network: ServerNetwork | None = None,
        metrics: MetricsAddress | None = None,
        health: MetricsAddress | None = None,
        descriptors_max: int = DESCRIPTORS_MAX_DEFAULT,
        on_loaded: Callable[[], None] | None = None,
        before_dispatch: Callable[[FrameDispatcher], FrameDispatcher] | None = None,
        store: SegmentStore | None = None,
        store_pool: Executor | None = None,
        disk_pools: Mapping[str, Executor] | None = None,
        large_write_bytes: int = LARGE_WRITE_BYTES,
        budget_clock: Callable[[], float] | None = None,
        produce_clock: Clock | None = None,
    ) -> None:
        """Create a node. The optional arguments replace parts of its environment.

        `pool` replaces the thread pools for disk I/O, `network` the operating system's sockets, `store` the configured remote store, and
        `store_pool` the threads that call that store. Metrics are served at `metrics` and health probes at `health`, if given.
        `descriptors_max` is the process's file descriptor limit. `disk_pools` replaces `pool` for the writes to some log directories.

        Passing `on_loaded` means that the node owns the process: it returns unused memory to the system, preloads modules once it has many
        clients, and then calls `on_loaded`. `before_dispatch` can wrap the dispatcher of the broker's listeners. Log writes of at least
        `large_write_bytes` can run on a thread. `budget_clock` replaces the seconds that measure the time budget of a turn.
        `produce_clock` replaces `clock` for the timestamps of produced records.
        """
        self._settings = settings
        self._filesystem = filesystem
        self._clock = clock
        self._produce_clock = produce_clock or clock
        self._rng = rng
        self._loop = asyncio.get_running_loop()
        # A given pool is used for everything, so that the caller controls the order of events.
        self._given_pool = pool
        self._pool: Executor = pool or disk_pool()
        self._metadata_pool: Executor = pool or disk_pool(METADATA_THREADS)
        now_s = time.monotonic if pool is None else self._loop.time
        self._disks = [DiskHealth(path, filesystem, now_s, (disk_pools or {}).get(path, pool)) for path in log_directories(settings)]
        self._turn = Turn(self._loop.call_soon, budget_clock or (time.monotonic if pool is None else stopped_clock))
        self._overruns = Overruns(clock)
        # Decoding holds the GIL, so a second thread would only take more time from the event loop.
        self._decoding_pool: Executor = pool or ThreadPoolExecutor(1, thread_name_prefix="odradek-decoding")
        self._purgatory = Purgatory(clock, self._loop.call_later)
        self._publisher = MetadataPublisher()
        self._configuration = DynamicConfiguration(settings, settings[setting.NODE_ID])
        self._log_threads = LogThreads(self._configuration, clock, pool)
        self._store = store
        self._store_pool = store_pool or pool
        network = network or SystemServerNetwork()
        self._network = network
        self._readiness: Readiness = network.readiness(self._loop, self._turn)
        self._load = LoopLoad(self._readiness.busy_s if isinstance(self._readiness, EpollReadiness) else time.thread_time)
        # Real time must not influence a node whose caller controls the order of events.
        cores = usable_cores() if pool is None else 1
        self._is_saturated: Callable[[], bool] = self._load.is_saturated if cores > 1 else lambda: False
        if pool is None:
            self._large_writes = LargeWrites(self._loop, WriteBack().is_under_way, self._is_saturated, bytes_min=large_write_bytes)
        else:
            # With a given pool, the clock does not advance while the event loop blocks.
            self._large_writes = LargeWrites(self._loop, lambda: True, bytes_min=large_write_bytes, patience_s=0)
        self._workers = Workers(self._loop, self._readiness, self._is_saturated, settings[WORKER_TASK_MIN_US], pool)
        self._pools = WorkerPools(self._workers, settings, cores)
        self._configuration.on_change(lambda _: self._pools.configure(self._configuration.current))
        self._load.has_backlog = lambda: self._pools.validation.pending_count > 1
        self._entrance = self._secured_entrance(network)
        entrance = self._entrance
        to_controllers, to_brokers = (network, network) if entrance is None else (entrance.to_controllers, entrance.to_brokers)
        name = f"node-{settings[setting.NODE_ID]}"
        self._peers = PeerClient(to_controllers, name)
        self._brokers = BrokerPeers(PeerClient(to_brokers, name), self._publisher, inter_broker_listener_name(settings))
        self._dialler = Dialler(to_brokers, self._readiness, self._turn, self._pools.replication)
        self._channels: PeerChannels | None = None
        self._group_commit = GroupCommit(self._turn, self._purgatory, self._workers)
        tls_of = None if entrance is None else entrance.tls_of
        self._server = Server(
            settings,
            self._loop,
            self._turn,
            clock,
            network,
            self._readiness,
            tls_of,
            pools_of=self._pools.of_listener,
            descriptors_max=descriptors_max,
        )
        self._metrics = NodeMetrics(metrics, self._workers, self._load.busy_s, self._overruns.families)
        self._probes = NodeProbes(health)
        self._descriptors_max = descriptors_max
        self._on_loaded = on_loaded
        self._before_dispatch = before_dispatch
        self._control = ControlTasks(self._publisher, self._brokers, self._dialler, self._server.has_controller_connection)

    @property
    def waiting_count(self) -> int:
        """The number of requests in the purgatory."""
        return self._purgatory.statistics()["parked"]

    async def run(self, stop: asyncio.Event, ready: Callable[[ReadyReport], None], on_recovery: ProgressListener | None = None) -> None:
        """Start, serve until `stop` is set, and shut down gracefully. `on_recovery` receives the progress of opening the logs.

        Raises:
            StartRefused: the node cannot start.
            BaseExceptionGroup: a component failed fatally; everything that could be closed was closed.
        """
        if self._store is None and self._settings[REMOTE_LOG_STORAGE_SYSTEM_ENABLE]:
            self._store = self._remote_store()
        if self._entrance is not None:
            # Detect invalid authentication settings before anything is modified.
            self._entrance.check()
        ports = self._server.bind()
        try:
            self._workers.open()
            self._metrics.bind()
            self._probes.bind()
            require_finished_restores(self._filesystem, [metadata_log_directory(self._settings), *log_directories(self._settings)])
            require_supported_levels(self._filesystem, metadata_log_directory(self._settings))
            data_disks = [disk for disk in self._disks if disk.path != metadata_log_directory(self._settings)]
            logs = LogDirectories.open(
                GuardedFileSystem(self._filesystem, data_disks) if data_disks else self._filesystem,
                log_directories(self._settings),
                self._clock,
                self._rng,
                node_id=self._settings[setting.NODE_ID],
                metadata_path=metadata_log_directory(self._settings),
                disks=self._disks,
                open_files_max=open_files_for(self._descriptors_max),
            )
            logs.directories.descriptor_shortage.limit = self._descriptors_max
            self._server.on_no_descriptors(lambda error: logs.directories.descriptor_shortage.note(error, self._clock.monotonic_ms()))
            try:
                self._server.listen(for_controllers=True)
                await self._run_with(logs, ports, stop, ready, on_recovery)
            finally:
                # Does nothing after a clean shutdown, which has already closed everything.
                logs.release()
        finally:
            self._server.close()
            if self._channels is not None:
                self._channels.abort()
            self._workers.close()
            self._metrics.close()
            self._probes.close()
            if isinstance(self._readiness, EpollReadiness):
                self._readiness.close()
            self._purgatory.close()
            for pool in (self._pool, self._metadata_pool, self._decoding_pool):
                pool.shutdown(wait=True, cancel_futures=True)
            for disk in self._disks:
                disk.close()

    async def _run_with(
        self,
        logs: LogDirectories,
        ports: Mapping[str, int],
        stop: asyncio.Event,
        ready: Callable[[ReadyReport], None],
        on_recovery: ProgressListener | None,
    ) -> None:
        was_clean = logs.directories.was_clean(metadata_log_directory(self._settings))
        previous_broker_epoch = logs.directories.previous_broker_epoch
        logs.take_into_use()
        # This must come second: a directory whose clean shutdown marker could not be removed must not be written to.
        foundation = self._lay_foundation(logs, ports, was_clean=was_clean, previous_broker_epoch=previous_broker_epoch)
        foundation.node.slices = Slices(self._turn.scheduler.now_s)
        refusal: Exception | None = None
        is_opened = False
        try:
            async with asyncio.TaskGroup() as group:
                tasks = Background(group)
                standby = StandbySwitch(foundation, self._brokers, self._network, self._readiness, self._purgatory, tasks)
                # The other controllers must be able to reach this one before a leader can be elected.
                self._server.open(self._behind_logins(self._dispatcher(foundation.node, {}, tasks)), for_controllers=True)
                await self._probes.open(foundation.node, stop, tasks)
                if self._entrance is not None:
                    foundation.node.credentials = self._entrance.credentials
                    self._entrance.credentials.start(tasks)
                space_watch = tasks.keep(foundation.space.run, name="disk space") if foundation.space.is_enabled else None
                try:
                    standby.configure()
                    is_opened = await self._open_node(foundation, tasks, stop, on_recovery)
                except Exception as error:  # raised outside the group, which would wrap it
                    refusal = error
                if is_opened:
                    # This precedes the partition registry, whose partitions must know their role before they are used.
                    self._publisher.add(standby, reads_delta=False)
                    run = self._run_broker if is_broker(self._settings) else self._run_controller
                    await run(foundation, tasks, stop, ready)
                else:
                    # Leave everything as a crash would. Otherwise unopened logs would be marked as clean, or dropped from the checkpoints.
                    self._server.close()
                    foundation.controller.raft.abandon()
                    self._control.cancel()
                standby.close()
                if space_watch is not None:
                    space_watch.cancel()
                if self._entrance is not None:
                    self._entrance.credentials.stop()
                # The task group would otherwise wait for idle probe connections.
                self._probes.close()
        finally:
            if is_opened:
                await self._close(foundation)
        if refusal is not None:
            raise refusal

    def _lay_foundation(self, logs: LogDirectories, ports: Mapping[str, int], *, was_clean: bool, previous_broker_epoch: int) -> Foundation:
        resources = Resources(
            settings=self._settings,
            filesystem=self._filesystem,
            clock=self._clock,
            rng=self._rng,
            pool=self._pool,
            metadata_pool=self._metadata_pool,
            ports=ports,
            peers=self._peers,
        )
        return lay_foundation(
            resources,
            logs,
            publisher=self._publisher,
            configuration=self._configuration,
            purgatory=self._purgatory,
            was_clean=was_clean,
            previous_broker_epoch=previous_broker_epoch,
        )

    async def _open_node(
        self, foundation: Foundation, tasks: Background, stop: asyncio.Event, on_recovery: ProgressListener | None
    ) -> bool:
        """Replay the metadata and, on a broker, open the logs. Returns False if `stop` was set first."""
        logs = foundation.logs
        if not await self._until(stop, foundation.controller.start()):
            return False
        # Dynamic configs apply from here on, including to the logs.
        self._publisher.add(self._configuration)
        if not is_broker(self._settings):
            return True
        if self._store is None:
            require_no_tiered_topics(self._publisher.image)
        if not foundation.controller.raft.node.is_whole_quorum:
            # Log recovery can take minutes. This node may be elected meanwhile, so its controller must already be running.
            self._control.begin(foundation, tasks)
        logs.producer_id_expiration_ms = self._configuration[setting.PRODUCER_ID_EXPIRATION_MS]
        logs.is_repairable = self._settings[LOG_SCRUB_BYTES_PER_SECOND] > 0
        image = self._publisher.image
        logs.topic_id_of = lambda name: topic.id if (topic := image.topics.by_name.get(name)) is not None else None
        logs.is_wanted = lambda partition: image.topics.partition(partition.topic, partition.partition) is not None
        logs.was_topic_deleted = RecordedDeletions(foundation.controller.raft.log).__contains__
        self._group_commit.drive(logs, foundation.node.partitions)
        if not await self._log_threads.open_all(logs, image, stop, on_recovery):
            return False
        set_strays_aside(logs, self._publisher.image)
        return True

    async def _run_controller(
        self, foundation: Foundation, tasks: Background, stop: asyncio.Event, ready: Callable[[ReadyReport], None]
    ) -> None:
        """Run a controller-only node until `stop` is set."""
        self._control.begin(foundation, tasks)
        await self._metrics.open(foundation.node, self._server, None, tasks, lambda: self._control.balancing)
        self._probes.is_serving = True
        ready(self._report(foundation))
        self._watch_turns()
        await stop.wait()
        self._metrics.close()
        log.info("stopping", extra={"node": self._settings[setting.NODE_ID]})
        await self._leave_quorum(foundation)

    async def _run_broker(
        self, foundation: Foundation, tasks: Background, stop: asyncio.Event, ready: Callable[[ReadyReport], None]
    ) -> None:
        """Register the broker, serve until `stop` is set, and perform a controlled shutdown."""
        node = foundation.node
        self._publisher.add(node.partitions)
        self._publisher.add(self._brokers, reads_delta=False)
        if self._store is not None:
            node.tiered = self._tiered_storage(self._store, foundation, tasks)
        upkeep = Upkeep(
            foundation, self._brokers, self._dialler, tasks, self._large_writes, self._group_commit, cleaner_pool=self._given_pool
        )
        await upkeep.restore_findings()
        upkeep.begin()
        self._control.begin(foundation, tasks)
        # The port opens just before the broker is unfenced: other nodes and clients connect as soon as they see that in the metadata.
        if not await self._until(stop, self._register(foundation)):
            await self._leave_quorum(foundation)
            await upkeep.close()
            return
        if self._store is None:
            self._publisher.add(MissingStoreReporter())
        upkeep.staleness.listeners += (self._server.suspend, self._probes.on_stale_metadata)
        upkeep.begin_registered()
        self._serve(node, tasks, upkeep)
        await self._metrics.open(node, self._server, upkeep, tasks, lambda: self._control.balancing)
        report = self._report(foundation)
        login = dict if self._entrance is None else self._entrance.own_client_settings
        address = own_address(self._settings, foundation.ports)
        tables = KeeperProcess(self._settings, node.node_id, address, tasks, login, partial(wait_for_standbys, node), node.cluster_id)
        node.tables = tables
        self._publisher.add(tables)
        self._metrics.add_source(tables.families)
        self._probes.is_serving = True
        ready(report)
        self._watch_turns()
        of_process = []
        if self._on_loaded is not None:
            late = partial(load_late, self._server.when_clients, lambda: self._turn.turns_count, self._on_loaded)
            spare = SpareMemory(self._server, opened_count=len(node.partitions))
            of_process = [tasks.keep(late, name="handlers"), tasks.keep(spare.run, name="spare memory")]
            of_process.append(tasks.keep(FrozenGarbage().run, name="spare memory"))
        await stop.wait()
        if node.tiered is not None:
            node.tiered.close()
        await self._leave(foundation)
        tables.close()
        if node.schemas is not None:
            node.schemas.lookups.close()
        for task in of_process:
            task.cancel()
        await upkeep.close()

    async def _register(self, foundation: Foundation) -> None:
        """Register the broker once the recovered records are durable, so that no client finds a high watermark that has moved back."""
        await self._group_commit.start()
        await foundation.lifecycle.start(partial(self._server.listen, for_controllers=False))

    def _watch_turns(self) -> None:
        """Report overruns from the next turn on. Those of the start delay no client."""
        self._loop.call_soon(setattr, self._turn.scheduler, "on_overrun", self._overruns.record)

    async def _close(self, foundation: Foundation) -> None:
        """Close all logs. The metadata log is closed first, because the clean shutdown marker, which is written last, covers it too."""
        # Clients are still connected if the node is stopping because of a failure.
        self._server.close()
        self._group_commit.stop()
        logs = foundation.logs
        directory = metadata_log_directory(self._settings)
        try:
            foundation.controller.raft.close()
        except (OSError, StorageFailure) as error:
            log.error("metadata log could not be closed", extra={"directory": directory, "reason": str(error)})
            logs.directories.leave_unclean(directory)
        if not is_broker(self._settings):
            # Logs from an earlier run as a broker were not opened, so their checkpoints and markers stay unchanged.
            return
        await self._log_threads.close_all(logs, broker_epoch=foundation.lifecycle.epoch)

    async def _until(self, stop: asyncio.Event, work: Coroutine[None, None, object]) -> bool:
        """Run `work`, which may wait a long time for other nodes. Returns False if `stop` was set first."""
        working, stopping = asyncio.ensure_future(work), asyncio.ensure_future(stop.wait())
        try:
            await asyncio.wait([working, stopping], return_when=asyncio.FIRST_COMPLETED)
            if working.done():
                working.result()
            return working.done()
        finally:
            working.cancel()
            stopping.cancel()

    def _serve(self, node: Node, tasks: Background, upkeep: Upkeep) -> None:
        appends = AppendTurn(self._turn, self._purgatory, self._clock, self._large_writes)
        node.logs.on_shortage = appends.refuse_until_end
        channels = self._channels = PeerChannels(self._brokers, self._dialler, self._turn, self._loop, tasks, f"node-{node.node_id}")
        self._publisher.add(channels, reads_delta=False)
        parts = CoordinatorParts(
            clock=self._clock,
            rng=self._rng,
            settings=self._settings,
            configuration=self._configuration,
            metadata=self._publisher,
            partitions=node.partitions,
            purgatory=self._purgatory,
            pool=self._pool,
            appends=appends,
            tasks=tasks,
            loop=self._loop,
            channels=channels,
        )
        node.moves = ReplicaMoves(
            node.logs,
            node.partitions,
            self._pool,
            tasks,
            lambda: rate_of(self._publisher.image, node.node_id, REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND),
        )
        node.groups = GroupCoordinator(parts)
        node.transactions = TransactionCoordinator(parts, node.producer_ids, node.groups.runner_at)
        node.share_coordinator = ShareCoordinator(parts)
        node.brokers = self._brokers
        self._publisher.add(node.auto_topics)
        self._publisher.add(node.share_coordinator)
        self._publisher.add(node.groups)
        self._publisher.add(node.transactions)
        # A caller that supplies the pool also controls time, so conversions must not sleep.
        pausing = pause if self._given_pool is None else do_not_pause
        inline = InlineValidation(self._pools.validation, trusts_producers=not self._settings[VALIDATE_RECORDS])
        conversions = Conversions(inline, self._pools.conversion, pausing, self._settings[OPENED_BATCH_MAX_BYTES])
        paths = frame_paths(node, parts, conversions, self._produce_clock)
        dispatching = self._dispatcher(node, paths, tasks)
        points = node.trace_points = TracePoints(
            paths, dispatching.use_paths, node.produce_path, self._turn, self._purgatory, self._server.waiting_requests, self._loop
        )

        def on_quotas(is_any_set: bool) -> None:
            metered = metered_paths(paths, quotas, dispatching.serve_by_handler, self._loop.call_later) if is_any_set else paths
            points.use_paths(metered)

        quotas = ClientQuotas(self._settings, self._clock, node.cluster_connections, on_quotas, self._server.limit_addresses)
        self._publisher.add(quotas)
        dispatcher = self._metrics.timed(dispatching, self._turn, node)
        if self._before_dispatch is not None:
            dispatcher = self._before_dispatch(dispatcher)
        self._server.open(self._behind_logins(dispatcher), for_controllers=False)
        # Apply the dynamic configs stored by earlier runs.
        self._apply(self._configuration.current, node)
        self._configuration.on_change(lambda change: self._on_settings_changed(change, node))

    def _remote_store(self) -> SegmentStore | None:
        # A node without tiered storage never imports this module.
        from odradek.broker.tiering.assembly import remote_store

        return remote_store(self._settings, self._filesystem)

    def _tiered_storage(self, store: SegmentStore, foundation: Foundation, tasks: Background) -> TieredStorage:
        from odradek.broker.tiering.assembly import tiered_storage

        tiered = tiered_storage(
            store,
            self._settings,
            tasks,
            node_id=foundation.node.node_id,
            cluster_id=foundation.node.cluster_id,
            configuration=self._configuration,
            metadata=self._publisher,
            partitions=foundation.node.partitions,
            brokers=self._brokers,
            controller=foundation.link,
            clock=self._clock,
            rng=self._rng,
            pool=self._store_pool,
            was_topic_deleted=foundation.logs.was_topic_deleted,
        )
        self._publisher.add(tiered)
        return tiered

    def _dispatcher(self, node: Node, paths: Mapping[int, FramePath], tasks: Background) -> Dispatcher:
        return Dispatcher(node, paths, tasks, frozenset(self._settings[setting.CONTROLLER_LISTENER_NAMES]), self._decoding_pool)

    def _secured_entrance(self, network: Network) -> Entrance | None:
        if not has_secured_listeners(self._settings):
            return None
        # A node with only plaintext listeners never imports this module.
        from odradek.broker.authentication.entrance import Entrance

        # Authentication must not need to open files, because clients may hold all file descriptors by then.
        load_now(*PASSWORD_MODULES)
        entrance = Entrance(
            lambda: self._configuration.current, lambda: self._publisher.image, self._clock, self._loop, network, self._readiness
        )
        self._configuration.before_change(entrance.check_change)
        return entrance

    def _behind_logins(self, dispatcher: FrameDispatcher) -> FrameDispatcher:
        return dispatcher if self._entrance is None else self._entrance.before(dispatcher)

    async def _leave(self, foundation: Foundation) -> None:
        """Hand over the leaderships, stop serving, and stop the controller. A broker without a successor stops serving first."""
        node = foundation.node
        self._metrics.close()
        log.info("stopping", extra={"node": node.node_id})
        self._server.watch_activity()
        keeps_serving = has_successor(self._publisher.image, node.node_id)
        if not keeps_serving:
            await self._stop_serving(node)
        elif node.share_partitions is not None:
            await finish_deliveries(node.share_partitions)
        self._publisher.add(Farewell(node.node_id, self._server.fall_silent))
        # Controlled shutdown cannot complete without a majority of the controllers.
        await self._until(foundation.controller.raft.without_majority, foundation.lifecycle.leave())
        if keeps_serving:
            own = self._publisher.image.cluster.brokers.get(node.node_id)
            if own is not None and (own.is_fenced or own.in_controlled_shutdown) and has_successor(self._publisher.image, node.node_id):
                await redirect_clients(self._server.requests_count)
                # The clients that have moved need no time to close their connections.
                self._server.watch_activity()
            await self._stop_serving(node)
        await self._server.say_goodbye()
        await self._leave_quorum(foundation)

    async def _stop_serving(self, node: Node) -> None:
        node.groups.close()
        node.transactions.close()
        node.share_coordinator.close()
        if self._channels is not None:
            self._channels.close()
        await self._server.drain()

    async def _leave_quorum(self, foundation: Foundation) -> None:
        """Stop the controller, then close its listeners. They stay open until then because commits may depend on them."""
        await foundation.controller.stop()
        await self._server.say_goodbye(for_controllers=True)
        self._server.close()
        self._control.cancel()
        await self._control.write_last_lines()

    def _on_settings_changed(self, change: SettingsChange, node: Node) -> None:
        self._apply(change.after, node)
        node.partitions.configure_all(change.image)

    def _apply(self, settings: Settings, node: Node) -> None:
        """Push dynamic settings to the components that cache them."""
        self._server.configure(settings)
        node.logs.producer_id_expiration_ms = settings[setting.PRODUCER_ID_EXPIRATION_MS]

    def _report(self, foundation: Foundation) -> ReadyReport:
        return ReadyReport(
            node_id=self._settings[setting.NODE_ID],
            cluster_id=foundation.logs.cluster_id,
            client_addresses=client_addresses(self._settings, foundation.ports),
            log_directories=tuple(directory.path for directory in foundation.logs.directories),
            metadata=self._publisher,
            metrics_address=self._metrics.url,
        )
