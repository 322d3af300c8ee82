"""Records whose topic nobody knows yet are given up when their time is over, and `send_many` tells of every failure."""

from __future__ import annotations

import socket

import pytest

from odradek.client import Admin
from odradek.client.errors import BrokerError, ClientError, OperationTimedOut
from odradek.client.producer import transactions
from odradek.client.producer.producer import Producer
from odradek.protocol.message import Message
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from odradek.protocol.messages.metadata import (
    MetadataRequest,
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from odradek.testing.kafka import Kafka
from tests.client.scripted_broker import ScriptedBroker, Silence
from tests.support.patient_loop import run_patiently


def test_records_for_an_unreachable_cluster_are_given_up_in_their_order() -> None:
    async def scenario(address: str) -> None:
        producer = Producer(address, {"max.block.ms": 200})
        await producer.start()
        try:
            first, second = producer.send("orders", "1"), producer.send("orders", "2")
            assert producer.statistics().queued_bytes > 0
            with pytest.raises(OperationTimedOut):
                await first
            later = producer.send("orders", "3")
            for delivery in (second, later):
                with pytest.raises(OperationTimedOut):
                    await delivery
            assert (producer.statistics().errors, producer.statistics().queued_bytes) == (3, 0)
        finally:
            await producer.close()

    with socket.socket() as nobody:
        # Bound and never listening: whoever connects is refused.
        nobody.bind(("127.0.0.1", 0))
        run_patiently(scenario(f"127.0.0.1:{nobody.getsockname()[1]}"))


def test_send_many_says_that_records_were_not_written() -> None:
    async def scenario(address: str) -> None:
        async with Producer(address, {"batch.size": 100}) as producer:
            assert await producer.send_many("orders", (str(number) for number in range(50)), keys=map(str, range(50))) == 50
            assert await producer.send_many("orders", []) == 0
            with pytest.raises(ValueError, match="longer"):
                await producer.send_many("orders", ["a", "b"], keys=["only one"])
        async with Producer(address, partitioner=lambda *_: -1) as producer:
            with pytest.raises(ClientError, match=", not -1"):
                await producer.send_many("orders", ["x"])

    with Kafka() as kafka:
        run_patiently(scenario(kafka.bootstrap))


def test_records_of_a_user_who_may_not_write_are_given_up_at_once() -> None:
    async def scenario(kafka: Kafka) -> None:
        async with Producer(kafka.bootstrap) as producer:
            with (
                kafka.faults.fail("InitProducerId", "CLUSTER_AUTHORIZATION_FAILED"),
                pytest.raises(BrokerError, match="is not authorized to write to any"),
            ):
                await producer.send("orders", "1")
            assert (await producer.send("orders", "2")).offset == 0

    with Kafka() as kafka:
        run_patiently(scenario(kafka))


def test_records_for_a_partition_without_a_leader_are_given_up_in_time_when_the_cluster_falls_silent() -> None:
    is_described = False

    def script(request: Message, version: int) -> Message | None:
        nonlocal is_described
        if isinstance(request, InitProducerIdRequest):
            return InitProducerIdResponse(producer_id=1, producer_epoch=0)
        if isinstance(request, MetadataRequest) and request.topics:
            if is_described:
                raise Silence
            is_described = True
            leaderless = MetadataResponsePartition(partition_index=0, leader_id=-1)
            brokers = [MetadataResponseBroker(1, "127.0.0.1", broker.port)]
            return MetadataResponse(brokers=brokers, topics=[MetadataResponseTopic(name="orders", partitions=[leaderless])])
        return None

    async def scenario() -> None:
        async with broker, Producer(str(broker.address), {"delivery.timeout.ms": 300, "request.timeout.ms": 300}) as producer:
            with pytest.raises(OperationTimedOut, match=r"delivery\.timeout\.ms"):
                await producer.send("orders", "1")

    broker = ScriptedBroker(script)
    run_patiently(scenario())


def test_denied_request_for_a_producer_id_is_repeated_only_for_a_new_record(monkeypatch):
    monkeypatch.setattr(transactions, "_CHECK_S", 0.0001)

    async def scenario(kafka):
        with kafka.faults.fail("InitProducerId", "CLUSTER_AUTHORIZATION_FAILED") as fault:
            async with Producer(kafka.bootstrap) as producer, Admin(kafka.bootstrap) as admin:
                with pytest.raises(BrokerError, match="is not authorized"):
                    await producer.send("orders", "1")
                hits = fault.hits
                for _ in range(50):
                    await admin.describe_cluster()
                assert fault.hits == hits

    with Kafka() as kafka:
        run_patiently(scenario(kafka))
