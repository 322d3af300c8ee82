"""The append path of a log: batches get their offsets, wait for the end of the event loop turn, and reach the file in one write.

This is the hot path of the package, and mypyc compiles it. `stage` checks the producer's sequence, assigns offsets, stamps the base offset
and leader epoch (the checksum covers neither), and keeps the bytes. Small batches are copied into one buffer; large ones stay in the
network buffer and go out in a gathering write. `write_staged` performs the write, and only then do readers see the new log end offset.

Each write also goes to the log's `backlog`, from which a round of the directory's journal makes it durable (`storage.journal`).

A large write can run in a thread (`begin_write`). The log keeps staging batches meanwhile, for the following write. Rare events (a segment
roll, a new leader epoch, a transaction marker, a disk error) are delegated to the `TailOwner`.

Invariants: written offsets never exceed staged ones. A segment's index entries are created in batch order and where Kafka creates them:
before the batch that crosses `index.interval.bytes` (`LogSegment.append`).
"""

from __future__ import annotations

from collections.abc import Callable
from threading import Lock
from typing import Any, Final, Protocol, final

from librt.strings import BytesWriter
from mypy_extensions import i64, mypyc_attr

from odradek.base.error_numbers import RECORD_LIST_TOO_LARGE
from odradek.records.header import (
    ACCEPTED,
    CONTROL_FLAG,
    HEADER_SIZE,
    INT64_MAX,
    SEQUENCE_MAX,
    TRANSACTIONAL_FLAG,
    BatchHeader,
    append_time_header,
    write_stamped_front,
)
from odradek.storage.errors import DiskStalled
from odradek.storage.files.filesystem import File
from odradek.storage.files.last_writes import LastWrite
from odradek.storage.files.open_files import FileHandle
from odradek.storage.journal.backlog import LOG_BYTES_MAX, LogBacklog
from odradek.storage.producers.entry import CachedBatch, ProducerEntry
from odradek.storage.segment.segment import Segment
from odradek.storage.segment.segment_end import EndMark, SegmentEnd

# The bytes before a batch's magic: base offset, length and leader epoch. Stamping rewrites all of them.
STAMPED_SIZE: Final[i64] = 16
# Below this size copying costs less than an entry in a gathering write.
COPIED_SIZE_MAX: Final[i64] = 4096
# The maximum number of buffered index entries. A page of them covers about 2 MiB of log.
WAITING_ENTRIES_MAX: Final[i64] = 512


class TailOwner(Protocol):
    """The operations that the tail delegates to its log."""

    def prepare_tail(self) -> None:
        """Load the last segment's state for appending. Called before the first batch after opening."""
        ...

    def roll_at(self, base_offset: int) -> None:
        """Write the staged batches, start a segment at `base_offset` and attach it."""
        ...

    def note_leader_epoch(self, leader_epoch: int, start_offset: int) -> None: ...

    def note_transactional(self, entry: ProducerEntry, first_offset: int) -> None:
        """The producer's transaction begins in this partition with the batch at `first_offset`."""
        ...

    def keep_producer(self, producer_id: int, entry: ProducerEntry | None) -> None:
        """Save the producer's state before a batch is staged, because `entry` alone could not restore it after a failed write."""
        ...

    def load_earlier_batches(self, entry: ProducerEntry, first_sequence: int) -> None:
        """Read the producer's batches from `first_sequence` on into its cache."""
        ...

    def stage_marker(self, frame: bytes, start: int, header: BatchHeader, offset: int) -> int:
        """Validate a transaction marker that is about to get `offset`. Returns an error code; on 0, the producer's state was updated."""
        ...

    def after_write(self) -> None:
        """Called after the staged batches were written, if `is_owner_waiting` was set."""
        ...

    def write_begins(self) -> None:
        """Called when a thread takes over the staged batches. Later batches are staged for the next write."""
        ...

    def write_ended(self) -> None:
        """Called when the batches staged before `write_begins` are in the file."""
        ...

    def write_indexes(self) -> None:
        """Write the buffered index entries, of which there are many."""
        ...

    def write_failed(self, error: OSError) -> Exception:
        """Drop the staged batches after a failed write; the log waits for disk space or goes offline. Returns the exception to raise."""
        ...


