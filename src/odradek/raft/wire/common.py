"""Helpers shared by the Raft wire formats: the single metadata partition, and the leader's endpoints."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol, TypeVar

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation, RequestRefused
from odradek.base.identifiers import METADATA_TOPIC_NAME
from odradek.base.quick_tuple import NamedTuple
from odradek.raft.messages import NO_LEADER, KnownLeader
from odradek.raft.voters import VoterEndpoint

LEADER_ENDPOINTS_VERSION_MIN = 1
# `controller.quorum.fetch.max.bytes`. A larger batch is still returned whole.
RESPONSE_BYTES_MAX = 1 << 20
# `controller.quorum.fetch.snapshot.max.bytes`
PART_BYTES_MAX = 1 << 20


class Dialect(NamedTuple):
    """The context of a connection between controllers. Leader endpoints refer to the listener `listener_name`."""

    cluster_id: str
    listener_name: str


class WireEndpoint(Protocol):
    """A leader endpoint in a response. Each API has a separate class for it."""

    node_id: int
    host: str
    port: int


Partition = TypeVar("Partition")
Endpoint = TypeVar("Endpoint")


def check_cluster(dialect: Dialect, cluster_id: str | None) -> None:
    """Raises:
    RequestRefused: the request is meant for another cluster.
    """
    if cluster_id is not None and cluster_id != dialect.cluster_id:
        raise RequestRefused(ErrorCode.INCONSISTENT_CLUSTER_ID)


def only_partition(topics: Sequence[tuple[str, Sequence[Partition]]], index_of: Callable[[Partition], int]) -> Partition | None:
    """Return the metadata partition if it is the only partition in the message, otherwise None."""
    if len(topics) != 1 or topics[0][0] != METADATA_TOPIC_NAME or len(topics[0][1]) != 1:
        return None
    partition = topics[0][1][0]
    return partition if index_of(partition) == 0 else None


def requested(partition: Partition | None) -> Partition:
    """Return `partition`. Raises RequestRefused if the request is not for the metadata log."""
    if partition is None:
        raise RequestRefused(ErrorCode.INVALID_REQUEST)
    return partition


def responded(partition: Partition | None, error_code: int) -> Partition:
    """Return `partition`. Raises ProtocolViolation on a top-level error, or if the response is not for the metadata log."""
    if error_code != ErrorCode.NONE:
        raise ProtocolViolation(f"the controller returned an error: {ErrorCode(error_code).name}")
    if partition is None:
        raise ProtocolViolation("the controller's response is not for the metadata log")
    return partition


def leader_endpoint(leader: KnownLeader, dialect: Dialect, make: Callable[[int, str, int], Endpoint]) -> list[Endpoint]:
    """Return the leader's endpoints in the form that responses use."""
    if leader.leader_id == NO_LEADER:
        return []
    return [make(leader.leader_id, end.host, end.port) for end in leader.endpoints if end.name == dialect.listener_name]


def known_leader(epoch: int, leader_id: int, endpoints: Sequence[WireEndpoint], dialect: Dialect) -> KnownLeader:
    """The leader that a response names."""
    found = tuple(VoterEndpoint(dialect.listener_name, end.host, end.port) for end in endpoints if end.node_id == leader_id)
    return KnownLeader(epoch, leader_id, found)
