"""Decides from a leader's responses whether a position belongs to its log, and where the two histories diverge if it does not.

When the evidence leaves a range, the result is the start of that range: a reader may then repeat records, but never skips any.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple, final

from odradek.base.identifiers import TopicPartition
from odradek.base.restored_history import EPOCH_JUMP_MIN
from odradek.client.errors import ClientError
from odradek.client.history.core.position import Landmark, LogPosition


@final
class LogDiverged(ClientError):
    """The log no longer has the records that were read from `resume.offset` until `offset`, or has other records at those offsets.

    `resume` is valid in the current log. Unless `is_exact`, some records after it may be unchanged. `is_replaced` means another topic id.
    """

    def __init__(self, partition: TopicPartition, offset: int, resume: LogPosition, is_exact: bool, is_replaced: bool) -> None:
        if is_replaced:
            text = f"{partition} was read up to offset {offset}, but the topic was replaced by another one of the same name"
        else:
            text = (
                f"{partition} was rewound by a restore or an unclean election: {'the' if is_exact else 'some or all of the'} records "
                f"that were read at offsets {resume.offset} to {offset - 1} are no longer in the log"
            )
        super().__init__(text)
        self.partition = partition
        self.offset = offset
        self.resume = resume
        self.is_exact = is_exact
        self.is_replaced = is_replaced


class Evidence(NamedTuple):
    """What a leader has reported about its log."""

    offsets: range
    leader_epoch: int
    # The results of `Landmark.matches`, from the newest landmark back to the first one that matches.
    matches: Mapping[Landmark, bool | None]
    # For each of `epochs_to_look_up`, the first offset of a later epoch. An epoch that the leader has not reached is missing.
    epoch_ends: Mapping[int, int]


def epochs_to_look_up(matches: Mapping[Landmark, bool | None]) -> list[int]:
    """The epochs whose end offsets `compare` needs."""
    if not matches or (newest := max(matches).leader_epoch) < 0:
        return []
    return sorted({newest, _across_restore(newest), *(one.leader_epoch for one, is_same in matches.items() if is_same)})


def compare(partition: TopicPartition, position: LogPosition, evidence: Evidence) -> LogPosition | LogDiverged:
    """Return the position if it is valid, without any landmark that is not."""
    if (lost := _first_lost_offset(position, evidence)) is None:
        return position
    common, is_exact = _common_until(position, evidence, lost)
    valid = position._replace(landmarks=tuple(one for one in position.landmarks if one.end <= common))
    if common >= position.offset:
        return valid
    return LogDiverged(partition, position.offset, valid._replace(offset=common), is_exact or common == lost, is_replaced=False)


def _across_restore(epoch: int) -> int:
    """An epoch that a partition has reached only if the restore command has raised its epoch since `epoch`."""
    return min(epoch + EPOCH_JUMP_MIN // 2, (1 << 31) - 1)


def _first_lost_offset(position: LogPosition, evidence: Evidence) -> int | None:
    """The lowest offset that is proven not to be in the log as it was read."""
    lost = [one.start for one, is_same in evidence.matches.items() if is_same is False]
    if max(position.offset, position.known_until) > evidence.offsets.stop:
        lost.append(evidence.offsets.stop)
    if position.landmarks and not evidence.matches[newest := position.landmarks[-1]]:
        if 0 <= evidence.leader_epoch < newest.leader_epoch:
            lost.append(newest.start)
        if (end := evidence.epoch_ends.get(newest.leader_epoch, newest.end)) < newest.end:
            lost.append(end)
    return min(lost, default=None)


def _common_until(position: LogPosition, evidence: Evidence, lost: int) -> tuple[int, bool]:
    """The offset before which the histories are known to agree, and whether they differ from there on."""
    if position.landmarks and evidence.epoch_ends.get(_across_restore(position.landmarks[-1].leader_epoch)) == lost:
        return lost, True
    shared = next((one for one, is_same in evidence.matches.items() if is_same and one.end <= lost), None)
    if shared is None:
        return min(evidence.offsets.start, lost), False
    # One leader wrote all of an epoch, so the histories agree for as long as both are in the epoch of a batch that they share.
    read_until = max(one.end for one in position.landmarks if one.leader_epoch == shared.leader_epoch)
    end = evidence.epoch_ends.get(shared.leader_epoch)
    if end is None or min(end, read_until) > lost:
        return shared.end, False
    return min(end, read_until), end < read_until
