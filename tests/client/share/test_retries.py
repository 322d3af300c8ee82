"""The retry policy in `ShareConsumer.process`."""

import asyncio
from collections import Counter

import pytest

from odradek.client import Retry, RetryAfter, blocking
from odradek.client.processing.core.outage import FAILED_RECORDS_TO_PAUSE
from odradek.testing import Kafka
from tests.client.share.queue_scenarios import BROKER_SETTINGS, Queue

KINDS = pytest.mark.parametrize("kind", ["asyncio", "blocking"])


@pytest.fixture(scope="module")
def kafka():
    with Kafka(BROKER_SETTINGS) as started:
        yield started


def process(kind, queue, handle, retry, **options):
    """`handle` takes the consumer and the record."""
    if kind == "blocking":
        with blocking.ShareConsumer(queue.bootstrap, queue.settings) as consumer:
            consumer.subscribe(queue.name)
            consumer.process(lambda record: handle(consumer, record), retry=retry, **options)
        return

    async def run():
        consumer = await queue.consumer()
        await consumer.process(lambda record: handle(consumer, record), retry=retry, **options)
        await consumer.close()

    asyncio.run(run())


@KINDS
def test_record_is_retried_within_one_delivery_and_then_rejected(kafka, kind):
    queue, attempts = Queue(kafka.bootstrap, f"retried-{kind}"), Counter()
    asyncio.run(queue.fill(3))

    def handle(consumer, record):
        attempts[record.value, record.delivery_count] += 1
        if record.value == b"0":
            raise KeyError
        if record.value == b"1" or attempts[b"2", 1] == 1:
            raise ConnectionError
        consumer.stop()

    process(kind, queue, handle, Retry(attempts=3, backoff_s=0.001, final=KeyError), pause_on_outage=False)
    assert attempts == {(b"0", 1): 1, (b"1", 1): 3, (b"2", 1): 2}
    assert asyncio.run(queue.rest()) == []


@KINDS
def test_stop_releases_a_record_that_waits_for_its_retry(kafka, kind):
    queue = Queue(kafka.bootstrap, f"stopped-{kind}")
    asyncio.run(queue.fill(1))

    def handle(consumer, record):
        consumer.stop()
        raise ConnectionError

    process(kind, queue, handle, Retry(backoff_s=3_600, backoff_max_s=3_600))
    assert asyncio.run(queue.rest()) == [0]


@KINDS
@pytest.mark.parametrize("retry", [None, Retry(attempts=1)], ids=["released", "rejected"])
def test_retry_after_repeats_the_call_without_using_an_attempt(kafka, kind, retry):
    queue, deliveries = Queue(kafka.bootstrap, f"deferred-{kind}-{retry is None}"), []
    asyncio.run(queue.fill(1))

    def handle(consumer, record):
        deliveries.append(record.delivery_count)
        if len(deliveries) < 3:
            raise RetryAfter(0)
        consumer.stop()

    process(kind, queue, handle, retry)
    assert (deliveries, asyncio.run(queue.rest())) == ([1, 1, 1], [])


@KINDS
@pytest.mark.parametrize("concurrency", [1, 4])
def test_outage_pauses_the_handlers_until_a_probe_succeeds(kafka, kind, concurrency):
    queue, failed, done = Queue(kafka.bootstrap, f"outage-{kind}-{concurrency}"), Counter(), set()
    asyncio.run(queue.fill(100, {"share.redelivery.backoff.ms": "0"}))

    def handle(consumer, record):
        # Only a probe calls a handler for the same delivery again.
        if not done and not failed[record.offset, record.delivery_count]:
            failed[record.offset, record.delivery_count] += 1
            raise ConnectionRefusedError
        done.add(record.offset)
        if len(done) == 100:
            consumer.stop()

    process(kind, queue, handle, None, concurrency=concurrency)
    assert len({offset for offset, _ in failed}) <= FAILED_RECORDS_TO_PAUSE + concurrency + 1
    assert asyncio.run(queue.rest()) == []
