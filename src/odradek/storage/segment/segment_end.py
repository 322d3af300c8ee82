"""The append state of a segment: its size, and when its indexes need a new entry. Compiled by mypyc."""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

from odradek.storage.segment.offset_index import OffsetIndex
from odradek.storage.segment.time_index import TimeIndex

INT32_MAX: Final[i64] = 0x7FFF_FFFF


@final
class EndMark:
    """A snapshot of a segment's staged state, for `SegmentEnd.mark_written_up_to`."""

    __slots__ = (
        "bytes_since_index_entry",
        "first_timestamp",
        "max_timestamp",
        "offset_entries",
        "offset_of_max_timestamp",
        "size",
        "time_entries",
    )

    def __init__(self, end: SegmentEnd) -> None:
        self.size = end.size
        self.bytes_since_index_entry = end.bytes_since_index_entry
        self.first_timestamp = end.first_timestamp
        self.max_timestamp = end.max_timestamp
        self.offset_of_max_timestamp = end.offset_of_max_timestamp
        # The number of entries in each index whose batches have not been written yet.
        self.offset_entries = end.staged_offset_entries
        self.time_entries = end.staged_time_entries


@final
class SegmentEnd:
    """The segment state that appends read and update. Sizes include staged bytes, except for `written_size`."""

    __slots__ = (
        "base_offset",
        "bytes_since_index_entry",
        "created_ms",
        "first_timestamp",
        "index_interval_bytes",
        "jitter_ms",
        "max_timestamp",
        "offset_index",
        "offset_of_max_timestamp",
        "offset_slots_left",
        "size",
        "staged_offset_entries",
        "staged_time_entries",
        "time_index",
        "time_slots_left",
        "waiting_entries",
        "written_bytes_since_index_entry",
        "written_first_timestamp",
        "written_max_timestamp",
        "written_offset_of_max_timestamp",
        "written_size",
    )

    def __init__(
        self, base_offset: i64, size: i64, offset_index: OffsetIndex, time_index: TimeIndex, created_ms: i64, jitter_ms: i64
    ) -> None:
        self.base_offset = base_offset
        self.size = size
        self.written_size = size
        self.offset_index = offset_index
        self.time_index = time_index
        self.created_ms = created_ms
        self.jitter_ms = jitter_ms
        self.bytes_since_index_entry: i64 = 0
        self.index_interval_bytes: i64 = 4096
        self.offset_slots_left: i64 = 0
        self.time_slots_left: i64 = 0
        self.waiting_entries: i64 = 0
        # The greatest timestamp of the first batch; -1 in an empty segment, or if that batch had none.
        self.first_timestamp: i64 = -1
        self.max_timestamp: i64 = -1
        self.offset_of_max_timestamp: i64 = base_offset
        # The state to roll back to if a write fails.
        self.staged_offset_entries: i64 = 0
        self.staged_time_entries: i64 = 0
        self.written_bytes_since_index_entry: i64 = 0
        self.written_first_timestamp: i64 = -1
        self.written_max_timestamp: i64 = -1
        self.written_offset_of_max_timestamp: i64 = base_offset

    def mark_written(self) -> None:
        """Mark everything staged so far as written."""
        self.written_size = self.size
        self.staged_offset_entries = 0
        self.staged_time_entries = 0
        self.written_bytes_since_index_entry = self.bytes_since_index_entry
        self.written_first_timestamp = self.first_timestamp
        self.written_max_timestamp = self.max_timestamp
        self.written_offset_of_max_timestamp = self.offset_of_max_timestamp

    def mark_written_up_to(self, mark: EndMark) -> None:
        """Mark everything staged before `mark` as written. `mark` must have been taken after the previous such call."""
        self.written_size = mark.size
        self.staged_offset_entries -= mark.offset_entries
        self.staged_time_entries -= mark.time_entries
        self.written_bytes_since_index_entry = mark.bytes_since_index_entry
        self.written_first_timestamp = mark.first_timestamp
        self.written_max_timestamp = mark.max_timestamp
        self.written_offset_of_max_timestamp = mark.offset_of_max_timestamp

    def take_back_staged(self) -> None:
        """Roll back to the state that was last marked as written."""
        self.size = self.written_size
        self.bytes_since_index_entry = self.written_bytes_since_index_entry
        self.first_timestamp = self.written_first_timestamp
        self.max_timestamp = self.written_max_timestamp
        self.offset_of_max_timestamp = self.written_offset_of_max_timestamp
        self.offset_index.entries.take_back(self.staged_offset_entries)
        self.time_index.take_back(self.staged_time_entries)
        self.offset_slots_left += self.staged_offset_entries
        self.time_slots_left += self.staged_time_entries
        self.waiting_entries -= self.staged_offset_entries
        self.staged_offset_entries = 0
        self.staged_time_entries = 0

    def is_roll_due(self, last_offset: i64, max_timestamp: i64, batch_size: i64, segment_bytes: i64, segment_ms: i64, now_ms: i64) -> bool:
        """Whether the segment must be rolled before this batch (`LogSegment.shouldRoll`).

        The segment's age is measured by record timestamps if its first batch has one, and otherwise by the wall clock.
        """
        if self.size > segment_bytes - batch_size or self.is_index_full() or last_offset - self.base_offset > INT32_MAX:
            return True
        if self.size == 0:
            return False
        waited_ms = max_timestamp - self.first_timestamp if self.first_timestamp >= 0 else now_ms - self.created_ms
        return waited_ms > segment_ms - self.jitter_ms

    def has_room_for(self, size: i64, batches_count: i64, segment_bytes: i64) -> bool:
        """Whether `batches_count` batches totaling `size` bytes fit without a roll, ignoring the segment's age."""
        slots_left = min(self.offset_slots_left, self.time_slots_left)
        return self.size + size <= segment_bytes and slots_left > batches_count

    def is_index_full(self) -> bool:
        return self.offset_slots_left <= 0 or self.time_slots_left <= 0

    def note_batch(self, last_offset: i64, max_timestamp: i64, batch_size: i64) -> None:
        """Account for a batch at the end of the segment, and add index entries if they are due."""
        if self.size == 0:
            self.first_timestamp = max_timestamp
        if max_timestamp > self.max_timestamp:
            self.max_timestamp = max_timestamp
            self.offset_of_max_timestamp = last_offset
        if self.bytes_since_index_entry > self.index_interval_bytes:
            self.offset_index.append(last_offset, self.size)
            self.offset_slots_left -= 1
            self.staged_offset_entries += 1
            if self.time_index.append_if_later(self.max_timestamp, self.offset_of_max_timestamp):
                self.time_slots_left -= 1
                self.staged_time_entries += 1
            self.waiting_entries += 1
            self.bytes_since_index_entry = 0
        self.size += batch_size
        self.bytes_since_index_entry += batch_size

    def write_indexes(self) -> None:
        """Write the pending entries of both indexes, except those whose batches have not been written yet."""
        self.offset_index.entries.write_pending(self.staged_offset_entries)
        self.time_index.entries.write_pending(self.staged_time_entries)
        self.waiting_entries = self.staged_offset_entries
