"""What is left to read of some partitions, each from one offset to before another: partition by partition, in the order of their numbers.

A reader of everything that is there needs an end that does not move on; it is settled before the first fetch. Records can be deleted while
they are waited for: then the partition goes on where it begins now, and the plan knows what is missing.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import final

from odradek.base.identifiers import TopicPartition


@final
@dataclass(frozen=True, slots=True)
class OffsetRange:
    """The offsets from `first` to before `until`."""

    first: int
    until: int

    def __len__(self) -> int:
        return max(0, self.until - self.first)


@final
@dataclass(frozen=True, slots=True)
class DeletedMeanwhile:
    """Records that were gone before they could be read."""

    partition: TopicPartition
    offsets: OffsetRange


@final
class ReadingPlan:
    """Ask `next_fetch`, then say with `took` or `begins_at` what came of it."""

    def __init__(self, ranges: Mapping[TopicPartition, OffsetRange]) -> None:
        self._left = {partition: offsets for partition, offsets in sorted(ranges.items()) if len(offsets)}
        self.deleted: list[DeletedMeanwhile] = []

    def next_fetch(self) -> tuple[TopicPartition, OffsetRange] | None:
        """The partition to read on, and what is wanted of it; None when everything was read."""
        return next(iter(self._left.items()), None)

    def took(self, partition: TopicPartition, next_offset: int) -> None:
        """The records before `next_offset` are here."""
        until = self._left[partition].until
        if next_offset >= until:
            del self._left[partition]
        else:
            self._left[partition] = OffsetRange(next_offset, until)

    def begins_at(self, partition: TopicPartition, log_start_offset: int) -> bool:
        """The partition now begins here. False if it did not lose what was asked for."""
        wanted = self._left[partition]
        if log_start_offset <= wanted.first:
            return False
        self.deleted.append(DeletedMeanwhile(partition, OffsetRange(wanted.first, min(log_start_offset, wanted.until))))
        self.took(partition, log_start_offset)
        return True
