"""Reads records that are only in the remote store, in threads, one part of one segment at a time (`RemoteLogManager.read`).

Data that was read ahead is served directly on the event loop, so a sequential reader needs only the read-ahead threads.

A repeated fetch joins the read in progress, or finds its result in the piece cache. If the store is slower than `remote.fetch.max.wait.ms`,
a consumer therefore gets empty responses for a while and then makes progress. The aborted transactions of a remote segment are collected
once for the whole segment, because they no longer change.

Error codes match Kafka's. A store failure is UNKNOWN_SERVER_ERROR, which clients retry. OFFSET_OUT_OF_RANGE is returned only for offsets
that are known to be gone, because it makes clients reset their position.
"""

from __future__ import annotations

import logging
from collections import Counter, OrderedDict
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, final

from odradek.base.clock import Clock
from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError, StorageFailure
from odradek.base.identifiers import Uuid
from odradek.broker.fetch.plan import RemoteRange
from odradek.broker.fetch.remote_threads import RemoteThreads
from odradek.broker.replicas.partition import Partition
from odradek.replication.quota import RateLimit
from odradek.storage.segment.log_slice import LogSlice
from odradek.storage.segment.segment import Segment
from odradek.storage.segment.transaction_index import AbortedTransaction
from odradek.storage.tiered.reading.log_parts import RemotePart, part_at
from odradek.storage.tiered.reading.reader import FoundTransactions, RemoteReader
from odradek.storage.tiered.reading.remote_logs import RemoteLogs
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import RemoteSegment
from odradek.storage.tiered.store import NotInStore

log = logging.getLogger(__name__)

# The number of segments whose aborted transactions are cached. It exceeds the number that are read concurrently.
SEGMENTS_REMEMBERED_MAX: Final = 1_000
# Each open segment holds its index open. Keeping more segments than there are cached pieces would gain nothing.
SEGMENTS_OPEN_MAX: Final = 32


class ReadKey(NamedTuple):
    """Identifies a read, so that identical reads can be shared."""

    topic_id: Uuid
    partition_index: int
    leader_epoch: int
    offset: int
    bytes_max: int
    upper_bound: int
    at_least_one: bool
    is_committed: bool


@final
class RemoteRead:
    """One read. Once `is_over` is set, it has an `error` or a result, and the `waiting` callbacks are called on the event loop."""

    __slots__ = (
        "_reads",
        "_segments",
        "aborted",
        "error",
        "failure",
        "following",
        "found",
        "found_aborted",
        "is_over",
        "key",
        "local_start_offset",
        "next_offset",
        "opened",
        "part",
        "partition",
        "records",
        "searched_to",
        "waiting",
    )

    def __init__(self, reads: RemoteReads, partition: Partition, key: ReadKey) -> None:
        self._reads = reads
        self.key = key
        self.partition = partition
        self.waiting: list[Callable[[], None]] = []
        self.is_over = False
        self.error = NO_ERROR
        # Complete batches. If there are none, `next_offset` is where the log's next records start.
        self.records: LogSlice | None = None
        self.next_offset = key.offset
        self.aborted: list[AbortedTransaction] = []
        # The input and output of the reader thread.
        self.part: RemotePart | None = None
        self.following: RemoteSegment | None = None
        self._segments: Sequence[RemoteSegment] | None = None
        self.opened: Segment | None = None
        self.found: LogSlice | None = None
        self.found_aborted: FoundTransactions | None = None
        self.failure: Exception | None = None
        # The remote transaction indexes are searched up to `searched_to`. The local log started at `local_start_offset` at that time.
        self.searched_to = 0
        self.local_start_offset = 0

    def look_at(self, part: RemotePart, following: RemoteSegment | None, segments: Sequence[RemoteSegment] | None) -> None:
        """Set `part` as the next part to read. `segments` are searched for its aborted transactions; None skips the search."""
        self.part, self.following, self._segments = part, following, segments
        self.found = self.found_aborted = None

    def run(self) -> None:
        part, reader = self.part, self._reads.reader
        assert part is not None
        try:
            self.opened = reader.open(part.segment)
            self.found = self._slice(self.opened, part, never_waits=False)
            if self._segments is not None and self.found.size:
                self.found_aborted = reader.aborted_transactions(self._segments, part.segment.start_offset, part.upper_bound)
        except Exception as error:  # `end` converts any exception of a store or its library into an error for the client
            self.failure = error

    def is_found_in(self, opened: Segment) -> bool:
        """Try to serve the read from memory, and return whether that succeeded."""
        assert self.part is not None
        if self._segments is not None:
            return False
        try:
            self.found = self._slice(opened, self.part, never_waits=True)
        except OdradekError, OSError:
            # The data nearly always just needs to be downloaded. Any other error recurs in the thread.
            return False
        return True

    def _slice(self, opened: Segment, part: RemotePart, *, never_waits: bool) -> LogSlice:
        key = self.key
        return self._reads.reader.read(
            opened,
            part,
            self.next_offset,
            key.bytes_max,
            upper_bound=key.upper_bound,
            at_least_one=key.at_least_one,
            following=self.following,
            never_waits=never_waits,
        )

    def end(self) -> None:
        try:
            self._reads.on_read(self)
        except Exception as error:  # other fetches may share this read and would otherwise wait forever
            self._reads.on_failure(self, error)


