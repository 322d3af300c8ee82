"""The Candidate role: a voter that runs for election in a new epoch. It persists its own vote before requesting others."""

from __future__ import annotations

from odradek.raft.election_state import ElectionState
from odradek.raft.messages import KnownLeader
from odradek.raft.roles.ballots import Ballots
from odradek.raft.roles.role import Role
from odradek.raft.voters import VoterKey


class Candidate(Role):
    """Counts the votes of one epoch."""

    __slots__ = ("_election_deadline_ms", "_key", "ballots")

    def __init__(self, *, epoch: int, key: VoterKey, ballots: Ballots, election_deadline_ms: int) -> None:
        super().__init__(KnownLeader(epoch))
        self._key = key
        self.ballots = ballots
        self._election_deadline_ms = election_deadline_ms

    def election(self) -> ElectionState:
        return ElectionState(epoch=self.epoch, voted=self._key)

    def deadline_ms(self) -> int | None:
        return self._election_deadline_ms

    def _put_off(self, until_ms: int) -> None:
        self._election_deadline_ms = until_ms

    def grants_pre_vote(self) -> bool:
        return True

    def grants_vote(self, candidate: VoterKey) -> bool:
        return False
