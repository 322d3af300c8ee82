"""Ends the session of a server that was killed, once another one has its address: nobody has to wait until it is over by itself.

Servers that share work, such as registries and workers of Connect, are members of a group and tell each other their addresses there.

The address proves that it is gone, as only one process can listen there. It is taken out of the group while its successor joins: a group
that was empty in between would wait for more members first. Where two machines give one address by mistake, the other one joins again, and
the election says what is wrong.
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

# Members say who they are only in this state of their group.
_STABLE: Final = "Stable"
_PAUSE_S: Final = 0.05


@final
class Predecessor:
    """`coordinator` has connections of its own: on those of the member a join waits for its response, and everything else behind it."""

    def __init__(self, coordinator: GroupCoordinator, url_in: Callable[[bytes], str], *, client_id: str = "") -> None:
        """`url_in` reads the address in what a member says of itself. `client_id` is one that only servers at this address have: one that
        was killed while its group shared out anew is known by nothing else.
        """
        self._coordinator = coordinator
        self._url_in = url_in
        self._client_id = client_id
        self._is_looked_for = True

    @asynccontextmanager
    async def removed(self, url: str) -> AsyncIterator[None]:
        """The first block is the one that joins the group; in later ones there is nobody to remove."""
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
        """Those of the group that have an address. Raises ClientError if the coordinator does not say it."""
        return [member.member_id for member in (await self._group()).members if self._is_at(url, member)]

    def _is_at(self, url: str, member: DescribedGroupMember) -> bool:
        if member.member_metadata:
            return self._url_in(member.member_metadata) == url
        return bool(self._client_id) and member.client_id == self._client_id

    async def _remove(self, member_ids: list[str]) -> None:
        """Wait until the join has arrived, and leave in the name of others."""
        try:
            while (group := await self._group()).group_state == _STABLE or {one.member_id for one in group.members} <= set(member_ids):
                await asyncio.sleep(_PAUSE_S)
            members = [MemberIdentity(member_id=one, reason="it was started again") for one in member_ids]
            await self._coordinator.leave(members)
        except ClientError as error:
            log.warning("the session of the server that was here before has to end by itself", extra={"reason": str(error)})

    async def _group(self) -> DescribedGroup:
        group_id = self._coordinator.group_id
        while True:
            group = (await self._coordinator.ask(DescribeGroupsRequest(groups=[group_id]), DescribeGroupsResponse)).groups[0]
            if group.error_code not in ELSEWHERE and group.error_code != ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
                return group
            self._coordinator.lost()
            await asyncio.sleep(_PAUSE_S)
