"""Interceptors see each record on its way and its end (KIP-42); one that fails holds up nothing."""

from __future__ import annotations

import asyncio
from io import BytesIO
from typing import Any

import pytest

from odradek.client import Misuse, blocking
from odradek.client.errors import ClientError
from odradek.client.producer.delivery import RecordMetadata
from odradek.client.producer.producer import Producer
from odradek.testing import Kafka


class InCapitals:
    """Changes values, and fails after it has seen where they went."""

    def __init__(self) -> None:
        self.seen: list[tuple[int | None, ClientError | None]] = []
        self.is_done = asyncio.Event()

    def on_send(self, topic: str, key: Any, value: Any) -> tuple[Any, Any]:
        return key, value.upper()

    def on_acknowledgement(self, metadata: RecordMetadata | None, error: ClientError | None) -> None:
        assert metadata is not None
        self.seen.append((metadata.offset, error))
        self.is_done.set()
        raise ValueError("a mistake of the user")


def test_interceptor_changes_a_record_and_hears_where_it_went() -> None:
    async def scenario(bootstrap: str, topic: str) -> list[tuple[int | None, ClientError | None]]:
        interceptor = InCapitals()
        async with Producer(bootstrap, interceptors=[interceptor]) as producer:
            await producer.send(topic, "tea")
            await interceptor.is_done.wait()
            await producer.send(topic, "milk")
        return interceptor.seen[:1]

    with Kafka() as kafka:
        topic = kafka.create_topic()
        assert asyncio.run(asyncio.wait_for(scenario(kafka.bootstrap, topic), 60)) == [(0, None)]
        assert [record.value for record in topic.records()] == [b"TEA", b"MILK"]


class Counting:
    def __init__(self):
        self.sent, self.errors = [], []

    def on_send(self, topic, key, value):
        self.sent.append(value)
        return key, value

    def on_acknowledgement(self, metadata, error):
        self.errors.append(error)


@pytest.mark.parametrize("is_bulk", [False, True])
def test_hooks_run_once_for_a_record_that_waits_for_buffer_space_or_is_rejected(is_bulk):
    hook, values = Counting(), [b"%d" % number * 300 for number in range(8)]
    options = {"interceptors": [hook], "value_serializer": lambda topic, file: file.read()}
    with Kafka() as kafka:
        topic = kafka.create_topic()
        with blocking.Producer(kafka.bootstrap, {"buffer.memory": 1_000, "linger.ms": 60_000}, **options) as producer:
            if is_bulk:
                producer.send_many(topic.name, map(BytesIO, values))
            else:
                for value in values:
                    producer.send(topic.name, BytesIO(value))
            with pytest.raises(Misuse):
                producer.send(topic.name, BytesIO(bytes(2_000)))
        assert [record.value for record in topic.records()] == values
    assert (len(hook.sent), len(hook.errors), hook.errors.count(None)) == (9, 9, 8)
