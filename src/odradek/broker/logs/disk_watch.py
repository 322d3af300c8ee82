"""Reports slow disks, and takes a log directory offline when its disk has stalled for `odradek.log.dir.stall.timeout.ms`.

The controller then moves the directory's leaderships to other replicas, as after a disk error. A stall is measured in consecutive checks,
so time during which the whole process was suspended does not count.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from typing import Final, final

from odradek.broker.replicas.registry import PartitionRegistry
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.files.disk_health import SLOW_PERIOD_S, STALL_S, DiskHealth

log = logging.getLogger(__name__)

CHECK_S: Final = 1.0
# One slow write or sync can be a busy CPU. A disk is reported after this many in a row, or after a stall of this many seconds.
REPORTED_WRITES: Final = 3
REPORTED_STALL_S: Final = 3.0


@final
class DiskWatch:
    """Watches the disks of one broker. `timeout_s` of 0 never takes a directory offline."""

    def __init__(self, logs: LogDirectories, partitions: PartitionRegistry, *, metadata_directory: str, timeout_s: float) -> None:
        self._logs = logs
        self._partitions = partitions
        self._timeout_s = timeout_s
        self._stalled_s: dict[str, float] = {}
        self._unresponsive_s: dict[str, float] = {}
        self.slow_paths: set[str] = set()
        self.after_check: Callable[[], None] = lambda: None
        for _, disk in self._online():
            if disk.path != metadata_directory:
                disk.isolate(timeout_s)
                disk.has_alternative = self._has_alternative

    async def run(self) -> None:
        """Check the disks until cancelled."""
        while True:
            await asyncio.sleep(CHECK_S)
            for directory, disk in self._online():
                self._check(directory, disk)
            self.after_check()

    def close(self) -> None:
        """Let the shutdown wait for the disks, except for those that have stalled, whose logs the next start recovers."""
        for directory, disk in self._online():
            if disk.is_stalled and (stalled_s := self._unresponsive_s.get(disk.path, 0.0)) >= REPORTED_STALL_S:
                disk.give_up(stalled_s)
            disk.is_isolated = disk.failure is not None
            if disk.failure is not None:
                self._logs.fail(directory, disk.failure)

    def _online(self) -> Iterator[tuple[LogDirectory, DiskHealth]]:
        return ((directory, directory.health) for directory in self._logs.directories.online() if directory.health is not None)

    def _check(self, directory: LogDirectory, disk: DiskHealth) -> None:
        path = disk.path
        self._stalled_s[path] = min(disk.check(), self._stalled_s.get(path, 0.0) + CHECK_S)
        self._unresponsive_s[path] = self._unresponsive_s.get(path, 0.0) + CHECK_S if disk.is_stalled else 0.0
        stalled_s = max(self._stalled_s[path], min(self._unresponsive_s[path], disk.blocked_s))
        slow_count = max(disk.slow_streak, disk.slow_sync_streak)
        if path not in self.slow_paths and (slow_count >= REPORTED_WRITES or stalled_s >= REPORTED_STALL_S):
            self.slow_paths.add(path)
            log.warning("log directory is slow", extra={"directory": path, "slow_writes": slow_count, "stalled_ms": int(stalled_s * 1000)})
        elif path in self.slow_paths and not disk.is_slow and disk.slow_sync_streak == 0:
            self.slow_paths.remove(path)
            log.info("log directory is no longer slow", extra={"directory": path})
        if not disk.is_isolated and stalled_s >= SLOW_PERIOD_S:
            # This directory never goes offline. An active controller commits through the other voters, so it is not fenced either.
            disk.note_long_stall()
        if disk.is_isolated and self._timeout_s > 0 and stalled_s >= max(self._timeout_s, STALL_S) and self._has_alternative():
            disk.give_up(stalled_s)
        if disk.failure is not None:
            self._logs.fail(directory, disk.failure)

    def _has_alternative(self) -> bool:
        """Losing the last directory stops the node, which helps only if other replicas can take over."""
        registrations = (partition.registration for partition in self._partitions)
        # A directory that has just been given up stays online until the next check.
        usable = [one for one in self._logs.directories.online() if one.health is None or one.health.failure is None]
        return len(usable) > 1 or any(one is not None and len(one.isr) > 1 for one in registrations)