@final
@mypyc_attr(acyclic=True, free_list_len=1)
class StagedAppend:
    """The result of staging one batch. If the error code is not 0, nothing was staged and the offsets are -1.

    `log_append_time_ms` is -1 unless the topic uses LogAppendTime. For a duplicate it is the original's timestamp, as in Kafka.
    """

    __slots__ = ("base_offset", "error_code", "is_duplicate", "last_offset", "log_append_time_ms", "log_start_offset")

    def __init__(
        self, base_offset: i64, last_offset: i64, log_append_time_ms: i64, error_code: i64, is_duplicate: bool, log_start_offset: i64
    ) -> None:
        self.base_offset = base_offset
        self.last_offset = last_offset
        self.log_append_time_ms = log_append_time_ms
        self.error_code = error_code
        self.is_duplicate = is_duplicate
        self.log_start_offset = log_start_offset


@final
class BegunWrite:
    """A write of one log's staged batches. Call `run` in any thread, then `LogTail.end_write` for the outcome."""

    __slots__ = ("_file", "_parts", "_taking", "_writing", "end_offset", "error", "mark", "patience_s")

    def __init__(self, file: File, parts: list[bytes | memoryview], end_offset: i64, mark: EndMark) -> None:
        self._file: File | None = file
        self._parts = parts
        self._taking = Lock()
        self._writing = Lock()
        self._writing.acquire()
        self.end_offset = end_offset
        self.mark = mark
        self.error: OSError | None = None
        # Returns how long `wait` may take, or None for no limit.
        self.patience_s: Callable[[], float | None] | None = None

    @property
    def is_over(self) -> bool:
        return not self._writing.locked()

    def is_over_within(self, timeout_s: float) -> bool:
        """Wait up to `timeout_s` for the write to finish."""
        if not self._writing.acquire(timeout=max(timeout_s, 0.0)):
            return False
        self._writing.release()
        return True

    def run(self) -> None:
        """Perform the write, unless another thread has taken it. Raises only an interruption, such as KeyboardInterrupt."""
        if not self._taking.acquire(blocking=False):
            return
        file = self._file
        try:
            assert file is not None
            file.append_gathered(self._parts)
        except OSError as error:
            # The traceback's frames would keep the file open, and with it the disk space of a removed segment.
            self.error = error.with_traceback(None)
        except BaseException as error:
            # After any other error, the file's contents are unknown.
            self.error = OSError(f"a write failed with {error!r}")
            if not isinstance(error, Exception):
                raise
        finally:
            # Release the file in this thread: closing the file of a log that was deleted meanwhile is slow.
            file = self._file = None
            self._parts = []
            self._writing.release()

    def wait(self) -> bool:
        """Wait for the write. Without a time limit, it is performed here if no thread has started it.

        Returns False if the limit has passed. The write is then cancelled if it has not started, and may otherwise still reach the file.
        """
        timeout_s = None if self.patience_s is None or self.is_over else self.patience_s()
        if timeout_s is None:
            self.run()
            with self._writing:
                return True
        if self.is_over_within(timeout_s):
            return True
        if self._taking.acquire(blocking=False):
            self._file = None
            self._parts = []
            self._writing.release()
        return False


