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

    The follower's fetch offset is still recorded, so that it does not appear dead.
    """
    reading, held_back = [], []
    for fetch in fetches:
        partition = locate(fetch, partitions)
        if partition is None or throttle.may_copy(partition, parameters.replica_id):
            reading.append(fetch)
            continue
        result = read_one(partition, fetch, parameters, 0, False)
        if result.error == NO_ERROR and result.diverging_epoch < 0:
            held_back.append(result)
        else:
            reading.append(fetch)
    return reading, held_back
