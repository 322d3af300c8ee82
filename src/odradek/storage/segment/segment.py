"""One log segment: a file of batches, its indexes, and lookups in them (`LogSegment.java`).

A segment holds only its name and size until first use. Its files are then opened through the open file cache, and its end state is loaded.
`log.tail` appends through the segment's `end`. This module does the rest: offset and timestamp lookups, slicing for readers, truncation,
index rebuilds, and closing and deletion.

The positions of a few offsets are cached, because the next read nearly always starts where the previous one ended. Invariant: everything up
to `end.written_size` consists of complete batches.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from errno import EIO
from functools import partial
from typing import Final, NamedTuple, final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import NO_OFFSET, NO_TIMESTAMP
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.records.batch import batch_body, decode_records
from odradek.records.header import CURRENT_MAGIC, HEADER_SIZE, INT64_MAX, BatchHeader, parse_header
from odradek.records.key_values import NotPlain
from odradek.records.record import Record
from odradek.records.record_size import check_record_sizes
from odradek.storage.errors import CorruptIndex, NotInMemory
from odradek.storage.files.cached_reads import read_part
from odradek.storage.files.disk_steps import DiskSteps
from odradek.storage.files.filesystem import File
from odradek.storage.files.names import LOG_SUFFIX, TIME_INDEX_SUFFIX, offset_name
from odradek.storage.files.open_files import FileHandle, OpenFiles
from odradek.storage.files.page_cache import ColdPages
from odradek.storage.segment.batch_headers import BatchInFile, scan_headers
from odradek.storage.segment.batch_search import HEADER_BLOCK_BYTES, boundary_at_most, position_of_offset
from odradek.storage.segment.log_slice import EMPTY_FILE, LogSlice
from odradek.storage.segment.offset_index import ENTRY_SIZE as OFFSET_ENTRY_SIZE
from odradek.storage.segment.offset_index import OffsetIndex
from odradek.storage.segment.record_search import first_between
from odradek.storage.segment.segment_end import SegmentEnd
from odradek.storage.segment.segment_files import SegmentFiles
from odradek.storage.segment.time_index import ENTRY_SIZE as TIME_ENTRY_SIZE
from odradek.storage.segment.time_index import TimeIndex
from odradek.storage.segment.transaction_index import TransactionIndex

# A timestamp lookup blocks the event loop, so it scans at most this much of one batch.
RECORDS_LOOKED_AT_MAX = 200_000
BYTES_LOOKED_AT_MAX = 64 << 20
# This many readers can be at different positions of one segment without needing an index lookup.
REMEMBERED_POSITIONS_MAX: Final = 32


class TimestampAt(NamedTuple):
    """The result of a timestamp lookup. `leader_epoch` is -1 if it is unknown."""

    timestamp: int
    offset: int
    leader_epoch: int


def timed_records(data: bytes, position: int, header: BatchHeader, first_offset: int) -> Sequence[Record]:
    """Decode the records of a batch for a timestamp lookup.

    A batch that was stored without validation may be unreadable, and any batch may be so large that decoding it would stall the broker.
    Such a batch is treated as one record with the batch's max timestamp, at its base offset or at `first_offset`. A consumer that starts
    there misses nothing.
    """
    if header.record_count <= RECORDS_LOOKED_AT_MAX:
        try:
            return decode_records(data, position, size_max=BYTES_LOOKED_AT_MAX)
        except CorruptRecords:
            pass
    timestamp = header.base_timestamp if header.is_max_timestamp_unset() else header.max_timestamp
    return [Record(max(int(header.base_offset), first_offset), int(timestamp), None, None, ())]


@final
class Segment:
    """The segment that starts at `base_offset`."""

    __slots__ = (
        "_created_ms",
        "_directory",
        "_files",
        "_found_size",
        "_has_no_transaction_index",
        "_is_end_loaded",
        "_jitter_ms",
        "_remembered",
        "_resting_max_timestamp",
        "_resting_offset",
        "base_offset",
        "open_files",
    )

    def __init__(
        self, open_files: OpenFiles, directory: str, base_offset: int, size: int, *, created_ms: int, jitter_ms: int, is_new: bool
    ) -> None:
        self.open_files = open_files
        self.base_offset = base_offset
        self._is_end_loaded = is_new
        self._remembered: dict[int, int] | None = None
        # None until first use. Until then, the following fields hold the segment's state.
        self._files: SegmentFiles | None = None
        self._directory = directory
        self._found_size = size
        self._created_ms = created_ms
        self._jitter_ms = jitter_ms
        self._has_no_transaction_index = False
        # The last entry of the time index, cached once retention has requested it.
        self._resting_max_timestamp = NO_TIMESTAMP
        self._resting_offset = NO_OFFSET
        if is_new:
            self._wake(is_new=True)

    @property
    def is_resting(self) -> bool:
        """Whether the segment has not been read or written since it was loaded."""
        return self._files is None

    @property
    def log(self) -> FileHandle:
        return self._touched().log

    @property
    def offset_index(self) -> OffsetIndex:
        return self._touched().offset_index

    @property
    def time_index(self) -> TimeIndex:
        return self._touched().time_index

    @property
    def transaction_index(self) -> TransactionIndex:
        return self._touched().transaction_index

    @property
    def end(self) -> SegmentEnd:
        return self._touched().end

    @property
    def size(self) -> int:
        """Bytes of batches that readers can see."""
        files = self._files
        return self._found_size if files is None else int(files.end.written_size)

    def note_no_transaction_index(self) -> None:
        """Record that this newly loaded segment has no transaction index, which saves looking for the file."""
        assert self._files is None
        self._has_no_transaction_index = True

    def has_aborted_transactions(self, never_waits: bool) -> bool:
        if self._files is None and self._has_no_transaction_index:
            return False
        return bool(self.transaction_index.entries(never_waits=never_waits))

    def _touched(self) -> SegmentFiles:
        files = self._files
        return self._wake(is_new=False) if files is None else files

    def _wake(self, *, is_new: bool) -> SegmentFiles:
        files = self._files = SegmentFiles(
            self.open_files,
            self._stem(),
            self.base_offset,
            self._found_size,
            created_ms=self._created_ms,
            jitter_ms=self._jitter_ms,
            is_new=is_new,
        )
        if self._has_no_transaction_index:
            files.transaction_index.begin_empty()
        return files

    def _stem(self) -> str:
        return f"{self._directory}/{offset_name(self.base_offset)}"

    def _made_handles(self) -> tuple[FileHandle, ...]:
        return () if self._files is None else self._files.handles()

    def prepare_appends(self, configuration: LogConfiguration) -> None:
        """Load the state of `end` if necessary, and apply the configuration."""
        end = self.end
        # Reload the last entry after a rollback even if `end` is loaded. Staging a batch compares its timestamp with this entry. If opening
        # the file failed at that point, the batch would be half staged and the next batch would reuse its offset.
        max_timestamp, offset = self.time_index.last_entry()
        if not self._is_end_loaded:
            first = next(self._batches_from(0), None)
            end.max_timestamp, end.offset_of_max_timestamp = max_timestamp, offset
            if first is not None:
                end.first_timestamp = first.header.max_timestamp
            self._is_end_loaded = True
        self.apply_configuration(configuration)

    def apply_configuration(self, configuration: LogConfiguration) -> None:
        """Apply the index settings to subsequent appends."""
        index_bytes = configuration.segment_index_bytes
        self.end.index_interval_bytes = configuration.index_interval_bytes
        self.end.offset_slots_left = index_bytes // OFFSET_ENTRY_SIZE - self.offset_index.entries.count()
        # Reserve one slot for the final entry, which is written on roll or close.
        self.end.time_slots_left = index_bytes // TIME_ENTRY_SIZE - 1 - self.time_index.entries.count()

    def max_timestamp(self) -> TimestampAt:
        """The greatest timestamp of a batch and that batch's last offset; -1 in an empty segment."""
        if self._is_end_loaded:
            return TimestampAt(int(self.end.max_timestamp), int(self.end.offset_of_max_timestamp), -1)
        if self._files is not None:
            timestamp, offset = self._files.time_index.last_entry()
            return TimestampAt(timestamp, offset, -1)
        # Retention calls this for every log, which would otherwise load all their segments.
        if self._resting_offset == NO_OFFSET:
            handle = FileHandle(self.open_files, self._stem(), TIME_INDEX_SUFFIX)
            try:
                self._resting_max_timestamp, self._resting_offset = TimeIndex(handle, self.base_offset, is_new=False).last_entry()
            finally:
                handle.close()
        return TimestampAt(self._resting_max_timestamp, self._resting_offset, -1)

    def modified_ms(self) -> int:
        return self.open_files.filesystem.modified_ms(self._stem() + LOG_SUFFIX if self._files is None else self._files.log.path)

    def set_modified_ms(self, time_ms: int) -> None:
        """Give a copy of records the time of their last write, from which retention counts."""
        self.open_files.filesystem.set_modified_ms(self.log.path, time_ms)

    def read(
        self, offset: int, bytes_max: int, upper: tuple[int, int], *, at_least_one: bool, never_waits: bool = False
    ) -> LogSlice | None:
        """Read complete batches, starting with the one that contains `offset`. `upper` is the exclusive (position, offset) limit.

        Return None if the segment has no batch at or after `offset`.

        Raises:
            NotInMemory: `never_waits` is set and the data is not in the page cache. The error covers the largest possible slice.
        """
        try:
            return self._slice(offset, bytes_max, upper, at_least_one, never_waits)
        except NotInMemory as missing:
            pages = missing.pages
            if pages.file is not self.log.file():
                raise
            begin = min(pages.position, (self._remembered or {}).get(offset, pages.position))
            # The search for the end of the slice reads slightly further.
            size = max(bytes_max + int(HEADER_BLOCK_BYTES), pages.position + pages.size - begin)
            raise NotInMemory(ColdPages(pages.file, begin, min(size, self.size - begin))) from None

    def _slice(self, offset: int, bytes_max: int, upper: tuple[int, int], at_least_one: bool, never_waits: bool) -> LogSlice | None:
        # A corrupt length must not make the reader skip the rest of the segment.
        start = self.position_of(offset, never_waits, is_strict=True)
        if start is None:
            return None
        upper_position, upper_offset = upper
        file = self.log.file()
        available = upper_position - start
        if available <= 0:
            return LogSlice(EMPTY_FILE, 0, 0, offset)
        if available <= bytes_max:
            self.remember(upper_offset, upper_position)
            return LogSlice(file, start, available, upper_offset)
        limit = start + bytes_max
        # Start before the limit, so that the scan sees the slice's last batch and gets the next offset without reading past it.
        known = self.offset_index.position_at_most(limit - 1, never_waits)
        boundary = boundary_at_most(file, known if start < known < limit else start, upper_position, limit, never_waits)
        end, next_offset = int(boundary[0]), int(boundary[1])
        if end == start and at_least_one:
            end, next_offset = self._end_of_batch_at(start, never_waits)
        if end == start:
            return LogSlice(EMPTY_FILE, 0, 0, offset)
        if end >= upper_position:
            next_offset = upper_offset
        self.remember(next_offset, end)
        return LogSlice(file, start, end - start, next_offset)

    def position_of(self, offset: int, never_waits: bool = False, is_strict: bool = False) -> int | None:
        """The position of the first batch whose last offset is at least `offset`, or None if there is none."""
        remembered = None if self._remembered is None else self._remembered.get(offset)
        if remembered is not None:
            return remembered if remembered < self.size else None
        if not self.size:
            return None
        begin = self._indexed_position(offset, never_waits)
        position = int(position_of_offset(self.log.file(), begin, self.size, offset, never_waits, is_strict))
        if position < 0:
            return None
        self.remember(offset, position)
        return position

    def last_boundary(self) -> tuple[int, int]:
        """The offset and position after the last complete batch, or the base offset and 0 in an empty segment.

        Raises:
            CorruptRecords: a batch header is invalid.
        """
        if not self.size:
            return self.base_offset, 0
        next_offset, position = self.base_offset, 0
        for batch in self._batches_from(self._indexed_position(self.offset_index.last_entry()[0])):
            next_offset, position = int(batch.header.next_offset()), batch.end
        return next_offset, position

    def find_timestamp(
        self, timestamp: int, first_offset: int, record_bytes_max: int, *, decodes_unset: bool = False
    ) -> TimestampAt | None:
        """The first record at or after `first_offset` whose timestamp is at least `timestamp`.

        With `decodes_unset`, the scan also decodes the batches that lack a maximum timestamp, which is too slow for the event loop.

        Raises:
            OversizedRecord: the batch to search is compressed and has a record that exceeds `record_bytes_max`.
        """
        position = self._indexed_position(max(self.time_index.offset_for(timestamp), first_offset))
        for batch in self._batches_from(position):
            may_match = batch.header.max_timestamp >= timestamp or (decodes_unset and batch.header.is_max_timestamp_unset())
            if not may_match or batch.header.last_offset() < first_offset:
                continue
            found = self._first_between(batch, timestamp, INT64_MAX, first_offset, record_bytes_max)
            if found is not None:
                return found
        return None

    def find_max_timestamp(self, record_bytes_max: int) -> TimestampAt | None:
        """The first record with the segment's greatest timestamp. Raises like `find_timestamp`."""
        greatest = self.max_timestamp()
        for batch in self._batches_from(self._indexed_position(greatest.offset)):
            if batch.header.max_timestamp != greatest.timestamp:
                continue
            if greatest.timestamp < 0 and batch.header.is_max_timestamp_unset():
                # The maximum is not in the index (`log.unset_timestamps`).
                return None
            found = self._first_between(batch, greatest.timestamp, greatest.timestamp, 0, record_bytes_max)
            if found is not None:
                return found
        return None

    def batches(self, first_offset: int, upper_bound: int) -> Iterator[BatchInFile]:
        """The batches that end at or after `first_offset` and start before `upper_bound`."""
        for batch in self._batches_from(self._indexed_position(first_offset)):
            if batch.header.base_offset >= upper_bound:
                return
            if batch.header.last_offset() >= first_offset:
                yield batch

    def truncate_to(self, offset: int, now_ms: int) -> DiskSteps:
        """Remove the batch that contains `offset` and all later batches."""
        position = self.position_of(offset)
        self.offset_index.truncate_to(offset)
        self.time_index.truncate_to(offset)
        yield from self.transaction_index.truncate_to(offset)
        self._remembered = None
        if position is not None:
            file = self.log.file()
            file.truncate(position)
            # Without an fsync, a power loss could restore the truncated records, and the epoch cache would attribute them to another
            # leader.
            yield partial(_sync_truncated, file, self.log.path)
            self.end.size = self.end.written_size = position
        if not self.size:
            self.end.created_ms = now_ms
            self.end.first_timestamp = NO_TIMESTAMP
        self.end.bytes_since_index_entry = 0
        self._find_max_timestamp_of_end()
        first = next(self._batches_from(0), None)
        self.end.first_timestamp = first.header.max_timestamp if first is not None else NO_TIMESTAMP
        self._is_end_loaded = True

    def cut_at(self, position: int) -> int:
        """Truncate the log file to `position`, and return the number of bytes removed."""
        file = self.log.file()
        excess = file.size() - position
        if excess > 0:
            file.truncate(position)
        self._remembered = None
        return excess

    def forget_end(self, size: int) -> SegmentEnd:
        """Clear the offset and time indexes, and return a new `SegmentEnd` for `recovery.rebuild` to fill."""
        self.offset_index.entries.rebuild()
        self.time_index.rebuild()
        self._remembered = None
        self._is_end_loaded = True
        files = self._touched()
        files.end = SegmentEnd(self.base_offset, size, files.offset_index, files.time_index, files.end.created_ms, files.end.jitter_ms)
        return files.end

    def give_back_room(self) -> None:
        """Trim preallocated space from the offset and time indexes after recovery. Rebuilt entries stay pending in memory."""
        self.offset_index.entries.give_back_room()
        self.time_index.entries.give_back_room()

    def write_indexes(self) -> None:
        """Write the pending index entries to their files."""
        self.end.write_indexes()
        self.transaction_index.write_waiting()

    def leave(self) -> bool:
        """Finish appending for now: write the final time index entry, and write both indexes at their exact size.

        Return whether there may have been anything to write.
        """
        if not self._is_end_loaded:
            return False
        self.time_index.append_if_later(int(self.end.max_timestamp), int(self.end.offset_of_max_timestamp))
        self.write_indexes()
        self._is_end_loaded = False
        return True

    def close(self) -> None:
        """Close the files."""
        for handle in self._made_handles():
            handle.close()

    def reopen(self) -> None:
        """Use the file that has replaced the log file. Cached positions may come from corrupt headers in the old one."""
        self.log.close()
        self._remembered = None

    def settle_in(self, open_files: OpenFiles) -> None:
        """Move the segment to a shared open file cache. Its files must be closed."""
        self.open_files = open_files
        for handle in self._made_handles():
            handle.settle_in(open_files)

    def sync(self) -> None:
        """Make batches and indexes durable."""
        self.write_indexes()
        for handle in self.handles_to_sync():
            handle.file().fsync()

    def handles_to_sync(self) -> list[FileHandle]:
        """The files that `sync` flushes. Pending index entries must be written first."""
        handles = [self.log, self.offset_index.entries.handle, self.time_index.entries.handle]
        if self.transaction_index.entries():
            handles.append(self.transaction_index.handle)
        return handles

    def paths(self) -> list[str]:
        """The paths of the log file, the offset index and the time index."""
        return [self.log.path, self.offset_index.entries.handle.path, self.time_index.entries.handle.path]

    def are_indexes_complete(self) -> bool:
        """Whether the indexes are as complete as `leave` wrote them, judging by the batches after their last entries.

        This reads a few headers. If the time index lacks its final entry, retention and timestamp lookups treat the segment as older than
        it is.
        """
        try:
            self.check_indexes()
            latest, offset = self.time_index.last_entry()
            batch = next(self._batches_from(self.position_of(offset) or 0), None)
            if latest >= 0 and (batch is None or batch.header.max_timestamp != latest):
                return False
            behind = self._batches_from(self._indexed_position(self.offset_index.last_entry()[0]))
            return all(batch.header.max_timestamp <= latest for batch in behind)
        except CorruptIndex, CorruptRecords:
            return False

    def mark(self, suffix: str) -> list[str]:
        """Append `suffix` to the names of all the segment's files, and return the new paths. This can be retried after an error."""
        paths = []
        for handle in self.handles():
            if handle.path.endswith(suffix):
                paths.append(handle.path)
                continue
            try:
                handle.rename(handle.path + suffix)
            except FileNotFoundError:
                # An index has no file if all its entries were still pending, or if it is a transaction index with no entries.
                continue
            paths.append(handle.path)
        return paths

    def moved_to(self, directory: str) -> None:
        """Update the paths after the log's directory was renamed. Open files stay valid."""
        self._directory = directory
        for handle in self._made_handles():
            handle.path = f"{directory}/{handle.path.rpartition('/')[2]}"

    def handles(self) -> tuple[FileHandle, ...]:
        return self._touched().handles()

    def _batches_from(self, position: int) -> Iterator[BatchInFile]:
        if position >= self.size:
            return iter(())
        return scan_headers(self.log.file(), position, self.size)

    def _indexed_position(self, offset: int, never_waits: bool = False) -> int:
        """The position from which to scan for `offset`. An index entry that points outside the file is ignored."""
        position = self.offset_index.position_for(offset, never_waits)
        return position if 0 <= position < self.size else 0

    def _first_between(
        self, batch: BatchInFile, earliest: int, latest: int, first_offset: int, record_bytes_max: int
    ) -> TimestampAt | None:
        """The first record of `batch` from `first_offset` on whose timestamp is in the inclusive range."""
        header = batch.header
        data = self.log.file().pread(int(header.size), batch.position)
        epoch = int(header.partition_leader_epoch)
        if header.magic == CURRENT_MAGIC and header.record_count <= RECORDS_LOOKED_AT_MAX:
            try:
                body = batch_body(data, 0, header, size_max=BYTES_LOOKED_AT_MAX)
                if header.codec() != 0:
                    check_record_sizes(body, record_bytes_max)
                found = first_between(body, header, earliest, latest, first_offset)
                return None if found is None else TimestampAt(found[0], found[1], epoch)
            except NotPlain, CorruptRecords:
                pass
        for record in timed_records(data, 0, header, first_offset):
            if earliest <= record.timestamp <= latest and record.offset >= first_offset:
                return TimestampAt(record.timestamp, record.offset, epoch)
        return None

    def _end_of_batch_at(self, position: int, never_waits: bool) -> tuple[int, int]:
        """The position and offset after the batch at `position`."""
        block = read_part(self.log.file(), HEADER_SIZE, position, never_waits)
        if len(block) == HEADER_SIZE:
            header = parse_header(block, 0)
            if header.magic == CURRENT_MAGIC and HEADER_SIZE <= header.size <= self.size - position:
                return position + int(header.size), int(header.next_offset())
        raise CorruptRecords(f"{self.log.path} has an incomplete batch at {position}")

    def remember(self, offset: int, position: int) -> None:
        """Cache where the batch with `offset` starts, or will start, for the reader that continues there."""
        remembered = self._remembered
        if remembered is None:
            remembered = self._remembered = {}
        elif len(remembered) >= REMEMBERED_POSITIONS_MAX and offset not in remembered:
            del remembered[next(iter(remembered))]
        remembered[offset] = position

    def _find_max_timestamp_of_end(self) -> None:
        """Recompute the max timestamp from the last time index entry and the batches after it."""
        end = self.end
        end.max_timestamp, end.offset_of_max_timestamp = self.time_index.last_entry()
        for batch in self._batches_from(self._indexed_position(int(end.offset_of_max_timestamp))):
            if batch.header.max_timestamp > end.max_timestamp:
                end.max_timestamp, end.offset_of_max_timestamp = batch.header.max_timestamp, batch.header.last_offset()

    def check_indexes(self) -> None:
        """Sanity-check the indexes.

        Raises:
            CorruptIndex: an index is inconsistent with itself or with the segment's size.
        """
        self.offset_index.check()
        self.time_index.check()
        self.transaction_index.entries()
        if self.offset_index.last_entry()[1] > max(0, self.size - 1):
            raise CorruptIndex(f"{self.log.path} is shorter than its index")


def _sync_truncated(file: File, path: str) -> None:
    try:
        file.fsync()
    except OSError as error:
        # A failed fsync is never a transient shortage, whatever its errno: earlier writes may be lost.
        raise OSError(EIO, f"the truncation of {path} could not be flushed: {error}") from error
