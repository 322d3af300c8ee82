"""The leader's check of a voter's new endpoints (UpdateRaftVoter), before it writes them to the log.

The voter must respond at its new address, or it could never again be reached for a vote. The probe is a BeginQuorumEpoch, which only the
voter with that node id and directory id acknowledges.

No other process may run as that voter, as the original of a copied data directory does. A response at the old address would not prove that,
because one process can have both addresses. But a follower, also Apache Kafka's, sends no fetch while its update is in flight. So the
leader holds the update briefly, and any fetch with the voter's key during that time comes from a second process.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

from odradek.base.quick_dataclass import dataclass
from odradek.raft.messages import BeginQuorumEpochRequest
from odradek.raft.voters import Voter

# A single process can still have a delayed fetch and its repetition on the way.
DUPLICATE_FETCHES_MIN: Final = 3


class Verdict(Enum):
    ACCEPTED = "accepted"
    UNCONFIRMED = "unconfirmed"
    DUPLICATE = "duplicate"


@dataclass(slots=True, kw_only=True)
class EndpointCheck:
    """The update with `ticket` is held until `listens_until_ms`, and its probe may take until `probe_deadline_ms`.

    `is_reached` is None while the probe is in flight.
    """

    ticket: int
    voter: Voter
    probe: BeginQuorumEpochRequest
    listens_until_ms: int
    probe_deadline_ms: int
    is_reached: bool | None = None
    fetches_count: int = 0

    def deadline_ms(self) -> int:
        return self.probe_deadline_ms if self.is_reached is None else self.listens_until_ms

    def verdict(self, now_ms: int) -> Verdict | None:
        """None while the check continues."""
        if self.fetches_count >= DUPLICATE_FETCHES_MIN:
            return Verdict.DUPLICATE
        if now_ms < self.deadline_ms():
            return None
        if self.is_reached and self.fetches_count == 0:
            return Verdict.ACCEPTED
        return Verdict.UNCONFIRMED
