"""`.timeindex`: a sparse map from timestamps to offsets (`TimeIndex.java`).

An entry is the greatest timestamp so far (i64) and the last offset of the batch that contains it, relative to the base offset (i32). No
record up to that offset has a later timestamp. An entry is written with each offset index entry if the timestamp has increased, and a final
one when the segment is rolled or closed.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from odradek.base.identifiers import NO_TIMESTAMP
from odradek.storage.errors import CorruptIndex
from odradek.storage.files.open_files import FileHandle
from odradek.storage.segment.index_entries import IndexEntries

ENTRY_SIZE: Final = 12
_ENTRY = Struct(">qi")
_PACK: Final = _ENTRY.pack
_TIMESTAMP = Struct(">q")
_OFFSET = Struct(">i")
_OFFSET_IN_ENTRY = 8


class TimeIndex:
    """The time index of the segment that starts at `base_offset`."""

    __slots__ = ("_base_offset", "_last", "entries")

    def __init__(self, handle: FileHandle, base_offset: int, *, is_new: bool) -> None:
        self._base_offset = base_offset
        self._last: tuple[int, int] | None = None
        self.entries = IndexEntries(handle, ENTRY_SIZE, is_new=is_new)

    def append_if_later(self, timestamp: int, offset: int) -> bool:
        """Add an entry if `timestamp` is later than the last entry's, and return whether it was added."""
        if timestamp <= self.last_entry()[0]:
            return False
        self.entries.append(_PACK(timestamp, offset - self._base_offset))
        self._last = (timestamp, offset)
        return True

    def take_back(self, count: int) -> None:
        """Drop the last `count` entries, which must still be pending."""
        self.entries.take_back(count)
        self._last = None

    def last_entry(self) -> tuple[int, int]:
        """The last timestamp and its offset; -1 and the base offset in an empty index."""
        if self._last is None:
            self._last = self._parsed(self.entries.entry(-1)) if self.entries.count() else (NO_TIMESTAMP, self._base_offset)
        return self._last

    def offset_for(self, timestamp: int) -> int:
        """An offset up to which no record is later than `timestamp`."""
        slot = self.entries.last_slot_at_most(timestamp, _TIMESTAMP, 0)
        return self._base_offset if slot < 0 else self._parsed(self.entries.entry(slot))[1]

    def all_entries(self) -> list[tuple[int, int]]:
        """Every (timestamp, offset)."""
        return [
            (timestamp, relative + self._base_offset)
            for timestamp, relative in _ENTRY.iter_unpack(self.entries.block(0, self.entries.count()))
        ]

    def truncate_to(self, offset: int) -> None:
        """Remove the entries at or after `offset`."""
        self.entries.keep(self.entries.last_slot_at_most(offset - self._base_offset - 1, _OFFSET, _OFFSET_IN_ENTRY) + 1)
        self._last = None

    def rebuild(self) -> None:
        """Clear the index."""
        self.entries.rebuild()
        self._last = None

    def check(self) -> None:
        """Sanity-check the first and last entries, as Kafka does.

        Raises:
            CorruptIndex: the entries are out of order, or do not belong to this segment.
        """
        if not self.entries.count():
            return
        timestamp, offset = self.last_entry()
        if offset < self._base_offset or timestamp < self._parsed(self.entries.entry(0))[0]:
            raise CorruptIndex(f"{self.entries.handle.path} ends with timestamp {timestamp} at offset {offset}")

    def _parsed(self, entry: bytes) -> tuple[int, int]:
        timestamp, relative_offset = _ENTRY.unpack(entry)
        return timestamp, self._base_offset + relative_offset
