"""Leader hints for clients that contacted the wrong broker, which save them a Metadata request (KIP-951)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.base.quick_tuple import NamedTuple
from odradek.metadata.partition_registration import PartitionRegistration

if TYPE_CHECKING:
    from odradek.broker.cluster_view.client_endpoints import ClientEndpoints
    from odradek.broker.requests.context import RequestContext
    from odradek.metadata.cluster import ClusterImage


class LeaderEndpoint(NamedTuple):
    """The leader's address on the client's listener."""

    host: str
    port: int
    rack: str | None


class LeaderHint(NamedTuple):
    """The leader (-1 if none) and its epoch. `endpoint` is None if the leader is fenced or lacks the client's listener."""

    leader_id: int
    leader_epoch: int
    endpoint: LeaderEndpoint | None


NO_HINT = LeaderHint(-1, -1, None)


def leader_hint(
    cluster: ClusterImage, endpoints: ClientEndpoints, context: RequestContext, registration: PartitionRegistration | None
) -> LeaderHint:
    """Return the hint for a partition, or `NO_HINT` if it is not in the metadata."""
    if registration is None:
        return NO_HINT
    broker = cluster.brokers.get(registration.leader)
    address = None if broker is None or broker.is_fenced else endpoints.of(broker, context)
    endpoint = None if broker is None or address is None else LeaderEndpoint(address[0], address[1], broker.rack)
    return LeaderHint(registration.leader, registration.leader_epoch, endpoint)
