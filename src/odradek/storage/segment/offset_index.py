"""`.index`: a sparse map from offsets to positions in a segment file, with one entry every few kilobytes (`OffsetIndex.java`).

An entry is a batch's last offset relative to the base offset (i32) and the batch's position (i32). Both increase from entry to entry. A
lookup returns the position from which to scan batch headers.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from librt.strings import read_i32_be

from odradek.storage.errors import CorruptIndex
from odradek.storage.files.open_files import FileHandle
from odradek.storage.segment.index_entries import IndexEntries

ENTRY_SIZE: Final = 8
_ENTRY = Struct(">ii")
_PACK: Final = _ENTRY.pack
_KEY: Final = Struct(">i")
_POSITION_IN_ENTRY: Final = 4


class OffsetIndex:
    """The offset index of the segment that starts at `base_offset`."""

    __slots__ = ("_base_offset", "entries")

    def __init__(self, handle: FileHandle, base_offset: int, *, is_new: bool) -> None:
        self._base_offset = base_offset
        self.entries = IndexEntries(handle, ENTRY_SIZE, is_new=is_new)

    def append(self, last_offset: int, position: int) -> None:
        """Add an entry for the batch at `position` that ends at `last_offset`. Both must exceed those of the last entry."""
        self.entries.append(_PACK(last_offset - self._base_offset, position))

    def last_entry(self) -> tuple[int, int]:
        """The last offset and its position; the base offset and 0 in an empty index."""
        if not self.entries.count():
            return self._base_offset, 0
        return self._parsed(self.entries.entry(-1))

    def position_for(self, offset: int, never_waits: bool = False) -> int:
        """The greatest indexed position at or before the batch that contains `offset`."""
        return self._position_at(self.entries.last_slot_at_most(offset - self._base_offset, _KEY, 0, never_waits), never_waits)

    def position_at_most(self, position: int, never_waits: bool = False) -> int:
        """The greatest indexed position at or before `position`."""
        return self._position_at(self.entries.last_slot_at_most(position, _KEY, _POSITION_IN_ENTRY, never_waits), never_waits)

    def offset_at_or_behind(self, position: int) -> int | None:
        """The last offset of the first indexed batch at or after `position`."""
        slot = self.entries.last_slot_at_most(position - 1, _KEY, _POSITION_IN_ENTRY) + 1
        return self._parsed(self.entries.entry(slot))[0] if slot < self.entries.count() else None

    def all_entries(self) -> list[tuple[int, int]]:
        """Every (last offset, position)."""
        return [
            (relative + self._base_offset, position)
            for relative, position in _ENTRY.iter_unpack(self.entries.block(0, self.entries.count()))
        ]

    def truncate_to(self, offset: int) -> None:
        """Remove the entries at or after `offset`."""
        self.entries.keep(self.entries.last_slot_at_most(offset - self._base_offset - 1, _KEY, 0) + 1)

    def check(self) -> None:
        """Sanity-check the last entry only, as Kafka does.

        Raises:
            CorruptIndex: its offset is below the segment's base offset, or its position is negative.
        """
        last_offset, position = self.last_entry()
        if last_offset < self._base_offset or position < 0:
            raise CorruptIndex(
                f"{self.entries.handle.path} ends with offset {last_offset} at {position}, but the segment starts at {self._base_offset}"
            )

    def _position_at(self, slot: int, never_waits: bool) -> int:
        """The position in the entry at `slot`, or 0 if `slot` is negative."""
        return 0 if slot < 0 else int(read_i32_be(self.entries.entry(slot, never_waits), _POSITION_IN_ENTRY))

    def _parsed(self, entry: bytes) -> tuple[int, int]:
        relative_offset, position = _ENTRY.unpack(entry)
        return self._base_offset + relative_offset, position
