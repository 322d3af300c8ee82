import asyncio

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client import Consumer
from odradek.client.consumer.core.malformed_batch import MalformedBatch
from odradek.testing import Kafka
from odradek.testing.kafka import _DATA

ORDERS = TopicPartition("orders", 0)


@pytest.fixture(scope="module")
def damaged():
    with Kafka() as kafka:
        topic = kafka.create_topic("orders")
        for value in (b"before", b"damaged", b"after"):
            topic.send(value)
        (node,), path = kafka.nodes.values(), f"{_DATA}/orders-0/{0:020}.log"
        # A running broker trusts what it has written, so the corrupt batch reaches the client.
        node.disk.open_in_place(path).write_at(b"DAMAGED", node.disk.read_bytes(path).index(b"damaged"))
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
