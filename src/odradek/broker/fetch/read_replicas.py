"""Redirects consumers to a replica in their own rack (KIP-392, `RackAwareReplicaSelector`).

Enabled by `replica.selector.class`. The leader returns an in-sync follower that has the fetch offset, and the consumer sends its next fetch
there. Consumers in the leader's rack, and those without a rack, stay on the leader.

mypyc compiles this module.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, final

from odradek.base.error_codes import NO_ERROR
from odradek.broker.cluster_view.client_endpoints import ClientEndpoints
from odradek.broker.fetch.gate import FetchGate
from odradek.broker.fetch.plan import UNKNOWN_OFFSET, PartitionFetch, PartitionResult, locate
from odradek.broker.fetch.request import FetchFrame
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry

if TYPE_CHECKING:
    from odradek.broker.requests.context import RequestContext

log = logging.getLogger(__name__)

RACK_AWARE: Final = "org.apache.kafka.common.replica.RackAwareReplicaSelector"


@final
class ReadReplicas(FetchGate):
    """Selects the preferred read replica for a consumer."""

    __slots__ = ("_endpoints", "_metadata", "_partitions")

    def __init__(self, partitions: PartitionRegistry, metadata: MetadataPublisher, endpoints: ClientEndpoints) -> None:
        self._partitions = partitions
        self._metadata = metadata
        self._endpoints = endpoints

    def sort_out(
        self, known: list[PartitionFetch], unknown: list[PartitionResult], request: FetchFrame, context: RequestContext
    ) -> tuple[list[PartitionFetch], list[PartitionResult], bool]:
        """Redirect a consumer that sent its rack to a replica in that rack, if there is one."""
        if not request.rack or request.replica_id >= 0:
            return known, unknown, False
        staying, redirected = self._redirect(known, request.rack, context)
        return staying, unknown + redirected, bool(redirected)

    def _redirect(
        self, fetches: Sequence[PartitionFetch], rack: str, context: RequestContext
    ) -> tuple[list[PartitionFetch], list[PartitionResult]]:
        """Return the fetches to serve here, and results with a preferred read replica for the others."""
        staying, redirected = [], []
        for fetch in fetches:
            partition = locate(fetch, self._partitions)
            replica = None if partition is None else self._nearest(partition, fetch, rack, context)
            if partition is None or replica is None:
                staying.append(fetch)
                continue
            result = PartitionResult(fetch, partition, NO_ERROR)
            result.preferred_replica = replica
            result.high_watermark = partition.consumer_end(False)
            result.last_stable_offset = partition.consumer_end(True)
            result.log_start_offset = partition.log.log_start_offset
            # Force the partition into the response, even if its offsets have not changed in this session.
            fetch.sent_high_watermark = UNKNOWN_OFFSET
            redirected.append(result)
        return staying, redirected

    def _nearest(self, partition: Partition, fetch: PartitionFetch, rack: str, context: RequestContext) -> int | None:
        """Return the follower to fetch from, or None if the consumer should stay on this broker."""
        if partition.followers is None or partition.refusal(fetch.current_leader_epoch, is_leader_required=True) != NO_ERROR:
            return None
        brokers = self._metadata.image.cluster.brokers
        leader = brokers.get(partition.node_id)
        if leader is not None and leader.rack == rack:
            return None
        near = [
            (follower.end_offset, follower.caught_up_at_ms, replica)
            for replica, follower in partition.followers.in_sync.readable_from(fetch.offset)
            if (broker := brokers.get(replica)) is not None
            and broker.rack == rack
            and not broker.is_fenced
            and self._endpoints.of(broker, context) is not None
        ]
        return max(near)[2] if near else None


def read_replicas(
    selector_class: str | None, partitions: PartitionRegistry, metadata: MetadataPublisher, endpoints: ClientEndpoints
) -> ReadReplicas | None:
    """Create the selector that `replica.selector.class` specifies. Returns None if consumers read from leaders."""
    if selector_class == RACK_AWARE:
        return ReadReplicas(partitions, metadata, endpoints)
    if selector_class is not None:
        log.warning(
            "unknown replica selector: consumers fetch from leaders",
            extra={"class": selector_class, "known": RACK_AWARE, "help": "set replica.selector.class to the known class"},
        )
    return None
