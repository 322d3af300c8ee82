"""Unpacks the transactions that MySQL has compressed with `binlog_transaction_compression`."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from io import BufferedReader, BytesIO
from typing import Any, Final

import zstandard

TRANSACTION_PAYLOAD: Final = 40
# The timestamp, the type, the server's ID, the size, the end position and the flags.
_HEADER: Final = struct.Struct("<IBIIIH")
_SIZE_FIELD, _COMPRESSION_FIELD = 1, 2
_ZSTD, _UNCOMPRESSED = 0, 255
_INTEGER_BYTES: Final = {252: 2, 253: 3, 254: 8}


def inner_events(event: bytes) -> Iterator[bytes]:
    """The events in a payload event, one at a time. They have the position 0, and a blank checksum if the payload event has one.

    Raises:
        ValueError: the payload is invalid.
    """
    body, fields = BytesIO(event), {}
    body.seek(_HEADER.size)
    while field := packed_integer(body):
        fields[field] = packed_integer(BytesIO(body.read(packed_integer(body))))
    if (compression := fields.get(_COMPRESSION_FIELD)) not in (_ZSTD, _UNCOMPRESSED):
        raise ValueError(f"a transaction has the unknown compression type {compression}")
    stream: Any = BytesIO(body.read(fields[_SIZE_FIELD]))
    checksum = bytes(len(body.read()))
    if compression == _ZSTD:
        stream = zstandard.ZstdDecompressor().stream_reader(stream, read_across_frames=True)
    events = BufferedReader(stream)
    try:
        while header := events.read(_HEADER.size):
            timestamp, kind, server_id, size, _, flags = _HEADER.unpack(header)
            if len(content := events.read(size - _HEADER.size)) != size - _HEADER.size:
                raise ValueError("a compressed transaction is truncated")
            yield _HEADER.pack(timestamp, kind, server_id, size + len(checksum), 0, flags) + content + checksum
    except (zstandard.ZstdError, struct.error) as error:
        raise ValueError(f"cannot decompress a transaction: {error}") from error


def packed_integer(stream: BytesIO) -> int:
    first = stream.read(1)[0]
    return int.from_bytes(stream.read(_INTEGER_BYTES[first]), "little") if first in _INTEGER_BYTES else first
