"""What a consumer and a broker remember of each other between fetches (KIP-227), and what comes before it is asked for."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetch_session import FetchSession, FetchSettings
from odradek.client.consumer.core.positions import PARTS_MAX
from odradek.client.producer.producer import Producer
from odradek.protocol.messages.fetch import FetchRequest, FetchResponse
from odradek.testing import Kafka

SETTINGS = FetchSettings(wait_ms=0, bytes_min=1, bytes_max=1, partition_bytes_max=1, is_committed_only=False)
BILLS, ORDERS, OTHERS = TopicPartition("bills", 0), TopicPartition("orders", 0), TopicPartition("orders", 1)


@pytest.fixture(scope="module")
def kafka() -> Iterator[Kafka]:
    with Kafka() as kafka:
        yield kafka


class Told:
    """What a request says of its session and of partitions."""

    def __init__(self, request: FetchRequest) -> None:
        self.session = (request.session_id, request.session_epoch)
        self.offsets = {
            TopicPartition(topic.topic, one.partition): one.fetch_offset for topic in request.topics for one in topic.partitions
        }
        self.forgotten = [TopicPartition(topic.topic, index) for topic in request.forgotten_topics_data for index in topic.partitions]


def asked(session: FetchSession, offsets: Mapping[TopicPartition, int]) -> tuple[object, ...]:
    told = Told(session.request(offsets))
    return told.session, told.offsets, told.forgotten


def test_session_is_told_what_has_changed_and_what_to_forget() -> None:
    session = FetchSession(SETTINGS)
    everything = {BILLS: 1, ORDERS: 2, OTHERS: 3}

    assert asked(session, everything) == ((0, 0), everything, [])
    assert session.take(FetchResponse(session_id=7))
    assert asked(session, {BILLS: 1, ORDERS: 5}) == ((7, 1), {ORDERS: 5}, [OTHERS])
    assert session.take(FetchResponse(session_id=7))
    # It was forgotten there, though it is at the same offset again.
    assert asked(session, {ORDERS: 5, OTHERS: 3}) == ((7, 2), {OTHERS: 3}, [BILLS])


@pytest.mark.parametrize("error", ["FETCH_SESSION_ID_NOT_FOUND", "INVALID_FETCH_SESSION_EPOCH", "FETCH_SESSION_TOPIC_ID_ERROR"])
def test_everything_is_asked_for_anew_when_the_session_is_lost(error: str) -> None:
    session = FetchSession(SETTINGS)
    session.request({BILLS: 1, ORDERS: 2})
    session.take(FetchResponse(session_id=7))
    session.request({BILLS: 1})

    assert not session.take(FetchResponse(error_code=ErrorCode[error]))
    assert asked(session, {BILLS: 1}) == ((0, 0), {BILLS: 1}, [])


def test_everything_is_asked_for_each_time_when_the_broker_has_no_room_for_a_session() -> None:
    session = FetchSession(SETTINGS)

    for _ in range(2):
        assert asked(session, {BILLS: 1, ORDERS: 2}) == ((0, 0), {BILLS: 1, ORDERS: 2}, [])
        assert session.take(FetchResponse(session_id=0))


def test_records_come_once_each_when_sessions_get_lost_and_partitions_come_and_go(kafka: Kafka) -> None:
    topic = kafka.create_topic(partitions=2)
    first, second = (TopicPartition(topic.name, index) for index in range(2))

    async def scenario() -> None:
        settings = {"auto.offset.reset": "earliest", "fetch.max.wait.ms": 20}
        async with Producer(kafka.bootstrap) as producer, Consumer(kafka.bootstrap, settings) as consumer:

            async def exchange(value: str, *partitions: TopicPartition) -> None:
                for partition in (first, second):
                    await producer.send(topic.name, value, partition=partition.partition)
                found: list[tuple[int, bytes | None]] = []
                while len(found) < len(partitions):
                    found += [(record.partition, record.value) for record in await consumer.get_many()]
                assert sorted(found) == [(partition.partition, value.encode()) for partition in partitions]

            await consumer.assign([first, second])
            await exchange("1", first, second)
            for error in ("FETCH_SESSION_ID_NOT_FOUND", "INVALID_FETCH_SESSION_EPOCH"):
                with kafka.faults.fail("Fetch", error, times=1) as fault:
                    while not fault.is_over:
                        await consumer.get_many(timeout_s=0.01)
                await exchange(error, first, second)
            await consumer.assign([first])
            await exchange("2", first)
            await consumer.assign([first, second])
            consumer.seek(second, 4)
            await exchange("3", first, second)

    asyncio.run(asyncio.wait_for(scenario(), 30))


def test_next_records_have_come_before_they_are_asked_for(kafka: Kafka) -> None:
    topic = kafka.create_topic()
    for number in range(2 * PARTS_MAX):
        topic.send(str(number))

    async def scenario() -> None:
        # One batch a fetch.
        settings = {"auto.offset.reset": "earliest", "max.partition.fetch.bytes": 1}
        async with Consumer(kafka.bootstrap, settings) as consumer:
            await consumer.assign([TopicPartition(topic.name, 0)])
            assert [record.value for record in await consumer.get_many(1)] == [b"0"]
            while consumer.statistics().batches < 1 + PARTS_MAX:
                await asyncio.sleep(0.01)
            kafka.faults.lose_request("Fetch")
            found = [record.value for _ in range(PARTS_MAX) for record in await consumer.get_many(1, timeout_s=0)]
            assert found == [b"%d" % number for number in range(1, 1 + PARTS_MAX)]
            assert await consumer.get_many(timeout_s=0) == []
        kafka.faults.clear()

    asyncio.run(asyncio.wait_for(scenario(), 30))
