"""The tally of one election or pre-vote (KIP-996): granted, rejected and outstanding votes."""

from __future__ import annotations

from odradek.raft.voters import VoterSet


class Ballots:
    """Only a voter's first response is counted."""

    __slots__ = ("_granted_by", "_refused_by", "_voters")

    def __init__(self, voters: VoterSet, own_id: int) -> None:
        self._voters = voters
        # A replica that is being removed may have to run once more, but does not count its own vote.
        self._granted_by = {own_id} & voters.by_node_id.keys()
        self._refused_by: set[int] = set()

    @property
    def granted_by(self) -> frozenset[int]:
        """The node ids of the voters that granted their vote, including this node."""
        return frozenset(self._granted_by)

    @property
    def is_won(self) -> bool:
        return len(self._granted_by) >= self._voters.majority

    @property
    def open(self) -> list[int]:
        """The voters that have not responded."""
        return [node_id for node_id in self._voters.by_node_id if node_id not in self._granted_by and node_id not in self._refused_by]

    def count(self, node_id: int, *, is_granted: bool) -> None:
        """Count a response. Responses from non-voters are ignored."""
        if node_id in self.open:
            (self._granted_by if is_granted else self._refused_by).add(node_id)
