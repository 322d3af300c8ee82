"""The wire format of BeginQuorumEpoch. Version 1 adds the leader's endpoints and the target voter (KIP-853)."""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import METADATA_TOPIC_NAME
from odradek.protocol.messages import begin_quorum_epoch as wire
from odradek.raft.messages import BeginQuorumEpochRequest, BeginQuorumEpochResponse, KnownLeader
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
from odradek.raft.wire.vote import ANY_VOTER


def encode_request(request: BeginQuorumEpochRequest, dialect: Dialect) -> wire.BeginQuorumEpochRequest:
    partition = wire.BeginQuorumEpochRequestPartitionData(leader_id=request.leader.leader_id, leader_epoch=request.leader.epoch)
    message = wire.BeginQuorumEpochRequest(
        cluster_id=dialect.cluster_id,
        topics=[wire.BeginQuorumEpochRequestTopicData(topic_name=METADATA_TOPIC_NAME, partitions=[partition])],
        leader_endpoints=[wire.LeaderEndpoint(name=end.name, host=end.host, port=end.port) for end in request.leader.endpoints],
    )
    if request.voter is not None:
        message.voter_id = request.voter.node_id
        partition.voter_directory_id = request.voter.directory_id
    return message


def decode_request(message: wire.BeginQuorumEpochRequest, dialect: Dialect) -> BeginQuorumEpochRequest:
    """Raises:
    RequestRefused: the request is for another cluster, or for another partition.
    """
    check_cluster(dialect, message.cluster_id)
    topics = [(topic.topic_name, topic.partitions) for topic in message.topics]
    partition = requested(only_partition(topics, lambda it: it.partition_index))
    endpoints = tuple(VoterEndpoint(end.name, end.host, end.port) for end in message.leader_endpoints)
    return BeginQuorumEpochRequest(
        leader=KnownLeader(partition.leader_epoch, partition.leader_id, endpoints),
        voter=None if message.voter_id == ANY_VOTER else VoterKey(message.voter_id, partition.voter_directory_id),
    )


def encode_response(response: BeginQuorumEpochResponse, version: int, dialect: Dialect) -> wire.BeginQuorumEpochResponse:
    partition = wire.BeginQuorumEpochResponsePartitionData(
        error_code=response.error, leader_id=response.leader.leader_id, leader_epoch=response.leader.epoch
    )
    endpoints = leader_endpoint(response.leader, dialect, wire.NodeEndpoint) if version >= LEADER_ENDPOINTS_VERSION_MIN else []
    return wire.BeginQuorumEpochResponse(
        topics=[wire.BeginQuorumEpochResponseTopicData(topic_name=METADATA_TOPIC_NAME, partitions=[partition])], node_endpoints=endpoints
    )


def decode_response(message: wire.BeginQuorumEpochResponse, dialect: Dialect) -> BeginQuorumEpochResponse:
    """Raises ProtocolViolation if the response is not for the metadata log."""
    topics = [(topic.topic_name, topic.partitions) for topic in message.topics]
    partition = responded(only_partition(topics, lambda it: it.partition_index), message.error_code)
    return BeginQuorumEpochResponse(
        leader=known_leader(partition.leader_epoch, partition.leader_id, message.node_endpoints, dialect),
        error=ErrorCode(partition.error_code),
    )
