"""Java's string hash and hash table order, for the places where Apache Kafka's results depend on them."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final, TypeVar

Key = TypeVar("Key")

_WRAP: Final = 1 << 32
_SIGN: Final = 1 << 31
# `HashMap.DEFAULT_INITIAL_CAPACITY`. The table doubles when it is more than three quarters full, which changes the order.
_BUCKETS_MIN: Final = 16


def java_string_hash(text: str) -> int:
    """Return `String.hashCode`, a signed 32-bit number that is computed over UTF-16 code units."""
    units = text.encode("utf-16-be", "surrogatepass")
    value = 0
    for position in range(0, len(units), 2):
        value = (31 * value + (units[position] << 8 | units[position + 1])) % _WRAP
    return value - _WRAP if value >= _SIGN else value


def in_hash_map_order(keys: Collection[str]) -> list[str]:
    """Return `keys` in the iteration order of a `HashMap` or `HashSet` into which they were inserted one by one."""
    return in_bucket_order(keys, java_string_hash, len(keys))


def in_bucket_order(keys: Collection[Key], hash_of: Callable[[Key], int], capacity: int) -> list[Key]:
    """Return `keys` in the iteration order of a table that is sized for `capacity` entries. Keys of one bucket keep their order."""
    buckets = _BUCKETS_MIN
    while 4 * capacity > 3 * buckets:
        buckets *= 2

    def bucket_of(key: Key) -> int:
        value = hash_of(key) % _WRAP
        return (value ^ value >> 16) % buckets

    return sorted(keys, key=bucket_of)
