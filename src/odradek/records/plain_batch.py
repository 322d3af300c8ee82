"""A fast encoder for the batches that coordinators and controllers write: magic 2, uncompressed, one timestamp, no headers.

`builder.encode_batch` handles all other batches. It produces the same bytes for these (a test compares them) but is five times slower.
Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from typing import Final, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i16, i32, i64, u8

from odradek.records.header import ATTRIBUTES_POSITION, CURRENT_MAGIC, LENGTH_END, TRANSACTIONAL_FLAG
from odradek.wire.checksum import crc32c

NOBODY: Final[i64] = -1
# Attributes, timestamp delta and header count: one zero byte each.
CONSTANT_SIZE: Final[i64] = 3
# The size -1 as a signed varint.
NULL_SIZE: Final[u8] = 1
_CRC32C: Final = crc32c


@final
class PlainBatch:
    """Gathers the records of one batch."""

    __slots__ = ("_body", "_count", "_timestamp_ms")

    def __init__(self, timestamp_ms: i64) -> None:
        self._timestamp_ms = timestamp_ms
        self._count: i64 = 0
        self._body = BytesWriter()

    def add(self, key: bytes | None, value: bytes | None) -> None:
        """Add a record. A value of None makes it a tombstone."""
        body = self.start_record(_field_size(key) + _field_size(value))
        _write_field(body, key)
        _write_field(body, value)
        self.end_record()

    def start_record(self, fields_size: i64) -> BytesWriter:
        """Return the writer for the key and the value, each after its size as a varint. Together they must take `fields_size` bytes."""
        body = self._body
        write_varint(body, CONSTANT_SIZE + varint_size(self._count) + fields_size)
        body.append(0)
        body.append(0)
        write_varint(body, self._count)
        return body

    def end_record(self) -> None:
        self._body.append(0)
        self._count += 1

    def encoded(self, base_sequence: i64) -> bytes:
        """Encode the batch, which must not be empty. The log assigns the offset and leader epoch."""
        return batch_around(self._body.getvalue(), self._count, 0, self._timestamp_ms, NOBODY, NOBODY, base_sequence, 0, NOBODY)

    def transactional(self, producer: tuple[int, int], base_sequence: i64, base_offset: i64, leader_epoch: i64) -> bytes:
        """Encode the batch as part of the transaction of `producer`, which is an id and an epoch."""
        body = self._body.getvalue()
        producer_id, epoch = producer
        return batch_around(
            body, self._count, TRANSACTIONAL_FLAG, self._timestamp_ms, producer_id, epoch, base_sequence, base_offset, leader_epoch
        )


def _field_size(field: bytes | None) -> i64:
    return 1 if field is None else varint_size(len(field)) + len(field)


def _write_field(body: BytesWriter, field: bytes | None) -> None:
    if field is None:
        body.append(NULL_SIZE)
    else:
        write_varint(body, len(field))
        body.write(field)


def batch_around(
    body: bytes,
    record_count: i64,
    attributes: i64,
    timestamp_ms: i64,
    producer_id: i64,
    producer_epoch: i64,
    base_sequence: i64,
    base_offset: i64,
    leader_epoch: i64,
) -> bytes:
    """Build a batch from `body`, which holds `record_count` encoded records with the same timestamp."""
    checked = BytesWriter()
    write_i16_be(checked, i16(attributes))
    write_i32_be(checked, i32(record_count - 1))
    write_i64_be(checked, timestamp_ms)
    write_i64_be(checked, timestamp_ms)
    write_i64_be(checked, producer_id)
    write_i16_be(checked, i16(producer_epoch))
    write_i32_be(checked, i32(base_sequence))
    write_i32_be(checked, i32(record_count))
    checked.write(body)
    covered = checked.getvalue()
    out = BytesWriter()
    write_i64_be(out, base_offset)
    write_i32_be(out, i32(ATTRIBUTES_POSITION + len(covered) - LENGTH_END))
    write_i32_be(out, i32(leader_epoch))
    out.append(u8(CURRENT_MAGIC))
    checksum: i64 = _CRC32C(covered)
    out.append(u8((checksum >> 24) & 0xFF))
    out.append(u8((checksum >> 16) & 0xFF))
    out.append(u8((checksum >> 8) & 0xFF))
    out.append(u8(checksum & 0xFF))
    out.write(covered)
    return out.getvalue()


def varint_size(value: i64) -> i64:
    """Return the size of the non-negative `value` as a signed varint."""
    size: i64 = 1
    value <<= 1
    while value >= 0x80:
        value >>= 7
        size += 1
    return size


def write_varint(out: BytesWriter, value: i64) -> None:
    """Append the non-negative `value` as a signed (zigzag) varint."""
    value <<= 1
    while value >= 0x80:
        out.append(u8((value & 0x7F) | 0x80))
        value >>= 7
    out.append(u8(value))
