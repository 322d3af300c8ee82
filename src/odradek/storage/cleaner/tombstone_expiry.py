"""Makes sure that a log is compacted again after its tombstones and transaction markers have expired.

A compaction only stamps the delete horizon of a new tombstone, and a later one removes it. Without new records there would be no later one,
so deleted keys would stay on disk. If the topic sets `max.compaction.lag.ms`, an idle log is therefore compacted once more.

A marker outlasts three compactions. If keys are created and deleted in small transactions, 100 dirty bytes can so leave 120 clean ones, the
next compaction waits for 120 dirty bytes and leaves 144, and the log grows without any live data. Unlike in Kafka, expired batches
therefore count towards `min.cleanable.dirty.ratio`. A batch counts only until the next compaction, so a tombstone that has to stay causes
no repeated work.

A compaction holds back the expired batches that a replica, a standby, a backup or a group still needs. They count again once they are
released. A backup that builds a base *blocks* every removal, as does a replica or a group coordinator that is down. A blocked compaction
is repeated after the release, because the next one may be weeks away, and may be blocked too.
"""

from __future__ import annotations

from typing import Final, final

from odradek.config.topic.log_configuration import LONG_MAX
from odradek.storage.cleaner.cleanable import clean_offset_of, first_dirty_offset_of
from odradek.storage.cleaner.statistics import CleaningStatistics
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
        # What compactions have stamped and could not remove yet, and when all of that has expired.
        self._expiring_bytes = 0
        self._expiry_ms = now_ms
        # What the last compaction has held back.
        self._held_bytes = 0
        self._is_released = False
        self._is_repetition_due = False
        if log.first_dirty_offset is not None:
            clean_bytes = sum(segment.size for segment in log.segments if segment.base_offset < log.first_dirty_offset)
            expiring_bytes = clean_bytes // 2 if clean_bytes <= SMALL_LOG_BYTES else 0
            self.on_cleaned(log.first_dirty_offset, now_ms, CleaningStatistics(expiring_bytes=expiring_bytes))

    def expired_bytes(self, now_ms: int) -> int:
        expired_bytes = self._expiring_bytes if now_ms >= self._expiry_ms else 0
        released_bytes = self._held_bytes if self._is_released else 0
        return expired_bytes + released_bytes

    def on_cleaned(self, end_offset: int, now_ms: int, statistics: CleaningStatistics) -> None:
        horizon_ms = now_ms + self._log.configuration.delete_retention_ms
        unexpired_bytes = self._expiring_bytes if now_ms < self._expiry_ms else 0
        self._expiring_bytes, self._expiry_ms = unexpired_bytes + statistics.expiring_bytes, horizon_ms
        self._held_bytes = statistics.held_bytes
        self._is_released = self._is_repetition_due = False
        if end_offset > self._log.repeats_cleaning_until:
            self._horizons_ms = [*(one for one in self._horizons_ms if one > horizon_ms), horizon_ms]
        if end_offset >= self._log.repeats_cleaning_until:
            self._log.repeats_cleaning_until = -1

    def on_released(self, now_ms: int, *, was_blocked: bool) -> None:
        """A compaction could now remove some of what the last one has held back."""
        self._is_released = True
        self._is_repetition_due |= was_blocked
        self._horizons_ms = [*(horizon_ms for horizon_ms in self._horizons_ms if horizon_ms > now_ms), now_ms]

    def mark_dirty_if_due(self, now_ms: int) -> None:
        """Call this while the log is not being cleaned."""
        log = self._log
        is_due = self._horizons_ms and self._horizons_ms[-1] <= now_ms and log.configuration.max_compaction_lag_ms != LONG_MAX
        is_idle = first_dirty_offset_of(log) == log.log_end_offset
        if (is_due and is_idle) or self._is_repetition_due:
            self._horizons_ms = [one for one in self._horizons_ms if one > now_ms]
            self._is_repetition_due = False
            log.repeats_cleaning_until, log.first_dirty_offset = clean_offset_of(log), log.log_start_offset
