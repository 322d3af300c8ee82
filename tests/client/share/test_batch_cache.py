"""A share consumer downloads a batch once, although it acquires the records a few at a time."""

import asyncio

import pytest

from odradek.base.identifiers import TopicPartition, Uuid
from odradek.broker.share.request import CachedOffsets
from odradek.client import AcknowledgeType, Producer
from odradek.client.share import session
from odradek.client.share.core.batch_cache import BatchCache, DecodedRange
from odradek.client.share.core.locks import SharePartition
from odradek.testing import Kafka
from tests.client.share.queue_scenarios import BROKER_SETTINGS, PATIENCE_S, Queue, take
from tests.support.polling import until

PARTITION = SharePartition(Uuid(bytes(16)), TopicPartition("jobs", 0))
BATCH_SIZE = 50
VALUE_BYTES = 200


def test_two_workers_download_each_batch_once(monkeypatch):
    downloaded_bytes = []
    read_acquired = session.read_acquired

    def measure(partition, data, *arguments, **options):
        downloaded_bytes.append(len(data))
        return read_acquired(partition, data, *arguments, **options)

    async def work(queue):
        await queue.fill(0)
        async with Producer(queue.bootstrap, {"compression.type": "none", "linger.ms": 1_000}) as producer:
            for first in range(0, 3 * BATCH_SIZE, BATCH_SIZE):
                await producer.send_many(queue.name, [str(job).zfill(VALUE_BYTES) for job in range(first, first + BATCH_SIZE)])
        workers, accepted = [await queue.consumer() for _ in range(2)], []
        while len(accepted) < 3 * BATCH_SIZE:
            workers.reverse()
            for record in await take(workers[0], min(7, 3 * BATCH_SIZE - len(accepted))):
                assert int(record.value) == record.offset
                is_failing = record.offset == 20 and record.delivery_count == 1
                workers[0].acknowledge(record, AcknowledgeType.RELEASE if is_failing else AcknowledgeType.ACCEPT)
                accepted += [] if is_failing else [record.offset]
            await workers[0].commit()
        for worker in workers:
            await worker.close()
        assert sorted(accepted) == list(range(3 * BATCH_SIZE))

    monkeypatch.setattr(session, "read_acquired", measure)
    with Kafka(BROKER_SETTINGS) as kafka:
        asyncio.run(asyncio.wait_for(work(Queue(kafka.bootstrap, "jobs")), PATIENCE_S))

    assert sum(downloaded_bytes) < 2 * 1.3 * 3 * BATCH_SIZE * VALUE_BYTES


def test_short_response_does_not_split_the_later_fetches(monkeypatch):
    """The first response has 3 records. The next fetch must not request only the 7 that were free while their handlers started."""
    requested_counts = []
    fetch_request = session.ShareSession._fetch_request

    def measure(*arguments):
        request = fetch_request(*arguments)
        requested_counts.append(request.max_records)
        return request

    async def work(queue):
        await queue.fill(3)
        consumer, handled = await queue.consumer(), []
        processing = asyncio.create_task(consumer.process(handled.append, concurrency=10))
        await until(lambda: len(handled) == 3)
        async with Producer(queue.bootstrap) as producer:
            await producer.send_many(queue.name, ["job"] * 100)
        await until(lambda: len(handled) == 103)
        consumer.stop()
        await processing
        await consumer.close()

    monkeypatch.setattr(session.ShareSession, "_fetch_request", measure)
    with Kafka(BROKER_SETTINGS) as kafka:
        asyncio.run(asyncio.wait_for(work(Queue(kafka.bootstrap, "jobs")), PATIENCE_S))

    assert set(requested_counts) == {10}


@pytest.mark.parametrize("leader_epoch", [3, 4])
@pytest.mark.parametrize("offset", [9, 10, 19, 20])
def test_client_and_broker_agree_on_the_omitted_records(offset, leader_epoch):
    cache = BatchCache()
    cache.update(PARTITION, DecodedRange(10, 20, []), 12, 3)
    is_omitted = leader_epoch == 3 and 10 <= offset < 20

    assert (cache.omitted(PARTITION, offset, leader_epoch) is not None) == is_omitted
    assert CachedOffsets(10, 20, 3).first_missing(offset, leader_epoch) == (20 if is_omitted else offset)


def test_redelivery_replaces_the_cache_only_in_a_new_leader_epoch():
    cache = BatchCache()
    cache.update(PARTITION, DecodedRange(10, 20, []), 12, 3)
    cache.update(PARTITION, DecodedRange(2, 10, []), 2, 3)
    assert cache.ranges[PARTITION].decoded.first_offset == 10

    cache.update(PARTITION, DecodedRange(2, 10, []), 2, 4)
    assert cache.ranges[PARTITION].decoded.first_offset == 2
