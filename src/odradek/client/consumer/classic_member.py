"""A member of a classic group, whose leader assigns the partitions: JoinGroup, SyncGroup, Heartbeat (`ConsumerCoordinator.java`).

The join runs in a separate task, because the coordinator responds only when all members have joined. A cooperative member keeps
reading meanwhile.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
import math
from collections.abc import Callable
from typing import final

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
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.consumer.group_member import GroupMember, MemberSettings
from odradek.client.errors import BrokerError, ClientError, ConnectionLost, OperationTimedOut
from odradek.client.membership.classic_driver import ClassicDriver
from odradek.client.membership.core.classic_state import ClassicState
from odradek.client.membership.core.retries import EVICTIONS, STALLED, Outcome, Retries, eviction_reason
from odradek.protocol.messages.join_group import JoinGroupResponse

log = logging.getLogger("odradek.client")


@final
class ClassicMember(GroupMember):
    """Rebalances cooperatively if all its assignors can, and otherwise revokes all partitions before each join."""

    def __init__(self, coordinator: GroupCoordinator, settings: MemberSettings, rebalancing: Rebalancing, topics: GroupTopics) -> None:
        super().__init__(coordinator, settings, rebalancing)
        self._group_topics = topics
        self._state: ClassicState = ClassicState(coordinator.group_id, settings.instance_id, settings.session_timeout_ms / 1_000)
        self._driver = ClassicDriver(coordinator, self._state, PROTOCOL_TYPE, settings.rebalance_timeout_ms / 1_000, self.on_evicted)
        # The group may select any of the assignors, and an eager one assumes that no member owns anything.
        self._is_cooperative = all(assignor.is_cooperative for assignor in settings.assignors)
        self._assignor = settings.assignors[0]
        # Why the member has to join; None if it does not.
        self._join_reason: str | None = None
        self._joining: asyncio.Task[None] | None = None
        self._join_retries = Retries(coordinator.requester.pool.rng)
        self._committed_in_join_s = -math.inf
        # The result of a join, until a poll applies it.
        self._assignment: Assignment | None = None
        # On the leader: the partition counts that the current assignment is based on.
        self._assigned_counts: dict[str, int] | None = None

    @property
    def is_rebalancing(self) -> bool:
        return not self._state.is_member or self._joining is not None or self._assignment is not None or self._join_reason is not None

    def session_left_s(self, now_s: float) -> float:
        # A member sends no heartbeats while it waits for the others to join, but its commits renew the session too.
        after_commit_s = self._committed_in_join_s + self._state.session_s - now_s
        return max(self._state.session_left_s(now_s), after_commit_s)

    def on_commit_accepted(self, sent_s: float) -> None:
        if self._joining is not None:
            self._committed_in_join_s = sent_s

    def on_commit_rejected(self, sent_as: GroupMembership, code: int) -> None:
        # Until the next heartbeat, the member would deliver records of partitions that have new owners.
        if code in EVICTIONS and self._state.is_member and self._joining is None and self._state.identity == sent_as:
            self._driver.evict(eviction_reason(code))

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
        if self._joining is None and self._join_reason is not None and (self.topics or self._state.is_member):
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
            self._assignor.on_assignment(assignment, self._state.identity)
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
        if (self._state.member_id and (is_for_good or not is_static)) or (self._joining is not None and is_for_good and is_static):
            log.info("leaving the group", extra=self._described())
            await self._driver.leave(self._state.member_id, "the consumer was closed or has unsubscribed")

    # Joining

    async def _join(self, reason: str) -> None:
        """Store an assignment or a failure for the next poll. If this is cancelled, `_joining` stays set for `leave`."""
        log.info("joining the group", extra=self._described() | {"reason": reason})
        try:
            if self._join_retries.failure_count:
                await asyncio.sleep(self._join_retries.delay_s())
            self._assignment = assignment_from(await self._driver.join(self._protocols, self._assign, reason))
            self._join_retries.record(is_failure=False)
            log.info("joined the group", extra=self._described() | {"assignor": self._assignor.name})
        except Exception as error:  # also from the application's assignor
            self._join_retries.record(is_failure=True)
            self._fail(error)
            self.rejoin("the previous join failed")
        self._joining = None
        self.changed.set()

    def _protocols(self) -> dict[str, bytes]:
        state, rack = self._state, self._settings.rack or None
        owned = frozenset() if self._is_lost else self.owned

        def metadata(assignor: PartitionAssignor) -> bytes:
            data = assignor.subscription_user_data(self.topics)
            return subscriber_as_bytes(Subscriber(state.member_id, state.instance_id, self.topics, owned, state.generation, data, rack))

        return {assignor.name: metadata(assignor) for assignor in self._settings.assignors}

    async def _assign(self, joined: JoinGroupResponse) -> dict[str, bytes]:
        """The leader watches the topics of all members, and assigns their partitions."""
        self._assignor = next((one for one in self._settings.assignors if one.name == joined.protocol_name), self._assignor)
        self._assigned_counts = None
        if joined.leader != joined.member_id:
            return {}
        subscribers = [subscriber_from(one.member_id, one.group_instance_id, one.metadata) for one in joined.members]
        counts = self._assigned_counts = await self._group_topics.watch(self.topics.union(*(one.topics for one in subscribers)))
        if joined.skip_assignment:
            # A static leader has restarted. The assignment stands, but only the leader can notice new partitions (KIP-814).
            return {}
        outcome = self._assignor.assign(subscribers, dict(counts))
        assignments = await outcome if inspect.isawaitable(outcome) else outcome
        check_assignments(self._assignor, subscribers, assignments)
        member_ids = sorted(one.member_id for one in subscribers)
        return {member_id: assignment_as_bytes(assignments.get(member_id, Assignment())) for member_id in member_ids}

    def on_evicted(self, former: GroupMembership | None, reason: str) -> None:
        super().on_evicted(former, reason)
        self._assigned_counts = self._assignment = None
        if self._joining is None:
            self.rejoin(reason)

    # Heartbeats

    async def run(self, is_alive: Callable[[], bool]) -> None:
        while not self._has_failed_for_good:
            await asyncio.sleep(self._driver.heartbeat_retries.delay_s(self._settings.heartbeat_ms / 1_000))
            # A member that has joined sends heartbeats even if no poll has applied its assignment yet.
            if not self._state.is_member or self._joining is not None:
                continue
            if not is_alive():
                member_id = self._state.member_id
                self._driver.evict(STALLED)
                # A static member only stops its heartbeats, so that a restart within the session timeout causes no rebalance.
                if self._settings.instance_id is None:
                    await self._driver.leave(member_id, STALLED)
                continue
            try:
                await self._beat()
            except ConnectionLost, OperationTimedOut:
                continue
            except ClientError as error:
                self._fail(error)

    async def _beat(self) -> None:
        # If the coordinator does not respond, half of the session is left to find its successor.
        timeout_ms = min(self._settings.request_timeout_ms, self._settings.session_timeout_ms / 2)
        outcome, code = await self._driver.heartbeat(timeout_ms / 1_000)
        if outcome.is_error:
            raise BrokerError(code)
        if outcome is Outcome.REJOIN and self._joining is None:
            self.rejoin("the group is rebalancing")