@final
class LogTail:
    """The appending end of one log. The produce path may call `stage` and `write_staged` directly, bypassing the log."""

    __slots__ = (
        "_begun",
        "_begun_parts",
        "_earlier_read_end",
        "_last_write",
        "_read_end",
        "_segment",
        "_stuck",
        "appended_bytes",
        "appended_records",
        "appends_count",
        "backlog",
        "durable_end_offset",
        "high_watermark",
        "is_log_append_time",
        "is_owner_waiting",
        "is_ready",
        "is_synced",
        "is_truncated",
        "last_write_offset",
        "last_write_position",
        "leader_epoch",
        "log_end_offset",
        "log_start_offset",
        "owner",
        "producers",
        "recovery_point",
        "segment_bytes",
        "segment_ms",
        "staged_bytes",
        "staged_end_offset",
        "staged_parts",
        "staged_small",
        "unchecked_offset",
    )

    def __init__(
        self,
        owner: TailOwner,
        segment: Segment,
        producers: dict[int, ProducerEntry],
        log_start_offset: i64,
        log_end_offset: i64,
    ) -> None:
        self.owner = owner
        self._segment = segment
        self.log_start_offset = log_start_offset
        self.log_end_offset = log_end_offset
        self.staged_end_offset = log_end_offset
        # Always between the log start and the log end. The leader or follower logic advances it.
        self.high_watermark: i64 = log_start_offset
        # Everything below it survives a power loss, with its indexes and without the journal. Never above the log end.
        self.recovery_point: i64 = 0
        # Everything below it survives a power loss. It is maintained only while `is_synced`.
        self.durable_end_offset: i64 = 0
        # Whether records count only once they are durable. False with `write.caching`, and for a log without a journal.
        self.is_synced = False
        self.backlog: LogBacklog[Any] | None = None
        # Whether the next synced write is the first since a truncation. The journal could not continue the segments: the truncation may not
        # be durable, and may have left their end in a gap.
        self.is_truncated = False
        # Batches from this offset on may lack their maximum timestamp (`unset_timestamps`).
        self.unchecked_offset: i64 = INT64_MAX
        self.producers = producers
        self.is_ready = False
        # The owner has work after the next write: completing transactions, or reporting that disk space is available again.
        self.is_owner_waiting = False
        self.is_log_append_time = False
        self.segment_bytes: i64 = 0
        self.segment_ms: i64 = 0
        self.leader_epoch: i64 = -1
        # The start of the last write. Readers that have caught up start there and need no index lookup.
        self.last_write_offset: i64 = -1
        self.last_write_position: i64 = -1
        self._last_write: LastWrite | None = None
        # The offset and position at which the latest two reads to the log's end stopped.
        self._read_end: tuple[i64, i64] = (-1, -1)
        self._earlier_read_end: tuple[i64, i64] = (-1, -1)
        # Both are None while empty, because they take 360 bytes and most logs are idle.
        self.staged_parts: list[bytes | memoryview] | None = None
        self.staged_small: BytesWriter | None = None
        self.staged_bytes: i64 = 0
        # The write that a thread is performing while later batches are staged.
        self._begun: BegunWrite | None = None
        self._begun_parts: list[bytes | memoryview] | None = None
        self._stuck: BegunWrite | None = None
        # Metrics: appends as the leader since the log was opened.
        self.appends_count: i64 = 0
        self.appended_records: i64 = 0
        self.appended_bytes: i64 = 0

    @property
    def end(self) -> SegmentEnd:
        return self._segment.end

    @property
    def file_handle(self) -> FileHandle:
        return self._segment.log

    def stage(self, frame: bytes, start: i64, header: BatchHeader, leader_epoch: i64, now_ms: i64) -> StagedAppend:
        """Stage the batch at `start` of `frame` for the next write. `frame` is kept until then and must not change.

        The checksum, structure and timestamps are already validated (`records.header.check_batch`, `records.validation`). This checks the
        producer's epoch and sequence and the segment size.

        Raises:
            StorageFailure: a new segment could not be created, or the log could not be read.
        """
        if not self.is_ready:
            self.owner.prepare_tail()
        size = header.size
        if size > self.segment_bytes:
            return self._refused(RECORD_LIST_TOO_LARGE)
        entry: ProducerEntry | None = None
        if header.producer_id >= 0:
            entry = self.producers.get(header.producer_id)
            if entry is not None and header.attributes & CONTROL_FLAG == 0:
                original = self.original_of(entry, header)
                if original is not None:
                    return StagedAppend(
                        original.first_offset(), original.last_offset, original.timestamp, ACCEPTED, True, self.log_start_offset
                    )
                code = entry.refusal(header.producer_epoch, header.base_sequence, header.attributes & TRANSACTIONAL_FLAG != 0)
                if code != ACCEPTED:
                    return self._refused(code)
        base_offset = self.staged_end_offset
        last_offset = base_offset + header.last_offset_delta
        append_time_ms: i64 = -1
        max_timestamp = header.max_timestamp
        if self.is_log_append_time:
            append_time_ms = now_ms
            max_timestamp = now_ms
        if self.is_roll_due(header, now_ms):
            self.owner.roll_at(base_offset)
        if leader_epoch != self.leader_epoch:
            self.owner.note_leader_epoch(leader_epoch, base_offset)
            self.leader_epoch = leader_epoch
        if header.producer_id >= 0:
            if header.attributes & CONTROL_FLAG != 0:
                code = self.owner.stage_marker(frame, start, header, base_offset)
                if code != ACCEPTED:
                    return self._refused(code)
                self.is_owner_waiting = True
            else:
                if entry is None or not entry.can_take_back(header.producer_epoch):
                    self.owner.keep_producer(header.producer_id, entry)
                self._remember(entry, header, base_offset, max_timestamp)
        self._keep_bytes(frame, start, size, base_offset, leader_epoch, append_time_ms)
        self.end.note_batch(last_offset, max_timestamp, size)
        self.staged_end_offset = last_offset + 1
        self.appends_count += 1
        self.appended_records += header.last_offset_delta + 1
        self.appended_bytes += size
        return StagedAppend(base_offset, last_offset, append_time_ms, ACCEPTED, False, self.log_start_offset)

    def original_of(self, entry: ProducerEntry, header: BatchHeader) -> CachedBatch | None:
        """The batch of `entry`'s producer that `header` duplicates, if any.

        Raises:
            StorageFailure: the log could not be read.
        """
        if entry.may_lack(header.producer_epoch, header.base_sequence):
            self.owner.load_earlier_batches(entry, header.base_sequence)
        last_sequence = (header.base_sequence + header.last_offset_delta) & SEQUENCE_MAX
        return entry.repeated(header.producer_epoch, header.base_sequence, last_sequence)

    def is_roll_due(self, header: BatchHeader, now_ms: i64) -> bool:
        """Whether staging a batch with `header` now would roll the segment."""
        last_offset = self.staged_end_offset + header.last_offset_delta
        max_timestamp = now_ms if self.is_log_append_time else header.max_timestamp
        return self.end.is_roll_due(last_offset, max_timestamp, header.size, self.segment_bytes, self.segment_ms, now_ms)

    def stage_as_is(self, frame: bytes, start: i64, header: BatchHeader) -> None:
        """Stage a batch that already has its offsets and leader epoch, from the leader or from this node's quorum.

        The caller ensures that it starts at or after `staged_end_offset`, and updates producers and epochs.
        """
        size = header.size
        last_offset = header.base_offset + header.last_offset_delta
        if header.is_max_timestamp_unset():
            self.unchecked_offset = min(self.unchecked_offset, header.base_offset)
        self._keep_bytes(frame, start, size, header.base_offset, header.partition_leader_epoch, -1)
        self.end.note_batch(last_offset, header.max_timestamp, size)
        self.staged_end_offset = last_offset + 1

    def write_staged(self) -> bool:
        """Write all staged batches and make them visible, after waiting for a thread's write. Returns False if there was nothing to write.

        Raises:
            StorageFailure: the write failed and was rolled back. The disk is full (`NoRoom`), or the log is offline.
        """
        has_ended = self._begun is not None and self.end_write()
        if self.staged_bytes == 0:
            return has_ended
        try:
            self._write()
        except OSError as error:
            raise self.owner.write_failed(error) from error
        end = self.end
        self.last_write_offset = self.log_end_offset
        self.last_write_position = end.written_size
        end.mark_written()
        self.log_end_offset = self.staged_end_offset
        if self.is_owner_waiting:
            self.is_owner_waiting = False
            self.owner.after_write()
        if end.waiting_entries >= WAITING_ENTRIES_MAX:
            self.owner.write_indexes()
        return True

    @property
    def has_begun(self) -> bool:
        """Whether a write was handed to a thread and `end_write` has not been called. Staged batches follow that write."""
        return self._begun is not None

    @property
    def is_writing(self) -> bool:
        """Whether `end_write` would wait."""
        return self._begun is not None and not self._begun.is_over

    @property
    def has_unwritten(self) -> bool:
        return self.staged_bytes > 0 or self._begun is not None

    def write_end_offset(self) -> i64:
        """The log end offset after the thread's write succeeds, which is the offset of the first batch that is only staged."""
        return self.log_end_offset if self._begun is None else self._begun.end_offset

    def begin_write(self) -> BegunWrite:
        """Prepare the staged batches for writing in a thread. No other write may be in progress, and `end_write` must follow.

        Raises:
            StorageFailure: the file could not be opened; see `write_staged`.
        """
        assert self._begun is None, "a log has only one writer at a time"
        try:
            file = self.file_handle.file()
        except OSError as error:
            raise self.owner.write_failed(error) from error
        self.owner.write_begins()
        parts = self._all_parts()
        # A larger write never enters the journal, and its buffers are freed in the thread.
        self._begun_parts = parts if self.is_synced and self.staged_bytes < LOG_BYTES_MAX else None
        self._begun = BegunWrite(file, parts, self.staged_end_offset, EndMark(self.end))
        self.staged_parts = None
        self.staged_bytes = 0
        self.is_owner_waiting = False
        return self._begun

    def end_write(self) -> bool:
        """Wait for the thread's write and make it visible. Returns False if there was none.

        Raises:
            StorageFailure: see `write_staged`. Batches staged after the failed write are dropped too.
        """
        begun = self._begun
        if begun is None:
            return False
        if not begun.wait():
            self._stuck = begun
            raise self.owner.write_failed(DiskStalled(self.file_handle.path))
        if begun.error is not None:
            raise self.owner.write_failed(begun.error) from begun.error
        self._begun = None
        end = self.end
        self.last_write_offset = self.log_end_offset
        self.last_write_position = end.written_size
        self._keep_last_write(None)
        end.mark_written_up_to(begun.mark)
        parts, self._begun_parts = self._begun_parts, None
        if self.is_synced:
            self._add_to_backlog(parts, end.written_size - self.last_write_position)
        self.log_end_offset = begun.end_offset
        self.owner.write_ended()
        if end.waiting_entries >= WAITING_ENTRIES_MAX:
            self.owner.write_indexes()
        return True

    def has_stuck_write(self) -> bool:
        """Whether a write that was rolled back is still running. Until it returns, its bytes cannot be truncated."""
        if self._stuck is not None and self._stuck.is_over:
            self._stuck = None
        return self._stuck is not None

    def drop_staged(self) -> None:
        """Drop the unwritten batches. The owner rolls back producers and epochs."""
        self._begun = None
        self._begun_parts = None
        self.staged_parts = None
        self.staged_small = None
        self.staged_bytes = 0
        self.staged_end_offset = self.log_end_offset
        self.end.take_back_staged()

    def advance_high_watermark(self, offset: i64) -> bool:
        """Advance the high watermark to `offset`, which must be in the log. Returns whether it moved."""
        assert offset <= self.log_end_offset, "the high watermark is past the log end"
        if offset <= self.high_watermark:
            return False
        self.high_watermark = offset
        return True

    def advance_durable_end(self, offset: i64) -> None:
        """Record that everything below `offset` survives a power loss."""
        assert offset <= self.log_end_offset, "the durable end is past the log end"
        self.durable_end_offset = max(self.durable_end_offset, offset)

    def promised_end(self) -> i64:
        """The offset below which this replica may acknowledge records and show them to consumers."""
        return self.durable_end_offset if self.is_synced else self.log_end_offset

    def is_sync_pending(self) -> bool:
        """Whether the log has records that wait for a round of the journal."""
        return self.is_synced and self.durable_end_offset < self.log_end_offset

    def attach(self, segment: Segment, log_end_offset: i64) -> None:
        """Continue with another segment, or with the same one after a truncation. Nothing may be staged."""
        assert not self.has_unwritten, "the end of a log was moved while batches were staged"
        self._segment = segment
        segment.end.mark_written()
        self.log_end_offset = log_end_offset
        self.staged_end_offset = log_end_offset
        self.durable_end_offset = min(self.durable_end_offset, log_end_offset)
        self.last_write_offset = -1
        self.last_write_position = -1
        self._read_end = (-1, -1)
        self._earlier_read_end = (-1, -1)

    def mark_read_to_end(self) -> None:
        """Note where a reader continues. This is much cheaper than `Segment.remember`, and the position is rarely needed."""
        if self._read_end[0] != self.log_end_offset:
            self._earlier_read_end = self._read_end
            self._read_end = (self.log_end_offset, self.end.written_size)

    def recall_read_end(self, offset: i64) -> None:
        """Tell the active segment the position of `offset`, if a recent read stopped there."""
        found_offset, position = self._read_end if self._read_end[0] == offset else self._earlier_read_end
        if found_offset == offset:
            self._segment.remember(offset, position)

    def last_write_from(self, offset: i64, size: i64) -> bytes | None:
        """The `size` bytes at `offset`, if they are the latest write and in memory. Asking for that write keeps the next ones."""
        if offset != self.last_write_offset:
            return None
        slot = self._last_write
        if slot is None or slot.is_evicted:
            slot = self._last_write = self._segment.open_files.last_writes.new_slot()
        data = slot.data
        return data if data is not None and len(data) == size else None

    def _keep_last_write(self, data: bytes | None) -> None:
        if self._last_write is not None:
            self._last_write.replace(data)

    def _write(self) -> None:
        file = self.file_handle.file()
        small = self.staged_small
        if self.staged_parts is None and small is not None:
            data = small.getvalue()
            file.append(data)
            self._keep_last_write(data)
            if self.is_synced:
                self._add_to_backlog([data], self.staged_bytes)
        else:
            parts = self._all_parts()
            file.append_gathered(parts)
            self._keep_last_write(None)
            self.staged_parts = None
            if self.is_synced:
                self._add_to_backlog(parts, self.staged_bytes)
        self.staged_small = None
        self.staged_bytes = 0

    def _add_to_backlog(self, written: list[bytes | memoryview] | None, size: i64) -> None:
        """Call this before the log end offset moves. `written` is None if the bytes were not kept."""
        backlog = self.backlog
        assert backlog is not None
        if self.is_truncated or written is None:
            self.is_truncated = False
            backlog.request_segment_sync()
        else:
            backlog.add(written, size, self.log_end_offset)

    def _keep_bytes(self, frame: bytes, start: i64, size: i64, base_offset: i64, leader_epoch: i64, append_time_ms: i64) -> None:
        small = self.staged_small
        if small is None:
            small = self.staged_small = BytesWriter()
        body_start = start + STAMPED_SIZE
        if append_time_ms >= 0:
            small.write(append_time_header(frame, start, size, base_offset, leader_epoch, append_time_ms))
            body_start = start + HEADER_SIZE
        else:
            write_stamped_front(small, base_offset, size, leader_epoch)
        if size <= COPIED_SIZE_MAX:
            small.write(frame[body_start : start + size])
        else:
            self._all_parts().append(memoryview(frame)[body_start : start + size])
        self.staged_bytes += size

    def _all_parts(self) -> list[bytes | memoryview]:
        """The staged parts, with the copy buffer appended first so that later parts stay in order."""
        parts = self.staged_parts
        if parts is None:
            parts = self.staged_parts = []
        small = self.staged_small
        if small is not None:
            parts.append(small.getvalue())
            self.staged_small = None
        return parts

    def _remember(self, entry: ProducerEntry | None, header: BatchHeader, base_offset: i64, max_timestamp: i64) -> None:
        if entry is None:
            entry = ProducerEntry(header.producer_id, header.producer_epoch)
            self.producers[header.producer_id] = entry
        last_sequence = (header.base_sequence + header.last_offset_delta) & SEQUENCE_MAX
        entry.add_batch(
            header.producer_epoch,
            last_sequence,
            base_offset + header.last_offset_delta,
            header.last_offset_delta,
            max_timestamp,
            self.log_end_offset,
        )
        if header.attributes & TRANSACTIONAL_FLAG != 0 and entry.transaction_first_offset < 0:
            entry.transaction_first_offset = base_offset
            self.owner.note_transactional(entry, base_offset)

    def _refused(self, code: i64) -> StagedAppend:
        return StagedAppend(-1, -1, -1, code, False, self.log_start_offset)
