"""The base class of the replica roles. A role holds the state and rules of one epoch; only `replica.Replica` changes roles."""

from __future__ import annotations

from abc import abstractmethod
from typing import Final

from odradek.raft.election_state import ElectionState
from odradek.raft.messages import KnownLeader
from odradek.raft.voters import VoterKey


class Role:
    """A role in one epoch. `leader` holds the epoch and its leader, if known.

    This is not an `ABC`, which would make `isinstance` ten times slower. mypy still checks the abstract methods.
    """

    __slots__ = ("_has_listened", "leader")

    def __init__(self, leader: KnownLeader) -> None:
        self.leader: Final = leader
        self._has_listened = False

    @property
    def epoch(self) -> int:
        return self.leader.epoch

    @property
    def leader_id(self) -> int:
        return self.leader.leader_id

    def listen(self, until_ms: int) -> bool:
        """Extend the role's timeout to `until_ms` after a stall. Return whether it was extended.

        This is allowed only once until `on_heard`, so that a node that is always late still times out eventually.
        """
        if self._has_listened:
            return False
        self._has_listened = True
        self._put_off(until_ms)
        return True

    def on_heard(self) -> None:
        """Record contact from the peer that this role is waiting for."""
        self._has_listened = False

    @abstractmethod
    def election(self) -> ElectionState:
        """Return the election state to persist for this role."""

    @abstractmethod
    def deadline_ms(self) -> int | None:
        """Return when this role needs `DeadlineReached`, or None."""

    @abstractmethod
    def _put_off(self, until_ms: int) -> None:
        """Move the role's timeout to `until_ms`."""

    @abstractmethod
    def grants_pre_vote(self) -> bool:
        """Whether this role grants a pre-vote to a replica with an up-to-date log (KIP-996)."""

    @abstractmethod
    def grants_vote(self, candidate: VoterKey) -> bool:
        """Whether this role can still vote for `candidate` in this epoch, provided that its log is up to date."""
