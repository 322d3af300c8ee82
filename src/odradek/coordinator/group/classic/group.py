"""The state of a classic group: members, leader and rebalance state (`ClassicGroup.java`).

The `join` and `requests` modules handle requests, and `rebalance` drives the group through rebalances. Only the contents of
`GroupMetadataValue` are persisted, so a reloaded group is Stable or Empty.

Invariants: `supporters` counts the members that support each protocol name; the leader and every static member are in `members`.
"""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Iterable, Sequence
from enum import Enum
from typing import Final, final

from odradek.base.error_codes import NO_ERROR, ErrorCode
from odradek.base.errors import ProtocolViolation
from odradek.base.identifiers import Uuid
from odradek.base.java_hashes import in_hash_map_order
from odradek.coordinator.group import records
from odradek.coordinator.group.classic import consumer_metadata as consumer_embedding
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.record import CoordinatorRecord
from odradek.coordinator.shard import Ticket
from odradek.protocol.internal_records.group import GroupMetadataValue, MemberMetadata

CONSUMER_PROTOCOL_TYPE: Final = "consumer"
NO_GENERATION: Final = -1


class ClassicState(Enum):
    """Classic group states, named as in ListGroups and DescribeGroups."""

    EMPTY = "Empty"
    PREPARING_REBALANCE = "PreparingRebalance"
    COMPLETING_REBALANCE = "CompletingRebalance"
    STABLE = "Stable"
    DEAD = "Dead"


# For commits and heartbeats, to which the lookup of an enum member costs 600 instructions.
PREPARING_REBALANCE: Final = ClassicState.PREPARING_REBALANCE
COMPLETING_REBALANCE: Final = ClassicState.COMPLETING_REBALANCE
DEAD: Final = ClassicState.DEAD

# The valid previous states of each state.
STATES_BEFORE: Final = {
    ClassicState.EMPTY: {ClassicState.PREPARING_REBALANCE},
    ClassicState.PREPARING_REBALANCE: {ClassicState.STABLE, ClassicState.COMPLETING_REBALANCE, ClassicState.EMPTY},
    ClassicState.COMPLETING_REBALANCE: {ClassicState.PREPARING_REBALANCE},
    ClassicState.STABLE: {ClassicState.COMPLETING_REBALANCE},
    ClassicState.DEAD: set(ClassicState),
}

# A member's supported protocols as (name, metadata), in order of preference.
Protocols = Sequence[tuple[str, bytes]]


def metadata_bytes_of(protocols: Protocols) -> int:
    """Return the total size of the names and metadata."""
    return sum(len(name) + len(metadata) for name, metadata in protocols)


@final
class ClassicMember:
    """A classic group member. The tickets identify its pending JoinGroup and SyncGroup requests."""

    __slots__ = (
        "assignment",
        "client_host",
        "client_id",
        "instance_id",
        "is_new",
        "join_ticket",
        "member_id",
        "protocols",
        "rebalance_timeout_ms",
        "session_timeout_ms",
        "sync_ticket",
    )

    def __init__(
        self,
        member_id: str,
        *,
        instance_id: str | None,
        client_id: str,
        client_host: str,
        rebalance_timeout_ms: int,
        session_timeout_ms: int,
        protocols: Protocols,
        assignment: bytes = b"",
    ) -> None:
        self.member_id = member_id
        self.instance_id = instance_id
        self.client_id = client_id
        self.client_host = client_host
        self.rebalance_timeout_ms = rebalance_timeout_ms
        self.session_timeout_ms = session_timeout_ms
        self.protocols = list(protocols)
        self.assignment = assignment
        self.join_ticket: Ticket | None = None
        self.sync_ticket: Ticket | None = None
        # True until its first JoinGroup is answered. A new member can time out even while that request is pending.
        self.is_new = False

    @property
    def is_static(self) -> bool:
        return self.instance_id is not None

    @property
    def is_awaiting_join(self) -> bool:
        return self.join_ticket is not None

    @property
    def has_satisfied_heartbeat(self) -> bool:
        """Whether the member counts as alive without heartbeats because it is waiting for the coordinator."""
        return not self.is_new and (self.join_ticket is not None or self.sync_ticket is not None)

    @property
    def metadata_bytes(self) -> int:
        return metadata_bytes_of(self.protocols)

    def metadata(self, protocol: str | None) -> bytes:
        """Return the member's metadata for `protocol`, which it must support."""
        for name, metadata in self.protocols:
            if name == protocol:
                return metadata
        raise KeyError(f"member {self.member_id} does not offer {protocol}")

    def subscription(self, protocol: str | None) -> bytes:
        """Like `metadata`, but fall back to the preferred protocol if `protocol` was dropped, as during an assignor change.

        Kafka's consumers list the same topics for every protocol.
        """
        return next((metadata for name, metadata in self.protocols if name == protocol), self.protocols[0][1])

    def vote(self, candidates: Iterable[str]) -> str:
        """Return the member's preferred protocol among `candidates`. It must support at least one."""
        return next(name for name, _ in self.protocols if name in candidates)


