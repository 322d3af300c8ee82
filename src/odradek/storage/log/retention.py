"""Selects and deletes old segments: by time, by size, or below the log start (`UnifiedLog.deleteOldSegments`).

Segments are deleted whole, oldest first, without gaps, and never past the high watermark. Staged batches count as part of the last segment,
which therefore stays until they are written and replicated. Time and size limits apply if `cleanup.policy` contains delete. Segments below
the log start are deleted under every policy.

Unlike in Kafka, a segment expires only when its last write is older than the retention too. Otherwise a backfill of old timestamps would be
deleted minutes after its acknowledgement. Whatever rewrites a segment must therefore keep the file's modification time.

With tiered storage, `local.retention.ms` and `local.retention.bytes` apply to the local disk, and only copied segments are deleted. The log
start does not move, because the records remain in the remote store.

The caller first calls `make_way`, runs the work that it returns, and then calls `drop_old_segments` until nothing is left. A log always has
a segment, whose name must be durable before the others are removed; otherwise a power loss could lose the log end offset. The log start
moves before the segments are removed, so that no reader requests a missing one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from enum import Enum
from itertools import islice

from odradek.base.quick_tuple import NamedTuple
from odradek.config.topic.log_configuration import LONG_MAX
from odradek.storage.log.flush_work import FlushWork
from odradek.storage.log.log import Log
from odradek.storage.log.segment_times import omitted_timestamp
from odradek.storage.segment.segment import Segment


class Reason(Enum):
    """Why segments are deleted."""

    LOG_START = "they are below the log start offset"
    SIZE = "the log is larger than retention.bytes"
    TIME = "their records are older than retention.ms"
    LOCAL_SIZE = "they are in the remote store, and the local log exceeds local.retention.bytes"
    LOCAL_TIME = "they are in the remote store, and their records are older than local.retention.ms"


class OldSegments(NamedTuple):
    """The oldest segments of a log, up to the last deletable one."""

    segments: list[Segment]
    reason: Reason


def old_segments(log: Log, now_ms: int, segments_max: int | None = None) -> OldSegments:
    """The deletable segments, with the rule that applies to the last of them.

    The log start and size rules both count from the oldest segment, so the one that deletes more wins. The time rule continues after them:
    a young segment that is deleted for size does not protect expired segments after it. Each rule examines at most `segments_max` segments.
    """
    found = OldSegments(segments_below_log_start(log, segments_max), Reason.LOG_START)
    if _has_only_deleted_records(log, now_ms):
        return OldSegments(_oldest_while(log, lambda _: True, segments_max), Reason.LOG_START)
    is_copied = log.configuration.is_copied_to_remote
    # Without a cleanup policy a log is kept forever, but local retention still applies.
    if (log.configuration.is_deleted_by_retention and not log.is_retention_paused) or is_copied:
        beyond_size = segments_beyond_size(log, segments_max)
        if len(beyond_size) > len(found.segments):
            found = OldSegments(beyond_size, Reason.LOCAL_SIZE if is_copied else Reason.SIZE)
        beyond_time = segments_beyond_time(log, now_ms, behind=len(found.segments), segments_max=segments_max)
        if beyond_time:
            found = OldSegments(found.segments + beyond_time, Reason.LOCAL_TIME if is_copied else Reason.TIME)
    return found


def segments_below_log_start(log: Log, segments_max: int | None = None) -> list[Segment]:
    """Segments that are entirely below the log start. The last segment always stays."""

    def is_below(segment: Segment) -> bool:
        following = log.segments.higher(segment.base_offset)
        return following is not None and following.base_offset <= log.log_start_offset

    return _oldest_while(log, is_below, segments_max)


def _has_only_deleted_records(log: Log, now_ms: int) -> bool:
    """Whether the active segment is below the log start too, and idle for `segment.ms` or on a full disk.

    Kafka keeps its bytes until the next append.
    """
    active = log.segments.active
    is_deleted = active.base_offset < log.log_start_offset == log.tail.staged_end_offset
    return is_deleted and (log.location.disk.is_full or now_ms - active.modified_ms() > log.configuration.segment_ms)


def segments_beyond_time(log: Log, now_ms: int, *, behind: int = 0, segments_max: int | None = None) -> list[Segment]:
    """Segments whose latest record and last write are older than `retention.ms`, skipping the first `behind` segments.

    A missing scan keeps a segment (`segments_to_scan`). So does a record with a future timestamp, unless the log is tiered.
    """
    return _oldest_while(log, lambda segment: _is_expired(log, segment, now_ms) is True, segments_max, behind)


def segments_to_scan(log: Log, now_ms: int) -> list[Segment]:
    """Tiered segments that have expired unless their batch headers omit a later timestamp. `segment_times.scan` finds that out."""
    if log.is_time_index_complete or not log.configuration.is_copied_to_remote:
        return []
    found = _oldest_while(log, lambda segment: _is_expired(log, segment, now_ms) is not False, None)
    return [segment for segment in found if _is_expired(log, segment, now_ms) is None]


def _is_expired(log: Log, segment: Segment, now_ms: int) -> bool | None:
    """None if only a scan can decide. A segment that has been stored for the whole retention time needs none."""
    retention_ms = log.configuration.effective_local_retention_ms
    if retention_ms < 0:
        return False
    latest = segment.max_timestamp().timestamp
    if _age_ms(log, segment, latest if latest >= 0 else segment.modified_ms(), now_ms) <= retention_ms:
        return False
    is_stored_long_enough = now_ms - segment.modified_ms() > retention_ms
    # The remote store keeps a tiered backfill, so it can leave the local disk.
    if not is_stored_long_enough and not log.configuration.is_copied_to_remote:
        return False
    omitted = omitted_timestamp(log, segment)
    if omitted is None:
        return True if is_stored_long_enough else None
    return _age_ms(log, segment, omitted, now_ms) > retention_ms


def _age_ms(log: Log, segment: Segment, timestamp: int, now_ms: int) -> int:
    """The age of a segment whose latest record has `timestamp`.

    One future timestamp would keep all later segments of a tiered log on the local disk. Such a segment ages from its last write instead,
    which loses nothing, because the remote store keeps it by its timestamp.
    """
    if timestamp > now_ms and log.configuration.is_copied_to_remote:
        return now_ms - segment.modified_ms()
    return now_ms - timestamp


def segments_beyond_size(log: Log, segments_max: int | None = None) -> list[Segment]:
    """Segments without which the log still has at least `retention.bytes`."""
    retention_bytes = log.configuration.effective_local_retention_bytes
    if retention_bytes < 0:
        return []
    excess = log.size - retention_bytes
    if excess < 0:
        return []

    def is_excess(segment: Segment) -> bool:
        nonlocal excess
        if excess < segment.size:
            return False
        excess -= segment.size
        return True

    return _oldest_while(log, is_excess, segments_max)


def roll_if_always_written(log: Log, now_ms: int) -> None:
    """Roll an active segment that only its writes keep from expiring, once it is `segment.ms` old.

    A segment's age is otherwise measured by its timestamps, so a producer whose clock has stopped would keep it forever.

    Raises:
        StorageFailure: the roll failed.
        OSError: the disk could not be read.
    """
    configuration, active = log.configuration, log.segments.active
    if not configuration.is_deleted_by_retention or configuration.retention_ms < 0 or active.is_resting or not active.size:
        return
    if now_ms - int(active.end.created_ms) <= configuration.segment_ms:
        return
    latest = active.max_timestamp().timestamp
    if latest >= 0 and now_ms - active.modified_ms() <= configuration.retention_ms < now_ms - latest:
        log.roll()


def make_way(log: Log, now_ms: int) -> FlushWork | None:
    """Roll a new segment if all are deletable. Returns the work to run before `drop_old_segments`, if any; it moves no recovery point.

    Raises:
        StorageFailure: the roll failed.
        OSError: the disk could not be read.
    """
    count = len(old_segments(log, now_ms).segments)
    if count == len(log.segments):
        log.roll()
    if count == 0 or count < len(log.segments) - 1:
        return None
    # Only the active segment will be left.
    return directory_sync(log)


def directory_sync(log: Log) -> FlushWork:
    """The work that makes the file names of `log` durable. It must run between the removals of two segments.

    A power loss can otherwise undo the earlier removal and keep the later one. Consumers would skip the gap although the remote store has
    its records, and would receive aborted records whose markers were in it.
    """
    return FlushWork(0, log.location.filesystem, (), (), log.directory)


def advance_log_start(log: Log, now_ms: int) -> Reason:
    """Move the log start past all expired segments, so that a consumer is reset once while they are removed. Returns why they expired.

    Raises:
        OSError: the disk could not be read.
    """
    found = old_segments(log, now_ms)
    if found.segments and not log.configuration.is_copied_to_remote:
        log.delete_records_before((log.segments.higher(found.segments[-1].base_offset) or log.segments.active).base_offset)
    return found.reason


def drop_old_segments(log: Log, now_ms: int, segments_max: int) -> OldSegments:
    """Delete at most `segments_max` of the oldest segments, never the active one. Returns them with the reason.

    Their files are renamed immediately and removed after `file.delete.delay.ms`.

    Raises:
        StorageFailure: the removal failed.
        OSError: the disk could not be read.
    """
    if log.owner.is_being_cleaned:
        # The cleaner opens segments by name. Retention waits for its lease (`storage.log.owner`).
        return OldSegments([], Reason.LOG_START)
    found = old_segments(log, now_ms, segments_max)
    going = [segment for segment in found.segments if segment is not log.segments.active][:segments_max]
    if going:
        following = log.segments.higher(going[-1].base_offset)
        assert following is not None
        if log.configuration.is_copied_to_remote:
            log.producers.log_start_moved(following.base_offset)
        else:
            log.delete_records_before(following.base_offset)
        log.remove_segments(going)
    return OldSegments(going, found.reason)


def _from_the_oldest(log: Log) -> Iterator[Segment]:
    """Iterating over `log.segments` would copy their whole list, several times for each deleted segment."""
    segment: Segment | None = log.segments.first
    while segment is not None:
        yield segment
        segment = log.segments.higher(segment.base_offset)


def _oldest_while(log: Log, may_go: Callable[[Segment], bool], segments_max: int | None, behind: int = 0) -> list[Segment]:
    found: list[Segment] = []
    # The last segment is never copied. It still counts as deletable, so that `make_way` rolls it and it is copied next.
    kept_from = max(log.highest_remote_offset + 1, log.log_start_offset) if log.configuration.is_copied_to_remote else LONG_MAX
    for segment in islice(_from_the_oldest(log), behind, segments_max):
        is_last = segment is log.segments.active
        end_offset = log.segments.end_offset_of(segment, int(log.tail.staged_end_offset))
        if end_offset > log.high_watermark or (is_last and not segment.size) or not may_go(segment):
            break
        if end_offset > kept_from and not is_last:
            break
        found.append(segment)
    return found
