"""A cursor over a batch's records, for readers of millions of them, such as a loading coordinator or a table export.

Coordinators read only keys and values (`advance`) and leave batches with headers to `records.record`. All callers also leave malformed
batches to that module, which reports the details. Compiled by mypyc.
"""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

# Offset, key and value.
KeyValue = tuple[int, bytes | None, bytes | None]

VARINT_SIZE_MAX: Final[i64] = 5
VARLONG_SIZE_MAX: Final[i64] = 10
UINT32_MAX: Final[i64] = 0xFFFF_FFFF
# The start position of a null key or value.
NULL_POSITION: Final[i64] = -1


class NotPlain(Exception):
    """The batch contains something that the fast reader does not handle."""


def values_in(body: bytes, record_count: i64) -> list[bytes]:
    """The values of the uncompressed records in `body`.

    Raises:
        NotPlain: as `RecordCursor.advance`, or a record has no value.
    """
    cursor = RecordCursor(body, 0, len(body), record_count, 0)
    values: list[bytes] = []
    while cursor.advance():
        value = cursor.value()
        if value is None:
            raise NotPlain
        values.append(value)
    return values


@final
class RecordCursor:
    """Iterates over the `record_count` uncompressed records in `data[begin:end]` without creating objects.

    After each step, `key_begin`, `key_end`, `value_begin` and `value_end` are positions in `data`; a null starts at -1. `timestamp_delta`
    is relative to the batch's base timestamp.
    """

    __slots__ = (
        "_base_offset",
        "_end",
        "_left",
        "_position",
        "_record_end",
        "data",
        "key_begin",
        "key_end",
        "offset",
        "timestamp_delta",
        "value_begin",
        "value_end",
    )

    def __init__(self, data: bytes, begin: i64, end: i64, record_count: i64, base_offset: i64) -> None:
        self.data = data
        self._position: i64 = begin
        self._end: i64 = end
        self._left: i64 = record_count
        self._base_offset: i64 = base_offset
        self._record_end: i64 = begin
        self.timestamp_delta: i64 = 0
        self.offset: i64 = base_offset
        self.key_begin: i64 = NULL_POSITION
        self.key_end: i64 = NULL_POSITION
        self.value_begin: i64 = NULL_POSITION
        self.value_end: i64 = NULL_POSITION

    def advance(self) -> bool:
        """Move to the next record. Return False after the last one.

        Raises:
            NotPlain: the record has headers or is malformed, or bytes follow the last record.
        """
        if not self.advance_to_headers():
            return False
        end = self._record_end
        if self._position != end - 1 or self.data[end - 1] != 0:
            raise NotPlain
        self._position = end
        return True

    def advance_to_headers(self) -> bool:
        """Move to the next record and stop before its headers. Return False after the last record.

        The caller must then read the header count (`varint`) and each header's key and value (`part`), and call `end_record`.

        Raises:
            NotPlain: the record is malformed, or bytes follow the last record.
        """
        if self._left <= 0:
            if self._position != self._end:
                raise NotPlain
            return False
        self._left -= 1
        size = self.varint()
        end = self._position + size
        if size < 1 or end > self._end:
            raise NotPlain
        self._record_end = end
        self._position += 1
        self.timestamp_delta = self._varlong()
        self.offset = self._base_offset + self.varint()
        self.key_begin = self.part()
        self.key_end = self._position
        self.value_begin = self.part()
        self.value_end = self._position
        return True

    @property
    def position(self) -> i64:
        """The position after the last field read."""
        return self._position

    def skip_headers(self) -> None:
        """Finish the record without reading its headers.

        Raises:
            NotPlain: the key or the value overruns the record.
        """
        if self._position >= self._record_end:
            raise NotPlain
        self._position = self._record_end

    def end_record(self) -> None:
        """Finish the record after reading its headers.

        Raises:
            NotPlain: bytes follow the headers.
        """
        if self._position != self._record_end:
            raise NotPlain

    def key(self) -> bytes | None:
        """A copy of the key."""
        return None if self.key_begin < 0 else self.data[self.key_begin : self.key_end]

    def value(self) -> bytes | None:
        """A copy of the value."""
        return None if self.value_begin < 0 else self.data[self.value_begin : self.value_end]

    def varint(self) -> i64:
        """Read a 32-bit zigzag varint."""
        value: i64 = 0
        shift: i64 = 0
        while True:
            if self._position >= self._end:
                raise NotPlain
            byte: i64 = self.data[self._position]
            self._position += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                break
            shift += 7
            if shift >= 7 * VARINT_SIZE_MAX:
                raise NotPlain
        if value > UINT32_MAX:
            raise NotPlain
        return (value >> 1) ^ -(value & 1)

    def _varlong(self) -> i64:
        """Read a 64-bit zigzag varint. A value that needs the top bit, which no real timestamp does, is decoded incorrectly."""
        value: i64 = 0
        shift: i64 = 0
        while True:
            if self._position >= self._end:
                raise NotPlain
            byte: i64 = self.data[self._position]
            self._position += 1
            if shift == 7 * (VARLONG_SIZE_MAX - 1):
                if byte > 1:
                    raise NotPlain
                break
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                break
            shift += 7
        return (value >> 1) ^ -(value & 1)

    def part(self) -> i64:
        """Skip a key or value. Return its start position, or `NULL_POSITION` if it is null."""
        size = self.varint()
        if size < 0:
            return NULL_POSITION
        begin = self._position
        if size > self._end - begin:
            raise NotPlain
        self._position = begin + size
        return begin
