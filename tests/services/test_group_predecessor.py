"""A server that was killed leaves its group when another one has its address."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

import pytest

from odradek.protocol.messages.describe_groups import DescribedGroup, DescribedGroupMember, DescribeGroupsResponse
from odradek.protocol.messages.leave_group import MemberIdentity
from odradek.services.group_predecessor import Predecessor

URL = "http://127.0.0.1:8083"
CLIENT_ID = "server-127.0.0.1:8083"


class Coordinator:
    """Has a group, in which the successor shows up when it has been asked for a while."""

    group_id = "servers"

    def __init__(self, state: str, *members: DescribedGroupMember) -> None:
        self._group = DescribedGroup(group_id=self.group_id, group_state=state, members=list(members))
        self._asked = 0
        self.left: list[str] = []

    async def ask(self, request: object, response_type: object) -> DescribeGroupsResponse:
        self._asked += 1
        if self._asked == 4:
            self._group.group_state = "PreparingRebalance"
            self._group.members.append(DescribedGroupMember(member_id="new", client_id=CLIENT_ID))
        return DescribeGroupsResponse(groups=[self._group])

    async def leave(self, members: Sequence[MemberIdentity]) -> None:
        assert self._asked >= 4, "the group would be empty in between"
        self.left += [member.member_id for member in members]


def member(name: str, url: str = "", client_id: str = "other") -> DescribedGroupMember:
    return DescribedGroupMember(member_id=name, client_id=client_id, member_metadata=url.encode())


@pytest.mark.parametrize(
    ("state", "killed"),
    [("Stable", member("old", URL)), ("PreparingRebalance", member("old", client_id=CLIENT_ID))],
    ids=["at work", "while work was shared out"],
)
def test_killed_server_leaves_its_group_when_its_successor_has_come(state: str, killed: DescribedGroupMember) -> None:
    coordinator: Any = Coordinator(state, killed)

    async def join() -> None:
        async with Predecessor(coordinator, bytes.decode, client_id=CLIENT_ID).removed(URL):
            while not coordinator.left:
                await asyncio.sleep(0.01)

    asyncio.run(asyncio.wait_for(join(), 20))

    assert coordinator.left == ["old"]


def test_others_stay_in_the_group() -> None:
    coordinator: Any = Coordinator("Stable", member("one", "http://127.0.0.1:8084"), member("two"))

    async def join() -> None:
        async with Predecessor(coordinator, bytes.decode, client_id=CLIENT_ID).removed(URL):
            pass

    asyncio.run(join())

    assert coordinator.left == []
