"""The guarantees of the asyncio producer in docs/client.md, against a broker in this process."""

import asyncio
import logging
from contextlib import suppress

import pytest

from odradek.base.errors import Misuse
from odradek.client import (
    Admin,
    BrokerError,
    BufferFull,
    ClientError,
    Consumer,
    DeliveryFailed,
    GroupMembership,
    OffsetAndMetadata,
    OperationTimedOut,
    Producer,
    TopicPartition,
    TransactionAborted,
)
from odradek.client.producer import producer as producer_module
from odradek.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse
from odradek.testing import Kafka
from tests.support.patient_loop import run_patiently

NEVER = {"linger.ms": 3_600_000, "delivery.timeout.ms": 7_200_000}


@pytest.fixture(scope="module")
def broker():
    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka:
        yield kafka


@pytest.fixture
def orders(broker):
    yield broker.create_topic()
    broker.faults.clear()


def values(topic):
    return [record.value for record in topic.records()]


def transactional(broker, topic, **settings):
    return Producer(broker.bootstrap, {"transactional.id": topic.name, **settings})


def not_delivered(caplog):
    return [record.getMessage() for record in caplog.records if record.getMessage().startswith("records were not delivered")]


def oversized(producer, topic, **options):
    with pytest.raises(Misuse, match=r"max\.request\.size"):
        producer.send(topic, **options)


FAILING = {
    "invalid topic": lambda producer, topic: producer.send("no such/topic", "credit"),
    "missing partition": lambda producer, topic: producer.send(topic, "credit", partition=7),
    "negative partition": lambda producer, topic: producer.send(topic, "credit", partition=-1),
    "large value": lambda producer, topic: oversized(producer, topic, value=bytes(2_000_000)),
    "large header": lambda producer, topic: oversized(producer, topic, headers={"h": bytes(2_000_000)}),
}


@pytest.mark.parametrize("how", FAILING)
def test_transaction_with_a_failed_record_cannot_commit(broker, orders, how):
    # The limit also applies to InitProducerId, and the first one has to create the coordinator's topic.
    settings = {"max.block.ms": 2_000} if how == "missing partition" else {}

    async def scenario():
        async with transactional(broker, orders, **settings) as producer:
            with pytest.raises(ClientError):  # noqa: PT012
                async with producer.transaction():
                    await producer.send(orders.name, "debit")
                    FAILING[how](producer, orders.name)
            async with producer.transaction():
                producer.send(orders.name, "next")

    run_patiently(scenario())
    assert values(orders) == [b"next"]


def test_transaction_with_an_unfinished_bulk_send_cannot_commit(broker, orders):
    async def scenario():
        async with transactional(broker, orders) as producer:
            with pytest.raises(ClientError, match="bulk send"):  # noqa: PT012
                async with producer.transaction():
                    with pytest.raises(Misuse):
                        await producer.send_many(orders.name, ["tea", object()])

    run_patiently(scenario())
    assert values(orders) == []


def test_send_during_a_commit_raises(broker, orders):
    async def scenario():
        async with transactional(broker, orders) as producer:
            producer.begin_transaction()
            producer.send(orders.name, "inside")
            commit = asyncio.create_task(producer.commit_transaction())
            await asyncio.sleep(0)
            with pytest.raises(Misuse, match="being committed"):
                producer.send(orders.name, "late")
            await commit

    run_patiently(scenario())
    assert values(orders) == [b"inside"]


def test_cancelled_commit_must_be_aborted_and_is_never_reported_as_committed(broker, orders):
    async def scenario():
        async with transactional(broker, orders) as producer:
            producer.begin_transaction()
            await producer.send(orders.name, "in doubt")
            with broker.faults.fail("EndTxn", "CONCURRENT_TRANSACTIONS"), pytest.raises(TimeoutError):
                await asyncio.wait_for(producer.commit_transaction(), 0.05)
            with pytest.raises(ClientError, match="interrupted"):
                await producer.commit_transaction()
            await producer.abort_transaction()
            async with producer.transaction():
                producer.send(orders.name, "next")

    run_patiently(scenario())
    assert values(orders)[-1] == b"next"


