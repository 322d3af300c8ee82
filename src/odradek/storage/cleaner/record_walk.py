"""Iterates over a batch's records for their offsets, keys and tombstone status, without allocating. Compiled by mypyc."""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

from odradek.base.errors import CorruptRecords

NULL_POSITION: Final[i64] = -1
VARINT_SHIFT_MAX: Final[i64] = 28
VARLONG_SHIFT_MAX: Final[i64] = 63
UINT32_MAX: Final[i64] = 0xFFFF_FFFF
INT64_MAX: Final[i64] = 0x7FFF_FFFF_FFFF_FFFF


@final
class RecordWalk:
    """A cursor over the `left` uncompressed records in `body[begin:end]`.

    After each step, `begin` and `end` delimit the current record. `timestamp_delta` follows its size and attributes. The bytes from
    `after_timestamp` on do not depend on the batch's base timestamp. `key_begin` is -1 for a null key.
    """

    __slots__ = (
        "_body_end",
        "_position",
        "after_timestamp",
        "begin",
        "body",
        "end",
        "has_value",
        "key_begin",
        "key_end",
        "left",
        "offset_delta",
        "timestamp_delta",
    )

    def __init__(self, body: bytes, begin: i64, end: i64, record_count: i64) -> None:
        self.body = body
        self._body_end = end
        self._position = begin
        self.left = record_count
        self.begin = begin
        self.end = begin
        self.after_timestamp = begin
        self.timestamp_delta: i64 = 0
        self.offset_delta: i64 = 0
        self.key_begin: i64 = NULL_POSITION
        self.key_end: i64 = NULL_POSITION
        self.has_value = False

    def advance(self) -> bool:
        """Move to the next record. Return False after the last one.

        Raises:
            CorruptRecords: a record's size is wrong, or there are bytes after the last record.
        """
        begin = self.end
        if self.left <= 0:
            if begin != self._body_end:
                raise CorruptRecords("a batch has trailing bytes after its records")
            return False
        self.left -= 1
        self.begin = begin
        self._position = begin
        size = self._varint()
        end = self._position + size
        if size < 1 or end > self._body_end:
            raise CorruptRecords("a batch ends inside a record")
        self.end = end
        # Record attributes are currently unused.
        self._position += 1
        self.timestamp_delta = self._varlong()
        self.after_timestamp = self._position
        self.offset_delta = self._varint()
        key_size = self._varint()
        if key_size < 0:
            self.key_begin = NULL_POSITION
            self.key_end = NULL_POSITION
        else:
            self.key_begin = self._position
            self.key_end = self._position + key_size
            self._position = self.key_end
        if self._position >= end:
            raise CorruptRecords("a record ends before its value")
        self.has_value = self._varint() >= 0
        return True

    def _varint(self) -> i64:
        """Read a 32-bit zigzag varint."""
        value: i64 = 0
        shift: i64 = 0
        position = self._position
        body = self.body
        end = self._body_end
        while True:
            if position >= end:
                raise CorruptRecords("a batch ends inside a varint")
            byte: i64 = body[position]
            position += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                break
            shift += 7
            if shift > VARINT_SHIFT_MAX:
                raise CorruptRecords("a varint in a record is too long")
        self._position = position
        value &= UINT32_MAX
        return (value >> 1) ^ -(value & 1)

    def _varlong(self) -> i64:
        """Read a 64-bit zigzag varlong."""
        byte: i64 = 0
        position = self._position
        if position < self._body_end:
            byte = self.body[position]
            if byte < 0x80:
                self._position = position + 1
                return (byte >> 1) ^ -(byte & 1)
        return self._long_varlong()

    def _long_varlong(self) -> i64:
        # The lowest bit is the sign. The magnitude is assembled without it, so that no intermediate value exceeds 63 bits.
        position = self._position
        if position >= self._body_end:
            raise CorruptRecords("a batch ends inside a varint")
        byte: i64 = self.body[position]
        position += 1
        is_negative = byte & 1
        value = (byte & 0x7F) >> 1
        shift: i64 = 6
        while byte >= 0x80:
            if position >= self._body_end or shift >= VARLONG_SHIFT_MAX:
                raise CorruptRecords("a timestamp in a record is too long")
            byte = self.body[position]
            position += 1
            value |= ((byte & 0x7F) << shift) & INT64_MAX
            shift += 7
        self._position = position
        return -value - 1 if is_negative != 0 else value
