"""Transactions as clusters have had them first, and those of KIP-890, which give the producer an epoch each."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.feature_calls import LevelChange
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import ClientError
from odradek.client.producer.producer import Producer
from odradek.client.producer.transactions import Fenced
from odradek.testing import Kafka

OLDER, NEWER = 1, 2
ORDERS = TopicPartition("orders", 0)
COMMITTED = {"auto.offset.reset": "earliest", "isolation.level": "read_committed"}


@pytest.fixture(scope="module")
def node() -> Iterator[Kafka]:
    settings = {
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": "20",
        "transaction.state.log.num.partitions": "1",
        "offsets.topic.num.partitions": "1",
    }
    with Kafka(settings) as kafka:
        kafka.create_topic("orders")
        yield kafka


@pytest.fixture(scope="module", params=[OLDER, NEWER], ids=["older", "newer"])
def version(node: Kafka, request: pytest.FixtureRequest) -> int:
    async def agree() -> None:
        async with Admin(node.bootstrap) as admin:
            held = (await admin.features.describe()).by_name["transaction.version"].level
            change = LevelChange.UPGRADE if level > held else LevelChange.SAFE_DOWNGRADE
            if level != held:
                (await admin.features.update({"transaction.version": level}, change=change)).all()

    level: int = request.param
    asyncio.run(agree())
    return level


def test_records_and_offsets_count_with_their_transaction(node: Kafka, version: int) -> None:
    topic = node.create_topic(partitions=2)
    places = [TopicPartition(topic.name, index) for index in range(2)]
    group = f"copies-{version}"

    async def scenario() -> None:
        async with Producer(node.bootstrap, {"transactional.id": f"till-{version}"}) as producer, Admin(node.bootstrap) as admin:
            for number in range(4):
                producer.begin_transaction()
                for place in places:
                    producer.send(topic.name, f"{number}", partition=place.partition)
                await producer.send_offsets_to_transaction({ORDERS: number}, group)
                await (producer.commit_transaction() if number % 2 else producer.abort_transaction())
            assert (await admin.committed_offsets([group])).all()[group][ORDERS].offset == 3
        async with Consumer(node.bootstrap, COMMITTED) as consumer:
            await consumer.assign(places)
            found: list[tuple[int, bytes | None]] = []
            while len(found) < 4:
                found += [(record.partition, record.value) for record in await consumer.get_many()]
        assert sorted(found) == [(0, b"1"), (0, b"3"), (1, b"1"), (1, b"3")]

    asyncio.run(asyncio.wait_for(scenario(), 30))


def test_transaction_fails_at_once_when_a_batch_is_refused_before_others_have_left(node: Kafka, version: int) -> None:
    async def scenario() -> None:
        async with Producer(node.bootstrap, {"transactional.id": "failing", "batch.size": 100}) as producer:
            producer.begin_transaction()
            # Only a leader that knows the producer is sent several batches at once.
            await producer.send("orders", "before")
            with node.faults.fail("Produce", "INVALID_RECORD", times=1):
                for number in range(20):
                    producer.send("orders", f"{number}" * 50)
                with pytest.raises(ClientError, match="INVALID_RECORD"):
                    await producer.commit_transaction()
            await producer.abort_transaction()
            async with producer.transaction():
                await producer.send("orders", "after")

    # Long before the end of delivery.timeout.ms.
    asyncio.run(asyncio.wait_for(scenario(), 60))


@pytest.mark.parametrize(
    "go_on",
    [
        lambda producer: producer.send_many("orders", ["late"]),
        lambda producer: producer.commit_transaction(),
        lambda producer: producer.abort_transaction(),
        lambda producer: producer.send_offsets_to_transaction({ORDERS: 1}, "orders"),
    ],
    ids=["send", "commit", "abort", "send_offsets"],
)
def test_producer_hears_that_it_is_fenced_whatever_it_does_next(
    node: Kafka, version: int, go_on: Callable[[Producer], Awaitable[object]]
) -> None:
    async def scenario() -> None:
        async with Producer(node.bootstrap, {"transactional.id": "fencing"}) as first:
            first.begin_transaction()
            await first.send("orders", "before")
            async with Producer(node.bootstrap, {"transactional.id": "fencing"}) as second:
                with pytest.raises(Fenced, match=r"another producer now uses transactional\.id 'fencing'"):
                    await go_on(first)
                for attempt in (first.abort_transaction, first.begin_transaction):
                    with pytest.raises(Fenced):
                        await _awaited(attempt())
                async with second.transaction():
                    await second.send("orders", "after")

    asyncio.run(asyncio.wait_for(scenario(), 30))


async def _awaited(outcome: Awaitable[None] | None) -> None:
    if outcome is not None:
        await outcome


def test_producer_hears_that_its_transaction_took_too_long(node: Kafka, version: int) -> None:
    """Nobody else has its id, so that it may begin another one; older clusters do not let it (KIP-360, KIP-890)."""

    async def send_until_late(producer: Producer) -> None:
        while True:
            await producer.send("orders", "once more")
            await asyncio.sleep(0.02)

    async def commit_late(producer: Producer) -> None:
        producer.send("orders", "the only one")
        await producer.flush()
        await _until_no_transaction_is_open(node)
        await producer.commit_transaction()

    async def scenario() -> None:
        for go_on in (send_until_late, commit_late):
            async with Producer(node.bootstrap, {"transactional.id": go_on.__name__, "transaction.timeout.ms": 200}) as producer:
                producer.begin_transaction()
                with pytest.raises(ClientError, match=r"took longer than 200 ms \(transaction\.timeout\.ms\)") as late:
                    await go_on(producer)
                assert not isinstance(late.value, Fenced)
                with pytest.raises(ClientError, match="took longer"):
                    producer.send("orders", "later")
                if version == NEWER:
                    await producer.abort_transaction()
                    producer.begin_transaction()
                else:
                    with pytest.raises(Fenced, match="or the transaction took longer than 200 ms"):
                        await producer.abort_transaction()

    asyncio.run(asyncio.wait_for(scenario(), 30))


async def _until_no_transaction_is_open(node: Kafka) -> None:
    async with Admin(node.bootstrap) as admin:
        while [found for found in await admin.list_transactions() if found.state not in ("Empty", "CompleteAbort", "CompleteCommit")]:
            await asyncio.sleep(0.02)
