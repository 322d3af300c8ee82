"""Sequence numbers and the order of batches after failures."""

import asyncio
from dataclasses import replace

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client import BrokerError, OperationTimedOut, blocking
from odradek.client.producer.core.accumulator import Identity
from odradek.testing import Kafka
from tests.client.coordinated_producer import CoordinatedProducer
from tests.client.producer.test_accumulator import LIMITS, LOST, PARTITION, accumulator, add


def sent(to, value):
    add(to, value)
    (batch,) = to.drain([PARTITION], 10)
    return batch


def with_two_in_flight(is_transactional=False):
    one = accumulator()
    one.intake.is_transactional = is_transactional
    one.written(sent(one, "known"), 0, -1)
    return one, sent(one, "first"), sent(one, "second")


@pytest.mark.parametrize(
    ("was_lost", "code", "now_ms", "retries"),
    [
        (False, ErrorCode.REQUEST_TIMED_OUT, 2_000, 9),
        (False, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND, 10, 0),
        (False, ErrorCode.UNKNOWN_SERVER_ERROR, 10, 9),
        (True, ErrorCode.TOPIC_AUTHORIZATION_FAILED, 10, 9),
        (True, None, 10, 9),
    ],
)
def test_sequence_of_a_failed_batch_that_may_be_written_is_not_reused(was_lost, code, now_ms, retries):
    """The leader would acknowledge the next batch as a duplicate, without writing it."""
    one = accumulator(replace(LIMITS, attempts=retries))
    batch = sent(one, "failed")
    if was_lost:
        one.again(batch, 10, 0, LOST)
        one.drain([PARTITION], 10)
    if code is None:
        one.give_up(batch, LOST)
    else:
        one.refused(batch, code, None, now_ms, 0)
    add(one, "next", now_ms)

    assert batch.error is not None
    assert one.drain([PARTITION], now_ms + 10) == []
    assert one.wants_identity


def test_batches_stay_in_order_when_the_first_is_retried_in_a_new_epoch():
    one, first, second = with_two_in_flight()
    for batch in (first, second):
        one.refused(batch, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, None, 10, 0)
    one.take_identity(Identity(8, 0))
    assert one.drain([PARTITION], 10) == [first]
    one.again(first, 10, 0, LOST)

    assert one.drain([PARTITION], 10) == [first]


def test_transaction_survives_a_gap_that_a_retry_closes():
    one, first, second = with_two_in_flight(is_transactional=True)
    one.refused(first, ErrorCode.NOT_ENOUGH_REPLICAS, None, 10, 0)
    one.refused(second, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, None, 10, 0)

    assert one.transaction_error is None
    assert one.drain([PARTITION], 10) == [first]
    one.written(first, 1, -1)
    assert one.drain([PARTITION], 10) == [second]


def test_record_after_a_failed_one_that_was_written_is_not_dropped_as_its_duplicate():
    with Kafka() as kafka:
        topic = kafka.create_topic()
        with blocking.Producer(kafka.bootstrap, {"retries": 1}) as producer:
            kafka.faults.lose_response("Produce", times=1)
            kafka.faults.fail("Produce", "NOT_ENOUGH_REPLICAS", times=1)
            assert isinstance(producer.send(topic.name, "failed").exception(), BrokerError)
            producer.send(topic.name, "acknowledged").result()
        assert [record.value for record in topic.records()] == [b"failed", b"acknowledged"]


@pytest.mark.parametrize("code", [ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_PRODUCER_ID])
def test_transaction_whose_sequence_the_leader_rejects_is_followed_by_a_new_epoch(code):
    async def scenario():
        await producer.begin()
        producer.refusals["Produce"] = code
        with pytest.raises(BrokerError):
            await producer.send()
        await producer.abort()

    producer = CoordinatedProducer(version=1)
    asyncio.run(scenario())
    assert producer.asked[-1] == "InitProducerId"


def test_offsets_that_timed_out_cannot_arrive_in_the_next_transaction():
    class Delayed(CoordinatedProducer):
        def _join(self, producer, partition, api):
            raise OperationTimedOut("no response")

    async def scenario():
        await producer.begin()
        with pytest.raises(OperationTimedOut):
            await producer.send_offsets()
        await producer.abort()

    producer = Delayed(version=1)
    asyncio.run(scenario())
    assert producer.asked[-1] == "InitProducerId"


def test_batch_at_a_hung_leader_stays_among_the_five_that_the_next_leader_remembers():
    """Otherwise the next leader would reject its retry as out of order, and it would be written again with a new producer id."""
    one, hung, second = with_two_in_flight()
    one.written(second, 2, -1)
    later = [second]
    for _ in range(5):
        add(one, "later")
        for batch in one.drain([PARTITION], 10):
            one.written(batch, 3, -1)
            later.append(batch)
    assert len(later) < 5

    one.again(hung, 10, 0, LOST)
    assert one.drain([PARTITION], 10) == [hung]
    one.written(hung, 1, -1)
    assert one.drain([PARTITION], 10)


@pytest.mark.parametrize("code", [ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_PRODUCER_ID])
def test_batch_that_was_overtaken_fails_instead_of_being_written_out_of_order(code):
    """A leader whose producer state has expired accepts the second batch although it rejected the first."""
    one, first, second = with_two_in_flight()
    one.refused(first, ErrorCode.NOT_ENOUGH_REPLICAS, None, 10, 0)
    one.written(second, 1, -1)
    assert one.drain([PARTITION], 10) == [first]
    one.refused(first, code, None, 10, 0)

    assert isinstance(first.error, BrokerError)
    assert one.is_empty
