"""Tracks the offset ranges that remain to be read. Partitions are read one at a time, in order.

The end offsets are fixed before the first fetch, so that reading to the end terminates. If records are deleted before they are read, the
partition resumes at its new log start offset and the plan records the missing range.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import final

from odradek.base.identifiers import TopicPartition


@final
@dataclass(frozen=True, slots=True)
class OffsetRange:
    """The offsets from `first` (inclusive) to `until` (exclusive)."""

    first: int
    until: int

    def __len__(self) -> int:
        return max(0, self.until - self.first)


@final
@dataclass(frozen=True, slots=True)
class DeletedMeanwhile:
    """Records that were deleted before they could be read."""

    partition: TopicPartition
    offsets: OffsetRange


@final
class ReadingPlan:
    """Call `next_fetch`, then report the outcome with `took` or `begins_at`."""

    def __init__(self, ranges: Mapping[TopicPartition, OffsetRange]) -> None:
        self._left = {partition: offsets for partition, offsets in sorted(ranges.items()) if len(offsets)}
        self.deleted: list[DeletedMeanwhile] = []

    def next_fetch(self) -> tuple[TopicPartition, OffsetRange] | None:
        """The next partition and its remaining range, or None if everything has been read."""
        return next(iter(self._left.items()), None)

    def took(self, partition: TopicPartition, next_offset: int) -> None:
        """Mark the records before `next_offset` as received."""
        until = self._left[partition].until
        if next_offset >= until:
            del self._left[partition]
        else:
            self._left[partition] = OffsetRange(next_offset, until)

    def begins_at(self, partition: TopicPartition, log_start_offset: int) -> bool:
        """Skip to the partition's new log start offset. Return False if no requested record was deleted."""
        wanted = self._left[partition]
        if log_start_offset <= wanted.first:
            return False
        self.deleted.append(DeletedMeanwhile(partition, OffsetRange(wanted.first, min(log_start_offset, wanted.until))))
        self.took(partition, log_start_offset)
        return True
