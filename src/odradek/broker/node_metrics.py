"""A node's HTTP endpoints: metrics and health probes. Both ports are bound at startup.

Metrics are served while the node runs, and stop first at shutdown. Probes are also served during recovery and shutdown. A node without
these addresses does not import the endpoint or its sources.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from typing import TYPE_CHECKING, final

from odradek.broker.background import Background
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.node import Node
from odradek.broker.server import Server
from odradek.broker.upkeep import Upkeep
from odradek.config.broker.roles import is_broker
from odradek.net.listener import FrameDispatcher
from odradek.net.turn import Turn
from odradek.net.workers import Workers

if TYPE_CHECKING:
    from odradek.base.prometheus import Family
    from odradek.broker.metrics.endpoint import MetricsEndpoint
    from odradek.broker.quorum.balancing_driver import BalancingDriver


@final
class NodeMetrics:
    """Does nothing if `address` is None."""

    def __init__(
        self, address: MetricsAddress | None, workers: Workers, busy_s: Callable[[], float], overruns: Callable[[], Iterable[Family]]
    ) -> None:
        self._workers = workers
        self._overruns = overruns
        self._busy_s = busy_s
        self._address = address
        self._endpoint: MetricsEndpoint | None = None
        self._sources: list[Callable[[], AsyncIterator[Family]]] = []

    @property
    def url(self) -> str | None:
        return None if self._endpoint is None else self._endpoint.url

    def bind(self) -> None:
        """Raises StartRefused when the address cannot be bound."""
        if self._address is not None:
            from odradek.broker.metrics.endpoint import MetricsEndpoint

            self._endpoint = MetricsEndpoint(self._address)

    def timed(self, dispatcher: FrameDispatcher, turn: Turn, node: Node) -> FrameDispatcher:
        """Wrap `dispatcher` so that its requests and errors are counted."""
        if self._endpoint is None:
            return dispatcher
        from odradek.base.prometheus import at_hand
        from odradek.broker.metrics.request_errors import RequestErrors
        from odradek.broker.metrics.request_times import RequestTimes

        errors = RequestErrors()
        times = RequestTimes(dispatcher, turn, errors.count)
        self._sources.append(at_hand(lambda: errors.families({partition.topic for partition in node.partitions})))
        self._sources.append(at_hand(times.families))
        return times

    async def open(
        self, node: Node, server: Server, upkeep: Upkeep | None, tasks: Background, balancing: Callable[[], BalancingDriver | None]
    ) -> None:
        """Register the metrics sources and start serving. `upkeep` is None on a controller-only node."""
        if self._endpoint is None:
            return
        from odradek.base.prometheus import at_hand
        from odradek.broker.metrics.disks import space_families
        from odradek.broker.metrics.process import ProcessMetrics
        from odradek.broker.metrics.quorum import QuorumMetrics
        from odradek.broker.metrics.quorum_traffic import QuorumTraffic
        from odradek.broker.metrics.self_balancing import self_balancing_families
        from odradek.broker.metrics.workers import worker_families

        quorum = QuorumMetrics(node.quorum, node.metadata, node.node_id, node.clock)
        node.metadata.add(quorum)
        self._sources += (
            quorum.families,
            at_hand(self._overruns),
            at_hand(lambda: space_families(node.logs.directories)),
            at_hand(lambda: worker_families(self._workers.pools)),
            at_hand(QuorumTraffic(node.quorum, node.clock).families),
            at_hand(ProcessMetrics(server.connections_by_listener, node.logs.directories, self._busy_s).families),
        )
        if upkeep is not None:
            self._sources.append(at_hand(lambda: _fault_families(node, upkeep)))
        if node.credentials is not None:
            self._sources.append(at_hand(node.credentials.families))
        self._sources.append(at_hand(lambda: self_balancing_families(balancing())))
        if upkeep is not None:
            self._add_broker_sources(node, upkeep)
        await self._endpoint.open(tasks, self._sources)

    def add_source(self, source: Callable[[], AsyncIterator[Family]]) -> None:
        self._sources.append(source)

    def _add_broker_sources(self, node: Node, upkeep: Upkeep) -> None:
        from odradek.base.prometheus import at_hand
        from odradek.broker.metrics.cleaner import CleanerMetrics
        from odradek.broker.metrics.flush_times import FlushTimes
        from odradek.broker.metrics.high_watermarks import RemoteHighWatermarks
        from odradek.broker.metrics.lag import LagMetrics
        from odradek.broker.metrics.replicas import ReplicaMetrics
        from odradek.broker.metrics.scrubber import scrubber_families
        from odradek.broker.metrics.share_groups import share_group_families
        from odradek.broker.metrics.standby import standby_families
        from odradek.broker.metrics.streams_groups import streams_group_families
        from odradek.broker.metrics.topics import TopicMetrics

        flushes = FlushTimes()
        node.logs.on_flushed = flushes.record
        self._sources += (
            at_hand(flushes.families),
            at_hand(lambda: scrubber_families(node.scrubber)),
            LagMetrics(node.partitions, node.groups.loaded_shards, RemoteHighWatermarks(node.metadata, node.brokers)).families,
            ReplicaMetrics(node.partitions, upkeep.fetchers, upkeep.proposals).families,
            TopicMetrics(node.partitions, node.metadata, node.node_id).families,
            CleanerMetrics(upkeep.cleaner, node.clock, upkeep.cleaner.peers.withheld).families,
        )
        if node.tiered is not None and (reads := node.remote_reads) is not None:
            from odradek.broker.metrics.tiering import TieringMetrics, remote_read_families

            self._sources.append(at_hand(TieringMetrics(node.tiered, node.partitions).families))
            self._sources.append(at_hand(lambda: remote_read_families(reads.reads_by_topic, reads.bytes_by_topic, reads.errors_by_topic)))
        self._sources.append(at_hand(lambda: streams_group_families(node.groups.loaded_shards())))
        self._sources.append(at_hand(lambda: share_group_families(node.groups.loaded_shards(), node.share_coordinator.loaded_shards())))
        self._sources.append(at_hand(lambda: _share_families(node)))
        self._sources.append(at_hand(lambda: standby_families(node.metadata.image, node.clock.now_ms())))
        node.telemetry.is_receiving = True
        self._sources.append(at_hand(lambda: node.telemetry.families(node.clock.monotonic_ms())))

    def close(self) -> None:
        """Stop serving."""
        if self._endpoint is not None:
            self._endpoint.close()


@final
class NodeProbes:
    """Serves the liveness and readiness probes. Does nothing if `address` is None."""

    def __init__(self, address: MetricsAddress | None) -> None:
        self._address = address
        self._endpoint: MetricsEndpoint | None = None
        self._obstacle: Callable[[], str | None] = lambda: "starting"
        self.is_serving = False
        self._is_metadata_stale = False

    def on_stale_metadata(self, is_stale: bool) -> None:
        self._is_metadata_stale = is_stale

    def bind(self) -> None:
        """Raises StartRefused when the address cannot be bound."""
        if self._address is not None:
            from odradek.broker.metrics.endpoint import MetricsEndpoint
            from odradek.broker.metrics.health import probes

            self._endpoint = MetricsEndpoint(self._address, probes(lambda: self._obstacle()))

    async def open(self, node: Node, stop: asyncio.Event, tasks: Background) -> None:
        """Start serving. The node is not ready until `is_serving` is set, nor after `stop` is set."""
        if self._endpoint is None:
            return
        from odradek.broker.metrics.health import NodeHealth, Phase

        health = NodeHealth(node.node_id, is_broker=is_broker(node.settings))

        def obstacle() -> str | None:
            if self._is_metadata_stale:
                return "the broker cannot apply the cluster's metadata"
            phase = Phase.STOPPING if stop.is_set() else Phase.SERVING if self.is_serving else Phase.STARTING
            return health.obstacle(phase, node.image, node.quorum.node.leader_id)

        self._obstacle = obstacle
        await self._endpoint.open(tasks)

    def close(self) -> None:
        """Stop serving."""
        if self._endpoint is not None:
            self._endpoint.close()


def _fault_families(node: Node, upkeep: Upkeep) -> Iterable[Family]:
    from odradek.broker.metrics.disks import disk_families, flush_families, withdrawal_families

    yield from disk_families(node.logs.directories, upkeep.disks.slow_paths)
    yield from flush_families(len(upkeep.flush_watch.stalled))
    unreachable_count = len(upkeep.fetchers.unreachable_leaders())
    yield from withdrawal_families(
        upkeep.withdrawals.withdrawn_count,
        unreachable_count,
        is_stale=upkeep.staleness.is_stale,
        is_unreachable=upkeep.reachability.is_unreachable,
    )


def _share_families(node: Node) -> Iterable[Family]:
    if node.share_partitions is None:
        return ()
    from odradek.broker.share.metrics import share_families

    return share_families(node.share_partitions)
