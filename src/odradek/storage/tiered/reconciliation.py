"""Reconciles a tiered log with the remote log metadata, because a crash can leave the log's start or its leader epochs out of date.

Remote segments below the log start get deleted, so the log start advances only over offsets whose removal is on record. There are two
such records: a segment's deletion in `__remote_log_metadata`, and the start of the first entry in `leader-epoch-checkpoint`. The second
counts only after `lost_epochs` has been applied, since a checkpoint that was rebuilt from local batches starts too late.

Offsets that are merely not found never move the log start. Apache Kafka's `RemoteLogManager.findLogStartOffset` does move it.
"""

from __future__ import annotations

from typing import NamedTuple

from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.log.leader_epochs import LeaderEpochs
from odradek.storage.tiered.reading.log_parts import first_offset_kept
from odradek.storage.tiered.remote_log import RemoteLog


class LogStart(NamedTuple):
    """Where a log starts according to the records, and its first readable offset. Any offsets between the two are missing."""

    recorded: int
    readable: int


def lost_epochs(remote: RemoteLog, epochs: LeaderEpochs, log_start_offset: int, local_log_start_offset: int) -> list[EpochStart]:
    """The epochs of the remote segments that lead up to the log's first known epoch without a gap, oldest first.

    If an unclean election left two segments for an offset, the later epoch wins, as it did in the log.
    """
    offset = _first_offset_with_epoch(epochs, local_log_start_offset)
    if offset <= log_start_offset:
        return []
    earliest = epochs.earliest
    found: list[EpochStart] = []
    for epoch in reversed(remote.leader_epochs()):
        if earliest is not None and epoch > earliest.epoch:
            continue
        end_offset = offset
        while offset > log_start_offset and (segment := remote.segment_at(epoch, offset - 1)) is not None:
            offset = max(segment.leader_epochs[epoch], log_start_offset)
        if offset < end_offset:
            found.append(EpochStart(epoch, offset))
    return found[::-1]


def find_log_start(remote: RemoteLog, epochs: LeaderEpochs, log_start_offset: int, local_log_start_offset: int) -> LogStart:
    """Where the log starts. That is past `log_start_offset` if a leader deleted records and crashed before its next checkpoint."""
    if lost_epochs(remote, epochs, log_start_offset, local_log_start_offset):
        return LogStart(log_start_offset, log_start_offset)
    offset = max(log_start_offset, _first_offset_with_epoch(epochs, local_log_start_offset))
    readable = first_offset_kept(remote, epochs, offset, local_log_start_offset)
    return LogStart(min(readable, remote.skip_deleted(offset)), readable)


def _first_offset_with_epoch(epochs: LeaderEpochs, local_log_start_offset: int) -> int:
    earliest = epochs.earliest
    return local_log_start_offset if earliest is None else min(earliest.start_offset, local_log_start_offset)
