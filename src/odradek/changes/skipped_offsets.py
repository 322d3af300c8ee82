"""What a SQL server tells the sinks of a source's table about the unreadable records that the table's owner has accepted to omit."""

from __future__ import annotations

from typing import Final

import msgspec


class SkippedOffsets(msgspec.Struct, frozen=True, omit_defaults=True):
    """It applies to the topic whose hexadecimal id starts with `topic_id`. A range is a partition, a first and a last offset."""

    topic_id: str = ""
    ranges: tuple[tuple[int, int, int], ...] = ()
    covers_all: bool = False

    def covers(self, partition: int, offset: int) -> bool:
        return self.covers_all or any(number == partition and first <= offset <= last for number, first, last in self.ranges)


NO_SKIPS: Final = SkippedOffsets()