def test_empty_offsets_are_not_sent_but_a_lost_member_cannot_commit(broker, orders):
    async def scenario():
        async with transactional(broker, orders) as producer:
            with broker.faults.fail("TxnOffsetCommit", "INVALID_REQUEST"):
                async with producer.transaction():
                    await producer.send_offsets_to_transaction({}, "readers")
            with pytest.raises(TransactionAborted, match="lost its partitions"):
                async with producer.transaction():
                    await producer.send_offsets_to_transaction({}, GroupMembership("readers", 3, "member", is_lost=True))

    run_patiently(scenario())


def test_transaction_commits_metadata_and_leader_epoch(broker, orders):
    async def scenario():
        async with transactional(broker, orders) as producer:
            async with producer.transaction():
                await producer.send_offsets_to_transaction({TopicPartition(orders.name, 0): OffsetAndMetadata(5, "note", 0)}, orders.name)
            connection = await producer._pool.to_any(10)
            request = OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id=orders.name, topics=None)])
            while not (topics := (await connection.request(request, OffsetFetchResponse, 10)).groups[0].topics):
                await asyncio.sleep(0.01)
            return topics[0].partitions[0]

    found = run_patiently(scenario())
    assert (found.committed_offset, found.metadata, found.committed_leader_epoch) == (5, "note", 0)


def test_close_aborts_an_open_transaction(broker, orders):
    async def scenario():
        producer = await transactional(broker, orders).start()
        producer.begin_transaction()
        producer.send(orders.name, "forgotten")
        with pytest.raises(DeliveryFailed, match="1 in total: the producer was closed with an open transaction"):
            await producer.close()
        async with Admin(broker.bootstrap) as admin:
            return (await admin.describe_transactions([orders.name])).all()[orders.name].state

    assert "Abort" in str(run_patiently(scenario()))


@pytest.mark.parametrize("error", [KeyError, SystemExit, asyncio.CancelledError])
def test_records_are_delivered_when_the_block_raises(broker, orders, error):
    async def scenario():
        with suppress(error):
            async with Producer(broker.bootstrap, NEVER) as producer:
                producer.send(orders.name, "tea")
                raise error

    run_patiently(scenario())
    assert values(orders) == [b"tea"]


def test_records_that_miss_the_time_limit_of_the_exit_are_logged(broker, orders, caplog, monkeypatch):
    monkeypatch.setattr(producer_module, "CLEANUP_S", 0.05)

    async def scenario():
        with suppress(KeyError):
            async with Producer(broker.bootstrap) as producer:
                producer.send(orders.name, "tea")
                producer.send(orders.name, "milk")
                raise KeyError

    broker.faults.fail("Produce", "NOT_ENOUGH_REPLICAS")
    run_patiently(scenario())
    assert not_delivered(caplog) == [
        f"records were not delivered: 2 for topic {orders.name}: the producer was closed before the record was acknowledged"
    ]


def test_records_of_a_producer_that_is_never_closed_are_logged(broker, orders, caplog):
    async def scenario():
        (await Producer(broker.bootstrap, NEVER).start()).send(orders.name, "tea")

    asyncio.run(scenario())
    assert "1 for topic" in not_delivered(caplog)[0]


def test_only_failures_that_were_not_retrieved_are_raised(broker, orders):
    async def scenario():
        async with Producer(broker.bootstrap) as producer:
            awaited, _, _ = (producer.send(orders.name, value) for value in "abc")
            with pytest.raises(BrokerError):
                await awaited
            with pytest.raises(BrokerError):
                await producer.send_many(orders.name, "defg")

    broker.faults.fail("Produce", "INVALID_RECORD")
    with pytest.raises(DeliveryFailed, match=f"2 for topic {orders.name}"):
        run_patiently(scenario())


def test_flush_and_commit_do_not_linger(broker, orders):
    async def scenario():
        async with transactional(broker, orders, **NEVER) as producer, producer.transaction():
            first = producer.send(orders.name, "tea")
            await producer.flush()
            assert first.is_done
            producer.send(orders.name, "milk")

    run_patiently(scenario())
    assert values(orders) == [b"tea", b"milk"]


def test_flush_does_not_wait_for_later_records_and_has_a_timeout(broker, orders):
    async def scenario():
        producer = await Producer(broker.bootstrap).start()
        producer.send(orders.name, "tea")
        flush = asyncio.create_task(producer.flush())
        await asyncio.sleep(0)
        later = producer.send(orders.name, "stuck", partition=7)
        await flush
        with pytest.raises(OperationTimedOut):
            await producer.flush(timeout_s=0.01)
        with pytest.raises(DeliveryFailed):
            await producer.close(timeout_s=0)
        assert "closed" in str(later.error)

    run_patiently(scenario())


