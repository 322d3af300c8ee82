"""The group coordinator for one partition of `__consumer_offsets` (`GroupCoordinatorShard`).

It holds the groups and offsets, and dispatches requests by group type.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Sequence
from typing import Final, TypeVar, cast, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.base.steps import complete
from odradek.config.resource_type import ResourceType
from odradek.coordinator.deadlines import Deadlines
from odradek.coordinator.group.caller import Caller
from odradek.coordinator.group.classic import requests as classic_requests
from odradek.coordinator.group.classic.group import ClassicGroup, ClassicState
from odradek.coordinator.group.classic.join import ClassicJoin, refusal_of_request, without_repeated_protocols
from odradek.coordinator.group.classic.rebalance import ClassicRebalance, refused_join
from odradek.coordinator.group.consumer import describe as consumer_describe
from odradek.coordinator.group.consumer.background_assignment import BackgroundAssignments
from odradek.coordinator.group.consumer.group import CONSUMER_KEYS, ConsumerGroup, ConsumerKey
from odradek.coordinator.group.consumer.heartbeat import ConsumerHeartbeat
from odradek.coordinator.group.consumer.sessions import ConsumerSessions
from odradek.coordinator.group.consumer.steps import ConsumerSteps
from odradek.coordinator.group.group import Group, Groups
from odradek.coordinator.group.group_types import LOADER_BY_RECORD_TYPE, GroupType, GroupTypeClass
from odradek.coordinator.group.loading import GroupLoading
from odradek.coordinator.group.migration.classic_members import ClassicInConsumer
from odradek.coordinator.group.offsets.cleaning import TOMBSTONES_PER_PART_MAX, OffsetCleaning
from odradek.coordinator.group.offsets.commit_records import CommitRecord, GroupTopic
from odradek.coordinator.group.offsets.commit_request import CommitRequest
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.group.offsets.lag import GroupLag, LogEndOffsetOf, group_lag
from odradek.coordinator.group.offsets.plain_commits import PlainCommits
from odradek.coordinator.group.offsets.requests import OffsetRequests
from odradek.coordinator.group.offsets.store import OffsetsByTopic, OffsetStore
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.group.shard_parts import ShardParts
from odradek.coordinator.record import CoordinatorRecord, MessageRecord
from odradek.coordinator.shard import INLINE_ENTRIES_MAX, Moment, Outcome, Ticket, Unfinished
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.protocol.field_versions import DESCRIBE_GROUPS_ERROR_MESSAGE_SINCE
from odradek.protocol.internal_records import group as records
from odradek.protocol.message import Message
from odradek.protocol.messages.consumer_group_describe import ConsumerGroupDescribeResponse
from odradek.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from odradek.protocol.messages.delete_groups import DeletableGroupResult, DeleteGroupsResponse
from odradek.protocol.messages.describe_groups import DescribedGroup, DescribeGroupsResponse
from odradek.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from odradek.protocol.messages.join_group import JoinGroupRequest
from odradek.protocol.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse, MemberResponse
from odradek.protocol.messages.list_groups import ListedGroup
from odradek.protocol.messages.offset_commit import OffsetCommitRequest
from odradek.protocol.messages.offset_delete import OffsetDeleteRequest
from odradek.protocol.messages.offset_fetch import OffsetFetchRequestGroup
from odradek.protocol.messages.sync_group import SyncGroupRequest, SyncGroupResponse
from odradek.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest

ACTIONS_PER_TURN_MAX: Final = 8
_GROUP: Final = ResourceType.GROUP

Action = Callable[[Moment], Outcome]
AnyGroupType = TypeVar("AnyGroupType", bound=GroupType)


@final
class GroupShard:
    """A group coordinator shard. `settings` is called for every decision, and `rng` generates member ids."""

    def __init__(
        self, settings: Callable[[], GroupSettings], rng: random.Random, image: MetadataImage = EMPTY_IMAGE, *, is_inherited: bool = False
    ) -> None:
        """`image` is the metadata at the start of loading. It is used to detect topics that are deleted during loading.

        With `is_inherited`, another cluster wrote all records, so every member is connected to that one.
        """
        self._is_inherited = is_inherited
        self._settings = settings
        self._groups = Groups()
        self._offsets = OffsetStore()
        self._deadlines: Deadlines[Action] = Deadlines()
        self._rebalance = ClassicRebalance(self._groups, self._deadlines, settings)
        self._join = ClassicJoin(self._groups, self._rebalance, settings, rng)
        self._classic = classic_requests.ClassicRequests(self._rebalance)
        self._offset_requests = OffsetRequests(self._groups, self._offsets, self._rebalance, settings, lambda: self._image)
        self._cleaning = OffsetCleaning(
            self._groups, self._offsets, self._deadlines, settings, lambda: self._image, self._tombstones_of_group
        )
        # None after loading.
        self._loading: GroupLoading | None = GroupLoading()
        self._image = image
        self._sessions = ConsumerSessions(self._groups, self._deadlines, self._rebalance, self._settings_of, lambda: self._image)
        steps = ConsumerSteps(self._sessions, lambda: self._image, BackgroundAssignments(self._groups, self._deadlines))
        self._heartbeat = ConsumerHeartbeat(self._groups, self._sessions, steps, self._settings_of, lambda: self._image, rng)
        self._mixed = ClassicInConsumer(self._sessions, self._rebalance, steps, self._settings_of, lambda: self._image, rng)
        self._rng = rng
        self._types: dict[GroupTypeClass, GroupType] = {}
        # The group and topic of the last replayed record, if that was a non-transactional commit, and their committed offsets.
        self._last_topic: GroupTopic | None = None
        self._last_offsets: dict[int, CommittedOffset] = {}

    def of_type(self, type_class: Callable[[ShardParts], AnyGroupType]) -> AnyGroupType:
        """Return this shard's handler of share groups or streams groups, and create it on first use."""
        if type_class not in self._types:
            parts = ShardParts(
                groups=self._groups,
                deadlines=self._deadlines,
                rng=self._rng,
                settings=self._settings,
                image=lambda: self._image,
                remove=self._remove,
                tombstones_of=self._tombstones_of_group,
            )
            self._types[type_class] = type_class(parts)
        return cast(AnyGroupType, self._types[type_class])

    @property
    def groups(self) -> Groups:
        return self._groups

    @property
    def offsets(self) -> OffsetStore:
        return self._offsets

    def _settings_of(self, group_id: str) -> GroupSettings:
        return self._settings().for_group(self._image.configs.of(_GROUP, group_id))

    # Members of consumer groups

    def consumer_heartbeat(self, ticket: Ticket, request: ConsumerGroupHeartbeatRequest, caller: Caller, now: Moment) -> Outcome:
        return self._heartbeat.decide(ticket, request, caller, now)

    def describe_consumer(self, ticket: Ticket, group_id: str) -> Outcome:
        group = self._groups.get(group_id)
        if isinstance(group, ConsumerGroup):
            steps = consumer_describe.describe(group, self._image, self._settings_of(group_id).consumer_assignors[0])
            if group.size > INLINE_ENTRIES_MAX:
                return Outcome.respond(ticket, Unfinished(steps))
            return Outcome.respond(ticket, complete(steps))
        described = consumer_describe.not_found(group_id, is_of_another_kind=group is not None)
        return Outcome.respond(ticket, ConsumerGroupDescribeResponse(groups=[described]))

    # Members of classic groups

    def join(self, ticket: Ticket, request: JoinGroupRequest, caller: Caller, now: Moment) -> Outcome:
        code = refusal_of_request(request, self._settings())
        if code is not ErrorCode.NONE:
            return Outcome.respond(ticket, refused_join(code, request.member_id))
        without_repeated_protocols(request)
        group = self._groups.get(request.group_id)
        if group is not None and group.type_name in ("consumer", "streams") and group.is_empty:
            if request.member_id:
                # A member of an earlier group creates no group. Deleting this one would leave its offsets without a group.
                return Outcome.respond(ticket, refused_join(ErrorCode.UNKNOWN_MEMBER_ID, request.member_id))
            # The empty group becomes a classic group and keeps its offsets.
            tombstones = self._tombstones_of_group(group)
            self._groups.remove(request.group_id)
            outcome = Outcome(tombstones)
            outcome.add(self._join.create(ticket, request, caller, now))
            return outcome
        if isinstance(group, ConsumerGroup):
            return self._mixed.join(group, ticket, request, caller, now)
        if group is not None and not isinstance(group, ClassicGroup):
            return Outcome.respond(ticket, refused_join(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, ""))
        return self._join.decide(ticket, request, caller, now)

    def sync(self, ticket: Ticket, request: SyncGroupRequest, now: Moment) -> Outcome:
        group = self._groups.get(request.group_id)
        if not request.group_id:
            return Outcome.respond(ticket, SyncGroupResponse(error_code=ErrorCode.INVALID_GROUP_ID))
        if isinstance(group, ConsumerGroup):
            return self._mixed.sync(group, ticket, request, now)
        if not isinstance(group, ClassicGroup) or group.is_empty:
            return Outcome.respond(ticket, SyncGroupResponse(error_code=ErrorCode.UNKNOWN_MEMBER_ID))
        return self._classic.sync(group, ticket, request, now)

    def heartbeat(self, ticket: Ticket, request: HeartbeatRequest, now: Moment) -> Outcome:
        group = self._groups.get(request.group_id)
        if not request.group_id:
            return Outcome.respond(ticket, HeartbeatResponse(error_code=ErrorCode.INVALID_GROUP_ID))
        if isinstance(group, ConsumerGroup):
            return self._mixed.heartbeat(group, ticket, request, now)
        if not isinstance(group, ClassicGroup):
            return Outcome.respond(ticket, HeartbeatResponse(error_code=ErrorCode.UNKNOWN_MEMBER_ID))
        return self._classic.heartbeat(group, ticket, request, now)

    def leave(self, ticket: Ticket, request: LeaveGroupRequest, now: Moment) -> Outcome:
        group = self._groups.get(request.group_id)
        if not request.group_id:
            return Outcome.respond(ticket, LeaveGroupResponse(error_code=ErrorCode.INVALID_GROUP_ID))
        if isinstance(group, ConsumerGroup):
            return self._mixed.leave(group, ticket, request, now)
        if not isinstance(group, ClassicGroup):
            members = [
                MemberResponse(
                    member_id=member.member_id, group_instance_id=member.group_instance_id, error_code=ErrorCode.UNKNOWN_MEMBER_ID
                )
                for member in request.members
            ]
            return Outcome.respond(ticket, LeaveGroupResponse(members=members))
        return self._classic.leave(group, ticket, request, now)

    # Offsets

    def commit_offsets(self, ticket: Ticket, request: OffsetCommitRequest | CommitRequest, version: int, now: Moment) -> Outcome:
        return self._offset_requests.commit(ticket, request, version, now)

    def commit_offsets_in_transaction(self, ticket: Ticket, request: TxnOffsetCommitRequest, caller: Caller, now: Moment) -> Outcome:
        return self._offset_requests.commit_in_transaction(ticket, request, caller, now)

    def fetch_offsets(self, ticket: Ticket, request: OffsetFetchRequestGroup, *, is_stable_required: bool) -> Outcome:
        return self._offset_requests.fetch(ticket, request, is_stable_required=is_stable_required)

    def all_offsets(self, group_id: str, member_id: str | None, member_epoch: int, *, is_stable_required: bool) -> OffsetsByTopic | None:
        return self._offset_requests.all_offsets(group_id, member_id, member_epoch, is_stable_required=is_stable_required)

    def delete_offsets(self, ticket: Ticket, request: OffsetDeleteRequest) -> Outcome:
        return self._offset_requests.delete(ticket, request)

    # Group administration

    def lags(self, log_end_offset_of: LogEndOffsetOf) -> Iterator[GroupLag]:
        """Yield the lag of each group. Groups that are created or deleted during the iteration may be missed."""
        for group in self._groups:
            if group.type_name != "share":
                yield group_lag(group, self._offsets.of_group(group.group_id), log_end_offset_of)

    def list_groups(self, states: Sequence[str], types: Sequence[str]) -> list[ListedGroup]:
        """Return the groups that match `states` and `types`, ignoring case. An empty filter matches all groups."""
        # Kafka's filter spells the state NotReady of streams groups as not_ready.
        wanted_states = {state.strip().lower().replace("not_ready", "notready") for state in states}
        wanted_types = {group_type.strip().lower() for group_type in types}
        return [
            ListedGroup(
                group_id=group.group_id,
                protocol_type=group.protocol_type or "",
                group_state=group.state_name,
                group_type=group.type_name,
            )
            for group in self._groups
            if (not wanted_states or group.state_name.lower() in wanted_states)
            and (not wanted_types or group.type_name.lower() in wanted_types)
        ]

    def describe_classic(self, ticket: Ticket, group_id: str, caller: Caller) -> Outcome:
        group = self._groups.get(group_id)
        if isinstance(group, ClassicGroup):
            described = classic_requests.describe(group)
        else:
            described = DescribedGroup(group_id=group_id, group_state=ClassicState.DEAD.value)
            if caller.api_version >= DESCRIBE_GROUPS_ERROR_MESSAGE_SINCE:
                described.error_code = ErrorCode.GROUP_ID_NOT_FOUND
                described.error_message = f"Group {group_id} not found." if group is None else f"Group {group_id} is not a classic group."
        return Outcome.respond(ticket, DescribeGroupsResponse(groups=[described]))

    def delete_group(self, ticket: Ticket, group_id: str) -> Outcome:
        """Delete an empty group and all its offsets."""
        group = self._groups.get(group_id)
        code = ErrorCode.GROUP_ID_NOT_FOUND if group is None else group.refusal_of_deletion()
        outcome = Outcome.respond(ticket, DeleteGroupsResponse(results=[DeletableGroupResult(group_id=group_id, error_code=code)]))
        if group is not None and code is ErrorCode.NONE:
            outcome.records += self._offset_requests.tombstones_of_all(group_id)
            outcome.records += self._tombstones_of_group(group)
        return outcome

    def _tombstones_of_group(self, group: Group) -> list[CoordinatorRecord]:
        if isinstance(group, ClassicGroup):
            self._rebalance.forget_all(group)
        elif isinstance(group, ConsumerGroup):
            for member_id in group.members:
                self._sessions.forget(group.group_id, member_id)
        for group_type in self._types.values():
            group_type.forget(group)
        return group.tombstones()

    # State

    def gatherer(self) -> PlainCommits:
        """Return the collector for offset commits, the only records that are numerous."""
        assert self._loading is not None
        return self._loading.commits

    def replay_gathered(self) -> Iterator[int]:
        assert self._loading is not None
        return self._loading.finish(self._groups, self._offsets)

    def replay(self, record: CoordinatorRecord, *, offset: int, producer_id: int) -> None:
        if isinstance(record, CommitRecord):
            self._replay_commit(record, offset, producer_id)
            return
        self._last_topic = None
        assert isinstance(record, MessageRecord)
        key, value = record.key, record.value
        if isinstance(key, records.OffsetCommitKey):
            assert value is None or isinstance(value, records.OffsetCommitValue)
            self._replay_offset(key.group, key.topic, key.partition, _committed(value, offset), offset, producer_id)
        elif isinstance(key, records.GroupMetadataKey):
            assert value is None or isinstance(value, records.GroupMetadataValue)
            if value is None:
                self._remove(key.group, offset)
            else:
                self._groups.put(ClassicGroup.of_record(key.group, value))
        elif isinstance(key, CONSUMER_KEYS):
            self._replay_consumer(key, value, offset)
        elif isinstance(key, records.LegacyOffsetCommitKey):
            assert value is None or isinstance(value, records.LegacyOffsetCommitValue)
            self._replay_offset(key.group, key.topic, key.partition, _committed(_of_legacy(value), offset), offset, producer_id)
        elif key.API_KEY in LOADER_BY_RECORD_TYPE:
            self.of_type(LOADER_BY_RECORD_TYPE[key.API_KEY]()).replay(key, value, offset)

    def _replay_commit(self, record: CommitRecord, offset: int, producer_id: int) -> None:
        """The records of one request and topic share their `GroupTopic`, so only the first looks up the group and its offsets."""
        of = record.of
        if of is self._last_topic:
            self._last_offsets[record.partition] = record.committed_at(offset)
            return
        self._replay_offset(of.group_id, of.topic, record.partition, record.committed_at(offset), offset, producer_id)
        if producer_id == NO_PRODUCER_ID:
            self._last_topic = of
            self._last_offsets = self._offsets.of_topic(of.group_id, of.topic)

    def _replay_consumer(self, key: ConsumerKey, value: Message | None, offset: int) -> None:
        """Replay a consumer group record. The first record that is not a tombstone creates the group."""
        group = self._groups.get(key.group_id)
        if not isinstance(group, ConsumerGroup):
            if value is None or isinstance(key, records.ConsumerGroupPartitionMetadataKey):
                return
            group = ConsumerGroup(key.group_id)
            self._groups.put(group)
        if isinstance(key, records.ConsumerGroupMetadataKey) and value is None:
            self._remove(key.group_id, offset)
            return
        group.replay(key, value)

    def _remove(self, group_id: str, offset: int) -> None:
        self._groups.remove(group_id)
        if self._loading is not None:
            self._loading.note_removed(group_id, offset)

    def _replay_offset(
        self, group_id: str, topic: str, partition: int, committed: CommittedOffset | None, offset: int, producer_id: int
    ) -> None:
        if committed is not None:
            self._ensure_group(group_id, committed.commit_timestamp_ms, offset)
        elif self._loading is not None:
            self._loading.note_forgotten(group_id, topic, partition, offset)
        self._offsets.replay(group_id, topic, partition, committed, producer_id)

    def _ensure_group(self, group_id: str, commit_timestamp_ms: int, record_offset: int) -> None:
        if self._groups.get(group_id) is None:
            # Create a simple group, which only stores offsets.
            group = ClassicGroup(group_id, commit_timestamp_ms)
            self._groups.put(group)
            if self._loading is not None:
                self._loading.note_made(group, record_offset)

    def replay_end_of_transaction(self, producer_id: int, *, is_committed: bool) -> None:
        self._offsets.end_transaction(producer_id, is_committed=is_committed)

    def on_loaded(self, image: MetadataImage, now: Moment) -> Outcome:
        """Start coordinating. Every member gets a full session timeout to contact this coordinator, unless it is inherited."""
        deleted = {topic.name: topic.id for topic in self._image.topics.by_name.values() if topic.id not in image.topics.by_id}
        self._loading = None
        self._image = image
        outcome = Outcome(self._cleaning.on_topics_deleted(deleted, now), is_atomic=False)
        settings = self._settings()
        for group in self._groups:
            if isinstance(group, ConsumerGroup):
                self._sessions.begin(group, now)
            if not isinstance(group, ClassicGroup):
                continue
            for member in group.members.values():
                self._rebalance.keep_alive(group, member, now)
            if group.is_rebalance_due or len(group.members) > settings.members_max:
                # An oversized group rebalances so that the members that must leave can still commit.
                self._rebalance.prepare(group, now, outcome)
        for group_type in self._types.values():
            group_type.on_loaded(now)
        if self._is_inherited:
            self._deadlines.bring_forward(now.monotonic_ms)
        self._cleaning.begin(now)
        return outcome

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage, now: Moment) -> Iterator[Outcome]:
        """Delete the offsets of deleted topics. Affected groups refresh their topic metadata on the next heartbeat."""
        self._image = image
        self._refresh_groups(delta)
        deleted = {topic.name: topic.id for topic in delta.topics.deleted_topics.values()}
        tombstones = self._cleaning.on_topics_deleted(deleted, now)
        for first in range(0, len(tombstones), TOMBSTONES_PER_PART_MAX):
            yield Outcome(tombstones[first : first + TOMBSTONES_PER_PART_MAX], is_atomic=False)
        for group_type in list(self._types.values()):
            yield from group_type.on_metadata_update(delta, now)

    def _refresh_groups(self, delta: MetadataDelta) -> None:
        changed = {topic.name for topic in delta.topics.changed_topics.values()}
        changed.update(topic.name for topic in delta.topics.deleted_topics.values())
        if not changed:
            return
        for group in self._groups:
            if isinstance(group, ConsumerGroup) and (group.regex_counts or not changed.isdisjoint(group.subscribed_names())):
                group.metadata_deadline_ms = 0

    # Timers

    def next_deadline_ms(self) -> int | None:
        return self._deadlines.next_ms()

    def act_on_time(self, now: Moment) -> Iterator[Outcome]:
        """Run a few due actions and leave the rest for a later turn, because a thousand sessions may expire together."""
        for _ in range(ACTIONS_PER_TURN_MAX):
            action = self._deadlines.take_due(now.monotonic_ms)
            if action is None:
                break
            yield action(now)


def _committed(value: records.OffsetCommitValue | None, record_offset: int) -> CommittedOffset | None:
    if value is None:
        return None
    return CommittedOffset(
        value.offset,
        value.leader_epoch,
        value.metadata,
        value.commit_timestamp,
        value.expire_timestamp,
        value.topic_id,
        record_offset,
    )


def _of_legacy(value: records.LegacyOffsetCommitValue | None) -> records.OffsetCommitValue | None:
    if value is None:
        return None
    return records.OffsetCommitValue(offset=value.offset, metadata=value.metadata, commit_timestamp=value.commit_timestamp)