@final
class ClassicGroup:
    """A classic group. `state_since_ms` is wall-clock time, or None if an old record did not include it."""

    type_name: Final = "classic"

    __slots__ = (
        "awaiting_join",
        "generation",
        "group_id",
        "is_rebalance_due",
        "leader_id",
        "members",
        "metadata_bytes",
        "newest_member_ms",
        "pending_members",
        "pending_sync_members",
        "previous_state",
        "protocol_name",
        "protocol_type",
        "state",
        "state_since_ms",
        "static_members",
        "subscribed_topics",
        "supporters",
    )

    def __init__(self, group_id: str, now_ms: int | None) -> None:
        self.group_id = group_id
        self.state = ClassicState.EMPTY
        self.previous_state = ClassicState.DEAD
        self.state_since_ms = now_ms
        self.generation = 0
        self.protocol_type: str | None = None
        self.protocol_name: str | None = None
        self.leader_id: str | None = None
        self.members: dict[str, ClassicMember] = {}
        # Member id by instance id.
        self.static_members: dict[str, str] = {}
        # Members with a pending JoinGroup. Tracked instead of counted on each join, because ten thousand members may join.
        self.awaiting_join: set[str] = set()
        # Clients that were given a member id and have not rejoined with it, oldest first.
        self.pending_members: OrderedDict[str, None] = OrderedDict()
        # Members that received a JoinGroup response and have not sent SyncGroup.
        self.pending_sync_members: dict[str, None] = {}
        self.supporters: Counter[str] = Counter()
        # The total over all protocols of all members.
        self.metadata_bytes = 0
        # None if the subscriptions are unknown.
        self.subscribed_topics: frozenset[str] | None = None
        # Monotonic time of the latest join during the initial rebalance delay.
        self.newest_member_ms = 0
        # Whether the group was loaded during a rebalance that its members have not been notified of.
        self.is_rebalance_due = False

    @classmethod
    def of_record(cls, group_id: str, value: GroupMetadataValue) -> ClassicGroup:
        """Build a group from its record. The group is Stable if it has members, otherwise Empty."""
        group = cls(group_id, value.current_state_timestamp if value.current_state_timestamp != -1 else None)
        group.generation = value.generation
        group.protocol_type = value.protocol_type or None
        group.protocol_name = value.protocol
        # Ignore a leader that is not a member. Only a corrupt record names one.
        group.leader_id = value.leader if any(member.member_id == value.leader for member in value.members) else None
        group.is_rebalance_due = bool(value.members) and group.leader_id is None
        if value.members:
            group.state = ClassicState.STABLE
        for member in value.members:
            group._enter(
                ClassicMember(
                    member.member_id,
                    instance_id=member.group_instance_id,
                    client_id=member.client_id,
                    client_host=member.client_host,
                    rebalance_timeout_ms=member.session_timeout if member.rebalance_timeout == -1 else member.rebalance_timeout,
                    session_timeout_ms=member.session_timeout,
                    protocols=[(value.protocol or "", member.subscription)],
                    assignment=member.assignment,
                )
            )
        group.subscribed_topics = group.find_subscribed_topics()
        return group

    # Queries

    @property
    def state_name(self) -> str:
        return self.state.value

    @property
    def is_empty(self) -> bool:
        return self.state is ClassicState.EMPTY

    @property
    def uses_consumer_protocol(self) -> bool:
        """Whether the members use the embedded consumer protocol, whose metadata the coordinator can parse."""
        return self.protocol_type == CONSUMER_PROTOCOL_TYPE

    @property
    def rebalance_timeout_ms(self) -> int:
        """The largest rebalance timeout of any member."""
        return max((member.rebalance_timeout_ms for member in self.members.values()), default=0)

    @property
    def has_all_members_joined(self) -> bool:
        return not self.pending_members and len(self.awaiting_join) == len(self.members)

    @property
    def can_rebalance(self) -> bool:
        return self.state in STATES_BEFORE[ClassicState.PREPARING_REBALANCE]

    def is_leader(self, member_id: str) -> bool:
        return self.leader_id == member_id

    def supports(self, protocol_type: str, names: Iterable[str]) -> bool:
        """Whether a member with these protocols is compatible with all current members."""
        if self.state is ClassicState.EMPTY:
            return bool(protocol_type) and any(True for _ in names)
        return self.protocol_type == protocol_type and any(self.supporters[name] == len(self.members) for name in names)

    # Changes

    def transition_to(self, state: ClassicState, now_ms: int) -> None:
        assert self.state in STATES_BEFORE[state], f"group {self.group_id} cannot go from {self.state.value} to {state.value}"
        self.previous_state = self.state
        self.state = state
        self.state_since_ms = now_ms

    def add(self, member: ClassicMember, protocol_type: str) -> None:
        """Add a new member whose protocols the group supports."""
        if not self.members:
            self.protocol_type = protocol_type
        self._enter(member)
        self.pending_members.pop(member.member_id, None)

    def await_join(self, member: ClassicMember, ticket: Ticket) -> None:
        """Hold the member's JoinGroup until the join phase completes."""
        assert member.join_ticket is None, f"member {member.member_id} has two pending JoinGroup requests"
        member.join_ticket = ticket
        self.awaiting_join.add(member.member_id)

    def take_join_ticket(self, member: ClassicMember) -> Ticket | None:
        """Remove and return the member's pending JoinGroup ticket, if any. The member may already have left the group."""
        ticket, member.join_ticket = member.join_ticket, None
        self.awaiting_join.discard(member.member_id)
        return ticket

    def remove(self, member_id: str) -> None:
        """Remove a member or a pending member."""
        member = self.members.pop(member_id, None)
        self.awaiting_join.discard(member_id)
        if member is not None:
            self.supporters.subtract(name for name, _ in member.protocols)
            self.metadata_bytes -= member.metadata_bytes
            if member.instance_id is not None:
                self.static_members.pop(member.instance_id, None)
        if self.is_leader(member_id):
            self.leader_id = next(iter(self.members), None)
        self.pending_members.pop(member_id, None)
        self.pending_sync_members.pop(member_id, None)

    def replace_static_member(self, instance_id: str, new_member_id: str) -> tuple[ClassicMember, ClassicMember]:
        """Replace a static member that rejoins under a new member id. Return (old, new); the old member keeps its tickets."""
        old = self.members[self.static_members[instance_id]]
        new = ClassicMember(
            new_member_id,
            instance_id=instance_id,
            client_id=old.client_id,
            client_host=old.client_host,
            rebalance_timeout_ms=old.rebalance_timeout_ms,
            session_timeout_ms=old.session_timeout_ms,
            protocols=old.protocols,
            assignment=old.assignment,
        )
        del self.members[old.member_id]
        self.members[new_member_id] = new
        self.awaiting_join.discard(old.member_id)
        if self.is_leader(old.member_id):
            self.leader_id = new_member_id
        self.static_members[instance_id] = new_member_id
        return old, new

    def update_protocols(self, member: ClassicMember, protocols: Protocols) -> None:
        self.supporters.subtract(name for name, _ in member.protocols)
        self.metadata_bytes += metadata_bytes_of(protocols) - member.metadata_bytes
        member.protocols = list(protocols)
        self.supporters.update(name for name, _ in member.protocols)

    def elect_joined_leader(self) -> bool:
        """Ensure that the leader is a member that has rejoined. Return False if no member has."""
        if self.leader_id is None:
            return False
        if self.members[self.leader_id].is_awaiting_join:
            return True
        joined = next((member.member_id for member in self.members.values() if member.is_awaiting_join), None)
        if joined is None:
            return False
        self.leader_id = joined
        return True

    def select_protocol(self) -> str:
        """Return the protocol with the most votes among those that all members support. A tie is broken as in Kafka."""
        candidates = {name for name, count in self.supporters.items() if count == len(self.members)}
        votes = Counter(member.vote(candidates) for member in self.members.values())
        return max(in_hash_map_order(votes), key=votes.__getitem__)

    def begin_next_generation(self, now_ms: int) -> None:
        """Start the next generation with the current members."""
        self.generation += 1
        if self.members:
            self.protocol_name = self.select_protocol()
            self.subscribed_topics = self.find_subscribed_topics()
            self.transition_to(ClassicState.COMPLETING_REBALANCE, now_ms)
        else:
            self.protocol_name = None
            self.subscribed_topics = self.find_subscribed_topics()
            self.transition_to(ClassicState.EMPTY, now_ms)
        self.pending_sync_members.clear()

    def find_subscribed_topics(self) -> frozenset[str] | None:
        """Return the topics that the members subscribe to, or None if the subscriptions cannot be parsed."""
        if not self.uses_consumer_protocol:
            return None
        if not self.members:
            return frozenset()
        if self.protocol_name is None:
            return None
        found: set[str] = set()
        for member in self.members.values():
            topics = self.topics_of(member)
            if topics is None:
                return None
            found |= topics
        return frozenset(found)

    def topics_of(self, member: ClassicMember) -> frozenset[str] | None:
        """Return the topics that a member subscribes to, or None if its subscription cannot be parsed."""
        if not self.uses_consumer_protocol or self.protocol_name is None:
            return None
        try:
            return frozenset(consumer_embedding.subscribed_topics(member.subscription(self.protocol_name)))
        except ProtocolViolation:
            return None

    def _enter(self, member: ClassicMember) -> None:
        if member.instance_id is not None:
            self.static_members[member.instance_id] = member.member_id
        if self.leader_id is None:
            self.leader_id = member.member_id
        self.members[member.member_id] = member
        self.metadata_bytes += member.metadata_bytes
        self.supporters.update(name for name, _ in member.protocols)

    # Validation

    def refusal_of_member(self, member_id: str, instance_id: str | None) -> ErrorCode:
        """Validate the member id and instance id. Return NONE if they identify a member."""
        if instance_id is not None:
            known = self.static_members.get(instance_id)
            if known is None:
                return ErrorCode.UNKNOWN_MEMBER_ID
            if known != member_id:
                return ErrorCode.FENCED_INSTANCE_ID
        return NO_ERROR if member_id in self.members else ErrorCode.UNKNOWN_MEMBER_ID

    def refusal_of_commit(self, member_id: str, instance_id: str | None, epoch: int, *, is_transactional: bool, version: int) -> ErrorCode:
        if self.state is DEAD:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE
        if epoch < 0 and self.state is ClassicState.EMPTY:
            # An admin client or a consumer without group management may commit while the group is empty.
            return NO_ERROR
        if not member_id and not is_transactional:
            # librdkafka drops its member id when its session times out, and can then still send a queued commit with its instance id.
            # Apache Kafka returns FENCED_INSTANCE_ID, which is fatal, although no other consumer has that instance id.
            return ErrorCode.UNKNOWN_MEMBER_ID
        if epoch >= 0 or member_id or instance_id is not None:
            code = self.refusal_of_member(member_id, instance_id)
            if code is not NO_ERROR:
                return code
            if epoch != self.generation:
                return ErrorCode.ILLEGAL_GENERATION
        if not is_transactional and self.state is COMPLETING_REBALANCE:
            # The member knows the new generation, but its partitions may have been reassigned.
            return ErrorCode.REBALANCE_IN_PROGRESS
        return NO_ERROR

    def refusal_of_partition_commit(self, member_id: str, epoch: int, topic: str, topic_id: Uuid, partition: int) -> ErrorCode:
        return NO_ERROR

    def refusal_of_fetch(self, member_id: str | None, epoch: int) -> ErrorCode:
        return ErrorCode.GROUP_ID_NOT_FOUND if self.state is ClassicState.DEAD else NO_ERROR

    def refusal_of_offset_deletion(self) -> ErrorCode:
        if self.state is ClassicState.DEAD:
            return ErrorCode.GROUP_ID_NOT_FOUND
        if self.state is not ClassicState.EMPTY and not self.uses_consumer_protocol:
            return ErrorCode.NON_EMPTY_GROUP
        return NO_ERROR

    def refusal_of_deletion(self) -> ErrorCode:
        if self.state is ClassicState.DEAD:
            return ErrorCode.GROUP_ID_NOT_FOUND
        return NO_ERROR if self.state is ClassicState.EMPTY else ErrorCode.NON_EMPTY_GROUP

    # Offsets

    def is_subscribed_to(self, topic: str) -> bool:
        if self.subscribed_topics is None:
            return self.uses_consumer_protocol
        return topic in self.subscribed_topics

    def expiry_base_ms(self, committed: CommittedOffset) -> int | None:
        if self.protocol_type is None:
            return committed.commit_timestamp_ms
        if self.state is ClassicState.EMPTY:
            return committed.commit_timestamp_ms if self.state_since_ms is None else self.state_since_ms
        if self.uses_consumer_protocol and self.subscribed_topics is not None and self.state is ClassicState.STABLE:
            return committed.commit_timestamp_ms
        return None

    # Records

    def record(self, *, is_rebalance_due: bool = False) -> CoordinatorRecord:
        """Build the GroupMetadata record of the current state.

        A group that has members but no leader is rebalanced on load (other coordinators tolerate such a record). This is needed after
        members of the consumer protocol have left, because nothing else would trigger the rebalance.
        """
        value = GroupMetadataValue(
            protocol_type=self.protocol_type or "",
            generation=self.generation,
            protocol=self.protocol_name,
            leader=None if is_rebalance_due else self.leader_id,
            current_state_timestamp=-1 if self.state_since_ms is None else self.state_since_ms,
            members=[
                MemberMetadata(
                    member_id=member.member_id,
                    group_instance_id=member.instance_id,
                    client_id=member.client_id,
                    client_host=member.client_host,
                    rebalance_timeout=member.rebalance_timeout_ms,
                    session_timeout=member.session_timeout_ms,
                    subscription=member.metadata(self.protocol_name),
                    assignment=member.assignment,
                )
                for member in self.members.values()
            ],
        )
        return records.group_metadata(self.group_id, value)

    def record_of_name(self) -> CoordinatorRecord:
        """Build the record that persists a new group before its first generation."""
        value = GroupMetadataValue(
            protocol=None, leader=None, current_state_timestamp=-1 if self.state_since_ms is None else self.state_since_ms
        )
        return records.group_metadata(self.group_id, value)

    def tombstones(self) -> list[CoordinatorRecord]:
        return [records.group_tombstone(self.group_id)]
