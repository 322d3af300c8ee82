"""Finds the end of the committed metadata without writing to the metadata log, as Raft's ReadIndex does (dissertation, section 6.4).

A snapshot is valid only if its brokers were still the leaders, so it needs all metadata that was committed before it. Suppose that, after
the readings, node 1 reports that it leads epoch 7 with high watermark 500, and node 2 that it is in epoch 7. They are a majority of three
voters, so no later epoch has had a leader. Therefore nothing from offset 500 on was committed before the readings.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, NamedTuple

from odradek.base.identifiers import Uuid
from odradek.raft.voters import VoterKey


class QuorumView(NamedTuple):
    """One node's Raft state. Only a leader that has committed a record of its epoch has `high_watermark` and `voters`."""

    key: VoterKey
    epoch: int
    high_watermark: int | None = None
    voters: tuple[VoterKey, ...] = ()

    def to_json(self) -> list[object]:
        return [_key_to_json(self.key), self.epoch, self.high_watermark, [_key_to_json(voter) for voter in self.voters]]

    @classmethod
    def from_json(cls, row: list[Any]) -> QuorumView:
        key, epoch, high_watermark, voters = row
        return cls(_key_from_json(key), epoch, high_watermark, tuple(_key_from_json(voter) for voter in voters))


def committed_end(views: Collection[QuorumView]) -> int | None:
    """An offset after all metadata that was committed before the first view was taken, or None if the views do not prove one."""
    for leader in views:
        if leader.high_watermark is None:
            continue
        in_epoch = [view.key for view in views if view.epoch == leader.epoch]
        confirming_count = sum(any(voter.matches(key) for key in in_epoch) for voter in leader.voters)
        if 2 * confirming_count > len(leader.voters):
            return leader.high_watermark
    return None


def _key_to_json(key: VoterKey) -> list[object]:
    return [key.node_id, key.directory_id.hex()]


def _key_from_json(row: list[Any]) -> VoterKey:
    node_id, directory_id = row
    return VoterKey(node_id, Uuid(bytes.fromhex(directory_id)))
