"""Decides which records of one partition are late. That depends only on the partition's records, so a backfill repeats each decision.

A record is late if it precedes the partition's newest time by more than the lateness. A time that is ahead by more than the lateness is a
*jump*. It counts only if the next record jumps too, so a single wrong timestamp makes no record late that is in order. With one minute:

    10:00  10:01  10:55  10:02  10:30  16:00  16:01
    -      10:01  10:01  10:02  10:02  10:30  16:01     the newest time after each record
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, final

from odradek.sql.language.types.sql_types import DATE, TIMESTAMP, TIMESTAMP_TZ, TIMESTAMP_US, SqlType
from odradek.streams.records import RawRecord

NO_TIME: Final = -(1 << 62)
_AHEAD_OF_TIMESTAMP_MS_MAX: Final = 3_600_000
DAY_US: Final = 86_400_000_000
# The time types. An integer that holds a time counts milliseconds, unless an expression has scaled it.
UNITS_US: Final[dict[SqlType | None, int]] = {TIMESTAMP_US: 1, TIMESTAMP_TZ: 1, TIMESTAMP: 1_000, DATE: DAY_US}


def storable_ms(time_ms: int) -> int:
    """Offset metadata holds 64 bits."""
    return max(min(time_ms, (1 << 63) - 1), NO_TIME)


def in_ms(times: list[int | None], sql_type: SqlType) -> list[int | None]:
    unit_us = UNITS_US.get(sql_type, 1_000)
    if unit_us == 1_000:
        return times
    return [None if time is None else time * unit_us // 1_000 for time in times]


@final
@dataclass(slots=True)
class PartitionTime:
    """The rows of a final view are in order, so they need no `confirms_jumps`."""

    lateness_ms: int
    confirms_jumps: bool = True
    newest_ms: int = NO_TIME
    # The time of the last record that was not late, if that was a jump.
    jump_ms: int = NO_TIME

    def late_indexes(self, times_ms: Sequence[int | None], records: Sequence[RawRecord]) -> list[int]:
        """Pass the next records and their times. A record without a time is late."""
        late: list[int] = []
        newest_ms, jump_ms, lateness_ms = self.newest_ms, self.jump_ms, self.lateness_ms
        for index, time_ms in enumerate(times_ms):
            if time_ms is None or time_ms < newest_ms - lateness_ms:
                late.append(index)
            elif time_ms > newest_ms + lateness_ms and self.confirms_jumps:
                newest_ms = _after_jump(newest_ms, jump_ms, time_ms, lateness_ms, records[index].timestamp_ms)
                jump_ms = time_ms if time_ms > newest_ms else NO_TIME
            else:
                jump_ms = NO_TIME
                if time_ms > newest_ms:
                    newest_ms = time_ms
        self.newest_ms, self.jump_ms = newest_ms, jump_ms
        return late


def _after_jump(newest_ms: int, previous_ms: int, time_ms: int, lateness_ms: int, timestamp_ms: int) -> int:
    """A producer with a wrong field can jump many times in a row. So no jump takes the time ahead of the records' own timestamps."""
    earlier_ms, later_ms = sorted((previous_ms, time_ms))
    if previous_ms == NO_TIME or NO_TIME < newest_ms <= timestamp_ms + _AHEAD_OF_TIMESTAMP_MS_MAX < earlier_ms:
        return newest_ms
    return supported_ms(earlier_ms, later_ms, lateness_ms)


def supported_ms(earlier_ms: int, later_ms: int, lateness_ms: int) -> int:
    """The newest time that two records support."""
    return later_ms if later_ms <= earlier_ms + lateness_ms else earlier_ms
