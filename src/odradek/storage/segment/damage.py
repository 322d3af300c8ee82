"""A range of a segment that is known to be corrupt. Its log serves nothing from it."""

from __future__ import annotations

from odradek.base.quick_dataclass import dataclass
from odradek.storage.segment.segment import Segment


@dataclass(frozen=True, slots=True, kw_only=True)
class Damage:
    """The bytes from `position` to `end_position` held the offsets from `first_offset` to before `end_offset`.

    Reads can continue at `readable_offset`. That is past `end_offset` if a search for `end_offset` would cross a corrupt batch header.
    """

    segment: Segment
    first_offset: int
    position: int
    end_offset: int
    end_position: int
    readable_offset: int
    reason: str

    @property
    def size(self) -> int:
        return self.end_position - self.position
