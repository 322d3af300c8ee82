"""Measures the free space of a node's directories every second, reports changes, and keeps their ballast files.

`storage.files.disk_space` describes the reserve. A short-lived node on a disk with ample space never writes a ballast file.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable
from concurrent.futures import Executor, Future
from contextlib import suppress
from typing import Final, final

from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.files.disk_space import BALLAST_NAME, resume_bytes_for
from odradek.storage.files.filesystem import FileSystem

log = logging.getLogger(__name__)

CHECK_S: Final = 1.0
BALLAST_BLOCK_BYTES: Final = 256 << 10
# The ballast is written at this check, or as soon as less space than this is free.
BALLAST_DELAY_CHECKS: Final = 300
AMPLE_BYTES: Final = 4 << 30
BALLAST_RETRY_CHECKS: Final = 60
# Free space that would be gone within this many checks is being taken by another program, which would take the ballast's space too.
RUNAWAY_CHECKS: Final = 30
# The ballast then stays until less than this part of its size is free, when that program has probably failed.
EXHAUSTED_PART: Final = 64
# Free space that hovers around a limit is reported at most this often.
LOW_REPORT_CHECKS: Final = 3600


@final
class SpaceWatch:
    """Watches the log directories and the metadata log directory. A `reserve_bytes` of 0 disables it."""

    def __init__(self, logs: LogDirectories, pool: Executor, reserve_bytes: int) -> None:
        directories = logs.directories.online_with_metadata() if reserve_bytes else []
        self._watched = [_WatchedDirectory(directory, logs, pool, reserve_bytes) for directory in directories]
        self.after_check: Callable[[], None] = lambda: None

    @property
    def is_enabled(self) -> bool:
        return bool(self._watched)

    def check(self) -> None:
        """Check every directory. A start calls this before its first write, which may need the ballast's space."""
        for watched in self._watched:
            # A stalled disk is checked again, and the next write reports a broken one.
            with suppress(OSError):
                watched.check()

    async def run(self) -> None:
        """Check until cancelled."""
        while True:
            await asyncio.sleep(CHECK_S)
            self.check()
            self.after_check()


@final
class _WatchedDirectory:
    def __init__(self, directory: LogDirectory, logs: LogDirectories, pool: Executor, reserve_bytes: int) -> None:
        self._directory = directory
        self._directories = logs.directories
        self._filesystem = logs.filesystem
        self._pool = pool
        self._reserve_bytes = reserve_bytes
        self._ballast_path = f"{directory.path}/{BALLAST_NAME}"
        self._ballast_write: Future[None] | None = None
        self._checks_count = 0
        self._next_ballast_check = 0
        self._next_low_report_check = 0
        self._was_full = False
        self._previous_usable_bytes = 0

    def check(self) -> None:
        if not self._directory.is_online:
            return
        self._checks_count += 1
        self._directory.space.refresh(self._reserve_bytes)
        self._report()
        if self._ballast_write is None or self._ballast_write.done():
            self._adjust_ballast()
        self._previous_usable_bytes = self._directory.space.usable_bytes

    def _report(self) -> None:
        space = self._directory.space
        fields = {"directory": self._directory.path, "usable_bytes": space.usable_bytes, "reserve_bytes": space.reserve_bytes}
        if space.is_full and not self._was_full:
            log.error("log directory is full: it rejects records until space is freed", extra=fields)
        elif self._was_full and not space.is_full:
            log.info("log directory accepts records again", extra=fields)
        elif space.is_low and not space.is_full and self._checks_count >= self._next_low_report_check:
            self._next_low_report_check = self._checks_count + LOW_REPORT_CHECKS
            log.warning("log directory is almost full", extra=fields)
        self._was_full = space.is_full

    def _adjust_ballast(self) -> None:
        space = self._directory.space
        is_vanishing = (self._previous_usable_bytes - space.usable_bytes) * RUNAWAY_CHECKS > space.usable_bytes
        needed_bytes = space.ballast_bytes // EXHAUSTED_PART if is_vanishing else space.ballast_bytes
        # A quota can reject writes while the file system still has space.
        if space.usable_bytes < needed_bytes or self._directories.has_failing_writes(self._directory):
            self._release_ballast()
            return
        is_wanted = space.usable_bytes < AMPLE_BYTES or self._checks_count >= BALLAST_DELAY_CHECKS
        fits = space.usable_bytes - space.ballast_bytes >= resume_bytes_for(space.reserve_bytes)
        if is_wanted and fits and self._checks_count >= self._next_ballast_check:
            self._next_ballast_check = self._checks_count + BALLAST_RETRY_CHECKS
            self._ballast_write = self._pool.submit(_write_ballast, self._filesystem, self._ballast_path, space.ballast_bytes)

    def _release_ballast(self) -> None:
        self._next_ballast_check = 0
        if self._filesystem.exists(self._ballast_path):
            self._filesystem.unlink(self._ballast_path)
            self._directory.space.refresh(self._reserve_bytes)
            log.info("removed the ballast file to free space for metadata", extra={"path": self._ballast_path})


def _write_ballast(filesystem: FileSystem, path: str, size: int) -> None:
    """Extend the file to `size`, in a pool thread. After an error, a later check continues. The file closes on return."""
    with suppress(OSError):
        file = filesystem.open(path, create=True)
        for position in range(file.size(), size, BALLAST_BLOCK_BYTES):
            # Zeros would occupy nothing on a file system that compresses.
            file.append(random.Random(position).randbytes(min(BALLAST_BLOCK_BYTES, size - position)))
