"""Decides how a backup's copy of each partition relates to a snapshot of the cluster. This module is pure.

Suppose the backup has `orders-0` up to offset 100 in leader epoch 3, and the node then loses power. The next snapshot ends at offset 95 in
epoch 3. The backup stores a truncation at 95, and continues there. Its earlier points keep the five records.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from odradek.backup.format import START, Position
from odradek.base.identifiers import NO_LEADER_EPOCH, Uuid
from odradek.metadata.standby_offsets import PartitionPoint
from odradek.standby.snapshot import PartitionKey, TopicSnapshot

Topics = Mapping[Uuid, TopicSnapshot]


class Alignment(NamedTuple):
    """The snapshot as it is stored, where the copy of each of its partitions continues, and the offsets at which copies are truncated."""

    topics: dict[Uuid, TopicSnapshot]
    positions: dict[PartitionKey, Position]
    truncations: dict[PartitionKey, int]


def partitions_of(topics: Topics) -> Iterator[tuple[PartitionKey, PartitionPoint]]:
    for topic_id, topic in topics.items():
        for index, point in enumerate(topic.partitions):
            yield (topic_id, index), point


def position_at(point: PartitionPoint) -> Position:
    return Position(point.end, NO_LEADER_EPOCH if point.is_empty else point.epoch)


def positions_at(topics: Topics) -> dict[PartitionKey, Position]:
    return {key: position_at(point) for key, point in partitions_of(topics)}


def align(
    before: Topics, positions: Mapping[PartitionKey, Position], divergences: Mapping[PartitionKey, Position], snapshot: Topics
) -> Alignment:
    """`before` is the previous snapshot. A divergence is the last epoch that a leader shares with the copy, and its end on that leader."""
    aligned = Alignment({}, {}, {})
    for topic_id, topic in snapshot.items():
        earlier = before.get(topic_id, topic._replace(partitions=[]))
        points = list(topic.partitions)
        for index, point in enumerate(points):
            key = (topic_id, index)
            position = positions.get(key, START)
            if index < len(earlier.partitions):
                kept = _kept(position, point, divergences.get(key), was_compacted=earlier.is_compacted, is_compacted=topic.is_compacted)
                start = earlier.partitions[index].start
                if kept != position and kept.end <= start:
                    kept = START
                if kept != position:
                    aligned.truncations[key] = kept.end
                if kept != START and start > point.start:
                    # A power loss has brought deleted records back. The backup may lack them, so they stay deleted.
                    point = points[index] = point._replace(start=start, stable=max(start, point.stable))
                position = kept
            aligned.positions[key] = position if position.end > point.start else Position(point.start, NO_LEADER_EPOCH)
        aligned.topics[topic_id] = topic._replace(partitions=points)
    return aligned


def _kept(position: Position, point: PartitionPoint, divergence: Position | None, *, was_compacted: bool, is_compacted: bool) -> Position:
    """How much of a copy the cluster's log still has."""
    if is_compacted and not was_compacted:
        # A base would otherwise reuse values, but fetch a range whose tombstones are gone.
        return START
    is_other_epoch = position.end == point.end and not point.is_empty and position.epoch not in (point.epoch, NO_LEADER_EPOCH)
    if divergence is None and (position.end > point.end or is_other_epoch):
        divergence = Position(point.end, point.epoch)
    if divergence is None:
        return position
    # The copy of a compacted log can lack records on account of those that the cluster has lost.
    is_exact = divergence.epoch == position.epoch != NO_LEADER_EPOCH and divergence.end <= min(position.end, point.end)
    return divergence if is_exact and not was_compacted else START


def compacted_ends(topics: Topics, positions: Mapping[PartitionKey, Position]) -> dict[str, list[int]]:
    """For the lease: the offsets below which the cluster may remove tombstones."""
    return {
        topic_id.hex(): [positions[topic_id, index].end for index in range(len(topic.partitions))]
        for topic_id, topic in topics.items()
        if topic.is_compacted
    }
