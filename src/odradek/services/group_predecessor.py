"""Removes a killed server from its group when a new server takes its address, so that the group need not wait for the session timeout.

Services such as the schema registry and the Connect worker publish their addresses in their member metadata. Only one process can listen on
an address, so an older member with the same address must be dead. It is removed while its successor is joining, because a group that became
empty would first wait for more members. If two machines are misconfigured with the same address, the removed one rejoins, and the leader
election reports the conflict.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client.consumer.group_coordinator import ELSEWHERE, GroupCoordinator
from odradek.client.errors import ClientError
from odradek.protocol.messages.describe_groups import DescribedGroup, DescribedGroupMember, DescribeGroupsRequest, DescribeGroupsResponse
from odradek.protocol.messages.leave_group import MemberIdentity

log = logging.getLogger("odradek.client")

# DescribeGroups returns member metadata only in this group state.
_STABLE: Final = "Stable"
_PAUSE_S: Final = 0.05


@final
class Predecessor:
    """`coordinator` needs separate connections, because the member's pending JoinGroup blocks later requests on its own."""

    def __init__(self, coordinator: GroupCoordinator, url_in: Callable[[bytes], str], *, client_id: str = "") -> None:
        """`url_in` extracts the address from a member's metadata.

        `client_id` is unique to servers at this address. During a rebalance, it is the only way to identify the predecessor.
        """
        self._coordinator = coordinator
        self._url_in = url_in
        self._client_id = client_id
        self._is_looked_for = True

    @asynccontextmanager
    async def removed(self, url: str) -> AsyncIterator[None]:
        """Remove the predecessor while the block joins the group. Only the first use looks for a predecessor."""
        lost = await self._members(url) if self._is_looked_for else []
        self._is_looked_for = False
        if not lost:
            yield
            return
        removing = asyncio.create_task(self._remove(lost), name="remove predecessor")
        try:
            yield
        finally:
            removing.cancel()
            await asyncio.wait([removing])

    async def _members(self, url: str) -> list[str]:
        """Return the ids of the members at this address. Raises ClientError if the coordinator does not respond."""
        return [member.member_id for member in (await self._group()).members if self._is_at(url, member)]

    def _is_at(self, url: str, member: DescribedGroupMember) -> bool:
        if member.member_metadata:
            return self._url_in(member.member_metadata) == url
        return bool(self._client_id) and member.client_id == self._client_id

    async def _remove(self, member_ids: list[str]) -> None:
        """Wait until our JoinGroup has reached the coordinator, then send LeaveGroup on behalf of these members."""
        try:
            while (group := await self._group()).group_state == _STABLE or {one.member_id for one in group.members} <= set(member_ids):
                await asyncio.sleep(_PAUSE_S)
            members = [MemberIdentity(member_id=one, reason="it was restarted") for one in member_ids]
            await self._coordinator.leave(members)
        except ClientError as error:
            log.warning(
                "could not remove the previous instance from the group; waiting for its session to expire", extra={"reason": str(error)}
            )

    async def _group(self) -> DescribedGroup:
        group_id = self._coordinator.group_id
        while True:
            group = (await self._coordinator.ask(DescribeGroupsRequest(groups=[group_id]), DescribeGroupsResponse)).groups[0]
            if group.error_code not in ELSEWHERE and group.error_code != ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
                return group
            self._coordinator.lost()
            await asyncio.sleep(_PAUSE_S)
