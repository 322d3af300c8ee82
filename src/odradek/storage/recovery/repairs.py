"""Marks segments whose indexes must be rebuilt, until the new indexes are durable.

Segments below the recovery point are neither flushed nor scanned, and a partly written index looks complete, especially a transaction
index, which may be empty or absent. So the evidence that a repair is needed must remain until the repair is durable. An empty file
`OFFSET.repair.deleted` serves as the marker. Apache Kafka simply removes a file with that name.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from odradek.storage.errors import room_can_wait
from odradek.storage.files.names import DELETED_SUFFIX, LOG_SUFFIX, REPAIR_SUFFIX, offset_name, offset_of
from odradek.storage.log.location import LogLocation
from odradek.storage.segment.segment import Segment


class Repairs:
    """The pending repairs of one log that is being opened."""

    __slots__ = ("_location", "due")

    def __init__(self, location: LogLocation) -> None:
        self._location = location
        # The base offsets of the segments.
        self.due: set[int] = set()

    def find(self, names: list[str]) -> None:
        """Load the markers of an earlier start, and mark segments that have reappeared. Call this before leftovers are removed.

        Such segments were being deleted when a power loss restored their names, but not all of their indexes.
        """
        leaving = {offset for name in names if name.endswith(DELETED_SUFFIX) and (offset := offset_of(name)) is not None}
        if not leaving:
            return
        present = set(names)
        for base_offset in sorted(leaving):
            stem = offset_name(base_offset)
            if stem + REPAIR_SUFFIX in present or (stem + LOG_SUFFIX in present and stem + LOG_SUFFIX + DELETED_SUFFIX not in present):
                self._note(base_offset)

    @contextmanager
    def of(self, segment: Segment) -> Iterator[None]:
        """Wrap the scan of a segment that no flush will cover. On a full disk, the marker stays for the next start."""
        if segment.base_offset not in self.due:
            self._note(segment.base_offset)
        yield
        self.due.remove(segment.base_offset)
        with room_can_wait():
            segment.sync()
            self._location.filesystem.fsync_directory(self._location.directory)
            self._location.filesystem.unlink(self._path(segment.base_offset))

    def finish(self) -> None:
        """Remove the remaining markers. Their segments are gone, or are past the recovery point and are scanned at every start until
        flushed.
        """
        for base_offset in sorted(self.due):
            self._location.filesystem.unlink(self._path(base_offset))

    def _note(self, base_offset: int) -> None:
        self.due.add(base_offset)
        with room_can_wait():
            self._location.filesystem.open(self._path(base_offset), create=True)
            self._location.filesystem.fsync_directory(self._location.directory)

    def _path(self, base_offset: int) -> str:
        return f"{self._location.directory}/{offset_name(base_offset)}{REPAIR_SUFFIX}"
