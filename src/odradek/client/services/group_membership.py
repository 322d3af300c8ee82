"""One member of a group of servers that share something, as registries and workers of Connect do: it joins, stays and leaves.

What members say of themselves and what they are told are bytes here; their servers understand them. A member that the coordinator does not
know any more joins as a new one the next time.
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

# Errors that say that the coordinator does not know this member.
FORGOTTEN: Final = frozenset({ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.ILLEGAL_GENERATION})
# Beside what the coordinator may wait for others.
_GRACE_S: Final = 5.0
_HEARTBEAT_S_MIN: Final = 0.1


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class GroupTerms:
    """The protocol that all members speak, how long the others wait for one that says nothing, and for all to join."""

    protocol_type: str
    protocol: str
    session_s: float
    rebalance_s: float


@final
class GroupMembership:
    """`member_id` is empty as long as the coordinator has given none."""

    def __init__(self, coordinator: GroupCoordinator, terms: GroupTerms) -> None:
        self.member_id = ""
        self.generation = -1
        self._coordinator = coordinator
        self._terms = terms
        # When the coordinator was last asked something that it answered: the session began anew no earlier.
        self._heard_s = 0.0

    @property
    def is_in_session(self) -> bool:
        """Whether the others wait for this member still. After a pause of the whole process they may not, before any heartbeat says so."""
        return self._silence_s() < self._terms.session_s

    def _silence_s(self) -> float:
        return asyncio.get_running_loop().time() - self._heard_s

    async def join(self, describe: Callable[[], bytes], share: Callable[[JoinGroupResponse], Awaitable[Mapping[str, bytes]]]) -> bytes:
        """What this member is told. `describe` is what it says of itself; `share` says what each is told, if this one leads the group.

        Raises:
            Refused: the coordinator does not want it.
            ClientError: there is no coordinator in time.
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
        """Send a heartbeat after each pause until it is time to join again; False when the session is over.

        `pause` returns whether this member has a reason of its own to join.

        Raises:
            Refused: the coordinator does not know this member any more.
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
        """What the coordinator says about the membership; without a timeout it has what is left of the session.

        Raises:
            ClientError: it says nothing.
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
        """Have the others go on at once. Without it the session ends by itself."""
        if self.member_id:
            with suppress(ClientError, TimeoutError):
                async with asyncio.timeout(_GRACE_S):
                    await self._coordinator.leave([MemberIdentity(member_id=self.member_id, reason=reason)])

    def _check(self, code: int) -> None:
        """Raises Refused for an error; what it says about this member is remembered."""
        if code == ErrorCode.NONE:
            return
        if code in ELSEWHERE:
            self._coordinator.lost()
        elif code in FORGOTTEN:
            self.member_id = ""
        raise Refused(code, error_entry(code).sentence)
