"""Reads the end of a sink's topics ahead of the sink, without moving its group's offsets."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.client import Consumer, ConsumerRecord, TopicPartition

# The last offsets can be transaction markers and tombstones.
OFFSETS_PER_PARTITION: Final = 20
TIMEOUT_S: Final = 15.0
_POLL_S: Final = 0.1


async def read_newest(settings: Mapping[str, Any], topics: Collection[str], on_record: Callable[[ConsumerRecord], None]) -> None:
    """`settings` are those of the sink's consumer. Raises ClientError or TimeoutError."""
    without_group = {name: value for name, value in settings.items() if not name.startswith("group.")} | {"enable.auto.commit": "false"}
    async with asyncio.timeout(TIMEOUT_S), Consumer(settings=without_group) as consumer:
        partitions = [TopicPartition(topic, index) for topic in topics for index in range(await consumer.partition_count(topic))]
        starts, ends = await consumer.offsets_at(EARLIEST_TIMESTAMP, partitions), await consumer.offsets_at(LATEST_TIMESTAMP, partitions)
        await consumer.assign(partitions)
        for partition in partitions:
            consumer.seek(partition, max(starts[partition], ends[partition] - OFFSETS_PER_PARTITION))
        while any(position < ends[partition] for partition, position in consumer.positions().items()):
            for record in await consumer.get_many(timeout_s=_POLL_S):
                on_record(record)
