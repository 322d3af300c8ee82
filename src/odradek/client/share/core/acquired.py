"""Extracts the acquired records from one partition of a ShareFetch response (`ShareCompletedFetch.java`).

The response has whole batches, which can include records that other members hold. An acquired offset can also lack a record, because it
was compacted or is a transaction marker.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetched_part import ConsumerRecord, FetchedPart
from odradek.client.share.core.batch_cache import DecodedRange
from odradek.protocol.messages.share_fetch import AcquiredRecords

_RECORDS_PER_STEP: Final = 10_000


@dataclass(slots=True)
class Acquired:
    """`records` are paired with their delivery counts. `gaps` have no records. `unread` were missing or corrupt, and must be released.

    `decoded` has the records of the response's batches, including those that were not acquired.
    """

    decoded: DecodedRange
    records: list[tuple[ConsumerRecord, int]] = field(default_factory=list)
    gaps: list[range] = field(default_factory=list)
    unread: list[range] = field(default_factory=list)
    error: CorruptRecords | None = None


def read_acquired(
    partition: TopicPartition,
    data: bytes | memoryview,
    ranges: Sequence[AcquiredRecords],
    *,
    is_checked: bool,
    omitted: DecodedRange | None = None,
) -> Acquired:
    """`omitted` has the records before `data`, if the broker has left them out because the session had them."""
    decoded: list[ConsumerRecord] = []
    first_offset = min(it.first_offset for it in ranges) if omitted is None else omitted.end_offset
    # Every record below this offset has been decoded.
    read_end = first_offset
    corruption = None
    try:
        part = FetchedPart(partition, data, read_end, (), is_checked=is_checked)
        while not part.is_empty:
            records = part.peek(_RECORDS_PER_STEP)
            part.advance(len(records))
            decoded += records
            read_end = part.next_offset
    except CorruptRecords as error:
        corruption = error
    acquired = Acquired(DecodedRange(first_offset, read_end, decoded), error=corruption)
    for it in ranges:
        offset, end = it.first_offset, it.last_offset + 1
        kept = [] if omitted is None else omitted.between(offset, end)
        for record in kept + acquired.decoded.between(offset, end):
            if offset < record.offset:
                acquired.gaps.append(range(offset, record.offset))
            acquired.records.append((record, it.delivery_count))
            offset = record.offset + 1
        if gap := range(offset, min(end, read_end)):
            acquired.gaps.append(gap)
        if unread := range(max(offset, read_end), end):
            acquired.unread.append(unread)
    return acquired
