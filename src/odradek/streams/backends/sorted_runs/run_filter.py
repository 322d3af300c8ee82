"""Finds the newest table of a store that can have a key, without reading any."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final
from zlib import crc32

# With 500,000 keys, 5% of the other keys are false positives. More keys make the filter less selective, but never wrong.
FILTER_BYTES: Final = 4 << 20
_MASK: Final = FILTER_BYTES - 1
# The low bits of a key's checksum are its first slot. The six highest choose the second one within the same 64 bytes, a cache line.
_SHIFT: Final = 26
# The position of the store's own table. The runs follow from the oldest to the newest, and 0 means that no table has the key.
BASE: Final = 1


@final
class RunFilter:
    """A Bloom filter whose slots hold positions instead of bits.

    Each key has two slots, and a slot has the highest position of its keys. The lower of the two is thus an upper bound for the key.
    A database stores `slots` while it is closed, so the choice of a key's slots is part of its format.
    """

    def __init__(self, slots: bytearray) -> None:
        self.slots = slots

    @classmethod
    def with_any_key_at(cls, position: int) -> RunFilter:
        return cls(bytearray([position]) * FILTER_BYTES)

    def add(self, keys: Iterable[bytes], position: int) -> None:
        """No key may have a higher position."""
        slots = self.slots
        for digest in map(crc32, keys):
            slot = digest & _MASK
            slots[slot] = slots[slot ^ digest >> _SHIFT] = position

    def position(self, key: bytes) -> int:
        """No table after this position has the key."""
        digest = crc32(key)
        slot = digest & _MASK
        first = self.slots[slot]
        second = self.slots[slot ^ digest >> _SHIFT]
        return first if first < second else second

    def merge(self, position: int, run_count: int) -> None:
        """Call this after the table at this position has taken the entries of the next runs."""
        moved = bytes(max(old - run_count, min(old, position)) for old in range(256))
        self.slots = self.slots.translate(moved)

    def limit(self, position: int) -> None:
        """Call this after the runs that followed this position were rolled back."""
        self.slots = self.slots.translate(bytes(min(old, position) for old in range(256)))
