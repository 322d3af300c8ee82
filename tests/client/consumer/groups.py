"""Helpers for tests with a real group."""

import asyncio
from itertools import count

import pytest

from odradek.client import Admin, Consumer, Producer, TopicPartition

BOTH_PROTOCOLS = pytest.mark.parametrize("protocol", ["classic", "consumer"])
_NUMBERS = count()


def run(scenario):
    return asyncio.run(asyncio.wait_for(scenario, 60))


class Group:
    """A new group, and a new topic with `records` numbered records in each partition."""

    def __init__(self, node, records=0, partitions=1, protocol="classic"):
        self.node = node
        self.name = f"test-{next(_NUMBERS)}"
        self.first = TopicPartition(self.name, 0)
        self.settings = {"group.id": self.name, "auto.offset.reset": "earliest", "group.protocol": protocol, "fetch.max.wait.ms": 20}
        if protocol == "classic":
            self.settings["heartbeat.interval.ms"] = 50
        node.create_topic(self.name, partitions=partitions)
        run(self.write(records, partitions))

    async def write(self, records, partitions=1, size=0):
        async with Producer(self.node.bootstrap) as producer:
            for partition in range(partitions):
                for number in range(records):
                    producer.send(self.name, str(number).ljust(size), partition=partition)

    def consumer(self, settings=None, kind=Consumer, **options):
        return kind(self.node.bootstrap, self.settings | (settings or {}), **options)

    def admin(self):
        return Admin(self.node.bootstrap)

    async def committed(self):
        async with self.consumer({"enable.auto.commit": False}) as consumer:
            return (await consumer.committed([self.first])).get(self.first)


async def poll_until(condition, *consumers):
    while not condition():
        await asyncio.gather(*(consumer.get_many(timeout_s=0.02) for consumer in consumers))
