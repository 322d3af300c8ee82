"""Keeps a restored quorum apart from the replicas that missed the restore, using only the epochs of ordinary KRaft messages.

A restore makes the quorum's epoch jump, and a replica that has records follows such a jump only if it was restored itself. Peers reject its
lower epoch as they always do, so it can neither vote nor fetch.
"""

from __future__ import annotations

from typing import Final

from odradek.base.quick_dataclass import dataclass
from odradek.base.restored_history import GENERATION_MAX, generation_at

# Far above the epochs of a quorum that was never restored, and below the generation of any restore since 2026.
RESTORED_EPOCH_MIN: Final = 30_000_000
# A replica of a restored quorum may miss fewer elections than this.
HISTORY_GAP_MIN: Final = 10_000


def is_later_history(epoch: int, than: int) -> bool:
    """Whether the quorum was restored between the epoch `than` and `epoch`."""
    return epoch >= max(RESTORED_EPOCH_MIN, than + HISTORY_GAP_MIN)


@dataclass(frozen=True, slots=True)
class Restore:
    """One node's restore. `abandoned_epoch` is the highest quorum epoch in the backup and in the files that it replaced."""

    generation: int
    abandoned_epoch: int

    @property
    def initial_epoch(self) -> int:
        """The epoch before the first election. It does not depend on the time, so a node that is restored late can join the others."""
        # Other replicas may have reached a somewhat higher epoch than this one.
        return max(RESTORED_EPOCH_MIN, self.abandoned_epoch + 2 * HISTORY_GAP_MIN)

    def is_abandoned(self, epoch: int) -> bool:
        return not is_later_history(epoch, self.abandoned_epoch) and not is_later_history(self.abandoned_epoch, epoch)

    def may_vote_for(self, log_epoch: int) -> bool:
        """False for a log from an earlier restore of the same backup, which would win because it is longer."""
        return not is_later_history(log_epoch, self.abandoned_epoch) or log_epoch >= self.generation

    def candidate_epoch(self, wall_ms: int) -> int:
        """The lowest epoch of the new history. Time separates it from lost histories of which no file is left."""
        return max(self.generation, min(generation_at(wall_ms), GENERATION_MAX))
