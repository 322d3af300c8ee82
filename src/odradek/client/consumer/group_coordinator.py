"""A member's dedicated connection to its group coordinator, so that a request that waits for other members does not block fetches."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TypeVar, final

from odradek.client.connection.core.failover import Route
from odradek.client.connection.core.lookups import CoordinatorKind, CoordinatorLookup
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.errors import ConnectionLost, UnsupportedByBroker
from odradek.client.membership.core.retries import ELSEWHERE as ELSEWHERE
from odradek.protocol.field_versions import LEAVE_GROUP_MEMBERS_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages.join_group import JoinGroupRequest
from odradek.protocol.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse, MemberIdentity
from odradek.protocol.messages.sync_group import SyncGroupRequest

Response = TypeVar("Response", bound=Message)


@final
class GroupCoordinator:
    """The coordinator of one group. It is discovered on demand, and again after `lost`."""

    def __init__(self, requester: Requester, group_id: str, timeout_s: float, *, lists_brokers: bool = False) -> None:
        """Set `lists_brokers` if nothing else tells the pool about the other brokers, which it needs when the coordinator vanishes."""
        self.group_id = group_id
        self.requester = requester
        self._timeout_s = timeout_s
        self._lists_brokers = lists_brokers
        self._lookup = CoordinatorLookup(CoordinatorKind.GROUP)
        self._route = Route(coordinator=(self._lookup, group_id))
        self._node_id: int | None = None

    @property
    def node_id(self) -> int | None:
        """The broker that the next request goes to, unless it has to be discovered."""
        return self._node_id

    async def ask(
        self, request: Message, response_type: type[Response], timeout_s: float | None = None, *, version_min: int = 0
    ) -> Response:
        """Send one request. The caller handles the error codes in the response.

        Raises:
            ConnectionLost: the request may or may not have been executed.
            ClientError: no coordinator was found in time.
        """
        timeout_s = timeout_s or self._timeout_s
        if self._node_id is None:
            deadline = Deadline.after(self._timeout_s)
            if self._lists_brokers:
                await self.requester.cluster((), deadline)
            self._node_id = await self.requester.find(self._lookup, self.group_id, deadline)
        try:
            connection = await self.requester.pool.to_node(self._node_id, timeout_s)
            try:
                return await connection.request(request, response_type, timeout_s, version_min=version_min, route=self._route)
            except asyncio.CancelledError:
                if isinstance(request, JoinGroupRequest | SyncGroupRequest):
                    # The coordinator reads no further request on this connection, not even LeaveGroup, while a join or sync is pending.
                    await connection.close()
                raise
        except ConnectionLost:
            self.lost()
            raise

    async def leave(self, members: Sequence[MemberIdentity]) -> None:
        """Send LeaveGroup for these members.

        Raises:
            ClientError: the request failed, so the members stay in the group until their sessions expire.
        """
        try:
            await self.ask(
                LeaveGroupRequest(group_id=self.group_id, members=list(members)), LeaveGroupResponse, version_min=LEAVE_GROUP_MEMBERS_SINCE
            )
        except UnsupportedByBroker:
            for member in members:
                await self.ask(LeaveGroupRequest(group_id=self.group_id, member_id=member.member_id), LeaveGroupResponse)

    def lost(self) -> None:
        """Forget the coordinator, so that the next request rediscovers it."""
        self.requester.pool.ask_another()
        self._node_id = None
