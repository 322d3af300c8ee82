"""The second compaction pass, which filters each batch (`Cleaner.cleanInto`, `MemoryRecords.filterTo`). Compiled by mypyc.

A record is retained if it is the latest for its key, or if it comes after the range that the first pass read. A tombstone is retained until
the delete horizon in its batch header, which is set when the cleaner first sees it. Aborted records are discarded. A transaction marker is
retained until its delete horizon, which is set once the records of its transaction are gone. Both also stay while another replica
may need them (`removal_bounds`), and a tombstone while a consumer group does.

An empty batch is retained if it is a producer's last batch or the last batch of the cleaned range. Unchanged batches are written as slices
of the input block.

Like the first pass, this pass processes a bounded number of records per step, because a step blocks the rest of the process.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, final

from mypy_extensions import i64

from odradek.base.errors import CorruptRecords
from odradek.records.batch import batch_body, check_crc
from odradek.records.control import control_type_of
from odradek.records.header import (
    CONTROL_FLAG,
    CURRENT_MAGIC,
    DELETE_HORIZON_FLAG,
    HEADER_SIZE,
    MAGIC_POSITION,
    TRANSACTIONAL_FLAG,
    BatchHeader,
    batch_size_at,
    parse_header,
)
from odradek.records.record_size import check_record_sizes
from odradek.storage.cleaner.key_scan import marker_key
from odradek.storage.cleaner.latest_offsets import LatestOffsets
from odradek.storage.cleaner.rebuilt_batch import KeptRecords, emptied_batch, rebuilt_batch
from odradek.storage.cleaner.record_walk import RecordWalk
from odradek.storage.cleaner.transactions import CleanedTransactions
from odradek.storage.segment.segment_end import SegmentEnd

NO_HORIZON: Final[i64] = -1


@final
class LastBatch:
    """Identifies a producer's last batch in the log: by last offset, or by epoch if the producer has only transaction markers."""

    __slots__ = ("last_offset", "producer_epoch")

    def __init__(self, last_offset: i64, producer_epoch: i64) -> None:
        self.last_offset = last_offset
        self.producer_epoch = producer_epoch

    def __reduce__(self) -> tuple[type[LastBatch], tuple[int, int]]:
        return LastBatch, (self.last_offset, self.producer_epoch)


@final
class CleaningRules:
    """The inputs shared by all batches of one compaction. `end_offset` is the upper bound of the cleanable range."""

    __slots__ = (
        "delete_retention_ms",
        "end_offset",
        "group_wait_ms",
        "groups_offset",
        "last_batches",
        "latest",
        "markers_offset",
        "now_ms",
        "record_bytes_max",
        "tombstones_offset",
        "transactions",
    )

    def __init__(
        self,
        latest: LatestOffsets,
        transactions: CleanedTransactions,
        last_batches: Mapping[int, LastBatch],
        end_offset: i64,
        now_ms: i64,
        delete_retention_ms: i64,
        record_bytes_max: i64,
        *,
        tombstones_offset: i64,
        markers_offset: i64,
        groups_offset: i64,
        group_wait_ms: i64,
    ) -> None:
        """The tombstones from `groups_offset` on stay for `group_wait_ms` after their delete horizon."""
        self.latest = latest
        self.transactions = transactions
        self.last_batches = last_batches
        self.end_offset = end_offset
        self.now_ms = now_ms
        self.delete_retention_ms = delete_retention_ms
        self.record_bytes_max = record_bytes_max
        self.tombstones_offset = tombstones_offset
        self.markers_offset = markers_offset
        self.groups_offset = groups_offset
        self.group_wait_ms = group_wait_ms


