"""The cleaner's offset map: the latest offset of each key, in bounded memory (`SkimpyOffsetMap.java`).

Keys are stored as 128-bit digests (`key_digest`), so each takes three integers in an open-addressing table. mypyc compiles this module; the
interpreted version is only suitable for tests and small logs.
"""

from __future__ import annotations

from typing import Final, final

from librt.vecs import append, vec
from mypy_extensions import i64, u64

from odradek.storage.cleaner.key_digest import key_digest

# A digest and an offset.
SLOT_BYTES: Final = 24
# The slot index is computed from 32 bits of the digest with one multiplication.
SLOTS_MAX: Final = (1 << 31) - 1
UINT64_MAX: Final = (1 << 64) - 1


def slots_for(memory_bytes: int, load_factor: float, keys_max: int) -> int:
    """The number of slots for a table of at most `memory_bytes` that will hold at most `keys_max` keys."""
    wanted = int(keys_max / load_factor) + 2
    return max(2, min(memory_bytes // SLOT_BYTES, wanted, SLOTS_MAX))


@final
class LatestOffsets:
    """Maps up to `count_max` keys to their latest offsets. `latest_offset` is the last offset scanned, initially -1.

    Call `prepare` until it returns False before adding the first key.
    """

    __slots__ = ("_digests", "_offsets", "_secret_0", "_secret_1", "_slots", "count", "count_max", "latest_offset")

    def __init__(self, slots: int, load_factor: float, secret: int) -> None:
        """`secret` is 128 unpredictable bits."""
        self._slots: i64 = slots
        self._secret_0: u64 = secret & UINT64_MAX
        self._secret_1: u64 = secret >> 64
        self._digests: vec[u64] = vec[u64](capacity=2 * self._slots)
        self._offsets: vec[i64] = vec[i64](capacity=self._slots)
        self.count: i64 = 0
        self.count_max: i64 = min(slots - 1, max(1, int(slots * load_factor)))
        self.latest_offset: i64 = -1

    def prepare(self, slots: i64) -> bool:
        """Initialize up to `slots` more slots, and return False when all are done. This is incremental because allocation is slow."""
        digests, offsets = self._digests, self._offsets
        for _ in range(min(slots, self._slots - len(offsets))):
            digests = append(append(digests, 0), 0)
            # Offsets are stored plus 1, so that 0 marks an empty slot.
            offsets = append(offsets, 0)
        self._digests, self._offsets = digests, offsets
        return len(offsets) < self._slots

    def put(self, data: bytes, begin: i64, end: i64, offset: i64) -> bool:
        """Map the key `data[begin:end]` to `offset`, which must exceed all earlier offsets. Return False if the map is full."""
        first, second = key_digest(data, begin, end, self._secret_0, self._secret_1)
        slot = self._slot_of(first, second)
        if self._offsets[slot] == 0:
            if self.count >= self.count_max:
                return False
            self.count += 1
            self._digests[2 * slot] = first
            self._digests[2 * slot + 1] = second
        self._offsets[slot] = offset + 1
        self.latest_offset = offset
        return True

    def get(self, data: bytes, begin: i64, end: i64) -> i64:
        """The latest offset of the key `data[begin:end]`, or -1 if it is absent."""
        first, second = key_digest(data, begin, end, self._secret_0, self._secret_1)
        return self._offsets[self._slot_of(first, second)] - 1

    def _slot_of(self, first: u64, second: u64) -> i64:
        """The slot that holds this digest, or the empty slot for it."""
        digests, offsets, slots = self._digests, self._offsets, self._slots
        slot = (i64(first >> 32) * slots) >> 32
        while offsets[slot] != 0 and (digests[2 * slot] != first or digests[2 * slot + 1] != second):
            slot += 1
            if slot == slots:
                slot = 0
        return slot
