"""The record types of `__consumer_offsets`, and builders that write the versions of Kafka 4.3 (`GroupCoordinatorRecordHelpers.java`)."""

from __future__ import annotations

from typing import Final

from odradek.base.identifiers import Uuid
from odradek.coordinator.record import CoordinatorRecord, MessageRecord, RecordTypes
from odradek.protocol.internal_records import group as records

# Kafka's coordinator runtime writes this base sequence in every batch (`CoordinatorRuntime.maybeAllocateNewBatch`).
BASE_SEQUENCE: Final = 0

OFFSET_COMMIT_VERSION: Final = 4
# The only version with an expiry timestamp. It is written for clients that request a custom retention time.
OFFSET_COMMIT_VERSION_WITH_EXPIRY: Final = 1
GROUP_METADATA_VERSION: Final = 3

LEGACY_OFFSET_COMMIT: Final = 0
OFFSET_COMMIT: Final = 1
GROUP_METADATA: Final = 2

RECORD_TYPES: Final[RecordTypes] = {
    LEGACY_OFFSET_COMMIT: (records.LegacyOffsetCommitKey, records.LegacyOffsetCommitValue),
    OFFSET_COMMIT: (records.OffsetCommitKey, records.OffsetCommitValue),
    GROUP_METADATA: (records.GroupMetadataKey, records.GroupMetadataValue),
    3: (records.ConsumerGroupMetadataKey, records.ConsumerGroupMetadataValue),
    4: (records.ConsumerGroupPartitionMetadataKey, records.ConsumerGroupPartitionMetadataValue),
    5: (records.ConsumerGroupMemberMetadataKey, records.ConsumerGroupMemberMetadataValue),
    6: (records.ConsumerGroupTargetAssignmentMetadataKey, records.ConsumerGroupTargetAssignmentMetadataValue),
    7: (records.ConsumerGroupTargetAssignmentMemberKey, records.ConsumerGroupTargetAssignmentMemberValue),
    8: (records.ConsumerGroupCurrentMemberAssignmentKey, records.ConsumerGroupCurrentMemberAssignmentValue),
    10: (records.ShareGroupMemberMetadataKey, records.ShareGroupMemberMetadataValue),
    11: (records.ShareGroupMetadataKey, records.ShareGroupMetadataValue),
    12: (records.ShareGroupTargetAssignmentMetadataKey, records.ShareGroupTargetAssignmentMetadataValue),
    13: (records.ShareGroupTargetAssignmentMemberKey, records.ShareGroupTargetAssignmentMemberValue),
    14: (records.ShareGroupCurrentMemberAssignmentKey, records.ShareGroupCurrentMemberAssignmentValue),
    15: (records.ShareGroupStatePartitionMetadataKey, records.ShareGroupStatePartitionMetadataValue),
    16: (records.ConsumerGroupRegularExpressionKey, records.ConsumerGroupRegularExpressionValue),
    17: (records.StreamsGroupMetadataKey, records.StreamsGroupMetadataValue),
    19: (records.StreamsGroupMemberMetadataKey, records.StreamsGroupMemberMetadataValue),
    20: (records.StreamsGroupTargetAssignmentMetadataKey, records.StreamsGroupTargetAssignmentMetadataValue),
    21: (records.StreamsGroupTargetAssignmentMemberKey, records.StreamsGroupTargetAssignmentMemberValue),
    22: (records.StreamsGroupCurrentMemberAssignmentKey, records.StreamsGroupCurrentMemberAssignmentValue),
    23: (records.StreamsGroupTopologyKey, records.StreamsGroupTopologyValue),
}


def offset_commit(
    group_id: str,
    topic: str,
    partition: int,
    *,
    offset: int,
    leader_epoch: int,
    metadata: str,
    commit_timestamp_ms: int,
    expire_timestamp_ms: int,
    topic_id: Uuid,
) -> CoordinatorRecord:
    """Build an offset commit record. `leader_epoch` and `expire_timestamp_ms` are -1 if unset."""
    value = records.OffsetCommitValue(
        offset=offset,
        leader_epoch=leader_epoch,
        metadata=metadata,
        commit_timestamp=commit_timestamp_ms,
        expire_timestamp=expire_timestamp_ms,
        topic_id=topic_id,
    )
    version = OFFSET_COMMIT_VERSION if expire_timestamp_ms < 0 else OFFSET_COMMIT_VERSION_WITH_EXPIRY
    return MessageRecord(records.OffsetCommitKey(group_id, topic, partition), value, version)


def offset_tombstone(group_id: str, topic: str, partition: int) -> CoordinatorRecord:
    return MessageRecord(records.OffsetCommitKey(group_id, topic, partition), None)


def group_metadata(group_id: str, value: records.GroupMetadataValue) -> CoordinatorRecord:
    """Build the record of a classic group. It is marked as applied, because the in-memory group already has this state."""
    return MessageRecord(records.GroupMetadataKey(group_id), value, GROUP_METADATA_VERSION, is_applied=True)


def group_tombstone(group_id: str) -> CoordinatorRecord:
    """Build the tombstone of a classic group."""
    return MessageRecord(records.GroupMetadataKey(group_id), None)
