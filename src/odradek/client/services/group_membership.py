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

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.client.consumer.group_coordinator import ELSEWHERE, GroupCoordinator
from odradek.client.errors import ClientError, ConnectionLost, Refused
from odradek.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse
from odradek.protocol.messages.leave_group import MemberIdentity
from odradek.protocol.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse

# Errors that mean the coordinator does not know this member.
FORGOTTEN: Final = frozenset({ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.ILLEGAL_GENERATION})
# Extra time on top of how long the coordinator may wait for other members.
_GRACE_S: Final = 5.0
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
class GroupMembership:
    """One member of a group. `member_id` is empty until the coordinator assigns one."""

    def __init__(self, coordinator: GroupCoordinator, terms: GroupTerms) -> None:
        self.member_id = ""
        self.generation = -1
        self._coordinator = coordinator
        self._terms = terms
        # The time of the last request that renewed the session. The coordinator's session timer started no earlier.
        self._heard_s = 0.0

    @property
    def is_in_session(self) -> bool:
        """Whether the session is still valid. After a process pause it may have expired before any heartbeat reports that."""
        return self._silence_s() < self._terms.session_s

    def _silence_s(self) -> float:
        return asyncio.get_running_loop().time() - self._heard_s

    async def join(self, describe: Callable[[], bytes], share: Callable[[JoinGroupResponse], Awaitable[Mapping[str, bytes]]]) -> bytes:
        """Join the group and return this member's assignment.

        `describe` returns the member's metadata. `share` computes all assignments if this member is the group leader.

        Raises:
            Refused: the coordinator rejects the member.
            ClientError: no coordinator responds in time.
        """
        terms, wait_s = self._terms, self._terms.rebalance_s + _GRACE_S
        while True:
            request = JoinGroupRequest(
                group_id=self._coordinator.group_id,
                session_timeout_ms=round(terms.session_s * 1_000),
                rebalance_timeout_ms=round(terms.rebalance_s * 1_000),
                member_id=self.member_id,
                protocol_type=terms.protocol_type,
                protocols=[JoinGroupRequestProtocol(name=terms.protocol, metadata=describe())],
            )
            joined = await self._coordinator.ask(request, JoinGroupResponse, wait_s)
            if joined.error_code == ErrorCode.MEMBER_ID_REQUIRED:
                self.member_id = joined.member_id
                continue
            self._check(joined.error_code)
            self.member_id, self.generation = joined.member_id, joined.generation_id
            self._heard_s = asyncio.get_running_loop().time()
            told = await share(joined) if joined.leader == joined.member_id else {}
            synced = await self._coordinator.ask(
                SyncGroupRequest(
                    group_id=self._coordinator.group_id,
                    generation_id=self.generation,
                    member_id=self.member_id,
                    protocol_type=terms.protocol_type,
                    protocol_name=terms.protocol,
                    assignments=[SyncGroupRequestAssignment(member_id=member_id, assignment=data) for member_id, data in told.items()],
                ),
                SyncGroupResponse,
                wait_s,
            )
            if synced.error_code != ErrorCode.REBALANCE_IN_PROGRESS:
                self._check(synced.error_code)
                return synced.assignment

    async def stay(self, pause: Callable[[], Awaitable[bool]]) -> bool:
        """Send a heartbeat after each pause. Returns True when the member must rejoin, and False when the session has expired.

        `pause` returns True if the member itself wants to rejoin.

        Raises:
            Refused: the coordinator no longer knows this member.
        """
        while self.is_in_session:
            if await pause():
                return True
            with suppress(ConnectionLost):
                code = await self.heartbeat()
                if code == ErrorCode.REBALANCE_IN_PROGRESS:
                    return True
                if code not in ELSEWHERE:
                    self._check(code)
        return False

    async def heartbeat(self, timeout_s: float | None = None) -> int:
        """Send a heartbeat and return its error code. The timeout defaults to the remaining session time.

        Raises:
            ClientError: the coordinator does not respond.
        """
        sent_s = asyncio.get_running_loop().time()
        timeout_s = timeout_s or max(self._terms.session_s - self._silence_s(), _HEARTBEAT_S_MIN)
        request = HeartbeatRequest(group_id=self._coordinator.group_id, generation_id=self.generation, member_id=self.member_id)
        code = (await self._coordinator.ask(request, HeartbeatResponse, timeout_s)).error_code
        if code in (ErrorCode.NONE, ErrorCode.REBALANCE_IN_PROGRESS):
            self._heard_s = sent_s
        elif code in ELSEWHERE:
            self._coordinator.lost()
        return code

    async def leave(self, reason: str) -> None:
        """Leave the group so that the others rebalance immediately. If that fails, the session times out instead."""
        if self.member_id:
            with suppress(ClientError, TimeoutError):
                async with asyncio.timeout(_GRACE_S):
                    await self._coordinator.leave([MemberIdentity(member_id=self.member_id, reason=reason)])

    def _check(self, code: int) -> None:
        """Raise Refused for an error code, after forgetting the coordinator or the member id if the code invalidates it."""
        if code == ErrorCode.NONE:
            return
        if code in ELSEWHERE:
            self._coordinator.lost()
        elif code in FORGOTTEN:
            self.member_id = ""
        raise Refused(code, error_entry(code).sentence)
