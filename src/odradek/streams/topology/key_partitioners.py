"""The functions with which producers place keys, for the `partitioner=` of a source."""

from __future__ import annotations

import zlib
from collections.abc import Callable
from typing import Final, TypeAlias

from odradek.client import partition_of_key
from odradek.streams.errors import TopologyError

# Takes the serialized key and the partition count.
KeyPartitioner: TypeAlias = Callable[[bytes, int], int]
# Declares that the producers keep each key in one partition, with a function that the application does not know.
UNCHECKED: Final = "unchecked"


def _crc32(key: bytes, partition_count: int) -> int:
    return zlib.crc32(key) % partition_count


def _fnv1a(key: bytes, partition_count: int) -> int:
    """Sarama and librdkafka take the absolute value of the signed hash."""
    hashed = 0x811C9DC5
    for byte in key:
        hashed = (hashed ^ byte) * 0x01000193 & 0xFFFFFFFF
    return min(hashed, (1 << 32) - hashed) % partition_count


KEY_PARTITIONERS: Final[dict[str, KeyPartitioner]] = {"murmur2": partition_of_key, "crc32": _crc32, "fnv1a": _fnv1a}


def key_partitioner(given: str | KeyPartitioner) -> KeyPartitioner:
    """librdkafka's names, such as `consistent_random`, work too."""
    if callable(given):
        return given
    if (found := KEY_PARTITIONERS.get(str(given).removesuffix("_random").replace("consistent", "crc32"))) is None:
        raise TopologyError(f"partitioner must be {', '.join(map(repr, (*KEY_PARTITIONERS, UNCHECKED)))} or a function, not {given!r}")
    return found
