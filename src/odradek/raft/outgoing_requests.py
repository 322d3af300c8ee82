"""Decides which requests a replica sends in each role, and when."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.base.identifiers import ZERO_UUID
from odradek.base.quick_tuple import NamedTuple
from odradek.raft import membership
from odradek.raft.effects import SendRequest
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import (
    BeginQuorumEpochRequest,
    EndQuorumEpochRequest,
    FetchRequest,
    FetchSnapshotRequest,
    PeerRequest,
    VoteRequest,
)
from odradek.raft.replica import Replica
from odradek.raft.roles.candidate import Candidate
from odradek.raft.roles.follower import Follower
from odradek.raft.roles.leader import Leader
from odradek.raft.roles.prospective import Prospective
from odradek.raft.roles.resigned import Resigned
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey

# Bootstrap addresses have no node id and get negative ids. -1 already means no leader.
FIRST_BOOTSTRAP_ID = -2


class Peer(NamedTuple):
    """A request destination for which only a key and endpoints are known."""

    key: VoterKey
    endpoints: tuple[VoterEndpoint, ...]


def send_due(replica: Replica, now_ms: int) -> int | None:
    """Send all requests that are due. Return when the next one is due if no other event occurs, or None."""
    next_due_ms: int | None = None
    for peer in _peers(replica):
        due_ms = _due_ms(replica, peer.key)
        if due_ms is None:
            continue
        if due_ms > now_ms:
            next_due_ms = due_ms if next_due_ms is None else min(next_due_ms, due_ms)
            continue
        request = _request(replica, peer, now_ms)
        replica.peers.on_sent(peer.key.node_id, request)
        alternatives = _alternatives(replica, peer) if isinstance(request, VoteRequest) else ()
        replica.do(SendRequest(peer.key.node_id, peer.endpoints, request, alternatives))
    return next_due_ms


def _due_ms(replica: Replica, peer: VoterKey) -> int | None:
    """Return when a request to `peer` is due, or None while another request to it is in flight."""
    free_at_ms = replica.peers.free_at_ms(peer.node_id)
    role = replica.role
    if free_at_ms is None or not isinstance(role, Leader):
        return free_at_ms
    return max(free_at_ms, role.announce_at_ms(peer, replica.timeouts.fetch_timeout_ms // 2))


# Called for every event, and every request between replicas is an event, so it reuses existing objects.
def _peers(replica: Replica) -> Sequence[Voter | Peer]:
    role = replica.role
    if isinstance(role, Leader):
        return _voters(replica)
    if isinstance(role, Prospective | Candidate):
        undecided = role.ballots.open
        return [peer for peer in _voters(replica) if peer.key.node_id in undecided]
    if isinstance(role, Resigned):
        return [peer for peer in _voters(replica) if peer.key.node_id in role.unaware]
    if replica.is_installing or replica.flushed_offset < replica.log.end_offset:
        return []
    if isinstance(role, Follower):
        return [Peer(VoterKey(role.leader_id), role.leader.endpoints)]
    # Leader discovery: query the voters and the bootstrap servers. The voters in the log may have moved or been replaced while this node
    # was down.
    return [*_voters(replica), *(Peer(VoterKey(FIRST_BOOTSTRAP_ID - index), (end,)) for index, end in enumerate(replica.bootstrap))]


def _voters(replica: Replica) -> list[Voter]:
    voters = replica.history.voters
    if voters is None:
        return []
    own_id = replica.local.key.node_id
    return [voter for node_id, voter in voters.by_node_id.items() if node_id != own_id]


def _alternatives(replica: Replica, peer: Voter | Peer) -> tuple[VoterEndpoint, ...]:
    """The bootstrap servers at which a voter may be now. Only a leader can store a new address, so moved voters must first elect one."""
    if peer.key.directory_id == ZERO_UUID:
        return ()
    excluded = {*replica.local.endpoints, *peer.endpoints}
    if not replica.voters.needs_update(replica.local):
        # Voters can have exchanged their addresses only if this one has moved too.
        excluded.update(endpoint for voter in _voters(replica) for endpoint in voter.endpoints)
    return tuple(endpoint for endpoint in replica.bootstrap if endpoint not in excluded)


def _request(replica: Replica, peer: Voter | Peer, now_ms: int) -> PeerRequest:
    role = replica.role
    if isinstance(role, Leader):
        return BeginQuorumEpochRequest(leader=role.leader, voter=peer.key)
    if isinstance(role, Resigned):
        return EndQuorumEpochRequest(leader=role.leader, preferred_candidates=role.successors)
    if isinstance(role, Prospective | Candidate):
        return VoteRequest(
            candidate=replica.key,
            voter=peer.key,
            epoch=role.epoch,
            log_end=replica.log.end,
            is_pre_vote=isinstance(role, Prospective),
        )
    if isinstance(role, Follower) and role.voter_check_ms <= now_ms:
        role.voter_check_ms = now_ms + replica.timeouts.fetch_timeout_ms
        change = membership.own_change(replica, role)
        if change is not None:
            return change
    if isinstance(role, Follower) and role.download is not None:
        return FetchSnapshotRequest(replica=replica.key, epoch=role.epoch, snapshot=role.download.snapshot, position=role.download.position)
    return FetchRequest(
        replica=replica.key,
        epoch=role.epoch,
        log_end=OffsetAndEpoch(*replica.log.end),
        high_watermark=replica.committed_offset,
        wait_max_ms=replica.timeouts.fetch_wait_max_ms,
    )
