"""Decides when to retry a compaction that ran out of disk space.

A compaction rewrites a log from its start, one segment at a time. With 300 MiB free, it rewrites a segment of 200 MiB, and then fails in
one of 500 MiB. A retry would do exactly the same, and fill the disk again at the expense of all other logs.

So the next attempt waits until the disk has clearly more space, or the topic's settings have changed. A quota can be raised without a sign
of either, so it also retries after a delay that doubles with each failure.
"""

from __future__ import annotations

import errno
from typing import Final, NamedTuple

from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.log.log import Log

DELAY_MS_MAX: Final = 86_400_000
# Small variations of the free space must not cause a retry.
_GROWTH_FACTOR: Final = 1.25


class SpaceWait(NamedTuple):
    """`usable_bytes` is the most free space with which an attempt has failed."""

    usable_bytes: int
    configuration: LogConfiguration
    delay_ms: int
    until_ms: int

    def is_over(self, held: Log, now_ms: int) -> bool:
        usable_bytes = usable_bytes_of(held)
        has_more_space = usable_bytes > self.usable_bytes * _GROWTH_FACTOR
        # No output is larger than a segment.
        fits_now = self.usable_bytes < held.configuration.segment_bytes <= usable_bytes
        return has_more_space or fits_now or held.configuration != self.configuration or now_ms >= self.until_ms


def next_wait(previous: SpaceWait | None, held: Log, usable_bytes: int, backoff_ms: int, now_ms: int) -> SpaceWait:
    """The wait after an attempt that started with at least `usable_bytes` of free space."""
    usable_bytes = max(usable_bytes, usable_bytes_of(held))
    delay_ms = backoff_ms
    if previous is not None:
        usable_bytes = max(usable_bytes, previous.usable_bytes)
        delay_ms = min(max(2 * previous.delay_ms, 1), DELAY_MS_MAX)
    return SpaceWait(usable_bytes, held.configuration, delay_ms, now_ms + delay_ms)


def usable_bytes_of(held: Log) -> int:
    try:
        return held.location.filesystem.usable_bytes(held.directory)
    except OSError:
        # The next write reports a broken disk.
        return 0


def is_out_of_space(error: Exception) -> bool:
    return isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
