"""Withholds records from followers whose replication is throttled (KIP-73)."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.base.error_codes import NO_ERROR
from odradek.broker.fetch.plan import FetchParameters, PartitionFetch, PartitionResult, locate, read_one
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.replicas.replication_throttle import ReplicationThrottle


def hold_back(
    throttle: ReplicationThrottle, fetches: Sequence[PartitionFetch], parameters: FetchParameters, partitions: PartitionRegistry
) -> tuple[list[PartitionFetch], list[PartitionResult]]:
    """Return the fetches to read, and empty results for the throttled partitions.

    The follower's fetch offset is still recorded, so that it does not appear dead. Partitions take turns, because a fetch session moves
    those that returned records to its end.
    """
    reading, held_back = [], []
    admitted_bytes = 0
    for fetch in fetches:
        partition = locate(fetch, partitions)
        burst_bytes = None if partition is None else throttle.burst_bytes(partition, parameters.replica_id)
        if partition is None or burst_bytes is None or fetch.offset >= partition.log.log_end_offset:
            reading.append(fetch)
            continue
        result = read_one(partition, fetch, parameters, 0, False)
        # This very fetch may show that the follower has caught up.
        if result.error != NO_ERROR or result.diverging_epoch >= 0 or throttle.burst_bytes(partition, parameters.replica_id) is None:
            reading.append(fetch)
        elif admitted_bytes >= burst_bytes:
            held_back.append(result)
        else:
            admitted_bytes += fetch.bytes_max
            reading.append(fetch)
    return reading, held_back
