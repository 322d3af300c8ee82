"""A member of KIP-848 tells its coordinator what it has: once, and always."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Collection
from types import SimpleNamespace
from typing import Any

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.client.consumer.classic_member import ClassicMember
from odradek.client.consumer.consumer_member import ConsumerMember
from odradek.client.consumer.core.assignors import BuiltInAssignor
from odradek.client.consumer.group_member import MemberSettings
from odradek.client.errors import OperationTimedOut
from odradek.protocol.messages.consumer_group_heartbeat import (
    Assignment,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    ConsumerGroupHeartbeatResponseTopicPartitions,
)

TOPIC_ID = Uuid(b"orders with an id")
SETTINGS = MemberSettings(assignors=[BuiltInAssignor("range")], session_timeout_ms=6_000, rebalance_timeout_ms=15_000, heartbeat_ms=500)


class Coordinator:
    """Repeats the assignment whenever it hears what the member has, as Apache Kafka does."""

    group_id = "readers"
    requester = SimpleNamespace(pool=SimpleNamespace(rng=random.Random(0)))

    def __init__(self) -> None:
        self.partitions = [0, 1]
        self.heard: list[list[int] | None] = []
        self.on_request: Any = lambda: None
        self.error_code = ErrorCode.NONE

    def lost(self) -> None: ...

    async def ask(self, request: ConsumerGroupHeartbeatRequest, *_: object) -> ConsumerGroupHeartbeatResponse:
        owned = request.topic_partitions
        self.heard.append(None if owned is None else [index for topic in owned for index in topic.partitions])
        given = Assignment([ConsumerGroupHeartbeatResponseTopicPartitions(TOPIC_ID, self.partitions)]) if owned is not None else None
        await self.on_request()
        if self.error_code != ErrorCode.NONE:
            return ConsumerGroupHeartbeatResponse(error_code=self.error_code)
        return ConsumerGroupHeartbeatResponse(member_id=request.member_id, member_epoch=1, heartbeat_interval_ms=500, assignment=given)


async def nothing() -> None: ...


class Rebalancing:
    async def take(self, partitions: Collection[TopicPartition], added: Collection[TopicPartition]) -> None: ...

    async def revoke(self, partitions: Collection[TopicPartition]) -> None: ...

    async def lose(self, partitions: Collection[TopicPartition]) -> None: ...


def joined(coordinator: Coordinator) -> ConsumerMember:
    asked: Any = coordinator
    member = ConsumerMember(asked, SETTINGS, Rebalancing(), lambda topic_id: "orders")
    member.subscribe(frozenset({"orders"}))
    return member


def test_member_says_what_it_has_once_when_the_coordinator_repeats_itself() -> None:
    coordinator = Coordinator()

    async def scenario() -> None:
        coordinator.on_request = nothing
        member = joined(coordinator)
        for _ in range(5):
            await member._driver.beat()
            await member.settle()

    asyncio.run(scenario())

    assert coordinator.heard == [[], [0, 1], None, None, None]


def test_member_says_what_it_has_when_that_changed_while_a_heartbeat_was_under_way() -> None:
    coordinator = Coordinator()

    async def scenario() -> None:
        member = joined(coordinator)
        coordinator.on_request = member.settle
        for _ in range(4):
            await member._driver.beat()

    asyncio.run(scenario())

    assert coordinator.heard == [[], None, [0, 1], None]


@pytest.mark.parametrize("code", [ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS])
def test_member_hears_what_it_was_given_when_the_response_that_said_so_became_an_error(code: ErrorCode) -> None:
    coordinator = Coordinator()
    coordinator.on_request = nothing
    coordinator.partitions = [0]

    async def scenario() -> frozenset[TopicPartition]:
        member = joined(coordinator)
        for _ in range(3):
            await member._driver.beat()
            await member.settle()
        # What this heartbeat changes is in the log, where the next coordinator finds it: to that one it is no news.
        coordinator.partitions, coordinator.error_code = [0, 1], code
        await member._driver.beat()
        coordinator.error_code = ErrorCode.NONE
        await member._driver.beat()
        await member.settle()
        return member.owned

    owned = asyncio.run(scenario())

    assert coordinator.heard == [[], [0], None, None, [0]]
    assert owned == {TopicPartition("orders", 0), TopicPartition("orders", 1)}


@pytest.mark.parametrize("code", [ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.GROUP_ID_NOT_FOUND])
def test_member_joins_again_when_it_or_its_whole_group_was_given_up(code: ErrorCode) -> None:
    coordinator = Coordinator()
    coordinator.on_request = nothing

    async def scenario() -> frozenset[TopicPartition]:
        member = joined(coordinator)
        await member._driver.beat()
        await member.settle()
        coordinator.error_code = code
        await member._driver.beat()
        await member.settle()
        assert member.owned == frozenset()
        coordinator.error_code = ErrorCode.NONE
        await member._driver.beat()
        await member.settle()
        return member.owned

    assert asyncio.run(scenario()) == {TopicPartition("orders", 0), TopicPartition("orders", 1)}


@pytest.mark.parametrize("kind", [ClassicMember, ConsumerMember])
def test_member_comes_back_when_its_coordinator_was_away_for_long(kind: type[ClassicMember] | type[ConsumerMember]) -> None:
    async def scenario() -> None:
        asked = asyncio.Event()

        async def ask(*_: object, **__: object) -> ConsumerGroupHeartbeatResponse:
            asked.set()
            raise OperationTimedOut("there was no coordinator in time")

        coordinator: Any = SimpleNamespace(group_id="readers", requester=Coordinator.requester, ask=ask)
        names: Any = lambda _=None: {}  # noqa: E731
        member = kind(coordinator, SETTINGS, Rebalancing(), names)
        member.subscribe(frozenset({"orders"}))
        running = asyncio.create_task(member.run(lambda: True))
        await member.settle()
        await asyncio.wait_for(asked.wait(), 30)
        for _ in range(5):
            await asyncio.sleep(0)
            await member.settle()
        assert not running.done()
        running.cancel()

    asyncio.run(scenario())
