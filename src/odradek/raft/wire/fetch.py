"""The wire format of Fetch for the metadata log.

Version 17 adds the replica's directory id and the leader's endpoints (KIP-853). Version 18 adds the replica's high watermark (KIP-1166).
"""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import METADATA_TOPIC_ID
from odradek.protocol.messages import fetch as wire
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import FetchRequest, FetchResponse
from odradek.raft.voters import VoterKey
from odradek.raft.wire.common import RESPONSE_BYTES_MAX, Dialect, check_cluster, known_leader, leader_endpoint, requested, responded

# Earlier versions use topic names, and no supported release sends them.
VERSION_MIN = 13
LEADER_ENDPOINTS_VERSION_MIN = 17
REPLICA_STATE_VERSION_MIN = 15


def encode_request(request: FetchRequest, version: int, dialect: Dialect) -> wire.FetchRequest:
    partition = wire.FetchPartition(
        current_leader_epoch=request.epoch,
        fetch_offset=request.log_end.offset,
        last_fetched_epoch=request.log_end.epoch,
        partition_max_bytes=RESPONSE_BYTES_MAX,
        replica_directory_id=request.replica.directory_id,
        high_watermark=request.high_watermark,
    )
    message = wire.FetchRequest(
        cluster_id=dialect.cluster_id,
        max_wait_ms=request.wait_max_ms,
        max_bytes=RESPONSE_BYTES_MAX,
        topics=[wire.FetchTopic(topic_id=METADATA_TOPIC_ID, partitions=[partition])],
    )
    if version >= REPLICA_STATE_VERSION_MIN:
        message.replica_state = wire.ReplicaState(replica_id=request.replica.node_id)
    else:
        message.replica_id = request.replica.node_id
    return message


def decode_request(message: wire.FetchRequest, dialect: Dialect) -> FetchRequest:
    """Raises:
    RequestRefused: the request is for another cluster, or for another partition.
    """
    check_cluster(dialect, message.cluster_id)
    partitions = [partition for topic in message.topics for partition in topic.partitions if topic.topic_id == METADATA_TOPIC_ID]
    is_only_one = len(message.topics) == len(partitions) == 1 and partitions[0].partition == 0
    partition = requested(partitions[0] if is_only_one else None)
    replica_id = message.replica_state.replica_id if message.replica_id < 0 else message.replica_id
    return FetchRequest(
        replica=VoterKey(replica_id, partition.replica_directory_id),
        epoch=partition.current_leader_epoch,
        log_end=OffsetAndEpoch(partition.fetch_offset, partition.last_fetched_epoch),
        high_watermark=partition.high_watermark,
        wait_max_ms=message.max_wait_ms,
    )


def encode_response(response: FetchResponse, version: int, dialect: Dialect) -> wire.FetchResponse:
    partition = wire.PartitionData(
        error_code=response.error,
        high_watermark=response.high_watermark,
        log_start_offset=response.log_start_offset,
        current_leader=wire.LeaderIdAndEpoch(leader_id=response.leader.leader_id, leader_epoch=response.leader.epoch),
        records=response.records,
    )
    if response.diverging is not None:
        partition.diverging_epoch = wire.EpochEndOffset(epoch=response.diverging.epoch, end_offset=response.diverging.offset)
    if response.snapshot is not None:
        partition.snapshot_id = wire.SnapshotId(end_offset=response.snapshot.offset, epoch=response.snapshot.epoch)
    return wire.FetchResponse(
        responses=[wire.FetchableTopicResponse(topic_id=METADATA_TOPIC_ID, partitions=[partition])],
        node_endpoints=leader_endpoint(response.leader, dialect, wire.NodeEndpoint) if version >= LEADER_ENDPOINTS_VERSION_MIN else [],
    )


def decode_response(message: wire.FetchResponse, dialect: Dialect) -> FetchResponse:
    """Raises ProtocolViolation if the response is not for the metadata log."""
    partitions = [partition for topic in message.responses for partition in topic.partitions if topic.topic_id == METADATA_TOPIC_ID]
    partition = responded(partitions[0] if len(partitions) == 1 else None, message.error_code)
    diverging, snapshot, leader = partition.diverging_epoch, partition.snapshot_id, partition.current_leader
    return FetchResponse(
        leader=known_leader(leader.leader_epoch, leader.leader_id, message.node_endpoints, dialect),
        high_watermark=partition.high_watermark,
        log_start_offset=partition.log_start_offset,
        diverging=None if diverging.epoch < 0 else OffsetAndEpoch(diverging.end_offset, diverging.epoch),
        snapshot=None if min(snapshot.end_offset, snapshot.epoch) < 0 else OffsetAndEpoch(snapshot.end_offset, snapshot.epoch),
        records=partition.records or b"",
        error=ErrorCode(partition.error_code),
    )
