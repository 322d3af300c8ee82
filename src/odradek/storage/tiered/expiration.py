"""Decides which remote segments of a partition to delete, and where its log starts afterwards (`RemoteLogManager.RLMExpirationTask`).

`retention.ms` and `retention.bytes` apply to the whole log, local and remote. They are enforced from the oldest segment on, and the first
segment of the log's lineage that stays keeps all later ones. The log start moves first, so that the next leader finishes the deletion.

Besides retention and the log start, only unfinished deletions and segments that hold nothing unique are deleted: duplicates, and unfinished
copies whose records are stored elsewhere. Unlike Apache Kafka, a segment is not deleted because the log lacks its leader epochs, since the
epochs may have been lost. A segment that an unclean election discarded stays until the log start passes it.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from dataclasses import dataclass, field
from enum import Enum

from odradek.base.identifiers import NodeId, Uuid
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.tiered.lineage import copied_offset, is_of_lineage, with_records
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import RemoteSegment, SegmentState

# A copy by another broker that is still unfinished after this time counts as abandoned.
ABANDONED_COPY_MS = 6 * 3_600_000


class Expiry(Enum):
    """Why a remote segment is deleted."""

    LOG_START = "it is below the log start offset"
    SIZE = "the log is larger than retention.bytes"
    TIME = "its records are older than retention.ms"
    NOT_FINISHED = "its copy was never finished"
    NOT_DELETED = "its deletion was not finished"
    COVERED = "another segment has all of its records"


@dataclass(frozen=True, slots=True, kw_only=True)
class LogState:
    """The leader's log state and retention limits. `only_local_bytes` are not in the remote store yet."""

    node_id: NodeId
    epochs: Sequence[EpochStart]
    log_start_offset: int
    local_log_start_offset: int
    log_end_offset: int
    only_local_bytes: int
    retention_ms: int
    retention_bytes: int
    trusts_timestamps: bool = True


@dataclass(slots=True)
class Expiration:
    """The segments to delete, each with its reason, and the new log start offset, which is None if unchanged."""

    log_start_offset: int | None = None
    segments: list[tuple[RemoteSegment, Expiry]] = field(default_factory=list)


def expire(remote: RemoteLog, log: LogState, now_ms: int, being_copied: Container[Uuid] = ()) -> Expiration:
    """Decide which segments to delete. `being_copied` are the segments that this node is still copying."""
    epochs = with_records(log.epochs)
    found = Expiration()
    readable: list[RemoteSegment] = []
    for segment in remote.segments():
        if segment.segment_id in being_copied:
            continue
        reason = _leftover(remote, segment, log, epochs, now_ms)
        if reason is not None:
            found.segments.append((segment, reason))
        elif segment.state is SegmentState.COPY_FINISHED and is_of_lineage(segment, epochs, log.log_end_offset):
            readable.append(segment)
    # A copy that follows an uncopied local segment is already counted in `only_local_bytes`.
    copied = max(copied_offset(remote, epochs, log.local_log_start_offset, log.log_end_offset), log.local_log_start_offset - 1)
    _hold_limits(found, [segment for segment in readable if segment.start_offset <= copied], log, now_ms)
    return found


def _leftover(remote: RemoteLog, segment: RemoteSegment, log: LogState, epochs: Sequence[EpochStart], now_ms: int) -> Expiry | None:
    """The reason to delete a segment regardless of the retention limits, if there is one."""
    if segment.state is SegmentState.DELETE_STARTED:
        return Expiry.NOT_DELETED
    if segment.state is SegmentState.COPY_STARTED:
        return Expiry.NOT_FINISHED if _is_superseded(remote, segment, log, epochs, now_ms) else None
    if not epochs:
        return None
    if segment.end_offset < log.log_start_offset and all(epoch <= epochs[0].epoch for epoch in segment.leader_epochs):
        return Expiry.LOG_START
    return Expiry.COVERED if _is_covered(remote, segment, epochs, log.log_end_offset) else None


def _is_superseded(remote: RemoteLog, segment: RemoteSegment, log: LogState, epochs: Sequence[EpochStart], now_ms: int) -> bool:
    """Whether an unfinished copy has been given up, and the log needs none of its records.

    The copy may be complete and the only one left, because the record of its completion can be lost after local retention relied on it.
    After a timeout that record can also still arrive, so the local segment counts as another copy only once that is too long ago.
    """
    if now_ms - segment.event_timestamp_ms > ABANDONED_COPY_MS:
        last_offset = min(segment.end_offset, log.local_log_start_offset - 1)
    elif segment.broker_id == log.node_id:
        last_offset = segment.end_offset
    else:
        return False
    first_offset = max(segment.start_offset, log.log_start_offset)
    return last_offset < first_offset or copied_offset(remote, epochs, first_offset, last_offset + 1) >= last_offset


def _is_covered(remote: RemoteLog, segment: RemoteSegment, epochs: Sequence[EpochStart], log_end_offset: int) -> bool:
    """Whether other segments of the log's lineage hold every record of `segment`."""
    starts = {epoch: start for epoch, start in segment.leader_epochs.items() if segment.end_offset_of(epoch) >= start}
    for epoch, start in starts.items():
        other = remote.segment_at(epoch, start)
        if other is None or other is segment or other.end_offset_of(epoch) < segment.end_offset_of(epoch):
            return False
        if not is_of_lineage(other, epochs, log_end_offset):
            return False
    return bool(starts)


def _hold_limits(found: Expiration, readable: Sequence[RemoteSegment], log: LogState, now_ms: int) -> None:
    excess = log.only_local_bytes + sum(segment.size for segment in readable) - log.retention_bytes if log.retention_bytes >= 0 else 0
    for segment in readable:
        latest_ms = max(segment.max_timestamp_ms, segment.written_ms)
        if not (log.trusts_timestamps or segment.is_checked):
            # Its headers may omit later records, but all of them were written before the copy.
            latest_ms = max(latest_ms, segment.event_timestamp_ms)
        if log.retention_ms >= 0 and latest_ms < now_ms - log.retention_ms:
            reason = Expiry.TIME
        elif excess > 0 and segment.size <= excess:
            reason = Expiry.SIZE
        else:
            return
        excess -= segment.size
        found.segments.append((segment, reason))
        found.log_start_offset = max(found.log_start_offset or 0, segment.end_offset + 1)
