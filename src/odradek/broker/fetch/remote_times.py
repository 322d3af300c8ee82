"""Timestamp lookups in a log that is partly only in the remote store (`RemoteLogOffsetReader`, `DelayedRemoteListOffsets`).

The store is searched first, because it has the oldest records. Offsets that are also on disk are searched locally. If segments leave the
disk during the search, it continues in the store before moving on to the local log.

A segment that is not checked may have records that its index misses. It is scanned once, unless it was copied long before the wanted time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from functools import partial
from typing import Final, Generic, TypeVar, final

from odradek.broker.fetch import local_times
from odradek.broker.fetch.remote_threads import RemoteThreads
from odradek.broker.replicas.partition import Partition
from odradek.storage.log.unset_timestamps import Span, scan_segment, unindexed_records
from odradek.storage.segment.log_slice import LogSlice
from odradek.storage.segment.segment import TimestampAt
from odradek.storage.tiered.reading.log_parts import RemotePart, unbroken_parts
from odradek.storage.tiered.reading.reader import RemoteReader
from odradek.storage.tiered.reading.remote_logs import RemoteLogs
from odradek.storage.tiered.reconciliation import find_log_start
from odradek.storage.tiered.remote_segment import RemoteSegment
from odradek.storage.tiered.store import NotInStore, StoreUnavailable

T = TypeVar("T")

# By default, Kafka accepts no record that is further in the future.
FUTURE_MS_MAX: Final = 3_600_000
SCANS_MAX: Final = 10_000


@final
class _Read(Generic[T]):
    """One job for the threads that read the store."""

    def __init__(self, work: Callable[[], T]) -> None:
        self._work = work
        self._over = asyncio.Event()
        self.failure: Exception | None = None

    def run(self) -> None:
        try:
            self._result = self._work()
        except Exception as error:  # re-raised in the tasks that await the result
            self.failure = error

    def end(self) -> None:
        self._over.set()

    async def result(self) -> T:
        await self._over.wait()
        if self.failure is not None:
            raise self.failure
        return self._result


@final
class RemoteTimes:
    """Timestamp lookups in the tiered logs of one node."""

    __slots__ = ("_logs", "_reader", "_scans", "_threads", "_trusts_timestamps")

    def __init__(self, logs: RemoteLogs, reader: RemoteReader, threads: RemoteThreads, *, trusts_timestamps: bool = False) -> None:
        self._trusts_timestamps = trusts_timestamps
        self._scans: dict[bytes, _Read[list[Span]]] = {}
        self._logs = logs
        self._reader = reader
        self._threads = threads

    async def first_at_or_after(self, partition: Partition, timestamp: int, disk_pool: Executor) -> TimestampAt | None:
        """The first record of the whole log whose timestamp is at least `timestamp`.

        Raises:
            StoreError: the store did not return the data, or the remote log metadata is not loaded yet.
            CorruptRecords: the store returned invalid batches.
            StorageFailure: the local disk could not be read.
        """
        log = partition.log
        record_bytes_max = log.configuration.max_decompressed_message_bytes
        offset = log.log_start_offset
        while offset < log.local_log_start_offset:
            searched_to = log.local_log_start_offset
            remote_log = self._logs.remote_log(partition.topic_id, partition.index)
            if remote_log is None:
                raise StoreUnavailable(f"this node has not loaded the remote log metadata of {partition.topic_partition} yet")
            offset = max(offset, find_log_start(remote_log, log.leader_epochs, log.log_start_offset, searched_to).recorded)
            unbroken, end_offset = unbroken_parts(remote_log, log.leader_epochs, offset, searched_to)
            for part in unbroken:
                if (found := await self._first_in(part, timestamp, offset, record_bytes_max)) is not None:
                    return found
            if end_offset < searched_to:
                # The record could be in the missing segment. A later offset would make the consumer skip it.
                raise NotInStore(f"the remote log metadata has no segment with offset {end_offset}")
            offset = searched_to
        found = await local_times.first_at_or_after(log, timestamp, disk_pool)
        return found if offset >= log.local_log_start_offset else await self.first_at_or_after(partition, timestamp, disk_pool)

    async def _first_in(self, part: RemotePart, timestamp: int, first_offset: int, record_bytes_max: int) -> TimestampAt | None:
        remote, found = part.segment, None
        if remote.max_timestamp_ms >= timestamp:
            found = await self._read(partial(self._reader.first_at_or_after, [part], timestamp, first_offset, record_bytes_max))
        latest_ms = max(remote.max_timestamp_ms, remote.event_timestamp_ms + FUTURE_MS_MAX)
        if self._trusts_timestamps or remote.is_checked or latest_ms < timestamp:
            return found
        end_offset = part.upper_bound if found is None else found.offset
        for span in await self._spans_of(remote) if first_offset < end_offset else ():
            offsets = range(max(span.start_offset, first_offset), min(span.end_offset, end_offset))
            if (
                offsets
                and span.max_timestamp >= timestamp
                and (earlier := await self._read(partial(self._find, remote, offsets, timestamp)))
            ):
                return earlier
        return found

    async def _spans_of(self, remote: RemoteSegment) -> list[Span]:
        """Concurrent lookups share a scan, and it continues when they time out."""
        scan = self._scans.get(remote.segment_id)
        if scan is None or scan.failure is not None:
            scan = self._scans[remote.segment_id] = self._start(lambda: scan_segment(self._reader.open(remote).log.file(), remote.size))
            if len(self._scans) > SCANS_MAX:
                del self._scans[next(iter(self._scans))]
        return await scan.result()

    def _find(self, remote: RemoteSegment, offsets: range, timestamp: int) -> TimestampAt | None:
        segment = self._reader.open(remote)
        for position, header in segment.batches(offsets.start, offsets.stop):
            piece = LogSlice(segment.log.file(), position, int(header.size), int(header.next_offset()))
            for record in unindexed_records(piece, offsets.start):
                if record.timestamp >= timestamp and record.offset in offsets:
                    return record
        return None

    async def _read(self, work: Callable[[], T]) -> T:
        read = self._start(work)
        try:
            return await read.result()
        finally:
            self._threads.give_up(read)

    def _start(self, work: Callable[[], T]) -> _Read[T]:
        read = _Read(work)
        if not self._threads.begin(read):
            raise StoreUnavailable("the queue of remote reads is full")
        return read
