"""Initializes, resets and deletes a share group's state in the share coordinator.

Each change has three steps: the shard records its intent and returns a `StateChange`, the broker sends it to the share coordinators, and
`finish` records the result. A group has one change in flight, so that a deletion and an initialization cannot overtake each other. Apache
Kafka allows them to overlap. An admin request that has to wait gets COORDINATOR_LOAD_IN_PROGRESS, which clients retry.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Set
from dataclasses import dataclass, field, replace
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.config.broker.share_group_settings import GROUP_SHARE_INITIALIZE_RETRY_INTERVAL_MS
from odradek.coordinator.group.shard_parts import ShardParts
from odradek.coordinator.group.share import records as share_records
from odradek.coordinator.group.share.assignor import Partitions
from odradek.coordinator.group.share.group import ShareGroup, StatePartitions, difference, union
from odradek.coordinator.record import CoordinatorRecord
from odradek.coordinator.shard import ACCEPTED, Moment, Outcome, Payload, Refusal, Ticket
from odradek.coordinator.share.state import UNSET, ShareKey
from odradek.metadata.feature_levels import SHARE_VERSION

# The delay before a heartbeat retries an initialization that has failed.
RETRY_BACKOFF_MS: Final = 1_000
# A level of `share.version`.
ADDED_PARTITIONS_FROM_START_SINCE: Final = 2


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class StateChange:
    """The share partitions to initialize, with their start offsets, or those to delete. `started_ms` is monotonic."""

    group_id: str
    started_ms: int
    state_epoch: int = UNSET
    start_offsets: Mapping[ShareKey, int] = field(default_factory=dict)
    deleted: Collection[ShareKey] = ()


def find_group(parts: ShardParts, group_id: str, *, may_create: bool = False) -> ShareGroup | Refusal:
    """Return the share group. A new one is added to the shard only when its first record is replayed."""
    group = parts.groups.get(group_id)
    if isinstance(group, ShareGroup):
        return group
    if group is not None:
        return Refusal(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} is not a share group.")
    if not may_create:
        return Refusal(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} not found.")
    groups_max = parts.settings().groups_max
    if len(parts.groups) >= groups_max:
        return Refusal(ErrorCode.GROUP_MAX_SIZE_REACHED, f"The coordinator has {groups_max} groups already.")
    return ShareGroup(group_id)


@final
class StateChanges:
    """The state changes of a shard's share groups. Admin requests respond with a `Payload` of a `StateChange`."""

    def __init__(self, parts: ShardParts) -> None:
        self._parts = parts
        self._in_flight: dict[str, StateChange] = {}
        self._retry_at_ms: dict[str, int] = {}
        # The partitions of a newly subscribed topic whose initialization has failed. Their retry must not mistake them for added ones.
        self._failed_first: dict[str, set[ShareKey]] = {}

    def in_flight(self, group_id: str, now: Moment) -> StateChange | None:
        """Return the group's unfinished change. One whose result never arrives is abandoned after the retry interval."""
        change = self._in_flight.get(group_id)
        timeout_ms = self._parts.settings().broker[GROUP_SHARE_INITIALIZE_RETRY_INTERVAL_MS]
        return change if change is not None and now.monotonic_ms < change.started_ms + timeout_ms else None

    def may_initialize(self, group_id: str, now: Moment) -> bool:
        return self.in_flight(group_id, now) is None and self._retry_at_ms.get(group_id, now.monotonic_ms) <= now.monotonic_ms

    def forget(self, group_id: str) -> None:
        self._in_flight.pop(group_id, None)
        self._retry_at_ms.pop(group_id, None)
        self._failed_first.pop(group_id, None)

    def initialize(self, group: ShareGroup, partitions: Partitions, epoch: int, now: Moment) -> tuple[StateChange, CoordinatorRecord]:
        """Start to initialize newly subscribed partitions. Their leaders choose the start offsets (`share.auto.offset.reset`).

        A further partition of a topic that the group has starts at 0, because `latest` would skip the records that it has received since
        it was added. That includes partitions that an offset reset has omitted, so clusters with `share.version` 1 keep their behaviour.
        """
        offsets = dict.fromkeys(_keys_of(group.group_id, partitions), UNSET)
        if self._parts.image().features.level(SHARE_VERSION) >= ADDED_PARTITIONS_FROM_START_SINCE:
            failed_first = self._failed_first.get(group.group_id, set())
            offsets |= {key: 0 for key in offsets if key not in failed_first and _is_added(key, group.state_partitions)}
        change = StateChange(group_id=group.group_id, started_ms=now.monotonic_ms, state_epoch=epoch, start_offsets=offsets)
        self._in_flight[group.group_id] = change
        return change, self._record(group, group.state_partitions.with_initializing(partitions))

    def alter_offsets(self, ticket: Ticket, group_id: str, start_offsets: Mapping[ShareKey, int], now: Moment) -> Outcome:
        """Start to reset existing partitions of an empty group. An unknown group is created."""
        group = self._idle_group(group_id, now, may_create=True)
        if isinstance(group, Refusal):
            return Outcome.respond(ticket, group)
        change = StateChange(group_id=group_id, started_ms=now.monotonic_ms, state_epoch=group.epoch, start_offsets=start_offsets)
        return self._start(ticket, group, change, group.state_partitions.with_initializing(_partitions_of(start_offsets)))

    def delete_offsets(self, ticket: Ticket, group_id: str, topic_ids: Set[Uuid] | None, now: Moment) -> Outcome:
        """Start to delete the state of an empty group for these topics, or for all if None. Topics without state are skipped."""
        group = self._idle_group(group_id, now, may_create=False)
        if isinstance(group, Refusal):
            return Outcome.respond(ticket, group)
        state, topics = group.state_partitions, self._parts.image().topics.by_id
        selected = state.topic_ids if topic_ids is None else state.topic_ids & topic_ids
        partitions = {topic: frozenset(topics[topic].partitions) for topic in selected if topic in topics}
        change = StateChange(group_id=group_id, started_ms=now.monotonic_ms, deleted=_keys_of(group_id, partitions))
        return self._start(ticket, group, change, replace(state.without_topics(selected), deleting=state.deleting | selected))

    def finish(self, ticket: Ticket, change: StateChange, failed: Set[ShareKey], now: Moment) -> Outcome:
        """Record the result. Failed partitions stay in their intermediate state, because their state may or may not exist."""
        group = self._parts.groups.get(change.group_id)
        if self._in_flight.get(change.group_id) is not change or not isinstance(group, ShareGroup):
            # The shard was reloaded or the change was abandoned. The next heartbeat or the admin client starts it again.
            return Outcome.refusal(ticket, ErrorCode.NOT_COORDINATOR)
        self.forget(group.group_id)
        if failed:
            self._retry_at_ms[group.group_id] = now.monotonic_ms + RETRY_BACKOFF_MS
            self._failed_first[group.group_id] = {key for key in failed if change.start_offsets.get(key) == UNSET}
        state = group.state_partitions
        # A topic that was deleted meanwhile is no longer initializing.
        done = _partitions_of([key for key in change.start_offsets if key not in failed and key.topic_id in state.initializing])
        deleted = {key.topic_id for key in change.deleted} - {key.topic_id for key in failed}
        state = StatePartitions(
            initializing=difference(state.initializing, done), initialized=union(state.initialized, done), deleting=state.deleting - deleted
        )
        return Outcome([] if state == group.state_partitions else [self._record(group, state)], [(ticket, ACCEPTED)])

    def drop_deleted_topics(self, group: ShareGroup) -> list[CoordinatorRecord]:
        """Stop tracking deleted topics. The share coordinators delete their state without a request."""
        state = group.state_partitions
        gone = frozenset(topic for topic in state.topic_ids if topic not in self._parts.image().topics.by_id)
        return [self._record(group, state.without_topics(gone))] if gone else []

    def _idle_group(self, group_id: str, now: Moment, *, may_create: bool) -> ShareGroup | Refusal:
        group = find_group(self._parts, group_id, may_create=may_create)
        if isinstance(group, Refusal):
            return group
        if group.members:
            return Refusal(ErrorCode.NON_EMPTY_GROUP, "The group is not empty.")
        if self.in_flight(group_id, now) is not None:
            return Refusal(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "Another change to the offsets of this share group is in progress.")
        return group

    def _start(self, ticket: Ticket, group: ShareGroup, change: StateChange, state: StatePartitions) -> Outcome:
        outcome = Outcome.respond(ticket, Payload(change))
        if change.start_offsets or change.deleted:
            self._in_flight[group.group_id] = change
            outcome.records.append(self._record(group, state))
        return outcome

    def _record(self, group: ShareGroup, state: StatePartitions) -> CoordinatorRecord:
        return share_records.state_partitions(group.group_id, state, self._parts.image())


def _is_added(key: ShareKey, state: StatePartitions) -> bool:
    """Whether the group knew the topic before this partition. A retry of a topic's first initialization does not count."""
    if key.topic_id in state.initialized:
        return True
    return key.topic_id in state.initializing and key.partition not in state.initializing[key.topic_id]


def _keys_of(group_id: str, partitions: Partitions) -> list[ShareKey]:
    return [ShareKey(group_id, topic, index) for topic, indexes in share_records.listed(partitions) for index in indexes]


def _partitions_of(keys: Collection[ShareKey]) -> Partitions:
    by_topic: dict[Uuid, set[int]] = {}
    for key in keys:
        by_topic.setdefault(key.topic_id, set()).add(key.partition)
    return {topic: frozenset(indexes) for topic, indexes in by_topic.items()}
