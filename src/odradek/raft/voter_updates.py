"""The leader's side of UpdateRaftVoter, with which a voter reports its endpoints and its range of kraft.version (KIP-853).

Requests are validated as in Apache Kafka's `UpdateVoterHandler`. In addition, a new address must pass the `endpoint_check`. A follower
repeats an update that has failed. The response does not wait for the commit.
"""

from __future__ import annotations

from typing import assert_never

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID
from odradek.raft import log_serving, membership
from odradek.raft.effects import Respond, SendRequest
from odradek.raft.endpoint_check import EndpointCheck, Verdict
from odradek.raft.events import RequestFailed, ResponseReceived
from odradek.raft.messages import BeginQuorumEpochRequest, BeginQuorumEpochResponse, UpdateVoterRequest, UpdateVoterResponse
from odradek.raft.replica import Replica
from odradek.raft.roles.leader import Leader
from odradek.raft.voters import Voter, VoterKey


def on_update_requested(replica: Replica, ticket: int, request: UpdateVoterRequest, now_ms: int) -> None:
    leader = replica.role
    voter = request.voter
    error = log_serving.leader_error(replica, request.epoch)
    if error is ErrorCode.NONE and isinstance(leader, Leader):
        error = _validate(replica, leader, voter)
    if error is not ErrorCode.NONE or not isinstance(leader, Leader):
        _respond(replica, ticket, error)
    elif _has_new_address(replica, voter):
        _start_check(replica, leader, ticket, voter, now_ms)
    else:
        _accept(replica, leader, ticket, voter, now_ms)


def on_fetch(replica: Replica, key: VoterKey) -> None:
    check = _current_check(replica)
    if check is not None and key == check.voter.key:
        check.fetches_count += 1


def on_outcome(replica: Replica, outcome: ResponseReceived | RequestFailed) -> None:
    """Record the outcome of a request if it is the probe of the current check."""
    check = _current_check(replica)
    if check is None or outcome.request is not check.probe:
        return
    response = outcome.response if isinstance(outcome, ResponseReceived) else None
    check.is_reached = isinstance(response, BeginQuorumEpochResponse) and response.error is ErrorCode.NONE


def settle(replica: Replica, now_ms: int) -> None:
    """Respond to the held update once its check has a verdict."""
    leader = replica.role
    if not isinstance(leader, Leader) or leader.endpoint_check is None:
        return
    check = leader.endpoint_check
    verdict = check.verdict(now_ms)
    if verdict is None:
        # A second process would not fetch again while its fetch is parked.
        log_serving.end_waits_of(replica, leader, check.voter.key)
        return
    leader.endpoint_check = None
    match verdict:
        case Verdict.ACCEPTED:
            # The voters may have changed during the check.
            error = _validate(replica, leader, check.voter)
        case Verdict.UNCONFIRMED:
            error = ErrorCode.REQUEST_TIMED_OUT
        case Verdict.DUPLICATE:
            error = ErrorCode.DUPLICATE_VOTER
        case _:
            assert_never(verdict)
    if error is ErrorCode.NONE:
        _accept(replica, leader, check.ticket, check.voter, now_ms)
    else:
        _respond(replica, check.ticket, error)


def _validate(replica: Replica, leader: Leader, voter: Voter) -> ErrorCode:
    level = replica.history.kraft_version
    if voter.key.directory_id == ZERO_UUID or not 0 <= voter.kraft_version_minimum <= level <= voter.kraft_version_maximum:
        return ErrorCode.INVALID_REQUEST
    if not membership.has_default_listener(replica, voter):
        return ErrorCode.INVALID_REQUEST
    if _is_dynamic(replica):
        obstacle = membership.obstacle_to_change(replica, leader)
        if obstacle is not None:
            return obstacle.error
    return ErrorCode.NONE if replica.voters.contains(voter.key) else ErrorCode.VOTER_NOT_FOUND


def _has_new_address(replica: Replica, voter: Voter) -> bool:
    """The addresses of a static quorum come from the settings, so an update cannot change them."""
    return _is_dynamic(replica) and replica.voters.by_node_id[voter.key.node_id].endpoints != voter.endpoints


def _start_check(replica: Replica, leader: Leader, ticket: int, voter: Voter, now_ms: int) -> None:
    if leader.endpoint_check is not None:
        _respond(replica, ticket, ErrorCode.REQUEST_TIMED_OUT)
        return
    # The follower must get its response, and then fetch again, before either of its timeouts.
    patience_ms = min(replica.timeouts.request_timeout_ms, replica.timeouts.fetch_timeout_ms)
    probe = BeginQuorumEpochRequest(leader=leader.leader, voter=voter.key)
    leader.endpoint_check = EndpointCheck(
        ticket=ticket, voter=voter, probe=probe, listens_until_ms=now_ms + patience_ms // 4, probe_deadline_ms=now_ms + patience_ms // 2
    )
    replica.do(SendRequest(voter.key.node_id, voter.endpoints, probe))


def _accept(replica: Replica, leader: Leader, ticket: int, voter: Voter, now_ms: int) -> None:
    if _is_dynamic(replica):
        membership.write_voters(replica, leader, replica.voters.with_updated(voter))
    else:
        leader.described[voter.key.node_id] = voter
    leader.on_contact(voter.key, now_ms)
    _respond(replica, ticket, ErrorCode.NONE)


def _respond(replica: Replica, ticket: int, error: ErrorCode) -> None:
    replica.do(Respond(ticket, UpdateVoterResponse(leader=replica.role.leader, error=error)))


def _current_check(replica: Replica) -> EndpointCheck | None:
    return replica.role.endpoint_check if isinstance(replica.role, Leader) else None


def _is_dynamic(replica: Replica) -> bool:
    return replica.history.kraft_version >= membership.DYNAMIC_KRAFT_VERSION
