"""Builds share group records in the format of Kafka 4.3 (`GroupCoordinatorRecordHelpers.java`)."""

from __future__ import annotations

from typing import Final

from odradek.base.identifiers import Uuid
from odradek.coordinator.group.share.assignor import Partitions
from odradek.coordinator.group.share.group import ShareMember, StatePartitions
from odradek.coordinator.record import CoordinatorRecord, MessageRecord
from odradek.metadata.image import MetadataImage
from odradek.protocol.internal_records import group as records

# Members never wait for a revocation, so they are always in this state.
MEMBER_STATE_STABLE: Final = 0
UNKNOWN_TOPIC_NAME: Final = "<UNKNOWN>"


def listed(partitions: Partitions) -> list[tuple[Uuid, list[int]]]:
    """Return the topics and their partitions in a deterministic order."""
    return [(topic, sorted(partitions[topic])) for topic in sorted(partitions)]


def member_subscription(group_id: str, member: ShareMember) -> CoordinatorRecord:
    value = records.ShareGroupMemberMetadataValue(member.rack_id, member.client_id, member.client_host, sorted(member.topic_names))
    return MessageRecord(records.ShareGroupMemberMetadataKey(group_id, member.member_id), value)


def group_epoch(group_id: str, epoch: int, metadata_hash: int) -> CoordinatorRecord:
    return MessageRecord(records.ShareGroupMetadataKey(group_id), records.ShareGroupMetadataValue(epoch, metadata_hash))


def target_assignment(group_id: str, member_id: str, partitions: Partitions) -> CoordinatorRecord:
    topics = [records.ShareGroupTargetAssignmentMemberValueTopicPartition(*topic) for topic in listed(partitions)]
    return MessageRecord(
        records.ShareGroupTargetAssignmentMemberKey(group_id, member_id), records.ShareGroupTargetAssignmentMemberValue(topics)
    )


def target_epoch(group_id: str, epoch: int, now_ms: int) -> CoordinatorRecord:
    return MessageRecord(
        records.ShareGroupTargetAssignmentMetadataKey(group_id), records.ShareGroupTargetAssignmentMetadataValue(epoch, now_ms)
    )


def current_assignment(group_id: str, member: ShareMember) -> CoordinatorRecord:
    topics = [records.ShareGroupCurrentMemberAssignmentValueTopicPartitions(*topic) for topic in listed(member.assigned)]
    value = records.ShareGroupCurrentMemberAssignmentValue(member.epoch, member.previous_epoch, MEMBER_STATE_STABLE, topics)
    return MessageRecord(records.ShareGroupCurrentMemberAssignmentKey(group_id, member.member_id), value)


def member_tombstones(group_id: str, member_id: str) -> list[CoordinatorRecord]:
    return [
        MessageRecord(records.ShareGroupCurrentMemberAssignmentKey(group_id, member_id), None),
        MessageRecord(records.ShareGroupTargetAssignmentMemberKey(group_id, member_id), None),
        MessageRecord(records.ShareGroupMemberMetadataKey(group_id, member_id), None),
    ]


def state_partitions(group_id: str, state: StatePartitions, image: MetadataImage) -> CoordinatorRecord:
    def name_of(topic_id: Uuid) -> str:
        topic = image.topics.by_id.get(topic_id)
        return UNKNOWN_TOPIC_NAME if topic is None else topic.name

    value = records.ShareGroupStatePartitionMetadataValue(
        [records.TopicPartitionsInfo(topic, name_of(topic), indexes) for topic, indexes in listed(state.initializing)],
        [records.TopicPartitionsInfo(topic, name_of(topic), indexes) for topic, indexes in listed(state.initialized)],
        [records.ShareGroupStatePartitionMetadataValueTopicInfo(topic, name_of(topic)) for topic in sorted(state.deleting)],
    )
    return MessageRecord(records.ShareGroupStatePartitionMetadataKey(group_id), value)
