"""Our client while requests and responses get lost, are late and are refused: nothing is lost, doubled or out of order."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

import pytest

from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import ClientError
from odradek.client.producer.producer import Producer
from odradek.client.producer.transactions import Fenced
from odradek.testing import Faults, Kafka

RECORDS = 60
WAIT_S = 40
# Members whose farewell gets lost are missed soon.
SESSION_MS = 1500
PARTITIONS = 3
NODE = {
    "num.partitions": str(PARTITIONS),
    "group.min.session.timeout.ms": "1000",
    "group.consumer.min.session.timeout.ms": "1000",
    "group.consumer.session.timeout.ms": str(SESSION_MS),
    "group.consumer.min.heartbeat.interval.ms": "50",
    "group.consumer.heartbeat.interval.ms": "50",
}
# Errors that brokers give while leaderships and coordinators move.
PASSING_BY_API = {
    "Produce": ("NOT_LEADER_OR_FOLLOWER", "REQUEST_TIMED_OUT", "NOT_ENOUGH_REPLICAS"),
    "Fetch": ("NOT_LEADER_OR_FOLLOWER",),
    "Metadata": (),
    "FindCoordinator": ("COORDINATOR_NOT_AVAILABLE",),
    "JoinGroup": ("COORDINATOR_LOAD_IN_PROGRESS", "NOT_COORDINATOR"),
    "SyncGroup": ("NOT_COORDINATOR", "REBALANCE_IN_PROGRESS"),
    "Heartbeat": ("NOT_COORDINATOR", "REBALANCE_IN_PROGRESS"),
    "OffsetCommit": ("NOT_COORDINATOR",),
    "OffsetFetch": ("COORDINATOR_LOAD_IN_PROGRESS",),
    "InitProducerId": ("CONCURRENT_TRANSACTIONS",),
    "EndTxn": ("COORDINATOR_LOAD_IN_PROGRESS", "CONCURRENT_TRANSACTIONS"),
    "TxnOffsetCommit": ("NOT_COORDINATOR",),
}


@pytest.fixture(scope="module")
def kafka() -> Iterator[Kafka]:
    with Kafka(NODE) as kafka:
        yield kafka


@asynccontextmanager
async def trouble(faults: Faults, rng: random.Random) -> AsyncIterator[None]:
    """One fault after the other, each for a moment."""

    async def cause() -> None:
        while True:
            api = rng.choice(list(PASSING_BY_API))
            kind = rng.randrange(4)
            times = rng.randint(1, 2)
            if kind == 0 and PASSING_BY_API[api]:
                fault = faults.fail(api, rng.choice(PASSING_BY_API[api]), times=times)
            elif kind == 1:
                fault = faults.lose_request(api, times=times)
            elif kind == 2:
                fault = faults.lose_response(api, times=times)
            else:
                fault = faults.delay(api, rng.uniform(0, 0.05), times=times)
            with fault:
                await asyncio.sleep(rng.uniform(0, 0.05))

    causing = asyncio.create_task(cause())
    try:
        yield
    finally:
        causing.cancel()
        faults.clear()


@pytest.mark.parametrize("seed", range(6))
def test_each_record_is_written_once_and_in_the_order_of_its_key(kafka: Kafka, seed: int) -> None:
    topic = kafka.create_topic(partitions=PARTITIONS)
    rng = random.Random(seed)

    async def scenario() -> None:
        async with trouble(kafka.faults, rng), Producer(kafka.bootstrap, {"batch.size": 200}, rng=rng) as producer:
            for number in range(RECORDS):
                producer.send(topic, str(number), key=str(number % 7))
                if rng.random() < 0.2:
                    await asyncio.sleep(rng.uniform(0, 0.01))
            await producer.flush()

    asyncio.run(asyncio.wait_for(scenario(), WAIT_S))

    records = topic.records()
    assert sorted(int(record.value or b"") for record in records) == list(range(RECORDS)), f"seed {seed}"
    for key in range(7):
        written = [int(record.value or b"") for record in records if record.key == str(key).encode()]
        assert written == sorted(written), f"seed {seed}, key {key}"


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
@pytest.mark.parametrize("seed", range(3))
def test_members_that_copy_in_transactions_copy_each_record_once(kafka: Kafka, protocol: str, seed: int) -> None:
    source, target = kafka.create_topic(partitions=PARTITIONS), kafka.create_topic(partitions=PARTITIONS)
    rng = random.Random(seed)
    for number in range(RECORDS):
        source.send(str(number), partition=number % PARTITIONS)
    group = f"copiers-{protocol}-{seed}"
    settings = {"group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest", "enable.auto.commit": False}

    async def copy(name: str) -> None:
        """Begin anew whenever something has gone wrong, as a process that is started again does."""
        # The lag omits a partition that has neither a member nor a commit, so it can be 0 early.
        while kafka.group(group).lag() != 0 or len(target.records()) < RECORDS:
            given = {
                **settings,
                "isolation.level": "read_committed",
                "heartbeat.interval.ms": 50,
                "session.timeout.ms": SESSION_MS,
                "fetch.max.wait.ms": 50,
            }
            try:
                async with Consumer(kafka.bootstrap, given) as consumer, Producer(kafka.bootstrap, {"transactional.id": name}) as producer:
                    await consumer.subscribe(source)
                    for _ in range(20):
                        records = await consumer.get_many(7, timeout_s=0.1)
                        if records:
                            async with producer.transaction():
                                for record in records:
                                    producer.send(target, record.value, partition=record.partition)
                                await producer.send_offsets_to_transaction(consumer.positions(), consumer.membership)
            except ClientError, Fenced:
                continue

    async def scenario() -> None:
        async with trouble(kafka.faults, rng):
            await asyncio.gather(copy(f"{group}-1"), copy(f"{group}-2"))

    asyncio.run(asyncio.wait_for(scenario(), WAIT_S))

    copied = [int(record.value or b"") for record in target.records()]
    assert sorted(copied) == list(range(RECORDS)), f"seed {seed}"
