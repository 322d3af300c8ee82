"""Samples an input topic to see whether its keys are in the partitions that a partitioner chooses."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.client import AdminClient, OperationTimedOut, TopicPartition
from odradek.streams.runtime.clients import Clients
from odradek.streams.topology.key_partitioners import KeyPartitioner

# This many offsets are read at each end of each partition.
_SAMPLE_OFFSETS: Final = 500
_TIMEOUT_S: Final = 30.0
_POLL_S: Final = 0.1


async def has_misplaced_key(clients: Clients, admin: AdminClient, topic: str, partition_count: int, partitioner: KeyPartitioner) -> bool:
    """Raises ClientError."""
    if partition_count < 2:
        return False
    partitions = [TopicPartition(topic, index) for index in range(partition_count)]
    starts = (await admin.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=_TIMEOUT_S)).all()
    ends = (await admin.offsets_at(partitions, LATEST_TIMESTAMP, timeout_s=_TIMEOUT_S)).all()
    heads = {partition: range(starts[partition], min(starts[partition] + _SAMPLE_OFFSETS, ends[partition])) for partition in partitions}
    tails = {partition: range(max(heads[partition].stop, ends[partition] - _SAMPLE_OFFSETS), ends[partition]) for partition in partitions}
    for ranges in (heads, tails):
        if any(partitioner(key, partition_count) != partition for key, partition in await _keys(clients, ranges)):
            return True
    return False


async def _keys(clients: Clients, ranges: Mapping[TopicPartition, range]) -> set[tuple[bytes, int]]:
    found: set[tuple[bytes, int]] = set()
    if not (waiting := [partition for partition, offsets in ranges.items() if offsets]):
        return found
    clock = asyncio.get_running_loop().time
    deadline_s = clock() + _TIMEOUT_S
    async with clients.sampling_consumer() as consumer:
        await consumer.assign(waiting)
        for partition in waiting:
            consumer.seek(partition, ranges[partition].start)
        while waiting:
            if clock() > deadline_s:
                raise OperationTimedOut(f"the keys of {waiting[0]} could not be read in time")
            found.update((record.key, record.partition) for record in await consumer.get_many(timeout_s=_POLL_S) if record.key)
            positions = consumer.positions()
            finished = [partition for partition in waiting if positions[partition] >= ranges[partition].stop]
            consumer.pause(finished)
            waiting = [partition for partition in waiting if partition not in finished]
    return found
