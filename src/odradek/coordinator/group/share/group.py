"""The state of a share group (`ShareGroup.java`). It changes only by replaying records.

A share group has no committed offsets. It tracks instead which partitions have state in the share coordinator, because only those can be
assigned, and their state must be deleted with the group.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final, Protocol, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.group.share.assignor import Partitions
from odradek.coordinator.record import CoordinatorRecord, MessageRecord
from odradek.protocol.internal_records import group as records
from odradek.protocol.message import Message

SHARE: Final = "share"
# The epoch of a group, and of its empty assignment, before the first member joins.
INITIAL_EPOCH: Final = 1

ShareGroupKey = (
    records.ShareGroupMetadataKey
    | records.ShareGroupMemberMetadataKey
    | records.ShareGroupCurrentMemberAssignmentKey
    | records.ShareGroupTargetAssignmentMemberKey
    | records.ShareGroupTargetAssignmentMetadataKey
    | records.ShareGroupStatePartitionMetadataKey
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareMember:
    member_id: str
    epoch: int = 0
    previous_epoch: int = -1
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topic_names: frozenset[str] = frozenset()
    assigned: Partitions = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class StatePartitions:
    """The partitions that have, or may have, state in the share coordinator."""

    initializing: Partitions = field(default_factory=dict)
    initialized: Partitions = field(default_factory=dict)
    deleting: frozenset[Uuid] = frozenset()

    @property
    def topic_ids(self) -> frozenset[Uuid]:
        return self.deleting.union(self.initializing, self.initialized)

    def without_topics(self, topic_ids: frozenset[Uuid]) -> StatePartitions:
        return StatePartitions(
            initializing={topic: indexes for topic, indexes in self.initializing.items() if topic not in topic_ids},
            initialized={topic: indexes for topic, indexes in self.initialized.items() if topic not in topic_ids},
            deleting=self.deleting - topic_ids,
        )

    def with_initializing(self, partitions: Partitions) -> StatePartitions:
        return replace(self, initializing=union(self.initializing, partitions), deleting=self.deleting.difference(partitions))


def union(first: Partitions, second: Partitions) -> Partitions:
    return {topic: first.get(topic, frozenset()) | second.get(topic, frozenset()) for topic in {**first, **second}}


def difference(first: Partitions, second: Partitions) -> Partitions:
    return {topic: rest for topic, indexes in first.items() if (rest := indexes - second.get(topic, frozenset()))}


@final
class ShareGroup:
    """A share group. It implements `Group`."""

    type_name: Final = SHARE
    protocol_type: Final = SHARE

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.members: dict[str, ShareMember] = {}
        self.epoch = INITIAL_EPOCH
        self.metadata_hash = 0
        self.targets: dict[str, Partitions] = {}
        self.target_epoch = INITIAL_EPOCH
        self.target_timestamp_ms = 0
        self.state_partitions = StatePartitions()
        # Soft state: the last heartbeat found nothing to do for the group, and no record or topic has changed since.
        self.is_settled = False

    @property
    def state_name(self) -> str:
        return "Stable" if self.members else "Empty"

    @property
    def is_empty(self) -> bool:
        return not self.members

    def replay(self, key: ShareGroupKey, value: Message | None) -> None:
        """Apply any record except the group's own tombstone."""
        self.is_settled = False
        match key, value:
            case _, records.ShareGroupMetadataValue() as metadata:
                self.epoch, self.metadata_hash = metadata.epoch, metadata.metadata_hash
            case records.ShareGroupMemberMetadataKey(member_id=member_id), records.ShareGroupMemberMetadataValue() as member:
                self.members[member_id] = replace(
                    self._member(member_id),
                    rack_id=member.rack_id,
                    client_id=member.client_id,
                    client_host=member.client_host,
                    topic_names=frozenset(member.subscribed_topic_names),
                )
            case records.ShareGroupMemberMetadataKey(member_id=member_id), None:
                self.members.pop(member_id, None)
            case records.ShareGroupCurrentMemberAssignmentKey(member_id=member_id), records.ShareGroupCurrentMemberAssignmentValue() as it:
                self.members[member_id] = replace(
                    self._member(member_id),
                    epoch=it.member_epoch,
                    previous_epoch=it.previous_member_epoch,
                    assigned=_partitions_of(it.assigned_partitions),
                )
            case records.ShareGroupTargetAssignmentMemberKey(
                member_id=member_id
            ), records.ShareGroupTargetAssignmentMemberValue() as target:
                self.targets[member_id] = _partitions_of(target.topic_partitions)
            case records.ShareGroupTargetAssignmentMemberKey(member_id=member_id), None:
                self.targets.pop(member_id, None)
            case _, records.ShareGroupTargetAssignmentMetadataValue() as assignment:
                self.target_epoch, self.target_timestamp_ms = assignment.assignment_epoch, assignment.assignment_timestamp
            case _, records.ShareGroupStatePartitionMetadataValue() as state:
                self.state_partitions = StatePartitions(
                    initializing=_partitions_of(state.initializing_topics),
                    initialized=_partitions_of(state.initialized_topics),
                    deleting=frozenset(topic.topic_id for topic in state.deleting_topics),
                )
            # The other tombstones are written in the same batch as the tombstone of the member or the group.

    def _member(self, member_id: str) -> ShareMember:
        return self.members.get(member_id) or ShareMember(member_id=member_id)

    def tombstones(self) -> list[CoordinatorRecord]:
        assert self.is_empty, "only empty groups are deleted"
        return [
            MessageRecord(records.ShareGroupTargetAssignmentMetadataKey(self.group_id), None),
            MessageRecord(records.ShareGroupStatePartitionMetadataKey(self.group_id), None),
            MessageRecord(records.ShareGroupMetadataKey(self.group_id), None),
        ]

    def refusal_of_deletion(self) -> ErrorCode:
        return ErrorCode.NON_EMPTY_GROUP if self.members else ErrorCode.NONE

    # The consumer offset APIs treat a share group as not found.

    def refusal_of_commit(self, member_id: str, instance_id: str | None, epoch: int, *, is_transactional: bool, version: int) -> ErrorCode:
        return ErrorCode.GROUP_ID_NOT_FOUND

    def refusal_of_partition_commit(self, member_id: str, epoch: int, topic: str, topic_id: Uuid, partition: int) -> ErrorCode:
        return ErrorCode.GROUP_ID_NOT_FOUND

    def refusal_of_fetch(self, member_id: str | None, epoch: int) -> ErrorCode:
        return ErrorCode.GROUP_ID_NOT_FOUND

    def refusal_of_offset_deletion(self) -> ErrorCode:
        return ErrorCode.GROUP_ID_NOT_FOUND

    def is_subscribed_to(self, topic: str) -> bool:
        return any(topic in member.topic_names for member in self.members.values())

    def expiry_base_ms(self, committed: CommittedOffset) -> int | None:
        return None


class _TopicPartitions(Protocol):
    topic_id: Uuid
    partitions: list[int]


def _partitions_of(topics: Iterable[_TopicPartitions]) -> Mapping[Uuid, frozenset[int]]:
    return {topic.topic_id: frozenset(topic.partitions) for topic in topics}
