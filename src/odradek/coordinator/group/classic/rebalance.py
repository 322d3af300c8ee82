"""The rebalance state machine of classic groups, and its timeouts.

Methods update the group and the shard's deadlines, and add responses and records to an `Outcome`. The first rebalance of an empty group
waits until no member has joined for `group.initial.rebalance.delay.ms`. Later rebalances wait for all members to rejoin, up to the largest
rebalance timeout. Members then have the same time to send SyncGroup.

Apache Kafka checks for new members only once per initial delay and then waits another full delay. Here, members that start together get
their partitions in half the time, and the group still waits the full delay after each new member.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.deadlines import Deadlines
from odradek.coordinator.group.classic.group import NO_GENERATION, ClassicGroup, ClassicMember, ClassicState
from odradek.coordinator.group.group import Groups
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.shard import Moment, Outcome, Ticket
from odradek.protocol.messages.join_group import JoinGroupResponse, JoinGroupResponseMember
from odradek.protocol.messages.sync_group import SyncGroupResponse

Action = Callable[[Moment], Outcome]


@final
class ClassicRebalance:
    """The rebalances of a shard's classic groups."""

    def __init__(self, groups: Groups, deadlines: Deadlines[Action], settings: Callable[[], GroupSettings]) -> None:
        self._groups = groups
        self._deadlines = deadlines
        self._settings = settings

    # Sessions

    def keep_alive(self, group: ClassicGroup, member: ClassicMember, now: Moment) -> None:
        """Restart the member's session timeout."""
        self.expect(group, member.member_id, member.session_timeout_ms, now)

    def expect(self, group: ClassicGroup, member_id: str, timeout_ms: int, now: Moment) -> None:
        """Remove `member_id` unless it contacts the coordinator within `timeout_ms`."""
        group_id = group.group_id
        self._deadlines.set(
            ("session", group_id, member_id), now.monotonic_ms + timeout_ms, lambda late: self._session_over(group_id, member_id, late)
        )

    def forget_session(self, group: ClassicGroup, member_id: str) -> None:
        self._deadlines.cancel(("session", group.group_id, member_id))

    def forget_all(self, group: ClassicGroup) -> None:
        """Cancel all deadlines of the group."""
        for member_id in [*group.members, *group.pending_members]:
            self.forget_session(group, member_id)
        self._deadlines.cancel(("join", group.group_id))
        self._deadlines.cancel(("sync", group.group_id))

    # Upgrade to a consumer group

    def abandon(self, group: ClassicGroup, outcome: Outcome) -> None:
        """Prepare for an upgrade: fail pending requests so that their members rejoin, and cancel all deadlines."""
        for member in group.members.values():
            self.refuse_join(group, member, ErrorCode.REBALANCE_IN_PROGRESS, outcome, member_id=member.member_id)
            self.refuse_sync(member.sync_ticket, ErrorCode.REBALANCE_IN_PROGRESS, outcome)
            member.sync_ticket = None
        self.forget_all(group)

    def resume(self, group: ClassicGroup, now: Moment, outcome: Outcome) -> None:
        """Restart the group's deadlines after a failed upgrade. No requests are pending."""
        for member in group.members.values():
            self.keep_alive(group, member, now)
        group.pending_members.clear()
        if group.state is ClassicState.PREPARING_REBALANCE:
            self._wait_for_joins(group, now)
        elif group.state is ClassicState.COMPLETING_REBALANCE:
            self.prepare(group, now, outcome)

    def _session_over(self, group_id: str, member_id: str, now: Moment) -> Outcome:
        outcome = Outcome()
        group = self._classic(group_id)
        if group is None or group.state is ClassicState.DEAD:
            return outcome
        if member_id in group.pending_members:
            group.remove(member_id)
            if group.state is ClassicState.PREPARING_REBALANCE and group.has_all_members_joined:
                self.complete_join(group, now, outcome)
            return outcome
        member = group.members.get(member_id)
        if member is not None and not member.has_satisfied_heartbeat:
            self.refuse_join(group, member, ErrorCode.UNKNOWN_MEMBER_ID, outcome)
            group.remove(member_id)
            self.go_on_without(group, now, outcome)
        return outcome

    def go_on_without(self, group: ClassicGroup, now: Moment, outcome: Outcome) -> None:
        """React to a member's removal: start a rebalance, or complete the join phase if all others have joined."""
        if group.state in (ClassicState.STABLE, ClassicState.COMPLETING_REBALANCE):
            self.prepare_or_complete(group, now, outcome)
        elif group.state is ClassicState.PREPARING_REBALANCE and group.has_all_members_joined:
            self.complete_join(group, now, outcome)

    # Preparing

    def prepare_or_complete(self, group: ClassicGroup, now: Moment, outcome: Outcome) -> None:
        """Start a rebalance or, if one is in progress, try to complete its join phase."""
        if group.can_rebalance:
            self.prepare(group, now, outcome)
        else:
            self.complete_join_if_all_are_here(group, now, outcome)

    def prepare(self, group: ClassicGroup, now: Moment, outcome: Outcome) -> None:
        """Start a rebalance."""
        if group.state is ClassicState.COMPLETING_REBALANCE:
            self.reset_assignments(group, ErrorCode.REBALANCE_IN_PROGRESS, now, outcome)
        self._stop_waiting_for_sync(group)
        is_initial = group.state is ClassicState.EMPTY
        if is_initial:
            delay_ms = self._settings().initial_rebalance_delay_ms
            group.newest_member_ms = now.monotonic_ms
            self._delay_initial(group.group_id, now.monotonic_ms + delay_ms, now.monotonic_ms + max(group.rebalance_timeout_ms, delay_ms))
        group.transition_to(ClassicState.PREPARING_REBALANCE, now.wall_ms)
        if is_initial:
            return
        if group.has_all_members_joined:
            self.complete_join(group, now, outcome)
        else:
            self._wait_for_joins(group, now)

    def _delay_initial(self, group_id: str, until_ms: int, latest_ms: int) -> None:
        self._deadlines.set(("join", group_id), until_ms, lambda late: self._initial_delay_over(group_id, latest_ms, late))

    def _initial_delay_over(self, group_id: str, latest_ms: int, now: Moment) -> Outcome:
        outcome = Outcome()
        group = self._classic(group_id)
        if group is None:
            return outcome
        until_ms = min(group.newest_member_ms + self._settings().initial_rebalance_delay_ms, latest_ms)
        if until_ms > now.monotonic_ms:
            self._delay_initial(group_id, until_ms, latest_ms)
        else:
            self.complete_join(group, now, outcome)
        return outcome

    def _wait_for_joins(self, group: ClassicGroup, now: Moment) -> None:
        group_id = group.group_id
        self._deadlines.set(("join", group_id), now.monotonic_ms + group.rebalance_timeout_ms, lambda late: self._join_over(group_id, late))

    def _join_over(self, group_id: str, now: Moment) -> Outcome:
        outcome = Outcome()
        group = self._classic(group_id)
        if group is not None:
            self.complete_join(group, now, outcome)
        return outcome

    # Completing

    def complete_join_if_all_are_here(self, group: ClassicGroup, now: Moment, outcome: Outcome) -> None:
        """Complete the join phase if all members have joined, except during the initial delay, which only a timeout ends."""
        is_initial = group.previous_state is ClassicState.EMPTY
        if group.state is ClassicState.PREPARING_REBALANCE and not is_initial and group.has_all_members_joined:
            self.complete_join(group, now, outcome)

    def complete_join(self, group: ClassicGroup, now: Moment, outcome: Outcome) -> None:
        """Start the next generation. Dynamic members that have not rejoined are removed."""
        self._deadlines.cancel(("join", group.group_id))
        for member in list(group.members.values()):
            if not member.is_awaiting_join and not member.is_static:
                group.remove(member.member_id)
                self.forget_session(group, member.member_id)
        if group.state is ClassicState.DEAD:
            return
        if not group.elect_joined_leader() and group.members:
            # Only static members remain, and none has rejoined yet.
            self._wait_for_joins(group, now)
            return
        group.begin_next_generation(now.wall_ms)
        if group.state is ClassicState.EMPTY:
            outcome.records.append(group.record())
            return
        for member in group.members.values():
            self.respond_to_join(group, member, outcome, members=self.member_list(group) if group.is_leader(member.member_id) else ())
            self.keep_alive(group, member, now)
            member.is_new = False
            group.pending_sync_members[member.member_id] = None
        group_id, generation = group.group_id, group.generation
        self._deadlines.set(
            ("sync", group_id), now.monotonic_ms + group.rebalance_timeout_ms, lambda late: self._sync_over(group_id, generation, late)
        )

    def _sync_over(self, group_id: str, generation: int, now: Moment) -> Outcome:
        outcome = Outcome()
        group = self._classic(group_id)
        if group is None or group.generation != generation or not group.pending_sync_members:
            return outcome
        if group.state in (ClassicState.COMPLETING_REBALANCE, ClassicState.STABLE):
            for member_id in list(group.pending_sync_members):
                group.remove(member_id)
                self.forget_session(group, member_id)
            self.prepare(group, now, outcome)
        return outcome

    def note_sync(self, group: ClassicGroup, member_id: str) -> None:
        """Record that the member has sent SyncGroup."""
        group.pending_sync_members.pop(member_id, None)
        if not group.pending_sync_members:
            self._deadlines.cancel(("sync", group.group_id))

    def _stop_waiting_for_sync(self, group: ClassicGroup) -> None:
        group.pending_sync_members.clear()
        self._deadlines.cancel(("sync", group.group_id))

    # Assignments

    def reset_assignments(self, group: ClassicGroup, code: ErrorCode, now: Moment, outcome: Outcome) -> None:
        """Clear all assignments and fail pending SyncGroup requests with `code`."""
        for member in group.members.values():
            member.assignment = b""
        self.respond_to_syncs(group, code, now, outcome)

    def respond_to_syncs(self, group: ClassicGroup, code: ErrorCode, now: Moment, outcome: Outcome) -> None:
        """Answer each pending SyncGroup with the member's assignment or with `code`."""
        is_error = code is not ErrorCode.NONE
        for member in group.members.values():
            ticket, member.sync_ticket = member.sync_ticket, None
            if ticket is None:
                continue
            response = SyncGroupResponse(
                error_code=code,
                protocol_type=None if is_error else group.protocol_type,
                protocol_name=None if is_error else group.protocol_name,
                assignment=member.assignment,
            )
            outcome.responses.append((ticket, response))
            self.keep_alive(group, member, now)

    # Responses to JoinGroup

    def respond_to_join(
        self,
        group: ClassicGroup,
        member: ClassicMember,
        outcome: Outcome,
        *,
        members: list[JoinGroupResponseMember] | tuple[()] = (),
        is_assignment_skipped: bool = False,
    ) -> None:
        """Answer the member's pending JoinGroup, if any, with the current generation."""
        ticket = group.take_join_ticket(member)
        if ticket is not None:
            response = self.join_response(group, member.member_id, members=members, is_assignment_skipped=is_assignment_skipped)
            outcome.responses.append((ticket, response))

    def join_response(
        self,
        group: ClassicGroup,
        member_id: str,
        *,
        members: list[JoinGroupResponseMember] | tuple[()] = (),
        is_assignment_skipped: bool = False,
    ) -> JoinGroupResponse:
        return JoinGroupResponse(
            generation_id=group.generation,
            protocol_type=group.protocol_type,
            protocol_name=group.protocol_name,
            leader=group.leader_id or "",
            skip_assignment=is_assignment_skipped,
            member_id=member_id,
            members=list(members),
        )

    def member_list(self, group: ClassicGroup) -> list[JoinGroupResponseMember]:
        """Return the members and metadata from which the leader computes the assignment."""
        return [
            JoinGroupResponseMember(
                member_id=member.member_id, group_instance_id=member.instance_id, metadata=member.metadata(group.protocol_name)
            )
            for member in group.members.values()
        ]

    def refuse_join(self, group: ClassicGroup, member: ClassicMember, code: ErrorCode, outcome: Outcome, *, member_id: str = "") -> None:
        """Fail the member's pending JoinGroup, if any."""
        ticket = group.take_join_ticket(member)
        if ticket is not None:
            outcome.responses.append((ticket, refused_join(code, member_id)))

    def refuse_sync(self, ticket: Ticket | None, code: ErrorCode, outcome: Outcome) -> None:
        if ticket is not None:
            outcome.responses.append((ticket, SyncGroupResponse(error_code=code)))

    def _classic(self, group_id: str) -> ClassicGroup | None:
        group = self._groups.get(group_id)
        return group if isinstance(group, ClassicGroup) else None


def refused_join(code: ErrorCode, member_id: str) -> JoinGroupResponse:
    """Build a JoinGroup error response."""
    return JoinGroupResponse(error_code=code, generation_id=NO_GENERATION, member_id=member_id)
