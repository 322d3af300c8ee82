"""A producer waits for a partition that a topic does not have yet, and for no other's sake (`KafkaProducer.waitOnMetadata`)."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from itertools import pairwise

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client import NewTopic
from odradek.client.admin.admin import Admin
from odradek.client.connection.core.backoff import RETRY_BACKOFF_MS
from odradek.client.connection.core.cluster import Cluster, PartitionDescription, TopicDescription
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.errors import OperationTimedOut
from odradek.client.producer.core.absent_partitions import is_any_absent
from odradek.client.producer.producer import Producer
from odradek.testing.kafka import Kafka
from tests.support.patient_loop import run_patiently


def test_records_are_written_when_their_partition_is_added_while_they_wait() -> None:
    async def scenario(address: str) -> None:
        async with Admin(address) as admin, Producer(address) as producer:
            await producer.send("orders", "first")
            waiting = [producer.send("orders", value, partition=2) for value in ("a", "b")]
            await producer.send("orders", "not held up", partition=0)
            assert [one.is_done for one in waiting] == [False, False]
            (await admin.add_partitions({"orders": 3})).all()
            written = [await one for one in waiting]
            assert [(one.partition, one.offset) for one in written] == [(2, 0), (2, 1)]

    with Kafka() as kafka:
        run_patiently(scenario(kafka.bootstrap))


def test_send_many_goes_on_in_order_when_the_partition_of_its_partitioner_is_added() -> None:
    async def scenario(address: str) -> None:
        by_key = Producer(address, partitioner=lambda topic, key, count: int(key or b"0"))
        async with Admin(address) as admin, by_key as producer:
            await producer.send("orders", "first")
            writing = asyncio.create_task(producer.send_many("orders", ["a", "b", "c", "d"], keys=["0", "1", "1", "0"]))
            while producer.statistics().records < 2:
                await asyncio.sleep(0.01)
            (await admin.add_partitions({"orders": 2})).all()
            assert await writing == 4

    with Kafka() as kafka:
        run_patiently(scenario(kafka.bootstrap))
        records = kafka.topic("orders").records(at_least=5)
    assert [(one.partition, one.value) for one in records] == [(0, b"first"), (0, b"a"), (0, b"d"), (1, b"b"), (1, b"c")]


def test_records_are_given_up_with_the_number_of_partitions_when_none_is_added(monkeypatch: pytest.MonkeyPatch) -> None:
    asked_at_s: list[float] = []
    ask = Requester.cluster

    async def noted(self: Requester, topics: Iterable[str] | None, deadline: Deadline, *, may_create: bool = False) -> Cluster:
        asked_at_s.append(asyncio.get_running_loop().time())
        return await ask(self, topics, deadline, may_create=may_create)

    async def scenario(address: str) -> None:
        async with Producer(address, {"max.block.ms": 1_000}, partitioner=lambda *_: 7) as producer:
            assert await producer.partitions("orders") == 1
            asked_at_s.clear()
            message = "topic orders has 1 partition, numbered from 0, and partition 7 did not appear within 1 s"
            with pytest.raises(OperationTimedOut, match=message):
                await producer.send("orders", "x")
            with pytest.raises(OperationTimedOut, match=message):
                await producer.send_many("orders", ["x", "y"])
            assert (producer.statistics().errors, producer.statistics().queued_bytes) == (2, 0)

    monkeypatch.setattr(Requester, "cluster", noted)
    with Kafka() as kafka:
        run_patiently(scenario(kafka.bootstrap))
    pauses_s = [later - earlier for earlier, later in pairwise(asked_at_s)]
    assert len(pauses_s) > 1
    assert min(pauses_s) >= 0.8 * RETRY_BACKOFF_MS / 1_000


def test_only_partitions_of_known_topics_are_absent() -> None:
    orders = TopicDescription("orders", False, 0, {0: PartitionDescription(0, 1, (1,), 0)})
    topics = {"orders": orders, "unknown": None}
    found = {one: is_any_absent([one], topics) for one in (TopicPartition(*of) for of in (("orders", 0), ("orders", 1), ("unknown", 0)))}
    assert found == {("orders", 0): False, ("orders", 1): True, ("unknown", 0): False}


def test_records_wait_for_a_partition_and_for_their_topic_at_the_same_time() -> None:
    async def scenario(kafka: Kafka) -> None:
        async with Admin(kafka.bootstrap) as admin, Producer(kafka.bootstrap) as producer:
            (await admin.create_topics({"orders": NewTopic(partition_count=1)})).all()
            await producer.partitions("orders")
            first = producer.send("orders", "first", partition=1)
            (await admin.delete_topics(["orders"])).all()
            while producer._leaders.error_of("orders") == 0:
                await asyncio.sleep(0.01)
            second = producer.send("orders", "second", partition=1)
            (await admin.create_topics({"orders": NewTopic(partition_count=2)})).all()
            assert [(await one).offset for one in (first, second)] == [0, 1]

    with Kafka({"auto.create.topics.enable": False}) as kafka:
        run_patiently(scenario(kafka))
