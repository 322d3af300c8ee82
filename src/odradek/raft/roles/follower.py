"""A replica that fetches from the leader of its epoch: a voter, or an observer such as a broker."""

from __future__ import annotations

from odradek.base.quick_dataclass import dataclass
from odradek.raft.election_state import ElectionState
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import KnownLeader
from odradek.raft.roles.role import Role
from odradek.raft.voters import VoterKey


@dataclass(frozen=True, slots=True)
class SnapshotDownload:
    """A snapshot download with `position` bytes received. `is_whole` is true while it is being installed."""

    snapshot: OffsetAndEpoch
    position: int = 0
    is_whole: bool = False


class Follower(Role):
    """A silent leader counts as lost at `fetch_deadline_ms`. `is_orphaned` is set once the leader is known to have resigned."""

    __slots__ = (
        "_voted",
        "download",
        "fetch_deadline_ms",
        "has_committed_end",
        "has_fetched",
        "is_described",
        "is_orphaned",
        "voter_check_ms",
    )

    def __init__(self, *, leader: KnownLeader, voted: VoterKey | None, fetch_deadline_ms: int, voter_check_ms: int) -> None:
        assert leader.endpoints, f"the address of leader {leader.leader_id} is unknown"
        super().__init__(leader)
        self._voted = voted
        self.fetch_deadline_ms = fetch_deadline_ms
        # When to next check whether this replica's voter entry needs an update, and whether the leader has acknowledged one.
        self.voter_check_ms = voter_check_ms
        self.is_described = False
        self.has_fetched = False
        # Whether the log had reached the leader's high watermark at the last fetch.
        self.has_committed_end = False
        self.is_orphaned = False
        self.download: SnapshotDownload | None = None

    @property
    def voted(self) -> VoterKey | None:
        return self._voted

    def election(self) -> ElectionState:
        return ElectionState(epoch=self.epoch, leader_id=self.leader_id, voted=self._voted)

    def deadline_ms(self) -> int | None:
        return self.fetch_deadline_ms

    def _put_off(self, until_ms: int) -> None:
        self.fetch_deadline_ms = until_ms

    def grants_pre_vote(self) -> bool:
        # Reject pre-votes while the leader is reachable. A follower that has never reached it effectively has no leader.
        return self.is_orphaned or not self.has_fetched

    def grants_vote(self, candidate: VoterKey) -> bool:
        return False
