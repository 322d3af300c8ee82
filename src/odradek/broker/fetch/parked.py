"""A fetch that waits in the purgatory until its partitions have `min_bytes` available (Kafka's `DelayedFetch`).

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Final, final

from odradek.broker.fetch.plan import READ_COMMITTED, FetchParameters, PartitionFetch, read_one
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.purgatory import Parking, Purgatory

BYTES_ALL: Final = 2**31 - 1


@final
class AwaitedPartition:
    """The fetch of one partition, and the number of bytes available at the last check."""

    __slots__ = ("fetch", "size")

    def __init__(self, fetch: PartitionFetch, size: int) -> None:
        self.fetch = fetch
        self.size = size


@final
class ParkedFetch:
    """A delayed fetch. Call `cancel` when its connection closes."""

    __slots__ = ("_awaited", "_finish", "_is_over", "_parameters", "_parking", "_size")

    def __init__(self, finish: Callable[[], None], parameters: FetchParameters, awaited: dict[Partition, AwaitedPartition]) -> None:
        self._finish = finish
        self._parameters = parameters
        self._awaited = awaited
        self._size = 0
        for partition in awaited.values():
            self._size += partition.size
        self._parking: Parking | None = None
        self._is_over = False

    @property
    def is_over(self) -> bool:
        """Whether the fetch has completed or was cancelled."""
        return self._is_over

    def park(self, purgatory: Purgatory, deadline_ms: int) -> None:
        """Start waiting. Completes immediately if the purgatory is full."""
        self._parking = purgatory.park(self, self._awaited, deadline_ms)

    def include(self, partition: Partition, fetch: PartitionFetch) -> None:
        """Also wait for a partition of the session that was idle when the request arrived."""
        if not self._is_over and self._parking is not None and partition not in self._awaited:
            self._awaited[partition] = AwaitedPartition(fetch, 0)
            self._parking.add_key(partition)

    def cancel(self) -> None:
        """Stop waiting without sending a response."""
        if not self._is_over and self._parking is not None:
            self._is_over = True
            self._parking.cancel()

    def hurry(self) -> None:
        """Complete now with the available data."""
        if not self._is_over and self._parking is not None:
            self._parking.cancel()
            self.expire()

    def try_complete(self, key: Hashable) -> bool:
        """Recount the available bytes of the partition `key`, which has changed."""
        assert isinstance(key, Partition)
        # Reading for a follower records its fetch offset. That can advance the high watermark and wake all waiters, so this method can be
        # re-entered while it runs or while the response is being built.
        if self._is_over:
            return True
        awaited = self._awaited[key]
        if not self._is_satisfied_by_new_records(key, awaited.fetch) and not self._recount(key, awaited):
            return self._is_over
        if not self._is_over:
            self._is_over = True
            self._finish()
        return True

    def _is_satisfied_by_new_records(self, partition: Partition, fetch: PartitionFetch) -> bool:
        """Whether one byte is enough and there are local records to return. The response reads them, so they need no counting."""
        parameters = self._parameters
        if parameters.bytes_min > 1 or fetch.bytes_max <= 0:
            return False
        log = partition.log
        if parameters.replica_id >= 0:
            end_offset = log.log_end_offset
        else:
            end_offset = partition.consumer_end(parameters.isolation_level == READ_COMMITTED)
        return fetch.offset < end_offset and not log.is_offline and fetch.offset >= log.local_log_start_offset

    def _recount(self, partition: Partition, awaited: AwaitedPartition) -> bool:
        """Read the partition, and return whether the fetch should respond."""
        fetch = awaited.fetch
        result = read_one(partition, fetch, self._parameters, BYTES_ALL, True)
        # DeleteRecords waits until every follower has the new log start offset.
        is_to_delete = 0 <= fetch.log_start_offset < result.log_start_offset
        if result.error != 0 or result.diverging_epoch >= 0 or is_to_delete:
            return True
        size = min(result.size, fetch.bytes_max)
        self._size += size - awaited.size
        awaited.size = size
        return self._size >= self._parameters.bytes_min

    def expire(self) -> None:
        """Respond with the available data, because the deadline has passed."""
        self._is_over = True
        self._finish()
