"""A member of a classic group, whose leader assigns the partitions: JoinGroup, SyncGroup, Heartbeat (`ConsumerCoordinator.java`).

The join runs in a separate task, because the coordinator responds only when all members have joined. A cooperative member keeps
reading meanwhile.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.client.connection.core.backoff import retry_backoff_ms
from odradek.client.consumer.core.classic_protocol import (
    PROTOCOL_TYPE,
    assignment_as_bytes,
    assignment_from,
    subscriber_as_bytes,
    subscriber_from,
)
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.partition_assignor import Assignment, PartitionAssignor, Subscriber, check_assignments
from odradek.client.consumer.core.subscription import GroupTopics, Rebalancing
from odradek.client.consumer.group_coordinator import ELSEWHERE, GroupCoordinator
from odradek.client.consumer.group_member import STALLED, GroupMember, MemberSettings
from odradek.client.errors import ClientError, ConnectionLost, DeadlinePassed, Refused
from odradek.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse
from odradek.protocol.messages.leave_group import MemberIdentity
from odradek.protocol.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse

log = logging.getLogger("odradek.client")

# Added to the rebalance timeout, for which the coordinator may wait for other members.
JOIN_GRACE_S: Final = 5.0
NO_GENERATION: Final = -1
# The coordinator logs the reason for a join, and Kafka's consumer truncates it to this length.
REASON_LENGTH_MAX: Final = 255
_EVICTED: Final = frozenset({ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.ILLEGAL_GENERATION})


@final
class ClassicMember(GroupMember):
    """Rebalances cooperatively if all its assignors can, and otherwise revokes all partitions before each join."""

    def __init__(self, coordinator: GroupCoordinator, settings: MemberSettings, rebalancing: Rebalancing, topics: GroupTopics) -> None:
        super().__init__(coordinator, settings, rebalancing)
        self._group_topics = topics
        self._member_id = ""
        self._generation = NO_GENERATION
        # The group may select any of the assignors, and an eager one assumes that no member owns anything.
        self._is_cooperative = all(assignor.is_cooperative for assignor in settings.assignors)
        self._assignor = settings.assignors[0]
        # Why the member has to join; None if it does not.
        self._join_reason: str | None = None
        self._joining: asyncio.Task[None] | None = None
        self._failed_joins = 0
        # The result of a join, until a poll applies it.
        self._assignment: Assignment | None = None
        # On the leader: the partition counts that the current assignment is based on.
        self._assigned_counts: dict[str, int] | None = None

    @property
    def _identity(self) -> GroupMembership:
        return GroupMembership(self._coordinator.group_id, self._generation, self._member_id, self._settings.instance_id)

    @property
    def _is_member(self) -> bool:
        return self._generation != NO_GENERATION

    @property
    def is_rebalancing(self) -> bool:
        return not self._is_member or self._joining is not None or self._assignment is not None or self._join_reason is not None

    def on_commit_rejected(self, sent_as: GroupMembership, code: int) -> None:
        # Until the next heartbeat, the member would deliver records of partitions that have new owners.
        if code in _EVICTED and self._is_member and self._joining is None and self._identity == sent_as:
            self._take_error(code)

    def subscribe(self, topics: frozenset[str]) -> None:
        """Rejoin if the topics have changed."""
        if topics != self.topics:
            self.topics = topics
            self.rejoin("the subscription has changed")

    def rejoin(self, reason: str) -> None:
        """Make the next poll start a rebalance."""
        self._join_reason = self._join_reason or reason
        self.changed.set()

    def on_topics(self) -> None:
        if self._assigned_counts is not None and self._group_topics.have_changed(self._assigned_counts):
            self._assigned_counts = None
            self.rejoin("topics or partitions were added or deleted")

    async def _reconcile(self) -> None:
        if self._assignment is not None:
            assignment, self._assignment = self._assignment, None
            await self._apply(assignment)
        if self._joining is None and self._join_reason is not None and (self.topics or self._is_member):
            if not self._is_cooperative:
                await self._revoke(self.owned)
            await self._drop_lost()
            if self._failure is None:
                reason, self._join_reason = self._join_reason, None
                self._joining = asyncio.create_task(self._join(reason), name=f"join group {self._coordinator.group_id}")

    async def _apply(self, assignment: Assignment) -> None:
        revoked = self.owned - assignment.partitions
        if revoked:
            await self._revoke(revoked)
            self.rejoin("partitions were revoked and can be reassigned")
        if self._is_lost:
            # The member was evicted during the callback, so the assignment is void.
            return
        try:
            self._assignor.on_assignment(assignment, self._identity)
        finally:
            await self._take(assignment.partitions)

    async def release(self) -> None:
        if self._joining is not None:
            # This closes the connection, on which the coordinator would not read a LeaveGroup request before the join completes.
            self._joining.cancel()
            await asyncio.wait([self._joining])
        await super().release()

    def stop_joining(self) -> None:
        """Abandon a join without waiting, because the consumer is closing."""
        if self._joining is not None:
            self._joining.cancel()

    async def leave(self, *, is_for_good: bool) -> None:
        is_static = self._settings.instance_id is not None
        # A static member is in the group as soon as it has sent JoinGroup, but learns its id only when the others have joined.
        if (self._member_id and (is_for_good or not is_static)) or (self._joining is not None and is_for_good and is_static):
            log.info("leaving the group", extra=self._described())
            await self._send_leave(self._member_id, "the consumer was closed or has unsubscribed")

    async def _send_leave(self, member_id: str, reason: str) -> None:
        # If the request fails, the session times out.
        with suppress(ClientError):
            await self._coordinator.leave(
                [MemberIdentity(member_id=member_id, group_instance_id=self._settings.instance_id, reason=reason)]
            )

    # Joining

    async def _join(self, reason: str) -> None:
        """Store an assignment or a failure for the next poll. If this is cancelled, `_joining` stays set for `leave`."""
        log.info("joining the group", extra=self._described() | {"reason": reason})
        try:
            if self._failed_joins:
                await self._back_off(self._failed_joins - 1)
            self._assignment = await self._join_until_assigned(reason)
            self._failed_joins = 0
            log.info("joined the group", extra=self._described() | {"assignor": self._assignor.name})
        except Exception as error:  # also from the application's assignor
            self._failed_joins += 1
            self._fail(error)
            self.rejoin("the previous join failed")
        self._joining = None
        self.changed.set()

    async def _join_until_assigned(self, reason: str) -> Assignment:
        attempt = 0
        while True:
            # However long the cluster is unreachable, the member rejoins when it is back.
            with suppress(ConnectionLost, DeadlinePassed):
                response = await self._coordinator.ask(self._join_request(reason), JoinGroupResponse, self._join_timeout_s)
                if response.error_code == ErrorCode.MEMBER_ID_REQUIRED:
                    self._member_id = response.member_id
                    continue
                if response.error_code == ErrorCode.NONE:
                    assignment = await self._sync(response)
                    if assignment is not None:
                        return assignment
                    continue
                self._take_error(response.error_code)
            await self._back_off(attempt)
            attempt += 1

    async def _back_off(self, attempt: int) -> None:
        await asyncio.sleep(retry_backoff_ms(attempt, self._coordinator.requester.pool.rng) / 1_000)

    @property
    def _join_timeout_s(self) -> float:
        return self._settings.rebalance_timeout_ms / 1_000 + JOIN_GRACE_S

    def _join_request(self, reason: str) -> JoinGroupRequest:
        settings = self._settings
        owned = frozenset() if self._is_lost else self.owned

        def protocol(assignor: PartitionAssignor) -> JoinGroupRequestProtocol:
            data = assignor.subscription_user_data(self.topics)
            subscriber = Subscriber(
                self._member_id, settings.instance_id, self.topics, owned, self._generation, data, settings.rack or None
            )
            return JoinGroupRequestProtocol(name=assignor.name, metadata=subscriber_as_bytes(subscriber))

        return JoinGroupRequest(
            group_id=self._coordinator.group_id,
            session_timeout_ms=settings.session_timeout_ms,
            rebalance_timeout_ms=settings.rebalance_timeout_ms,
            member_id=self._member_id,
            group_instance_id=settings.instance_id,
            protocol_type=PROTOCOL_TYPE,
            protocols=[protocol(assignor) for assignor in settings.assignors],
            reason=reason[:REASON_LENGTH_MAX],
        )

    async def _sync(self, joined: JoinGroupResponse) -> Assignment | None:
        """This member's assignment; None if it has to join again."""
        self._member_id, self._generation = joined.member_id, joined.generation_id
        self._assignor = next((one for one in self._settings.assignors if one.name == joined.protocol_name), self._assignor)
        self._assigned_counts = None
        response = await self._coordinator.ask(
            SyncGroupRequest(
                group_id=self._coordinator.group_id,
                generation_id=self._generation,
                member_id=self._member_id,
                group_instance_id=self._settings.instance_id,
                protocol_type=PROTOCOL_TYPE,
                protocol_name=self._assignor.name,
                assignments=await self._lead(joined) if joined.leader == joined.member_id else [],
            ),
            SyncGroupResponse,
            self._join_timeout_s,
        )
        if response.error_code != ErrorCode.NONE:
            self._take_error(response.error_code)
            return None
        return assignment_from(response.assignment)

    async def _lead(self, joined: JoinGroupResponse) -> list[SyncGroupRequestAssignment]:
        """Watch the topics of all members, and assign their partitions."""
        subscribers = [subscriber_from(one.member_id, one.group_instance_id, one.metadata) for one in joined.members]
        counts = self._assigned_counts = await self._group_topics.watch(self.topics.union(*(one.topics for one in subscribers)))
        if joined.skip_assignment:
            # A static leader has restarted. The assignment stands, but only the leader can notice new partitions (KIP-814).
            return []
        outcome = self._assignor.assign(subscribers, dict(counts))
        assignments = await outcome if inspect.isawaitable(outcome) else outcome
        check_assignments(self._assignor, subscribers, assignments)
        return [
            SyncGroupRequestAssignment(member_id=member_id, assignment=assignment_as_bytes(assignments.get(member_id, Assignment())))
            for member_id in sorted(one.member_id for one in subscribers)
        ]

    def _take_error(self, code: int) -> None:
        """React to an error code of the coordinator. Raises Refused if a retry cannot help."""
        if code in ELSEWHERE:
            self._coordinator.lost()
        elif code in _EVICTED:
            self._forget_membership(error_entry(code).name)
        elif code != ErrorCode.REBALANCE_IN_PROGRESS and not error_entry(code).retriable:
            if code == ErrorCode.FENCED_INSTANCE_ID:
                self._forget_membership("another consumer has the same group.instance.id")
            raise Refused(code)

    def _forget_membership(self, reason: str) -> None:
        self._evict(reason)
        self._member_id, self._generation = "", NO_GENERATION
        self._assigned_counts = self._assignment = None
        if self._joining is None:
            self.rejoin(reason)

    # Heartbeats

    async def run(self, is_alive: Callable[[], bool]) -> None:
        while not self._has_failed_for_good:
            await asyncio.sleep(self._settings.heartbeat_ms / 1_000)
            # A member that has joined sends heartbeats even if no poll has applied its assignment yet.
            if not self._is_member or self._joining is not None:
                continue
            if not is_alive():
                member_id = self._member_id
                self._forget_membership(STALLED)
                # A static member only stops its heartbeats, so that a restart within the session timeout causes no rebalance.
                if self._settings.instance_id is None:
                    await self._send_leave(member_id, STALLED)
                continue
            try:
                await self._beat()
            except (ConnectionLost, DeadlinePassed):
                continue
            except ClientError as error:
                self._fail(error)

    async def _beat(self) -> None:
        sent_as = self._identity
        request = HeartbeatRequest(
            group_id=sent_as.group_id, generation_id=sent_as.generation, member_id=sent_as.member_id, group_instance_id=sent_as.instance_id
        )
        # If the coordinator does not respond, half of the session is left to find its successor.
        timeout_ms = min(self._settings.request_timeout_ms, self._settings.session_timeout_ms / 2)
        response = await self._coordinator.ask(request, HeartbeatResponse, timeout_ms / 1_000)
        # A join that has started meanwhile supersedes the response.
        if response.error_code != ErrorCode.NONE and self._joining is None and self._identity == sent_as:
            self._take_error(response.error_code)
            if response.error_code == ErrorCode.REBALANCE_IN_PROGRESS:
                self.rejoin("the group is rebalancing")
