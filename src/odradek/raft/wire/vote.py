"""The wire format of Vote. Version 1 adds the target voter, and version 2 adds pre-votes (KIP-853, KIP-996)."""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import METADATA_TOPIC_NAME
from odradek.protocol.messages import vote as wire
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import VoteRequest, VoteResponse
from odradek.raft.voters import VoterKey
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

ANY_VOTER = -1


def encode_request(request: VoteRequest, dialect: Dialect) -> wire.VoteRequest:
    partition = wire.VoteRequestPartitionData(
        replica_epoch=request.epoch,
        replica_id=request.candidate.node_id,
        replica_directory_id=request.candidate.directory_id,
        last_offset_epoch=request.log_end.epoch,
        last_offset=request.log_end.offset,
        pre_vote=request.is_pre_vote,
    )
    message = wire.VoteRequest(
        cluster_id=dialect.cluster_id, topics=[wire.VoteRequestTopicData(topic_name=METADATA_TOPIC_NAME, partitions=[partition])]
    )
    if request.voter is not None:
        message.voter_id = request.voter.node_id
        partition.voter_directory_id = request.voter.directory_id
    return message


def decode_request(message: wire.VoteRequest, dialect: Dialect) -> VoteRequest:
    """Raises:
    RequestRefused: the request is for another cluster, or for another partition.
    """
    check_cluster(dialect, message.cluster_id)
    topics = [(topic.topic_name, topic.partitions) for topic in message.topics]
    partition = requested(only_partition(topics, lambda it: it.partition_index))
    return VoteRequest(
        candidate=VoterKey(partition.replica_id, partition.replica_directory_id),
        voter=None if message.voter_id == ANY_VOTER else VoterKey(message.voter_id, partition.voter_directory_id),
        epoch=partition.replica_epoch,
        log_end=OffsetAndEpoch(partition.last_offset, partition.last_offset_epoch),
        is_pre_vote=partition.pre_vote,
    )


def encode_response(response: VoteResponse, version: int, dialect: Dialect) -> wire.VoteResponse:
    partition = wire.VoteResponsePartitionData(
        error_code=response.error,
        leader_id=response.leader.leader_id,
        leader_epoch=response.leader.epoch,
        vote_granted=response.is_granted,
    )
    endpoints = leader_endpoint(response.leader, dialect, wire.NodeEndpoint) if version >= LEADER_ENDPOINTS_VERSION_MIN else []
    return wire.VoteResponse(
        topics=[wire.VoteResponseTopicData(topic_name=METADATA_TOPIC_NAME, partitions=[partition])], node_endpoints=endpoints
    )


def decode_response(message: wire.VoteResponse, dialect: Dialect) -> VoteResponse:
    """Raises ProtocolViolation if the response is not for the metadata log."""
    topics = [(topic.topic_name, topic.partitions) for topic in message.topics]
    partition = responded(only_partition(topics, lambda it: it.partition_index), message.error_code)
    return VoteResponse(
        leader=known_leader(partition.leader_epoch, partition.leader_id, message.node_endpoints, dialect),
        is_granted=partition.vote_granted,
        error=ErrorCode(partition.error_code),
    )
