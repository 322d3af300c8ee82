"""Which records of a source partition came from the flow's own target.

With the identity policy, a topic can be mirrored in one direction, and after a failover in the other. The opposite flow has recorded what
it wrote, so this flow skips exactly those records, and copies all others.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, final

from odradek.mirror.core.copied_offsets import CopiedOffsets
from odradek.mirror.core.copy_state import CopyState

_OFFSET_MAX: Final = (1 << 63) - 1
_REMEDY: Final = "delete the topic in the target to copy all of it"


@final
@dataclass(frozen=True, slots=True)
class Origin:
    """The opposite flow's view: `offsets` maps the target's offsets to the source's, and `state` describes the source partition."""

    # The source has the target's records before this offset of the target.
    copied_until: int
    # None if MirrorMaker 2 made the copies, which does not record where it wrote them.
    state: CopyState | None
    offsets: CopiedOffsets

    def new_ranges(self, wanted: range) -> Iterator[range]:
        """The parts of `wanted` that can have records that did not come from the target."""
        if self.state is not None:
            yield from self.state.other_ranges(wanted)
        elif wanted:
            yield wanted

    def next_new(self, offset: int) -> int:
        """The first offset from `offset` on that can have a record that did not come from the target."""
        return next(self.new_ranges(range(offset, _OFFSET_MAX))).start

    def is_returning(self, offset: int) -> bool:
        """Whether the record at this source offset came from the target."""
        if self.state is None or offset >= self.state.end:
            return False
        if not any(offset in other for other in self.state.others):
            return True
        return offset < self.state.mixed_until and self.offsets.has_copy(offset)

    def obstacle(self, offset: int) -> str | None:
        """Why a flow at this source offset cannot tell new records from returning ones. It is at 0 until it has copied a record."""
        if self.state is None:
            reason = "MirrorMaker 2 copied this topic from the target, and did not record where those copies end"
            return f"{reason}; {_REMEDY}" if offset == 0 else None
        if self.next_new(offset) < self.state.mixed_until and self.offsets.may_be_thinned:
            return f"records from the target and new records alternate too often to be told apart; {_REMEDY}"
        return None
