"""Frees disk space on a full standby, by removing from its point what the primary has deleted.

A standby keeps the records of its point until it has the next one. After a long outage, the records of both may not fit on its disk.
Suppose the point has the offsets 0 to 100 of `clicks-0`, and the primary now has 150 to 250. Trimming makes that partition of the point
empty at offset 150, so retention deletes the old segments, and copying continues. The other partitions keep their records, and the status
names `clicks` until the next point.

A compacted topic is never trimmed: the primary may have removed a record of the point because a later one has replaced it.
"""

from __future__ import annotations

from odradek.base.identifiers import NO_LEADER_EPOCH, Uuid
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_offsets import EMPTY_POINT, LATER_POINT_BROKER, POINT_BROKER, PartitionPoint, point_records, stored_point
from odradek.standby.snapshot import Snapshot, copied_topics


def trimming_records(image: MetadataImage, snapshot: Snapshot) -> list[MetadataRecord]:
    """The records that give the consistent point and the later point the log start offsets of `snapshot`."""
    records: list[MetadataRecord] = []
    for broker in (POINT_BROKER, LATER_POINT_BROKER):
        offsets = stored_point(image, broker)
        trimmed = _trimmed_offsets(image, offsets, snapshot)
        if offsets and trimmed:
            records += point_records(image, offsets | trimmed, broker)
    return records


def trimmed_topics(image: MetadataImage, snapshot: Snapshot) -> list[str]:
    """The names of the topics that `trimming_records` changes in the consistent point."""
    return [snapshot.topics[topic_id].name for topic_id in _trimmed_offsets(image, stored_point(image), snapshot)]


def _trimmed_offsets(
    image: MetadataImage, offsets: dict[Uuid, list[PartitionPoint]], snapshot: Snapshot
) -> dict[Uuid, list[PartitionPoint]]:
    """The topics whose offsets change. A partition that is newer than the point counts as empty in it."""
    changed = {}
    for topic in copied_topics(image):
        current = snapshot.topics.get(topic.id)
        if current is None or current.is_compacted:
            continue
        points = offsets.get(topic.id, [])
        points = points + [EMPTY_POINT] * (len(topic.partitions) - len(points))
        trimmed = [_starting_at(point, now.start) for point, now in zip(points, current.partitions, strict=False)]
        if trimmed != points:
            changed[topic.id] = trimmed
    return changed


def _starting_at(point: PartitionPoint, start_offset: int) -> PartitionPoint:
    if start_offset <= point.start:
        return point
    if start_offset > point.end:
        return PartitionPoint(start_offset, start_offset, start_offset, NO_LEADER_EPOCH)
    return point._replace(start=start_offset, stable=max(point.stable, start_offset))
