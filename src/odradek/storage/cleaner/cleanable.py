"""Determines the cleanable range of a log and selects the next log to compact (`LogCleanerManager.java`, `LogToClean.java`).

A log is clean up to its first dirty offset. The cleanable range extends from there to the first uncleanable segment: the active segment,
the one that contains the last stable offset, or one with a record younger than `min.compaction.lag.ms`.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.base.quick_dataclass import dataclass
from odradek.config.topic.log_configuration import LONG_MAX
from odradek.storage.log.log import Log
from odradek.storage.segment.segment import Segment


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class DirtyLog:
    """A log that is clean before `first_dirty_offset` and uncleanable from `end_offset`, a segment's base offset.

    `delay_ms` is how long compaction is overdue according to `max.compaction.lag.ms`, or 0. `expired_bytes` is the part of
    `clean_bytes` that has expired tombstones or markers (`tombstone_expiry`).
    """

    log: Log
    first_dirty_offset: int
    end_offset: int
    clean_bytes: int
    cleanable_bytes: int
    delay_ms: int
    expired_bytes: int = 0

    @property
    def dirty_ratio(self) -> float:
        """Dirty bytes as a fraction of the clean and cleanable bytes."""
        total_bytes = self.clean_bytes + self.cleanable_bytes
        return self.cleanable_bytes / total_bytes if total_bytes else 0.0

    @property
    def is_due(self) -> bool:
        """Whether the topic's settings require compaction now."""
        if self.cleanable_bytes == 0:
            return False
        ratio = (self.cleanable_bytes + self.expired_bytes) / (self.cleanable_bytes + self.clean_bytes)
        return self.delay_ms > 0 or ratio > self.log.configuration.min_cleanable_dirty_ratio


def dirty_log(log: Log, now_ms: int, expired_bytes: int = 0) -> DirtyLog:
    """Compute the cleanable range of a log.

    Raises:
        OSError: an index could not be read.
        CorruptIndex, CorruptRecords: a segment is damaged.
    """
    first_dirty_offset = first_dirty_offset_of(log)
    bound = min(log.final_offset, log.segments.active.base_offset)
    dirty = [segment for segment in log.segments.between(first_dirty_offset, bound) if segment is not log.segments.active]
    lag_ms = log.configuration.min_compaction_lag_ms
    if lag_ms > 0:
        young = (segment.base_offset for segment in dirty if segment.max_timestamp().timestamp > now_ms - lag_ms)
        bound = min(bound, next(young, bound))
    end_offset = _beginning_of_segment_with(log, bound)
    clean_bytes = _bytes_of(segment for segment in log.segments if segment.base_offset < first_dirty_offset)
    return DirtyLog(
        log=log,
        first_dirty_offset=first_dirty_offset,
        end_offset=max(first_dirty_offset, end_offset),
        clean_bytes=clean_bytes,
        cleanable_bytes=_bytes_of(log.segments.between(first_dirty_offset, end_offset) if first_dirty_offset < end_offset else ()),
        delay_ms=_delay_ms(dirty, now_ms, log.configuration.max_compaction_lag_ms),
        expired_bytes=min(expired_bytes, clean_bytes),
    )


def roll_if_overdue(log: Log, now_ms: int) -> bool:
    """Roll the active segment if it has a record older than `max.compaction.lag.ms`, and return whether it was rolled.

    The active segment is never compacted. Kafka rolls it only on the next append, so never on an idle partition.

    Raises:
        StorageFailure: a disk write failed.
        OSError: the disk could not be read.
    """
    if not _delay_ms([log.segments.active], now_ms, log.configuration.max_compaction_lag_ms):
        return False
    log.roll()
    return True


def first_dirty_offset_of(log: Log) -> int:
    """The offset where the last compaction ended, or the log start offset if that is unknown or out of range."""
    offset = log.first_dirty_offset
    if offset is None or not log.log_start_offset <= offset <= log.log_end_offset:
        return log.log_start_offset
    return offset


def clean_offset_of(log: Log) -> int:
    """The offset below which the log is compacted, even if `tombstone_expiry` has marked it dirty again."""
    return max(first_dirty_offset_of(log), log.repeats_cleaning_until)


def dirtiest(logs: Iterable[DirtyLog]) -> DirtyLog | None:
    """The next log to compact, or None if none is due."""
    return max((log for log in logs if log.is_due), key=lambda log: log.dirty_ratio, default=None)


def _beginning_of_segment_with(log: Log, offset: int) -> int:
    segment = log.segments.floor(offset)
    return offset if segment is None else segment.base_offset


def _bytes_of(segments: Iterable[Segment]) -> int:
    return sum(segment.size for segment in segments)


def _delay_ms(dirty: Iterable[Segment], now_ms: int, max_lag_ms: int) -> int:
    """The time by which the age of the oldest dirty segment exceeds `max.compaction.lag.ms`."""
    if max_lag_ms == LONG_MAX:
        return 0
    first_batches = (next(segment.batches(segment.base_offset, LONG_MAX), None) for segment in dirty)
    first_timestamps = [int(batch.header.max_timestamp) for batch in first_batches if batch is not None and batch.header.max_timestamp > 0]
    return max(0, now_ms - max_lag_ms - min(first_timestamps, default=now_ms))
