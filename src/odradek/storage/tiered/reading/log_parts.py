"""Determines which remote segments belong to a log, and up to which offset.

After an election, two leaders may have copied different records with the same offsets. A log identifies its own by leader epochs (KIP-101),
and a segment records where its epochs start. The two agree up to some offset, after which the segment belongs to another history. Kafka
finds the segment in the same way, but then reads it to its end.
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
    """A remote segment that belongs to the log from the requested offset up to the exclusive `upper_bound`."""

    segment: RemoteSegment
    upper_bound: int


def part_at(remote_log: RemoteLog, epochs: LeaderEpochs, offset: int) -> RemotePart | None:
    """The part of a log that holds `offset`. None if the store lacks it, or its epoch is unknown."""
    epoch = epochs.epoch_for_offset(offset)
    segment = remote_log.segment_at(epoch, offset)
    return None if segment is None else RemotePart(segment, _agreed_end(segment, epochs.entries, epoch))


def parts_between(remote_log: RemoteLog, epochs: LeaderEpochs, offset: int, upper_bound: int) -> Iterator[RemotePart]:
    """The parts of a log with offsets in [`offset`, `upper_bound`), in order.

    Ranges that the store lacks are skipped, because its oldest segments may expire before this replica learns of it.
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
    """The first offset after the start of `epoch` at which the segment diverges from the log."""
    end = segment.end_offset + 1
    if entries and entries[-1].epoch <= epoch and max(segment.leader_epochs, default=epoch) <= epoch:
        # The common case, checked on every fetch: neither has a later epoch.
        return end
    own = [entry for entry in entries if entry.epoch > epoch]
    its = [entry for entry in _epochs_with_records(segment.leader_epochs) if entry.epoch > epoch]
    for mine, other in zip_longest(own, its):
        if mine != other:
            return min([end, *(entry.start_offset for entry in (mine, other) if entry is not None)])
    return end


def _epochs_with_records(leader_epochs: Mapping[int, int]) -> list[EpochStart]:
    """Drop the epochs of leaders that wrote nothing, as the log does."""
    entries = [EpochStart(epoch, start_offset) for epoch, start_offset in leader_epochs.items()]
    return [entry for entry, following in pairwise(entries) if entry.start_offset < following.start_offset] + entries[-1:]
