"""The state of a consumer group (KIP-848): members, target assignment and partition owners (`ConsumerGroup.java`).

Only `replay` changes the state, so a coordinator that loads the group has the same state as the one that wrote it. Only the metadata
refresh deadline (`metadata_deadline_ms`) and `is_target_too_large` are not persisted.

Invariants: a partition has at most one owner, and a member owns it until it has revoked it; every static member is in `members`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from enum import Enum
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.coordinator.group.assignment_interval import is_within_interval
from odradek.coordinator.group.assignors.assignor import NO_PARTITIONS, Partitions
from odradek.coordinator.group.consumer import records as consumer_records
from odradek.coordinator.group.consumer.member import ConsumerMember
from odradek.coordinator.group.consumer.reconciliation import OwnedPartitions
from odradek.coordinator.group.member_report import MemberReport
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.record import CoordinatorRecord
from odradek.protocol.internal_records import group as records
from odradek.protocol.message import Message

# The first OffsetCommit version that carries a member epoch.
EPOCH_IN_COMMIT_SINCE_VERSION: Final = 9
NO_EPOCH: Final = -1
# A new group starts at this epoch with an empty target assignment, so that a member can have a valid epoch before the first target is
# computed. The first assignment has the next epoch (KAFKA-20268).
INITIAL_EPOCH: Final = 1
NO_NAMES: Final[frozenset[str]] = frozenset()
ASSIGNORS_IN_ORDER: Final = ("uniform", "range")


ConsumerKey = (
    records.ConsumerGroupMetadataKey
    | records.ConsumerGroupPartitionMetadataKey
    | records.ConsumerGroupMemberMetadataKey
    | records.ConsumerGroupTargetAssignmentMetadataKey
    | records.ConsumerGroupTargetAssignmentMemberKey
    | records.ConsumerGroupCurrentMemberAssignmentKey
    | records.ConsumerGroupRegularExpressionKey
)
CONSUMER_KEYS: Final = (
    records.ConsumerGroupMetadataKey,
    records.ConsumerGroupPartitionMetadataKey,
    records.ConsumerGroupMemberMetadataKey,
    records.ConsumerGroupTargetAssignmentMetadataKey,
    records.ConsumerGroupTargetAssignmentMemberKey,
    records.ConsumerGroupCurrentMemberAssignmentKey,
    records.ConsumerGroupRegularExpressionKey,
)


class ConsumerState(Enum):
    """Consumer group states, named as in ListGroups."""

    EMPTY = "Empty"
    ASSIGNING = "Assigning"
    RECONCILING = "Reconciling"
    STABLE = "Stable"


@final
class ConsumerGroup:
    type_name: Final = "consumer"
    protocol_type: Final = "consumer"

    __slots__ = (
        "_names_by_regex",
        "_owners",
        "_said_names",
        "_subscribed_names",
        "classic_count",
        "classic_supporters",
        "epoch",
        "group_id",
        "is_target_too_large",
        "members",
        "metadata_deadline_ms",
        "metadata_hash",
        "regex_counts",
        "reports",
        "resolved_regexes",
        "static_members",
        "target_epoch",
        "target_timestamp_ms",
        "targets",
    )

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.epoch = INITIAL_EPOCH
        self.metadata_hash = 0
        self.members: dict[str, ConsumerMember] = {}
        self.reports: dict[str, MemberReport[OwnedPartitions]] = {}
        # Member id by instance id.
        self.static_members: dict[str, str] = {}
        self.target_epoch = INITIAL_EPOCH
        self.target_timestamp_ms = 0
        self.targets: dict[str, Partitions] = {}
        # Whether a background assignment did not fit into a batch. Heartbeats then compute it, so that the members get the error.
        self.is_target_too_large = False
        # The topics that each regular expression resolved to.
        self.resolved_regexes: dict[str, records.ConsumerGroupRegularExpressionValue] = {}
        # Monotonic time after which the next heartbeat refreshes the topic metadata. It is due immediately after loading.
        self.metadata_deadline_ms = 0
        # The number of members that subscribe with each regular expression.
        self.regex_counts: Counter[str] = Counter()
        # The number of classic members, and how many of them support each protocol.
        self.classic_count = 0
        self.classic_supporters: Counter[str] = Counter()
        self._owners: dict[tuple[Uuid, int], str] = {}
        # The cached union of all subscriptions. Reset to None when a subscription changes.
        self._subscribed_names: frozenset[str] | None = None
        # Interns topic name sets, so that members with the same subscription share one set of possibly thousands of names.
        self._said_names: dict[frozenset[str], frozenset[str]] = {}
        self._names_by_regex: dict[str, frozenset[str]] = {}

    # Queries

    @property
    def state(self) -> ConsumerState:
        if not self.members:
            return ConsumerState.EMPTY
        if self.epoch > self.target_epoch:
            return ConsumerState.ASSIGNING
        if all(member.is_reconciled_to(self.target_epoch) for member in self.members.values()):
            return ConsumerState.STABLE
        return ConsumerState.RECONCILING

    @property
    def state_name(self) -> str:
        return self.state.value

    @property
    def is_empty(self) -> bool:
        return not self.members

    def target_of(self, member_id: str) -> Partitions:
        return self.targets.get(member_id, NO_PARTITIONS)

    def is_owned(self, topic: Uuid, partition: int) -> bool:
        """Whether the partition is assigned to a member or pending revocation."""
        return (topic, partition) in self._owners

    @property
    def size(self) -> int:
        """The number of members, owned partitions and targeted topics."""
        return len(self.members) + len(self._owners) + sum(map(len, self.targets.values()))

    def is_assigned_too_recently(self, interval_ms: int, now_ms: int) -> bool:
        """Whether the assignment interval has not elapsed yet."""
        return is_within_interval(self.target_timestamp_ms, interval_ms, now_ms)

    def is_waiting_for_release(self, member: ConsumerMember) -> bool:
        """Whether the member is waiting for another member to revoke a partition."""
        return any(
            self.is_owned(topic, index)
            for topic, target in self.target_of(member.member_id).items()
            for index in target - member.assigned.get(topic, {}).keys()
        )

    def static_member(self, instance_id: str) -> ConsumerMember | None:
        member_id = self.static_members.get(instance_id)
        return None if member_id is None else self.members[member_id]

    def supports_classic(self, protocol_type: str, names: Iterable[str]) -> bool:
        """Whether a member with these protocols is compatible with all classic members of the group."""
        return protocol_type == self.protocol_type and any(self.classic_supporters[name] == self.classic_count for name in names)

    def topics_by_regex(self, regex: str) -> frozenset[str]:
        """Return the topics that an expression resolved to, or an empty set if it is unresolved."""
        return self._names_by_regex.get(regex, NO_NAMES)

    def subscribed_names(self) -> frozenset[str]:
        """Return all subscribed topic names, including those matched by regular expressions."""
        if self._subscribed_names is None:
            self._subscribed_names = names_subscribed_by(self.members.values(), self.topics_by_regex)
        return self._subscribed_names

    def preferred_assignor(self, members: Iterable[ConsumerMember], default: str) -> str:
        """Return the assignor that most of `members` (the current or future members) request.

        On a tie, Apache Kafka prefers the assignor that no member requested before, then the first in `ASSIGNORS_IN_ORDER`.
        """
        votes = Counter(member.assignor for member in members if member.assignor)
        if len(votes) < 2:
            return next(iter(votes), default)
        asked_before = {member.assignor for member in self.members.values()}
        return min(votes, key=lambda name: (-votes[name], name in asked_before, ASSIGNORS_IN_ORDER.index(name)))

    # Validation

    def refusal_of_classic_member(self, member_id: str, instance_id: str | None) -> ErrorCode:
        """Validate the member id and instance id. Return NONE if they identify a classic member."""
        if instance_id is not None:
            known = self.static_members.get(instance_id)
            if known is not None and known != member_id:
                return ErrorCode.FENCED_INSTANCE_ID
            member = None if known is None else self.members[known]
        else:
            member = self.members.get(member_id)
        return ErrorCode.UNKNOWN_MEMBER_ID if member is None or member.classic is None else ErrorCode.NONE

    def refusal_of_commit(self, member_id: str, instance_id: str | None, epoch: int, *, is_transactional: bool, version: int) -> ErrorCode:
        if epoch < 0 and not self.members:
            # An admin client may set the offsets of an empty group.
            return ErrorCode.NONE
        if is_transactional and epoch == NO_EPOCH and not member_id and instance_id is None:
            return ErrorCode.NONE
        member = self.members.get(member_id)
        if member is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        if not is_transactional and member.classic is None and version < EPOCH_IN_COMMIT_SINCE_VERSION:
            return ErrorCode.UNSUPPORTED_VERSION
        return _wrong_epoch(member) if epoch > member.epoch else ErrorCode.NONE

    def refusal_of_partition_commit(self, member_id: str, epoch: int, topic: str, topic_id: Uuid, partition: int) -> ErrorCode:
        """Accept a commit from an older epoch if the member has owned the partition since that epoch (KIP-1251)."""
        member = self.members.get(member_id)
        if member is None or epoch == member.epoch:
            return ErrorCode.NONE
        since = member.assignment_epoch(topic_id, partition)
        return _wrong_epoch(member) if since is None or epoch < since else ErrorCode.NONE

    def refusal_of_fetch(self, member_id: str | None, epoch: int) -> ErrorCode:
        if member_id is None and epoch < 0:
            return ErrorCode.NONE
        member = self.members.get(member_id or "")
        if member is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        return ErrorCode.NONE if epoch == member.epoch else _wrong_epoch(member)

    def refusal_of_offset_deletion(self) -> ErrorCode:
        return ErrorCode.NONE

    def refusal_of_deletion(self) -> ErrorCode:
        return ErrorCode.NON_EMPTY_GROUP if self.members else ErrorCode.NONE

    # Offsets

    def is_subscribed_to(self, topic: str) -> bool:
        return topic in self.subscribed_names()

    def expiry_base_ms(self, committed: CommittedOffset) -> int | None:
        return committed.commit_timestamp_ms

    def tombstones(self) -> list[CoordinatorRecord]:
        return consumer_records.group_tombstones(self.group_id, self.members, self.resolved_regexes)

    # Replay

    def replay(self, key: ConsumerKey, value: Message | None) -> None:
        """Apply a record of this group. The partition rack metadata that older releases wrote is ignored."""
        match key, value:
            case records.ConsumerGroupMetadataKey(), records.ConsumerGroupMetadataValue():
                self.epoch, self.metadata_hash = value.epoch, value.metadata_hash
            case records.ConsumerGroupMemberMetadataKey(), None | records.ConsumerGroupMemberMetadataValue():
                self.replay_member(key.member_id, value)
            case records.ConsumerGroupTargetAssignmentMetadataKey(), None | records.ConsumerGroupTargetAssignmentMetadataValue():
                self.replay_target_epoch(value)
            case records.ConsumerGroupTargetAssignmentMemberKey(), None | records.ConsumerGroupTargetAssignmentMemberValue():
                self.replay_target(key.member_id, value)
            case records.ConsumerGroupCurrentMemberAssignmentKey(), None | records.ConsumerGroupCurrentMemberAssignmentValue():
                self.replay_current_assignment(key.member_id, value)
            case records.ConsumerGroupRegularExpressionKey(), None | records.ConsumerGroupRegularExpressionValue():
                self.replay_regex(key.regular_expression, value)

    def replay_member(self, member_id: str, value: records.ConsumerGroupMemberMetadataValue | None) -> None:
        """Apply a member's metadata record, or remove the member on a tombstone."""
        self._subscribed_names = None
        if value is None:
            self._release(self.members.pop(member_id, None))
            self.reports.pop(member_id, None)
            return
        before = self.members.get(member_id) or ConsumerMember(member_id=member_id)
        names = frozenset(value.subscribed_topic_names)
        if len(self._said_names) > 2 * len(self.members):
            self._said_names = {member.topic_names: member.topic_names for member in self.members.values()}
        self._put(
            replace(
                before,
                instance_id=value.instance_id,
                rack_id=value.rack_id,
                client_id=value.client_id,
                client_host=value.client_host,
                topic_names=self._said_names.setdefault(names, names),
                topic_regex=value.subscribed_topic_regex or "",
                rebalance_timeout_ms=value.rebalance_timeout_ms,
                assignor=value.server_assignor,
                classic=consumer_records.classic_of(value.classic_member_metadata),
            )
        )

    def replay_current_assignment(self, member_id: str, value: records.ConsumerGroupCurrentMemberAssignmentValue | None) -> None:
        """Apply a member's current assignment. A tombstone resets it to that of a new member."""
        before = self.members.get(member_id)
        if before is None:
            if value is None:
                return
            # After compaction, the member's metadata record can come later in the log than this one.
            before = ConsumerMember(member_id=member_id)
        if value is None:
            fresh = ConsumerMember(member_id=member_id)
            self._put(
                replace(
                    before,
                    epoch=fresh.epoch,
                    previous_epoch=fresh.previous_epoch,
                    state=fresh.state,
                    assigned=fresh.assigned,
                    pending_revocation=fresh.pending_revocation,
                )
            )
            return
        self._put(
            replace(
                before,
                epoch=value.member_epoch,
                previous_epoch=value.previous_member_epoch,
                state=consumer_records.state_of(value.state),
                assigned=consumer_records.assigned_of(value.assigned_partitions, value.member_epoch),
                pending_revocation=consumer_records.assigned_of(value.partitions_pending_revocation, value.member_epoch),
            )
        )

    def replay_target(self, member_id: str, value: records.ConsumerGroupTargetAssignmentMemberValue | None) -> None:
        if value is None:
            self.targets.pop(member_id, None)
        else:
            self.targets[member_id] = {entry.topic_id: frozenset(entry.partitions) for entry in value.topic_partitions}

    def replay_target_epoch(self, value: records.ConsumerGroupTargetAssignmentMetadataValue | None) -> None:
        self.is_target_too_large = False
        self.target_epoch = 0 if value is None else value.assignment_epoch
        self.target_timestamp_ms = 0 if value is None else value.assignment_timestamp

    def replay_regex(self, regex: str, value: records.ConsumerGroupRegularExpressionValue | None) -> None:
        if value is None:
            self.resolved_regexes.pop(regex, None)
            self._names_by_regex.pop(regex, None)
        else:
            self.resolved_regexes[regex] = value
            self._names_by_regex[regex] = frozenset(value.topics)
        self._subscribed_names = None

    def _put(self, member: ConsumerMember) -> None:
        self._release(self.members.get(member.member_id))
        self.members[member.member_id] = member
        if member.instance_id is not None:
            self.static_members[member.instance_id] = member.member_id
        if member.topic_regex:
            self.regex_counts[member.topic_regex] += 1
        if member.classic is not None:
            self.classic_count += 1
            self.classic_supporters.update(name for name, _ in member.classic.protocols)
        for assigned in (member.assigned, member.pending_revocation):
            for topic, partitions in assigned.items():
                for index in partitions:
                    self._owners[topic, index] = member.member_id

    def _release(self, member: ConsumerMember | None) -> None:
        """Remove the member from the counts, and release its partitions unless they already have another owner."""
        if member is None:
            return
        if member.instance_id is not None and self.static_members.get(member.instance_id) == member.member_id:
            del self.static_members[member.instance_id]
        if member.topic_regex:
            _count_down(self.regex_counts, member.topic_regex)
        if member.classic is not None:
            self.classic_count -= 1
            for name, _ in member.classic.protocols:
                _count_down(self.classic_supporters, name)
        for assigned in (member.assigned, member.pending_revocation):
            for topic, partitions in assigned.items():
                for index in partitions:
                    if self._owners.get((topic, index)) == member.member_id:
                        del self._owners[topic, index]


def names_subscribed_by(members: Collection[ConsumerMember], topics_by_regex: Callable[[str], frozenset[str]]) -> frozenset[str]:
    """Return the topic names that `members` subscribe to. Each distinct set is read once; a single set is reused as it is."""
    said = {member.topic_names for member in members}
    said.update([topics_by_regex(regex) for regex in {member.topic_regex for member in members} if regex])
    said.discard(NO_NAMES)
    return said.pop() if len(said) == 1 else NO_NAMES.union(*said)


def _count_down(counts: Counter[str], name: str) -> None:
    counts[name] -= 1
    if not counts[name]:
        del counts[name]


def _wrong_epoch(member: ConsumerMember) -> ErrorCode:
    """Return the epoch mismatch error of the member's protocol."""
    return ErrorCode.STALE_MEMBER_EPOCH if member.classic is None else ErrorCode.ILLEGAL_GENERATION
