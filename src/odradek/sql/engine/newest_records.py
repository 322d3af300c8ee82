"""Reads the last committed records of each partition of a topic."""

from __future__ import annotations

from collections import deque
from typing import Final

from odradek.client import ConsumerRecord
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.sql.adhoc.raw_records import records_of
from odradek.sql.engine.cluster import Cluster

_RECORDS_PER_PARTITION: Final = 32


async def newest_records(cluster: Cluster, topic: str) -> list[ConsumerRecord]:
    """Raises ClientError."""
    partitions, reader = await cluster.partitions([topic]), PartitionReader(cluster.admin.requester, cluster.timeout_s)
    starts, ends = await cluster.start_offsets(partitions), await reader.ends(partitions)
    found: list[ConsumerRecord] = []
    for partition, end in ends.items():
        last: deque[ConsumerRecord] = deque(maxlen=_RECORDS_PER_PARTITION)
        span = _RECORDS_PER_PARTITION
        # The last offsets can be tombstones, or belong to aborted transactions.
        while not last and end > starts[partition]:
            first = max(starts[partition], end - span)
            async for read in reader.read(ReadingPlan({partition: OffsetRange(first, end)})):
                last.extend(record for records in records_of(read) for record in records if record.value is not None)
            end, span = first, 4 * span
        found += last
    return found
