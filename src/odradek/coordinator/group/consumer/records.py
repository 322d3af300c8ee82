"""Builds consumer group records in the order and format of Kafka 4.3 (`GroupCoordinatorRecordHelpers`)."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.coordinator.group.assignors.assignor import Partitions
from odradek.coordinator.group.consumer.member import AssignedPartitions, ClassicMembership, ConsumerMember, MemberState
from odradek.coordinator.record import CoordinatorRecord, MessageRecord
from odradek.protocol.internal_records import group as records


def member_subscription(group_id: str, member: ConsumerMember) -> CoordinatorRecord:
    """Build the record of a member's metadata and subscription."""
    value = records.ConsumerGroupMemberMetadataValue(
        instance_id=member.instance_id,
        rack_id=member.rack_id,
        client_id=member.client_id,
        client_host=member.client_host,
        subscribed_topic_names=sorted(member.topic_names),
        subscribed_topic_regex=member.topic_regex,
        rebalance_timeout_ms=member.rebalance_timeout_ms,
        server_assignor=member.assignor,
        # Write an explicit null: Kafka's decoder treats a record without this field as a classic member.
        classic_member_metadata=_classic_metadata(member.classic),
    )
    return MessageRecord(records.ConsumerGroupMemberMetadataKey(group_id, member.member_id), value)


def group_epoch(group_id: str, epoch: int, metadata_hash: int) -> CoordinatorRecord:
    """Build the record that sets the group epoch, which triggers a new target assignment."""
    return MessageRecord(records.ConsumerGroupMetadataKey(group_id), records.ConsumerGroupMetadataValue(epoch, metadata_hash))


def target_assignment(group_id: str, member_id: str, partitions: Partitions) -> MessageRecord:
    value = records.ConsumerGroupTargetAssignmentMemberValue(
        topic_partitions=[
            records.ConsumerGroupTargetAssignmentMemberValueTopicPartition(topic_id=topic, partitions=sorted(indexes))
            for topic, indexes in sorted(partitions.items())
        ]
    )
    return MessageRecord(records.ConsumerGroupTargetAssignmentMemberKey(group_id, member_id), value)


def target_epoch(group_id: str, epoch: int, now_ms: int) -> CoordinatorRecord:
    """Build the record that sets the epoch of the target assignment."""
    value = records.ConsumerGroupTargetAssignmentMetadataValue(assignment_epoch=epoch, assignment_timestamp=now_ms)
    return MessageRecord(records.ConsumerGroupTargetAssignmentMetadataKey(group_id), value)


def current_assignment(group_id: str, member: ConsumerMember) -> CoordinatorRecord:
    """Build the record of a member's assigned partitions and those pending revocation."""
    value = records.ConsumerGroupCurrentMemberAssignmentValue(
        member_epoch=member.epoch,
        previous_member_epoch=member.previous_epoch,
        state=member.state,
        assigned_partitions=_with_epochs(member.assigned),
        partitions_pending_revocation=_with_epochs(member.pending_revocation),
    )
    return MessageRecord(records.ConsumerGroupCurrentMemberAssignmentKey(group_id, member.member_id), value)


def member_tombstones(group_id: str, member_id: str) -> list[CoordinatorRecord]:
    return [
        MessageRecord(records.ConsumerGroupCurrentMemberAssignmentKey(group_id, member_id), None),
        MessageRecord(records.ConsumerGroupTargetAssignmentMemberKey(group_id, member_id), None),
        MessageRecord(records.ConsumerGroupMemberMetadataKey(group_id, member_id), None),
    ]


def regular_expression(group_id: str, regex: str, value: records.ConsumerGroupRegularExpressionValue) -> CoordinatorRecord:
    """Build the record of the topics that an expression resolved to."""
    return MessageRecord(records.ConsumerGroupRegularExpressionKey(group_id, regex), value)


def regular_expression_tombstone(group_id: str, regex: str) -> CoordinatorRecord:
    return MessageRecord(records.ConsumerGroupRegularExpressionKey(group_id, regex), None)


def group_tombstones(group_id: str, member_ids: Iterable[str], regexes: Iterable[str]) -> list[CoordinatorRecord]:
    """Build the tombstones that delete a group and its members."""
    members = list(member_ids)
    return [
        *(MessageRecord(records.ConsumerGroupCurrentMemberAssignmentKey(group_id, member_id), None) for member_id in members),
        *(MessageRecord(records.ConsumerGroupTargetAssignmentMemberKey(group_id, member_id), None) for member_id in members),
        MessageRecord(records.ConsumerGroupTargetAssignmentMetadataKey(group_id), None),
        *(MessageRecord(records.ConsumerGroupMemberMetadataKey(group_id, member_id), None) for member_id in members),
        *(regular_expression_tombstone(group_id, regex) for regex in regexes),
        MessageRecord(records.ConsumerGroupPartitionMetadataKey(group_id), None),
        MessageRecord(records.ConsumerGroupMetadataKey(group_id), None),
    ]


def assigned_of(
    listed: Iterable[records.ConsumerGroupCurrentMemberAssignmentValueTopicPartitions], member_epoch: int
) -> AssignedPartitions:
    """Read the partitions of a record. Older releases wrote no assignment epochs, so the member epoch is the default."""
    assigned = {}
    for entry in listed:
        epochs = entry.assignment_epochs
        if epochs is None or len(epochs) != len(entry.partitions):
            epochs = [member_epoch] * len(entry.partitions)
        assigned[entry.topic_id] = dict(zip(entry.partitions, epochs, strict=True))
    return assigned


def classic_of(value: records.ClassicMemberMetadata | None) -> ClassicMembership | None:
    """Read a member's classic metadata. A value without protocols comes from a release that did not have this field."""
    if value is None or not value.supported_protocols:
        return None
    return ClassicMembership(value.session_timeout_ms, tuple((protocol.name, protocol.metadata) for protocol in value.supported_protocols))


def _classic_metadata(classic: ClassicMembership | None) -> records.ClassicMemberMetadata | None:
    if classic is None:
        return None
    return records.ClassicMemberMetadata(
        session_timeout_ms=classic.session_timeout_ms,
        supported_protocols=[records.ClassicProtocol(name=name, metadata=metadata) for name, metadata in classic.protocols],
    )


def state_of(number: int) -> MemberState:
    """Return the state with this number, or UNKNOWN if this release does not define it."""
    try:
        return MemberState(number)
    except ValueError:
        return MemberState.UNKNOWN


def _with_epochs(assigned: AssignedPartitions) -> list[records.ConsumerGroupCurrentMemberAssignmentValueTopicPartitions]:
    return [
        records.ConsumerGroupCurrentMemberAssignmentValueTopicPartitions(
            topic_id=topic, partitions=sorted(epochs), assignment_epochs=[epochs[index] for index in sorted(epochs)]
        )
        for topic, epochs in sorted(assigned.items())
    ]
