"""The wire format of FetchSnapshot (KIP-630). Version 1 adds the replica's directory id and the leader's endpoints (KIP-853)."""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import METADATA_TOPIC_NAME
from odradek.protocol.messages import fetch_snapshot as wire
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import FetchSnapshotRequest, FetchSnapshotResponse
from odradek.raft.voters import VoterKey
from odradek.raft.wire.common import (
    LEADER_ENDPOINTS_VERSION_MIN,
    PART_BYTES_MAX,
    Dialect,
    check_cluster,
    known_leader,
    leader_endpoint,
    only_partition,
    requested,
    responded,
)


def encode_request(request: FetchSnapshotRequest, dialect: Dialect) -> wire.FetchSnapshotRequest:
    partition = wire.FetchSnapshotRequestPartitionSnapshot(
        current_leader_epoch=request.epoch,
        snapshot_id=wire.FetchSnapshotRequestSnapshotId(end_offset=request.snapshot.offset, epoch=request.snapshot.epoch),
        position=request.position,
        replica_directory_id=request.replica.directory_id,
    )
    return wire.FetchSnapshotRequest(
        cluster_id=dialect.cluster_id,
        replica_id=request.replica.node_id,
        max_bytes=PART_BYTES_MAX,
        topics=[wire.FetchSnapshotRequestTopicSnapshot(name=METADATA_TOPIC_NAME, partitions=[partition])],
    )


def decode_request(message: wire.FetchSnapshotRequest, dialect: Dialect) -> FetchSnapshotRequest:
    """Raises:
    RequestRefused: the request is for another cluster, or for another partition.
    """
    check_cluster(dialect, message.cluster_id)
    partition = requested(only_partition([(topic.name, topic.partitions) for topic in message.topics], lambda it: it.partition))
    return FetchSnapshotRequest(
        replica=VoterKey(message.replica_id, partition.replica_directory_id),
        epoch=partition.current_leader_epoch,
        snapshot=OffsetAndEpoch(partition.snapshot_id.end_offset, partition.snapshot_id.epoch),
        position=partition.position,
    )


def encode_response(response: FetchSnapshotResponse, version: int, dialect: Dialect) -> wire.FetchSnapshotResponse:
    partition = wire.FetchSnapshotResponsePartitionSnapshot(
        error_code=response.error,
        snapshot_id=wire.FetchSnapshotResponseSnapshotId(end_offset=response.snapshot.offset, epoch=response.snapshot.epoch),
        current_leader=wire.LeaderIdAndEpoch(leader_id=response.leader.leader_id, leader_epoch=response.leader.epoch),
        size=response.size,
        position=response.position,
        unaligned_records=response.data,
    )
    return wire.FetchSnapshotResponse(
        topics=[wire.FetchSnapshotResponseTopicSnapshot(name=METADATA_TOPIC_NAME, partitions=[partition])],
        node_endpoints=leader_endpoint(response.leader, dialect, wire.NodeEndpoint) if version >= LEADER_ENDPOINTS_VERSION_MIN else [],
    )


def decode_response(message: wire.FetchSnapshotResponse, dialect: Dialect) -> FetchSnapshotResponse:
    """Raises ProtocolViolation if the response is not for the metadata log."""
    topics = [(topic.name, topic.partitions) for topic in message.topics]
    partition = responded(only_partition(topics, lambda it: it.index), message.error_code)
    return FetchSnapshotResponse(
        leader=known_leader(partition.current_leader.leader_epoch, partition.current_leader.leader_id, message.node_endpoints, dialect),
        snapshot=OffsetAndEpoch(partition.snapshot_id.end_offset, partition.snapshot_id.epoch),
        size=partition.size,
        position=partition.position,
        data=partition.unaligned_records or b"",
        error=ErrorCode(partition.error_code),
    )
