"""The leader side of replication: serves Fetch and FetchSnapshot for the metadata log (KIP-595, KIP-630).

The fetch offset reports how much the replica has flushed, so a fetch can advance the high watermark. A fetch with nothing new to return is
parked.
"""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.raft.effects import Respond, RespondWithRecords, RespondWithSnapshot
from odradek.raft.messages import UNKNOWN_OFFSET, FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse
from odradek.raft.replica import Replica
from odradek.raft.roles.leader import Leader, ParkedFetch
from odradek.raft.voters import VoterKey

# Each replica has at most one live fetch; any others are from abandoned connections. The oldest is answered first at the limit.
PARKED_MAX = 10_000


def on_fetch(replica: Replica, ticket: int, request: FetchRequest, now_ms: int) -> None:
    """Respond to a Fetch, or park it until there are new records or a new high watermark."""
    leader = replica.role
    error = _fetch_error(replica, request)
    if error is not ErrorCode.NONE or not isinstance(leader, Leader):
        replica.do(Respond(ticket, FetchResponse(leader=leader.leader, error=error)))
        return
    if replica.log.needs_snapshot(request.log_end):
        leader.on_contact(request.replica, now_ms)
        replica.do(Respond(ticket, _response(replica, leader, snapshot=replica.log.snapshot)))
        return
    diverging = replica.log.diverges_at(request.log_end)
    if diverging is not None:
        leader.on_contact(request.replica, now_ms)
        replica.do(Respond(ticket, _response(replica, leader, diverging=diverging)))
        return
    if leader.on_fetch(request.replica, request.log_end.offset, replica.voters, replica.log.end_offset, now_ms):
        on_committed(replica, leader)
    if not _respond_if_news(replica, leader, ticket, request):
        if request.wait_max_ms == 0:
            replica.do(Respond(ticket, _response(replica, leader)))
            return
        if len(leader.parked) >= PARKED_MAX:
            oldest = next(iter(leader.parked))
            del leader.parked[oldest]
            replica.do(Respond(oldest, _response(replica, leader)))
        leader.parked[ticket] = ParkedFetch(request, now_ms + request.wait_max_ms)


def on_snapshot_fetch(replica: Replica, ticket: int, request: FetchSnapshotRequest, now_ms: int) -> None:
    """Respond to a FetchSnapshot with a chunk of the snapshot."""
    leader = replica.role
    error = ErrorCode.POSITION_OUT_OF_RANGE if request.position < 0 else leader_error(replica, request.epoch)
    response = FetchSnapshotResponse(leader=leader.leader, snapshot=request.snapshot, position=request.position, error=error)
    if error is not ErrorCode.NONE or not isinstance(leader, Leader):
        replica.do(Respond(ticket, response))
        return
    leader.on_contact(request.replica, now_ms)
    replica.do(RespondWithSnapshot(ticket, request, response))


def on_committed(replica: Replica, leader: Leader) -> None:
    """Commit up to the new high watermark and complete the parked fetches."""
    assert leader.high_watermark is not None
    replica.commit(leader.high_watermark)
    respond_to_parked(replica, leader)


def respond_to_parked(replica: Replica, leader: Leader) -> None:
    """Complete every parked fetch that has new records or a new high watermark."""
    for ticket, parked in list(leader.parked.items()):
        if _respond_if_news(replica, leader, ticket, parked.request):
            del leader.parked[ticket]


def end_waits(replica: Replica, leader: Leader, now_ms: int) -> None:
    """Complete every parked fetch whose maximum wait time has elapsed."""
    for ticket, parked in list(leader.parked.items()):
        if parked.deadline_ms <= now_ms:
            del leader.parked[ticket]
            replica.do(Respond(ticket, _response(replica, leader)))


def end_waits_of(replica: Replica, leader: Leader, key: VoterKey) -> None:
    """Complete the parked fetches of one replica now."""
    for ticket, parked in list(leader.parked.items()):
        if parked.request.replica == key:
            del leader.parked[ticket]
            replica.do(Respond(ticket, _response(replica, leader)))


def _respond_if_news(replica: Replica, leader: Leader, ticket: int, request: FetchRequest) -> bool:
    if request.log_end.offset < replica.log.end_offset:
        replica.do(RespondWithRecords(ticket, request.log_end.offset, _response(replica, leader)))
        return True
    if request.high_watermark < _high_watermark(leader):
        replica.do(Respond(ticket, _response(replica, leader)))
        return True
    return False


def _high_watermark(leader: Leader) -> int:
    return UNKNOWN_OFFSET if leader.high_watermark is None else leader.high_watermark


def _response(replica: Replica, leader: Leader, **news: object) -> FetchResponse:
    return FetchResponse(
        leader=leader.leader,
        high_watermark=_high_watermark(leader),
        log_start_offset=replica.log.start.offset,
        **news,  # type: ignore[arg-type]  # `diverging` or `snapshot`
    )


def _fetch_error(replica: Replica, request: FetchRequest) -> ErrorCode:
    log_end = request.log_end
    if request.wait_max_ms < 0 or log_end.offset < 0 or not 0 <= log_end.epoch <= request.epoch:
        return ErrorCode.INVALID_REQUEST
    return leader_error(replica, request.epoch)


def leader_error(replica: Replica, epoch: int) -> ErrorCode:
    """Validate that this replica is the leader of `epoch`. Return NONE if it is."""
    if epoch < replica.epoch:
        return ErrorCode.FENCED_LEADER_EPOCH
    if epoch > replica.epoch:
        return ErrorCode.UNKNOWN_LEADER_EPOCH
    return ErrorCode.NONE if isinstance(replica.role, Leader) else ErrorCode.NOT_LEADER_OR_FOLLOWER
