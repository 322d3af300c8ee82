"""Which partition a record goes to, as Kafka's producer decides it, so that both write a key to the same one.

A key is hashed by murmur2 (`Utils.java`). Without a key records stick to a partition until as many bytes have gone there as a batch takes
(KIP-794), and partitions whose queues are long get less often chosen. Compiled by mypyc; it also runs as it stands.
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
    """Where records without a key go, for one topic (`BuiltInPartitioner.java`).

    `queue_sizes` says for each partition how many batches wait for it; an empty result leaves out the preference.
    """

    __slots__ = ("_bytes_left", "_checked", "_current", "_rng", "_sticky_bytes")

    def __init__(self, sticky_bytes: int, rng: random.Random) -> None:
        self._sticky_bytes = max(1, sticky_bytes)
        self._rng = rng
        self._current = -1
        # The partitions among which the current one was found: they are the same for many records.
        self._checked: Sequence[int] = ()
        self._bytes_left = 0

    def take(self, size: int, partitions: Sequence[int], queue_sizes: Callable[[], Sequence[int]]) -> int:
        """The partition for a record of `size` bytes; `partitions` are those that have a leader, at least one."""
        if self._bytes_left <= 0 or (partitions is not self._checked and self._current not in partitions):
            self._current = self._choose(partitions, queue_sizes())
            self._bytes_left = self._sticky_bytes
        self._checked = partitions
        self._bytes_left -= size
        return self._current

    def spend(self, size: int) -> None:
        """So many bytes more have gone to the current partition."""
        self._bytes_left -= size

    def _choose(self, partitions: Sequence[int], queue_sizes: Sequence[int]) -> int:
        if len(queue_sizes) != len(partitions) or len(partitions) < 2:
            return self._rng.choice(partitions)
        # The longest queue keeps a chance of one, an empty one has the most.
        longest = max(queue_sizes)
        chances = list(accumulate(longest + 1 - size for size in queue_sizes))
        return partitions[bisect_right(chances, self._rng.randrange(chances[-1]))]


@final
class RoundRobin:
    """Each partition in turn (`RoundRobinPartitioner.java`)."""

    __slots__ = ("_next",)

    def __init__(self, rng: random.Random) -> None:
        self._next = rng.randrange(1 << 16)

    def take(self, size: int, partitions: Sequence[int], queue_sizes: Callable[[], Sequence[int]]) -> int:
        self._next += 1
        return partitions[self._next % len(partitions)]
