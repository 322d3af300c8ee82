"""Classic group membership for services such as the schema registry and the Connect worker: join, heartbeat and leave.

Member metadata and assignments are opaque bytes that the service interprets. If the coordinator no longer knows a member, it rejoins as a
new one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, final

from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.errors import BrokerError, ConnectionLost
from odradek.client.membership.classic_driver import Assign, ClassicDriver
from odradek.client.membership.core.classic_state import ClassicState
from odradek.client.membership.core.retries import EVICTIONS, Outcome
from odradek.protocol.messages.join_group import JoinGroupResponse

# Errors that mean the coordinator does not know this member.
FORGOTTEN: Final = EVICTIONS
_LEAVE_S_MAX: Final = 5.0
_HEARTBEAT_S_MIN: Final = 0.1


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class GroupTerms:
    """A group's protocol, session timeout and rebalance timeout."""

    protocol_type: str
    protocol: str
    session_s: float
    rebalance_s: float


@final
class ServiceMember:
    """One member of a group. `member_id` is empty until the coordinator assigns one."""

    def __init__(self, coordinator: GroupCoordinator, terms: GroupTerms) -> None:
        self._protocol = terms.protocol
        self._state = ClassicState(coordinator.group_id, None, terms.session_s)
        self._driver = ClassicDriver(coordinator, self._state, terms.protocol_type, terms.rebalance_s)

    @property
    def member_id(self) -> str:
        return self._state.member_id

    @property
    def generation(self) -> int:
        return self._state.generation

    @property
    def is_in_session(self) -> bool:
        """Whether the session is still valid. After a process pause it may have expired before any heartbeat reports that."""
        return self._session_left_s() > 0

    def _session_left_s(self) -> float:
        return self._state.session_left_s(asyncio.get_running_loop().time())

    async def join(self, describe: Callable[[], bytes], share: Assign) -> bytes:
        """Join the group and return this member's assignment.

        `describe` returns the member's metadata. `share` computes all assignments if this member is the group leader.

        Raises:
            BrokerError: the coordinator rejects the member.
            ClientError: no coordinator responds in time.
        """

        async def assign(joined: JoinGroupResponse) -> Mapping[str, bytes]:
            return await share(joined) if joined.leader == joined.member_id else {}

        # Without a session, the service must stop its work before it retries.
        return await self._driver.join(lambda: {self._protocol: describe()}, assign, may_retry=lambda: self.is_in_session)

    async def stay(self, pause: Callable[[], Awaitable[bool]]) -> bool:
        """Send a heartbeat after each pause. Returns True when the member must rejoin, and False when the session has expired.

        `pause` returns True if the member itself wants to rejoin.

        Raises:
            BrokerError: the coordinator no longer knows this member.
        """
        retries = self._driver.heartbeat_retries
        while self.is_in_session:
            if retries.failure_count:
                await asyncio.sleep(retries.delay_s(self._session_left_s()))
            elif await pause():
                return True
            # If the connection is dead, half of the remaining session is left for a retry on a new one.
            timeout_s = None if retries.failure_count else max(self._session_left_s() / 2, _HEARTBEAT_S_MIN)
            with suppress(ConnectionLost):
                outcome, code = await self._heartbeat(timeout_s)
                if outcome is Outcome.REJOIN:
                    return True
                if outcome.ends_membership or outcome.is_error:
                    raise BrokerError(code)
        return False

    async def heartbeat(self, timeout_s: float | None = None) -> int:
        """Send a heartbeat and return its error code. The timeout defaults to the remaining session time.

        Raises:
            ClientError: the coordinator does not respond.
        """
        _, code = await self._heartbeat(timeout_s)
        return code

    async def _heartbeat(self, timeout_s: float | None) -> tuple[Outcome, int]:
        return await self._driver.heartbeat(timeout_s or max(self._session_left_s(), _HEARTBEAT_S_MIN))

    async def leave(self, reason: str) -> None:
        """Leave the group so that the others rebalance immediately. If that fails, the session times out instead."""
        if self.member_id:
            with suppress(TimeoutError):
                async with asyncio.timeout(_LEAVE_S_MAX):
                    await self._driver.leave(self.member_id, reason)
