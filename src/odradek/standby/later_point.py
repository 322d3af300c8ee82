"""A second point for a standby whose consistent point is held back by a few partitions.

Suppose `scratch-0` goes offline at 10:00, and the primary is lost at 11:00. The consistent point is that of 10:00, although the standby
has copied all other partitions until 11:00. The *later point* has those as they were at one instant just before 11:00. It has `scratch-0`
as far as the standby had copied it, and names it as *incomplete*. Readers never see it, and only `promote --later-point` uses it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Final, final

from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_offsets import (
    EMPTY_POINT,
    LATER_POINT_BROKER,
    LaterPoint,
    PartitionPoint,
    later_point,
    later_point_removal_records,
    point_of,
    point_records,
    recorded_point,
    stored_point,
)
from odradek.standby.candidates import CANDIDATES_MAX, Candidate
from odradek.standby.progress import Progress, ReplicaProgress
from odradek.standby.snapshot import PartitionKey, Snapshot

# The names are one string in a metadata record.
INCOMPLETE_NAMED_MAX: Final = 100


@final
class LaterCandidates:
    """The snapshots that were taken while the consistent point was overdue, oldest first."""

    def __init__(self) -> None:
        self._waiting: list[Candidate] = []

    def add(self, image: MetadataImage, candidate: Candidate, progress: Progress) -> None:
        """`progress` was reported before the snapshot was requested, so its records of the offline partitions precede the snapshot."""
        recorded, snapshot = recorded_point(image), candidate.snapshot
        copied = {key: _copied_part(progress.leaders.get(key), recorded.get(key, EMPTY_POINT)) for key in snapshot.offline}
        del self._waiting[CANDIDATES_MAX - 1 :]
        self._waiting.append(candidate._replace(snapshot=_with_points(snapshot, copied)))

    def clear(self) -> None:
        self._waiting.clear()

    def on_progress(self, image: MetadataImage, progress: Progress) -> list[MetadataRecord]:
        """Store the newest snapshot that the standby has, apart from the partitions that cannot be copied."""
        self._waiting = [candidate for candidate in self._waiting if progress.tokens.items() <= candidate.tokens.items()]
        if later_point(image) is not None and lost_partitions(image, progress):
            # The primary may compact these records before they are fetched again.
            return list(later_point_removal_records(image))
        recorded = recorded_point(image) if self._waiting else {}
        for position in reversed(range(len(self._waiting))):
            candidate = self._waiting[position]
            missing = list(candidate.all_missing(progress, recorded))
            # If the primary is lost, every partition has an error. A newer snapshot shows that it was not.
            is_newest = position == len(self._waiting) - 1
            if missing and (is_newest or not all(_is_stuck(progress.leaders.get(key)) for key in missing)):
                continue
            incomplete = {*missing, *candidate.snapshot.offline}
            if incomplete:
                del self._waiting[: position + 1]
                copied = {key: _part_before(candidate.snapshot, key, progress, recorded) for key in missing}
                return _storing_records(image, _with_points(candidate.snapshot, copied), candidate.requested_ms, incomplete)
        return []


def lost_partitions(image: MetadataImage, progress: Progress) -> list[PartitionKey]:
    """The partitions whose leaders have lost or replaced records of the later point."""
    lost = []
    for key, leader in progress.leaders.items():
        point = point_of(image, *key, LATER_POINT_BROKER) or EMPTY_POINT
        is_beyond_consistent_point = point.end > (point_of(image, *key) or EMPTY_POINT).end
        if is_beyond_consistent_point and not point.is_empty and (leader.lacks(point) or not leader.has_history_of(point)):
            lost.append(key)
    return lost


def _is_stuck(leader: ReplicaProgress | None) -> bool:
    return leader is None or bool(leader.error)


def _copied_part(leader: ReplicaProgress | None, recorded: PartitionPoint) -> PartitionPoint:
    """The records that the standby's ISR has, which are at least those of the consistent point."""
    if leader is None or leader.replicated_offset <= recorded.end:
        return recorded
    epochs = [epoch for epoch, start_offset in leader.epochs if start_offset < leader.replicated_offset]
    return recorded._replace(end=leader.replicated_offset, epoch=epochs[-1]) if epochs else recorded


def _part_before(
    snapshot: Snapshot, key: PartitionKey, progress: Progress, recorded: Mapping[PartitionKey, PartitionPoint]
) -> PartitionPoint:
    """What the standby has of a partition that it lacks in `snapshot`. It never includes records that are newer than the snapshot."""
    in_point = recorded.get(key, EMPTY_POINT)
    copied = _copied_part(progress.leaders.get(key), in_point)
    return copied if copied.end < (snapshot.point_of(key) or EMPTY_POINT).end else in_point


def _with_points(snapshot: Snapshot, points: Mapping[PartitionKey, PartitionPoint]) -> Snapshot:
    topics = {
        topic_id: topic._replace(partitions=[points.get((topic_id, index), point) for index, point in enumerate(topic.partitions)])
        for topic_id, topic in snapshot.topics.items()
    }
    return replace(snapshot, topics=topics)


def _storing_records(image: MetadataImage, snapshot: Snapshot, point_ms: int, incomplete: Collection[PartitionKey]) -> list[MetadataRecord]:
    # A topic that the primary has since deleted stays as it is in the consistent point.
    offsets = {**stored_point(image), **snapshot.offsets}
    names = sorted(f"{snapshot.topics[topic_id].name}-{index}" for topic_id, index in incomplete)
    described = LaterPoint(point_ms, tuple(names[:INCOMPLETE_NAMED_MAX]), len(names))
    return [*point_records(image, offsets, LATER_POINT_BROKER), described.record()]
