"""Keeps the last free space of a log directory for the writes that a cluster needs to recover from a full disk.

Each kind of write stops at its own limit, so that the more important ones continue:

    the reserve          records from producers; the directory is *full*
    half the reserve     records from leaders, which were accepted just before those became full too
    half the ballast     committed offsets, the other internal topics, and the services' state topics
    no limit             the metadata log, transaction markers, indexes, checkpoints and compaction

Other programs do not respect these limits. A ballast file therefore occupies some space, and is removed when they have taken the rest.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import Final, final

from odradek.storage.files.filesystem import FileSystem

AUTOMATIC: Final = -1
AUTOMATIC_BYTES_MIN: Final = 64 << 20
AUTOMATIC_BYTES_MAX: Final = 1 << 30
BALLAST_NAME: Final = ".odradek-ballast"
BALLAST_BYTES_MAX: Final = 32 << 20
# Several nodes may share a disk, so each measures again after it has written this part of the reserve.
MEASUREMENTS_PER_RESERVE: Final = 16


def reserve_for(configured_bytes: int, total_bytes: int) -> int:
    """The reserve of a disk. A file system that reports no size has no automatic one."""
    if configured_bytes != AUTOMATIC:
        return configured_bytes
    return min(max(total_bytes // 100, AUTOMATIC_BYTES_MIN), AUTOMATIC_BYTES_MAX, total_bytes // 8)


def resume_bytes_for(reserve_bytes: int) -> int:
    """The free space at which a full directory accepts records again. The margin keeps it from changing state at every check."""
    return reserve_bytes + reserve_bytes // 4


@final
class DiskSpace:
    """The free space of one directory. It admits every write until `refresh` has set a reserve."""

    __slots__ = ("_filesystem", "_path", "_unmeasured_bytes", "is_full", "reserve_bytes", "total_bytes", "usable_bytes")

    def __init__(self, filesystem: FileSystem, path: str) -> None:
        self._filesystem = filesystem
        self._path = path
        self._unmeasured_bytes = 0
        self.total_bytes = 0
        # The last measurement, less the writes that were admitted since.
        self.usable_bytes = 0
        self.reserve_bytes = 0
        self.is_full = False

    @property
    def ballast_bytes(self) -> int:
        return min(self.reserve_bytes // 4, BALLAST_BYTES_MAX)

    @property
    def is_low(self) -> bool:
        """Whether the directory is full, or soon may be."""
        return self.reserve_bytes > 0 and self.usable_bytes < 2 * self.reserve_bytes + self.total_bytes // 20

    def refresh(self, configured_bytes: int) -> None:
        """Measure the disk, which may have been resized. Raises OSError if that fails."""
        self.total_bytes = self._filesystem.total_bytes(self._path)
        self.usable_bytes = self._filesystem.usable_bytes(self._path)
        self.reserve_bytes = reserve_for(configured_bytes, self.total_bytes)
        self._unmeasured_bytes = 0
        needed_bytes = resume_bytes_for(self.reserve_bytes) if self.is_full else self.reserve_bytes
        self.is_full = self.usable_bytes < needed_bytes

    def admit_records(self, size: int) -> bool:
        """Count a write that must leave the whole reserve free, or return False."""
        if not self.is_full and not self._admit(size, self.reserve_bytes):
            self.is_full = True
        return not self.is_full

    def admit_replicated(self, size: int) -> bool:
        """Count a follower's write, or return False."""
        return self._admit(size, self.reserve_bytes // 2)

    def admit_internal(self, size: int) -> bool:
        """Count a write to an internal topic, or return False."""
        return self._admit(size, self.ballast_bytes // 2)

    def _admit(self, size: int, limit_bytes: int) -> bool:
        if self.reserve_bytes == 0:
            return True
        if self._unmeasured_bytes * MEASUREMENTS_PER_RESERVE > self.reserve_bytes:
            self._lower_estimate()
        if self.usable_bytes - size < limit_bytes:
            return False
        self.usable_bytes -= size
        self._unmeasured_bytes += size
        return True

    def _lower_estimate(self) -> None:
        """Account for other writers. The estimate never rises here, because admitted batches may still be staged."""
        self._unmeasured_bytes = 0
        try:
            self.usable_bytes = min(self.usable_bytes, self._filesystem.usable_bytes(self._path))
        except OSError:
            # The write itself reports a broken disk.
            return
