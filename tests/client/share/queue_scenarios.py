"""What `ShareConsumer` guarantees, as scenarios that run against Odradek and against Apache Kafka."""

import asyncio
import threading
from collections import Counter

import pytest

from odradek.base.errors import Misuse
from odradek.client import AcknowledgementFailed, AcknowledgeType, Admin, NewTopic, Producer, ShareConsumer, UnreadableRecord, blocking
from odradek.client.admin.core.config_calls import Resource
from odradek.config.resource_type import ResourceType

BROKER_SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.min.heartbeat.interval.ms": "200",
    "group.share.heartbeat.interval.ms": "200",
    "group.share.assignment.interval.ms": "0",
}
SHORT_LOCKS = {"share.record.lock.duration.ms": "2000"}
PATIENCE_S = 90


class Queue:
    """A topic, and a share group of the same name that starts at its beginning."""

    def __init__(self, bootstrap, name, new_topic=None):
        self.bootstrap, self.name, self._new_topic = bootstrap, name, new_topic or NewTopic(partition_count=1)
        self.settings = {"group.id": name, "fetch.max.wait.ms": 100}

    async def fill(self, count, group_configs=None):
        async with Admin(self.bootstrap) as admin, Producer(self.bootstrap) as producer:
            configs = {"share.auto.offset.reset": "earliest", **(group_configs or {})}
            (await admin.settings.alter({Resource(ResourceType.GROUP, self.name): configs})).all()
            (await admin.create_topics({self.name: self._new_topic})).all()
            await producer.send_many(self.name, [str(number) for number in range(count)])

    async def consumer(self, **options):
        consumer = await ShareConsumer(self.bootstrap, self.settings, **options).start()
        await consumer.subscribe(self.name)
        return consumer

    async def rest(self):
        """Append a last record and accept everything up to it. Return the values before it."""
        async with Producer(self.bootstrap) as producer:
            await producer.send(self.name, b"-1")
        consumer, values = await self.consumer(), []
        try:
            while -1 not in values or await self._lag():
                for record in await consumer.poll(timeout_s=0.2):
                    values.append(int(record.value))
                    consumer.acknowledge(record)
                await consumer.commit()
        finally:
            await consumer.close()
        return sorted(value for value in values if value != -1)

    async def _lag(self):
        async with Admin(self.bootstrap) as admin:
            return sum(start.lag or 0 for start in (await admin.share_groups.starts([self.name])).single().values())


async def take(consumer, count):
    records = []
    while len(records) < count:
        records += await consumer.poll(count - len(records))
    return records


async def returning_accepts_raising_releases_and_concurrency_is_bounded(queue):
    await queue.fill(20)
    consumer, deliveries, running, sizes = await queue.consumer(), Counter(), set(), []

    async def handle(record):
        running.add(record)
        sizes.append(len(running))
        await asyncio.sleep(0.02)
        running.remove(record)
        deliveries[int(record.value)] = record.delivery_count
        if deliveries.total() == 21:
            consumer.stop()
        if record.value == b"3" and record.delivery_count == 1:
            raise OSError("try again")
        if record.value == b"4":
            consumer.acknowledge(record, AcknowledgeType.REJECT)

    await consumer.process(handle, concurrency=4)
    await consumer.commit()
    await consumer.close()

    assert (deliveries, max(sizes)) == (Counter([3, *range(20)]), 4)
    assert await queue.rest() == []


async def closing_releases_what_was_not_acknowledged(queue):
    await queue.fill(5)
    consumer = await queue.consumer()
    records = await take(consumer, 4)
    consumer.acknowledge(records[0])
    consumer.acknowledge(records[1], AcknowledgeType.RELEASE)
    consumer.acknowledge(records[2], AcknowledgeType.REJECT)
    with pytest.raises(Misuse, match="already acknowledged"):
        consumer.acknowledge(records[0])
    await consumer.close()

    assert await queue.rest() == [1, 3, 4]


