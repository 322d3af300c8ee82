"""What a cleaning says of itself."""

from __future__ import annotations

from odradek.base.quick_dataclass import dataclass


@dataclass(slots=True)
class CleaningStatistics:
    """What a cleaning has done so far."""

    read_bytes: int = 0
    # Those of the segments that were written anew, before and after.
    cleaned_bytes: int = 0
    written_bytes: int = 0
    read_records: int = 0
    kept_records: int = 0
    # How full the table of keys was, from 0 to 1.
    keys_ratio: float = 0.0
