"""Positions of a command's consumer: resolves `--from` and `--until` to offsets, and rewinds to records that were not printed."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.cli.common.offset_argument import OffsetArgument
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord


async def offsets_of(consumer: Consumer, where: OffsetArgument, partitions: Collection[TopicPartition]) -> Mapping[TopicPartition, int]:
    """The offset that `where` means in each partition."""
    if not partitions:
        return {}
    if where.timestamp_ms is not None:
        return await consumer.offsets_at(where.timestamp_ms, partitions)
    if where.offset is not None and where.offset >= 0:
        return dict.fromkeys(partitions, where.offset)
    if where.offset is None and not where.is_end:
        return await consumer.offsets_at(EARLIEST_TIMESTAMP, partitions)
    starts, ends = [await consumer.offsets_at(timestamp, partitions) for timestamp in (EARLIEST_TIMESTAMP, LATEST_TIMESTAMP)]
    return {partition: max(starts[partition], end + (where.offset or 0)) for partition, end in ends.items()}


def rewind(consumer: Consumer, unprinted: Sequence[ConsumerRecord]) -> Collection[TopicPartition]:
    """Seek to the first of these records in each partition, so that the group does not commit them. Returns the partitions."""
    first_offsets = {TopicPartition(record.topic, record.partition): record.offset for record in reversed(unprinted)}
    for partition, offset in first_offsets.items():
        consumer.seek(partition, offset)
    return first_offsets.keys()
