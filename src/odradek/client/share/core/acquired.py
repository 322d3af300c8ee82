"""Extracts the acquired records from one partition of a ShareFetch response (`ShareCompletedFetch.java`).

The response has whole batches, which can include records that other members hold. An acquired offset can also lack a record, because it
was compacted or is a transaction marker.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetched_part import ConsumerRecord, FetchedPart
from odradek.protocol.messages.share_fetch import AcquiredRecords

_RECORDS_PER_STEP: Final = 10_000


@dataclass(slots=True)
class Acquired:
    """`records` are paired with their delivery counts. `gaps` have no records. `unread` were missing or corrupt, and must be released."""

    records: list[tuple[ConsumerRecord, int]] = field(default_factory=list)
    gaps: list[range] = field(default_factory=list)
    unread: list[range] = field(default_factory=list)
    error: CorruptRecords | None = None


def read_acquired(partition: TopicPartition, data: bytes | memoryview, ranges: Sequence[AcquiredRecords], *, is_checked: bool) -> Acquired:
    acquired = Acquired()
    decoded: list[ConsumerRecord] = []
    # Every record below this offset has been decoded.
    read_end = min(it.first_offset for it in ranges)
    try:
        part = FetchedPart(partition, data, read_end, (), is_checked=is_checked)
        while not part.is_empty:
            records = part.peek(_RECORDS_PER_STEP)
            part.advance(len(records))
            decoded += records
            read_end = part.next_offset
    except CorruptRecords as error:
        acquired.error = error
    offsets = [record.offset for record in decoded]
    for it in ranges:
        offset, end = it.first_offset, it.last_offset + 1
        for record in decoded[bisect_left(offsets, offset) : bisect_left(offsets, end)]:
            if offset < record.offset:
                acquired.gaps.append(range(offset, record.offset))
            acquired.records.append((record, it.delivery_count))
            offset = record.offset + 1
        if gap := range(offset, min(end, read_end)):
            acquired.gaps.append(gap)
        if unread := range(max(offset, read_end), end):
            acquired.unread.append(unread)
    return acquired
