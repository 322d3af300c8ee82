"""Reconciles a tiered log with the remote log metadata, because a crash can leave the log's start or its leader epochs out of date.

Remote segments below the log start get deleted, so the log start advances only over offsets whose removal is on record. There are two
such records: a segment's deletion in `__remote_log_metadata`, and the start of the first entry in `leader-epoch-checkpoint`. The second
does not count if the checkpoint `is_partial`, since one that was rebuilt from local batches starts too late.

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
    """The epochs of the remote segments that lead up to the log's first known epoch without a gap, oldest first."""
    offset = _first_offset_with_epoch(epochs, local_log_start_offset)
    earliest = epochs.earliest
    epoch = None if earliest is None else earliest.epoch
    start_by_epoch: dict[int, int] = {}
    while offset > log_start_offset:
        epoch = _epoch_before(remote, offset, epoch)
        segment = None if epoch is None else remote.segment_at(epoch, offset - 1)
        if epoch is None or segment is None:
            break
        offset = start_by_epoch[epoch] = max(segment.leader_epochs[epoch], log_start_offset)
    return sorted(EpochStart(*entry) for entry in start_by_epoch.items())


def _epoch_before(remote: RemoteLog, offset: int, epoch: int | None) -> int | None:
    """The epoch of the record before `offset`, given the `epoch` at `offset` if that is known.

    After unclean elections the store has that offset in several epochs. A segment that spans both offsets settles the question. Otherwise
    an epoch that ends exactly there is preferred, and then the latest.
    """
    if epoch is not None and remote.segment_at(epoch, offset - 1) is not None:
        return epoch
    spanning = None if epoch is None else remote.segment_at(epoch, offset)
    if spanning is not None and spanning.start_offset < offset:
        return max((earlier for earlier, start in spanning.leader_epochs.items() if start < offset), default=None)
    candidates = [it for it in remote.leader_epochs() if (epoch is None or it < epoch) and remote.segment_at(it, offset - 1) is not None]
    return max(candidates, key=lambda it: (epoch is not None and remote.segment_at(it, offset) is None, it), default=None)


def find_log_start(remote: RemoteLog, epochs: LeaderEpochs, log_start_offset: int, local_log_start_offset: int) -> LogStart:
    """Where the log starts. That is past `log_start_offset` if a leader deleted records and crashed before its next checkpoint."""
    if lost_epochs(remote, epochs, log_start_offset, local_log_start_offset):
        return LogStart(log_start_offset, log_start_offset)
    offset = log_start_offset if epochs.is_partial else max(log_start_offset, _first_offset_with_epoch(epochs, local_log_start_offset))
    readable = first_offset_kept(remote, epochs, offset, local_log_start_offset)
    return LogStart(min(readable, remote.skip_deleted(offset)), readable)


def _first_offset_with_epoch(epochs: LeaderEpochs, local_log_start_offset: int) -> int:
    earliest = epochs.earliest
    return local_log_start_offset if earliest is None else min(earliest.start_offset, local_log_start_offset)
