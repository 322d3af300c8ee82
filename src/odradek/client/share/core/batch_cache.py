"""Keeps the decoded batches of a share session, so that a worker downloads each batch about once.

A broker sends whole batches. A worker that fetches ten records at a time from a batch of 10,000 would download and decode it 1,000 times.
The session therefore names the offsets that it has kept, and an Odradek broker returns only the acquired ranges while they are among them.
The cached records are not locked, so other members can still acquire them.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection
from dataclasses import dataclass
from operator import attrgetter
from typing import Final, final

from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.share.core.locks import SharePartition

CACHED_BYTES_MAX: Final = 32 << 20
# The approximate memory of a decoded record without its key, value and headers.
RECORD_BYTES: Final = 200

_OFFSET: Final = attrgetter("offset")


@final
@dataclass(frozen=True, slots=True)
class DecodedRange:
    """All records from `first_offset` up to `end_offset`, which is exclusive."""

    first_offset: int
    end_offset: int
    records: list[ConsumerRecord]

    def between(self, first_offset: int, end_offset: int) -> list[ConsumerRecord]:
        return self.records[bisect_left(self.records, first_offset, key=_OFFSET) : bisect_left(self.records, end_offset, key=_OFFSET)]


@final
@dataclass(frozen=True, slots=True)
class CachedRange:
    decoded: DecodedRange
    leader_epoch: int
    size_bytes: int


@final
class BatchCache:
    """At most one range for each partition. A range that exceeds the memory limit is not kept."""

    def __init__(self) -> None:
        self.ranges: dict[SharePartition, CachedRange] = {}

    def omitted(self, partition: SharePartition, first_acquired: int, leader_epoch: int) -> DecodedRange | None:
        """Return the records that the broker has omitted from a response, by the rule of its `CachedOffsets.first_missing`."""
        cached = self.ranges.get(partition)
        if cached is None or cached.leader_epoch != leader_epoch:
            return None
        return cached.decoded if cached.decoded.first_offset <= first_acquired < cached.decoded.end_offset else None

    def update(self, partition: SharePartition, decoded: DecodedRange, last_acquired: int, leader_epoch: int) -> None:
        """Keep the newly decoded records if some of them follow the acquired ones. A redelivery does not replace later records."""
        cached = self.ranges.get(partition)
        if cached is not None and cached.leader_epoch == leader_epoch and decoded.end_offset <= cached.decoded.end_offset:
            return
        self.ranges.pop(partition, None)
        if decoded.end_offset <= last_acquired + 1:
            return
        size_bytes = sum(map(_size_of, decoded.records))
        if size_bytes + sum(other.size_bytes for other in self.ranges.values()) <= CACHED_BYTES_MAX:
            self.ranges[partition] = CachedRange(decoded, leader_epoch, size_bytes)

    def keep_only(self, partitions: Collection[SharePartition]) -> None:
        self.ranges = {partition: cached for partition, cached in self.ranges.items() if partition in partitions}


def _size_of(record: ConsumerRecord) -> int:
    size_bytes = RECORD_BYTES + len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size_bytes += RECORD_BYTES + len(name) + len(value or b"")
    return size_bytes
