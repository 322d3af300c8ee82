"""One segment: a file of batches, its indexes, and finding things in it (`LogSegment.java`).

A segment knows its name and size and nothing else until it is touched; then its files are opened, through the bounded set of open
files, and its end is read. Appending happens in `log.tail`, on the segment's `end`; here is everything around it: finding the
batch that holds an offset or a timestamp, cutting a slice for a reader, truncating, rebuilding the indexes from the batches, and
leaving the stage.

Positions that were found are remembered for a few offsets, because the next reader nearly always asks for the offset at which the
last one stopped. Invariant: everything up to `end.written_size` consists of whole batches.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from errno import EIO
from typing import Final, NamedTuple, final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import NO_OFFSET, NO_TIMESTAMP
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.records.batch import decode_records
from odradek.records.header import CURRENT_MAGIC, HEADER_SIZE, parse_header
from odradek.records.record import Record
from odradek.storage.errors import CorruptIndex, NotInMemory
from odradek.storage.files.cached_reads import read_part
from odradek.storage.files.filesystem import File
from odradek.storage.files.names import LOG_SUFFIX, TIME_INDEX_SUFFIX, offset_name
from odradek.storage.files.open_files import FileHandle, OpenFiles
from odradek.storage.files.page_cache import ColdPages
from odradek.storage.segment.batch_headers import BatchInFile, scan_headers
from odradek.storage.segment.batch_search import HEADER_BLOCK_BYTES, boundary_at_most, position_of_offset
from odradek.storage.segment.log_slice import EMPTY_FILE, LogSlice
from odradek.storage.segment.offset_index import ENTRY_SIZE as OFFSET_ENTRY_SIZE
from odradek.storage.segment.offset_index import OffsetIndex
from odradek.storage.segment.segment_end import SegmentEnd
from odradek.storage.segment.segment_files import SegmentFiles
from odradek.storage.segment.time_index import ENTRY_SIZE as TIME_ENTRY_SIZE
from odradek.storage.segment.time_index import TimeIndex
from odradek.storage.segment.transaction_index import TransactionIndex

# What finding a time decodes of one batch at most, since the loop waits for it: a fraction of a second's worth.
RECORDS_LOOKED_AT_MAX = 200_000
BYTES_LOOKED_AT_MAX = 64 << 20
# As many readers as read at different positions of one segment and still need no search.
REMEMBERED_POSITIONS_MAX: Final = 32


class TimestampAt(NamedTuple):
    """A record found by its time; `leader_epoch` is -1 where it is not known."""

    timestamp: int
    offset: int
    leader_epoch: int


@final
class Segment:
    """The segment that begins at `base_offset`."""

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
        # None while it rests; then it is what follows.
        self._files: SegmentFiles | None = None
        self._directory = directory
        self._found_size = size
        self._created_ms = created_ms
        self._jitter_ms = jitter_ms
        self._has_no_transaction_index = False
        # The last entry of the time index, once retention has asked for it.
        self._resting_max_timestamp = NO_TIMESTAMP
        self._resting_offset = NO_OFFSET
        if is_new:
            self._wake(is_new=True)

    @property
    def is_resting(self) -> bool:
        """Whether nobody has read or written it since it was found."""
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
        """The segment, which has just been found, has no index of aborted transactions: nobody need look for one."""
        assert self._files is None
        self._has_no_transaction_index = True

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
        """Read what `end` has to know, if nobody has yet, and apply the settings."""
        end = self.end
        # Read again after entries were taken back, although `end` is known: a batch that is being staged compares its time with it, and if
        # the file could not be opened then, the batch would be staged by half, and the next one get its offset.
        max_timestamp, offset = self.time_index.last_entry()
        if not self._is_end_loaded:
            first = next(self._batches_from(0), None)
            end.max_timestamp, end.offset_of_max_timestamp = max_timestamp, offset
            if first is not None:
                end.first_timestamp = first.header.max_timestamp
            self._is_end_loaded = True
        self.apply_configuration(configuration)

    def apply_configuration(self, configuration: LogConfiguration) -> None:
        """Let changed settings of the indexes act on what is appended from now on."""
        index_bytes = configuration.segment_index_bytes
        self.end.index_interval_bytes = configuration.index_interval_bytes
        self.end.offset_slots_left = index_bytes // OFFSET_ENTRY_SIZE - self.offset_index.entries.count()
        # One slot stays free for the entry that is written when the segment is left.
        self.end.time_slots_left = index_bytes // TIME_ENTRY_SIZE - 1 - self.time_index.entries.count()

    def max_timestamp(self) -> TimestampAt:
        """The greatest timestamp of a batch and that batch's last offset; -1 in an empty segment."""
        if self._is_end_loaded:
            return TimestampAt(int(self.end.max_timestamp), int(self.end.offset_of_max_timestamp), -1)
        if self._files is not None:
            timestamp, offset = self._files.time_index.last_entry()
            return TimestampAt(timestamp, offset, -1)
        # Retention asks this of every log, and would leave none at rest.
        if self._resting_offset == NO_OFFSET:
            handle = FileHandle(self.open_files, self._stem(), TIME_INDEX_SUFFIX)
            try:
                self._resting_max_timestamp, self._resting_offset = TimeIndex(handle, self.base_offset, is_new=False).last_entry()
            finally:
                handle.close()
        return TimestampAt(self._resting_max_timestamp, self._resting_offset, -1)

    def modified_ms(self) -> int:
        return self.open_files.filesystem.modified_ms(self._stem() + LOG_SUFFIX if self._files is None else self._files.log.path)

    def read(
        self, offset: int, bytes_max: int, upper: tuple[int, int], *, at_least_one: bool, never_waits: bool = False
    ) -> LogSlice | None:
        """Whole batches from the one that holds `offset`, below the position `upper[0]`, which is that of the offset `upper[1]`.

        None when the segment has no batch with an offset that high.

        Raises:
            NotInMemory: only with `never_waits`, where the disk would have to be waited for; it names all that the slice can be.
        """
        try:
            return self._slice(offset, bytes_max, upper, at_least_one, never_waits)
        except NotInMemory as missing:
            pages = missing.pages
            if pages.file is not self.log.file():
                raise
            begin = min(pages.position, (self._remembered or {}).get(offset, pages.position))
            # The search for the end of the slice looks a little further.
            size = max(bytes_max + int(HEADER_BLOCK_BYTES), pages.position + pages.size - begin)
            raise NotInMemory(ColdPages(pages.file, begin, min(size, self.size - begin))) from None

    def _slice(self, offset: int, bytes_max: int, upper: tuple[int, int], at_least_one: bool, never_waits: bool) -> LogSlice | None:
        start = self.position_of(offset, never_waits)
        if start is None:
            return None
        upper_position, upper_offset = upper
        file = self.log.file()
        available = upper_position - start
        if available <= 0:
            return LogSlice(EMPTY_FILE, 0, 0, offset)
        if available <= bytes_max:
            return LogSlice(file, start, available, upper_offset)
        limit = start + bytes_max
        # From before the limit, so that the last batch of the slice is looked at, and nobody has to read behind it for the next offset.
        known = self.offset_index.position_at_most(limit - 1, never_waits)
        boundary = boundary_at_most(file, known if start < known < limit else start, upper_position, limit, never_waits)
        end, next_offset = int(boundary[0]), int(boundary[1])
        if end == start and at_least_one:
            end, next_offset = self._end_of_batch_at(start, never_waits)
        if end == start:
            return LogSlice(EMPTY_FILE, 0, 0, offset)
        if end >= upper_position:
            next_offset = upper_offset
        self._remember(next_offset, end)
        return LogSlice(file, start, end - start, next_offset)

    def position_of(self, offset: int, never_waits: bool = False) -> int | None:
        """Where the first batch begins that ends at or behind `offset`, None if all end before."""
        remembered = None if self._remembered is None else self._remembered.get(offset)
        if remembered is not None:
            return remembered if remembered < self.size else None
        if not self.size:
            return None
        begin = self._indexed_position(offset, never_waits)
        position = int(position_of_offset(self.log.file(), begin, self.size, offset, never_waits))
        if position < 0:
            return None
        self._remember(offset, position)
        return position

    def last_boundary(self) -> tuple[int, int]:
        """The offset and the position behind the last whole batch: the base offset and 0 in an empty segment.

        Raises:
            CorruptRecords: what stands there cannot be a batch.
        """
        if not self.size:
            return self.base_offset, 0
        next_offset, position = self.base_offset, 0
        for batch in self._batches_from(self._indexed_position(self.offset_index.last_entry()[0])):
            next_offset, position = int(batch.header.next_offset()), batch.end
        return next_offset, position

    def find_timestamp(self, timestamp: int, first_offset: int) -> TimestampAt | None:
        """The first record from `first_offset` on that is not earlier than `timestamp`."""
        position = self._indexed_position(max(self.time_index.offset_for(timestamp), first_offset))
        for batch in self._batches_from(position):
            if batch.header.max_timestamp < timestamp or batch.header.last_offset() < first_offset:
                continue
            for record in self._timed_records(batch, first_offset):
                if record.timestamp >= timestamp and record.offset >= first_offset:
                    return TimestampAt(record.timestamp, record.offset, int(batch.header.partition_leader_epoch))
        return None

    def find_max_timestamp(self) -> TimestampAt | None:
        """The first record that bears the greatest timestamp of the segment."""
        greatest = self.max_timestamp()
        for batch in self._batches_from(self._indexed_position(greatest.offset)):
            if batch.header.max_timestamp != greatest.timestamp:
                continue
            for record in self._timed_records(batch, 0):
                if record.timestamp == greatest.timestamp:
                    return TimestampAt(record.timestamp, record.offset, int(batch.header.partition_leader_epoch))
        return None

    def batches(self, first_offset: int, upper_bound: int) -> Iterator[BatchInFile]:
        """The batches that end at or behind `first_offset` and begin before `upper_bound`."""
        for batch in self._batches_from(self._indexed_position(first_offset)):
            if batch.header.base_offset >= upper_bound:
                return
            if batch.header.last_offset() >= first_offset:
                yield batch

    def truncate_to(self, offset: int, now_ms: int) -> None:
        """Cut off the batch that holds `offset` and all behind it."""
        position = self.position_of(offset)
        self.offset_index.truncate_to(offset)
        self.time_index.truncate_to(offset)
        self.transaction_index.truncate_to(offset)
        self._remembered = None
        if position is not None:
            file = self.log.file()
            file.truncate(position)
            # A power cut could bring back what was cut off, behind leader epochs that say it is another leader's.
            try:
                file.fsync()
            except OSError as error:
                # Whatever it says, this is no shortage that passes: what was written before may be lost.
                raise OSError(EIO, f"the cut of {self.log.path} is not on the disk: {error}") from error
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
        """Shorten the log file to `position`; how many bytes went."""
        file = self.log.file()
        excess = file.size() - position
        if excess > 0:
            file.truncate(position)
        self._remembered = None
        return excess

    def forget_end(self, size: int) -> SegmentEnd:
        """Empty the indexes of offsets and times, and begin a new account of the segment, for `recovery.rebuild` to fill."""
        self.offset_index.entries.rebuild()
        self.time_index.rebuild()
        self._remembered = None
        self._is_end_loaded = True
        files = self._touched()
        files.end = SegmentEnd(self.base_offset, size, files.offset_index, files.time_index, files.end.created_ms, files.end.jitter_ms)
        return files.end

    def give_back_room(self) -> None:
        """After recovery: let the files of offsets and times hold nothing but entries. What is found anew waits in memory."""
        self.offset_index.entries.give_back_room()
        self.time_index.entries.give_back_room()

    def write_indexes(self) -> None:
        """Bring index entries that wait in memory to their files."""
        self.end.write_indexes()
        self.transaction_index.write_waiting()

    def leave(self) -> bool:
        """The segment gets no more batches for now: write the last entry of the time index, and both indexes to their true size.

        Says whether there can have been anything to write.
        """
        if not self._is_end_loaded:
            return False
        self.time_index.append_if_later(int(self.end.max_timestamp), int(self.end.offset_of_max_timestamp))
        self.write_indexes()
        self._is_end_loaded = False
        return True

    def close(self) -> None:
        """Let go of the files."""
        for handle in self._made_handles():
            handle.close()

    def settle_in(self, open_files: OpenFiles) -> None:
        """Share these with other segments. No file may be open."""
        self.open_files = open_files
        for handle in self._made_handles():
            handle.settle_in(open_files)

    def sync(self) -> None:
        """Make batches and indexes durable."""
        self.write_indexes()
        for file in self.files_to_sync():
            file.fsync()

    def files_to_sync(self) -> list[File]:
        """The files that `sync` waits for; the waiting index entries have to be written before."""
        files = [self.log.file(), self.offset_index.entries.handle.file(), self.time_index.entries.handle.file()]
        if self.transaction_index.entries():
            files.append(self.transaction_index.handle.file())
        return files

    def paths(self) -> list[str]:
        """The files of batches, offsets and times."""
        return [self.log.path, self.offset_index.entries.handle.path, self.time_index.entries.handle.path]

    def are_indexes_complete(self) -> bool:
        """Whether the indexes say all that they said when the segment was left, as far as the batches behind their last entries tell.

        Reads a handful of headers. A time index without its last entry would let retention and searches take the segment for older than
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
        except (CorruptIndex, CorruptRecords):
            return False

    def mark(self, suffix: str) -> list[str]:
        """Rename all files of the segment with `suffix`; their new paths. After an error it can be done again."""
        paths = []
        for handle in self.handles():
            if handle.path.endswith(suffix):
                paths.append(handle.path)
                continue
            try:
                handle.rename(handle.path + suffix)
            except FileNotFoundError:
                # An index whose entries all still waited in memory has no file, nor has a segment without aborted transactions.
                continue
            paths.append(handle.path)
        return paths

    def moved_to(self, directory: str) -> None:
        """The log's directory has another name now; open files stay good."""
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
        """Where to begin looking for `offset`. An index that points out of the file is of no use, and of no harm."""
        position = self.offset_index.position_for(offset, never_waits)
        return position if 0 <= position < self.size else 0

    def _timed_records(self, batch: BatchInFile, first_offset: int) -> Sequence[Record]:
        """The records of a batch, to look at their times.

        Bodies are not looked into when they come, so one can be unreadable, or so large that looking would stop everybody else. Such a
        batch counts as one record with its greatest time, at its beginning or at `first_offset`: who begins to read there misses nothing.
        """
        header = batch.header
        if header.record_count <= RECORDS_LOOKED_AT_MAX:
            try:
                return decode_records(self.log.file().pread(int(header.size), batch.position), size_max=BYTES_LOOKED_AT_MAX)
            except CorruptRecords:
                pass
        return [Record(max(int(header.base_offset), first_offset), int(header.max_timestamp), None, None, ())]

    def _end_of_batch_at(self, position: int, never_waits: bool) -> tuple[int, int]:
        """Where the batch ends that begins at `position`, and the offset behind it."""
        block = read_part(self.log.file(), HEADER_SIZE, position, never_waits)
        if len(block) == HEADER_SIZE:
            header = parse_header(block, 0)
            if header.magic == CURRENT_MAGIC and HEADER_SIZE <= header.size <= self.size - position:
                return position + int(header.size), int(header.next_offset())
        raise CorruptRecords(f"{self.log.path} has no whole batch at {position}")

    def _remember(self, offset: int, position: int) -> None:
        remembered = self._remembered
        if remembered is None:
            remembered = self._remembered = {}
        elif len(remembered) >= REMEMBERED_POSITIONS_MAX:
            del remembered[next(iter(remembered))]
        remembered[offset] = position

    def _find_max_timestamp_of_end(self) -> None:
        """The last entry of the time index, or a later batch behind it."""
        end = self.end
        end.max_timestamp, end.offset_of_max_timestamp = self.time_index.last_entry()
        for batch in self._batches_from(self._indexed_position(int(end.offset_of_max_timestamp))):
            if batch.header.max_timestamp > end.max_timestamp:
                end.max_timestamp, end.offset_of_max_timestamp = batch.header.max_timestamp, batch.header.last_offset()

    def check_indexes(self) -> None:
        """Look at the ends of the indexes.

        Raises:
            CorruptIndex: one contradicts itself or the segment's size.
        """
        self.offset_index.check()
        self.time_index.check()
        self.transaction_index.entries()
        if self.offset_index.last_entry()[1] > max(0, self.size - 1):
            raise CorruptIndex(f"{self.log.path} is shorter than its index")
