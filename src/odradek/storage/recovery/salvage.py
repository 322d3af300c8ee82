"""Preserves the intact batches that follow an invalid one, because they may be the last copy of acknowledged records.

After bit rot they stay in the log, and the corrupt batch becomes a `Damage`. Otherwise recovery truncates the log, and the removed bytes go
to `.truncated` files. Those take only the space that the log gives up. The metadata log has neither, because nothing would repair it.
"""

from __future__ import annotations

import logging
from typing import Final, final

from odradek.records.header import parse_header
from odradek.storage.errors import is_shortage
from odradek.storage.files.descriptors import is_descriptor_shortage
from odradek.storage.files.disk_space import AUTOMATIC, reserve_for
from odradek.storage.files.filesystem import File
from odradek.storage.files.truncated_file import TruncatedFile, truncated_files_in
from odradek.storage.log.location import LogLocation, Salvaged
from odradek.storage.recovery.bit_rot import rotten_batch_at
from odradek.storage.segment.damage import Damage
from odradek.storage.segment.intact_batches import intact_batches
from odradek.storage.segment.segment import Segment

log = logging.getLogger(__name__)

CORRUPT_BATCHES_MAX: Final = 15
# A log that already has this many `.truncated` files gets no more.
FILES_MAX: Final = 32
COPY_BYTES: Final = 1 << 20


@final
class Salvage:
    """Records in `salvaged` what the recovery of one log preserves. `names` is the listing of its directory."""

    def __init__(self, location: LogLocation, salvaged: Salvaged, names: list[str]) -> None:
        self._location = location
        self._damage = salvaged.damage
        self._files = salvaged.files
        self._files.update(truncated_files_in(names))
        self._may_add_files = len(self._files) < FILES_MAX
        self._restored_end = salvaged.restored_end
        # The journal restores the truncated records below this offset, so they need no copy.
        self._restored_end_offset = 0

    def keep_corrupt_batch(self, segment: Segment, position: int, offset: int) -> bytes | None:
        """Record the invalid batch at `position` for repair, and return its substitute for the scan. None if the log must end there."""
        if not self._location.is_repairable or len(self._damage) >= CORRUPT_BATCHES_MAX:
            return None
        substitute = rotten_batch_at(segment.log.file(), position, offset)
        if substitute is None:
            return None
        end_offset = int(parse_header(substitute, 0).next_offset())
        damage = Damage(
            segment=segment,
            first_offset=offset,
            position=position,
            end_offset=end_offset,
            end_position=position + len(substitute),
            readable_offset=end_offset,
            reason="a batch fails its checksum",
        )
        self._damage.append(damage)
        log.error(
            "segment is corrupt; check the disk. The range is not served until another replica has supplied it",
            extra={"path": segment.log.path, "position": position, "offset": offset, "readable_offset": end_offset},
        )
        return substitute

    def is_restored_from(self, offset: int) -> bool:
        """Whether the journal continues a log that is truncated at `offset`."""
        return self._restored_end is not None and self._restored_end(offset) > offset

    def save_tail(self, segment: Segment, position: int, offset: int) -> None:
        """Copy the bytes from `position` on, which are about to be truncated, if they include an intact batch."""
        self._restored_end_offset = 0 if self._restored_end is None else self._restored_end(offset)
        found = _survey(segment, position, offset)
        if found is None or found.last_offset < self._restored_end_offset:
            return
        is_complete = False
        try:
            is_complete = self._may_add_files and self._copy(segment.log.file(), position, found)
        except OSError as error:
            # A full disk must not keep the partition offline. Without descriptors, the log is opened again later.
            if not is_shortage(error) or is_descriptor_shortage(error):
                raise
        self._report(found, is_complete=is_complete)

    def save_segment(self, segment: Segment) -> None:
        """Rename the file of a segment that is about to be removed, if it has an intact batch. The caller syncs the directory."""
        found = _survey(segment, 0, segment.base_offset)
        segment.close()
        if found is None or found.last_offset < self._restored_end_offset:
            return
        if self._may_add_files:
            self._location.filesystem.fsync(segment.log.path)
            self._location.filesystem.rename(segment.log.path, self._path(found))
            self._files.add(found)
        self._report(found, is_complete=self._may_add_files)

    def _copy(self, source: File, start: int, found: TruncatedFile) -> bool:
        """Copy as much as fits, and return whether that was everything."""
        filesystem, directory = self._location.filesystem, self._location.directory
        # The metadata log may need some space before the truncation returns it.
        spare_bytes = reserve_for(AUTOMATIC, filesystem.total_bytes(directory)) // 8
        target = filesystem.open(self._path(found), create=True)
        self._files.add(found)
        # A crash may have interrupted the same copy.
        target.truncate(0)
        for position in range(start, source.size(), COPY_BYTES):
            block = source.pread(COPY_BYTES, position)
            if filesystem.usable_bytes(directory) - len(block) < spare_bytes:
                break
            target.append(block)
        target.fsync()
        filesystem.fsync_directory(directory)
        return target.size() == source.size() - start

    def _report(self, found: TruncatedFile, *, is_complete: bool) -> None:
        fields = {"saved_to": self._path(found), "first_offset": found.first_offset, "last_offset": found.last_offset}
        log.warning("recovery removed intact batches from a log", extra={**fields, "is_copy_complete": is_complete})

    def _path(self, found: TruncatedFile) -> str:
        return f"{self._location.directory}/{found.name}"


def _survey(segment: Segment, position: int, offset: int) -> TruncatedFile | None:
    """Describe the intact batches from `position` on, if there are any."""
    file = segment.log.file()
    last = None
    max_timestamp = 0
    for _, header in intact_batches(file.pread, position, file.size(), offset):
        last = header
        max_timestamp = max(max_timestamp, int(header.max_timestamp))
    if last is None:
        return None
    return TruncatedFile(offset, int(last.last_offset()), int(last.crc), max_timestamp or segment.modified_ms())
