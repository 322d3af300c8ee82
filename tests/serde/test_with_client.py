"""Serdes in a producer and a consumer, with a node and a registry."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterator
from typing import Any

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client import blocking
from odradek.client.consumer.consumer import Consumer
from odradek.client.producer.producer import Producer
from odradek.client.serialization import UnreadableRecord
from odradek.serde.avro_serde import AvroSerde
from odradek.serde.errors import SerdeError, UnfitValue
from tests.serde.scripted_registry import ScriptedRegistry
from tests.support.node_in_process import NodeInProcess

WAIT_S = 20
FROM_THE_BEGINNING = {"auto.offset.reset": "earliest", "fetch.max.wait.ms": 50}


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with NodeInProcess() as node:
        yield f"127.0.0.1:{node.port}"


@pytest.fixture
def registry() -> Iterator[ScriptedRegistry]:
    with ScriptedRegistry() as registry:
        yield registry


def run(work: Coroutine[Any, Any, None]) -> None:
    asyncio.run(asyncio.wait_for(work, WAIT_S))


def test_one_serde_writes_and_reads_keys_and_values(address: str, registry: ScriptedRegistry) -> None:
    serde = AvroSerde(registry.url, "string", {"value.schema.id.serializer": "HeaderSchemaIdSerializer"})

    async def scenario() -> None:
        async with Producer(address, key_serializer=serde, value_serializer=serde) as producer:
            await producer.send("both", "value", key="key", headers={"trace": "1"})
            await producer.send("both", None, key="key")
            with pytest.raises(UnfitValue, match="the value: 5 is not a valid string"):
                producer.send("both", 5)
        async with Consumer(address, FROM_THE_BEGINNING, key_deserializer=serde, value_deserializer=serde) as consumer:
            await consumer.assign([TopicPartition("both", 0)])
            records = [await consumer.get(), await consumer.get()]

        assert [(one.key, one.value, [name for name, _ in one.headers]) for one in records if one] == [
            ("key", "value", ["trace", "__value_schema_id"]),
            ("key", None, []),
        ]

    run(scenario())
    assert {one.subject for one in registry.versions} == {"both-key", "both-value"}


def test_consumer_stops_before_a_record_that_cannot_be_read(address: str, registry: ScriptedRegistry) -> None:
    serde = AvroSerde(registry.url, "string")

    async def scenario() -> None:
        async with Producer(address) as producer:
            await producer.send_many("mixed", [serde.serialize("mixed", "a"), b"plain", serde.serialize("mixed", "b")])
        async with Consumer(address, FROM_THE_BEGINNING, value_deserializer=serde) as consumer:
            await consumer.assign([TopicPartition("mixed", 0)])
            before = [one.value for one in await consumer.get_many()]
            failures = []
            for _ in range(2):
                with pytest.raises(UnreadableRecord, match=r"offset 1 of mixed-0 cannot be read: .*`seek` to 2 to skip it") as caught:
                    await consumer.get_many()
                failures.append((caught.value.record.value, type(caught.value.__cause__)))
            consumer.seek(caught.value.partition, caught.value.record.offset + 1)
            behind = [one.value for one in await consumer.get_many()]

        assert (before, failures, behind) == (["a"], [(b"plain", SerdeError)] * 2, ["b"])

    run(scenario())


def test_loop_of_a_consumer_goes_on_while_the_registry_thinks(address: str, registry: ScriptedRegistry) -> None:
    async def scenario() -> None:
        async with Producer(address, value_serializer=AvroSerde(registry.url, "string")) as producer:
            await producer.send_many("slow", ["a", "b"])
        registry.requests.clear()
        registry.gate.clear()
        async with Consumer(address, FROM_THE_BEGINNING, value_deserializer=AvroSerde(registry.url)) as consumer:
            await consumer.assign([TopicPartition("slow", 0)])
            given_up, reading = asyncio.create_task(consumer.get_many()), None
            try:
                while not registry.requests:
                    await asyncio.sleep(0.01)
                given_up.cancel()
                await asyncio.wait([given_up])
                reading = asyncio.create_task(consumer.get_many())
                # The thread of the first one still waits for the registry; this one may not wait for it in the loop.
                for _ in range(20):
                    await asyncio.sleep(0)
            finally:
                registry.gate.set()
            records = await reading

        assert [one.value for one in records] == ["a", "b"]

    run(scenario())


def test_serde_works_without_asyncio(address: str, registry: ScriptedRegistry) -> None:
    serde = AvroSerde(registry.url, "long")

    with blocking.Producer(address, value_serializer=serde) as producer:
        producer.send("blocking", 5).result(WAIT_S)
    with blocking.Consumer(address, FROM_THE_BEGINNING, value_deserializer=serde) as consumer:
        consumer.assign([TopicPartition("blocking", 0)])
        record = consumer.get(timeout_s=WAIT_S)

    assert record is not None
    assert record.value == 5
