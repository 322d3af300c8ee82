"""Reads the named numbers that a Streams task commits in the metadata of an offset (`TopicPartitionMetadata.java`)."""

from __future__ import annotations

import base64
import struct
import zlib
from typing import Final

UNKNOWN_TIME: Final = -1
VERSION: Final = 2
HEAD: Final = struct.Struct(">bq")


def value_name(kind: str, topic: str) -> str:
    """It is short because brokers limit the metadata of an offset."""
    return f"{kind}:{zlib.crc32(topic.encode()):08x}"


def decode_values(text: str) -> tuple[int, dict[str, int], bytes]:
    """The partition time, the values and the bytes after them. Text of any other origin has none of them."""
    try:
        data = base64.b64decode(text, validate=True)
        version, partition_time_ms = HEAD.unpack_from(data)
        if not 1 <= version <= VERSION:
            return UNKNOWN_TIME, {}, b""
        values: dict[str, int] = {}
        position = HEAD.size + 4
        for _ in range(struct.unpack_from(">i", data, HEAD.size)[0] if version == VERSION and len(data) > HEAD.size else 0):
            (size,) = struct.unpack_from(">i", data, position)
            name, value = struct.unpack_from(f">{size}sq", data, position + 4)
            values[name.decode()] = value
            position += 4 + size + 8
    except (ValueError, struct.error):
        return UNKNOWN_TIME, {}, b""
    return partition_time_ms, values, data[position:]
