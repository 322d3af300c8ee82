"""Servers in a group of their own, at a real coordinator."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client.connection.broker_connection import ClientIdentity
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.client.consumer.group_coordinator import ELSEWHERE, GroupCoordinator
from odradek.client.errors import BrokerError
from odradek.protocol.messages.join_group import JoinGroupResponse
from odradek.services import group_membership
from odradek.services.group_membership import GroupTerms, ServiceMember
from odradek.testing import Kafka

TERMS = GroupTerms(protocol_type="test", protocol="first", session_s=300, rebalance_s=300)

LEAVE_S_MAX = 15


@asynccontextmanager
async def member(bootstrap: str) -> AsyncIterator[ServiceMember]:
    async with NodePool(parse_addresses(bootstrap), ClientIdentity("test", "1")) as pool:
        yield ServiceMember(GroupCoordinator(Requester(pool), "servers", 30), TERMS)


async def joined(one: ServiceMember, name: bytes) -> bytes:
    """The names of all members, as the leader tells them."""

    async def share(response: JoinGroupResponse) -> dict[str, bytes]:
        names = b" ".join(sorted(each.metadata for each in response.members))
        return {each.member_id: names for each in response.members}

    while True:
        try:
            return await one.join(lambda: name, share)
        except BrokerError as error:
            # A broker that has just started is no coordinator yet.
            if error.code not in ELSEWHERE:
                raise
            await asyncio.sleep(0.01)


def test_member_leaves_at_once_when_it_is_stopped_while_it_waits_for_others(monkeypatch: pytest.MonkeyPatch) -> None:
    # Otherwise it would give up in silence, and nobody would know that it had waited.
    monkeypatch.setattr(group_membership, "_LEAVE_S_MAX", 2 * LEAVE_S_MAX)

    async def run(bootstrap: str) -> None:
        async with member(bootstrap) as first, member(bootstrap) as second:
            assert await joined(first, b"first") == b"first"
            joining = asyncio.create_task(joined(second, b"second"))
            while await first.heartbeat() != ErrorCode.REBALANCE_IN_PROGRESS:
                await asyncio.sleep(0.01)
            joining.cancel()
            await asyncio.wait([joining])
            await asyncio.wait_for(second.leave("stopped"), LEAVE_S_MAX)
            assert await joined(first, b"first") == b"first"

    with Kafka({"group.initial.rebalance.delay.ms": "0"}) as kafka:
        asyncio.run(run(kafka.bootstrap))
