"""The start or end of a range of records, as a user specifies it."""

from __future__ import annotations

from dataclasses import field
from typing import Final, final

from odradek.base.quick_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True)
class Position:
    """An offset, a number of records before the end (a negative `offset`), or a timestamp. With none, it is the log start or end."""

    offset: int | None = None
    timestamp_ms: int | None = None
    is_end: bool = False
    # Names the zone that was assumed, if the user's text had none.
    zone_note: str | None = field(default=None, compare=False)

    @property
    def count_from_end(self) -> int:
        """10 for `-10`, and 0 for everything that does not count from the end."""
        return max(0, -(self.offset or 0))


BEGINNING: Final = Position()
END: Final = Position(is_end=True)


def time_window(start: Position, until: Position) -> range | None:
    """The timestamps of a range that ends at a time, or None for other ranges.

    Producers set timestamps, so any offset can hold a record of the window. A reader must continue to END and test each record.
    """
    if until.timestamp_ms is None:
        return None
    return range(-(2**63) if start.timestamp_ms is None else start.timestamp_ms, until.timestamp_ms)
