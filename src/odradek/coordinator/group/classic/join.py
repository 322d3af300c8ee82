"""JoinGroup for classic groups: admits members, assigns member ids and triggers rebalances.

From version 4, a dynamic member without an id is given one and must rejoin with it, so that a client that abandons a request leaves no dead
member (KIP-394). A returning static member replaces its previous incarnation, without a rebalance if the other members are unaffected
(KIP-345, KIP-814).
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import random_uuid
from odradek.coordinator.group.caller import Caller
from odradek.coordinator.group.classic.group import ClassicGroup, ClassicMember, ClassicState, metadata_bytes_of
from odradek.coordinator.group.classic.rebalance import ClassicRebalance, refused_join
from odradek.coordinator.group.group import Groups
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.shard import Moment, Outcome, Ticket
from odradek.protocol.field_versions import JOIN_GROUP_SKIP_ASSIGNMENT_SINCE
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.protocol.messages.sync_group import SyncGroupResponse

MEMBER_ID_REQUIRED_SINCE_VERSION: Final = 4
NO_MEMBER_ID: Final = ""
# Maximum pending members per group. A normal client rejoins within one round trip. A client that requests ids and never uses them evicts
# the oldest pending members instead of filling memory. Apache Kafka keeps them all until their sessions expire.
PENDING_MEMBERS_MAX: Final = 10_000


@final
class ClassicJoin:
    """Handles JoinGroup for a shard."""

    def __init__(self, groups: Groups, rebalance: ClassicRebalance, settings: Callable[[], GroupSettings], rng: random.Random) -> None:
        self._groups = groups
        self._rebalance = rebalance
        self._settings = settings
        self._rng = rng

    def decide(self, ticket: Ticket, request: JoinGroupRequest, caller: Caller, now: Moment) -> Outcome:
        """Respond immediately or when the join phase completes. The group must be classic or not exist."""
        found = self._groups.get(request.group_id)
        if found is None and request.member_id != NO_MEMBER_ID:
            return Outcome.respond(ticket, refused_join(ErrorCode.UNKNOWN_MEMBER_ID, request.member_id))
        if found is None:
            if len(self._groups) >= self._settings().groups_max:
                return Outcome.respond(ticket, refused_join(ErrorCode.GROUP_MAX_SIZE_REACHED, request.member_id))
            return self.create(ticket, request, caller, now)
        assert isinstance(found, ClassicGroup), "a join to a group of another type is handled elsewhere"
        return self._enter(found, ticket, request, caller, now)

    def create(self, ticket: Ticket, request: JoinGroupRequest, caller: Caller, now: Moment) -> Outcome:
        """Create the group, even if the member is then rejected."""
        group = ClassicGroup(request.group_id, now.wall_ms)
        self._groups.put(group)
        outcome = self._enter(group, ticket, request, caller, now)
        if not outcome.records:
            # Persist the new group, so that its id stays taken after a coordinator change.
            outcome.records.append(group.record_of_name())
        return outcome

    def _enter(self, group: ClassicGroup, ticket: Ticket, request: JoinGroupRequest, caller: Caller, now: Moment) -> Outcome:
        if not self._has_room(group, request.member_id):
            group.remove(request.member_id)
            return Outcome.respond(ticket, refused_join(ErrorCode.GROUP_MAX_SIZE_REACHED, NO_MEMBER_ID))
        code = ErrorCode.NONE
        if group.state is ClassicState.DEAD:
            code = ErrorCode.COORDINATOR_NOT_AVAILABLE
        elif not group.supports(request.protocol_type, [protocol.name for protocol in request.protocols]):
            code = ErrorCode.INCONSISTENT_GROUP_PROTOCOL
        if code is not ErrorCode.NONE:
            return Outcome.respond(ticket, refused_join(code, request.member_id))
        if not self._has_room_for_metadata(group, request):
            return Outcome.respond(ticket, refused_join(ErrorCode.GROUP_MAX_SIZE_REACHED, request.member_id))
        if request.member_id == NO_MEMBER_ID:
            return self._enter_as_new(group, ticket, request, caller, now)
        if request.member_id in group.pending_members:
            if request.group_instance_id is not None:
                # Only dynamic members can be pending.
                return Outcome.respond(ticket, refused_join(ErrorCode.UNKNOWN_SERVER_ERROR, NO_MEMBER_ID))
            return self._add(group, ticket, request, caller, request.member_id, now)
        return self._rejoin(group, ticket, request, now)

    def _has_room(self, group: ClassicGroup, member_id: str) -> bool:
        members_max = self._settings().members_max
        if group.state in (ClassicState.EMPTY, ClassicState.DEAD):
            return True
        member = group.members.get(member_id)
        if group.state is ClassicState.PREPARING_REBALANCE:
            # Members that have not rejoined yet may be displaced by those that have.
            return (member is not None and member.is_awaiting_join) or len(group.awaiting_join) < members_max
        return member is not None or len(group.members) < members_max

    def _has_room_for_metadata(self, group: ClassicGroup, request: JoinGroupRequest) -> bool:
        """Enforce the metadata size limit. Apache Kafka accepts any size and fails later, when the group record is too large."""
        before = group.members.get(request.member_id)
        replaced = 0 if before is None else before.metadata_bytes
        size = metadata_bytes_of([(protocol.name, protocol.metadata) for protocol in request.protocols])
        return group.metadata_bytes - replaced + size <= self._settings().metadata_bytes_max

    # New members

    def _enter_as_new(self, group: ClassicGroup, ticket: Ticket, request: JoinGroupRequest, caller: Caller, now: Moment) -> Outcome:
        instance_id = request.group_instance_id
        member_id = self._new_member_id(instance_id if instance_id is not None else caller.client_id)
        if instance_id is None:
            if caller.api_version >= MEMBER_ID_REQUIRED_SINCE_VERSION:
                self._give_id(group, member_id)
                self._rebalance.expect(group, member_id, request.session_timeout_ms, now)
                return Outcome.respond(ticket, refused_join(ErrorCode.MEMBER_ID_REQUIRED, member_id))
            return self._add(group, ticket, request, caller, member_id, now)
        if instance_id in group.static_members:
            return self._replace(group, ticket, request, caller, member_id, now)
        return self._add(group, ticket, request, caller, member_id, now)

    def _give_id(self, group: ClassicGroup, member_id: str) -> None:
        """Add a pending member, evicting the oldest one if the limit is reached."""
        if len(group.pending_members) >= PENDING_MEMBERS_MAX:
            longest = next(iter(group.pending_members))
            group.remove(longest)
            self._rebalance.forget_session(group, longest)
        group.pending_members[member_id] = None

    def _new_member_id(self, prefix: str) -> str:
        digits = random_uuid(self._rng).hex()
        return f"{prefix}-{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"

    def _add(self, group: ClassicGroup, ticket: Ticket, request: JoinGroupRequest, caller: Caller, member_id: str, now: Moment) -> Outcome:
        outcome = Outcome()
        member = ClassicMember(
            member_id,
            instance_id=request.group_instance_id,
            client_id=caller.client_id,
            client_host=caller.client_host,
            rebalance_timeout_ms=rebalance_timeout_of(request, caller),
            session_timeout_ms=request.session_timeout_ms,
            protocols=[(protocol.name, protocol.metadata) for protocol in request.protocols],
        )
        member.is_new = True
        if group.state is ClassicState.PREPARING_REBALANCE and group.previous_state is ClassicState.EMPTY:
            group.newest_member_ms = now.monotonic_ms
        group.add(member, request.protocol_type)
        group.await_join(member, ticket)
        # The client sends no heartbeats while it waits. This timeout detects a client that has gone away.
        self._rebalance.expect(group, member_id, self._settings().new_member_join_timeout_ms, now)
        self._rebalance.prepare_or_complete(group, now, outcome)
        return outcome

    # Rejoining members

    def _rejoin(self, group: ClassicGroup, ticket: Ticket, request: JoinGroupRequest, now: Moment) -> Outcome:
        member_id = request.member_id
        code = group.refusal_of_member(member_id, request.group_instance_id)
        if code is not ErrorCode.NONE:
            refused = refused_join(code, member_id)
            refused.protocol_name = None
            return Outcome.respond(ticket, refused)
        member = group.members[member_id]
        is_leader = group.is_leader(member_id)
        is_unchanged = member.protocols == [(protocol.name, protocol.metadata) for protocol in request.protocols]
        if group.state is ClassicState.EMPTY:
            return Outcome.respond(ticket, refused_join(ErrorCode.UNKNOWN_MEMBER_ID, member_id))
        if group.state is ClassicState.COMPLETING_REBALANCE and is_unchanged:
            # The response to its first JoinGroup was lost.
            members = self._rebalance.member_list(group) if is_leader else []
            return Outcome.respond(ticket, self._rebalance.join_response(group, member_id, members=members))
        if group.state is ClassicState.STABLE and is_unchanged and not is_leader:
            return Outcome.respond(ticket, self._rebalance.join_response(group, member_id))
        outcome = Outcome()
        self._update(group, member, ticket, request, outcome)
        self._rebalance.prepare_or_complete(group, now, outcome)
        return outcome

    def _update(self, group: ClassicGroup, member: ClassicMember, ticket: Ticket, request: JoinGroupRequest, outcome: Outcome) -> None:
        """Update the member from the request. Fail its earlier pending JoinGroup, which this one supersedes."""
        group.update_protocols(member, [(protocol.name, protocol.metadata) for protocol in request.protocols])
        member.rebalance_timeout_ms = request.rebalance_timeout_ms if request.rebalance_timeout_ms >= 0 else request.session_timeout_ms
        member.session_timeout_ms = request.session_timeout_ms
        self._rebalance.refuse_join(group, member, ErrorCode.REBALANCE_IN_PROGRESS, outcome, member_id=member.member_id)
        group.await_join(member, ticket)

    def _replace(
        self, group: ClassicGroup, ticket: Ticket, request: JoinGroupRequest, caller: Caller, member_id: str, now: Moment
    ) -> Outcome:
        """Replace a static member that rejoins under a new member id."""
        outcome = Outcome()
        instance_id = request.group_instance_id
        assert instance_id is not None
        leader_before = group.leader_id
        old, member = group.replace_static_member(instance_id, member_id)
        self._rebalance.forget_session(group, old.member_id)
        self._rebalance.refuse_join(group, old, ErrorCode.FENCED_INSTANCE_ID, outcome, member_id=old.member_id)
        if old.sync_ticket is not None:
            outcome.responses.append((old.sync_ticket, SyncGroupResponse(error_code=ErrorCode.FENCED_INSTANCE_ID)))
        if group.pending_sync_members.pop(old.member_id, "absent") is None:
            group.pending_sync_members[member_id] = None
        self._rebalance.keep_alive(group, member, now)
        topics_before = group.topics_of(member)
        self._update(group, member, ticket, request, outcome)
        if group.state is ClassicState.COMPLETING_REBALANCE:
            self._rebalance.prepare(group, now, outcome)
        elif group.state is not ClassicState.STABLE:
            self._rebalance.complete_join_if_all_are_here(group, now, outcome)
        elif group.select_protocol() != group.protocol_name or group.topics_of(member) != topics_before:
            # Apache Kafka ignores a changed subscription here: the member keeps topics that it no longer subscribes to, and its new topics
            # are not consumed.
            self._rebalance.prepare_or_complete(group, now, outcome)
        else:
            self._keep_assignment(group, member, caller, leader_before, outcome)
        return outcome

    def _keep_assignment(
        self, group: ClassicGroup, member: ClassicMember, caller: Caller, leader_before: str | None, outcome: Outcome
    ) -> None:
        """Give the static member its previous assignment without a rebalance."""
        outcome.records.append(group.record())
        if caller.api_version >= JOIN_GROUP_SKIP_ASSIGNMENT_SINCE:
            is_leader = group.is_leader(member.member_id)
            members = self._rebalance.member_list(group) if is_leader else []
            self._rebalance.respond_to_join(group, member, outcome, members=members, is_assignment_skipped=is_leader)
            return
        # An older client would compute a new assignment if it were the leader, so name the previous leader id.
        response = self._rebalance.join_response(group, member.member_id)
        response.leader = leader_before or ""
        ticket = group.take_join_ticket(member)
        assert ticket is not None
        outcome.responses.append((ticket, response))


def refusal_of_request(request: JoinGroupRequest, settings: GroupSettings) -> ErrorCode:
    """Validate the parts of a JoinGroup that do not depend on the group. Return NONE if they are valid."""
    if not request.group_id:
        return ErrorCode.INVALID_GROUP_ID
    if not settings.session_timeout_ms_min <= request.session_timeout_ms <= settings.session_timeout_ms_max:
        return ErrorCode.INVALID_SESSION_TIMEOUT
    return ErrorCode.NONE


def without_repeated_protocols(request: JoinGroupRequest) -> None:
    """Remove duplicate protocols from the request, keeping the first of each name.

    The group counts supporters per protocol. A duplicate would make it appear that no protocol is supported by all members.
    """
    by_name: dict[str, JoinGroupRequestProtocol] = {}
    for protocol in request.protocols:
        by_name.setdefault(protocol.name, protocol)
    request.protocols = list(by_name.values())


def rebalance_timeout_of(request: JoinGroupRequest, caller: Caller) -> int:
    """Return the rebalance timeout. Version 0 has no such field and uses the session timeout."""
    return request.session_timeout_ms if caller.api_version == 0 else request.rebalance_timeout_ms
