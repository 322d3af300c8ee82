"""Combines the readings of a primary's partition leaders into the offsets of a snapshot."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import Uuid
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_offsets import EMPTY_POINT, PartitionPoint
from odradek.standby.snapshot import TopicSnapshot, copied_partitions, copied_topics, partition_names


class Reading(NamedTuple):
    """One partition, as its leader in `leader_epoch` saw it. With `is_final`, it rejects writes and has committed all its records."""

    topic_id: Uuid
    partition: int
    leader_epoch: int
    point: PartitionPoint
    is_compacted: bool
    is_final: bool

    def to_json(self) -> list[object]:
        return [self.topic_id.hex(), *self[1:]]

    @classmethod
    def from_json(cls, row: list[Any]) -> Reading:
        topic_id, partition, leader_epoch, point, is_compacted, is_final = row
        return cls(Uuid(bytes.fromhex(topic_id)), partition, leader_epoch, PartitionPoint(*point), is_compacted, is_final)


def offline_readings(image: MetadataImage) -> list[Reading]:
    """Empty readings that take the place of the partitions without a leader."""
    return [
        Reading(topic_id, index, registration.leader_epoch, EMPTY_POINT, is_compacted=False, is_final=False)
        for (topic_id, index), registration in copied_partitions(image).items()
        if not registration.has_leader
    ]


def topics_of(image: MetadataImage, readings: Iterable[Reading]) -> dict[Uuid, TopicSnapshot]:
    """`image` has all metadata that was committed before the last reading.

    Raises:
        RequestRefused: a partition has no reading from its present leader. A deposed leader lacks what its successor has committed.
    """
    registrations = copied_partitions(image)
    found = {}
    for reading in readings:
        key = (reading.topic_id, reading.partition)
        if key not in registrations:
            raise RequestRefused(ErrorCode.LEADER_NOT_AVAILABLE, "A topic was deleted during the snapshot.")
        if registrations[key].leader_epoch == reading.leader_epoch:
            found[key] = reading
    if missing := [key for key in registrations if key not in found]:
        raise RequestRefused(ErrorCode.LEADER_NOT_AVAILABLE, f"The leader of {partition_names(image, missing)} is changing or offline.")
    topics = {}
    for topic in copied_topics(image):
        of_topic = [found[topic.id, index] for index in range(len(topic.partitions))]
        is_compacted = any(reading.is_compacted for reading in of_topic)
        factor = topic.partitions[0].established_count
        topics[topic.id] = TopicSnapshot(topic.name, factor, is_compacted, [reading.point for reading in of_topic])
    return topics
