"""A broker that is cut off, or gone without a word, is not the only one that is asked while there are others."""

from __future__ import annotations

import asyncio
import random
from types import SimpleNamespace
from typing import Any

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.connection import node_pool, requester
from odradek.client.connection.broker_connection import ClientIdentity
from odradek.client.connection.connector import connect_plaintext
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import Broker
from odradek.client.connection.core.lookups import CoordinatorKind, CoordinatorLookup
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer import position_finder
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.position_finder import PositionFinder
from odradek.client.errors import BrokerError
from odradek.protocol.message import Message
from odradek.protocol.messages.find_coordinator import Coordinator, FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse, MetadataResponseBroker
from tests.client.scripted_broker import ScriptedBroker, Silence

IDENTITY = ClientIdentity("tests", "1")
TIMEOUT_S = 30.0
# Of brokers that shall not be waited for so long: a test that does would end by its own limit.
TOO_LONG_S = 600.0
LIMIT_S = 60.0


def usual(request: Message, version: int) -> None:
    return None


def silent_about_the_cluster(request: Message, version: int) -> None:
    if isinstance(request, MetadataRequest | FindCoordinatorRequest):
        raise Silence


def test_another_broker_is_connected_to_when_the_only_connection_is_in_doubt() -> None:
    async def run() -> None:
        async with ScriptedBroker(usual) as first, ScriptedBroker(usual) as second, NodePool([first.address], IDENTITY) as pool:
            in_doubt = await pool.to_any(TIMEOUT_S)
            pool.learn([Broker(1, first.address), Broker(2, second.address)])
            assert await pool.to_any(TIMEOUT_S) is in_doubt

            pool.ask_another()
            other = await pool.to_any(TIMEOUT_S)
            assert other.address == second.address
            # It stays the one that is asked, until it is in doubt as well.
            assert await pool.to_any(TIMEOUT_S) is other
            pool.ask_another()
            assert await pool.to_any(TIMEOUT_S) is in_doubt

    asyncio.run(asyncio.wait_for(run(), LIMIT_S))


def test_connection_in_doubt_is_used_on_when_no_other_broker_is_reached(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_pool, "ANOTHER_S_MAX", 0.05)

    async def run() -> None:
        never = asyncio.Event()

        async def connect(address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
            if address != broker.address:
                await never.wait()
            return await connect_plaintext(address)

        async with ScriptedBroker(usual) as broker, NodePool([broker.address], IDENTITY, connector=connect) as pool:
            only = await pool.to_any(TIMEOUT_S)
            pool.learn([Broker(1, broker.address), Broker(2, Address("127.0.0.1", 2))])
            pool.ask_another()
            assert await pool.to_any(TIMEOUT_S) is only

    asyncio.run(asyncio.wait_for(run(), LIMIT_S))


def test_address_that_does_not_respond_holds_up_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_pool, "HEAD_START_S", 0.01)

    async def run() -> None:
        never = asyncio.Event()

        async def connect(address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
            if address != broker.address:
                await never.wait()
            return await connect_plaintext(address)

        async with ScriptedBroker(usual) as broker:
            gone = [Address("127.0.0.1", port) for port in (1, 2)]
            async with NodePool([*gone, broker.address], IDENTITY, connector=connect, connect_timeout_s=TOO_LONG_S) as pool:
                assert (await pool.to_any(TOO_LONG_S)).address == broker.address

    asyncio.run(asyncio.wait_for(run(), LIMIT_S))


def test_what_any_broker_knows_is_asked_of_another_when_one_is_silent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(requester, "SILENCE_S_MAX", 0.05)

    async def run() -> None:
        async with ScriptedBroker(silent_about_the_cluster) as silent, ScriptedBroker(both) as other:
            addresses.extend((silent.address, other.address))
            async with NodePool([silent.address, other.address], IDENTITY) as pool:
                asking = Requester(pool, request_timeout_s=TOO_LONG_S)
                assert set((await asking.cluster((), Deadline.after(TOO_LONG_S))).brokers) == {0, 1}
                # The silent one may only be slow.
                assert (await pool.to_node(0, TIMEOUT_S)).is_usable
                pool.ask_another()
                found = await asking.find(CoordinatorLookup(CoordinatorKind.GROUP), "readers", Deadline.after(TOO_LONG_S))
                assert found == 1

    def both(request: Message, version: int) -> Message | None:
        if isinstance(request, MetadataRequest):
            return MetadataResponse(brokers=[MetadataResponseBroker(index, one.host, one.port) for index, one in enumerate(addresses)])
        if isinstance(request, FindCoordinatorRequest):
            return FindCoordinatorResponse(coordinators=[Coordinator(key, 1, "127.0.0.1", 0) for key in request.coordinator_keys])
        return None

    addresses: list[Address] = []
    asyncio.run(asyncio.wait_for(run(), LIMIT_S))


def test_positions_are_asked_of_another_broker_when_one_does_not_know_the_partition(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(position_finder, "RETRY_S", 0.0)
    asked_another: list[None] = []

    async def ask(*_: object) -> None:
        raise BrokerError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)

    async def run() -> None:
        found = asyncio.Event()
        pool = SimpleNamespace(rng=random.Random(0), ask_another=lambda: asked_another.append(None))
        cluster: Any = SimpleNamespace(ask=ask, pool=pool)
        positions = Positions()
        positions.assign([TopicPartition("orders", 0)])
        finder = PositionFinder(
            positions,
            cluster,
            cluster,
            group_id=None,
            reset="earliest",
            is_committed_only=False,
            timeout_s=TIMEOUT_S,
            on_found=found.set,
            time_ns=lambda: 0,
        )
        finder.begin()
        await found.wait()
        assert [state.error for state in positions.states()] == [None]

    asyncio.run(asyncio.wait_for(run(), LIMIT_S))
    assert asked_another == [None]
