"""The Leader role: the only replica that appends in its epoch. It tracks the progress of all other replicas.

The high watermark is the largest offset that a majority of voters has flushed. It advances only past a record of the leader's own epoch,
because an older record can be overwritten even if a majority has it (Raft, section 5.4.2). The LeaderChange record at `epoch_start_offset`
makes this possible immediately.

A leader resigns if a majority has not fetched for too long (check quorum), because it has been replaced or cannot commit.
"""

from __future__ import annotations

from odradek.base.quick_dataclass import dataclass
from odradek.raft.election_state import ElectionState
from odradek.raft.endpoint_check import EndpointCheck
from odradek.raft.messages import FetchRequest, KnownLeader
from odradek.raft.roles.role import Role
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey, VoterSet

# Observers that have not fetched for this long are dropped (`LeaderState.OBSERVER_SESSION_TIMEOUT_MS`).
OBSERVER_SESSION_MS = 300_000
NEVER_MS = -1


@dataclass(slots=True)
class Progress:
    """The replication progress of `key`. `end_offset` is flushed on that replica. A time of -1 means never."""

    key: VoterKey
    end_offset: int = 0
    fetched_at_ms: int = NEVER_MS
    caught_up_at_ms: int = NEVER_MS
    # The leader's log end offset at the previous fetch. A replica that has reached it was caught up as of that fetch.
    leader_end_at_fetch: int = 0


@dataclass(frozen=True, slots=True)
class ParkedFetch:
    """A fetch that is waiting for new records or a new high watermark."""

    request: FetchRequest
    deadline_ms: int


@dataclass(slots=True, kw_only=True)
class VoterChange:
    """A pending voter change: an addition of `added`, or a removal of `removed`.

    `ticket` identifies the request and is None once it is answered. `offset` is the voters record's offset, or None until it is written.
    """

    ticket: int | None
    deadline_ms: int
    added: Voter | None = None
    removed: VoterKey | None = None
    requested_at_ms: int = NEVER_MS
    is_acknowledged_early: bool = False
    offset: int | None = None

    def take_ticket(self) -> int:
        """Remove and return the ticket, so that the request is answered only once."""
        ticket, self.ticket = self.ticket, None
        assert ticket is not None, "the request has its response"
        return ticket


