"""The mirror reports where the target loses something of its own by following the source."""

import asyncio
from dataclasses import replace

from odradek.base.identifiers import TopicPartition
from odradek.client import Admin
from odradek.testing import Kafka
from tests.mirror.mirrored import flow, mirroring
from tests.support.polling import until

SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
}
ORDERS, COPY = TopicPartition("orders", 0), TopicPartition("east.orders", 0)


def test_replaced_group_offset_is_reported(caplog):
    def warnings(text):
        return [one for one in caplog.records if text in one.message]

    async def run(east, west):
        chosen = replace(flow((east, west)), commits_groups=True, checkpoint_interval_ms=100)
        async with mirroring(chosen), Admin(east.bootstrap) as source, Admin(west.bootstrap) as target:

            async def sync(offset):
                await source.commit_offsets("billing", {ORDERS: offset})
                await until(
                    lambda: target.committed_offsets(["billing"]),
                    accept=lambda found: [one.offset for one in found.single().values()] == [offset],
                )

            await sync(1)
            await sync(2)
            await target.commit_offsets("billing", {COPY: 3})
            await sync(5)

    with Kafka(SETTINGS) as east, Kafka(SETTINGS) as west:
        topic = east.create_topic("orders")
        for _ in range(6):
            topic.send(b"order")
        asyncio.run(run(east, west))
    assert [(one.first, one.last) for one in warnings("moved forward")] == [(3, 4)]
