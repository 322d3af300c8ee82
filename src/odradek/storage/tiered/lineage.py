"""Uses leader epochs to determine which remote segments belong to the leader's log (KIP-405, `RemoteLogManager`).

A broker that was an isolated leader may have copied records that the cluster has since lost. Their offsets are in the log's range, but
their epochs are missing from the log or start elsewhere. Such segments are not of this lineage, and neither readers nor retention may treat
them as part of the log.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from itertools import pairwise

from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import RemoteSegment, SegmentState

NOTHING_COPIED = -1


def with_records(epochs: Sequence[EpochStart]) -> list[EpochStart]:
    """`epochs` without the empty ones, whose successor starts at the same offset."""
    followed = [entry for entry, following in pairwise(epochs) if entry.start_offset < following.start_offset]
    return [*followed, *epochs[-1:]]


def is_of_lineage(segment: RemoteSegment, epochs: Sequence[EpochStart], log_end_offset: int) -> bool:
    """Whether the log holds the records of `segment`, or held them before its start moved.

    `epochs` are the log's non-empty epochs. The first may start later than in the segment, because the log start has moved into it. The
    others must start at the same offsets as in the segment, and the last must not end within the segment.
    """
    own = with_records([EpochStart(epoch, start) for epoch, start in sorted(segment.leader_epochs.items())])
    known = [entry for entry in own if epochs and entry.epoch >= epochs[0].epoch]
    if not known or segment.end_offset >= log_end_offset:
        return False
    position = bisect_left(epochs, known[0].epoch, key=_epoch_of)
    theirs = list(epochs[position : position + len(known)])
    if [entry.epoch for entry in theirs] != [entry.epoch for entry in known]:
        return False
    if position > 0 and known[0].start_offset < theirs[0].start_offset:
        return False
    if any(mine.start_offset != other.start_offset for mine, other in zip(known[1:], theirs[1:], strict=True)):
        return False
    following = epochs[position + len(known)] if position + len(known) < len(epochs) else None
    return following is None or segment.end_offset < following.start_offset


def copied_offset(remote: RemoteLog, epochs: Sequence[EpochStart], local_start_offset: int, log_end_offset: int) -> int:
    """The last offset up to which the store has everything that is on the local disk; -1 if it has nothing of the log.

    Kafka uses the highest offset ever copied in each epoch. That is not safe for deleting local segments: if remote storage was disabled
    and enabled again, the store has deleted its segments.
    """
    offset = local_start_offset
    if epochs and offset < epochs[0].start_offset:
        # A replica that fetched a compacted log has no epoch for the offsets before its first record.
        first = remote.segment_at(epochs[0].epoch, epochs[0].start_offset)
        if first is not None and first.start_offset <= offset:
            offset = epochs[0].start_offset
    while offset < log_end_offset:
        position = bisect_right(epochs, offset, key=_start_of) - 1
        segment = remote.segment_at(epochs[position].epoch, offset) if position >= 0 else None
        if segment is None:
            break
        # Records copied beyond the epoch's end in this log belong to another lineage.
        epoch_end = epochs[position + 1].start_offset if position + 1 < len(epochs) else log_end_offset
        offset = min(segment.end_offset_of(epochs[position].epoch) + 1, epoch_end)
    if offset > local_start_offset or any(segment.end_offset == offset - 1 for segment in remote.segments() if _is_readable(segment)):
        return offset - 1
    return NOTHING_COPIED


def epochs_between(epochs: Sequence[EpochStart], start_offset: int, end_offset: int) -> Mapping[int, int]:
    """The epochs of the records in [`start_offset`, `end_offset`), each with its first offset in that range."""
    first = max(0, bisect_right(epochs, start_offset, key=_start_of) - 1)
    return {entry.epoch: max(entry.start_offset, start_offset) for entry in epochs[first:] if entry.start_offset < end_offset}


def _is_readable(segment: RemoteSegment) -> bool:
    return segment.state is SegmentState.COPY_FINISHED


def _epoch_of(entry: EpochStart) -> int:
    return entry.epoch


def _start_of(entry: EpochStart) -> int:
    return entry.start_offset
