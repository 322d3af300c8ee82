"""The state of a streams group (KIP-1071): its topology, members, target assignment and task holders (`StreamsGroup.java`).

Only `replay` changes the persistent state. The shutdown request, the endpoint epoch, the task offsets and the caches are not persisted.

Invariants: a task is active on at most one member; at most one member of a process holds a task; a member holds a task until it reports
that it has revoked it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.coordinator.group.assignment_interval import is_within_interval
from odradek.coordinator.group.consumer.group import EPOCH_IN_COMMIT_SINCE_VERSION, INITIAL_EPOCH, NO_EPOCH
from odradek.coordinator.group.member_report import MemberReport
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.group.streams import records as streams_records
from odradek.coordinator.group.streams.configured_topology import ConfiguredTopology
from odradek.coordinator.group.streams.member import NO_TASKS, StreamsMember, Task, Tasks
from odradek.coordinator.group.streams.task_offsets import TaskOffsets
from odradek.coordinator.group.streams.topology import Topology
from odradek.coordinator.record import CoordinatorRecord
from odradek.protocol.internal_records import group as records
from odradek.protocol.message import Message
from odradek.protocol.messages.streams_group_heartbeat import EndpointToPartitions


class StreamsState(Enum):
    """Streams group states, named as in ListGroups."""

    EMPTY = "Empty"
    NOT_READY = "NotReady"
    ASSIGNING = "Assigning"
    RECONCILING = "Reconciling"
    STABLE = "Stable"


@final
@dataclass(slots=True)
class TopicCreation:
    """The broker's last attempt to create a group's internal topics. It is shared by all members, so that they do not each try."""

    # Monotonic time before which no heartbeat starts another attempt.
    retry_at_ms: int = 0
    error_by_topic: Mapping[str, str] = field(default_factory=dict)


@final
class StreamsGroup:
    type_name: Final = "streams"
    protocol_type: Final = "streams"

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.epoch = INITIAL_EPOCH
        self.metadata_hash = 0
        self.topology: Topology | None = None
        # The topology epoch whose topics were last found complete, or -1.
        self.validated_topology_epoch = NO_EPOCH
        self.assignment_configs: Mapping[str, str] = {}
        # The topology epochs that a description plugin of Apache Kafka has stored and rejected. They are kept for its next coordinator.
        self.description_epochs = (NO_EPOCH, NO_EPOCH)
        self.members: dict[str, StreamsMember] = {}
        self._member_id_by_instance: dict[str, str] = {}
        self.target_epoch = INITIAL_EPOCH
        self.target_timestamp_ms = 0
        self.targets: dict[str, Tasks] = {}
        self._holders: dict[Task, set[str]] = {}

        # The first member that requested a shutdown of the application. It is cleared when the group is empty.
        self.shutdown_member_id: str | None = None
        # Bumped when the tasks of a member with an endpoint change, so that every member fetches the endpoints again.
        self.endpoints_epoch = 0
        self.reports: dict[str, MemberReport[Tasks]] = {}
        self.task_offsets: dict[str, TaskOffsets] = {}
        self.endpoint_by_member: dict[str, EndpointToPartitions] = {}
        self.configured: ConfiguredTopology | None = None
        # The shard's count of metadata updates when `configured` was last checked.
        self.configured_at = -1
        self.topic_creation = TopicCreation()

    # Queries

    @property
    def state(self) -> StreamsState:
        if not self.members:
            return StreamsState.EMPTY
        if self.topology is None or self.topology.epoch != self.validated_topology_epoch:
            return StreamsState.NOT_READY
        if self.epoch > self.target_epoch:
            return StreamsState.ASSIGNING
        if all(member.is_reconciled_to(self.target_epoch) for member in self.members.values()):
            return StreamsState.STABLE
        return StreamsState.RECONCILING

    @property
    def state_name(self) -> str:
        return self.state.value

    @property
    def is_empty(self) -> bool:
        return not self.members

    def static_member(self, instance_id: str | None) -> StreamsMember | None:
        member_id = None if instance_id is None else self._member_id_by_instance.get(instance_id)
        return None if member_id is None else self.members[member_id]

    def target_of(self, member_id: str) -> Tasks:
        return self.targets.get(member_id, NO_TASKS)

    def holders_of(self, task: Task) -> Iterator[StreamsMember]:
        return (self.members[member_id] for member_id in self._holders.get(task, ()))

    def is_assigned_within(self, interval_ms: int, now_ms: int) -> bool:
        """Whether the target assignment was computed less than `interval_ms` ago."""
        return is_within_interval(self.target_timestamp_ms, interval_ms, now_ms)

    # Offsets and deletion

    def refusal_of_commit(self, member_id: str, instance_id: str | None, epoch: int, *, is_transactional: bool, version: int) -> ErrorCode:
        if epoch < 0 and not self.members:
            # An admin client may set the offsets of an empty group.
            return ErrorCode.NONE
        if is_transactional and epoch == NO_EPOCH and not member_id and instance_id is None:
            return ErrorCode.NONE
        member = self.members.get(member_id)
        if member is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        if not is_transactional and version < EPOCH_IN_COMMIT_SINCE_VERSION:
            return ErrorCode.UNSUPPORTED_VERSION
        return ErrorCode.STALE_MEMBER_EPOCH if epoch > member.epoch else ErrorCode.NONE

    def refusal_of_partition_commit(self, member_id: str, epoch: int, topic: str, topic_id: Uuid, partition: int) -> ErrorCode:
        """Accept a commit from an older epoch if the partition's task has been active on the member since that epoch."""
        member = self.members.get(member_id)
        if member is None or epoch == member.epoch:
            return ErrorCode.NONE
        subtopology_id = None if self.topology is None else self.topology.subtopology_by_source.get(topic)
        since = None if subtopology_id is None else member.assignment_epochs.get((subtopology_id, partition))
        return ErrorCode.STALE_MEMBER_EPOCH if since is None or epoch < since else ErrorCode.NONE

    def refusal_of_fetch(self, member_id: str | None, epoch: int) -> ErrorCode:
        if member_id is None and epoch < 0:
            return ErrorCode.NONE
        member = self.members.get(member_id or "")
        if member is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        return ErrorCode.NONE if epoch == member.epoch else ErrorCode.STALE_MEMBER_EPOCH

    def refusal_of_offset_deletion(self) -> ErrorCode:
        return ErrorCode.NONE

    def refusal_of_deletion(self) -> ErrorCode:
        return ErrorCode.NON_EMPTY_GROUP if self.members else ErrorCode.NONE

    def is_subscribed_to(self, topic: str) -> bool:
        return bool(self.members) and self.topology is not None and topic in self.topology.subtopology_by_source

    def expiry_base_ms(self, committed: CommittedOffset) -> int | None:
        return committed.commit_timestamp_ms

    def tombstones(self) -> list[CoordinatorRecord]:
        return streams_records.group_tombstones(self.group_id, self.members)

    # Replay

    def replay(self, key: streams_records.StreamsKey, value: Message | None) -> None:
        """Apply a record other than the group's tombstone. After compaction, the records of a member can be in any order."""
        if isinstance(key, records.StreamsGroupMemberMetadataKey):
            assert value is None or isinstance(value, records.StreamsGroupMemberMetadataValue)
            self._replay_member(key.member_id, value)
        elif isinstance(key, records.StreamsGroupCurrentMemberAssignmentKey):
            assert value is None or isinstance(value, records.StreamsGroupCurrentMemberAssignmentValue)
            self._replay_current_assignment(key.member_id, value)
        elif isinstance(key, records.StreamsGroupTargetAssignmentMemberKey):
            if isinstance(value, records.StreamsGroupTargetAssignmentMemberValue):
                self.targets[key.member_id] = streams_records.target_of(value)
            else:
                self.targets.pop(key.member_id, None)
        elif isinstance(key, records.StreamsGroupTargetAssignmentMetadataKey):
            assert value is None or isinstance(value, records.StreamsGroupTargetAssignmentMetadataValue)
            self.target_epoch = NO_EPOCH if value is None else value.assignment_epoch
            self.target_timestamp_ms = 0 if value is None else value.assignment_timestamp
        elif isinstance(key, records.StreamsGroupTopologyKey):
            assert value is None or isinstance(value, records.StreamsGroupTopologyValue)
            self.topology = None if value is None else Topology(value)
            self.configured = None
        else:
            assert isinstance(value, records.StreamsGroupMetadataValue)
            self.epoch = value.epoch
            self.metadata_hash = value.metadata_hash
            self.validated_topology_epoch = value.validated_topology_epoch
            self.description_epochs = (value.stored_description_topology_epoch, value.failed_description_topology_epoch)
            self.assignment_configs = {config.key: config.value for config in value.last_assignment_configs or ()}

    def _replay_member(self, member_id: str, value: records.StreamsGroupMemberMetadataValue | None) -> None:
        if value is not None:
            self._put(
                replace(self.members.get(member_id) or StreamsMember(member_id=member_id), metadata=streams_records.metadata_of(value))
            )
            return
        self._release(member_id)
        self.members.pop(member_id, None)
        self.task_offsets.pop(member_id, None)
        self.reports.pop(member_id, None)
        if not self.members:
            self.shutdown_member_id = None

    def _replay_current_assignment(self, member_id: str, value: records.StreamsGroupCurrentMemberAssignmentValue | None) -> None:
        member = self.members.get(member_id)
        if value is not None:
            self._put(streams_records.with_current_assignment(member or StreamsMember(member_id=member_id), value))
        elif member is not None:
            self._put(StreamsMember(member_id=member_id, metadata=member.metadata))

    def _put(self, member: StreamsMember) -> None:
        self._release(member.member_id)
        self.members[member.member_id] = member
        if member.metadata.instance_id is not None:
            self._member_id_by_instance[member.metadata.instance_id] = member.member_id
        for task in member.held_tasks():
            self._holders.setdefault(task, set()).add(member.member_id)

    def _release(self, member_id: str) -> None:
        self.endpoint_by_member.pop(member_id, None)
        member = self.members.get(member_id)
        if member is None:
            return
        instance_id = member.metadata.instance_id
        if instance_id is not None and self._member_id_by_instance.get(instance_id) == member_id:
            del self._member_id_by_instance[instance_id]
        for task in member.held_tasks():
            holders = self._holders[task]
            holders.remove(member_id)
            if not holders:
                del self._holders[task]
