"""Positions, consumers and state topics against a node whose files are copied back."""

import asyncio
import pickle

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client import Admin, BrokerError, Consumer, Producer, blocking
from odradek.client.history import write_history
from odradek.client.history.checking import check_positions
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import LogPosition
from odradek.services.state_topics import READING, WRITING, StateTopics
from odradek.testing import Kafka
from tests.support.backups import back_up, copy_back

ORDERS = TopicPartition("orders", 0)


@pytest.fixture
def node():
    with Kafka() as kafka:
        kafka.create_topic("orders")
        write(kafka, range(5))
        yield kafka


def write(kafka, numbers):
    with blocking.Producer(kafka.bootstrap, {"linger.ms": 0}) as producer:
        for number in numbers:
            producer.send("orders", str(number), key="key").result()


def check(kafka, position, partition=ORDERS, timeout_s=60):
    async def run():
        async with Admin(kafka.bootstrap) as admin:
            stored = LogPosition.parse(position.offset, position.history)
            return (await check_positions(admin.requester, {partition: stored}, timeout_s))[partition]

    return asyncio.run(run())


async def read(consumer, count):
    return [int((await consumer.get(timeout_s=60)).value) for _ in range(count)]


@pytest.mark.parametrize("new_count", [0, 5, 9])
def test_stored_position_diverges_at_the_backup_however_far_the_log_has_grown(node, new_count):
    backup = back_up(node)
    write(node, range(5, 10))
    position = check(node, LogPosition(10))
    assert check(node, position) == position
    copy_back(node, backup)
    write(node, range(100, 100 + new_count))
    found = pickle.loads(pickle.dumps(check(node, position)))
    assert (found.offset, found.resume.offset, found.is_exact, found.is_replaced) == (10, 5, True, False)
    assert "the records that were read at offsets 5 to 9 are no longer in the log" in str(found)
    assert [check(node, one).offset for one in (found.resume, position.at(3))] == [5, 3]
    assert isinstance(check(node, position.at(5)), LogPosition)


def test_recreated_topic_is_replaced_and_a_missing_one_is_an_error(node):
    position = check(node, LogPosition(5))
    with blocking.Admin(node.bootstrap) as admin:
        admin.delete_topics(["orders"]).all()
    with pytest.raises((BrokerError, TimeoutError)):
        check(node, position, timeout_s=0.5)
    node.create_topic("orders")
    write(node, range(7))
    found = check(node, position)
    assert (found.is_replaced, found.resume.offset) == (True, 0)


def test_position_stays_valid_when_retention_has_deleted_its_landmarks(node):
    position = check(node, LogPosition(5))
    back_up(node)
    write(node, range(3))
    with blocking.Admin(node.bootstrap) as admin:
        admin.delete_records({ORDERS: 6}).all()
    assert check(node, position) == position


@pytest.mark.parametrize("restart_count", [0, 2], ids=["same epoch", "lower epoch"])
def test_running_consumer_raises_until_it_is_moved_to_the_divergence(node, restart_count):
    async def run():
        async with Consumer(node.bootstrap, READING) as consumer:
            history = consumer.track_history()
            await consumer.assign([ORDERS])
            assert await read(consumer, 5) == [*range(5)]
            backup, *_ = [await asyncio.to_thread(back_up, node) for _ in range(1 + restart_count)]
            await asyncio.to_thread(write, node, range(5, 10))
            assert await read(consumer, 5) == [*range(5, 10)]
            consumer.pause([ORDERS])
            await asyncio.to_thread(copy_back, node, backup)
            await asyncio.to_thread(write, node, range(100, 108))
            consumer.resume([ORDERS])
            for _ in range(2):
                with pytest.raises(LogDiverged) as raised:
                    await consumer.get(timeout_s=60)
                consumer.seek(ORDERS, 9)
            history.seek(ORDERS, raised.value.resume)
            assert await read(consumer, 8) == [*range(100, 108)]

    asyncio.run(run())


def test_state_topics_write_nothing_after_their_topic_was_rewound(node):
    async def run():
        backup = await asyncio.to_thread(back_up, node)
        clients = Producer(node.bootstrap, WRITING), Consumer(node.bootstrap, READING)
        async with StateTopics(*clients, [ORDERS], lambda _: None, on_unreadable=print) as topics:
            await topics.write("orders", [(b"key", b"lost")])
            await asyncio.to_thread(copy_back, node, backup)
            with pytest.raises(LogDiverged):
                await topics.write("orders", [(b"key", b"based on the lost one")])
            assert (await topics.diverged()).resume.offset == 5

    asyncio.run(run())
    assert len(node.topic("orders").records()) == 5


def test_write_history_finds_a_deleted_topic_within_its_timeout(node, monkeypatch):
    monkeypatch.setattr(write_history, "_LOOKUP_INTERVAL_S", 600)

    async def run():
        async with Producer(node.bootstrap) as producer, Admin(node.bootstrap) as admin:
            history = producer.track_history()
            await producer.send("orders", "x")
            (await admin.delete_topics(["orders"])).all()
            await history.check(timeout_s=8)
            return history.loss

    assert "orders-0 was deleted" in asyncio.run(run())
