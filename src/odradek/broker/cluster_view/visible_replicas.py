"""A partition's leader and replicas as seen through the client's listener (`KRaftMetadataCache.java`).

A broker without that listener is unreachable: the client sees no leader if it is the leader, and its replicas as offline. A fenced broker
is not listed, and its replicas are offline.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.metadata.cluster import BrokerRegistration
from odradek.metadata.partition_registration import NO_LEADER, PartitionRegistration

if TYPE_CHECKING:
    from odradek.broker.cluster_view.client_endpoints import ClientEndpoints
    from odradek.broker.requests.context import RequestContext
    from odradek.metadata.image import MetadataImage


class VisibleReplicas:
    """One image as one client sees it."""

    __slots__ = ("_context", "_endpoints", "_image", "_reachable")

    def __init__(self, endpoints: ClientEndpoints, image: MetadataImage, context: RequestContext) -> None:
        self._endpoints = endpoints
        self._image = image
        self._context = context
        # Cached because a topic can have thousands of partitions on a few brokers.
        self._reachable: dict[int, BrokerRegistration | None] = {}

    def brokers(self) -> list[tuple[BrokerRegistration, str, int]]:
        """Return the brokers that have the client's listener, including fenced ones, with their host and port."""
        reachable = []
        for broker in self._image.cluster.brokers.values():
            endpoint = self._endpoints.of(broker, self._context)
            if endpoint is not None:
                reachable.append((broker, endpoint[0], endpoint[1]))
        return reachable

    def leader(self, partition: PartitionRegistration) -> int:
        """The leader if this client can reach it, -1 if not."""
        return NO_LEADER if self._reached(partition.leader) is None else partition.leader

    def offline(self, partition: PartitionRegistration) -> list[int]:
        """Return the replicas that are offline for this client."""
        return [broker_id for broker_id in partition.replicas if self._is_offline(partition, broker_id)]

    def _is_offline(self, partition: PartitionRegistration, broker_id: int) -> bool:
        broker = self._reached(broker_id)
        return broker is None or broker.is_fenced or not broker.has_online_directory(partition.directory_of(broker_id))

    def _reached(self, broker_id: int) -> BrokerRegistration | None:
        """Return the broker, fenced or not, if it has the client's listener."""
        if broker_id in self._reachable:
            return self._reachable[broker_id]
        broker = self._image.cluster.brokers.get(broker_id)
        if broker is not None and self._endpoints.of(broker, self._context) is None:
            broker = None
        self._reachable[broker_id] = broker
        return broker