@final
class RemoteReads:
    """The remote reads of one node."""

    __slots__ = (
        "_aborted_by_segment",
        "_clock",
        "_is_failing",
        "_logs",
        "_opened",
        "_rate",
        "_threads",
        "_under_way",
        "bytes_by_topic",
        "errors_by_topic",
        "reader",
        "reads_by_topic",
    )

    def __init__(self, logs: RemoteLogs, reader: RemoteReader, threads: RemoteThreads, rate: RateLimit, clock: Clock) -> None:
        """`rate` limits the total bytes returned to consumers."""
        self.reader = reader
        self._logs = logs
        self._threads = threads
        self._rate = rate
        self._clock = clock
        self._under_way: dict[ReadKey, RemoteRead] = {}
        self._aborted_by_segment: OrderedDict[tuple[Uuid, int], list[AbortedTransaction]] = OrderedDict()
        # By segment id, least recently used first. Only the event loop reads from these.
        self._opened: OrderedDict[Uuid, Segment] = OrderedDict()
        self._is_failing = False
        self.reads_by_topic: Counter[str] = Counter()
        self.bytes_by_topic: Counter[str] = Counter()
        self.errors_by_topic: Counter[str] = Counter()

    @property
    def is_throttled(self) -> bool:
        """Whether recent reads exceed `remote.log.manager.fetch.max.bytes.per.second`."""
        return self._rate.is_exceeded(self._clock.monotonic_ms())

    def begin(self, partition: Partition, wanted: RemoteRange, *, is_committed: bool) -> RemoteRead:
        """Start or join the read of `wanted`. It may complete immediately."""
        key = ReadKey(
            partition.topic_id,
            partition.index,
            partition.leader_epoch,
            wanted.offset,
            wanted.bytes_max,
            wanted.upper_bound,
            wanted.at_least_one,
            is_committed,
        )
        read = self._under_way.get(key)
        if read is None:
            read = self._under_way[key] = RemoteRead(self, partition, key)
            self._go_on(read)
        return read

    def leave(self, read: RemoteRead, waiting: Callable[[], None]) -> None:
        """Remove the callback `waiting`. A read that has not started is abandoned when its last callback is removed."""
        if waiting in read.waiting:
            read.waiting.remove(waiting)
        if not read.waiting and not read.is_over and (read.part is None or self._threads.give_up(read)):
            self._finish(read)

    def on_read(self, read: RemoteRead) -> None:
        """Handle the result of reading one part."""
        if read.failure is not None:
            self.on_failure(read, read.failure)
            return
        self._is_failing = False
        found, part = read.found, read.part
        assert found is not None
        assert part is not None
        if read.opened is not None:
            self._keep(part.segment.segment_id, read.opened)
            read.opened = None
        if not found.size and found.next_offset > read.next_offset:
            # The segment ends in an offset gap, so the next record may be in the next segment.
            read.next_offset = found.next_offset
            self._go_on(read)
            return
        if read.key.is_committed and found.size:
            try:
                aborted = self._aborted_in(read, part)
            except StorageFailure:
                self._finish(read, ErrorCode.KAFKA_STORAGE_ERROR)
                return
            except NotInStore as error:
                self.on_failure(read, error)
                return
            if aborted is None:
                self._go_on(read)
                return
            read.aborted = [it for it in aborted if it.last_offset >= read.key.offset and it.first_offset < found.next_offset]
        read.records, read.next_offset = found, found.next_offset
        self._rate.record(found.size, self._clock.monotonic_ms())
        self._finish(read)

    def on_failure(self, read: RemoteRead, failure: Exception) -> None:
        """Fail a read after a store or decoding error. Clients keep retrying, so the error is logged only once until a read succeeds."""
        if not self._is_failing:
            self._is_failing = True
            log.error(
                "remote records could not be read",
                extra={
                    "partition": str(read.partition.topic_partition),
                    "offset": read.next_offset,
                    "reason": str(failure) or repr(failure),
                },
                exc_info=None if isinstance(failure, OdradekError) else failure,
            )
        if not read.is_over:
            self._finish(read, ErrorCode.UNKNOWN_SERVER_ERROR)

    def _go_on(self, read: RemoteRead) -> None:
        """Read the remote segment that contains the read's next offset, unless that offset is in the local log."""
        held = read.partition.log
        if read.next_offset >= min(held.local_log_start_offset, read.key.upper_bound):
            self._finish(read)
            return
        if read.next_offset < held.log_start_offset:
            self._finish(read, ErrorCode.OFFSET_OUT_OF_RANGE)
            return
        remote_log = self._logs.remote_log(read.partition.topic_id, read.partition.index)
        if remote_log is None:
            # Treat this like a slow store. The metadata loads shortly after startup, and an error would reach the consuming application.
            read.part = None
            return
        part = part_at(remote_log, held.leader_epochs, read.next_offset)
        if part is None:
            self._on_not_found(read, remote_log)
            return
        following = part_at(remote_log, held.leader_epochs, part.upper_bound) if part.upper_bound < held.local_log_start_offset else None
        read.look_at(part, None if following is None else following.segment, self._with_aborted(read, remote_log, part))
        opened = self._opened.get(part.segment.segment_id)
        if opened is not None and read.is_found_in(opened):
            self._opened.move_to_end(part.segment.segment_id)
            self.on_read(read)
        elif not self._threads.begin(read):
            log.warning("remote read was rejected: the queue is full", extra={"partition": str(read.partition.topic_partition)})
            self._finish(read, ErrorCode.UNKNOWN_SERVER_ERROR)

    def _on_not_found(self, read: RemoteRead, remote_log: RemoteLog) -> None:
        """No remote segment holds the read's next offset. OFFSET_OUT_OF_RANGE makes consumers skip, so it needs a recorded deletion."""
        offset = read.next_offset
        if read.partition.log.leader_epochs.epoch_for_offset(offset) < 0:
            # Reconciliation with the store is about to restore the epoch or advance the log start. The client fetches again.
            # A recorded deletion proves nothing yet, because the deleted segment may have been a duplicate.
            read.part = None
        elif remote_log.skip_deleted(offset) > offset:
            self._finish(read, ErrorCode.OFFSET_OUT_OF_RANGE)
        else:
            self.on_failure(read, NotInStore(f"the remote log metadata has no segment with offset {offset}"))

    def _keep(self, segment_id: Uuid, opened: Segment) -> None:
        """Keep the segment open, so that the next read can be served from memory."""
        self._opened[segment_id] = opened
        self._opened.move_to_end(segment_id)
        if len(self._opened) > SEGMENTS_OPEN_MAX:
            self._opened.popitem(last=False)

    def _with_aborted(self, read: RemoteRead, remote_log: RemoteLog, part: RemotePart) -> Sequence[RemoteSegment] | None:
        """The remote segments that can hold abort markers for `part`. None if they have been searched or the reader does not need them."""
        if not read.key.is_committed or (part.segment.segment_id, read.key.leader_epoch) in self._aborted_by_segment:
            return None
        held = read.partition.log
        read.local_start_offset = held.local_log_start_offset
        parts = [part]
        while parts[-1].upper_bound < read.local_start_offset:
            following = part_at(remote_log, held.leader_epochs, parts[-1].upper_bound)
            if following is None:
                break
            parts.append(following)
        read.searched_to = parts[-1].upper_bound
        return [it.segment for it in parts if not it.segment.is_transaction_index_empty]

    def _aborted_in(self, read: RemoteRead, part: RemotePart) -> list[AbortedTransaction] | None:
        """All aborted transactions with records in `part`, in marker order.

        Returns None if the search must be repeated, because its cached result was evicted or segments left the local disk during it.

        Raises:
            StorageFailure: the local disk could not be read.
            NotInStore: a segment that could hold an abort marker is missing.
        """
        key = (part.segment.segment_id, read.key.leader_epoch)
        known = self._aborted_by_segment.get(key)
        found = read.found_aborted
        if known is None and found is not None:
            aborted = found.aborted
            if not found.is_complete:
                held = read.partition.log
                if read.searched_to < held.local_log_start_offset:
                    # An abort marker could be in the offsets that neither search covers.
                    if held.local_log_start_offset != read.local_start_offset:
                        return None
                    raise NotInStore(f"the remote log metadata has no segment with offset {read.searched_to}")
                aborted += held.aborted_transactions(part.segment.start_offset, part.upper_bound)
            # Duplicate copies of a segment, remote or local, list the same transactions.
            known = list(dict.fromkeys(aborted))
            # A replica that is catching up may still lack the markers of transactions above its last stable offset.
            if part.upper_bound <= read.key.upper_bound:
                self._aborted_by_segment[key] = known
            if len(self._aborted_by_segment) > SEGMENTS_REMEMBERED_MAX:
                self._aborted_by_segment.popitem(last=False)
        return known

    def _finish(self, read: RemoteRead, error: ErrorCode = NO_ERROR) -> None:
        del self._under_way[read.key]
        topic = read.partition.topic
        self.reads_by_topic[topic] += 1
        self.bytes_by_topic[topic] += 0 if read.records is None else int(read.records.size)
        self.errors_by_topic[topic] += 0 if error in (NO_ERROR, ErrorCode.OFFSET_OUT_OF_RANGE) else 1
        read.error = error
        read.is_over = True
        waiting, read.waiting = read.waiting, []
        for wake in waiting:
            wake()
