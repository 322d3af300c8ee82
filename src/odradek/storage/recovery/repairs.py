"""Segments whose indexes are to be made anew, noted on the disk until the new ones are there too.

No flush waits for a segment below the recovery point and no start scans it, and an index that is half written looks like a whole one: most
of all that of aborted transactions, which may be empty or absent. So what showed that a repair is needed must not go before the repair is
durable. An empty file `OFFSET.repair.deleted` stands for it meanwhile; Apache Kafka removes a file of such a name unseen.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from odradek.storage.errors import room_can_wait
from odradek.storage.files.names import DELETED_SUFFIX, LOG_SUFFIX, REPAIR_SUFFIX, offset_name, offset_of
from odradek.storage.log.location import LogLocation
from odradek.storage.segment.segment import Segment


class Repairs:
    """Those of one log that is being opened."""

    __slots__ = ("_location", "due")

    def __init__(self, location: LogLocation) -> None:
        self._location = location
        # The base offsets of the segments.
        self.due: set[int] = set()

    def find(self, names: list[str]) -> None:
        """Take up what an earlier start has noted, and note the segments that have returned; before any leftover is removed.

        These were on their way out when a power cut gave them their names back, but not all of their indexes.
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
        """Around the scan of a segment that no flush will wait for. Where the disk has no room, the note stays for the next start."""
        if segment.base_offset not in self.due:
            self._note(segment.base_offset)
        yield
        self.due.remove(segment.base_offset)
        with room_can_wait():
            segment.sync()
            self._location.filesystem.fsync_directory(self._location.directory)
            self._location.filesystem.unlink(self._path(segment.base_offset))

    def finish(self) -> None:
        """The others are gone, or lie behind the recovery point, where every start scans until a flush has waited for them."""
        for base_offset in sorted(self.due):
            self._location.filesystem.unlink(self._path(base_offset))

    def _note(self, base_offset: int) -> None:
        self.due.add(base_offset)
        with room_can_wait():
            self._location.filesystem.open(self._path(base_offset), create=True)
            self._location.filesystem.fsync_directory(self._location.directory)

    def _path(self, base_offset: int) -> str:
        return f"{self._location.directory}/{offset_name(base_offset)}{REPAIR_SUFFIX}"
