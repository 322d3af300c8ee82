"""The Prospective role: a voter that has lost its leader runs a pre-vote before it starts a new epoch (KIP-996).

Without pre-votes, a voter that was partitioned would return with a higher epoch and depose a healthy leader.
"""

from __future__ import annotations

from odradek.raft.messages import KnownLeader
from odradek.raft.roles.ballots import Ballots
from odradek.raft.roles.unattached import Unattached
from odradek.raft.voters import VoterKey


class Prospective(Unattached):
    """Keeps the previous role's leader and vote, and reverts to them if it has no majority by `election_deadline_ms`."""

    __slots__ = ("ballots",)

    def __init__(self, *, leader: KnownLeader, voted: VoterKey | None, ballots: Ballots, election_deadline_ms: int) -> None:
        super().__init__(leader=leader, voted=voted, election_deadline_ms=election_deadline_ms)
        self.ballots = ballots
