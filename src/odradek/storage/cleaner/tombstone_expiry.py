"""Schedules another compaction of an idle log for when its tombstones have expired, if the topic sets `max.compaction.lag.ms`.

A compaction only stamps the delete horizon of a new tombstone, and a later one removes it. Without new records there would be no later one,
so deleted keys would stay on disk.
"""

from __future__ import annotations

from typing import final

from odradek.config.topic.log_configuration import LONG_MAX
from odradek.storage.cleaner.cleanable import first_dirty_offset_of
from odradek.storage.log.log import Log


@final
class TombstoneExpiry:
    """The schedule of one log. It is not stored, so a log is assumed to have been compacted just before it was opened."""

    def __init__(self, log: Log, now_ms: int) -> None:
        self._log = log
        # In descending order. There are several after `delete.retention.ms` was lowered.
        self._horizons_ms: list[int] = []
        if log.first_dirty_offset is not None:
            self.on_cleaned(log.first_dirty_offset, now_ms)

    def on_cleaned(self, end_offset: int, now_ms: int) -> None:
        if end_offset > self._log.repeats_cleaning_until:
            horizon_ms = now_ms + self._log.configuration.delete_retention_ms
            self._horizons_ms = [*(one for one in self._horizons_ms if one > horizon_ms), horizon_ms]
        if end_offset >= self._log.repeats_cleaning_until:
            self._log.repeats_cleaning_until = -1

    def on_released(self, now_ms: int) -> None:
        """Schedule a compaction now, because other replicas no longer need what the last one kept for them."""
        self._horizons_ms = [*(horizon_ms for horizon_ms in self._horizons_ms if horizon_ms > now_ms), now_ms]

    def mark_dirty_if_due(self, now_ms: int) -> None:
        """Call this while the log is not being cleaned."""
        log = self._log
        is_due = self._horizons_ms and self._horizons_ms[-1] <= now_ms and log.configuration.max_compaction_lag_ms != LONG_MAX
        if is_due and first_dirty_offset_of(log) == log.log_end_offset:
            self._horizons_ms = [one for one in self._horizons_ms if one > now_ms]
            log.repeats_cleaning_until, log.first_dirty_offset = log.log_end_offset, log.log_start_offset
