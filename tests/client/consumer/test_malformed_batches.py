import asyncio

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client import Consumer
from odradek.client.consumer.core.malformed_batch import MalformedBatch
from odradek.testing import Kafka
from odradek.testing.kafka import _DATA

ORDERS = TopicPartition("orders", 0)


def write_and_damage(kafka):
    topic = kafka.create_topic("orders")
    for value in (b"before", b"damaged", b"after"):
        topic.send(value)
    (node,), path = kafka.nodes.values(), f"{_DATA}/orders-0/{0:020}.log"
    node.disk.open_in_place(path).write_at(b"DAMAGED", node.disk.read_bytes(path).index(b"damaged"))


@pytest.fixture(scope="module")
def damaged():
    with Kafka() as kafka:
        # A running broker trusts what it has written, so the corrupt batch reaches the client.
        write_and_damage(kafka)
        yield kafka


@pytest.mark.parametrize("method", ["get_many", "get_values", "get_table"])
def test_error_names_the_batch_and_its_advice_skips_nothing_else(damaged, method):
    async def run():
        async with Consumer(damaged.bootstrap, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([ORDERS])
            poll = getattr(consumer, method)
            assert len(await poll(timeout_s=60)) == 1
            with pytest.raises(MalformedBatch, match=r"offset 1 of orders-0 cannot be read.* --topic orders:0 --to-offset 2`") as raised:
                await poll(timeout_s=60)
            consumer.seek(raised.value.partition, raised.value.next_offset)
            assert (await consumer.get(timeout_s=60)).value == b"after"

    asyncio.run(run())


def test_error_names_the_offset_when_the_broker_withholds_the_batch():
    async def run(kafka):
        async with Consumer(kafka.bootstrap, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([ORDERS])
            assert (await consumer.get(timeout_s=10)).value == b"before"
            with pytest.raises(MalformedBatch, match=r"offset 1 of orders-0 cannot be read: the broker .* `odradek log dump`"):
                await consumer.get(timeout_s=10)
            consumer.seek(ORDERS, 2)
            assert (await consumer.get(timeout_s=10)).value == b"after"

    with Kafka() as kafka:
        write_and_damage(kafka)
        kafka.stop()
        kafka.start()
        asyncio.run(run(kafka))
