"""Finds the newest table of a store that can have a key, without reading any."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

# With 500,000 keys, 5% of the other keys are false positives. More keys make the filter less selective, but never wrong.
FILTER_BYTES: Final = 4 << 20
_MASK: Final = FILTER_BYTES - 1
# The position of the store's own table. The runs follow from the oldest to the newest, and 0 means that no table has the key.
BASE: Final = 1


@final
class RunFilter:
    """A Bloom filter whose slots hold positions instead of bits.

    Each key has two slots, and a slot has the highest position of its keys. The lower of the two is thus an upper bound for the key.
    The filter is never stored, because `hash` differs between processes.
    """

    def __init__(self, position: int) -> None:
        """Any key can be at this position."""
        self._slots = bytearray([position]) * FILTER_BYTES

    def add(self, keys: Iterable[bytes], position: int) -> None:
        """No key may have a higher position."""
        slots = self._slots
        for digest in map(hash, keys):
            slots[digest & _MASK] = slots[digest >> 32 & _MASK] = position

    def position(self, key: bytes) -> int:
        """No table after this position has the key."""
        digest = hash(key)
        first = self._slots[digest & _MASK]
        second = self._slots[digest >> 32 & _MASK]
        return first if first < second else second

    def merge(self, position: int, run_count: int) -> None:
        """Call this after the table at this position has taken the entries of the next runs."""
        moved = bytes(max(old - run_count, min(old, position)) for old in range(256))
        self._slots = self._slots.translate(moved)
