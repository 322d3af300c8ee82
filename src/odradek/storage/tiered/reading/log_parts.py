"""Which remote segments are a log's own, and how much of each.

After an election two leaders may have copied different records with the same offsets. A log knows by its leader epochs which are its own
(KIP-101), and a segment says where its epochs begin: the two agree up to some offset, and from there on the segment is another history's.
Kafka looks for the segment in this way, too, but then reads on to its end.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise, zip_longest
from typing import NamedTuple

from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.log.leader_epochs import LeaderEpochs
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import RemoteSegment


class RemotePart(NamedTuple):
    """A remote segment, which is the log's from the offset that was asked for up to before `upper_bound`."""

    segment: RemoteSegment
    upper_bound: int


def part_at(remote_log: RemoteLog, epochs: LeaderEpochs, offset: int) -> RemotePart | None:
    """The part of a log that holds `offset`; None if the store has it not, or nobody knows in which epoch it was written."""
    epoch = epochs.epoch_for_offset(offset)
    segment = remote_log.segment_at(epoch, offset)
    return None if segment is None else RemotePart(segment, _agreed_end(segment, epochs.entries, epoch))


def parts_between(remote_log: RemoteLog, epochs: LeaderEpochs, offset: int, upper_bound: int) -> Iterator[RemotePart]:
    """The parts of a log with offsets from `offset` to before `upper_bound`, in order.

    What the store lacks is passed over: its oldest segments may have expired before this replica hears of it.
    """
    while offset < upper_bound:
        part = part_at(remote_log, epochs, offset)
        if part is None:
            later = (segment.start_offset for segment in remote_log.segments() if segment.start_offset > offset)
            offset = min(later, default=upper_bound)
            continue
        yield part
        assert part.upper_bound > offset
        offset = part.upper_bound


def unbroken_parts(remote_log: RemoteLog, epochs: LeaderEpochs, offset: int, upper_bound: int) -> tuple[list[RemotePart], int]:
    """The parts from `offset` on, and the offset at which they end. That is below `upper_bound` if a segment is missing there.

    Only offsets whose deletion is on record are skipped.
    """
    parts = []
    while offset < upper_bound:
        part = part_at(remote_log, epochs, offset)
        if part is not None:
            parts.append(part)
            offset = part.upper_bound
        elif (following := remote_log.skip_deleted(offset)) > offset:
            # A deleted duplicate can reach into a segment that is still there.
            offset = min([following, *(it.start_offset for it in remote_log.segments() if it.start_offset > offset)])
        else:
            break
    return parts, offset


def first_offset_kept(remote_log: RemoteLog, epochs: LeaderEpochs, log_start_offset: int, local_log_start_offset: int) -> int:
    """The first offset from `log_start_offset` on that can be read, from the store or from the local disk."""
    first = next(parts_between(remote_log, epochs, log_start_offset, local_log_start_offset), None)
    return local_log_start_offset if first is None else max(log_start_offset, first.segment.start_offset)


def _agreed_end(segment: RemoteSegment, entries: Sequence[EpochStart], epoch: int) -> int:
    """The first offset behind `epoch`'s beginning at which the segment has not what the log has."""
    end = segment.end_offset + 1
    if entries and entries[-1].epoch <= epoch and max(segment.leader_epochs, default=epoch) <= epoch:
        # Nothing came later in either of them, as nearly always: this is asked for every fetch.
        return end
    own = [entry for entry in entries if entry.epoch > epoch]
    its = [entry for entry in _epochs_with_records(segment.leader_epochs) if entry.epoch > epoch]
    for mine, other in zip_longest(own, its):
        if mine != other:
            return min([end, *(entry.start_offset for entry in (mine, other) if entry is not None)])
    return end


def _epochs_with_records(leader_epochs: Mapping[int, int]) -> list[EpochStart]:
    """Without the epochs of leaders that wrote nothing; a log does not remember them either."""
    entries = [EpochStart(epoch, start_offset) for epoch, start_offset in leader_epochs.items()]
    return [entry for entry, following in pairwise(entries) if entry.start_offset < following.start_offset] + entries[-1:]
