"""The user data of the `sticky` assignor, in the format of Kafka's `StickyAssignor`, so that both kinds of members can share a group.

It is an array of topics, each with a name and an array of partition numbers. Version 1 appends the generation.
"""

from __future__ import annotations

import struct
from itertools import groupby
from typing import Final

from odradek.base.identifiers import TopicPartition

NO_GENERATION: Final = -1


def encode_previous(partitions: frozenset[TopicPartition], generation: int) -> bytes:
    """A member's previous assignment, in version 1."""
    topics = []
    for topic, found in groupby(sorted(partitions), key=lambda one: one.topic):
        name, indexes = topic.encode(), [one.partition for one in found]
        topics.append(struct.pack(f">h{len(name)}si{len(indexes)}i", len(name), name, len(indexes), *indexes))
    return struct.pack(">i", len(topics)) + b"".join(topics) + struct.pack(">i", generation)


def decode_previous(data: bytes | None) -> tuple[frozenset[TopicPartition], int]:
    """The partitions and the generation. Data that cannot be parsed counts as no assignment, which only costs stickiness."""
    partitions: list[TopicPartition] = []
    data, position = data or b"", 4
    try:
        for _ in range(struct.unpack_from(">i", data)[0]):
            (length,) = struct.unpack_from(">h", data, position)
            name, count = struct.unpack_from(f">{length}si", data, position + 2)
            position += 2 + length + 4
            partitions += [TopicPartition(name.decode(), index) for index in struct.unpack_from(f">{count}i", data, position)]
            position += 4 * count
        generation = struct.unpack_from(">i", data, position)[0] if position < len(data) else NO_GENERATION
    except struct.error, UnicodeDecodeError:
        return frozenset(), NO_GENERATION
    return frozenset(partitions), generation
