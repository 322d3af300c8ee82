"""A topic of keyed records, and a handler that records its calls."""

import asyncio
from itertools import count

from odradek.client import Admin, Consumer, TopicPartition
from odradek.client.blocking import Producer

_NUMBERS = count()


class Orders:
    """A new group and a new topic. A record's value is its key followed by its number within that key."""

    def __init__(self, node, keys, partitions=1, protocol="classic"):
        self.node = node
        self.name = f"orders-{next(_NUMBERS)}"
        self.dead = f"{self.name}.dead"
        self.first = TopicPartition(self.name, 0)
        self.settings = {"group.id": self.name, "auto.offset.reset": "earliest", "group.protocol": protocol, "fetch.max.wait.ms": 20}
        if protocol == "classic":
            self.settings["heartbeat.interval.ms"] = 50
        self.values = []
        node.create_topic(self.name, partitions=partitions)
        self.write(keys)

    def write(self, keys, **options):
        with Producer(self.node.bootstrap) as producer:
            for key in keys:
                self.values.append(f"{key}{sum(value.startswith(key) for value in self.values)}")
                producer.send(self.name, self.values[-1], key=key, **options)

    def consumer(self, settings=None, kind=Consumer, **options):
        return kind(self.node.bootstrap, self.settings | (settings or {}), **options)

    async def committed(self):
        async with Admin(self.node.bootstrap) as admin:
            return (await admin.committed_offsets([self.name])).single().get(self.first)

    async def process_rest(self, last, **options):
        """The values that a new member handles until it has seen `last`."""
        calls = Calls()
        async with self.consumer() as consumer:
            await consumer.subscribe(self.name)

            async def handle(record):
                await calls(record)
                if calls.started[-1] == last:
                    consumer.stop()

            await consumer.process(handle, **options)
        return calls.started


class Calls:
    """A handler. The calls for the values in `held` wait until `release`."""

    def __init__(self, *held):
        self.started = []
        self.finished = []
        self._held = held
        self._released = asyncio.Event()

    async def __call__(self, record):
        value = record.value.decode()
        self.started.append(value)
        if value in self._held:
            await self._released.wait()
        self.finished.append(value)

    def release(self):
        self._released.set()


async def started(consumer, topic, handler, **options):
    """The task of `process` on a consumer that is already open."""
    await consumer.subscribe(topic)
    return asyncio.create_task(consumer.process(handler, **options))
