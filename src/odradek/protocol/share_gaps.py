"""The gaps of a share partition: the offsets that retention or DeleteRecords removed before the group had finished them.

The share state and its requests carry a `GapSummary` as one int64, with the minute of the last gap above the count. Each gap raises that
number, so the share coordinator keeps the highest one that it receives. An offset reset clears it.
"""

from __future__ import annotations

from typing import Final, NamedTuple

_COUNT_BITS: Final = 37
_COUNT_MAX: Final = (1 << _COUNT_BITS) - 1
_MINUTE_MAX: Final = (1 << (63 - _COUNT_BITS)) - 1
_MS_PER_MINUTE: Final = 60_000


class GapSummary(NamedTuple):
    skipped_count: int = 0
    last_ms: int = 0

    @classmethod
    def unpack(cls, packed: int) -> GapSummary:
        return cls(packed & _COUNT_MAX, (packed >> _COUNT_BITS) * _MS_PER_MINUTE)

    def packed(self) -> int:
        minute = min(self.last_ms // _MS_PER_MINUTE, _MINUTE_MAX)
        return minute << _COUNT_BITS | min(self.skipped_count, _COUNT_MAX)

    def with_gap(self, count: int, now_ms: int) -> GapSummary:
        return GapSummary(self.skipped_count + count, max(self.last_ms, now_ms)) if count > 0 else self
