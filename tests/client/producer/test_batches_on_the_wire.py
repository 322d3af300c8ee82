"""How large the batches of our producer are when a topic sees them: as compressed as the user wants, and as small as the topic does."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client import DeliveryFailed
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import BrokerError
from odradek.client.producer.producer import Producer
from odradek.testing import Kafka
from tests.support.polling import TIMEOUT_S


@pytest.fixture(scope="module")
def kafka() -> Iterator[Kafka]:
    with Kafka() as kafka:
        yield kafka


async def read(kafka: Kafka, topic: str, count: int) -> tuple[list[bytes | None], int]:
    """The values, and how many bytes came for them."""
    async with Consumer(kafka.bootstrap, {"auto.offset.reset": "earliest"}) as consumer:
        await consumer.assign([TopicPartition(topic, 0)])
        found: list[bytes | None] = []
        while len(found) < count:
            found += await consumer.get_values(timeout_s=TIMEOUT_S)
        return found, consumer.statistics().bytes


@pytest.mark.parametrize(("codec", "lowest", "highest"), [("gzip", 1, 9), ("lz4", 1, 17), ("zstd", -100, 19)])
def test_batches_are_smaller_when_the_level_is_higher(kafka: Kafka, codec: str, lowest: int, highest: int) -> None:
    # Lines that have much in common, as those of logs.
    lines = [f"{number * number} GET /orders/{number % 97}/items/{number * 7919 % 1009} 200".encode() for number in range(2_000)]

    async def size(level: int) -> int:
        topic = f"{codec}-{level}"
        kafka.create_topic(topic)
        async with Producer(
            kafka.bootstrap, {"compression.type": codec, f"compression.{codec}.level": level, "batch.size": 1 << 20}
        ) as producer:
            await producer.send_many(topic, lines)
        values, bytes_count = await read(kafka, topic, len(lines))
        assert values == lines
        return bytes_count

    assert asyncio.run(size(highest)) < 0.95 * asyncio.run(size(lowest))


def test_batches_arrive_in_parts_when_the_topic_takes_only_smaller_ones(kafka: Kafka) -> None:
    """KIP-126."""
    values = [f"{number} {'x' * 100}".encode() for number in range(300)]

    async def scenario() -> None:
        async with Admin(kafka.bootstrap) as admin:
            (await admin.create_topics({"small": NewTopic(1, settings={"max.message.bytes": "1000"})})).all()
        async with Producer(kafka.bootstrap) as producer:
            deliveries = [producer.send("small", value) for value in values]
            too_large = producer.send("small", b"x" * 2_000)
            with pytest.raises(DeliveryFailed, match="delivered: 1 for"):
                await producer.flush()
            assert [delivery.result().offset for delivery in deliveries] == list(range(len(values)))
            with pytest.raises(BrokerError, match="MESSAGE_TOO_LARGE"):
                await too_large
            assert await producer.send_many("small", values) == len(values)
        assert (await read(kafka, "small", 2 * len(values)))[0] == values + values

    asyncio.run(asyncio.wait_for(scenario(), 30))
