"""Writes input, reads output and builds applications for tests of the runtime against a node."""

import asyncio
import functools

from odradek.client import Admin, Consumer, NewTopic, Producer, TopicPartition
from odradek.streams import Streams
from tests.support.polling import until

EXACTLY_ONCE = {"processing.guarantee": "exactly_once_v2"}
# Removes the guarantee and the commit interval that `Harness.settings` sets.
DEFAULTS = {"processing.guarantee": None, "commit.interval.ms": None}


def in_loop(test):
    """Run a coroutine function as a test."""

    @functools.wraps(test)
    def run(*arguments, **named):
        asyncio.run(test(*arguments, **named))

    return run


async def roles(instance):
    """The role of each task of an instance, by task id."""
    return {str(task.id): task.role for worker in await instance.status() for task in worker.tasks}


async def counter(instance, name):
    """The sum of a counter over the workers."""
    return sum(getattr(worker.counters, name) for worker in await instance.status())


async def warnings(instance):
    """The warnings in the status of all workers, as one text."""
    return " ".join(text for worker in await instance.status() for text in worker.warnings)


class Harness:
    """`source` and `sink` are topic names that only this application uses."""

    def __init__(self, bootstrap, name, directory):
        self.bootstrap, self.name, self.directory = bootstrap, name, directory
        self.source, self.sink = f"in.{name}", f"out.{name}"

    def settings(self, extra=None):
        return {
            "bootstrap.servers": self.bootstrap,
            "state.dir": str(self.directory),
            "processing.guarantee": "at_least_once",
            "commit.interval.ms": 50,
            "heartbeat.interval.ms": 100,
            "fetch.max.wait.ms": 100,
            **(extra or {}),
        }

    def app(self, settings=None):
        return Streams(self.name, self.settings(settings))

    def word_count(self, settings=None, store="counts"):
        app = self.app(settings)
        words = app.stream(self.source, value=str).flat_map_values(str.split).group_by(lambda word: word, key=str, value=str)
        words.count(store).to_stream().map_values(str).to(self.sink, value=str)
        return app

    def admin(self):
        return Admin(self.bootstrap)

    async def create(self, partition_count=1, *others, **settings):
        async with self.admin() as admin:
            (
                await admin.create_topics(dict.fromkeys((self.source, self.sink, *others), NewTopic(partition_count, settings=settings)))
            ).all()

    async def write(self, values, topic=None, **columns):
        async with Producer(self.bootstrap) as producer:
            await producer.send_many(topic or self.source, values, **columns)

    async def read(self, is_complete, topic=None, isolation="read_committed"):
        """The records of a topic from its start, as soon as `is_complete` accepts them. A number is the least count."""
        topic, records = topic or self.sink, []
        async with Consumer(self.bootstrap, {"auto.offset.reset": "earliest", "isolation.level": isolation}) as consumer:
            await consumer.assign([TopicPartition(topic, index) for index in range(await consumer.partition_count(topic))])

            async def read_more():
                records.extend(await consumer.get_many(10_000, timeout_s=0.05))
                is_at_end = len(consumer.lag()) == len(consumer.assignment) and not any(consumer.lag().values())
                return is_at_end and (is_complete(records) if callable(is_complete) else len(records) >= is_complete)

            await until(read_more)
        return records

    async def values(self, count, topic=None):
        return [record.value.decode() for record in await self.read(count, topic)]

    async def counts(self, total):
        """The latest count of each word, when they add up to at least `total`."""

        def latest(records):
            return {record.key.decode(): int(record.value) for record in records}

        return latest(await self.read(lambda records: sum(latest(records).values()) >= total))

    async def committed(self):
        async with self.admin() as admin:
            return (await admin.committed_offsets([self.name])).all()[self.name]
