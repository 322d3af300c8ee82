"""A fetch that waits for records from the remote store (`DelayedRemoteFetch`, KIP-405).

It completes when all its remote reads have finished, when this node can no longer serve one of its partitions, or after
`remote.fetch.max.wait.ms`. Partitions with unfinished reads are returned empty, as at the log end, and the client fetches again. As in
Kafka, the request's `min_bytes` and maximum wait are ignored.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.compiled_constants import NO_ERROR
from odradek.broker.fetch.plan import READ_COMMITTED, FetchParameters, PartitionFetch, PartitionResult, read_one
from odradek.broker.fetch.remote_reads import RemoteRead, RemoteReads
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.purgatory import Parking, Purgatory
from odradek.net.output import FileRange
from odradek.storage.tiered.reading.read_only_file import HeldRange

ALL_READ: Final = 0


@final
class RemoteFetches:
    """Creates the remote parts of fetches. `wait_max_ms` is called for each fetch."""

    __slots__ = ("_clock", "_reads", "_wait_max_ms")

    def __init__(self, reads: RemoteReads, clock: Clock, wait_max_ms: Callable[[], int]) -> None:
        self._reads = reads
        self._clock = clock
        self._wait_max_ms = wait_max_ms

    @property
    def is_throttled(self) -> bool:
        """Whether the remote fetch quota is exceeded."""
        return self._reads.is_throttled

    def make(self, parameters: FetchParameters, finish: Callable[[], None]) -> RemoteFetch:
        """Create the remote part of a fetch whose response `finish` sends. Call `begin` next."""
        return RemoteFetch(self._reads, parameters, finish, self._clock.monotonic_ms() + self._wait_max_ms())


@final
class RemoteFetch:
    """The remote part of one fetch. `finish` builds the response and calls `fill` to add the remote records."""

    __slots__ = ("_deadline_ms", "_finish", "_is_over", "_parameters", "_parking", "_read_by_key", "_reads", "_unread_count")

    def __init__(self, reads: RemoteReads, parameters: FetchParameters, finish: Callable[[], None], deadline_ms: int) -> None:
        self._reads = reads
        self._deadline_ms = deadline_ms
        self._parameters = parameters
        self._finish = finish
        self._parking: Parking | None = None
        self._read_by_key: dict[Hashable, RemoteRead] = {}
        self._unread_count = ALL_READ
        self._is_over = False

    @property
    def is_over(self) -> bool:
        """Whether the response was sent, or is not wanted any more."""
        return self._is_over

    def begin(self, results: Sequence[PartitionResult], purgatory: Purgatory) -> None:
        """Start the remote reads of `results` and park until they finish. The fetch may complete immediately."""
        partitions = []
        for result in results:
            if result.remote is None or result.partition is None:
                continue
            read = self._reads.begin(result.partition, result.remote, is_committed=self._parameters.isolation_level == READ_COMMITTED)
            self._read_by_key[result.fetch.key] = read
            if not read.is_over:
                self._unread_count += 1
                read.waiting.append(self._on_read)
                partitions.append(result.partition)
        if self._unread_count == ALL_READ:
            self.expire()
        else:
            self._parking = purgatory.park(self, partitions, self._deadline_ms)

    def fill(self, results: Sequence[PartitionResult]) -> list[PartitionResult]:
        """Add the outcome of the finished reads to the current `results`."""
        return [result if result.remote is None else self._filled(result) for result in results]

    def _filled(self, result: PartitionResult) -> PartitionResult:
        read = self._read_by_key.get(result.fetch.key)
        partition, remote = result.partition, result.remote
        assert remote is not None
        if read is None or partition is None or not read.is_over or read.key.offset != remote.offset:
            return result
        if read.error != NO_ERROR:
            return PartitionResult(result.fetch, partition, read.error)
        records = read.records
        if records is not None and records.size:
            # Each response needs its own range, because sending consumes it.
            file = records.file
            view = file.view if isinstance(file, HeldRange) else None
            result.records, result.size = FileRange(file, records.position, records.size, view), records.size
            if result.aborted is not None:
                result.aborted = [(it.producer_id, it.first_offset) for it in read.aborted]
        elif read.next_offset > remote.offset:
            # The offsets in between have no records, and the next record is in the local log.
            moved = _at(result.fetch, read.next_offset)
            local = read_one(partition, moved, self._parameters, remote.bytes_max, remote.at_least_one)
            local.fetch = result.fetch
            return local
        return result

    # Events

    def cancel(self) -> None:
        """Abandon the fetch without responding."""
        if not self._is_over:
            self._is_over = True
            self._leave()

    def hurry(self) -> None:
        """Respond now with the records that are available."""
        if not self._is_over:
            self.expire()

    def try_complete(self, key: Hashable) -> bool:
        """Handle a change of the partition `key`. Only losing the partition matters, because its remote data does not change with it."""
        assert isinstance(key, Partition)
        if not self._is_over and key.refusal(-1, is_leader_required=self._parameters.is_leader_required) == NO_ERROR:
            return False
        if not self._is_over:
            self.expire()
        return True

    def expire(self) -> None:
        """Respond with the reads that have finished."""
        self._is_over = True
        self._leave()
        self._finish()

    def _on_read(self) -> None:
        self._unread_count -= 1
        if self._unread_count == ALL_READ and not self._is_over:
            self.expire()

    def _leave(self) -> None:
        if self._parking is not None:
            self._parking.cancel()
        for read in self._read_by_key.values():
            self._reads.leave(read, self._on_read)


def _at(fetch: PartitionFetch, offset: int) -> PartitionFetch:
    """A copy of `fetch` that starts at `offset`."""
    return PartitionFetch(fetch.topic, fetch.topic_id, fetch.index, offset, fetch.bytes_max, fetch.current_leader_epoch)
