"""Makes sure that a log is compacted again after its tombstones and transaction markers have expired.

A compaction only stamps the delete horizon of a new tombstone, and a later one removes it. Without new records there would be no later one,
so deleted keys would stay on disk. If the topic sets `max.compaction.lag.ms`, an idle log is therefore compacted once more.

A marker outlasts three compactions. If keys are created and deleted in small transactions, 100 dirty bytes can so leave 120 clean ones, the
next compaction waits for 120 dirty bytes and leaves 144, and the log grows without any live data. Unlike in Kafka, expired batches
therefore count towards `min.cleanable.dirty.ratio`. A batch counts only until the next compaction, so a tombstone that has to stay causes
no repeated work.
"""

from __future__ import annotations

from typing import Final, final

from odradek.config.topic.log_configuration import LONG_MAX
from odradek.storage.cleaner.cleanable import first_dirty_offset_of
from odradek.storage.log.log import Log

# What expires in a reopened log is unknown. It is assumed to be half of the log if that is at most this size, and so cheap to compact.
SMALL_LOG_BYTES: Final = 16 << 20


@final
class TombstoneExpiry:
    """The schedule of one log. It is not stored, so a log is assumed to have been compacted just before it was opened."""

    def __init__(self, log: Log, now_ms: int) -> None:
        self._log = log
        # In descending order. There are several after `delete.retention.ms` was lowered.
        self._horizons_ms: list[int] = []
        # What the last compaction has stamped, and when that expires.
        self._expiring_bytes = 0
        self._expiry_ms = now_ms
        if log.first_dirty_offset is not None:
            clean_bytes = sum(segment.size for segment in log.segments if segment.base_offset < log.first_dirty_offset)
            self.on_cleaned(log.first_dirty_offset, now_ms, clean_bytes // 2 if clean_bytes <= SMALL_LOG_BYTES else 0)

    def expired_bytes(self, now_ms: int) -> int:
        return self._expiring_bytes if now_ms >= self._expiry_ms else 0

    def on_cleaned(self, end_offset: int, now_ms: int, expiring_bytes: int) -> None:
        horizon_ms = now_ms + self._log.configuration.delete_retention_ms
        self._expiring_bytes, self._expiry_ms = expiring_bytes, horizon_ms
        if end_offset > self._log.repeats_cleaning_until:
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
