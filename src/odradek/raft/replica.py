"""The state of a metadata log replica, and its role transitions (KIP-595, KIP-853, KIP-996).

Every transition goes through `become`, which persists the election state before any other effect of the new role. Roles hold the state of
one epoch, and the replica holds the state that outlives it. `elections`, `log_serving`, `log_following` and `node` decide when transitions
happen.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.base.quick_dataclass import dataclass
from odradek.raft.control_records import VOTERS_NOT_IN_LOG, QuorumHistory, leader_change, quorum_records
from odradek.raft.effects import AppendToLog, Effect, FlushLog, HighWatermarkAdvanced, LeadershipChanged, PersistElection, Respond
from odradek.raft.election_state import ElectionState
from odradek.raft.events import ProposedBatch
from odradek.raft.log_outline import LogOutline
from odradek.raft.messages import NO_LEADER, FetchResponse, KnownLeader, UpdateVoterResponse, VoterChangeResponse
from odradek.raft.peer_requests import PeerRequests
from odradek.raft.restores import Restore, is_later_history
from odradek.raft.roles.ballots import Ballots
from odradek.raft.roles.candidate import Candidate
from odradek.raft.roles.follower import Follower
from odradek.raft.roles.leader import Leader
from odradek.raft.roles.prospective import Prospective
from odradek.raft.roles.resigned import Resigned
from odradek.raft.roles.role import Role
from odradek.raft.roles.unattached import Unattached
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey, VoterSet
from odradek.records.control import ControlRecord, encode_control_batch

# When the leader is known to be gone, followers spread their elections over 1/MISSED_LEADER_PART of the election timeout.
MISSED_LEADER_PART = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftTimeouts:
    """The settings `controller.quorum.*.ms`, and how long a fetch may wait at the leader."""

    election_timeout_ms: int = 1000
    fetch_timeout_ms: int = 2000
    retry_backoff_ms: int = 20
    request_timeout_ms: int = 2000
    fetch_wait_max_ms: int = 500


class Replica:
    """The state of one replica. `local` describes this node as a voter, with its current listeners.

    With `joins_by_itself`, the replica requests to be added as a voter (auto-join). Times are monotonic; `append_time_ms` supplies record
    timestamps.
    """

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
        self._restore = restore
        self.bootstrap = bootstrap
        self.joins_by_itself = joins_by_itself
        self._append_time_ms = append_time_ms
        self.local = local
        self.history = history
        self.log = log
        self.timeouts = timeouts
        self.rng = rng
        self.peers = PeerRequests(timeouts.retry_backoff_ms)
        # All records below this offset are flushed to the local disk.
        self.flushed_offset = log.end_offset
        # A snapshot holds committed records only.
        self.committed_offset = log.start.offset if log.snapshot is None else max(log.start.offset, log.snapshot.offset)
        # While a fetched snapshot replaces the log, the contents of the log are undefined.
        self.is_installing = False
        self._effects: list[Effect] = []
        if restore is not None and self.pending_restore is not None and election.epoch < restore.initial_epoch:
            election = ElectionState(epoch=restore.initial_epoch)
        self._persisted = election
        self._reported = LeadershipChanged(NO_LEADER, -1)
        # If the quorum-state file was lost, the log may have a later epoch. Never start below the log's epoch.
        leader = KnownLeader(election.epoch) if election.epoch >= log.end.epoch else KnownLeader(log.end.epoch)
        self.role: Role = Unattached(leader=leader, voted=self._voted_in(leader.epoch), election_deadline_ms=None)

    @property
    def epoch(self) -> int:
        return self.role.epoch

    @property
    def key(self) -> VoterKey:
        return self.local.key

    @property
    def voters(self) -> VoterSet:
        """The current voter set: the last one in the log, committed or not.

        Raises:
            Misuse: neither the log nor a snapshot contains one.
        """
        if self.history.voters is None:
            raise Misuse("the quorum has no voters")
        return self.history.voters

    @property
    def is_voter(self) -> bool:
        return self.history.voters is not None and self.history.voters.contains(self.key)

    @property
    def may_stand(self) -> bool:
        """Whether this replica may become a candidate: it is a voter, or its removal may be uncommitted.

        The other voters may not have the removal record. They cannot win against this replica's longer log, so without it no leader could
        be elected (Raft dissertation, section 4.2.2).
        """
        return self.history.may_hold(self.key)

    @property
    def pending_restore(self) -> Restore | None:
        """This node's restore, until its log has a record of the new history."""
        restore = self._restore
        return None if restore is None or is_later_history(self.log.end.epoch, restore.abandoned_epoch) else restore

    def has_missed_restore(self, peer_epoch: int) -> bool:
        """Whether this replica must not move to a peer's epoch, because its records are from a history that the peer has abandoned."""
        return is_later_history(peer_epoch, self.epoch) and self.log.end_offset > 0 and self.pending_restore is None

    def do(self, *effects: Effect) -> None:
        """Queue effects after those already queued."""
        self._effects += effects

    def take_effects(self) -> list[Effect]:
        effects, self._effects = self._effects, []
        return effects

    # Role transitions

    def start(self, now_ms: int) -> None:
        """Choose the initial role from the persisted election state."""
        election = self._persisted
        if self.is_voter and self.voters.is_only_voter(self.key):
            self.stand(now_ms)
        elif election.epoch < self.epoch:
            self.detach(KnownLeader(self.epoch), now_ms)
        elif election.leader_id == self.key.node_id:
            self.become(Resigned(leader=KnownLeader(self.epoch, self.key.node_id), election_deadline_ms=self._election_deadline_ms(now_ms)))
        else:
            leader = KnownLeader(self.epoch, election.leader_id)
            self.detach(leader, now_ms)
            self.learn(leader, now_ms)

    def learn(self, leader: KnownLeader, now_ms: int, *, is_from_leader: bool = False) -> None:
        """Handle the epoch and leader that a peer has reported."""
        if leader.epoch < self.epoch:
            return
        is_newer = leader.epoch > self.epoch
        if leader.leader_id in (NO_LEADER, self.key.node_id):
            # Peers may remember a leadership that this node lost with its disk. It must not lead or vote in that epoch again.
            if is_newer:
                self.detach(leader, now_ms)
            return
        if not is_newer and self.role.leader_id not in (NO_LEADER, leader.leader_id):
            return
        is_undecided = isinstance(self.role, Unattached) and (is_from_leader or not isinstance(self.role, Prospective))
        if not is_newer and self.role.leader_id == leader.leader_id and not is_undecided:
            return
        endpoints = leader.endpoints or self._endpoints_of(leader.leader_id)
        if endpoints:
            self.follow(KnownLeader(leader.epoch, leader.leader_id, endpoints), now_ms)
        elif is_newer:
            self.detach(leader, now_ms)

    def learn_epoch(self, epoch: int, now_ms: int) -> None:
        """Move to a newer epoch whose leader is unknown."""
        self.detach(KnownLeader(epoch), now_ms)

    def follow(self, leader: KnownLeader, now_ms: int) -> None:
        """Become a follower of `leader`."""
        # Fetch for a while before checking the voter entry, because the fetched records may already contain the update.
        later_ms = now_ms + self.timeouts.fetch_timeout_ms
        self.become(Follower(leader=leader, voted=self._voted_in(leader.epoch), fetch_deadline_ms=later_ms, voter_check_ms=later_ms))

    def miss_leader(self, follower: Follower, now_ms: int) -> None:
        """Shorten the fetch timeout because the leader is gone. It is randomized, because all followers notice together."""
        follower.has_fetched = False
        early_ms = now_ms + self.rng.randrange(max(self.timeouts.election_timeout_ms // MISSED_LEADER_PART, 1))
        follower.fetch_deadline_ms = min(follower.fetch_deadline_ms, early_ms)

    def detach(self, leader: KnownLeader, now_ms: int) -> None:
        """Become Unattached in the given epoch."""
        deadline_ms = None
        if self.may_stand:
            # Keep a running election timer, so that repeated vote requests cannot keep this replica from starting its own election.
            deadline_ms = self.role.deadline_ms() if isinstance(self.role, Candidate | Unattached) else None
            if deadline_ms is None or deadline_ms <= now_ms:
                deadline_ms = self._election_deadline_ms(now_ms)
        self.become(
            Unattached(
                leader=KnownLeader(leader.epoch, leader.leader_id), voted=self._voted_in(leader.epoch), election_deadline_ms=deadline_ms
            )
        )

    def vote_for(self, candidate: VoterKey, now_ms: int) -> None:
        """Cast this epoch's vote. The election timeout restarts, because the candidate's log is at least as up to date."""
        self.become(Unattached(leader=KnownLeader(self.epoch), voted=candidate, election_deadline_ms=self._election_deadline_ms(now_ms)))

    def canvass(self, now_ms: int) -> None:
        """Become Prospective and start a pre-vote."""
        ballots = Ballots(self.voters, self.key.node_id)
        if ballots.is_won:
            self.stand(now_ms)
            return
        self.become(
            Prospective(
                leader=self.role.leader,
                voted=self._voted_in(self.epoch),
                ballots=ballots,
                election_deadline_ms=self._election_deadline_ms(now_ms),
            )
        )

    def stand(self, now_ms: int) -> None:
        """Become a candidate in a new epoch. A single voter becomes leader immediately."""
        ballots = Ballots(self.voters, self.key.node_id)
        epoch = self.epoch + 1
        if (restore := self.pending_restore) is not None:
            epoch = max(epoch, restore.candidate_epoch(self._append_time_ms()))
        self.become(Candidate(epoch=epoch, key=self.key, ballots=ballots, election_deadline_ms=self._election_deadline_ms(now_ms)))
        if ballots.is_won:
            self.lead(ballots, now_ms)

    def lead(self, ballots: Ballots, now_ms: int) -> None:
        """Become leader and append the epoch's first record, which allows the high watermark to advance."""
        leader = Leader(
            epoch=self.epoch,
            key=self.key,
            endpoints=self.local.endpoints,
            granted_by=ballots.granted_by,
            epoch_start_offset=self.log.end_offset,
            now_ms=now_ms,
        )
        self.become(leader)
        leader.on_own_flush(self.flushed_offset, self.voters)
        leader.described[self.key.node_id] = self.local
        self.write_control(leader, self._epoch_start_records(leader))

    def resign(self, leader: Leader, now_ms: int) -> None:
        """Resign and notify the voters of the preferred successors."""
        successors = leader.successors(self.voters)
        self.become(
            Resigned(
                leader=leader.leader,
                election_deadline_ms=self._election_deadline_ms(now_ms),
                successors=successors,
                unaware=(key.node_id for key in successors),
            )
        )

    def give_way(self, now_ms: int) -> None:
        """Resign, or abandon an election in progress. Votes that are still in flight are ignored."""
        if isinstance(self.role, Leader):
            self.resign(self.role, now_ms)
        elif isinstance(self.role, Prospective | Candidate):
            self.detach(self.role.leader, now_ms)

    def become(self, role: Role) -> None:
        assert role.epoch >= self.epoch, f"the epoch would go from {self.epoch} back to {role.epoch}"
        before, self.role = self.role, role
        self.peers.forget()
        if role.election() != self._persisted:
            self._persisted = role.election()
            self.do(PersistElection(self._persisted))
        leadership = LeadershipChanged(NO_LEADER if isinstance(role, Resigned) else role.leader_id, role.epoch)
        if leadership != self._reported:
            self._reported = leadership
            self.do(leadership)
        if isinstance(before, Leader):
            for ticket in before.parked:
                self.do(Respond(ticket, FetchResponse(leader=role.leader, error=ErrorCode.NOT_LEADER_OR_FOLLOWER)))
            if before.change is not None and before.change.ticket is not None:
                self.do(Respond(before.change.ticket, VoterChangeResponse(leader=role.leader, error=ErrorCode.NOT_LEADER_OR_FOLLOWER)))
            if before.endpoint_check is not None:
                response = UpdateVoterResponse(leader=role.leader, error=ErrorCode.NOT_LEADER_OR_FOLLOWER)
                self.do(Respond(before.endpoint_check.ticket, response))

    # The log

    def append(self, batches: tuple[ProposedBatch, ...], leader: Leader) -> None:
        """Append batches and flush them."""
        base_offset = self.log.end_offset
        self.log.append(leader.epoch, sum(batch.record_count for batch in batches))
        self.do(AppendToLog(base_offset, leader.epoch, batches), FlushLog(self.log.end_offset))

    def write_control(self, leader: Leader, records: Sequence[ControlRecord]) -> None:
        """Append control records in a separate batch. They take effect immediately."""
        base_offset = self.log.end_offset
        batch = encode_control_batch(records, timestamp=self._append_time_ms(), leader_epoch=leader.epoch)
        for index, record in enumerate(records):
            self.history.replay(record, base_offset + index)
        self.append((ProposedBatch(batch, len(records)),), leader)

    def commit(self, end_offset: int) -> None:
        """Mark all records below `end_offset` as committed."""
        if end_offset > self.committed_offset:
            self.committed_offset = end_offset
            self.history.commit(end_offset)
            self.do(HighWatermarkAdvanced(end_offset))

    def _epoch_start_records(self, leader: Leader) -> list[ControlRecord]:
        records = [leader_change(leader.leader_id, self.voters, leader.granted_by)]
        # Voters from the bootstrap snapshot must be written to the log so that followers can read them. A leader whose endpoints differ
        # from those in the log must also update them itself (KIP-853).
        must_write_voters = self.history.voters_offset == VOTERS_NOT_IN_LOG or self.voters.needs_update(self.local)
        if self.history.kraft_version >= 1 and must_write_voters:
            voters = self.voters.with_updated(self.local) if self.is_voter else self.voters
            records += quorum_records(self.history.kraft_version, voters)
        return records

    @property
    def voted(self) -> VoterKey | None:
        return self._voted_in(self.epoch)

    def _voted_in(self, epoch: int) -> VoterKey | None:
        return self._persisted.voted if self._persisted.epoch == epoch else None

    def _endpoints_of(self, node_id: int) -> tuple[VoterEndpoint, ...]:
        voter = None if self.history.voters is None else self.history.voters.by_node_id.get(node_id)
        return () if voter is None else voter.endpoints

    def _election_deadline_ms(self, now_ms: int) -> int:
        # Randomize up to twice the timeout, so that voters that lost their leader together do not start elections together.
        timeout_ms = self.timeouts.election_timeout_ms
        return now_ms + timeout_ms + (self.rng.randrange(timeout_ms) if timeout_ms > 0 else 0)
