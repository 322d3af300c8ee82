"""Summarizes a batch's records without creating objects. The summary is enough to accept a batch, but not to reject it.

`records.validation` needs to know whether the structure is valid, the offsets are consecutive and every record has a key, and the range of
the timestamps. If a check fails, it decodes the records to find the invalid ones.

Compiled by mypyc; the module also runs interpreted. Compiled code holds the GIL until it returns, so a thread scans a large batch in chunks
to let the event loop run.
"""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

from odradek.records.key_values import NotPlain, RecordCursor

# Within these bounds, a timestamp plus a delta cannot overflow 64 bits.
TIMESTAMP_MAX: Final[i64] = 1 << 62
TIMESTAMP_DELTA_MAX: Final[i64] = 1 << 61
# The minimum encoded size of a record header.
HEADER_SIZE_MIN: Final[i64] = 2


@final
class RecordSurvey:
    """A summary of the `record_count` records in the uncompressed `body`. It is complete when `go_on` returns True."""

    __slots__ = ("_base_timestamp", "_cursor", "_next_offset", "_size", "has_null_key", "is_in_sequence", "max_timestamp", "min_timestamp")

    def __init__(self, body: bytes, record_count: i64, base_timestamp: i64) -> None:
        self._cursor = RecordCursor(body, 0, len(body), record_count, 0)
        self._size: i64 = len(body)
        self._base_timestamp = base_timestamp
        self._next_offset: i64 = 0
        self.has_null_key = False
        # Whether the records are numbered 0, 1, 2 and so on.
        self.is_in_sequence = True
        self.min_timestamp: i64 = TIMESTAMP_MAX
        self.max_timestamp: i64 = -TIMESTAMP_MAX

    def go_on(self, records_max: i64) -> bool:
        """Scan up to `records_max` more records. Return whether the scan is complete.

        Raises:
            NotPlain: a record is malformed, bytes follow the last one, or a timestamp is out of bounds.
        """
        cursor = self._cursor
        base_timestamp = self._base_timestamp
        if base_timestamp <= -TIMESTAMP_DELTA_MAX or base_timestamp >= TIMESTAMP_DELTA_MAX:
            raise NotPlain
        offset = self._next_offset
        until = offset + records_max
        while offset < until:
            if not cursor.advance_to_headers():
                return True
            if cursor.key_begin < 0:
                self.has_null_key = True
            if cursor.offset != offset:
                self.is_in_sequence = False
            offset += 1
            delta = cursor.timestamp_delta
            if delta <= -TIMESTAMP_DELTA_MAX or delta >= TIMESTAMP_DELTA_MAX:
                raise NotPlain
            timestamp = base_timestamp + delta
            if timestamp < self.min_timestamp:
                self.min_timestamp = timestamp
            if timestamp > self.max_timestamp:
                self.max_timestamp = timestamp
            count = cursor.varint()
            if count != 0:
                self._pass_headers(count)
            cursor.end_record()
        self._next_offset = offset
        return False

    def _pass_headers(self, count: i64) -> None:
        cursor = self._cursor
        if count < 0 or count * HEADER_SIZE_MIN > self._size - cursor.position:
            raise NotPlain
        while count > 0:
            count -= 1
            if cursor.part() < 0:
                raise NotPlain
            cursor.part()
