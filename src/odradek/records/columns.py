"""Decodes records into columns: numbers in Arrow's layout, and the positions of keys, values and headers in the batch data.

It creates no per-record objects and does not copy the data. `odradek.tables.record_columns` converts the result to arrays. Compiled by
mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from typing import Final, final

from librt.strings import BytesWriter, write_i32_le, write_i64_le
from mypy_extensions import i32, i64, u8

from odradek.records.key_values import NotPlain, RecordCursor

NO_TIME: Final[i64] = -1
# A base timestamp beyond this is not a real time, and adding a delta could overflow 64 bits.
TIMESTAMP_MAX: Final[i64] = 1 << 62
# The minimum encoded size of a record header.
HEADER_SIZE_MIN: Final[i64] = 2


@final
class PartColumn:
    """One part of each record, such as the key, as non-decreasing pairs of 32-bit start and end positions."""

    __slots__ = ("_bounds", "_nulls", "count", "null_count")

    def __init__(self) -> None:
        self.count: i64 = 0
        self.null_count: i64 = 0
        self._bounds = BytesWriter()
        self._nulls = BytesWriter()

    def add(self, begin: i64, end: i64, shift: i64) -> None:
        """Append a range, offset by `shift`. A null has a negative `begin`, and `end` is the position where it would be."""
        if begin < 0:
            self.null_count += 1
            self._nulls.append(u8(1))
            begin = end
        else:
            self._nulls.append(u8(0))
        write_i32_le(self._bounds, i32(begin + shift))
        write_i32_le(self._bounds, i32(end + shift))
        self.count += 1

    def bounds(self) -> bytes:
        """Return the start and end position of each entry."""
        return self._bounds.getvalue()

    def nulls(self) -> bytes:
        """Return one byte per entry: 1 if it is null."""
        return self._nulls.getvalue()


@final
class RecordColumns:
    """Collects the records of one buffer, which must be smaller than 2 GiB."""

    __slots__ = (
        "_header_ends",
        "_offsets",
        "_timestamps",
        "are_times_known",
        "count",
        "header_keys",
        "header_values",
        "keys",
        "values",
    )

    def __init__(self) -> None:
        self.count: i64 = 0
        # Whether every record has a timestamp.
        self.are_times_known = True
        self.keys = PartColumn()
        self.values = PartColumn()
        self.header_keys = PartColumn()
        self.header_values = PartColumn()
        self._offsets = BytesWriter()
        self._timestamps = BytesWriter()
        self._header_ends = BytesWriter()
        write_i32_le(self._header_ends, 0)

    def add(
        self,
        data: bytes,
        shift: i64,
        begin: i64,
        end: i64,
        record_count: i64,
        base_offset: i64,
        base_timestamp: i64,
        append_time_ms: i64,
        first_offset: i64,
        until_offset: i64,
    ) -> None:
        """Add the records of the uncompressed batch in `data[begin:end]` that have offsets from `first_offset` up to `until_offset`.

        `data` is the buffer itself, or a copy of its contents starting at `shift`. A non-negative `append_time_ms` is the timestamp of all
        records.

        Raises:
            NotPlain: a record is malformed. `odradek.records.record` can report the details.
        """
        cursor = RecordCursor(data, begin, end, record_count, base_offset)
        has_times = base_timestamp > -TIMESTAMP_MAX and base_timestamp < TIMESTAMP_MAX
        while cursor.advance_to_headers():
            offset = cursor.offset
            is_wanted = first_offset <= offset and offset < until_offset
            if is_wanted:
                timestamp = append_time_ms
                if timestamp < 0:
                    timestamp = base_timestamp + cursor.timestamp_delta if has_times else NO_TIME
                    if timestamp < 0:
                        self.are_times_known = False
                write_i64_le(self._offsets, offset)
                write_i64_le(self._timestamps, timestamp)
                self.keys.add(cursor.key_begin, cursor.key_end, shift)
                self.values.add(cursor.value_begin, cursor.value_end, shift)
            self._add_headers(cursor, end, is_wanted, shift)
            if is_wanted:
                write_i32_le(self._header_ends, i32(self.header_keys.count))
                self.count += 1

    def offsets(self) -> bytes:
        """Return the records' offsets as int64."""
        return self._offsets.getvalue()

    def timestamps(self) -> bytes:
        """Return the records' timestamps as int64, negative if a record has none."""
        return self._timestamps.getvalue()

    def header_ends(self) -> bytes:
        """Return the cumulative header count after each record as int32, starting with 0."""
        return self._header_ends.getvalue()

    def _add_headers(self, cursor: RecordCursor, end: i64, is_wanted: bool, shift: i64) -> None:
        count = cursor.varint()
        if count < 0 or count * HEADER_SIZE_MIN > end - cursor.position:
            raise NotPlain
        while count > 0:
            count -= 1
            key_begin = cursor.part()
            if key_begin < 0:
                raise NotPlain
            key_end = cursor.position
            value_begin = cursor.part()
            if is_wanted:
                self.header_keys.add(key_begin, key_end, shift)
                self.header_values.add(value_begin, cursor.position, shift)
        cursor.end_record()
