"""The wire formats of AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter (KIP-853), and the kraft.version range in ApiVersions.

Admin clients also send the first two, and their responses do not include the leader.
"""

from __future__ import annotations

from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages import add_raft_voter as wire_add
from odradek.protocol.messages import api_versions as wire_versions
from odradek.protocol.messages import remove_raft_voter as wire_remove
from odradek.protocol.messages import update_raft_voter as wire_update
from odradek.raft.messages import (
    AddVoterRequest,
    KnownLeader,
    RemoveVoterRequest,
    UpdateVoterRequest,
    UpdateVoterResponse,
    VersionsResponse,
    VoterChangeResponse,
)
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey
from odradek.raft.wire.common import Dialect, check_cluster, leader_endpoint

KRAFT_VERSION: Final = "kraft.version"
# The request timeout. The leader applies its own, shorter limit.
TIMEOUT_MS: Final = 30_000
SOFTWARE_NAME: Final = "odradek-node"
UNKNOWN_LEADER: Final = KnownLeader(-1)


def encode_add_request(request: AddVoterRequest, dialect: Dialect) -> wire_add.AddRaftVoterRequest:
    return wire_add.AddRaftVoterRequest(
        cluster_id=dialect.cluster_id,
        timeout_ms=TIMEOUT_MS,
        voter_id=request.voter.key.node_id,
        voter_directory_id=request.voter.key.directory_id,
        listeners=[wire_add.Listener(name=end.name, host=end.host, port=end.port) for end in request.voter.endpoints],
        ack_when_committed=request.waits_for_commit,
    )


def decode_add_request(message: wire_add.AddRaftVoterRequest, dialect: Dialect) -> AddVoterRequest:
    """Raises:
    RequestRefused: the request is for another cluster.
    """
    check_cluster(dialect, message.cluster_id)
    endpoints = tuple(VoterEndpoint(end.name, end.host, end.port) for end in message.listeners)
    voter = Voter(key=VoterKey(message.voter_id, message.voter_directory_id), endpoints=endpoints)
    return AddVoterRequest(voter=voter, waits_for_commit=message.ack_when_committed)


def encode_add_response(response: VoterChangeResponse, version: int, dialect: Dialect) -> wire_add.AddRaftVoterResponse:
    return wire_add.AddRaftVoterResponse(error_code=response.error, error_message=response.message)


def encode_remove_request(request: RemoveVoterRequest, dialect: Dialect) -> wire_remove.RemoveRaftVoterRequest:
    return wire_remove.RemoveRaftVoterRequest(
        cluster_id=dialect.cluster_id, voter_id=request.voter.node_id, voter_directory_id=request.voter.directory_id
    )


def decode_remove_request(message: wire_remove.RemoveRaftVoterRequest, dialect: Dialect) -> RemoveVoterRequest:
    """Raises:
    RequestRefused: the request is for another cluster.
    """
    check_cluster(dialect, message.cluster_id)
    return RemoveVoterRequest(voter=VoterKey(message.voter_id, message.voter_directory_id))


def encode_remove_response(response: VoterChangeResponse, version: int, dialect: Dialect) -> wire_remove.RemoveRaftVoterResponse:
    return wire_remove.RemoveRaftVoterResponse(error_code=response.error, error_message=response.message)


def decode_change_response(
    message: wire_add.AddRaftVoterResponse | wire_remove.RemoveRaftVoterResponse, dialect: Dialect
) -> VoterChangeResponse:
    return VoterChangeResponse(leader=UNKNOWN_LEADER, error=ErrorCode(message.error_code), message=message.error_message)


def encode_update_request(request: UpdateVoterRequest, dialect: Dialect) -> wire_update.UpdateRaftVoterRequest:
    voter = request.voter
    return wire_update.UpdateRaftVoterRequest(
        cluster_id=dialect.cluster_id,
        current_leader_epoch=request.epoch,
        voter_id=voter.key.node_id,
        voter_directory_id=voter.key.directory_id,
        listeners=[wire_update.Listener(name=end.name, host=end.host, port=end.port) for end in voter.endpoints],
        kraft_version_feature=wire_update.KRaftVersionFeature(
            min_supported_version=voter.kraft_version_minimum, max_supported_version=voter.kraft_version_maximum
        ),
    )


def decode_update_request(message: wire_update.UpdateRaftVoterRequest, dialect: Dialect) -> UpdateVoterRequest:
    """Raises:
    RequestRefused: the request is for another cluster.
    """
    check_cluster(dialect, message.cluster_id)
    levels = message.kraft_version_feature
    voter = Voter(
        key=VoterKey(message.voter_id, message.voter_directory_id),
        endpoints=tuple(VoterEndpoint(end.name, end.host, end.port) for end in message.listeners),
        kraft_version_minimum=levels.min_supported_version,
        kraft_version_maximum=levels.max_supported_version,
    )
    return UpdateVoterRequest(epoch=message.current_leader_epoch, voter=voter)


def encode_update_response(response: UpdateVoterResponse, version: int, dialect: Dialect) -> wire_update.UpdateRaftVoterResponse:
    leader = wire_update.CurrentLeader(leader_id=response.leader.leader_id, leader_epoch=response.leader.epoch)
    for end in leader_endpoint(response.leader, dialect, lambda _, host, port: VoterEndpoint(dialect.listener_name, host, port)):
        leader.host, leader.port = end.host, end.port
    return wire_update.UpdateRaftVoterResponse(error_code=response.error, current_leader=leader)


def decode_update_response(message: wire_update.UpdateRaftVoterResponse, dialect: Dialect) -> UpdateVoterResponse:
    leader = message.current_leader
    endpoints = (VoterEndpoint(dialect.listener_name, leader.host, leader.port),) if leader.host else ()
    return UpdateVoterResponse(leader=KnownLeader(leader.leader_epoch, leader.leader_id, endpoints), error=ErrorCode(message.error_code))


def encode_versions_request() -> wire_versions.ApiVersionsRequest:
    return wire_versions.ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version="1")


def decode_versions_response(message: wire_versions.ApiVersionsResponse) -> VersionsResponse:
    """Return the kraft.version range. A node that does not list the feature supports only level 0."""
    found = next((feature for feature in message.supported_features if feature.name == KRAFT_VERSION), None)
    return VersionsResponse(0, 0) if found is None else VersionsResponse(found.min_version, found.max_version)
