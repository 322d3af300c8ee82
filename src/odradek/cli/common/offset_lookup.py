"""Resolves `--from` and `--until` to offsets, through a consumer."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.cli.common.offset_argument import OffsetArgument
from odradek.client.consumer.consumer import Consumer


async def offsets_of(consumer: Consumer, where: OffsetArgument) -> Mapping[TopicPartition, int]:
    """The offset in each assigned partition."""
    partitions = consumer.assignment
    if where.timestamp_ms is not None:
        return await consumer.offsets_at(where.timestamp_ms, partitions)
    if where.offset is not None and where.offset >= 0:
        return dict.fromkeys(partitions, where.offset)
    if where.offset is None and not where.is_end:
        return await consumer.offsets_at(EARLIEST_TIMESTAMP, partitions)
    starts, ends = [await consumer.offsets_at(timestamp, partitions) for timestamp in (EARLIEST_TIMESTAMP, LATEST_TIMESTAMP)]
    return {partition: max(starts[partition], end + (where.offset or 0)) for partition, end in ends.items()}
