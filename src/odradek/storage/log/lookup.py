"""Lookups across the segments of a log: a slice to send, a timestamp, and aborted transactions (`LocalLog.read`)."""

from __future__ import annotations

from odradek.storage.errors import MovedToRemote
from odradek.storage.log.tail import LogTail
from odradek.storage.segment.log_slice import EMPTY_FILE, LogSlice
from odradek.storage.segment.segment import Segment, TimestampAt
from odradek.storage.segment.segments import Segments
from odradek.storage.segment.transaction_index import AbortedTransaction


def slice_from(
    segments: Segments, tail: LogTail, offset: int, bytes_max: int, *, upper_bound: int, at_least_one: bool, never_waits: bool = False
) -> LogSlice:
    """Whole batches of one segment, starting with the one that contains `offset`. `offset` and `upper_bound` must be within the log.

    The slice is empty if there is nothing below `upper_bound`, or if the first batch is too large and `at_least_one` is false.

    Raises:
        MovedToRemote: `offset` is in a segment that is only in the remote store.
        NotInMemory: `never_waits` is set, and the read would wait for the disk.
    """
    if offset >= upper_bound:
        return LogSlice(EMPTY_FILE, 0, 0, offset)
    if offset == tail.last_write_offset and upper_bound == tail.log_end_offset:
        available = tail.end.written_size - tail.last_write_position
        if available <= bytes_max:
            # If two writes come before the next read, it would otherwise search the index and the file.
            tail.mark_read_to_end()
            return LogSlice(tail.file_handle.file(), int(tail.last_write_position), int(available), upper_bound)
    tail.recall_read_end(offset)
    segment = segments.floor(offset)
    if segment is None:
        raise MovedToRemote(offset, local_log_start_offset=segments.first.base_offset)
    while segment is not None:
        upper = _upper_within(segments, segment, upper_bound, int(tail.log_end_offset), never_waits)
        found = segment.read(offset, bytes_max, upper, at_least_one=at_least_one, never_waits=never_waits)
        if found is not None:
            return found
        segment = segments.higher(segment.base_offset)
    return LogSlice(EMPTY_FILE, 0, 0, offset)


def _upper_within(segments: Segments, segment: Segment, upper_bound: int, log_end_offset: int, never_waits: bool) -> tuple[int, int]:
    """The position in `segment` that corresponds to `upper_bound`, and the offset there."""
    end_offset = segments.end_offset_of(segment, log_end_offset)
    if upper_bound >= end_offset:
        return segment.size, end_offset
    position = segment.position_of(upper_bound, never_waits)
    return (segment.size, end_offset) if position is None else (position, upper_bound)


def first_at_or_after(segments: Segments, timestamp: int, log_start_offset: int, record_bytes_max: int) -> TimestampAt | None:
    """The first record of the log that is not earlier than `timestamp`."""
    for segment in segments.between(log_start_offset, 1 << 62):
        if segment.max_timestamp().timestamp < timestamp:
            continue
        found = segment.find_timestamp(timestamp, log_start_offset, record_bytes_max)
        if found is not None:
            return found
    return None


def first_with_max_timestamp(segments: Segments, record_bytes_max: int) -> TimestampAt | None:
    """The first record with the greatest timestamp in the log."""
    # An empty segment has the same maximum as one without timestamps and can precede it, so skip empty segments.
    latest = max((segment for segment in segments if segment.size), key=lambda segment: segment.max_timestamp().timestamp, default=None)
    return None if latest is None else latest.find_max_timestamp(record_bytes_max)


def aborted_transactions(segments: Segments, first_offset: int, upper_bound: int, *, never_waits: bool = False) -> list[AbortedTransaction]:
    """The aborted transactions with records from `first_offset` to before `upper_bound`."""
    found: list[AbortedTransaction] = []
    base_offset = (segments.floor(first_offset) or segments.first).base_offset
    while True:
        segment = segments.next_with_aborted(base_offset, never_waits)
        more, is_complete = segment.transaction_index.collect(first_offset, upper_bound, never_waits=never_waits)
        found.extend(more)
        if is_complete or segment is segments.active:
            return found
        base_offset = segment.base_offset + 1
