"""Java's serialized record context, which buffers store with each record."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import NamedTuple

from odradek.client import Header
from odradek.streams.context import SavedContext
from odradek.streams.records import RawRecord

_TIMESTAMP_AND_OFFSET = struct.Struct(">qq")
_INT = struct.Struct(">i")


class _Origin(NamedTuple):
    """The position of a buffered record's input. The input's key and value are not kept."""

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    headers: Sequence[Header]
    key: bytes | None = None
    value: bytes | None = None


def encode_context(record: RawRecord | None, timestamp: int, headers: Sequence[Header]) -> bytes:
    topic, partition, offset = ("", -1, -1) if record is None else (record.topic, record.partition, record.offset)
    parts = [_TIMESTAMP_AND_OFFSET.pack(timestamp, offset), _sized(topic.encode()), _INT.pack(partition), _INT.pack(len(headers))]
    for name, value in headers:
        parts += _sized(name.encode()), _sized(value)
    return b"".join(parts)


def decode_context(data: bytes) -> tuple[SavedContext, int]:
    """Return the context at the start of `data`, and the position after it."""
    timestamp, offset = _TIMESTAMP_AND_OFFSET.unpack_from(data)
    topic, position = _read_sized(data, _TIMESTAMP_AND_OFFSET.size)
    partition, count = struct.unpack_from(">ii", data, position)
    position += 8
    headers = []
    for _ in range(count):
        name, position = _read_sized(data, position)
        value, position = _read_sized(data, position)
        headers.append(Header((name or b"").decode(), value))
    return (_Origin(topic.decode(), partition, offset, timestamp, headers) if topic else None, timestamp, headers), position


def _sized(data: bytes | None) -> bytes:
    return _INT.pack(-1) if data is None else _INT.pack(len(data)) + data


def _read_sized(data: bytes, position: int) -> tuple[bytes | None, int]:
    length, start = _INT.unpack_from(data, position)[0], position + 4
    return (None, start) if length < 0 else (data[start : start + length], start + length)
