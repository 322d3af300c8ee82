"""Chooses partitions as the Java producer does, so that both map a key to the same partition.

Keys are hashed with murmur2 (`Utils.java`). Records without a key stick to one partition for `batch.size` bytes (KIP-794), and partitions
with long queues are chosen less often. mypyc compiles this module; it also runs interpreted.
"""

from __future__ import annotations

import random
from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import accumulate
from typing import Final, final

from librt.strings import read_i32_le
from mypy_extensions import i64

_SEED: Final[i64] = 0x9747B28C
_M: Final[i64] = 0x5BD1E995
_32_BITS: Final[i64] = 0xFFFFFFFF


def murmur2(data: bytes) -> int:
    """The 32-bit hash of a key, unsigned."""
    length: i64 = len(data)
    hashed: i64 = _SEED ^ length
    whole: i64 = length & ~3
    position: i64 = 0
    while position < whole:
        k: i64 = i64(read_i32_le(data, position)) & _32_BITS
        k = (k * _M) & _32_BITS
        k = ((k ^ (k >> 24)) * _M) & _32_BITS
        hashed = ((hashed * _M) & _32_BITS) ^ k
        position += 4
    rest = length & 3
    if rest == 3:
        hashed ^= i64(data[whole + 2]) << 16
    if rest >= 2:
        hashed ^= i64(data[whole + 1]) << 8
    if rest >= 1:
        hashed = ((hashed ^ i64(data[whole])) * _M) & _32_BITS
    hashed = ((hashed ^ (hashed >> 13)) * _M) & _32_BITS
    return hashed ^ (hashed >> 15)


def partition_of_key(key: bytes, partition_count: int) -> int:
    """The partition of every record with this key."""
    return (murmur2(key) & 0x7FFFFFFF) % partition_count


@final
class StickyPartition:
    """Chooses the partition for one topic's records without a key (`BuiltInPartitioner.java`).

    `queue_sizes` returns the number of unfinished batches of each partition. An empty result makes the choice uniform.
    """

    __slots__ = ("_bytes_left", "_checked", "_current", "_rng", "_sticky_bytes")

    def __init__(self, sticky_bytes: int, rng: random.Random) -> None:
        self._sticky_bytes = max(1, sticky_bytes)
        self._rng = rng
        self._current = -1
        # The list that is known to contain the current partition. Many records pass the same list.
        self._checked: Sequence[int] = ()
        self._bytes_left = 0

    def take(self, size: int, partitions: Sequence[int], queue_sizes: Callable[[], Sequence[int]]) -> int:
        """Return the partition for a record of `size` bytes. `partitions` lists those that have a leader, and is not empty."""
        if self._bytes_left <= 0 or (partitions is not self._checked and self._current not in partitions):
            self._current = self._choose(partitions, queue_sizes())
            self._bytes_left = self._sticky_bytes
        self._checked = partitions
        self._bytes_left -= size
        return self._current

    def spend(self, size: int) -> None:
        """Count `size` more bytes for the current partition."""
        self._bytes_left -= size

    def _choose(self, partitions: Sequence[int], queue_sizes: Sequence[int]) -> int:
        if len(queue_sizes) != len(partitions) or len(partitions) < 2:
            return self._rng.choice(partitions)
        # The longest queue has weight 1, and shorter queues have more.
        longest = max(queue_sizes)
        chances = list(accumulate(longest + 1 - size for size in queue_sizes))
        return partitions[bisect_right(chances, self._rng.randrange(chances[-1]))]


@final
class RoundRobin:
    """Cycles through the partitions (`RoundRobinPartitioner.java`)."""

    __slots__ = ("_next",)

    def __init__(self, rng: random.Random) -> None:
        self._next = rng.randrange(1 << 16)

    def take(self, size: int, partitions: Sequence[int], queue_sizes: Callable[[], Sequence[int]]) -> int:
        self._next += 1
        return partitions[self._next % len(partitions)]
