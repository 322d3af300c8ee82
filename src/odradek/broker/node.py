"""The assembled components of a node, as request handlers see them.

Handlers are stateless: they translate a request, call one of these components, and translate the result.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from concurrent.futures import Executor
from dataclasses import field
from typing import TYPE_CHECKING

from odradek.base.clock import Clock
from odradek.base.identifiers import NodeId
from odradek.base.quick_dataclass import dataclass
from odradek.broker.cluster_view.encoded_topics import EncodedTopics
from odradek.broker.metrics.client_telemetry import ClientTelemetry
from odradek.broker.quorum.foreign_requests import ForeignRequests
from odradek.broker.requests.slices import Slices
from odradek.config.settings import Settings

if TYPE_CHECKING:
    from odradek.broker.access.cluster_connections import ClusterConnections
    from odradek.broker.access.mutation_quotas import MutationQuotas
    from odradek.broker.access.permissions import Access
    from odradek.broker.authentication.credential_watch import CredentialWatch
    from odradek.broker.cluster_view.auto_topic_creation import AutoTopicCreation
    from odradek.broker.cluster_view.client_endpoints import ClientEndpoints
    from odradek.broker.configs.dynamic import DynamicConfiguration
    from odradek.broker.fetch.remote_reads import RemoteReads
    from odradek.broker.fetch.remote_times import RemoteTimes
    from odradek.broker.groups.coordinator import GroupCoordinator
    from odradek.broker.logs.cleaner import LogCleaner
    from odradek.broker.logs.replica_moves import ReplicaMoves
    from odradek.broker.logs.scrubber import Scrubber
    from odradek.broker.produce.path import ProducePath
    from odradek.broker.produce.schemas.enforcement import SchemaEnforcement
    from odradek.broker.quorum.broker_peers import BrokerPeers
    from odradek.broker.quorum.controller_channel import ControllerChannel
    from odradek.broker.quorum.metadata_publisher import MetadataPublisher
    from odradek.broker.quorum.producer_ids import ProducerIdSource
    from odradek.broker.quorum.raft_driver import RaftDriver
    from odradek.broker.replicas.deferred_logs import DeferredLogs
    from odradek.broker.replicas.registry import PartitionRegistry
    from odradek.broker.share.leaders import SharePartitionLeaders
    from odradek.broker.share_state.coordinator import ShareCoordinator
    from odradek.broker.share_state.persister import StatePersister
    from odradek.broker.standby.service import StandbyService
    from odradek.broker.tables.keeper_process import KeeperProcess
    from odradek.broker.tiering.tiered_storage import TieredStorage
    from odradek.broker.tracing.points import TracePoints
    from odradek.broker.tracing.tracer import Tracer
    from odradek.broker.transactions.coordinator import TransactionCoordinator
    from odradek.metadata.image import MetadataImage
    from odradek.protocol.node_problems import Problem
    from odradek.storage.directories.log_directories import LogDirectories


@dataclass(slots=True, kw_only=True, eq=False)
class Node:
    """One node's components. `settings` are the static settings, and `configuration` includes the dynamic ones."""

    node_id: NodeId
    cluster_id: str
    settings: Settings
    clock: Clock
    rng: random.Random
    metadata: MetadataPublisher
    configuration: DynamicConfiguration
    partitions: PartitionRegistry
    deferred_logs: DeferredLogs
    logs: LogDirectories
    controller: ControllerChannel
    quorum: RaftDriver
    producer_ids: ProducerIdSource
    # Set when the broker starts serving.
    groups: GroupCoordinator = field(init=False)
    transactions: TransactionCoordinator = field(init=False)
    share_coordinator: ShareCoordinator = field(init=False)
    produce_path: ProducePath = field(init=False)
    # None on a node that is only a controller.
    trace_points: TracePoints | None = field(init=False, default=None)
    # None until the first trace.
    tracer: Tracer | None = field(init=False, default=None)
    # None until the first request of a share consumer.
    share_partitions: SharePartitionLeaders | None = field(init=False, default=None)
    # None until the first batch for a topic that validates schema ids.
    schemas: SchemaEnforcement | None = field(init=False, default=None)
    # None on a node that is only a controller.
    scrubber: Scrubber | None = field(init=False, default=None)
    # None without TLS and SASL.
    credentials: CredentialWatch | None = field(init=False, default=None)
    problems: Callable[[], Iterable[Problem]] | None = field(init=False, default=None)
    cleaner: LogCleaner | None = field(init=False, default=None)
    foreign_requests: ForeignRequests = field(init=False, default_factory=ForeignRequests)
    # The other brokers.
    brokers: BrokerPeers = field(init=False)
    # When this node last failed to reach each broker that it has probed (`reachability`).
    failed_probes_ms: dict[int, int] = field(init=False, default_factory=dict)
    moves: ReplicaMoves = field(init=False)
    # None without `remote.log.storage.system.enable`.
    tiered: TieredStorage | None = field(init=False, default=None)
    tables: KeeperProcess | None = field(init=False, default=None)
    # None until the cluster has or is a standby, or a request needs it. `open_standby` creates it.
    standby: StandbyService | None = field(init=False, default=None)
    open_standby: Callable[[], StandbyService] = field(init=False)
    pool: Executor
    endpoints: ClientEndpoints
    auto_topics: AutoTopicCreation
    # Looks up timestamps in remote storage, if the node has it.
    remote_times: RemoteTimes | None = None
    remote_reads: RemoteReads | None = None
    mutations: MutationQuotas
    cluster_connections: ClusterConnections
    # None without `authorizer.class.name`, in which case all requests are allowed.
    access: Access | None = None
    slices: Slices = field(default_factory=Slices)
    encoded_topics: EncodedTopics = field(default_factory=EncodedTopics)
    # On a controller: the id of the connection on which each broker's last heartbeat arrived, and the quorum's epoch at that time.
    heartbeat_connections: dict[int, tuple[int, int]] = field(default_factory=dict)
    # Metrics that clients push.
    telemetry: ClientTelemetry = field(default_factory=ClientTelemetry)

    @property
    def image(self) -> MetadataImage:
        """The newest committed metadata that this node has applied."""
        return self.metadata.image

    @property
    def share_state(self) -> StatePersister:
        """The client of the share coordinators."""
        return self.share_coordinator.persister
