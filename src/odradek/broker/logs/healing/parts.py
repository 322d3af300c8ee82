"""The components of a broker that repairs use."""

from __future__ import annotations

from concurrent.futures import Executor

from odradek.base.clock import Clock
from odradek.base.quick_dataclass import dataclass
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.replicas.follower_fetchers import FollowerFetchers
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.storage.directories.log_directories import LogDirectories


@dataclass(frozen=True, slots=True, kw_only=True)
class HealingParts:
    node_id: int
    logs: LogDirectories
    partitions: PartitionRegistry
    metadata: MetadataPublisher
    brokers: BrokerPeers
    fetchers: FollowerFetchers
    clock: Clock
    pool: Executor
