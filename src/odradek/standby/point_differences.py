"""Finds the partitions that differ from a standby's consistent point, so that the controller's decisions skip the quiet ones.

Suppose the point has 4,000 partitions, and only `orders-3` has new records. Every other partition has the point's offsets in the newest
snapshot, and its log ends at the point. So only `orders-3` can have lag, hold a snapshot back, or need a new metadata record.

Each result depends only on the arguments. The previous arguments are remembered only to save work.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import compress
from operator import is_not
from typing import final

from odradek.base.identifiers import Uuid
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_offsets import (
    PartitionPoint,
    PointOffsets,
    changed_in_texts,
    changed_points,
    partial_point_records,
    point_of,
    point_records,
    point_texts,
    stored_point,
)
from odradek.metadata.standby_state import standby_state
from odradek.metadata.topics import TopicsImage
from odradek.standby.followed_metadata import epoch_records
from odradek.standby.progress import COPYING, Progress, ReplicaProgress
from odradek.standby.snapshot import PartitionKey, Snapshot, copied_partitions


@final
class PointDifferences:
    """The decoded point of the image that a method was last called with."""

    def __init__(self) -> None:
        self._topics: TopicsImage | None = None
        self._texts: Mapping[str, str] = {}
        self._offsets: dict[Uuid, list[PartitionPoint]] = {}
        self._points: dict[PartitionKey, PartitionPoint] = {}
        self._copied: Mapping[PartitionKey, object] = {}
        # Whether the image has neither offsets of deleted topics, nor a leader epoch that is below the point's.
        self._is_clean = False
        self._leaders: Mapping[PartitionKey, ReplicaProgress] = {}
        # Includes every partition whose report in `_leaders` does not end at the point.
        self._unsettled: set[PartitionKey] = set()

    def recorded(self, image: MetadataImage) -> Mapping[PartitionKey, PartitionPoint]:
        """The same as `recorded_point`. The result is valid until a call with another image."""
        self._decode(image)
        return self._points if standby_state(image).has_point else {}

    def stored(self, image: MetadataImage) -> PointOffsets:
        """The same as `stored_point`. The result is valid until a call with another image."""
        self._decode(image)
        return self._offsets

    def in_snapshot(self, image: MetadataImage, snapshot: Snapshot) -> list[PartitionKey]:
        """Includes each partition of the snapshot whose offsets are not those of the consistent point."""
        self._decode(image)
        changed = changed_points(self._offsets, snapshot.offsets) if standby_state(image).has_point else None
        if changed is None:
            return [(topic_id, index) for topic_id, topic in snapshot.topics.items() for index in range(len(topic.partitions))]
        return changed

    def in_progress(self, image: MetadataImage, progress: Progress) -> set[PartitionKey]:
        """The copied partitions, except those whose leaders are copying and have exactly the records of the consistent point."""
        self._decode(image)
        if not standby_state(image).has_point:
            return set(self._copied)
        self._unsettled.update(self._changed_reports(progress.leaders))
        self._leaders = progress.leaders
        self._unsettled = {key for key in self._unsettled if key in self._copied and not self._is_settled(key)}
        return set(self._unsettled)

    def is_copied(self, image: MetadataImage, progress: Progress, snapshot: Snapshot) -> bool:
        """Whether the standby's ISRs have every partition as it was in the snapshot."""
        recorded = self.recorded(image)
        for key in [*self.in_snapshot(image, snapshot), *self.in_progress(image, progress)]:
            point, leader = snapshot.point_of(key), progress.leaders.get(key)
            if point is not None and (leader is None or not leader.covers(point, recorded.get(key))):
                return False
        return True

    def lag(self, image: MetadataImage, progress: Progress, latest: Snapshot | None) -> int:
        """The records after the consistent point. The copies continue without snapshots, so they can know of more than `latest`."""
        keys = self.in_progress(image, progress)
        if latest is not None:
            keys.update(key for key in self.in_snapshot(image, latest) if key in self._copied)
        lag = 0
        for key in keys:
            point, leader = self._points.get(key), progress.leaders.get(key)
            newest = None if latest is None else latest.point_of(key)
            known_end = max(0 if leader is None else leader.end_offset, 0 if newest is None else newest.end)
            lag += max(0, known_end - (0 if point is None else point.end))
        return lag

    def replacing_records(self, image: MetadataImage, snapshot: Snapshot) -> list[MetadataRecord]:
        """The records that store the snapshot's offsets as the point, and raise the leader epochs to match."""
        self._decode(image)
        offsets = snapshot.offsets
        changed = changed_points(self._offsets, offsets) if self._is_clean else None
        if changed is None:
            return [*point_records(image, offsets), *epoch_records(image, offsets)]
        changed_topics = {topic_id: offsets[topic_id] for topic_id, _ in changed}
        return [*partial_point_records(offsets, changed), *epoch_records(image, changed_topics)]

    def _is_settled(self, key: PartitionKey) -> bool:
        leader, point = self._leaders.get(key), self._points.get(key)
        return leader is not None and point is not None and leader.condition == COPYING and leader.end_offset == point.end

    def _changed_reports(self, leaders: Mapping[PartitionKey, ReplicaProgress]) -> Iterable[PartitionKey]:
        if leaders is self._leaders:
            return ()
        if list(leaders) != list(self._leaders):
            return self._copied
        return compress(leaders, map(is_not, leaders.values(), self._leaders.values()))

    def _decode(self, image: MetadataImage) -> None:
        texts = point_texts(image)
        changed = changed_in_texts(self._texts, texts) if image.topics is self._topics and self._is_clean else None
        if changed is None and (image.topics is not self._topics or texts != self._texts):
            self._decode_all(image)
        for key in changed or ():
            topic_id, index = key
            point = point_of(image, topic_id, index)
            assert point is not None
            self._offsets[topic_id][index] = self._points[key] = point
            self._unsettled.add(key)
            self._is_clean &= image.topics.by_id[topic_id].partitions[index].leader_epoch >= point.epoch
        self._topics, self._texts = image.topics, texts

    def _decode_all(self, image: MetadataImage) -> None:
        self._offsets = stored_point(image)
        self._points = {(topic_id, index): point for topic_id, points in self._offsets.items() for index, point in enumerate(points)}
        self._copied = copied_partitions(image)
        self._unsettled = set(self._copied)
        self._is_clean = not point_records(image, self._offsets) and not list(epoch_records(image, self._offsets))
