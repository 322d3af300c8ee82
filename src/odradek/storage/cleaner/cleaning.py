"""The part of a compaction that runs in a thread: building the offset map and writing new segments (`Cleaner.java`).

This module never modifies the log. New files have the suffix `.cleaned` and are durable when `clean` returns. The log's owner swaps them in
one group at a time (`storage.log.replacement`), so compaction needs extra disk space for at most one segment.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Final, final

from odradek.base.errors import CorruptRecords
from odradek.base.quick_dataclass import dataclass
from odradek.records.header import DELETE_HORIZON_FLAG, HEADER_SIZE, parse_header
from odradek.storage.cleaner.batch_filter import BatchFilter, CleaningRules
from odradek.storage.cleaner.grouping import SegmentSize, grouped
from odradek.storage.cleaner.key_scan import KeyScan
from odradek.storage.cleaner.latest_offsets import LatestOffsets, slots_for
from odradek.storage.cleaner.plan import CleaningPlan
from odradek.storage.cleaner.removal_bounds import GROUP_WAIT_MS_MAX
from odradek.storage.cleaner.statistics import CleaningStatistics
from odradek.storage.cleaner.transactions import CleanedTransactions
from odradek.storage.files.names import CLEANED_SUFFIX, LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, offset_name
from odradek.storage.files.open_files import OpenFiles
from odradek.storage.segment.scan import size_announced
from odradek.storage.segment.segment import Segment

# The work between two calls of `Pace`. It blocks the rest of the process for about 0.1 ms.
RECORDS_PER_STEP: Final = 256

# Initializing this many slots of the offset map takes about as long.
SLOTS_PER_STEP: Final = 8192

# Receives the number of bytes read or written since its last call. It may block, and an exception from it aborts the compaction.
Pace = Callable[[int], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class CleanerMemory:
    """The memory limits of one compaction: the size and load factor of the offset map, and the size of a read block."""

    keys_bytes: int
    load_factor: float
    block_bytes: int


@final
class Cleaning:
    """One compaction of a log. Call `read_keys`, then `clean` for each of `groups`. The log is then clean up to `end_offset`."""

    __slots__ = ("_memory", "_pace", "_plan", "_rules", "end_offset", "statistics")

    def __init__(self, plan: CleaningPlan, memory: CleanerMemory, pace: Pace, secret: int) -> None:
        keys_max = plan.end_offset - plan.first_dirty_offset
        latest = LatestOffsets(slots_for(memory.keys_bytes, memory.load_factor, keys_max), memory.load_factor, secret)
        self._plan = plan
        self._memory = memory
        self._pace = pace
        self._rules = CleaningRules(
            latest,
            CleanedTransactions(plan.aborted),
            plan.last_batches,
            plan.end_offset,
            plan.now_ms,
            plan.configuration.delete_retention_ms,
            plan.configuration.max_decompressed_message_bytes,
            tombstones_offset=plan.bounds.tombstones_offset,
            markers_offset=plan.bounds.markers_offset,
            groups_offset=plan.bounds.groups_offset,
            group_wait_ms=GROUP_WAIT_MS_MAX - plan.configuration.delete_retention_ms,
        )
        self.end_offset = plan.first_dirty_offset
        self.statistics = CleaningStatistics()

    def read_keys(self) -> None:
        """Build the offset map for the dirty range, or for as long a prefix of it as fits in memory.

        Raises:
            CorruptRecords: a segment is damaged.
            OSError: a file no longer exists, or the disk failed.
        """
        plan, latest = self._plan, self._rules.latest
        dirty = [(base, end) for base, end in pairwise([*plan.size_by_segment, plan.end_offset]) if end > plan.first_dirty_offset]
        if not dirty:
            return
        while latest.prepare(SLOTS_PER_STEP):
            self._pace(0)
        aborted = [transaction for transaction in plan.aborted if transaction.last_offset >= dirty[0][0]]
        scan = KeyScan(latest, CleanedTransactions(aborted), plan.first_dirty_offset, self._rules.record_bytes_max)
        for base_offset, next_offset in dirty:
            for _ in self._blocks(base_offset, scan):
                if scan.is_full:
                    break
            if scan.is_full:
                break
            # A segment may end in an offset gap, so the next segment's base offset determines its end.
            latest.latest_offset = next_offset - 1
        self.end_offset = int(latest.latest_offset) + 1
        self.statistics.keys_ratio = int(latest.count) / int(latest.count_max)

    def groups(self) -> Sequence[Sequence[int]]:
        """The base offsets of the segments to clean. Each group is merged into one segment."""
        plan = self._plan
        segments = [
            SegmentSize(
                base_offset=base_offset,
                size=size,
                offset_index_bytes=self._size_of(base_offset, OFFSET_INDEX_SUFFIX),
                time_index_bytes=self._size_of(base_offset, TIME_INDEX_SUFFIX),
            )
            for base_offset, size in plan.size_by_segment.items()
            if base_offset < self.end_offset
        ]
        configuration = plan.configuration
        groups = grouped(
            segments,
            segment_bytes=configuration.segment_bytes,
            index_bytes=configuration.segment_index_bytes,
            end_offset=plan.end_offset,
        )
        return [[segment.base_offset for segment in group] for group in groups]

    def clean(self, group: Sequence[int]) -> Segment:
        """Write the retained records of a group to one new segment with the suffix `.cleaned`, and close its files.

        Raises:
            CorruptRecords: a segment is damaged.
            OSError: a file no longer exists, or the disk failed. The partial output is removed.
        """
        plan = self._plan
        made = cleaned_segment(plan, group[0], 0, is_new=True)
        for handle in made.handles():
            handle.unlink()
        made.apply_configuration(plan.configuration)
        try:
            self._write(made, group)
        except BaseException:
            discard(made)
            raise
        return made

    def _write(self, made: Segment, group: Sequence[int]) -> None:
        statistics = self.statistics
        kept = BatchFilter(self._rules, made.end)
        file = made.log.file(create=True)
        for base_offset in group:
            statistics.cleaned_bytes += self._plan.size_by_segment[base_offset]
            for _ in self._blocks(base_offset, kept):
                parts = kept.take_parts()
                if parts:
                    size = sum(map(len, parts))
                    file.append_gathered(parts)
                    statistics.written_bytes += size
                    statistics.expiring_bytes += self._expiring_bytes(parts)
                    self._pace(size)
        statistics.read_records += int(kept.read_records)
        statistics.kept_records += int(kept.kept_records)
        statistics.withheld_records += int(kept.withheld_records)
        statistics.awaited_records += int(kept.awaited_records)
        made.end.mark_written()
        for aborted in self._rules.transactions.take_kept():
            made.transaction_index.append(aborted)
        made.set_modified_ms(max(self._plan.filesystem.modified_ms(self._path_of(base_offset)) for base_offset in group))
        made.leave()
        # Create the transaction index even if it is empty, so that every old file is replaced, whichever of them survive a crash.
        made.transaction_index.handle.file(create=True)
        for handle in made.handles():
            handle.file().fsync()
        made.close()
        plan = self._plan
        plan.filesystem.fsync_directory(plan.directory)

    def _expiring_bytes(self, parts: Sequence[bytes | memoryview]) -> int:
        """Only a rebuilt batch can have a new delete horizon. Each is one `bytes` part, while unchanged batches are views."""
        horizon_ms = self._plan.now_ms + self._plan.configuration.delete_retention_ms
        headers = (parse_header(part, 0) for part in parts if isinstance(part, bytes))
        return sum(header.size for header in headers if header.attributes & DELETE_HORIZON_FLAG and header.base_timestamp == horizon_ms)

    def _path_of(self, base_offset: int) -> str:
        return f"{self._plan.directory}/{offset_name(base_offset)}{LOG_SUFFIX}"

    def _blocks(self, base_offset: int, worker: KeyScan | BatchFilter) -> Iterator[None]:
        """Run `worker` over a segment, yielding after each block."""
        path = self._path_of(base_offset)
        file = self._plan.filesystem.open(path)
        position, size = 0, self._plan.size_by_segment[base_offset]
        wanted = self._memory.block_bytes
        while position < size:
            block = file.pread(min(wanted, size - position), position)
            self.statistics.read_bytes += len(block)
            self._pace(len(block))
            worker.begin_block(block)
            while worker.step(RECORDS_PER_STEP):
                self._pace(0)
            taken = int(worker.position)
            yield
            position += taken
            announced = int(size_announced(block[taken : taken + HEADER_SIZE]))
            if announced > size - position or (not taken and announced <= len(block)):
                raise CorruptRecords(f"{path} has an incomplete batch at {position}")
            wanted = max(self._memory.block_bytes, announced)

    def _size_of(self, base_offset: int, suffix: str) -> int:
        try:
            return self._plan.filesystem.size(f"{self._plan.directory}/{offset_name(base_offset)}{suffix}")
        except FileNotFoundError:
            return 0


def cleaned_segment(plan: CleaningPlan, base_offset: int, size: int, *, is_new: bool = False) -> Segment:
    """The output segment of a compaction. Unless `is_new` is set, it has already been written and holds `size` bytes of batches."""
    made = Segment(OpenFiles(plan.filesystem), plan.directory, base_offset, size, created_ms=plan.now_ms, jitter_ms=0, is_new=is_new)
    for handle in made.handles():
        handle.path += CLEANED_SUFFIX
    return made


def discard(made: Segment) -> None:
    """Remove the files of an output segment that will not be used."""
    for handle in made.handles():
        with suppress(OSError):
            handle.unlink()
