"""The table of fast paths, which serve almost all of a node's traffic directly from the frame, without message objects.

Register new paths here. Frames of other APIs, and those that a path declines, go to `broker/handlers/<api>.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, cast

from odradek.base.clock import Clock
from odradek.broker.access.client_quotas import ClientQuotas
from odradek.broker.access.metered_path import CallLater, MeteredPath, Silence
from odradek.broker.coordinators.parts import CoordinatorParts
from odradek.broker.fetch.cold_reads import ColdReads
from odradek.broker.fetch.gate import FetchGate
from odradek.broker.fetch.guarded_reads import GuardedReads
from odradek.broker.fetch.offsets_path import ListOffsetsPath
from odradek.broker.fetch.path import FetchParts, FetchPath
from odradek.broker.fetch.read_replicas import read_replicas
from odradek.broker.fetch.sessions import FetchSessionCache
from odradek.broker.groups.commit_path import CommitPath
from odradek.broker.groups.offsets_path import GroupOffsetsPath
from odradek.broker.node import Node
from odradek.broker.produce.conversions import Conversions
from odradek.broker.produce.guarded_path import GuardedProducePath
from odradek.broker.produce.metered_path import MeteredProducePath
from odradek.broker.produce.path import ProducePath
from odradek.broker.produce.slow_path import ProduceSlowPath
from odradek.broker.replicas.replication_throttle import ReplicationThrottle
from odradek.broker.requests.frame_path import FramePath, LazyPath
from odradek.broker.transactions.path import AddPartitionsToTxnPath, EndTxnPath
from odradek.broker.transactions.peer_paths import MarkersPath
from odradek.broker.transactions.transactional_produce import TransactionalProduce
from odradek.config.broker import table as setting
from odradek.net.frame_connection import FrameConnection
from odradek.protocol import api_keys
from odradek.protocol.apis import API_BY_KEY

if TYPE_CHECKING:
    from odradek.broker.fetch.remote_access import RemoteAccess
    from odradek.broker.produce.schemas.gate import SchemaGate
    from odradek.broker.quorum.controller_channel import ControllerLine
    from odradek.broker.tiering.tiered_storage import TieredStorage


def frame_paths(node: Node, parts: CoordinatorParts, conversions: Conversions, produce_clock: Clock) -> dict[int, FramePath]:
    """Return the fast paths by API key. The coordinators of `node` must already exist."""
    cold_reads = ColdReads(parts.loop, parts.pool)
    remote = None if node.tiered is None else _remote_access(node, node.tiered, parts)
    if remote is not None:
        node.remote_times, node.remote_reads = remote.times, remote.reads
    produce, fetch = _produce_path(node, parts, conversions, produce_clock), _fetch_path(node, parts, cold_reads, remote)
    node.produce_path = produce
    share = LazyPath(lambda: _share_path(node, parts, cold_reads, remote))
    access = node.access
    return {
        api_keys.PRODUCE: produce if access is None else GuardedProducePath(produce, access),
        api_keys.FETCH: fetch,
        api_keys.SHARE_FETCH: share,
        api_keys.SHARE_ACKNOWLEDGE: share,
        api_keys.WRITE_SHARE_GROUP_STATE: LazyPath(lambda: _state_write_path(node)),
        api_keys.LIST_OFFSETS: ListOffsetsPath(parts.partitions, access),
        api_keys.OFFSET_COMMIT: CommitPath(node.groups, parts.metadata, access),
        api_keys.OFFSET_FETCH: GroupOffsetsPath(node.groups, parts.metadata, access),
        api_keys.ADD_PARTITIONS_TO_TXN: AddPartitionsToTxnPath(node.transactions, parts.metadata, access),
        api_keys.END_TXN: EndTxnPath(node.transactions, access),
        api_keys.WRITE_TXN_MARKERS: MarkersPath(node.transactions, parts.partitions, access),
    }


def metered_paths(
    paths: Mapping[int, FramePath], quotas: ClientQuotas, serve: Callable[[FrameConnection, bytes], None], call_later: CallLater
) -> dict[int, FramePath]:
    """Wrap every API with quota accounting, for use while client quotas are set. `serve` handles frames without a fast path."""
    silence = Silence(call_later)
    produce = paths[api_keys.PRODUCE]
    assert isinstance(produce, ProducePath | GuardedProducePath), "it has to take frames that were read"
    fetch = paths[api_keys.FETCH]
    assert isinstance(fetch, FetchPath), "it has the sessions"
    metered: dict[int, FramePath] = {
        key: MeteredPath(key, paths.get(key), serve, quotas, silence, fetch.take_back)
        for key, api in API_BY_KEY.items()
        if api.is_on_broker
    }
    metered[api_keys.PRODUCE] = MeteredProducePath(produce, quotas, silence)
    return metered


def _produce_path(node: Node, parts: CoordinatorParts, conversions: Conversions, clock: Clock) -> ProducePath:
    slow_path = ProduceSlowPath(parts.partitions, parts.metadata, node.endpoints)
    transactional = TransactionalProduce(node.transactions, parts.partitions, parts.configuration, parts.clock)
    return ProducePath(parts.partitions, parts.appends, clock, slow_path, transactional, conversions, lambda: _schema_gate(node, parts))


def _schema_gate(node: Node, parts: CoordinatorParts) -> SchemaGate:
    # A node whose topics do not validate schema ids does not need these modules.
    from odradek.broker.produce.schemas.enforcement import SchemaEnforcement
    from odradek.broker.produce.schemas.lookups import Lookups

    node.schemas = SchemaEnforcement(Lookups(parts.settings, parts.clock, parts.tasks), parts.clock)
    return node.schemas.gate


def _fetch_path(node: Node, parts: CoordinatorParts, cold_reads: ColdReads, remote: RemoteAccess | None) -> FetchPath:
    configuration = parts.configuration
    throttle = ReplicationThrottle.as_leader(parts.clock, node.node_id, parts.settings)
    parts.metadata.add(throttle)
    gate: FetchGate | None = read_replicas(parts.settings[setting.REPLICA_SELECTOR_CLASS], parts.partitions, parts.metadata, node.endpoints)
    return FetchPath(
        FetchParts(
            sessions=FetchSessionCache(parts.clock, parts.rng, lambda: configuration[setting.MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS]),
            partitions=parts.partitions,
            metadata=parts.metadata,
            endpoints=node.endpoints,
            purgatory=parts.purgatory,
            cold_reads=cold_reads,
            clock=parts.clock,
            response_bytes_max=parts.settings[setting.FETCH_MAX_BYTES],
            throttle=throttle,
            remote_fetches=None if remote is None else remote.fetches,
            gate=gate if node.access is None else GuardedReads(node.access, gate),
        )
    )


def _share_path(node: Node, parts: CoordinatorParts, cold_reads: ColdReads, remote: RemoteAccess | None) -> FramePath:
    # A node without share consumers does not need these modules.
    from odradek.broker.share.leaders import SharePartitionLeaders
    from odradek.broker.share.parts import ShareParts
    from odradek.broker.share.path import SharePath

    leaders = node.share_partitions = SharePartitionLeaders(
        ShareParts(
            node=parts,
            persister=node.share_state,
            controller=cast("ControllerLine", node.controller),
            producer_ids=node.producer_ids,
            endpoints=node.endpoints,
            access=node.access,
            cold_reads=cold_reads,
            remote_fetches=None if remote is None else remote.fetches,
            remote_times=node.remote_times,
        )
    )
    parts.metadata.add(leaders, reads_delta=False)
    return SharePath(leaders)


def _state_write_path(node: Node) -> FramePath:
    # A node without share groups does not need this module.
    from odradek.broker.share_state.write_path import StateWritePath

    return StateWritePath(node.share_coordinator, node.access)


def _remote_access(node: Node, tiered: TieredStorage, parts: CoordinatorParts) -> RemoteAccess:
    # A node without tiered storage never imports this module.
    from odradek.broker.fetch.remote_access import remote_access

    directory = next(iter(node.logs.directories.online()))
    return remote_access(tiered.store, tiered, parts.configuration, node.logs.filesystem, directory.path, parts.clock, tiered.parts.pool)
