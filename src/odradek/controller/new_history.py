"""The records with which a restored cluster starts a new history (`base.restored_history`)."""

from __future__ import annotations

from odradek.base.restored_history import EPOCH_JUMP_MIN, first_producer_id, generation_at, generation_of_producer_id
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.restore_generation import generation_of, generation_record
from odradek.metadata.topics import TopicImage
from odradek.protocol.internal_records.metadata import ProducerIdsRecord
from odradek.raft.restores import is_later_history


def required_generation(image: MetadataImage, quorum_epoch: int, marked_generation: int, now_ms: int) -> int:
    """The generation that a newly active controller must bring the cluster to. `marked_generation` is that of its node's restore, or 0.

    Each node has its own marked generation, so only the first active controller after a restore uses it.
    """
    reached = generation_of_producer_id(image.producer_ids.next_producer_id or 0)
    if is_later_history(quorum_epoch, image.epoch):
        return max(marked_generation or generation_at(now_ms), reached + 1)
    # The restore command of earlier releases did not make the quorum's epoch jump, and their controllers stored no generation.
    has_run_since = reached >= EPOCH_JUMP_MIN and generation_at(image.last_append_time_ms) > marked_generation
    return generation_of(image) or (0 if has_run_since else marked_generation)


def new_history_records(image: MetadataImage, generation: int) -> list[MetadataRecord]:
    """Raise the leader epochs and producer ids to those of `generation`. Return nothing if the cluster has reached it.

    The records need not be atomic: the first one stores the generation, and the last one marks them as complete. The next active
    controller writes any that are missing.
    """
    if (image.producer_ids.next_producer_id or 0) >= first_producer_id(generation):
        return []
    return [generation_record(generation), *raised_epoch_records(image, generation), producer_ids_record(generation)]


def raised_epoch_records(image: MetadataImage, generation: int) -> list[MetadataRecord]:
    """Raise every lower leader epoch to `generation`."""
    return [
        leader_epoch_record(topic, index, generation)
        for topic in image.topics.by_id.values()
        for index, partition in topic.partitions.items()
        if partition.leader_epoch < generation
    ]


def leader_epoch_record(topic: TopicImage, index: int, leader_epoch: int) -> MetadataRecord:
    """Set a partition's leader epoch. A PartitionChangeRecord can raise it only by one."""
    partition = topic.partitions[index]
    record = partition.to_record(topic.id, index)
    record.leader_epoch, record.partition_epoch = leader_epoch, partition.partition_epoch + 1
    return record


def producer_ids_record(generation: int) -> MetadataRecord:
    return ProducerIdsRecord(broker_id=-1, broker_epoch=-1, next_producer_id=first_producer_id(generation))
