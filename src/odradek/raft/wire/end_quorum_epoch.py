"""EndQuorumEpoch on the wire. Version 0 names the successors by node id, version 1 by node and directory id (KIP-853)."""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import METADATA_TOPIC_NAME
from odradek.protocol.messages import end_quorum_epoch as wire
from odradek.raft.messages import EndQuorumEpochRequest, EndQuorumEpochResponse, KnownLeader
from odradek.raft.voters import VoterEndpoint, VoterKey
from odradek.raft.wire.common import (
    LEADER_ENDPOINTS_VERSION_MIN,
    Dialect,
    check_cluster,
    known_leader,
    leader_endpoint,
    only_partition,
    requested,
    responded,
)


def encode_request(request: EndQuorumEpochRequest, dialect: Dialect) -> wire.EndQuorumEpochRequest:
    candidates = request.preferred_candidates
    partition = wire.EndQuorumEpochRequestPartitionData(
        leader_id=request.leader.leader_id,
        leader_epoch=request.leader.epoch,
        preferred_successors=[key.node_id for key in candidates],
        preferred_candidates=[wire.ReplicaInfo(candidate_id=key.node_id, candidate_directory_id=key.directory_id) for key in candidates],
    )
    return wire.EndQuorumEpochRequest(
        cluster_id=dialect.cluster_id,
        topics=[wire.EndQuorumEpochRequestTopicData(topic_name=METADATA_TOPIC_NAME, partitions=[partition])],
        leader_endpoints=[wire.LeaderEndpoint(name=end.name, host=end.host, port=end.port) for end in request.leader.endpoints],
    )


def decode_request(message: wire.EndQuorumEpochRequest, dialect: Dialect) -> EndQuorumEpochRequest:
    """Raises:
    RequestRefused: the request is for another cluster, or for another partition.
    """
    check_cluster(dialect, message.cluster_id)
    topics = [(topic.topic_name, topic.partitions) for topic in message.topics]
    partition = requested(only_partition(topics, lambda it: it.partition_index))
    endpoints = tuple(VoterEndpoint(end.name, end.host, end.port) for end in message.leader_endpoints)
    candidates = [VoterKey(it.candidate_id, it.candidate_directory_id) for it in partition.preferred_candidates]
    return EndQuorumEpochRequest(
        leader=KnownLeader(partition.leader_epoch, partition.leader_id, endpoints),
        preferred_candidates=tuple(candidates or [VoterKey(node_id) for node_id in partition.preferred_successors]),
    )


def encode_response(response: EndQuorumEpochResponse, version: int, dialect: Dialect) -> wire.EndQuorumEpochResponse:
    partition = wire.EndQuorumEpochResponsePartitionData(
        error_code=response.error, leader_id=response.leader.leader_id, leader_epoch=response.leader.epoch
    )
    endpoints = leader_endpoint(response.leader, dialect, wire.NodeEndpoint) if version >= LEADER_ENDPOINTS_VERSION_MIN else []
    return wire.EndQuorumEpochResponse(
        topics=[wire.EndQuorumEpochResponseTopicData(topic_name=METADATA_TOPIC_NAME, partitions=[partition])], node_endpoints=endpoints
    )


def decode_response(message: wire.EndQuorumEpochResponse, dialect: Dialect) -> EndQuorumEpochResponse:
    """Raises ProtocolViolation if the response is not for the metadata log."""
    topics = [(topic.topic_name, topic.partitions) for topic in message.topics]
    partition = responded(only_partition(topics, lambda it: it.partition_index), message.error_code)
    return EndQuorumEpochResponse(
        leader=known_leader(partition.leader_epoch, partition.leader_id, message.node_endpoints, dialect),
        error=ErrorCode(partition.error_code),
    )
