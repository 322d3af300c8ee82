"""The streams groups of one group shard (KIP-1071): their requests, records and deadlines.

A member that joins an empty classic group converts it to a streams group, which keeps the committed offsets (offline migration). A group
with members cannot be converted in either direction.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.config.broker.streams_group_settings import GROUP_STREAMS_MAX_SIZE, GROUP_STREAMS_TOPOLOGY_DESCRIPTION_PLUGIN_CLASS
from odradek.config.group import settings as config
from odradek.coordinator.group.caller import Caller
from odradek.coordinator.group.classic.group import ClassicGroup
from odradek.coordinator.group.consumer.group import NO_EPOCH
from odradek.coordinator.group.consumer.heartbeat_interval import SETTLING_MEMBERS_PER_MS
from odradek.coordinator.group.consumer.subscription_hash import subscription_hash
from odradek.coordinator.group.group import Group
from odradek.coordinator.group.shard_parts import ShardParts
from odradek.coordinator.group.streams.configured_topology import ConfiguredTopology, configure
from odradek.coordinator.group.streams.describe import describe
from odradek.coordinator.group.streams.group import StreamsGroup, TopicCreation
from odradek.coordinator.group.streams.heartbeat import Heartbeat, candidates_of, compute_targets, target_records
from odradek.coordinator.group.streams.member import JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH, MemberState
from odradek.coordinator.group.streams.records import StreamsKey, current_assignment
from odradek.coordinator.group.streams.request_checks import check_request
from odradek.coordinator.group.streams.sessions import StreamsSessions
from odradek.coordinator.group.streams.static_members import current_static_member, on_leave
from odradek.coordinator.group.streams.status import StatusCode
from odradek.coordinator.group.streams.topology import InternalTopic, Topology
from odradek.coordinator.group.streams.topology_description import DescriptionStatus, StoredDescription
from odradek.coordinator.shard import Moment, Outcome, Payload, Ticket
from odradek.metadata.delta import MetadataDelta
from odradek.protocol.field_versions import STREAMS_GROUP_HEARTBEAT_TOPOLOGY_DESCRIPTION_REQUIRED_SINCE
from odradek.protocol.internal_records.group import StreamsGroupMetadataKey
from odradek.protocol.message import Message
from odradek.protocol.messages.streams_group_describe import DescribedGroup, StreamsGroupDescribeResponse
from odradek.protocol.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse
from odradek.protocol.messages.streams_group_topology_description_update import (
    StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
)

TOO_LARGE = "The group's topology or assignment exceeds max.message.bytes of __consumer_offsets."


@final
class TopicsMissing:
    """A heartbeat response of a group whose internal `topics` the broker should create. `interval_ms` is the normal heartbeat interval."""

    __slots__ = ("creation", "interval_ms", "response", "topics")

    def __init__(
        self, response: StreamsGroupHeartbeatResponse, topics: Sequence[InternalTopic], creation: TopicCreation, interval_ms: int
    ) -> None:
        self.response = response
        self.topics = topics
        self.creation = creation
        self.interval_ms = interval_ms


@final
class StreamsGroups:
    """The `GroupType` of streams groups."""

    def __init__(self, parts: ShardParts) -> None:
        self._parts = parts
        self._sessions = StreamsSessions(parts)
        # A group checks its topics on the first heartbeat after a metadata update.
        self._updates_count = 0
        # By group id, because a group's first heartbeat precedes the group.
        self._descriptions: defaultdict[str, StoredDescription] = defaultdict(StoredDescription)

    # Requests

    def heartbeat(self, ticket: Ticket, request: StreamsGroupHeartbeatRequest, caller: Caller, now: Moment) -> Outcome:
        """Respond with a StreamsGroupHeartbeatResponse, or with a `Payload` of `TopicsMissing`."""
        try:
            check_request(request)
            if request.member_epoch in (LEAVE_EPOCH, STATIC_LEAVE_EPOCH):
                return self._leave(ticket, request)
            return self._join_or_stay(ticket, request, caller, now)
        except RequestRefused as refused:
            return Outcome.respond(ticket, StreamsGroupHeartbeatResponse(error_code=refused.code, error_message=refused.message))

    def describe(self, ticket: Ticket, group_id: str, *, with_topology_description: bool = False) -> Outcome:
        try:
            described = describe(self._existing(group_id, f"Group {group_id} not found."))
        except RequestRefused as refused:
            described = DescribedGroup(group_id=group_id, error_code=refused.code, error_message=refused.message)
        else:
            if with_topology_description:
                described.topology_description = self._descriptions[group_id].topology
                is_stored = described.topology_description is not None
                described.topology_description_status = DescriptionStatus.AVAILABLE if is_stored else DescriptionStatus.NOT_STORED
        return Outcome.respond(ticket, StreamsGroupDescribeResponse(groups=[described]))

    def update_description(self, ticket: Ticket, request: StreamsGroupTopologyDescriptionUpdateRequest) -> Outcome:
        try:
            group = self._existing(request.group_id, f"Group {request.group_id} not found.")
            _require_member(group, request.member_id)
            epoch = NO_EPOCH if group.topology is None else group.topology.epoch
            if request.topology_epoch != epoch:
                message = f"Topology epoch {request.topology_epoch} does not match the group's current topology epoch {epoch}."
                raise RequestRefused(ErrorCode.INVALID_REQUEST, message)
            self._descriptions[request.group_id].store(request)
        except RequestRefused as refused:
            return Outcome.refusal(ticket, refused.code, refused.message)
        return Outcome.respond(ticket, StreamsGroupTopologyDescriptionUpdateResponse())

    def _leave(self, ticket: Ticket, request: StreamsGroupHeartbeatRequest) -> Outcome:
        group = self._existing(request.group_id, f"Group {request.group_id} not found.")
        # A member that was fenced can still request the shutdown. An empty group would never clear the request.
        if request.shutdown_application and group.shutdown_member_id is None and group.members:
            group.shutdown_member_id = request.member_id
        if request.instance_id is None:
            _require_member(group, request.member_id)
        else:
            current_static_member(group, request.member_id, request.instance_id)
        if request.member_epoch == STATIC_LEAVE_EPOCH:
            outcome = Outcome([current_assignment(group.group_id, on_leave(group.members[request.member_id]))])
        else:
            outcome = self._sessions.remove(group, request.member_id)
        outcome.responses.append((ticket, StreamsGroupHeartbeatResponse(member_id=request.member_id, member_epoch=request.member_epoch)))
        return outcome

    def _join_or_stay(self, ticket: Ticket, request: StreamsGroupHeartbeatRequest, caller: Caller, now: Moment) -> Outcome:
        group_id = request.group_id
        if request.member_epoch == JOIN_EPOCH:
            group = self._group_to_join(group_id, request.member_id, request.instance_id)
        else:
            group = self._existing(group_id, f"Streams group {group_id} not found.")
        configs = self._parts.configs_of(group_id)
        heartbeat = Heartbeat(group, request, caller, configs)
        configured = self._configured(group, heartbeat.topology)
        is_delayed = _delay_of(group_id) in self._parts.deadlines
        new_delay_ms = configs[config.STREAMS_INITIAL_REBALANCE_DELAY_MS] if group.is_empty and not is_delayed else 0
        heartbeat.advance(configured, now.wall_ms, is_initial_delay_active=is_delayed or new_delay_ms > 0)

        # The request is accepted, so deadlines may change from here on.
        replaced = self._parts.groups.get(group_id)
        records = [] if replaced is None or replaced is group else self._parts.tombstones_of(replaced)
        if new_delay_ms:
            self._parts.deadlines.set(_delay_of(group_id), now.monotonic_ms + new_delay_ms, lambda late: self._end_delay(group_id, late))
        member = heartbeat.member
        if heartbeat.former_id != member.member_id:
            self._sessions.forget(group_id, heartbeat.former_id)
        self._sessions.keep_alive(group_id, member.member_id, configs[config.STREAMS_SESSION_TIMEOUT_MS], now)
        if (member.state, member.epoch) != (heartbeat.before.state, heartbeat.before.epoch):
            self._sessions.watch_revocation(group_id, member, now)
        usual_ms = configs[config.STREAMS_HEARTBEAT_INTERVAL_MS]
        response = heartbeat.respond(configured, self._interval_ms(group, heartbeat, configured, usual_ms, now))
        if self._may_request_description(heartbeat, caller):
            response.topology_description_required = self._descriptions[group_id].take_request(now.monotonic_ms)
        missing = configured.missing_topics

        def reject(late: Moment) -> Outcome:
            group.reports.pop(member.member_id, None)
            return Outcome.refusal(ticket, ErrorCode.UNKNOWN_SERVER_ERROR, TOO_LARGE)

        return Outcome(
            records + heartbeat.records,
            [(ticket, Payload(TopicsMissing(response, missing, group.topic_creation, usual_ms)) if missing else response)],
            if_too_large=reject,
        )

    def _may_request_description(self, heartbeat: Heartbeat, caller: Caller) -> bool:
        return (
            self._parts.settings().broker[GROUP_STREAMS_TOPOLOGY_DESCRIPTION_PLUGIN_CLASS] is not None
            and caller.api_version >= STREAMS_GROUP_HEARTBEAT_TOPOLOGY_DESCRIPTION_REQUIRED_SINCE
            and heartbeat.member.metadata.topology_epoch >= heartbeat.topology.epoch
        )

    def _existing(self, group_id: str, if_missing: str) -> StreamsGroup:
        group = self._parts.groups.get(group_id)
        if not isinstance(group, StreamsGroup):
            raise RequestRefused(ErrorCode.GROUP_ID_NOT_FOUND, if_missing if group is None else f"Group {group_id} is not a streams group.")
        return group

    def _group_to_join(self, group_id: str, member_id: str, instance_id: str | None) -> StreamsGroup:
        """Return the group, or a temporary one that the records of this heartbeat will create."""
        found, settings = self._parts.groups.get(group_id), self._parts.settings()
        if found is None and len(self._parts.groups) >= settings.groups_max:
            raise RequestRefused(ErrorCode.GROUP_MAX_SIZE_REACHED, f"The coordinator has {settings.groups_max} groups already.")
        if found is None or (isinstance(found, ClassicGroup) and found.is_empty):
            return StreamsGroup(group_id)
        group = self._existing(group_id, "")
        members_max = settings.broker[GROUP_STREAMS_MAX_SIZE]
        if len(group.members) >= members_max and member_id not in group.members and group.static_member(instance_id) is None:
            raise RequestRefused(
                ErrorCode.GROUP_MAX_SIZE_REACHED, f"The streams group has reached its maximum capacity of {members_max} members."
            )
        return group

    def _configured(self, group: StreamsGroup, topology: Topology) -> ConfiguredTopology:
        """Return the topology as it applies to the current topics. It is recomputed only if one of its topics changed."""
        if group.configured is None or group.configured_at != self._updates_count:
            image = self._parts.image()
            metadata_hash = subscription_hash(topology.required_topics, image)
            if group.configured is None or group.configured.metadata_hash != metadata_hash:
                group.configured = configure(topology, image, metadata_hash)
                group.endpoint_by_member.clear()
            group.configured_at = self._updates_count
        return group.configured

    def _interval_ms(self, group: StreamsGroup, heartbeat: Heartbeat, configured: ConfiguredTopology, usual_ms: int, now: Moment) -> int:
        """Shorten the heartbeat interval during a rebalance, as `consumer.heartbeat_interval` does for consumer groups."""
        if configured.problem is not None and configured.problem[0] is StatusCode.MISSING_SOURCE_TOPICS:
            # Clients wait a fixed number of intervals for their source topics, and then fail.
            return usual_ms
        is_settling = (
            bool(heartbeat.records)
            or group.epoch > group.target_epoch
            or heartbeat.member.state is MemberState.UNRELEASED_TASKS
            or group.is_assigned_within(usual_ms, now.wall_ms)
        )
        settling_ms = max(self._parts.settings().consumer_settling_heartbeat_interval_ms, len(group.members) // SETTLING_MEMBERS_PER_MS)
        return min(usual_ms, settling_ms) if is_settling else usual_ms

    def _end_delay(self, group_id: str, now: Moment) -> Outcome:
        """Compute the first assignment. If the topics changed since the last heartbeat, the next heartbeat computes it instead."""
        group = self._parts.groups.get(group_id)
        if not isinstance(group, StreamsGroup) or group.is_empty or group.topology is None or group.configured is None:
            return Outcome()
        configs = self._parts.configs_of(group_id)
        if (
            group.epoch <= group.target_epoch
            or group.configured.metadata_hash != group.metadata_hash
            or group.is_assigned_within(configs[config.STREAMS_ASSIGNMENT_INTERVAL_MS], now.wall_ms)
        ):
            return Outcome()
        targets = compute_targets(candidates_of(group), group.topology, group.configured, configs[config.STREAMS_NUM_STANDBY_REPLICAS])
        return Outcome(target_records(group_id, group.targets, targets, group.epoch, now.wall_ms))

    # The `GroupType` interface

    def replay(self, key: Message, value: Message | None, offset: int) -> None:
        """The first record that is not a tombstone creates the group, and replaces a simple group that an offset commit created."""
        assert isinstance(key, StreamsKey)
        group = self._parts.groups.get(key.group_id)
        if not isinstance(group, StreamsGroup):
            if value is None:
                return
            group = StreamsGroup(key.group_id)
            self._parts.groups.put(group)
        if isinstance(key, StreamsGroupMetadataKey) and value is None:
            self._parts.remove(key.group_id, offset)
        else:
            group.replay(key, value)

    def on_loaded(self, now: Moment) -> None:
        for group in self._parts.groups:
            if isinstance(group, StreamsGroup) and group.members:
                timeout_ms = self._parts.configs_of(group.group_id)[config.STREAMS_SESSION_TIMEOUT_MS]
                for member in group.members.values():
                    self._sessions.keep_alive(group.group_id, member.member_id, timeout_ms, now)
                    self._sessions.watch_revocation(group.group_id, member, now)

    def on_metadata_update(self, delta: MetadataDelta, now: Moment) -> Iterable[Outcome]:
        self._updates_count += 1
        return ()

    def forget(self, group: Group) -> None:
        if isinstance(group, StreamsGroup):
            self._parts.deadlines.cancel(_delay_of(group.group_id))
            self._descriptions.pop(group.group_id, None)
            for member_id in group.members:
                self._sessions.forget(group.group_id, member_id)


def _require_member(group: StreamsGroup, member_id: str) -> None:
    if member_id not in group.members:
        raise RequestRefused(ErrorCode.UNKNOWN_MEMBER_ID, f"Member {member_id} is not a member of group {group.group_id}.")


def _delay_of(group_id: str) -> tuple[str, str]:
    """Return the name of the deadline that ends a group's initial rebalance delay."""
    return "streams initial delay", group_id
