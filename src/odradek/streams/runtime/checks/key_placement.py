"""Reads the keys of input topics to see whether they are in the partitions that a partitioner chooses."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Collection, Mapping
from contextlib import aclosing
from typing import Final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.client import AdminClient, ConsumerRecord, OperationTimedOut, TopicPartition
from odradek.streams.runtime.batch_scans import keys_fit
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.input_queues import by_partition
from odradek.streams.topology.key_partitioners import KeyPartitioner

# A sample has this many offsets of each partition.
SAMPLE_OFFSETS: Final = 500
_TIMEOUT_S: Final = 30.0
_POLL_S: Final = 0.1
_POLL_RECORDS: Final = 10_000


async def has_misplaced_key(clients: Clients, admin: AdminClient, topic: str, partition_count: int, partitioner: KeyPartitioner) -> bool:
    """Sample both ends of each partition. Raises ClientError."""
    if partition_count < 2:
        return False
    logs = await log_ranges(admin, [TopicPartition(topic, index) for index in range(partition_count)])
    heads = {partition: offsets[:SAMPLE_OFFSETS] for partition, offsets in logs.items()}
    tails = {partition: offsets[SAMPLE_OFFSETS:][-SAMPLE_OFFSETS:] for partition, offsets in logs.items()}
    for ranges in (heads, tails):
        async with aclosing(read_batches(clients, ranges)) as batches:
            async for partition, records in batches:
                if not keys_fit(records, 0, partitioner, partition_count, partition.partition):
                    return True
    return False


async def log_ranges(admin: AdminClient, partitions: Collection[TopicPartition]) -> dict[TopicPartition, range]:
    """The offsets that each partition has now. Raises ClientError."""
    starts = (await admin.offsets_at(list(partitions), EARLIEST_TIMESTAMP, timeout_s=_TIMEOUT_S)).all()
    ends = (await admin.offsets_at(list(partitions), LATEST_TIMESTAMP, timeout_s=_TIMEOUT_S)).all()
    return {partition: range(starts[partition], ends[partition]) for partition in partitions}


async def read_batches(
    clients: Clients, ranges: Mapping[TopicPartition, range], *, is_processed: bool = False
) -> AsyncGenerator[tuple[TopicPartition, list[ConsumerRecord]]]:
    """Yield the records in these ranges, in non-empty runs of one partition. Raises ClientError."""
    if not (waiting := [partition for partition, offsets in ranges.items() if offsets]):
        return
    clock = asyncio.get_running_loop().time
    deadline_s = clock() + _TIMEOUT_S
    async with clients.sampling_consumer(is_processed=is_processed) as consumer:
        await consumer.assign(waiting)
        for partition in waiting:
            consumer.seek(partition, ranges[partition].start)
        while waiting:
            if clock() > deadline_s:
                raise OperationTimedOut(f"the keys of {waiting[0]} could not be read in time")
            for partition, records in by_partition(await consumer.get_many(_POLL_RECORDS, timeout_s=_POLL_S)):
                deadline_s, end = clock() + _TIMEOUT_S, ranges[partition].stop
                if wanted := records if records[-1].offset < end else [record for record in records if record.offset < end]:
                    yield partition, wanted
            positions = consumer.positions()
            finished = [partition for partition in waiting if positions[partition] >= ranges[partition].stop]
            consumer.pause(finished)
            waiting = [partition for partition in waiting if partition not in finished]
