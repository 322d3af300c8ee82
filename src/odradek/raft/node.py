"""The KRaft state machine of one replica: takes events and returns effects, without sockets, disks or clocks (KIP-595, KIP-853).

This module dispatches the events. `replica` holds the state and changes roles, `elections` handles votes and epochs, `log_serving` and
`log_following` are the two sides of replication, and `outgoing_requests` decides which requests each role sends.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Final, assert_never

from odradek.raft import elections, log_following, log_serving, membership, voter_updates
from odradek.raft import outgoing_requests as asking
from odradek.raft.control_records import QuorumHistory
from odradek.raft.effects import Effect, ProposalRefused
from odradek.raft.election_state import ElectionState
from odradek.raft.events import (
    AppendRefused,
    BatchesProposed,
    DeadlineReached,
    Event,
    LogFlushed,
    ProposedBatch,
    RequestFailed,
    RequestReceived,
    ResignRequested,
    ResponseReceived,
    SnapshotInstalled,
    SnapshotWritten,
    Started,
    UpgradeRequested,
)
from odradek.raft.log_outline import LogOutline
from odradek.raft.messages import (
    NO_LEADER,
    AddVoterRequest,
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    KnownLeader,
    PeerRequest,
    RemoveVoterRequest,
    UpdateVoterRequest,
    UpdateVoterResponse,
    VersionsRequest,
    VersionsResponse,
    VoterChangeResponse,
    VoteRequest,
    VoteResponse,
)
from odradek.raft.replica import RaftTimeouts, Replica
from odradek.raft.restores import Restore
from odradek.raft.roles.candidate import Candidate
from odradek.raft.roles.follower import Follower
from odradek.raft.roles.leader import Leader
from odradek.raft.roles.prospective import Prospective
from odradek.raft.roles.resigned import Resigned
from odradek.raft.roles.role import Role
from odradek.raft.roles.unattached import Unattached
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey, VoterSet

# A timer that fires later than 1/LATE_PART of `controller.quorum.fetch.timeout.ms` means that the process was stalled by suspension or
# overload. Messages from peers are then still unread, or the peers were stalled too. The node grants them a grace period; otherwise it
# would lose its leader whenever a laptop resumes from sleep.
LATE_PART: Final = 8


class RaftNode:
    """The local replica. `bootstrap` lists the controllers to query while no voter is known."""

    def __init__(
        self,
        *,
        local: Voter,
        history: QuorumHistory,
        election: ElectionState,
        log: LogOutline,
        timeouts: RaftTimeouts,
        rng: random.Random,
        append_time_ms: Callable[[], int],
        bootstrap: tuple[VoterEndpoint, ...] = (),
        joins_by_itself: bool = False,
        restore: Restore | None = None,
    ) -> None:
        self._replica = Replica(
            local=local,
            history=history,
            election=election,
            log=log,
            timeouts=timeouts,
            rng=rng,
            append_time_ms=append_time_ms,
            bootstrap=bootstrap,
            joins_by_itself=joins_by_itself,
            restore=restore,
        )
        self._next_request_ms: int | None = None

    @property
    def voted_id(self) -> int:
        """The node that this replica voted for in the current epoch, or -1."""
        voted = self._replica.voted
        return -1 if voted is None else voted.node_id

    @property
    def key(self) -> VoterKey:
        return self._replica.key

    @property
    def role(self) -> Role:
        return self._replica.role

    @property
    def epoch(self) -> int:
        return self._replica.epoch

    @property
    def leader(self) -> KnownLeader:
        """The leader known to this node, with its endpoints."""
        return self._replica.role.leader

    @property
    def leader_id(self) -> int:
        return self._replica.role.leader_id

    @property
    def is_leader(self) -> bool:
        return isinstance(self._replica.role, Leader)

    @property
    def is_voter(self) -> bool:
        return self._replica.may_stand

    @property
    def has_to_tell(self) -> bool:
        """Whether this node has resigned and some voter has not acknowledged it yet."""
        role = self._replica.role
        return isinstance(role, Resigned) and bool(role.unaware)

    @property
    def is_whole_quorum(self) -> bool:
        """Whether this node is the only voter."""
        replica = self._replica
        return replica.is_voter and replica.voters.is_only_voter(replica.key)

    def is_followed(self, now_ms: int) -> bool:
        """Whether other replicas fetch from this node or are expected to: other voters, or this leader's observers."""
        role = self._replica.role
        return not self.is_whole_quorum or (isinstance(role, Leader) and bool(role.observers(self._replica.voters, now_ms)))

    @property
    def has_committed_epoch(self) -> bool:
        """Whether this node is the leader and has committed a record of its epoch, and thereby all earlier records."""
        return self.high_watermark is not None

    @property
    def knows_committed_end(self) -> bool:
        """Whether this node knows the high watermark of the current epoch, as its leader or as a caught-up follower."""
        role = self._replica.role
        return self.has_committed_epoch or (isinstance(role, Follower) and role.has_committed_end)

    @property
    def log(self) -> LogOutline:
        return self._replica.log

    @property
    def log_end_offset(self) -> int:
        return self._replica.log.end_offset

    @property
    def high_watermark(self) -> int | None:
        """The leader's high watermark. None on other nodes, and until a record of the leader's epoch is committed."""
        role = self._replica.role
        return role.high_watermark if isinstance(role, Leader) else None

    @property
    def committed_offset(self) -> int:
        """All records below this offset are known to be committed."""
        return self._replica.committed_offset

    @property
    def kraft_version(self) -> int:
        return self._replica.history.kraft_version

    @property
    def committed_quorum(self) -> QuorumHistory:
        """The committed kraft.version and voter set."""
        return self._replica.history.committed

    @property
    def obstacle_to_upgrade(self) -> str | None:
        """The reason why kraft.version cannot be raised now, or None if it can be or already is."""
        return membership.obstacle_to_upgrade(self._replica)

    @property
    def voter_ids(self) -> list[int]:
        """The ids of the voters. Empty if the voters are not known yet."""
        voters = self._replica.history.voters
        return [] if voters is None else sorted(voters.by_node_id)

    @property
    def voters(self) -> VoterSet:
        """The current voter set.

        Raises:
            Misuse: neither the log nor a snapshot contains one.
        """
        return self._replica.voters

    @property
    def pending_restore(self) -> Restore | None:
        return self._replica.pending_restore

    def has_missed_restore(self, peer_epoch: int) -> bool:
        return self._replica.has_missed_restore(peer_epoch)

    def deadline_ms(self) -> int | None:
        """Return when to report `DeadlineReached`, or None if no timer is needed."""
        role = self._replica.role
        deadlines = [role.deadline_ms(), self._next_request_ms]
        if isinstance(role, Leader):
            deadlines.append(self._quorum_deadline_ms(role))
        return min([deadline for deadline in deadlines if deadline is not None], default=None)

    def step(self, event: Event, now_ms: int) -> list[Effect]:
        """Handle one event and return its effects in order.

        Raises:
            CorruptRecords: the leader's response contradicts this log. Nothing was changed.
        """
        self._take(event, now_ms)
        voter_updates.settle(self._replica, now_ms)
        membership.settle(self._replica, now_ms)
        self._next_request_ms = asking.send_due(self._replica, now_ms)
        return self._replica.take_effects()

    def _take(self, event: Event, now_ms: int) -> None:
        replica = self._replica
        # The cases are tried in order, so the events of a fetch come first.
        match event:
            case RequestReceived(ticket, request):
                self._on_request(ticket, request, now_ms)
            case ResponseReceived():
                voter_updates.on_outcome(replica, event)
                self._on_response(event, now_ms)
            case Started():
                replica.start(now_ms)
            case BatchesProposed(batches):
                self._on_proposed(batches)
            case AppendRefused(end_offset):
                self._on_append_refused(end_offset, now_ms)
            case LogFlushed(end_offset):
                self._on_flushed(end_offset)
            case RequestFailed():
                voter_updates.on_outcome(replica, event)
                self._on_failure(event, now_ms)
            case SnapshotInstalled():
                self._on_snapshot_installed(event)
            case SnapshotWritten(snapshot, start):
                replica.log.cut_front(start, snapshot)
            case ResignRequested():
                replica.give_way(now_ms)
            case UpgradeRequested():
                membership.upgrade(replica)
            case DeadlineReached(late_ms):
                self._on_deadline(late_ms, now_ms)
            case _:
                assert_never(event)

    def _on_proposed(self, batches: tuple[ProposedBatch, ...]) -> None:
        replica = self._replica
        if not isinstance(replica.role, Leader):
            replica.do(ProposalRefused())
            return
        replica.append(batches, replica.role)
        log_serving.respond_to_parked(replica, replica.role)

    def _on_append_refused(self, end_offset: int, now_ms: int) -> None:
        replica = self._replica
        replica.log.truncate(end_offset)
        replica.history.truncate(end_offset)
        # The records are committed in the quorum, but this replica does not have them.
        replica.committed_offset = min(replica.committed_offset, end_offset)
        if isinstance(replica.role, Follower):
            replica.role.has_committed_end = False
            replica.peers.pause(replica.role.leader_id, now_ms)

    def _on_flushed(self, end_offset: int) -> None:
        replica = self._replica
        assert end_offset <= replica.log.end_offset, f"flushed to {end_offset}, the log ends at {replica.log.end_offset}"
        replica.flushed_offset = max(replica.flushed_offset, end_offset)
        role = replica.role
        if isinstance(role, Leader) and role.on_own_flush(end_offset, replica.voters):
            log_serving.on_committed(replica, role)

    def _on_request(self, ticket: int, request: PeerRequest, now_ms: int) -> None:
        replica = self._replica
        match request:
            case FetchRequest():
                voter_updates.on_fetch(replica, request.replica)
                log_serving.on_fetch(replica, ticket, request, now_ms)
            case VoteRequest():
                elections.on_vote_requested(replica, ticket, request, now_ms)
            case BeginQuorumEpochRequest():
                elections.on_epoch_begun(replica, ticket, request, now_ms)
            case EndQuorumEpochRequest():
                elections.on_epoch_ended(replica, ticket, request, now_ms)
            case FetchSnapshotRequest():
                log_serving.on_snapshot_fetch(replica, ticket, request, now_ms)
            case AddVoterRequest():
                membership.on_add_requested(replica, ticket, request, now_ms)
            case RemoveVoterRequest():
                membership.on_remove_requested(replica, ticket, request, now_ms)
            case UpdateVoterRequest():
                voter_updates.on_update_requested(replica, ticket, request, now_ms)
            case VersionsRequest():
                raise AssertionError("the node handles this request without its replica")
            case _:
                assert_never(request)

    def _on_response(self, event: ResponseReceived, now_ms: int) -> None:
        """Handle a response. A response to a previous role's request only updates the known leader."""
        replica, node_id, response = self._replica, event.node_id, event.response
        is_awaited = replica.peers.on_done(node_id, event.request)
        role = replica.role
        if isinstance(response, VersionsResponse):
            if is_awaited and isinstance(role, Leader):
                membership.on_versions(replica, role, node_id, response, now_ms)
            return
        if not replica.has_missed_restore(response.leader.epoch):
            replica.learn(response.leader, now_ms)
        if not is_awaited or replica.role is not role:
            return
        if response.leader.epoch != replica.epoch:
            # The peer has an older epoch or another history, or this response type carries no leader. An immediate retry would not help.
            replica.peers.pause(node_id, now_ms)
            return
        match response:
            case FetchResponse():
                if isinstance(role, Follower):
                    log_following.on_fetched(replica, role, response, now_ms)
                else:
                    # This fetch was for leader discovery, and the peer does not know the leader.
                    replica.peers.pause(node_id, now_ms)
            case VoteResponse():
                assert isinstance(event.request, VoteRequest)
                elections.on_vote(replica, node_id, event.request, response, now_ms)
            case BeginQuorumEpochResponse():
                elections.on_epoch_begin_acknowledged(replica, node_id, response, now_ms)
            case EndQuorumEpochResponse():
                elections.on_epoch_end_acknowledged(replica, node_id, response, now_ms)
            case FetchSnapshotResponse():
                if isinstance(role, Follower):
                    log_following.on_snapshot_fetched(replica, role, response, now_ms)
            case UpdateVoterResponse():
                if isinstance(role, Follower):
                    membership.on_updated(replica, role, response, now_ms)
            case VoterChangeResponse():
                pass
            case _:
                assert_never(response)

    def _on_failure(self, event: RequestFailed, now_ms: int) -> None:
        replica, role = self._replica, self._replica.role
        if not replica.peers.on_done(event.node_id, event.request):
            return
        replica.peers.pause(event.node_id, now_ms)
        if isinstance(event.request, VersionsRequest) and isinstance(role, Leader):
            membership.on_versions(replica, role, event.node_id, None, now_ms)
        if event.is_refused and isinstance(role, Follower):
            replica.miss_leader(role, now_ms)

    def _on_snapshot_installed(self, event: SnapshotInstalled) -> None:
        replica = self._replica
        replica.log.begin_after(event.snapshot)
        replica.history = event.history
        replica.flushed_offset = event.snapshot.offset
        replica.is_installing = False
        if isinstance(replica.role, Follower):
            replica.role.download = None
        replica.commit(event.snapshot.offset)

    def _on_deadline(self, late_ms: int, now_ms: int) -> None:
        replica, role = self._replica, self._replica.role
        stood_still = late_ms > replica.timeouts.fetch_timeout_ms // LATE_PART
        listens_until_ms = now_ms + replica.timeouts.fetch_timeout_ms // 2
        if isinstance(role, Leader):
            quorum_deadline_ms = self._quorum_deadline_ms(role)
            is_alone = quorum_deadline_ms is not None and quorum_deadline_ms <= now_ms
            if is_alone and not (stood_still and role.listen(listens_until_ms)):
                replica.resign(role, now_ms)
            else:
                log_serving.end_waits(replica, role, now_ms)
            return
        deadline_ms = role.deadline_ms()
        if deadline_ms is None or deadline_ms > now_ms:
            return
        if stood_still and not _knows_loss(role) and role.listen(listens_until_ms):
            return
        if isinstance(role, Resigned):
            # Move to a new epoch, so that no peer still treats this node as its leader.
            replica.detach(KnownLeader(role.epoch + 1), now_ms)
        elif not replica.may_stand or replica.is_installing:
            # An observer cannot be elected, so it returns to leader discovery.
            replica.detach(role.leader, now_ms)
        elif isinstance(role, Follower) and role.is_orphaned:
            replica.stand(now_ms)
        elif isinstance(role, Prospective):
            self._give_up(role, now_ms)
        elif isinstance(role, Follower | Unattached | Candidate):
            replica.canvass(now_ms)

    def _give_up(self, role: Prospective, now_ms: int) -> None:
        """Abandon a failed pre-vote. The previous leader may still be active."""
        if role.leader_id != NO_LEADER and role.leader.endpoints:
            self._replica.follow(role.leader, now_ms)
        else:
            self._replica.detach(role.leader, now_ms)

    def _quorum_deadline_ms(self, leader: Leader) -> int | None:
        # 1.5 times the followers' fetch timeout (`LeaderState.CHECK_QUORUM_TIMEOUT_FACTOR`).
        return leader.quorum_deadline_ms(self._replica.voters, self._replica.timeouts.fetch_timeout_ms * 3 // 2)


def _knows_loss(role: Role) -> bool:
    """Whether a follower has evidence that its leader is gone, rather than just a timeout."""
    return isinstance(role, Follower) and (role.is_orphaned or not role.has_fetched)


__all__ = ["RaftNode", "RaftTimeouts"]
