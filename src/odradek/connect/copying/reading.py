"""Fetches records after known positions, and proves that those positions still belong to the logs. It raises ClientError."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import LogPosition
from odradek.records.batch import iterate_batches
from odradek.services.upstream.source_topics import SourceTopics, next_offset_of

# A list of records becomes one batch of the target.
BATCH_RECORDS: Final = 10_000
# Any divergence starts a repair, so it does not matter where it is.
_LANDMARKS_KEPT: Final = 2


class Fetched(NamedTuple):
    """`position` is the one after the records."""

    read: ReadBatches
    position: LogPosition


async def fetch_after(topics: SourceTopics, wanted: Mapping[TopicPartition, tuple[LogPosition, int]]) -> list[Fetched]:
    """`wanted` has a position and a later offset for each partition. Raises LogDiverged.

    A fetch starts with the last batch that was read. If that is unchanged, the same response proves the history.
    """
    ranges = {partition: range(position.offset - bool(position.landmarks), until) for partition, (position, until) in wanted.items()}
    reads = {read.partition: read for read in await topics.fetch(ranges)}
    unproven = {partition: position for partition, (position, _) in wanted.items() if not _continues(reads[partition], position)}
    if unproven:
        again = await topics.fetch({partition: range(position.offset, wanted[partition][1]) for partition, position in unproven.items()})
        reads |= {read.partition: read for read in again}
        for result in (await topics.check(unproven)).values():
            if isinstance(result, LogDiverged):
                raise result
    fetched = []
    for partition, (position, until) in wanted.items():
        read = ReadBatches(partition, OffsetRange(position.offset, until), reads[partition].fetched)
        advanced = position.with_batches(header for _, header in iterate_batches(read.fetched.batches) if header.base_offset < until)
        fetched.append(Fetched(read, LogPosition(next_offset_of(read), position.topic_id, advanced.landmarks[-_LANDMARKS_KEPT:])))
    return fetched


def _continues(read: ReadBatches, position: LogPosition) -> bool:
    if not position.landmarks:
        return True
    _, first = next(iter(iterate_batches(read.fetched.batches)))
    return read.fetched.next_offset > position.offset and position.landmarks[-1].matches(first) is True