def test_waiting_for_buffer_space_makes_room_for_a_large_record(broker, orders):
    async def scenario():
        async with Producer(broker.bootstrap, {"buffer.memory": 1_000, **NEVER}) as producer:
            producer.send(orders.name, bytes(300))
            with pytest.raises(BufferFull):
                producer.send(orders.name, bytes(800))
            await producer.wait_for_buffer_space()
            producer.send(orders.name, bytes(800))
            with pytest.raises(Misuse, match=r"buffer\.memory"):
                producer.send(orders.name, bytes(1_001))

    run_patiently(scenario())
    assert [len(value) for value in values(orders)] == [300, 800]


def test_idle_producer_does_not_recreate_a_deleted_topic(broker, orders):
    async def scenario():
        async with Producer(broker.bootstrap, {"metadata.max.age.ms": 200}) as producer, Admin(broker.bootstrap) as admin:
            await producer.send(orders.name, "once")
            (await admin.delete_topics([orders.name])).all()
            await producer.send(f"{orders.name}-new", "creates only its own topic")
            await asyncio.sleep(0.6)
            assert (await admin.describe_topics([orders.name])).topics[orders.name].error_code != 0
            await producer.send(orders.name, "again")

    run_patiently(scenario())
    assert values(orders) == [b"again"]


def test_producer_forgets_the_metadata_of_an_idle_topic(broker, orders):
    async def scenario():
        async with Producer(broker.bootstrap, {"metadata.max.age.ms": 200}) as producer:
            await producer.send(orders.name, "once")
            loop = asyncio.get_running_loop()
            producer._leaders._clock = lambda: loop.time() + 301
            while producer._leaders.partition_counts():
                await asyncio.sleep(0.05)
            await producer.send(orders.name, "again")

    run_patiently(scenario())
    assert values(orders) == [b"once", b"again"]


class Passing:
    def on_send(self, topic, key, value):
        return key, value

    def on_acknowledgement(self, metadata, error):
        pass


@pytest.mark.parametrize("interceptors", [(), (Passing(),)])
def test_bulk_send_takes_partition_timestamp_and_headers_per_record(broker, interceptors):
    topic = broker.create_topic(partitions=2, settings={"retention.ms": -1})

    async def scenario():
        async with Producer(broker.bootstrap, interceptors=interceptors) as producer:
            columns = {"partitions": [1, 0, 1], "timestamps_ms": [7, 8, None], "headers": [{"h": "x"}, None, None]}
            assert await producer.send_many(topic.name, "abc", **columns, flush=False) == 3
            with pytest.raises(ValueError, match="zip"):
                await producer.send_many(topic.name, [], partitions=[0])
        async with Consumer(broker.bootstrap, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([TopicPartition(topic.name, index) for index in range(2)])
            return sorted([await consumer.get() for _ in range(3)], key=lambda record: record.value)

    records = run_patiently(scenario())
    assert [(one.partition, min(one.timestamp_ms, 9), list(one.headers)) for one in records] == [
        (1, 7, [("h", b"x")]),
        (0, 8, []),
        (1, 9, []),
    ]


def test_reconnects_are_logged(broker, orders, caplog):
    async def scenario():
        async with Producer(broker.bootstrap) as producer:
            await producer.send(orders.name, "tea")

    broker.faults.lose_request("Produce", times=1)
    with caplog.at_level(logging.INFO, "odradek.client"):
        run_patiently(scenario())
    assert "reconnected to a broker address=" in caplog.text


def test_buffer_that_a_serializer_reuses_is_captured_next_to_a_serializer_with_headers(broker, orders):
    class Keys:
        def serialize(self, topic, data, *, is_key, headers):
            return data

    buffer = bytearray(1_000)

    def into_buffer(topic, value):
        buffer[:] = value * 1_000
        return buffer

    async def scenario():
        async with Producer(broker.bootstrap, key_serializer=Keys(), value_serializer=into_buffer) as producer:
            for value in (b"a", b"b"):
                producer.send(orders.name, value, key=b"key")

    run_patiently(scenario())
    assert values(orders) == [b"a" * 1_000, b"b" * 1_000]
