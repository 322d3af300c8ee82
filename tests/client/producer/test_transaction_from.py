"""Consume-transform-produce with `transaction_from`: every input has exactly one output, whatever goes wrong."""

import asyncio
from contextlib import nullcontext

import pytest

from odradek.base.errors import Misuse
from odradek.client import BrokerError, Consumer, Producer, TopicPartition, UnreadableRecord, blocking
from odradek.testing import Kafka
from tests.support.patient_loop import run_patiently

INPUT = [str(number).encode() for number in range(6)]
# The API and error of a fault in the second transaction, and what the block raises then.
TROUBLE = {
    "rebalance": (("TxnOffsetCommit", "ILLEGAL_GENERATION"), None),
    "abortable": (("EndTxn", "TRANSACTION_ABORTABLE"), None),
    "rejected record": (("Produce", "INVALID_RECORD"), BrokerError),
    "exception": (None, KeyError),
    "break": (None, Misuse),
    "interrupt": (None, KeyboardInterrupt),
}


@pytest.fixture(scope="module")
def broker():
    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka:
        yield kafka


class Copy:
    def __init__(self, broker, trouble):
        self.broker, self.source, self.target = broker, broker.create_topic(), broker.create_topic()
        with blocking.Producer(broker.bootstrap) as producer:
            producer.send_many(self.source.name, INPUT)
        self.reading = {"group.id": self.source.name, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        self.writing = {"transactional.id": self.source.name}
        self.fault, self.raised = TROUBLE[trouble]
        self.outcomes = []

    def expectation(self):
        return pytest.raises(self.raised) if len(self.outcomes) == 1 and self.raised else nullcontext()

    def process(self, producer, records):
        is_troubled = len(self.outcomes) == 1
        self.outcomes.append(records)
        if is_troubled and self.fault:
            self.broker.faults.fail(*self.fault, times=1)
        for record in records:
            producer.send(self.target.name, record.value)
            if is_troubled and self.raised is Misuse:
                return
        if is_troubled and not self.fault:
            raise self.raised

    @property
    def is_done(self):
        return sum(len(records) for records in self.outcomes if records.is_committed) >= len(INPUT)

    def check(self):
        assert [records.is_committed for records in self.outcomes] == [True, False, True, True]
        assert [record.value for record in self.target.records()] == INPUT
        assert self.broker.wait_until(lambda: self.broker.group(self.source.name).lag() == 0)


@pytest.mark.parametrize("trouble", TROUBLE)
def test_asyncio_copy_is_exactly_once(broker, trouble):
    copy = Copy(broker, trouble)

    async def scenario():
        async with Consumer(broker.bootstrap, copy.reading) as consumer, Producer(broker.bootstrap, copy.writing) as producer:
            await consumer.subscribe(copy.source.name)
            while not copy.is_done:
                with copy.expectation():
                    async with producer.transaction_from(consumer, 2) as records:
                        copy.process(producer, records)

    asyncio.run(asyncio.wait_for(scenario(), 30))
    copy.check()


@pytest.mark.parametrize("trouble", TROUBLE)
def test_blocking_copy_is_exactly_once(broker, trouble):
    copy = Copy(broker, trouble)
    with blocking.Consumer(broker.bootstrap, copy.reading) as consumer, blocking.Producer(broker.bootstrap, copy.writing) as producer:
        consumer.subscribe(copy.source.name)
        for _ in range(4):
            with copy.expectation(), producer.transaction_from(consumer, 2, timeout_s=30) as records:
                copy.process(producer, records)
    copy.check()


def test_consumer_that_explicitly_commits_automatically_is_rejected(broker):
    with (
        blocking.Consumer(broker.bootstrap, {"group.id": "automatic", "enable.auto.commit": True}) as consumer,
        blocking.Producer(broker.bootstrap, {"transactional.id": "automatic"}) as producer,
        pytest.raises(Misuse, match=r"enable\.auto\.commit"),
        producer.transaction_from(consumer),
    ):
        pass


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_member_that_is_evicted_inside_the_block_commits_nothing(broker, protocol):
    copy = Copy(broker, "exception")
    reading = copy.reading | {"group.protocol": protocol}

    async def scenario():
        async with (
            Consumer(broker.bootstrap, reading | {"max.poll.interval.ms": 1_000}) as slow,
            Consumer(broker.bootstrap, reading) as successor,
            Producer(broker.bootstrap, copy.writing) as first,
            Producer(broker.bootstrap, {"transactional.id": copy.target.name}) as second,
        ):
            await slow.subscribe(copy.source.name)
            async with first.transaction_from(slow) as stale:
                for record in stale:
                    first.send(copy.target.name, record.value)
                while not slow.membership.is_lost:
                    await asyncio.sleep(0.05)
                await successor.subscribe(copy.source.name)
                async with second.transaction_from(successor) as fresh:
                    for record in fresh:
                        second.send(copy.target.name, record.value)
            assert (len(stale), stale.is_committed, fresh.is_committed) == (len(INPUT), False, True)

    run_patiently(scenario())
    assert broker.wait_until(lambda: [record.value for record in copy.target.records()] == INPUT)


def test_unreadable_record_does_not_undo_the_seek_past_an_earlier_one(broker):
    topic = broker.create_topic()
    with blocking.Producer(broker.bootstrap) as producer:
        producer.send_many(topic.name, [b"0", b"unreadable", b"unreadable", b"3"])
    partition = TopicPartition(topic.name, 0)
    reading = {"group.id": topic.name, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with (
        blocking.Consumer(broker.bootstrap, reading, value_deserializer=lambda topic, data: int(data)) as consumer,
        blocking.Producer(broker.bootstrap, {"transactional.id": topic.name}) as producer,
    ):
        consumer.subscribe(topic.name)
        with producer.transaction_from(consumer, 1, timeout_s=30) as records:
            assert [record.value for record in records] == [0]
        for _ in range(2):
            with pytest.raises(UnreadableRecord), producer.transaction_from(consumer, 1, timeout_s=30):
                pass
            consumer.seek(partition, consumer.position(partition) + 1)
        assert consumer.position(partition) == 3
