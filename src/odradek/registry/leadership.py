"""A registry's membership in the election group. The leader writes, and the other registries of the topic forward their writes to it.

A registry stops writing before it rejoins the group, and when it loses its membership. A new leader reads the topic to its end before it
writes, because the next id depends on the last one.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client.consumer.group_coordinator import ELSEWHERE
from odradek.client.errors import ClientError
from odradek.protocol.messages.join_group import JoinGroupResponse
from odradek.registry.core.election import (
    DUPLICATE_URLS,
    PROTOCOL,
    PROTOCOL_TYPE,
    Assignment,
    Identity,
    assignment_in,
    assignments,
    identity_in,
)
from odradek.registry.core.refusal import Code, Refusal
from odradek.registry.leader_topic import LeaderTopic
from odradek.services.group_access import GroupAccess
from odradek.services.group_membership import GroupTerms, ServiceMember

log = logging.getLogger("odradek.registry")

GROUP_DEFAULT: Final = "schema-registry"
REBALANCE_S: Final = 300.0
_PAUSE_S: Final = 0.2
_CONFIRM_S: Final = 5.0


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ElectionSettings:
    """`host` is the name advertised to other registries. If None, it is derived from the listen address."""

    group: str = GROUP_DEFAULT
    host: str | None = None
    is_eligible: bool = True
    heartbeat_s: float = 3.0
    # The session timeout, after which the group removes a silent member.
    session_s: float = 10.0
    # How long a request waits for a leader to be elected.
    wait_s: float = 15.0
    # Verifies the leader's certificate when a write is forwarded; None uses the system's certificate authorities.
    leader_tls: ssl.SSLContext | None = None


@final
class LedElsewhere(Exception):
    """Another registry is the leader. Await `check` with the client's `Authorization` header before forwarding a write to `url`.

    `replaced` is set when an election has chosen a leader at another address.
    """

    def __init__(
        self,
        elected: Assignment,
        topic: LeaderTopic,
        catch_up: Callable[[], Awaitable[None]],
        tls: ssl.SSLContext | None,
        replaced: asyncio.Event,
    ) -> None:
        assert elected.leader is not None
        super().__init__(elected.leader.url)
        self.url = elected.leader.url
        self.topic = topic.topic
        self.tls = tls
        self.replaced = replaced
        self.catch_up = catch_up
        self.check = partial(topic.require_same, elected)


@final
class Leadership:
    """`run` runs as an asyncio task for the registry's lifetime. `read_to_end` and `catch_up` are the schemas topic's methods."""

    def __init__(
        self,
        settings: ElectionSettings,
        topic: LeaderTopic,
        *,
        read_to_end: Callable[[], Awaitable[None]],
        catch_up: Callable[[], Awaitable[None]],
        passive_notice: Callable[[], str] | None = None,
    ) -> None:
        """A registry with a `passive_notice` joins no group, and rejects writes with that text."""
        self._passive_notice = passive_notice
        self._settings = settings
        # Set by `run`, because the server has an address to advertise only once it listens.
        self._membership: ServiceMember | None = None
        self._read_to_end = read_to_end
        self._catch_up = catch_up
        self._topic = topic
        self._elected = Assignment()
        self._known = asyncio.Event()
        self._replaced = asyncio.Event()
        self._was_leading = False
        self._is_elected = False

    @property
    def is_leading(self) -> bool:
        """Whether this registry may write. After a long process pause it is false even before a heartbeat has failed."""
        return self._is_elected and self._membership is not None and self._membership.is_in_session

    @property
    def is_leader_known(self) -> bool:
        """Whether a leader is known: this registry, or another one to forward writes to."""
        return self._known.is_set()

    async def confirm(self) -> bool:
        """Send a heartbeat to confirm that this registry is still the leader.

        Raises:
            Refusal: the coordinator is unreachable or has moved.
        """
        assert self._membership is not None, "a registry that is not a member was never elected"
        try:
            code = await self._membership.heartbeat(_CONFIRM_S)
        except ClientError as error:
            raise Refusal(Code.LEADER_UNKNOWN, f"Leader not known: {error}; retry the request") from error
        if code in ELSEWHERE:
            raise Refusal(Code.LEADER_UNKNOWN, "Leader not known: the coordinator of the registries has moved; retry the request")
        if code != ErrorCode.NONE:
            self._stop_writing()
        return self.is_leading

    async def require(self) -> None:
        """Wait until this registry may write.

        Raises:
            LedElsewhere: another registry is the leader.
            Refusal: no leader was elected in time.
        """
        if self._passive_notice is not None:
            raise Refusal(Code.PASSIVE, self._passive_notice())
        try:
            async with asyncio.timeout(self._settings.wait_s):
                await self._known.wait()
                while self._is_elected and not self.is_leading:
                    await asyncio.sleep(_PAUSE_S)
        except TimeoutError:
            raise Refusal(Code.LEADER_UNKNOWN, "Leader not known: no registry can write now; retry the request") from None
        if not self._is_elected:
            raise LedElsewhere(self._elected, self._topic, self._catch_up, self._settings.leader_tls, self._replaced)

    async def run(self, access: GroupAccess, identity: Identity, settled: Callable[[], Awaitable[None]]) -> None:
        """Stay in the group until cancelled. `settled` waits for the write in progress to finish."""
        session_s = self._settings.session_s
        terms = GroupTerms(protocol_type=PROTOCOL_TYPE, protocol=PROTOCOL, session_s=session_s, rebalance_s=REBALANCE_S)
        self._membership = membership = ServiceMember(access.coordinator, terms)
        try:
            while True:
                try:
                    described = replace(identity, is_leader=self._was_leading)
                    async with access.predecessor.removed(identity.url):
                        assignment = assignment_in(await membership.join(described.encode, _elected))
                    await self._take(assignment, identity, is_leading=assignment.leader_id == membership.member_id)
                    if not await membership.stay(self._pause):
                        self._was_leading = False
                except (ClientError, Refusal) as error:
                    log.warning("the registry leader is unknown", extra={"reason": str(error)})
                    self._was_leading = False
                    self._stop_writing()
                    await asyncio.sleep(_PAUSE_S)
                self._stop_writing()
                await settled()
        finally:
            self._stop_writing()
            await membership.leave("the registry was stopped")

    def _stop_writing(self) -> None:
        self._is_elected = False
        self._known.clear()

    async def _take(self, assignment: Assignment, identity: Identity, *, is_leading: bool) -> None:
        previous = self._elected.leader
        if previous is not None and (assignment.leader is None or assignment.leader.url != previous.url):
            self._replaced.set()
            self._replaced = asyncio.Event()
        self._elected = assignment
        self._was_leading = is_leading
        if assignment.leader is None:
            why = "two registries have the same address" if assignment.error == DUPLICATE_URLS else "no registry is eligible"
            log.error(
                "no registry can write",
                extra={
                    "reason": why,
                    "own_address": identity.url,
                    "help": "give each instance a unique --advertised-host or port; at least one must be eligible to lead",
                },
            )
            return
        if assignment.leader.topic not in (None, identity.topic):
            log.error(
                "no registry can write", extra={"reason": "the leader serves another topic; set --group-id", "own_address": identity.url}
            )
            return
        if is_leading:
            await self._read_to_end()
        log.info("a registry was elected", extra={"leader": assignment.leader.url, "own_address": identity.url})
        self._is_elected = is_leading
        self._known.set()

    async def _pause(self) -> bool:
        await asyncio.sleep(self._settings.heartbeat_s)
        return False


async def _elected(joined: JoinGroupResponse) -> dict[str, bytes]:
    found = assignments({member.member_id: identity_in(member.metadata) for member in joined.members})
    return {member_id: assignment.encode() for member_id, assignment in found.items()}
