"""Decides which logs of a former primary are copied again, and coordinates their clearing.

Truncating a log at the fork usually makes it a prefix of the new primary's. It does not if the cluster has since removed earlier records,
by compaction or by advancing the log start. Leader epochs cannot reveal that, so every replica has to empty such a log: the controller
stores a key and starts a new leader epoch, and removes the key once all replicas have reported.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.config.resource_type import ResourceType
from odradek.controller.new_history import leader_epoch_record
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_gaps import gap_removal_records
from odradek.metadata.standby_offsets import has_same_replicas, point_of
from odradek.metadata.standby_state import CLEARING, clearing_key, standby_state, standby_values, value_record
from odradek.metadata.topics import TopicImage
from odradek.protocol.internal_records.metadata import ConfigRecord, RemoveTopicRecord, TopicRecord
from odradek.standby.progress import CLEARED, NOT_COMPACTED, SAVED, Progress
from odradek.standby.snapshot import PartitionKey, Snapshot, copied_partitions, copied_topics


def unsaved(image: MetadataImage, progress: Progress) -> list[PartitionKey]:
    """The partitions whose leaders have not saved their divergent records yet."""
    return [key for key in copied_partitions(image) if key not in progress.leaders or progress.leaders[key].condition != SAVED]


def undecided(image: MetadataImage, progress: Progress, snapshot: Snapshot) -> list[PartitionKey]:
    """The partitions that wait for the report of a follower."""
    return [key for key in progress.leaders if needs_clearing(image, progress, snapshot, key) is None]


def needs_clearing(image: MetadataImage, progress: Progress, snapshot: Snapshot, key: PartitionKey) -> bool | None:
    """Whether truncation would leave a log that lacks records of the primary's. None until the necessary replicas have reported."""
    leader, current, fork = progress.leaders[key], snapshot.point_of(key), point_of(image, *key)
    if current is None:
        return False
    # Both clusters have added this partition after the fork, so their leader epochs in it are unrelated.
    if fork is None:
        return True
    # A restore has started leader epochs that are unrelated to the primary's.
    if standby_state(image).is_restored_after_fork:
        return True
    if leader.end_offset == 0:
        return False
    if leader.start_offset > current.start:
        return True
    if leader.active_segment_offset == NOT_COMPACTED:
        return False
    if leader.end_offset < fork.end or not (fork.is_empty or leader.has_history_of(fork)):
        return True
    if leader.end_offset == fork.end:
        return False
    # A new replica may be the copy of one that had compacted past the fork.
    if not has_same_replicas(image, standby_state(image).peer_id, *key):
        return True
    replicas = progress.of_all_replicas(image, key)
    return None if replicas is None else any(replica.active_segment_offset > fork.end for replica in replicas)


def records_after_saving(image: MetadataImage, progress: Progress, snapshot: Snapshot) -> list[MetadataRecord]:
    """Start clearing the logs that need it, and remove the partitions that were added only here."""
    records: list[MetadataRecord] = []
    cleared = []
    for topic in copied_topics(image):
        current = snapshot.topics.get(topic.id)
        if current is not None and len(current.partitions) < len(topic.partitions):
            records += _shrinking_records(image, topic, len(current.partitions))
        else:
            cleared += [(topic.id, index) for index in topic.partitions if needs_clearing(image, progress, snapshot, (topic.id, index))]
    return records + clearing_records(image, cleared)


def _shrinking_records(image: MetadataImage, topic: TopicImage, partitions_count: int) -> list[MetadataRecord]:
    """No record removes a partition, so the topic is created again. A broker that is down keeps its old logs, unless it clears them."""
    records: list[MetadataRecord] = [RemoveTopicRecord(topic_id=topic.id), TopicRecord(name=topic.name, topic_id=topic.id)]
    for name, value in image.configs.of_topic(topic.name).items():
        records.append(ConfigRecord(resource_type=ResourceType.TOPIC, resource_name=topic.name, name=name, value=value))
    return records + clearing_records(image, [(topic.id, index) for index in range(partitions_count)])


def clearing_records(image: MetadataImage, keys: Sequence[PartitionKey]) -> list[MetadataRecord]:
    """The new leader epoch keeps a replica that has emptied its log from fetching from one that has not."""
    records: list[MetadataRecord] = [*gap_removal_records(image, keys)]
    for topic_id, index in keys:
        topic = image.topics.by_id[topic_id]
        records.append(value_record(clearing_key(topic_id, index), ""))
        records.append(leader_epoch_record(topic, index, topic.partitions[index].leader_epoch + 1))
    return records


def being_cleared(image: MetadataImage) -> list[PartitionKey]:
    values = standby_values(image)
    if not any(name.startswith(CLEARING) for name in values):
        return []
    return [key for key in copied_partitions(image) if clearing_key(*key) in values]


def finished_clearing_records(image: MetadataImage, progress: Progress) -> list[MetadataRecord]:
    """Remove the keys of the partitions that all replicas have emptied, and of deleted topics."""
    waiting = set()
    for key in being_cleared(image):
        replicas = progress.of_all_replicas(image, key)
        if replicas is None or any(replica.condition != CLEARED for replica in replicas):
            waiting.add(clearing_key(*key))
    return [value_record(name, None) for name in standby_values(image) if name.startswith(CLEARING) and name not in waiting]