@final
class BatchFilter:
    """Filters the blocks of a segment group and returns the data for the segment that replaces it.

    `end` tracks the end of the new segment and is updated for every retained batch. `position` is the position of the next batch in the
    block.
    """

    __slots__ = (
        "_block",
        "_end",
        "_header",
        "_is_empty_kept",
        "_is_marker_needless",
        "_kept",
        "_parts",
        "_rules",
        "_run_begin",
        "_start",
        "_walk",
        "awaited_records",
        "kept_records",
        "position",
        "read_records",
        "withheld_records",
    )

    def __init__(self, rules: CleaningRules, end: SegmentEnd) -> None:
        self._rules = rules
        self._end = end
        self._block = b""
        self._parts: list[bytes | memoryview] = []
        # The start of the current run of unchanged batches that have not been written yet.
        self._run_begin: i64 = 0
        self._header: BatchHeader | None = None
        self._start: i64 = 0
        self._walk: RecordWalk | None = None
        self._kept: KeptRecords | None = None
        self._is_empty_kept = False
        self._is_marker_needless = False
        self.position: i64 = 0
        self.read_records: i64 = 0
        self.kept_records: i64 = 0
        self.withheld_records: i64 = 0
        self.awaited_records: i64 = 0

    def begin_block(self, block: bytes) -> None:
        """Continue with `block`, which starts at a batch boundary and may end in a partial batch. Call `take_parts` first."""
        self._block = block
        self._run_begin = 0
        self.position = 0

    def take_parts(self) -> list[bytes | memoryview]:
        """Return the output for the current block. All of its complete batches must have been processed."""
        assert self._header is None, "a block was left in the middle of a batch"
        self._close_run(self.position)
        parts, self._parts = self._parts, []
        return parts

    def step(self, records_max: i64) -> bool:
        """Process about `records_max` records. Return False when the block has no complete batch left.

        Raises:
            CorruptRecords: a batch is damaged.
            OversizedRecord: a record exceeds `max.decompressed.message.bytes`.
        """
        left = records_max
        while left > 0:
            walk = self._walk
            if walk is None:
                if not self._open_batch():
                    return False
                left -= 1
            elif self._filter_records(walk, left):
                self._close_batch()
                left -= 1
            else:
                return True
        return True

    def _open_batch(self) -> bool:
        """Examine the next batch, and set `_walk` if its records need filtering. Return False if there is no complete batch."""
        block = self._block
        start = self.position
        size = batch_size_at(block, start, len(block))
        if size == 0:
            return False
        if size < HEADER_SIZE or block[start + MAGIC_POSITION] != CURRENT_MAGIC:
            raise CorruptRecords("expected a batch of magic 2")
        header = parse_header(block, start)
        rules = self._rules
        attributes = header.attributes
        is_gone = False
        self._is_marker_needless = False
        if attributes & CONTROL_FLAG != 0:
            self._is_marker_needless = self._is_needless(header, start)
            has_horizon = attributes & DELETE_HORIZON_FLAG != 0
            is_gone = self._is_marker_needless and has_horizon and header.base_timestamp <= rules.now_ms
            if is_gone and header.base_offset >= rules.markers_offset:
                is_gone = False
                self.withheld_records += header.record_count
        elif attributes & TRANSACTIONAL_FLAG != 0:
            is_gone = rules.transactions.is_aborted(header.producer_id, header.last_offset())
        self._is_empty_kept = self._is_last_of_producer(header) or header.next_offset() == rules.end_offset
        self.position = start + size
        if is_gone or header.record_count == 0:
            self.read_records += header.record_count
            self._replace(start, header, emptied_batch(header) if self._is_empty_kept else b"")
            return True
        self._header = header
        self._start = start
        if header.codec() == 0:
            self._walk = RecordWalk(block, start + HEADER_SIZE, start + size, header.record_count)
            self._kept = KeptRecords(block)
        else:
            body = batch_body(block, start, header)
            check_record_sizes(body, rules.record_bytes_max)
            self._walk = RecordWalk(body, 0, len(body), header.record_count)
            self._kept = KeptRecords(body)
        return True

    def _is_needless(self, header: BatchHeader, start: i64) -> bool:
        """Whether the transaction marker in a control batch is no longer needed."""
        key = marker_key(self._block, start, header.size, header.record_count)
        if key is None:
            return True
        return self._rules.transactions.is_marker_needless(header.producer_id, header.last_offset(), control_type_of(key))

    def _is_last_of_producer(self, header: BatchHeader) -> bool:
        """Whether the log needs this batch to retain the producer's state."""
        if header.producer_id < 0:
            return False
        last = self._rules.last_batches.get(header.producer_id)
        if last is None:
            return False
        if last.last_offset >= 0:
            return header.last_offset() == last.last_offset
        return header.attributes & CONTROL_FLAG != 0 and header.producer_epoch == last.producer_epoch

    def _filter_records(self, walk: RecordWalk, records_max: i64) -> bool:
        """Filter up to `records_max` records. Return whether the batch is finished."""
        header, kept = self._header, self._kept
        assert header is not None
        assert kept is not None
        latest = self._rules.latest
        read_until = latest.latest_offset
        base_offset = header.base_offset
        attributes = header.attributes
        is_control = attributes & CONTROL_FLAG != 0
        keeps_tombstones = attributes & DELETE_HORIZON_FLAG == 0 or self._rules.now_ms < header.base_timestamp
        body = walk.body
        for _ in range(records_max):
            if not walk.advance():
                return True
            offset = base_offset + walk.offset_delta
            if is_control or offset > read_until:
                kept.keep(walk)
            elif walk.key_begin >= 0 and offset >= latest.get(body, walk.key_begin, walk.key_end):
                if walk.has_value or keeps_tombstones:
                    kept.keep(walk)
                elif offset >= self._rules.groups_offset and self._rules.now_ms - header.base_timestamp < self._rules.group_wait_ms:
                    kept.keep(walk)
                    self.awaited_records += 1
                elif offset >= self._rules.tombstones_offset:
                    kept.keep(walk)
                    self.withheld_records += 1
        return False

    def _close_batch(self) -> None:
        """Retain, rebuild or drop the batch after all of its records have been filtered."""
        header, kept = self._header, self._kept
        assert header is not None
        assert kept is not None
        self._header, self._kept, self._walk = None, None, None
        self.read_records += header.record_count
        self.kept_records += kept.count
        if kept.count == 0:
            self._replace(self._start, header, emptied_batch(header) if self._is_empty_kept else b"")
            return
        begins_to_count = (kept.has_tombstone or self._is_marker_needless) and header.attributes & DELETE_HORIZON_FLAG == 0
        if kept.count == header.record_count and not begins_to_count:
            self._end.note_batch(header.last_offset(), header.max_timestamp, header.size)
            return
        # Rebuilding must not give a corrupt batch a valid checksum.
        check_crc(self._block, self._start, header)
        horizon_ms = self._rules.now_ms + self._rules.delete_retention_ms if begins_to_count else NO_HORIZON
        self._replace(self._start, header, rebuilt_batch(header, kept, horizon_ms))

    def _replace(self, start: i64, header: BatchHeader, batch: bytes) -> None:
        """Replace the batch at `start` with `batch`, or drop it if `batch` is empty."""
        self._close_run(start)
        self._run_begin = start + header.size
        if len(batch) > 0:
            self._parts.append(batch)
            made = parse_header(batch, 0)
            self._end.note_batch(made.last_offset(), made.max_timestamp, made.size)

    def _close_run(self, end: i64) -> None:
        if end > self._run_begin:
            self._parts.append(memoryview(self._block)[self._run_begin : end])
        self._run_begin = end