class Leader(Role):
    """`granted_by` holds the voters that elected this leader. Offsets are end offsets: the next offset to be written."""

    __slots__ = (
        "_announced_at_ms",
        "_key",
        "_listens_until_ms",
        "_progress",
        "_started_at_ms",
        "change",
        "described",
        "endpoint_check",
        "epoch_start_offset",
        "granted_by",
        "high_watermark",
        "parked",
    )

    def __init__(
        self,
        *,
        epoch: int,
        key: VoterKey,
        endpoints: tuple[VoterEndpoint, ...],
        granted_by: frozenset[int],
        epoch_start_offset: int,
        now_ms: int,
    ) -> None:
        super().__init__(KnownLeader(epoch, key.node_id, endpoints))
        self._key = key
        self._started_at_ms = now_ms
        self._listens_until_ms = now_ms
        self.granted_by = granted_by
        self.epoch_start_offset = epoch_start_offset
        self.high_watermark: int | None = None
        self.parked: dict[int, ParkedFetch] = {}
        self._progress: dict[int, Progress] = {key.node_id: Progress(key)}
        self._announced_at_ms: dict[int, int] = {}
        # The voter change in progress.
        self.change: VoterChange | None = None
        self.endpoint_check: EndpointCheck | None = None
        # The voters of a static quorum as reported by UpdateRaftVoter. They are not stored in the log.
        self.described: dict[int, Voter] = {}

    def progress_of(self, key: VoterKey) -> Progress:
        """Return a replica's progress. A replica that returns with a different directory id has lost its data and starts over."""
        progress = self._progress.get(key.node_id)
        if progress is None or not key.matches(progress.key):
            return Progress(key)
        return progress

    def observers(self, voters: VoterSet, now_ms: int) -> list[Progress]:
        """Return the non-voting replicas that have fetched recently."""
        return [
            progress
            for progress in self._progress.values()
            if not voters.contains(progress.key)
            and progress.key.node_id != self.leader_id
            and now_ms - progress.fetched_at_ms < OBSERVER_SESSION_MS
        ]

    def on_own_flush(self, end_offset: int, voters: VoterSet) -> bool:
        """Record that the leader has flushed up to `end_offset`. Return whether the high watermark advanced."""
        own = self._progress[self.leader_id]
        own.end_offset = max(own.end_offset, end_offset)
        return self.advance_high_watermark(voters)

    def on_fetch(self, key: VoterKey, end_offset: int, voters: VoterSet, log_end_offset: int, now_ms: int) -> bool:
        """Record a fetch, which acknowledges all records below `end_offset`. Return whether the high watermark advanced."""
        progress = self._progress[key.node_id] = self.progress_of(key)
        if end_offset >= log_end_offset:
            progress.caught_up_at_ms = now_ms
        elif end_offset >= progress.leader_end_at_fetch and progress.fetched_at_ms != NEVER_MS:
            progress.caught_up_at_ms = max(progress.caught_up_at_ms, progress.fetched_at_ms)
        progress.leader_end_at_fetch = log_end_offset
        progress.end_offset = end_offset
        progress.fetched_at_ms = now_ms
        if not voters.contains(key):
            return False
        self.on_heard()
        return self.advance_high_watermark(voters)

    def on_contact(self, key: VoterKey, now_ms: int) -> None:
        """Record that a replica is alive without advancing its log, as when it fetches a snapshot."""
        progress = self._progress[key.node_id] = self.progress_of(key)
        progress.fetched_at_ms = now_ms

    def advance_high_watermark(self, voters: VoterSet) -> bool:
        """Recompute the high watermark. Return whether it advanced."""
        ends = [self.progress_of(voter.key).end_offset for voter in voters.by_node_id.values()]
        held_by_majority = sorted(ends, reverse=True)[voters.majority - 1]
        if held_by_majority <= self.epoch_start_offset:
            return False
        if self.high_watermark is not None and held_by_majority <= self.high_watermark:
            return False
        self.high_watermark = held_by_majority
        return True

    def quorum_deadline_ms(self, voters: VoterSet, quorum_timeout_ms: int) -> int | None:
        """Return when this leader must resign unless more voters fetch, or None if it is a majority by itself."""
        others = [self._last_contact_ms(voter.key) for voter in voters.by_node_id.values() if voter.key.node_id != self.leader_id]
        needed = voters.majority - (1 if voters.contains(self._key) else 0)
        return None if needed == 0 else max(sorted(others, reverse=True)[needed - 1] + quorum_timeout_ms, self._listens_until_ms)

    def announce_at_ms(self, key: VoterKey, interval_ms: int) -> int:
        """Return when to send BeginQuorumEpoch to a voter that is not fetching."""
        last = max(self._announced_at_ms.get(key.node_id, NEVER_MS), self.progress_of(key).fetched_at_ms)
        return self._started_at_ms if last == NEVER_MS else last + interval_ms

    def on_announced(self, node_id: int, now_ms: int) -> None:
        """Record that a voter has acknowledged BeginQuorumEpoch."""
        self._announced_at_ms[node_id] = now_ms

    def successors(self, voters: VoterSet) -> list[VoterKey]:
        """Return the other voters, most up-to-date first."""
        others = [voter.key for voter in voters.by_node_id.values() if voter.key.node_id != self.leader_id]
        return sorted(others, key=lambda key: (-self.progress_of(key).end_offset, key.node_id))

    def _last_contact_ms(self, key: VoterKey) -> int:
        return max(self.progress_of(key).fetched_at_ms, self._started_at_ms)

    def election(self) -> ElectionState:
        return ElectionState(epoch=self.epoch, leader_id=self.leader_id)

    def deadline_ms(self) -> int | None:
        deadlines = [parked.deadline_ms for parked in self.parked.values()]
        if self.change is not None:
            deadlines.append(self.change.deadline_ms)
        if self.endpoint_check is not None:
            deadlines.append(self.endpoint_check.deadline_ms())
        return min(deadlines, default=None)

    def _put_off(self, until_ms: int) -> None:
        self._listens_until_ms = until_ms

    def grants_pre_vote(self) -> bool:
        return False

    def grants_vote(self, candidate: VoterKey) -> bool:
        return False
