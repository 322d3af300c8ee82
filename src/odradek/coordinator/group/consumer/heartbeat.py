"""ConsumerGroupHeartbeat: joining, heartbeating and leaving (KIP-848, `GroupMetadataManager.java`).

This module validates the request and updates the member; `steps` computes the effects on the group. A member that joins a classic group
upgrades it to a consumer group if that is allowed (see `migration`).
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid, random_uuid, uuid_to_text
from odradek.coordinator.group.caller import Caller
from odradek.coordinator.group.classic.group import CONSUMER_PROTOCOL_TYPE, ClassicGroup, ClassicState
from odradek.coordinator.group.consumer import records as consumer_records
from odradek.coordinator.group.consumer.group import ConsumerGroup
from odradek.coordinator.group.consumer.heartbeat_interval import heartbeat_interval_ms
from odradek.coordinator.group.consumer.member import (
    JOIN_EPOCH,
    LEAVE_EPOCH,
    NO_TIMEOUT,
    NOTHING,
    STATIC_LEAVE_EPOCH,
    ConsumerMember,
    partition_sets,
)
from odradek.coordinator.group.consumer.reconciliation import OwnedPartitions
from odradek.coordinator.group.consumer.sessions import ConsumerSessions
from odradek.coordinator.group.consumer.steps import (
    ConsumerSteps,
    Refused,
    Working,
    outcome_of,
    refuse_if_fenced,
    refuse_if_full,
    replacement_for,
)
from odradek.coordinator.group.group import Groups
from odradek.coordinator.group.member_report import is_assignment_in_doubt, next_report
from odradek.coordinator.group.migration import conversion as migration
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.record import CoordinatorRecord
from odradek.coordinator.shard import Moment, Outcome, Ticket
from odradek.metadata.image import MetadataImage
from odradek.protocol.messages.consumer_group_heartbeat import (
    Assignment,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    ConsumerGroupHeartbeatResponseTopicPartitions,
)

# The first version in which the client generates its member id (KIP-1082).
OWN_MEMBER_ID_SINCE_VERSION: Final = 1


@final
class ConsumerHeartbeat:
    """Handles heartbeats for a shard. `image` returns the shard's latest metadata image."""

    def __init__(
        self,
        groups: Groups,
        sessions: ConsumerSessions,
        steps: ConsumerSteps,
        settings_of: Callable[[str], GroupSettings],
        image: Callable[[], MetadataImage],
        rng: random.Random,
    ) -> None:
        self._groups = groups
        self._sessions = sessions
        self._steps = steps
        self._settings_of = settings_of
        self._image = image
        self._rng = rng

    def decide(self, ticket: Ticket, request: ConsumerGroupHeartbeatRequest, caller: Caller, now: Moment) -> Outcome:
        """Respond immediately. All persistent changes are in the outcome's records."""
        try:
            self._check(request, caller)
            if request.member_epoch in (LEAVE_EPOCH, STATIC_LEAVE_EPOCH):
                return self._leave(ticket, request, now)
            return self._go_on(ticket, request, caller, now)
        except Refused as refused:
            return Outcome.respond(ticket, ConsumerGroupHeartbeatResponse(error_code=refused.code, error_message=refused.message))

    def _check(self, request: ConsumerGroupHeartbeatRequest, caller: Caller) -> None:
        """Validate the parts of the request that do not depend on the group."""
        epoch = request.member_epoch
        needs_id = caller.api_version >= OWN_MEMBER_ID_SINCE_VERSION or epoch > 0 or epoch == LEAVE_EPOCH
        if needs_id and not request.member_id.strip():
            raise _invalid("MemberId can't be empty.")
        if not request.group_id.strip():
            raise _invalid("GroupId can't be empty.")
        if request.instance_id is not None and not request.instance_id.strip():
            raise _invalid("InstanceId can't be empty.")
        if request.rack_id is not None and not request.rack_id.strip():
            raise _invalid("RackId can't be empty.")
        if epoch == JOIN_EPOCH:
            if request.rebalance_timeout_ms == NO_TIMEOUT:
                raise _invalid("RebalanceTimeoutMs must be provided in first request.")
            if request.topic_partitions is None or request.topic_partitions:
                raise _invalid("TopicPartitions must be empty when (re-)joining.")
            if request.subscribed_topic_names is None and request.subscribed_topic_regex is None:
                raise _invalid("Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
        if epoch == STATIC_LEAVE_EPOCH and request.instance_id is None:
            raise _invalid("InstanceId can't be null.")
        if epoch < STATIC_LEAVE_EPOCH:
            raise _invalid("MemberEpoch is invalid.")
        if request.server_assignor is None:
            return
        assignors = self._settings_of(request.group_id).consumer_assignors
        if request.server_assignor not in assignors:
            raise Refused(
                ErrorCode.UNSUPPORTED_ASSIGNOR,
                f"ServerAssignor {request.server_assignor} is not supported. Supported assignors: {', '.join(assignors)}.",
            )

    # Joining and heartbeating

    def _go_on(self, ticket: Ticket, request: ConsumerGroupHeartbeatRequest, caller: Caller, now: Moment) -> Outcome:
        work, converted = self._enter(request, caller)
        self._take_what_is_said(work, request, caller)
        before, reports = work.before, work.group.reports
        report = next_report(reports.get(before.member_id), request.member_epoch, work.owned)
        is_in_doubt = is_assignment_in_doubt(report, before.epoch, before.previous_epoch, partition_sets(before.assigned))
        if is_in_doubt and work.owned is None:
            work.owned_in_doubt = report.owned
        self._steps.take(work, now)
        reports[before.member_id] = report
        member = work.member
        response = ConsumerGroupHeartbeatResponse(
            member_id=member.member_id,
            member_epoch=member.epoch,
            heartbeat_interval_ms=heartbeat_interval_ms(work.group, member, work.settings, now.wall_ms, has_changed=bool(work.records)),
        )
        is_asking = request.member_epoch == JOIN_EPOCH or _is_full(request)
        if is_asking or member.assigned != before.assigned or is_in_doubt or _lacks_partitions(work):
            response.assignment = _assignment(member)
        outcome = outcome_of(work, ticket, response)
        if converted is not None:
            self._sessions.take_over(converted, work.group, now, outcome)
        self._sessions.keep_alive(work.group.group_id, member, now)
        return outcome

    def _enter(self, request: ConsumerGroupHeartbeatRequest, caller: Caller) -> tuple[Working, ClassicGroup | None]:
        """Get or create the group and the member. Also return the classic group that is being upgraded, if any."""
        is_joining = request.member_epoch == JOIN_EPOCH
        settings = self._settings_of(request.group_id)
        records: list[CoordinatorRecord] = []
        if not is_joining:
            self._reject_member_of_downgraded_group(request)
        group, converted = self._group(request.group_id, records, settings, is_joining=is_joining)
        refuse_if_full(group, request.member_id, request.instance_id, settings)
        member_id = request.member_id or uuid_to_text(random_uuid(self._rng))
        replaced: str | None = None
        if request.instance_id is not None:
            member, replaced = self._static_member(group, request, member_id, records)
        else:
            found = group.members.get(member_id)
            if found is None and not is_joining:
                raise Refused(ErrorCode.UNKNOWN_MEMBER_ID, f"Member {member_id} is not a member of group {request.group_id}.")
            member = found or ConsumerMember(member_id=member_id)
            _refuse_wrong_epoch(group, member, request)
        work = Working(
            group=group,
            settings=settings,
            before=member,
            member=member,
            owned=owned_by(request),
            records=records,
            may_describe=caller.may_describe,
            replaced=replaced,
            is_rebalance_due=converted is not None and converted.state not in (ClassicState.STABLE, ClassicState.EMPTY),
        )
        return work, converted

    def _reject_member_of_downgraded_group(self, request: ConsumerGroupHeartbeatRequest) -> None:
        """Make a member rejoin whose expiry has left a classic group, unless a classic member has taken its instance id.

        Apache Kafka returns GROUP_ID_NOT_FOUND, which is fatal for Java's client and librdkafka.
        """
        group = self._groups.get(request.group_id)
        if not isinstance(group, ClassicGroup) or group.protocol_type != CONSUMER_PROTOCOL_TYPE:
            return
        if request.instance_id not in group.static_members:
            raise Refused(ErrorCode.UNKNOWN_MEMBER_ID, f"Member {request.member_id} is not a member of group {request.group_id}.")

    def _group(
        self, group_id: str, records: list[CoordinatorRecord], settings: GroupSettings, *, is_joining: bool
    ) -> tuple[ConsumerGroup, ClassicGroup | None]:
        group = self._groups.get(group_id)
        if isinstance(group, ConsumerGroup):
            return group, None
        if not is_joining or not (group is None or isinstance(group, ClassicGroup)):
            reason = f"Consumer group {group_id} not found." if group is None else f"Group {group_id} is not a consumer group."
            raise Refused(ErrorCode.GROUP_ID_NOT_FOUND, reason)
        if not isinstance(group, ClassicGroup):
            if len(self._groups) >= settings.groups_max:
                raise Refused(ErrorCode.GROUP_MAX_SIZE_REACHED, f"The coordinator already has {settings.groups_max} groups.")
            return ConsumerGroup(group_id), None
        if not group.members:
            # An empty classic group becomes a consumer group and keeps its offsets.
            records += group.tombstones()
            return ConsumerGroup(group_id), group
        try:
            upgraded, made = migration.upgrade(group, self._image(), settings)
        except migration.CannotMigrate as reason:
            raise Refused(ErrorCode.GROUP_ID_NOT_FOUND, f"Cannot upgrade classic group {group_id} to consumer group: {reason}.") from None
        records += made
        return upgraded, group

    def _static_member(
        self, group: ConsumerGroup, request: ConsumerGroupHeartbeatRequest, member_id: str, records: list[CoordinatorRecord]
    ) -> tuple[ConsumerMember, str | None]:
        """Return the member for the instance id, and the id of the member that it replaces, if any."""
        instance_id = request.instance_id or ""
        holder = group.static_member(instance_id)
        if request.member_epoch != JOIN_EPOCH:
            if holder is None:
                raise Refused(ErrorCode.UNKNOWN_MEMBER_ID, f"Instance id {instance_id} is unknown.")
            refuse_if_fenced(holder, member_id, instance_id)
            _refuse_wrong_epoch(group, holder, request)
            return holder, None
        if holder is None:
            return group.members.get(member_id) or ConsumerMember(member_id=member_id), None
        if holder.member_id == member_id and holder.classic is None and not holder.has_left_for_a_while:
            # The member has lost the response to its join, or was fenced. Apache Kafka rejects it, which is fatal for its clients.
            return holder, None
        # A classic member cannot announce a temporary leave before it restarts with the consumer protocol.
        if holder.classic is None and not holder.has_left_for_a_while:
            raise Refused(
                ErrorCode.UNRELEASED_INSTANCE_ID,
                f"Static member {member_id} with instance id {instance_id} cannot join the group because the instance id is owned by "
                f"{holder.member_id} member.",
            )
        member = replacement_for(group, holder, member_id, records)
        return member, holder.member_id if holder.member_id != member_id else None

    def _take_what_is_said(self, work: Working, request: ConsumerGroupHeartbeatRequest, caller: Caller) -> None:
        """Update the member from the request. Clients send only changed fields; null or -1 means unchanged."""
        before = work.before
        if _repeats_member(before, request, caller):
            return
        names = request.subscribed_topic_names
        work.member = replace(
            before,
            instance_id=request.instance_id if request.instance_id is not None else before.instance_id,
            rack_id=request.rack_id if request.rack_id is not None else before.rack_id,
            rebalance_timeout_ms=request.rebalance_timeout_ms
            if request.rebalance_timeout_ms != NO_TIMEOUT
            else before.rebalance_timeout_ms,
            assignor=request.server_assignor if request.server_assignor is not None else before.assignor,
            topic_names=before.topic_names if names is None else frozenset(names),
            topic_regex=before.topic_regex if request.subscribed_topic_regex is None else request.subscribed_topic_regex,
            client_id=caller.client_id,
            client_host=caller.client_host,
            classic=None,
        )

    # Leaving

    def _leave(self, ticket: Ticket, request: ConsumerGroupHeartbeatRequest, now: Moment) -> Outcome:
        group = self._groups.get(request.group_id)
        if not isinstance(group, ConsumerGroup):
            raise Refused(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {request.group_id} is not a consumer group.")
        response = ConsumerGroupHeartbeatResponse(member_id=request.member_id, member_epoch=request.member_epoch)
        if request.instance_id is None:
            member = group.members.get(request.member_id)
            if member is None:
                raise Refused(ErrorCode.UNKNOWN_MEMBER_ID, f"Member {request.member_id} is not a member of group {request.group_id}.")
        else:
            member = group.static_member(request.instance_id)
            if member is None:
                raise Refused(ErrorCode.UNKNOWN_MEMBER_ID, f"Instance id {request.instance_id} is unknown.")
            refuse_if_fenced(member, request.member_id, request.instance_id)
            if request.member_epoch == STATIC_LEAVE_EPOCH:
                return Outcome([consumer_records.current_assignment(group.group_id, _away(member))], [(ticket, response)])
        return self._sessions.let_go(group, [member], [(ticket, response)], now)


def _away(member: ConsumerMember) -> ConsumerMember:
    """Mark a static member as temporarily gone. It keeps its partitions, whatever epoch it rejoins in."""
    assigned = {topic: dict.fromkeys(partitions, 0) for topic, partitions in member.assigned.items()}
    return replace(member, epoch=STATIC_LEAVE_EPOCH, assigned=assigned, pending_revocation=NOTHING)


def owned_by(request: ConsumerGroupHeartbeatRequest) -> OwnedPartitions | None:
    """Return the partitions that the member reports as owned, or None if the field is null."""
    if request.topic_partitions is None:
        return None
    owned: dict[Uuid, set[int]] = {}
    for entry in request.topic_partitions:
        if entry.partitions:
            owned.setdefault(entry.topic_id, set()).update(entry.partitions)
    return dict(owned)


def _is_full(request: ConsumerGroupHeartbeatRequest) -> bool:
    """Whether the request has all fields, as after a lost response. A full request gets a full response."""
    is_subscribed = request.subscribed_topic_names is not None or request.subscribed_topic_regex is not None
    return request.rebalance_timeout_ms != NO_TIMEOUT and is_subscribed and request.topic_partitions is not None


def _lacks_partitions(work: Working) -> bool:
    """Whether the request reports fewer partitions than the member is assigned."""
    owned = work.owned
    return owned is not None and any(partitions.keys() - owned.get(topic, set()) for topic, partitions in work.member.assigned.items())


def _assignment(member: ConsumerMember) -> Assignment:
    return Assignment(
        topic_partitions=[
            ConsumerGroupHeartbeatResponseTopicPartitions(topic_id=topic, partitions=sorted(partitions))
            for topic, partitions in sorted(member.assigned.items())
        ]
    )


def _invalid(message: str) -> Refused:
    return Refused(ErrorCode.INVALID_REQUEST, message)


def _repeats_member(member: ConsumerMember, request: ConsumerGroupHeartbeatRequest, caller: Caller) -> bool:
    """Whether the request changes none of the member's fields, like nearly every heartbeat."""
    names = request.subscribed_topic_names
    return (
        request.instance_id in (None, member.instance_id)
        and request.rack_id in (None, member.rack_id)
        and request.rebalance_timeout_ms in (NO_TIMEOUT, member.rebalance_timeout_ms)
        and request.server_assignor in (None, member.assignor)
        and (names is None or frozenset(names) == member.topic_names)
        and request.subscribed_topic_regex in (None, member.topic_regex)
        and caller.client_id == member.client_id
        and caller.client_host == member.client_host
        and member.classic is None
    )


def _refuse_wrong_epoch(group: ConsumerGroup, member: ConsumerMember, request: ConsumerGroupHeartbeatRequest) -> None:
    """Fence a wrong epoch. An older one is accepted if it follows from lost responses, and the member owns no foreign partitions."""
    received = request.member_epoch
    if received in (JOIN_EPOCH, member.epoch):
        return
    if received < member.epoch:
        owned = owned_by(request)
        listed = [(topic, index) for topic, indexes in (owned or {}).items() for index in indexes]
        has_no_more = all(index in member.assigned.get(topic, ()) for topic, index in listed)
        if received == member.previous_epoch and owned is not None and has_no_more:
            return
        # Apache Kafka fences these too. The shorter interval of a rebalance would make librdkafka lose its partitions in a short stall.
        report = group.reports.get(member.member_id)
        is_repeated = report is not None and report.epoch == received
        if is_repeated and all(member.assignment_epoch(topic, index) is not None for topic, index in listed):
            return
    size = "greater" if received > member.epoch else "smaller"
    raise Refused(
        ErrorCode.FENCED_MEMBER_EPOCH,
        f"The consumer group member has a {size} member epoch ({received}) than the one known by the group coordinator "
        f"({member.epoch}). The member must abandon all its partitions and rejoin.",
    )
