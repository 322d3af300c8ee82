"""The Unattached role: a replica without a leader to follow, such as a new node or a voter that has learned of a newer epoch.

It may know the leader's id but not its endpoints, and then queries its peers for them.
"""

from __future__ import annotations

from odradek.raft.election_state import ElectionState
from odradek.raft.messages import NO_LEADER, KnownLeader
from odradek.raft.roles.role import Role
from odradek.raft.voters import VoterKey


class Unattached(Role):
    """Waits for a leader, and starts a pre-vote at `election_deadline_ms`. An observer has no deadline."""

    __slots__ = ("_election_deadline_ms", "_voted")

    def __init__(self, *, leader: KnownLeader, voted: VoterKey | None, election_deadline_ms: int | None) -> None:
        super().__init__(leader)
        self._voted = voted
        self._election_deadline_ms = election_deadline_ms

    @property
    def voted(self) -> VoterKey | None:
        return self._voted

    def election(self) -> ElectionState:
        return ElectionState(epoch=self.epoch, leader_id=self.leader_id, voted=self._voted)

    def deadline_ms(self) -> int | None:
        return self._election_deadline_ms

    def _put_off(self, until_ms: int) -> None:
        self._election_deadline_ms = until_ms

    def grants_pre_vote(self) -> bool:
        return True

    def grants_vote(self, candidate: VoterKey) -> bool:
        if self._voted is not None:
            return self._voted.matches(candidate)
        return self.leader_id == NO_LEADER
