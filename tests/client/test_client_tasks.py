"""A client whose parts fail says so to who waits."""

from __future__ import annotations

import asyncio
import random
from types import SimpleNamespace
from typing import Any

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import Broker, Cluster
from odradek.client.consumer.consumer import Consumer
from odradek.client.producer.core.accumulator import Accumulator, Identity
from odradek.client.producer.limits import limits_of
from odradek.client.producer.producer import Producer
from odradek.client.producer.transactions import ProducerIdentity
from odradek.client.runtime.client_tasks import ClientBroken, ClientTasks
from odradek.config.client.load import load_client_settings
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.testing import Kafka


def test_task_that_fails_ends_the_work_of_the_client() -> None:
    heard: list[Exception] = []

    async def fail() -> None:
        raise ZeroDivisionError("by mistake")

    async def scenario() -> None:
        tasks = ClientTasks(heard.append)
        tasks.check()
        lasting = tasks.begin(asyncio.sleep(60), "lasting")
        await asyncio.wait([tasks.begin(fail(), "sender")])
        with pytest.raises(ClientBroken, match=r"its task 'sender' raised ZeroDivisionError: by mistake"):
            tasks.check()
        await tasks.end()
        assert lasting.cancelled()

    asyncio.run(scenario())

    assert [type(error.__cause__) for error in heard] == [ZeroDivisionError]


def test_record_fails_at_once_when_its_producer_has_a_mistake(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise ZeroDivisionError

    async def scenario(address: str) -> None:
        async with Producer(address) as producer:
            monkeypatch.setattr("odradek.client.producer.sender.Sender._request", fail)
            with pytest.raises(ClientBroken):
                await producer.send("orders", b"x")
            with pytest.raises(ClientBroken):
                producer.send("orders", b"y")

    with Kafka() as kafka:
        asyncio.run(asyncio.wait_for(scenario(kafka.bootstrap), 20))


def out_of_memory(*_, **__):
    raise MemoryError


def test_unexpected_error_in_an_offset_lookup_reaches_the_poll(monkeypatch):
    monkeypatch.setattr("odradek.client.consumer.position_finder.ListOffsets", out_of_memory)

    async def scenario(address):
        async with Consumer(address, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([TopicPartition("orders", 0)])
            with pytest.raises(ClientBroken, match="MemoryError"):
                await consumer.get()

    with Kafka() as kafka:
        kafka.create_topic("orders").send("1")
        asyncio.run(asyncio.wait_for(scenario(kafka.bootstrap), 20))


def test_unexpected_error_while_adding_partitions_fails_the_transaction(monkeypatch):
    monkeypatch.setattr("odradek.client.producer.transactions.AnnouncePartitions", out_of_memory)

    async def scenario(address):
        async with Producer(address, {"transactional.id": "t"}) as producer:
            # Only transaction version 1 adds partitions with a separate request.
            producer._identity._is_newer = False
            with pytest.raises(ClientBroken, match="MemoryError"):
                async with producer.transaction():
                    await producer.send("orders", b"x")

    with Kafka() as kafka:
        kafka.create_topic("orders")
        asyncio.run(asyncio.wait_for(scenario(kafka.bootstrap), 20))


def test_producer_gets_its_identity_when_the_first_broker_is_there_again() -> None:
    """While all brokers are fenced, a cluster names none."""
    limits = limits_of(load_client_settings(PRODUCER_SETTINGS, {"bootstrap.servers": "127.0.0.1:1"}))
    accumulator = Accumulator(limits)
    broker = Broker(7, Address("127.0.0.1", 1))
    views = [Cluster({}, {}), Cluster({7: broker}, {})]

    class Requester:
        pool = SimpleNamespace(rng=random.Random(0))

        async def cluster(self, *_: object) -> Cluster:
            return views.pop(0)

        async def ask(self, call: object, keys: list[int], *_: object) -> SimpleNamespace:
            assert keys == [7]
            return SimpleNamespace(single=lambda: Identity(1, 0))

    async def scenario() -> None:
        woken = asyncio.Event()
        requester: Any = Requester()
        sender: Any = SimpleNamespace(wake=woken.set, identity_wanted=asyncio.Event())
        identity = ProducerIdentity(requester, accumulator, sender, transactional_id=None, timeout_ms=1_000, wait_s=1)
        task = asyncio.create_task(identity.run())
        await asyncio.wait_for(woken.wait(), 20)
        task.cancel()

    asyncio.run(scenario())

    assert accumulator.identity == Identity(1, 0)
