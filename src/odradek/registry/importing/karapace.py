"""Reads the data files of Karapace's version 3 backups, which are sequences of size-prefixed Avro records."""

from __future__ import annotations

import io
from collections.abc import Iterator


def records_of_version_3(data: bytes) -> Iterator[tuple[bytes, bytes | None]]:
    """Yield the keys and values.

    Raises:
        ValueError: the file is truncated.
    """
    position = 0
    while position < len(data):
        size = int.from_bytes(data[position : position + 4])
        record = io.BytesIO(data[position + 4 : position + 4 + size])
        if len(record.getbuffer()) < size:
            raise ValueError("the backup ends within a record")
        # Both are unions of bytes and null. Headers, offset, time and checksum follow.
        key, value = _bytes_or_null(record), _bytes_or_null(record)
        yield key or b"", value
        position += 4 + size


def _bytes_or_null(record: io.BytesIO) -> bytes | None:
    return record.read(_long(record)) if _long(record) == 0 else None


def _long(record: io.BytesIO) -> int:
    value = shift = 0
    while True:
        byte = record.read(1)
        if not byte or shift > 63:
            raise ValueError("a record of the backup cannot be read")
        value |= (byte[0] & 0x7F) << shift
        if byte[0] < 0x80:
            return (value >> 1) ^ -(value & 1)
        shift += 7
