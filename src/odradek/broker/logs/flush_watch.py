"""Detects logs whose recovery point has stopped advancing.

A flush that lacks disk space or descriptors is retried every second, and clients notice nothing. Meanwhile a power loss can take more and
more records, and recovery after a crash scans all of them. For example, a log rolls a segment at offset 500 while its recovery point is
200. If that is still 200 five minutes later, the log is stalled: the broker logs a warning, and reports it in a metric and as a
problem, until the recovery point moves.

The watch has a separate task, because a flush that never returns blocks the housekeeping.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final, NamedTuple

from odradek.base.clock import Clock
from odradek.base.identifiers import TopicPartition
from odradek.storage.directories.log_directories import LogDirectories

log = logging.getLogger(__name__)

CHECK_INTERVAL_S: Final = 30
STALLED_AFTER_MS: Final = 300_000


class _Waiting(NamedTuple):
    """A log with unflushed rolled segments, which has had this recovery point since `since_ms` on the monotonic clock."""

    recovery_point: int
    since_ms: int


class FlushWatch:
    """The stalled logs of one broker."""

    def __init__(self, logs: LogDirectories, clock: Clock) -> None:
        self._logs = logs
        self._clock = clock
        self._waiting: dict[TopicPartition, _Waiting] = {}
        self.stalled: list[TopicPartition] = []

    async def run(self) -> None:
        """Check periodically until cancelled."""
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            self.check()

    def check(self) -> None:
        """Update `stalled`, and log the start and the end of a stall."""
        now_ms = self._clock.monotonic_ms()
        waiting: dict[TopicPartition, _Waiting] = {}
        for held in self._logs.logs_to_flush():
            earlier = self._waiting.get(held.topic_partition)
            if earlier is None or earlier.recovery_point != held.recovery_point:
                earlier = _Waiting(held.recovery_point, now_ms)
            waiting[held.topic_partition] = earlier
        stalled = [partition for partition, wait in waiting.items() if now_ms - wait.since_ms >= STALLED_AFTER_MS]
        if newly_stalled := set(stalled).difference(self.stalled):
            example = min(newly_stalled)
            details = {"logs": len(stalled), "partition": str(example), "recovery_point": waiting[example].recovery_point}
            log.warning("recovery point is not advancing; check the disk, its free space and the limit of open files", extra=details)
        elif self.stalled and not stalled:
            log.info("recovery points are advancing again")
        self._waiting = waiting
        self.stalled = stalled
