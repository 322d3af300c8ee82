"""The Resigned role: a former leader that has stepped down or restarted.

It must not lead the same epoch again. A crash may have lost the end of its log, and it would then write different records at the same
(epoch, offset), a divergence that no replica could detect.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.raft.election_state import ElectionState
from odradek.raft.messages import KnownLeader
from odradek.raft.roles.role import Role
from odradek.raft.voters import VoterKey


class Resigned(Role):
    """`unaware` holds the voters that have not acknowledged the resignation. `successors` is in order of preference."""

    __slots__ = ("_election_deadline_ms", "successors", "unaware")

    def __init__(
        self, *, leader: KnownLeader, election_deadline_ms: int | None, successors: Iterable[VoterKey] = (), unaware: Iterable[int] = ()
    ) -> None:
        super().__init__(leader)
        self._election_deadline_ms = election_deadline_ms
        self.successors = tuple(successors)
        self.unaware = set(unaware)

    def election(self) -> ElectionState:
        return ElectionState(epoch=self.epoch, leader_id=self.leader_id)

    def deadline_ms(self) -> int | None:
        return self._election_deadline_ms

    def _put_off(self, until_ms: int) -> None:
        self._election_deadline_ms = until_ms

    def grants_pre_vote(self) -> bool:
        return True

    def grants_vote(self, candidate: VoterKey) -> bool:
        return False
