"""Sends the requests of a classic group member. Member metadata and assignments are bytes that the caller interprets."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final, final

from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.errors import BrokerError, ClientError, ConnectionLost, OperationTimedOut
from odradek.client.membership.core.classic_state import ClassicState
from odradek.client.membership.core.retries import Outcome, Retries, eviction_reason
from odradek.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse
from odradek.protocol.messages.leave_group import MemberIdentity
from odradek.protocol.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse

# Added to the rebalance timeout, for which the coordinator may wait for other members.
JOIN_GRACE_S: Final = 5.0
# The coordinator logs the reason for a join, and Kafka's consumer truncates it to this length.
REASON_LENGTH_MAX: Final = 255

# Called in every member. In the group's leader, it returns the assignments by member id.
Assign = Callable[[JoinGroupResponse], Awaitable[Mapping[str, bytes]]]


def heartbeat_request(member: GroupMembership) -> HeartbeatRequest:
    return HeartbeatRequest(
        group_id=member.group_id, generation_id=member.generation, member_id=member.member_id, group_instance_id=member.instance_id
    )


@final
class ClassicDriver:
    """`on_evicted` gets the member's former identity, or None if it had not joined yet, and the reason."""

    def __init__(
        self,
        coordinator: GroupCoordinator,
        state: ClassicState,
        protocol_type: str,
        rebalance_s: float,
        on_evicted: Callable[[GroupMembership | None, str], None] = lambda former, reason: None,
    ) -> None:
        self.heartbeat_retries: Final = Retries(coordinator.requester.pool.rng)
        self._coordinator = coordinator
        self._state = state
        self._protocol_type = protocol_type
        self._rebalance_s = rebalance_s
        self._on_evicted = on_evicted

    async def join(
        self,
        protocols: Callable[[], Mapping[str, bytes]],
        assign: Assign,
        reason: str | None = None,
        may_retry: Callable[[], bool] = lambda: True,
    ) -> bytes:
        """Join the group and return this member's assignment. `protocols` returns its metadata by protocol name.

        Raises:
            ClientError: a retry cannot help, or `may_retry` forbids it.
        """
        retries = Retries(self._coordinator.requester.pool.rng)
        self._state.is_joining = True
        try:
            while True:
                try:
                    outcome, code, assignment = await self._join_once(protocols(), assign, reason)
                except ConnectionLost, OperationTimedOut:
                    if not may_retry():
                        raise
                else:
                    if outcome is Outcome.ACCEPTED:
                        self.heartbeat_retries.record(is_failure=False)
                        return assignment
                    if outcome is Outcome.REJOIN:
                        continue
                    if outcome.is_error or not may_retry():
                        raise BrokerError(code)
                retries.record(is_failure=True)
                await asyncio.sleep(retries.delay_s())
        finally:
            self._state.is_joining = False

    async def _join_once(self, protocols: Mapping[str, bytes], assign: Assign, reason: str | None) -> tuple[Outcome, int, bytes]:
        state, timeout_s = self._state, self._rebalance_s + JOIN_GRACE_S
        join = JoinGroupRequest(
            group_id=state.group_id,
            session_timeout_ms=round(state.session_s * 1_000),
            rebalance_timeout_ms=round(self._rebalance_s * 1_000),
            member_id=state.member_id,
            group_instance_id=state.instance_id,
            protocol_type=self._protocol_type,
            protocols=[JoinGroupRequestProtocol(name=name, metadata=metadata) for name, metadata in protocols.items()],
            reason=reason and reason[:REASON_LENGTH_MAX],
        )
        joined = await self._coordinator.ask(join, JoinGroupResponse, timeout_s)
        outcome = self._apply(joined.error_code, lambda _: state.on_join(joined, asyncio.get_running_loop().time()))
        if outcome is not Outcome.ACCEPTED:
            return outcome, joined.error_code, b""
        assignments = await assign(joined)
        sync = SyncGroupRequest(
            group_id=state.group_id,
            generation_id=state.generation,
            member_id=state.member_id,
            group_instance_id=state.instance_id,
            protocol_type=self._protocol_type,
            protocol_name=joined.protocol_name,
            assignments=[SyncGroupRequestAssignment(member_id=member_id, assignment=data) for member_id, data in assignments.items()],
        )
        sent_s = asyncio.get_running_loop().time()
        synced = await self._coordinator.ask(sync, SyncGroupResponse, timeout_s)
        outcome = self._apply(synced.error_code, state.on_sync)
        if outcome is Outcome.ACCEPTED:
            state.confirmed_s = sent_s
        return outcome, synced.error_code, synced.assignment

    async def heartbeat(self, timeout_s: float) -> tuple[Outcome, int]:
        """Send a heartbeat, and return its outcome and error code. Raises ClientError if the coordinator does not respond."""
        sent_as, sent_s, outcome = self._state.identity, asyncio.get_running_loop().time(), Outcome.RETRY
        try:
            response = await self._coordinator.ask(heartbeat_request(sent_as), HeartbeatResponse, timeout_s)
            outcome = self._apply(response.error_code, lambda code: self._state.on_heartbeat(sent_as, sent_s, code))
        finally:
            self.heartbeat_retries.record(is_failure=outcome in (Outcome.RETRY, Outcome.REDISCOVER))
        return outcome, response.error_code

    async def leave(self, member_id: str, reason: str) -> None:
        """Leave the group, so that the others rebalance immediately. If the request fails, the session times out."""
        with suppress(ClientError):
            await self._coordinator.leave([MemberIdentity(member_id=member_id, group_instance_id=self._state.instance_id, reason=reason)])

    def evict(self, reason: str) -> None:
        """End the membership without a request."""
        former = self._state.identity
        self._state.forget()
        self._on_evicted(former, reason)

    def _apply(self, code: int, transition: Callable[[int], Outcome]) -> Outcome:
        former = self._state.identity if self._state.is_member else None
        outcome = transition(code)
        if outcome is Outcome.REDISCOVER:
            self._coordinator.lost()
        elif outcome.ends_membership:
            self._on_evicted(former, eviction_reason(code))
        return outcome
