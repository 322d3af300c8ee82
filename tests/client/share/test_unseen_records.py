"""A record uses up a delivery only if the application has received it."""

import asyncio

import pytest

from odradek.base.dependency_errors import DependencyUnavailable
from odradek.cli.main import main
from odradek.cli.records import consume_share
from odradek.client import NewTopic, Producer, UnreadableRecord
from odradek.client.share import session
from odradek.client.share.core.fetch_turns import LOADING_S, FetchTurn, next_turn
from odradek.testing import Kafka, KafkaCluster
from tests.client.share.queue_scenarios import BROKER_SETTINGS, PATIENCE_S, Queue, take

TWO_DELIVERIES = {"share.delivery.count.limit": "2"}


@pytest.fixture(scope="module")
def kafka():
    with Kafka(BROKER_SETTINGS) as started:
        yield started


def run(work):
    return asyncio.run(asyncio.wait_for(work, PATIENCE_S))


async def delivery_counts(queue, count):
    consumer = await queue.consumer()
    try:
        return {record.offset: record.delivery_count for record in await take(consumer, count)}
    finally:
        await consumer.close()


def test_close_counts_only_the_records_that_were_polled(kafka):
    async def close_early():
        queue = Queue(kafka.bootstrap, "close")
        await queue.fill(4)
        queue.settings["share.acquire.mode"] = "batch_optimized"
        consumer = await queue.consumer()
        await take(consumer, 1)
        assert len(consumer._inbox.records) == 3
        await consumer.close()
        assert await delivery_counts(queue, 4) == {0: 2, 1: 1, 2: 1, 3: 1}

    run(close_early())


def test_busy_consumer_returns_its_buffered_records_to_the_group(kafka, monkeypatch):
    async def stay_busy():
        queue = Queue(kafka.bootstrap, "busy")
        await queue.fill(4)
        queue.settings["share.acquire.mode"] = "batch_optimized"
        busy = await queue.consumer()
        busy.acknowledge(*await take(busy, 1))
        assert await delivery_counts(queue, 3) == {1: 1, 2: 1, 3: 1}
        await busy.close()

    monkeypatch.setattr("odradek.client.share.core.locks.RENEWAL_RATIO", 0.01)
    run(stay_busy())


def test_outage_of_a_deserializer_uses_no_delivery(kafka, monkeypatch):
    def deserialize(data):
        raise DependencyUnavailable("the registry is down")

    async def poll_during_the_outage():
        queue = Queue(kafka.bootstrap, "outage")
        await queue.fill(1, TWO_DELIVERIES)
        consumer = await queue.consumer(value_deserializer=deserialize)
        for _ in range(3):
            with pytest.raises(UnreadableRecord):
                await consumer.poll()
        await consumer.close()
        assert await delivery_counts(queue, 1) == {0: 1}

    monkeypatch.setattr(session, "DEPENDENCY_PAUSE_S", 0.01)
    run(poll_during_the_outage())


def test_command_that_cannot_print_uses_no_delivery(kafka, monkeypatch):
    def fail(data):
        raise OSError("no space left")

    queue = Queue(kafka.bootstrap, "print")
    run(queue.fill(3))
    monkeypatch.setattr(consume_share, "write_stdout", fail)

    assert main(["consume", "print", "--share", "print", "-n", "3", "-b", kafka.bootstrap]) != 0
    assert run(delivery_counts(queue, 3)) == {0: 1, 1: 1, 2: 1}


@pytest.fixture(scope="module")
def cluster():
    with KafkaCluster(3, BROKER_SETTINGS) as started:
        yield started


def test_worker_locks_no_more_records_than_it_polls_and_serves_every_broker(cluster):
    async def work():
        queue = Queue(cluster.bootstrap, "turns", NewTopic(partition_count=3))
        await queue.fill(0)
        async with Producer(cluster.bootstrap) as producer:
            for job in range(300):
                await producer.send("turns", str(job), partition=job % 3)
        consumer, partitions = await queue.consumer(), set()
        while len(partitions) < 3:
            for record in await consumer.poll(2):
                partitions.add(record.partition)
                consumer.acknowledge(record)
            await consumer.commit()
            assert not consumer._inbox.records
        await consumer.close()

    with pytest.MonkeyPatch.context() as patch:
        # As with Apache Kafka, the sessions never leave the turns. No stall of the machine ends a turn early.
        patch.setattr("odradek.client.share.core.fetch_turns.LOADING_S", PATIENCE_S)
        patch.setattr("odradek.client.share.core.fetch_turns.TURN_S_MAX", PATIENCE_S)
        run(work())


def test_only_an_idle_odradek_broker_gets_a_long_poll():
    loading, kafka, odradek, busy = turns = [FetchTurn(0.0) for _ in range(4)]
    loading.on_response(LOADING_S / 2, has_records=False, has_extensions=True)
    kafka.on_response(LOADING_S, has_records=False, has_extensions=False)
    odradek.on_response(LOADING_S, has_records=False, has_extensions=True)
    busy.on_response(LOADING_S, has_records=True, has_extensions=True)
    for turn, started_s in zip(turns, (4, 2, 1, 3), strict=True):
        turn.start(started_s)

    assert [turn.is_long_polling for turn in turns] == [False, False, True, False]
    assert (next_turn(turns, LOADING_S), next_turn(turns, LOADING_S + 1)) == (busy, kafka)
