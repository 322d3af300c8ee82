"""Handles Vote, BeginQuorumEpoch and EndQuorumEpoch (KIP-595, KIP-996).

Requests are validated in the same order as in Apache Kafka (`KafkaRaftClient.java`).
"""

from __future__ import annotations

from odradek.base.backoff import Backoff
from odradek.base.error_codes import ErrorCode
from odradek.raft.effects import Respond
from odradek.raft.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    VoteRequest,
    VoteResponse,
)
from odradek.raft.replica import Replica
from odradek.raft.roles.candidate import Candidate
from odradek.raft.roles.follower import Follower
from odradek.raft.roles.leader import Leader
from odradek.raft.roles.prospective import Prospective
from odradek.raft.roles.resigned import Resigned
from odradek.raft.roles.unattached import Unattached


def on_vote_requested(replica: Replica, ticket: int, request: VoteRequest, now_ms: int) -> None:
    """Grant or reject a vote. A granted vote is persisted before the response is sent."""
    error = _vote_error(replica, request)
    is_granted = False
    if error is ErrorCode.NONE:
        if request.epoch > replica.epoch:
            replica.learn_epoch(request.epoch, now_ms)
        if request.voter is not None and not request.voter.matches(replica.key):
            error = ErrorCode.INVALID_VOTER_KEY
        else:
            is_granted = _grants(replica, request)
            if is_granted and not request.is_pre_vote and isinstance(replica.role, Unattached) and replica.role.voted is None:
                replica.vote_for(request.candidate, now_ms)
    replica.do(Respond(ticket, VoteResponse(leader=replica.role.leader, is_granted=is_granted, error=error)))


def on_vote(replica: Replica, node_id: int, request: VoteRequest, response: VoteResponse, now_ms: int) -> None:
    """Handle a Vote response as a candidate or prospective."""
    role = replica.role
    if response.error is not ErrorCode.NONE:
        replica.peers.pause(node_id, now_ms)
    elif isinstance(role, Prospective) and request.is_pre_vote:
        role.ballots.count(node_id, is_granted=response.is_granted)
        if role.ballots.is_won:
            replica.stand(now_ms)
    elif isinstance(role, Candidate) and not request.is_pre_vote:
        role.ballots.count(node_id, is_granted=response.is_granted)
        if role.ballots.is_won:
            replica.lead(role.ballots, now_ms)


def on_epoch_begun(replica: Replica, ticket: int, request: BeginQuorumEpochRequest, now_ms: int) -> None:
    """Handle a BeginQuorumEpoch request from a new leader."""
    error = ErrorCode.NONE
    if request.leader.epoch < replica.epoch:
        error = ErrorCode.FENCED_LEADER_EPOCH
    elif replica.has_missed_restore(request.leader.epoch):
        error = ErrorCode.UNKNOWN_LEADER_EPOCH
    elif request.leader.leader_id < 0:
        error = ErrorCode.INVALID_REQUEST
    else:
        replica.learn(request.leader, now_ms, is_from_leader=True)
        if request.voter is not None and not request.voter.matches(replica.key):
            error = ErrorCode.INVALID_VOTER_KEY
    replica.do(Respond(ticket, BeginQuorumEpochResponse(leader=replica.role.leader, error=error)))


def on_epoch_begin_acknowledged(replica: Replica, node_id: int, response: BeginQuorumEpochResponse, now_ms: int) -> None:
    """Handle a BeginQuorumEpoch response. The voter has one interval to start fetching before it is notified again."""
    if isinstance(replica.role, Leader) and response.error is ErrorCode.NONE:
        replica.role.on_announced(node_id, now_ms)
    else:
        replica.peers.pause(node_id, now_ms)


def on_epoch_ended(replica: Replica, ticket: int, request: EndQuorumEpochRequest, now_ms: int) -> None:
    """Handle a leader's resignation. Voters start elections one after another, the most up-to-date one immediately."""
    error = ErrorCode.NONE
    if request.leader.epoch < replica.epoch:
        error = ErrorCode.FENCED_LEADER_EPOCH
    elif replica.has_missed_restore(request.leader.epoch):
        error = ErrorCode.UNKNOWN_LEADER_EPOCH
    elif request.leader.leader_id < 0:
        error = ErrorCode.INVALID_REQUEST
    else:
        replica.learn(request.leader, now_ms)
        role = replica.role
        if isinstance(role, Follower) and role.leader_id == request.leader.leader_id:
            role.is_orphaned = True
            role.fetch_deadline_ms = now_ms + _successor_delay_ms(replica, request)
    replica.do(Respond(ticket, EndQuorumEpochResponse(leader=replica.role.leader, error=error)))


def on_epoch_end_acknowledged(replica: Replica, node_id: int, response: EndQuorumEpochResponse, now_ms: int) -> None:
    """Handle an EndQuorumEpoch response."""
    if isinstance(replica.role, Resigned) and response.error is ErrorCode.NONE:
        replica.role.unaware.discard(node_id)
    else:
        replica.peers.pause(node_id, now_ms)


def _vote_error(replica: Replica, request: VoteRequest) -> ErrorCode:
    log_end = request.log_end
    # A candidate has no records in its new epoch. A prospective may have records of its current epoch.
    epoch_max = request.epoch if request.is_pre_vote else request.epoch - 1
    if log_end.offset < 0 or log_end.epoch < 0 or log_end.epoch > epoch_max:
        return ErrorCode.INVALID_REQUEST
    if request.epoch < replica.epoch:
        return ErrorCode.FENCED_LEADER_EPOCH
    if replica.has_missed_restore(request.epoch):
        return ErrorCode.UNKNOWN_LEADER_EPOCH
    return ErrorCode.INVALID_REQUEST if request.candidate.node_id < 0 else ErrorCode.NONE


def _grants(replica: Replica, request: VoteRequest) -> bool:
    if replica.is_installing or not _is_up_to_date(replica, request):
        return False
    if (restore := replica.pending_restore) is not None and not restore.may_vote_for(request.log_end.epoch):
        return False
    return replica.role.grants_pre_vote() if request.is_pre_vote else replica.role.grants_vote(request.candidate)


def _is_up_to_date(replica: Replica, request: VoteRequest) -> bool:
    """Whether the candidate's log is at least as up to date as this replica's."""
    candidate, own = request.log_end, replica.log.end
    return (candidate.epoch, candidate.offset) >= (own.epoch, own.offset)


def _successor_delay_ms(replica: Replica, request: EndQuorumEpochRequest) -> int:
    preferred = request.preferred_candidates
    position = next((index for index, key in enumerate(preferred) if key.matches(replica.key)), len(preferred))
    # Each successor waits twice as long as the previous one, so that one election ends before the next starts.
    return 0 if position == 0 else Backoff(replica.timeouts.retry_backoff_ms, replica.timeouts.election_timeout_ms).delay(position)
