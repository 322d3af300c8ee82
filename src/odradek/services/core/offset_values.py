"""Reads the named numbers that a Streams task commits in the metadata of an offset (`TopicPartitionMetadata.java`).

It also has the names and marks by which other services recognize an application's offsets.
"""

from __future__ import annotations

import base64
import struct
import zlib
from typing import Final

UNKNOWN_TIME: Final = -1
VERSION: Final = 2
HEAD: Final = struct.Struct(">bq")
_MIRRORED: Final = b"mirrored"
# The metadata of a task's offset that a mirror has translated without verifying that the copied state belongs to it. Java can parse it.
UNVERIFIED_COPY: Final = base64.b64encode(
    HEAD.pack(VERSION, UNKNOWN_TIME) + struct.pack(f">ii{len(_MIRRORED)}sq", 1, len(_MIRRORED), _MIRRORED, 1)
).decode()
# The reset tools of Kafka and of earlier releases delete a topic with this ending together with the state.
_POSITIONS_SUFFIX: Final = "-__positions-changelog"


def position_topic_name(application_id: str) -> str:
    """The topic that keeps a copy of the application's committed offsets."""
    return application_id + _POSITIONS_SUFFIX


def is_position_topic(name: str) -> bool:
    return name.endswith(_POSITIONS_SUFFIX)


def is_task_metadata(text: str) -> bool:
    """Whether a Streams task has committed this text."""
    try:
        version, _ = HEAD.unpack_from(base64.b64decode(text, validate=True))
    except ValueError, struct.error:
        return False
    return bool(1 <= version <= VERSION)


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
    except ValueError, struct.error:
        return UNKNOWN_TIME, {}, b""
    return partition_time_ms, values, data[position:]
