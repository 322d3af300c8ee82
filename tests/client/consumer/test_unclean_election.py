"""Three nodes lose records that consumers have read: the only replica that comes back lacks them (KIP-320)."""

from __future__ import annotations

import asyncio

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.position_finder import RecordsLost
from odradek.client.producer.producer import Producer
from odradek.testing import KafkaCluster

ORDERS = TopicPartition("orders", 0)
LOSSY = {"unclean.leader.election.enable": "true", "min.insync.replicas": "1"}


async def write(bootstrap: str, *values: str) -> None:
    async with Producer(bootstrap) as producer:
        for value in values:
            await producer.send("orders", value, partition=0)


async def read(consumer: Consumer, count: int) -> list[str]:
    values: list[str] = []
    while len(values) < count:
        values += [(record.value or b"").decode() for record in await consumer.get_many()]
    return values


def test_consumers_notice_that_records_are_lost_when_the_replica_without_them_has_to_lead() -> None:
    async def scenario(cluster: KafkaCluster) -> None:
        async with Admin(cluster.bootstrap) as admin:
            (await admin.create_topics({"orders": NewTopic(1, 2, LOSSY)})).all()
            await write(cluster.bootstrap, "a")
            leader, follower = (await admin.describe_topics(["orders"])).topics["orders"].partitions[0].replica_ids
            settings = {"fetch.max.wait.ms": 50}
            async with (
                Consumer(cluster.bootstrap, settings | {"auto.offset.reset": "earliest"}) as going_on,
                Consumer(cluster.bootstrap, settings | {"auto.offset.reset": "none"}) as asking,
            ):
                for consumer in (going_on, asking):
                    await consumer.assign([ORDERS])
                    consumer.seek(ORDERS, 0)
                await asyncio.to_thread(cluster.nodes[follower].stop)
                await write(cluster.bootstrap, "b", "c")
                assert [await read(consumer, 3) for consumer in (going_on, asking)] == [["a", "b", "c"]] * 2

                await asyncio.to_thread(cluster.nodes[leader].stop)
                await asyncio.to_thread(cluster.nodes[follower].start)
                await write(cluster.bootstrap, "x", "y", "z")
                assert await read(going_on, 3) == ["x", "y", "z"]
                with pytest.raises(RecordsLost, match=r"orders-0 was read up to offset 3, .* from offset 1 on") as lost:
                    await read(asking, 1)
                asking.seek(lost.value.partition, lost.value.offset)
                assert await read(asking, 3) == ["x", "y", "z"]

    with KafkaCluster() as cluster:
        asyncio.run(asyncio.wait_for(scenario(cluster), 60))
