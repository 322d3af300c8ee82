"""Writes and reads streams group records in Kafka's format (`StreamsCoordinatorRecordHelpers.java`)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from odradek.coordinator.group.streams.member import MemberMetadata, MemberState, StreamsMember, Task, Tasks, by_subtopology, tasks_of
from odradek.coordinator.group.streams.topology import Topology
from odradek.coordinator.record import CoordinatorRecord, MessageRecord
from odradek.protocol.internal_records import group as records

StreamsKey = (
    records.StreamsGroupMetadataKey
    | records.StreamsGroupTopologyKey
    | records.StreamsGroupMemberMetadataKey
    | records.StreamsGroupTargetAssignmentMetadataKey
    | records.StreamsGroupTargetAssignmentMemberKey
    | records.StreamsGroupCurrentMemberAssignmentKey
)
_CurrentTaskIds = records.StreamsGroupCurrentMemberAssignmentValueTaskIds


def group_epoch(
    group_id: str,
    epoch: int,
    metadata_hash: int,
    validated_topology_epoch: int,
    assignment_configs: Mapping[str, str],
    description_epochs: tuple[int, int],
) -> CoordinatorRecord:
    configs = [records.LastAssignmentConfig(key, value) for key, value in sorted(assignment_configs.items())]
    value = records.StreamsGroupMetadataValue(epoch, metadata_hash, validated_topology_epoch, configs, *description_epochs)
    return MessageRecord(records.StreamsGroupMetadataKey(group_id), value)


def group_topology(group_id: str, topology: Topology) -> CoordinatorRecord:
    return MessageRecord(records.StreamsGroupTopologyKey(group_id), topology.value)


def member_metadata(group_id: str, member: StreamsMember) -> CoordinatorRecord:
    metadata = member.metadata
    value = records.StreamsGroupMemberMetadataValue(
        instance_id=metadata.instance_id,
        rack_id=metadata.rack_id,
        client_id=metadata.client_id,
        client_host=metadata.client_host,
        rebalance_timeout_ms=metadata.rebalance_timeout_ms,
        topology_epoch=metadata.topology_epoch,
        process_id=metadata.process_id,
        user_endpoint=None if metadata.endpoint is None else records.Endpoint(*metadata.endpoint),
        client_tags=[records.KeyValue(key, value) for key, value in sorted(metadata.client_tags.items())],
    )
    return MessageRecord(records.StreamsGroupMemberMetadataKey(group_id, member.member_id), value)


def target_assignment(group_id: str, member_id: str, target: Tasks) -> CoordinatorRecord:
    def listed(tasks: Iterable[Task]) -> list[records.StreamsGroupTargetAssignmentMemberValueTaskIds]:
        return [records.StreamsGroupTargetAssignmentMemberValueTaskIds(*entry) for entry in by_subtopology(tasks)]

    value = records.StreamsGroupTargetAssignmentMemberValue(listed(target.active), listed(target.standby), listed(target.warmup))
    return MessageRecord(records.StreamsGroupTargetAssignmentMemberKey(group_id, member_id), value)


def target_epoch(group_id: str, epoch: int, now_ms: int) -> CoordinatorRecord:
    value = records.StreamsGroupTargetAssignmentMetadataValue(assignment_epoch=epoch, assignment_timestamp=now_ms)
    return MessageRecord(records.StreamsGroupTargetAssignmentMetadataKey(group_id), value)


def current_assignment(group_id: str, member: StreamsMember) -> CoordinatorRecord:
    def with_epochs(tasks: Iterable[Task]) -> list[_CurrentTaskIds]:
        return [
            _CurrentTaskIds(key, partitions, [member.assignment_epochs[key, partition] for partition in partitions])
            for key, partitions in by_subtopology(tasks)
        ]

    def listed(tasks: Iterable[Task]) -> list[_CurrentTaskIds]:
        return [_CurrentTaskIds(*entry) for entry in by_subtopology(tasks)]

    value = records.StreamsGroupCurrentMemberAssignmentValue(
        member_epoch=member.epoch,
        previous_member_epoch=member.previous_epoch,
        state=int(member.state),
        active_tasks=with_epochs(member.assigned.active),
        standby_tasks=listed(member.assigned.standby),
        warmup_tasks=listed(member.assigned.warmup),
        active_tasks_pending_revocation=with_epochs(member.pending_revocation.active),
        standby_tasks_pending_revocation=listed(member.pending_revocation.standby),
        warmup_tasks_pending_revocation=listed(member.pending_revocation.warmup),
    )
    return MessageRecord(records.StreamsGroupCurrentMemberAssignmentKey(group_id, member.member_id), value)


def member_tombstones(group_id: str, member_id: str) -> list[CoordinatorRecord]:
    return [
        MessageRecord(records.StreamsGroupCurrentMemberAssignmentKey(group_id, member_id), None),
        MessageRecord(records.StreamsGroupTargetAssignmentMemberKey(group_id, member_id), None),
        MessageRecord(records.StreamsGroupMemberMetadataKey(group_id, member_id), None),
    ]


def group_tombstones(group_id: str, member_ids: Collection[str]) -> list[CoordinatorRecord]:
    return [
        *(MessageRecord(records.StreamsGroupCurrentMemberAssignmentKey(group_id, member_id), None) for member_id in member_ids),
        *(MessageRecord(records.StreamsGroupTargetAssignmentMemberKey(group_id, member_id), None) for member_id in member_ids),
        MessageRecord(records.StreamsGroupTargetAssignmentMetadataKey(group_id), None),
        *(MessageRecord(records.StreamsGroupMemberMetadataKey(group_id, member_id), None) for member_id in member_ids),
        MessageRecord(records.StreamsGroupMetadataKey(group_id), None),
        MessageRecord(records.StreamsGroupTopologyKey(group_id), None),
    ]


def metadata_of(value: records.StreamsGroupMemberMetadataValue) -> MemberMetadata:
    endpoint = value.user_endpoint
    return MemberMetadata(
        instance_id=value.instance_id,
        rack_id=value.rack_id,
        client_id=value.client_id,
        client_host=value.client_host,
        rebalance_timeout_ms=value.rebalance_timeout_ms,
        topology_epoch=value.topology_epoch,
        process_id=value.process_id,
        endpoint=None if endpoint is None else (endpoint.host, endpoint.port),
        client_tags={tag.key: tag.value for tag in value.client_tags},
    )


def target_of(value: records.StreamsGroupTargetAssignmentMemberValue) -> Tasks:
    return Tasks(tasks_of(value.active_tasks), tasks_of(value.standby_tasks), tasks_of(value.warmup_tasks))


def with_current_assignment(member: StreamsMember, value: records.StreamsGroupCurrentMemberAssignmentValue) -> StreamsMember:
    """Apply a current assignment record. Older releases wrote no assignment epochs, so the member epoch is the default."""
    assignment_epochs: dict[Task, int] = {}
    for entry in (*value.active_tasks, *value.active_tasks_pending_revocation):
        epochs = entry.assignment_epochs
        if epochs is None or len(epochs) != len(entry.partitions):
            epochs = [value.member_epoch] * len(entry.partitions)
        for partition, epoch in zip(entry.partitions, epochs, strict=True):
            assignment_epochs[entry.subtopology_id, partition] = epoch
    return replace(
        member,
        epoch=value.member_epoch,
        previous_epoch=value.previous_member_epoch,
        state=next((state for state in MemberState if state == value.state), MemberState.UNKNOWN),
        assigned=Tasks(tasks_of(value.active_tasks), tasks_of(value.standby_tasks), tasks_of(value.warmup_tasks)),
        pending_revocation=Tasks(
            tasks_of(value.active_tasks_pending_revocation),
            tasks_of(value.standby_tasks_pending_revocation),
            tasks_of(value.warmup_tasks_pending_revocation),
        ),
        assignment_epochs=assignment_epochs,
    )
