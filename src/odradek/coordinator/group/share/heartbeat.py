"""ShareGroupHeartbeat: joining, heartbeating and leaving (KIP-932, `GroupMetadataManager.shareGroupHeartbeat`).

Members can share a partition, so they adopt a new target assignment immediately, without revoking anything first. A partition is assigned
only after its state has been initialized in the share coordinator. Until then, and during a rebalance, Odradek returns a shorter heartbeat
interval than Apache Kafka does, so that a new member receives records sooner.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.config.broker.share_group_settings import GROUP_SHARE_MAX_SIZE
from odradek.config.group.settings import SHARE_ASSIGNMENT_INTERVAL_MS, SHARE_HEARTBEAT_INTERVAL_MS, SHARE_SESSION_TIMEOUT_MS
from odradek.coordinator.group.assignment_interval import NEVER_ASSIGNED, is_within_interval
from odradek.coordinator.group.caller import Caller
from odradek.coordinator.group.consumer.subscription_hash import subscribed_ids, subscription_hash
from odradek.coordinator.group.shard_parts import ShardParts
from odradek.coordinator.group.share import records as share_records
from odradek.coordinator.group.share.assignor import Partitions, assign
from odradek.coordinator.group.share.group import ShareGroup, ShareMember, difference
from odradek.coordinator.group.share.state_changes import StateChange, StateChanges, find_group
from odradek.coordinator.record import CoordinatorRecord
from odradek.coordinator.shard import Moment, Outcome, Payload, Refusal, Ticket
from odradek.protocol.messages.share_group_heartbeat import (
    Assignment,
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
    TopicPartitions,
)

JOIN_EPOCH: Final = 0
LEAVE_EPOCH: Final = -1
MEMBER_ID_LENGTH_MAX: Final = 36
# A member without partitions gets this heartbeat interval during the first seconds of an initialization, which normally takes less.
INITIALIZING_INTERVAL_MS: Final = 100
INITIALIZING_EXPECTED_MS: Final = 3_000


class HeartbeatResult(NamedTuple):
    """The response, and the initialization that the broker must now send to the share coordinators."""

    response: ShareGroupHeartbeatResponse
    change: StateChange | None = None


@dataclass(slots=True, kw_only=True)
class _Step:
    """The group and the member as they will be after `records`."""

    group: ShareGroup
    member: ShareMember
    target: Partitions
    target_epoch: int
    records: list[CoordinatorRecord] = field(default_factory=list)
    change: StateChange | None = None
    is_settling: bool = False


def check_request(request: ShareGroupHeartbeatRequest) -> str | None:
    """Return the message for INVALID_REQUEST, or None if the request is valid."""
    checks = (
        (not 0 < len(request.member_id) <= MEMBER_ID_LENGTH_MAX, "Invalid member id in the request."),
        (not request.member_id.strip(), "MemberId can't be empty."),
        (not request.group_id.strip(), "GroupId can't be empty."),
        (request.rack_id is not None and not request.rack_id.strip(), "RackId can't be empty."),
        (request.member_epoch == JOIN_EPOCH and not request.subscribed_topic_names, "SubscribedTopicNames must be set in first request."),
        (request.member_epoch < LEAVE_EPOCH, "MemberEpoch is invalid."),
    )
    return next((message for is_invalid, message in checks if is_invalid), None)


@final
class ShareHeartbeat:
    """Handles the heartbeats and session timeouts of a shard's share groups."""

    def __init__(self, parts: ShardParts, changes: StateChanges) -> None:
        self._parts = parts
        self._changes = changes

    def decide(self, ticket: Ticket, request: ShareGroupHeartbeatRequest, caller: Caller, now: Moment) -> Outcome:
        """Respond with a `Payload` of a `HeartbeatResult`. The request must have passed `check_request`."""
        group = find_group(self._parts, request.group_id, may_create=request.member_epoch == JOIN_EPOCH)
        if isinstance(group, Refusal):
            if request.member_epoch > JOIN_EPOCH and self._parts.groups.get(request.group_id) is None:
                group = Refusal(group.code, f"Share group {request.group_id} not found.")
            return Outcome.respond(ticket, group)
        if refusal := self._check_member(group, request):
            return Outcome.respond(ticket, refusal)
        if request.member_epoch == LEAVE_EPOCH:
            response = ShareGroupHeartbeatResponse(member_id=request.member_id, member_epoch=LEAVE_EPOCH)
            return Outcome(self._remove(group, request.member_id), [(ticket, Payload(HeartbeatResult(response)))])
        before = group.members.get(request.member_id) or ShareMember(member_id=request.member_id)
        step = self._advance(group, before, _updated(before, request, caller), now)
        member = step.member
        response = ShareGroupHeartbeatResponse(
            member_id=member.member_id, member_epoch=member.epoch, heartbeat_interval_ms=self._interval_ms(step, now)
        )
        # A member that sends an old epoch has missed a response, which may have contained its assignment.
        if request.subscribed_topic_names is not None or member.assigned != before.assigned or request.member_epoch != before.epoch:
            response.assignment = Assignment([TopicPartitions(*topic) for topic in share_records.listed(member.assigned)])
        self.keep_alive(group.group_id, member.member_id, now)
        return Outcome(step.records, [(ticket, Payload(HeartbeatResult(response, step.change)))])

    def _check_member(self, group: ShareGroup, request: ShareGroupHeartbeatRequest) -> Refusal | None:
        member, epoch = group.members.get(request.member_id), request.member_epoch
        if member is None:
            size_max = self._parts.settings().broker[GROUP_SHARE_MAX_SIZE]
            if epoch != LEAVE_EPOCH and len(group.members) >= size_max:
                return Refusal(ErrorCode.GROUP_MAX_SIZE_REACHED, f"The share group has reached its maximum capacity of {size_max} members.")
            if epoch != JOIN_EPOCH:
                return Refusal(ErrorCode.UNKNOWN_MEMBER_ID, f"Member {request.member_id} is not a member of group {group.group_id}.")
        elif epoch not in (JOIN_EPOCH, LEAVE_EPOCH, member.epoch, member.previous_epoch):
            size, previous = "greater", ""
            if epoch < member.epoch:
                size, previous = "smaller", f", and it does not match the previous member epoch ({member.previous_epoch})"
            return Refusal(
                ErrorCode.FENCED_MEMBER_EPOCH,
                f"The share group member has a {size} member epoch ({epoch}) than the one known by the group coordinator "
                f"({member.epoch}){previous}. The member must abandon all its partitions and rejoin.",
            )
        return None

    def _advance(self, group: ShareGroup, before: ShareMember, member: ShareMember, now: Moment) -> _Step:
        step = _Step(group=group, member=member, target=group.targets.get(member.member_id, {}), target_epoch=group.target_epoch)
        if member != before:
            step.records.append(share_records.member_subscription(group.group_id, member))
        is_resubscribed = member.topic_names != before.topic_names
        state_records = self._advance_group(step, now, is_resubscribed=is_resubscribed) if is_resubscribed or not group.is_settled else []
        if member.epoch != step.target_epoch or is_resubscribed:
            topics = subscribed_ids(member.topic_names, self._parts.image())
            step.member = replace(member, assigned={topic: indexes for topic, indexes in step.target.items() if topic in topics})
            if member.epoch != step.target_epoch:
                step.member = replace(step.member, epoch=step.target_epoch, previous_epoch=member.epoch)
            if step.member != member:
                step.records.append(share_records.current_assignment(group.group_id, step.member))
        step.records += state_records
        return step

    def _advance_group(self, step: _Step, now: Moment, *, is_resubscribed: bool) -> list[CoordinatorRecord]:
        """Bump the epoch, assign and initialize as needed. Return the record of an initialization, which Kafka writes last."""
        group, image, state = step.group, self._parts.image(), step.group.state_partitions
        members = {**group.members, step.member.member_id: step.member}
        names = _subscribed_names(members.values())
        subscribed = {topic: frozenset(image.topics.by_id[topic].partitions) for topic in subscribed_ids(names, image)}
        assignable = {topic: indexes & subscribed[topic] for topic, indexes in state.initialized.items() if topic in subscribed}
        missing = difference(subscribed, state.initialized)
        will_initialize = bool(missing) and self._changes.may_initialize(group.group_id, now)
        # The group epoch is the state epoch. A retry uses a higher one, so that a delayed earlier attempt cannot reset the state later.
        is_retry = will_initialize and difference(missing, state.initializing) != missing
        is_unassigned = group.target_epoch >= group.epoch and _has_unassigned(assignable, group.targets.values())
        metadata_hash = subscription_hash(names, image)
        epoch = group.epoch
        if is_resubscribed or is_retry or is_unassigned or metadata_hash != group.metadata_hash:
            epoch += 1
            step.records.append(share_records.group_epoch(group.group_id, epoch, metadata_hash))
        if group.target_epoch < epoch and self._may_assign(group, now):
            subscriptions = {member_id: subscribed_ids(member.topic_names, image) for member_id, member in members.items()}
            targets = assign(subscriptions, assignable, group.targets)
            for member_id, target in targets.items():
                if target != group.targets.get(member_id):
                    step.records.append(share_records.target_assignment(group.group_id, member_id, target))
            step.records.append(share_records.target_epoch(group.group_id, epoch, now.wall_ms))
            step.target, step.target_epoch = targets[step.member.member_id], epoch
        step.is_settling = bool(missing) or step.target_epoch < epoch
        group.is_settled = not step.is_settling and not step.records
        if not will_initialize:
            return []
        step.change, record = self._changes.initialize(group, missing, epoch, now)
        return [record]

    def _may_assign(self, group: ShareGroup, now: Moment) -> bool:
        """Apply `share.assignment.interval.ms`, unless no member has a partition or the clock was set back."""
        interval_ms = self._parts.configs_of(group.group_id)[SHARE_ASSIGNMENT_INTERVAL_MS]
        return not any(group.targets.values()) or not is_within_interval(group.target_timestamp_ms, interval_ms, now.wall_ms)

    def _interval_ms(self, step: _Step, now: Moment) -> int:
        interval_ms = self._parts.configs_of(step.group.group_id)[SHARE_HEARTBEAT_INTERVAL_MS]
        if not step.is_settling:
            return interval_ms
        settling_ms = self._parts.settings().consumer_settling_heartbeat_interval_ms
        change = self._changes.in_flight(step.group.group_id, now)
        is_first = change is not None and not step.member.assigned and now.monotonic_ms < change.started_ms + INITIALIZING_EXPECTED_MS
        if is_first and settling_ms < interval_ms:
            return min(settling_ms, INITIALIZING_INTERVAL_MS)
        return min(interval_ms, settling_ms)

    # Sessions

    def keep_alive(self, group_id: str, member_id: str, now: Moment) -> None:
        """Restart the member's session timeout."""
        at_ms = now.monotonic_ms + self._parts.configs_of(group_id)[SHARE_SESSION_TIMEOUT_MS]
        self._parts.deadlines.set(("share session", group_id, member_id), at_ms, lambda _: self._expire(group_id, member_id))

    def _expire(self, group_id: str, member_id: str) -> Outcome:
        group = self._parts.groups.get(group_id)
        return Outcome(self._remove(group, member_id) if isinstance(group, ShareGroup) and member_id in group.members else [])

    def _remove(self, group: ShareGroup, member_id: str) -> list[CoordinatorRecord]:
        self._parts.deadlines.cancel(("share session", group.group_id, member_id))
        names = _subscribed_names(member for member in group.members.values() if member.member_id != member_id)
        epoch = share_records.group_epoch(group.group_id, group.epoch + 1, subscription_hash(names, self._parts.image()))
        records = [*share_records.member_tombstones(group.group_id, member_id), epoch]
        if len(group.members) == 1:
            records.append(share_records.target_epoch(group.group_id, group.epoch + 1, NEVER_ASSIGNED))
        return records


def _updated(member: ShareMember, request: ShareGroupHeartbeatRequest, caller: Caller) -> ShareMember:
    """Apply the request to the member. Null fields are unchanged."""
    rack_id = member.rack_id if request.rack_id is None else request.rack_id
    names = member.topic_names if request.subscribed_topic_names is None else frozenset(request.subscribed_topic_names)
    if (rack_id, names, caller.client_id, caller.client_host) == (member.rack_id, member.topic_names, member.client_id, member.client_host):
        return member
    return replace(member, rack_id=rack_id, topic_names=names, client_id=caller.client_id, client_host=caller.client_host)


def _subscribed_names(members: Iterable[ShareMember]) -> frozenset[str]:
    return frozenset().union(*(member.topic_names for member in members))


def _has_unassigned(assignable: Partitions, targets: Iterable[Partitions]) -> bool:
    unassigned = {topic: set(indexes) for topic, indexes in assignable.items()}
    for target in targets:
        for topic in target.keys() & unassigned.keys():
            unassigned[topic] -= target[topic]
    return any(unassigned.values())