async def cancellation_accepts_nothing(queue):
    await queue.fill(2)
    consumer, started = await queue.consumer(), asyncio.Barrier(3)

    async def handle(record):
        await started.wait()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            if record.offset:
                raise

    processing = asyncio.create_task(consumer.process(handle, concurrency=2))
    await started.wait()
    processing.cancel()
    await asyncio.wait([processing])
    await consumer.close()

    assert processing.cancelled()
    assert await queue.rest() == [0, 1]


async def lock_is_renewed_while_the_handler_runs(queue):
    await queue.fill(1, SHORT_LOCKS)
    queue.settings["max.poll.interval.ms"] = 1
    consumer = await queue.consumer()

    async def handle(record):
        await asyncio.sleep(3)
        consumer.stop()

    await consumer.process(handle)
    await consumer.commit()
    await consumer.close()


async def expired_lock_fails_only_its_own_acknowledgement(queue):
    await queue.fill(2, SHORT_LOCKS | {"share.renew.acknowledge.enable": "false"})
    consumer = await queue.consumer()
    (expired,) = await take(consumer, 1)
    await asyncio.sleep(2.5)
    again = await take(consumer, 2)
    assert sorted((it.offset, it.delivery_count) for it in again) == [(0, 2), (1, 1)]

    consumer.acknowledge(expired)
    consumer.acknowledge(max(again, key=lambda it: it.offset))
    with pytest.raises(AcknowledgementFailed, match="INVALID_RECORD_STATE"):
        await consumer.commit()
    await consumer.close()

    assert await queue.rest() == [0]


async def transaction_markers_are_skipped(queue):
    await queue.fill(1)
    async with Producer(queue.bootstrap, {"transactional.id": queue.name}) as producer:
        for value in (b"1", b"2"):
            async with producer.transaction():
                await producer.send(queue.name, value)

    assert await queue.rest() == [0, 1, 2]


async def unreadable_record_is_released(queue):
    await queue.fill(2)
    failures = [ValueError("not now")]

    def deserialize(topic, data):
        if failures:
            raise failures.pop()
        return int(data)

    consumer = await queue.consumer(value_deserializer=deserialize)
    with pytest.raises(UnreadableRecord, match="not now"):
        await consumer.poll()
    assert sorted((it.value, it.delivery_count) for it in await take(consumer, 2)) == [(0, 2), (1, 1)]
    await consumer.close()


async def blocking_handlers_that_do_not_finish_are_not_accepted(queue):
    await queue.fill(6)

    def work():
        with blocking.ShareConsumer(queue.bootstrap, queue.settings) as consumer:
            consumer.subscribe(queue.name)
            together = threading.Barrier(3, timeout=PATIENCE_S)
            consumer.process(lambda record: (together.wait(), consumer.stop()), concurrency=3)
            with pytest.raises(Misuse, match="coroutine without running it"):
                consumer.process(lambda record: asyncio.sleep(0))

            def interrupt(record):
                raise KeyboardInterrupt

            for concurrency in (1, 2):
                with pytest.raises(KeyboardInterrupt):
                    consumer.process(interrupt, concurrency=concurrency)

    await asyncio.to_thread(work)

    assert await queue.rest() == [3, 4, 5]


SCENARIOS = (
    returning_accepts_raising_releases_and_concurrency_is_bounded,
    closing_releases_what_was_not_acknowledged,
    cancellation_accepts_nothing,
    lock_is_renewed_while_the_handler_runs,
    expired_lock_fails_only_its_own_acknowledgement,
    transaction_markers_are_skipped,
    unreadable_record_is_released,
    blocking_handlers_that_do_not_finish_are_not_accepted,
)


def run(scenario, bootstrap, new_topic=None):
    asyncio.run(asyncio.wait_for(scenario(Queue(bootstrap, scenario.__name__, new_topic)), PATIENCE_S))
