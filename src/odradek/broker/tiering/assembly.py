"""Builds the tiered storage components if `remote.log.storage.system.enable` is set."""

from __future__ import annotations

import random
from collections.abc import Callable
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import Final

from odradek.base.clock import Clock
from odradek.base.errors import StartRefused
from odradek.base.identifiers import NodeId, Uuid
from odradek.broker.background import Tasks
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.controller_channel import ControllerDoor
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.tiering.metadata_topic import MetadataTopic
from odradek.broker.tiering.metadata_topic_creation import MetadataTopicCreation
from odradek.broker.tiering.parts import TieringParts
from odradek.broker.tiering.tiered_storage import TieredStorage
from odradek.buckets.opening import open_store
from odradek.config.broker.remote_store import metadata_topic_settings, store_address
from odradek.config.broker.roles import is_broker
from odradek.config.settings import Settings
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.tiered.store import SegmentStore, StoreRefused

# Threads are started on demand. Dynamic settings limit the concurrent copies and deletions; this is only their upper bound.
THREADS_MAX: Final = 100


def remote_store(settings: Settings, filesystem: FileSystem) -> SegmentStore | None:
    """Open the remote store, or return None if this node is not a broker with tiered storage.

    Raises:
        StartRefused: the store cannot be used as configured.
    """
    address = store_address(settings) if is_broker(settings) else None
    if address is None:
        return None
    try:
        return open_store(address, filesystem)
    except StoreRefused as refused:
        raise StartRefused(str(refused)) from refused


def tiered_storage(
    store: SegmentStore,
    settings: Settings,
    tasks: Tasks,
    *,
    node_id: NodeId,
    cluster_id: str,
    configuration: DynamicConfiguration,
    metadata: MetadataPublisher,
    partitions: PartitionRegistry,
    brokers: BrokerPeers,
    controller: ControllerDoor,
    clock: Clock,
    rng: random.Random,
    pool: Executor | None,
    was_topic_deleted: Callable[[Uuid], bool],
) -> TieredStorage:
    """Build the node's tiered storage on `store`. Without `pool`, calls to the store run in a dedicated thread pool."""
    parts = TieringParts(
        node_id=node_id,
        cluster_id=cluster_id,
        store=store,
        metadata=MetadataTopic(metadata, brokers, clock, tasks),
        pool=pool or ThreadPoolExecutor(THREADS_MAX, thread_name_prefix="odradek-remote"),
        clock=clock,
        rng=rng,
        configuration=configuration,
        was_topic_deleted=was_topic_deleted,
    )
    # Reports an invalid value at the start instead of at the topic's creation.
    metadata_topic_settings(settings)
    creation = MetadataTopicCreation(controller, lambda: metadata_topic_settings(settings, len(metadata.image.cluster.brokers)))
    return TieredStorage(parts, partitions, creation, tasks)
