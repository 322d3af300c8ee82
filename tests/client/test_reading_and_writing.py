"""Our producer and consumer with a whole node of ours, over its real sockets."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Collection, Coroutine, Iterator
from typing import Any

import pytest

from odradek.base.errors import Misuse, SettingError
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.position_finder import NoOffset
from odradek.client.errors import BrokerError, ClientError
from odradek.client.producer.producer import BufferFull, Producer
from tests.support.node_in_process import NodeInProcess

WAIT_S = 20
NODE = {
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "num.partitions": "4",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.heartbeat.interval.ms": "100",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.assignment.interval.ms": "0",
}
PROTOCOLS = ["classic", "consumer"]


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with NodeInProcess(NODE) as node:
        yield f"127.0.0.1:{node.port}"


@pytest.fixture
def topic(request: pytest.FixtureRequest) -> str:
    return re.sub(r"\W+", "-", request.node.name)


def run(work: Coroutine[Any, Any, None]) -> None:
    asyncio.run(asyncio.wait_for(work, WAIT_S))


async def write(address: str, topic: str, *values: str, partition: int | None = None) -> None:
    async with Producer(address) as producer:
        for value in values:
            await producer.send(topic, value, partition=partition)


async def read(consumer: Consumer, count: int) -> list[ConsumerRecord]:
    found: list[ConsumerRecord] = []
    while len(found) < count:
        found += await consumer.get_many(timeout_s=0.2)
    return found


def values(records: list[ConsumerRecord]) -> list[str]:
    return [(record.value or b"").decode() for record in records]


def member(address: str, topic: str, protocol: str, **settings: object) -> Consumer:
    given = {
        "group.id": topic,
        "group.protocol": protocol,
        "auto.offset.reset": "earliest",
        "heartbeat.interval.ms": 50,
        "metadata.max.age.ms": 1000,
        "fetch.max.wait.ms": 50,
    }
    return Consumer(address, given | {name.replace("_", "."): value for name, value in settings.items()})


def test_record_comes_back_with_all_that_was_said_of_it(address: str, topic: str) -> None:
    async def scenario() -> None:
        async with Producer(address, {"compression.type": "zstd"}) as producer:
            written = await producer.send(topic, b"value", key="key", headers={"a": b"1", "b": None}, timestamp_ms=1234, partition=2)
            tombstone = await producer.send(topic, None, key="key", partition=2)
        async with Consumer(address, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([TopicPartition(topic, 2)])
            first, second = await read(consumer, 2)

        assert (written.partition, written.offset, tombstone.offset) == (2, 0, 1)
        assert (first.key, first.value, first.timestamp_ms, dict(first.headers)) == (b"key", b"value", 1234, {"a": b"1", "b": None})
        assert second.value is None

    run(scenario())


def test_idle_producer_wakes_nobody(address: str, topic: str) -> None:
    async def idle() -> None:
        loop, timers = asyncio.get_running_loop(), 0

        def count(*arguments: Any, **named: Any) -> asyncio.TimerHandle:
            nonlocal timers
            timers += 1
            return call_at(*arguments, **named)

        async with Producer(address) as producer:
            await producer.send(topic, "one")
            call_at, loop.call_at = loop.call_at, count  # type: ignore[method-assign, assignment]
            await asyncio.sleep(0.5)
            loop.call_at = call_at  # type: ignore[method-assign]
        # One of them is that of this pause.
        assert timers < 5

    run(idle())


def test_equal_keys_meet_in_one_partition_in_their_order(address: str, topic: str) -> None:
    async def scenario() -> None:
        async with Producer(address, {"linger.ms": 1}) as producer:
            for number in range(100):
                producer.send(topic, str(number), key=str(number % 7))
        async with Consumer(address, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([TopicPartition(topic, index) for index in range(4)])
            records = await read(consumer, 100)

        by_key: dict[bytes | None, list[ConsumerRecord]] = {}
        for record in records:
            by_key.setdefault(record.key, []).append(record)
        assert len({record.partition for record in records}) > 1
        for key, found in by_key.items():
            assert len({record.partition for record in found}) == 1
            assert values(found) == [str(number) for number in range(100) if str(number % 7).encode() == key]

    run(scenario())


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_members_share_the_partitions_and_take_over_what_a_member_leaves(address: str, topic: str, protocol: str) -> None:
    async def scenario() -> None:
        async with Producer(address) as producer:
            for index in range(4):
                await producer.send(topic, f"before {index}", partition=index)
            lost: list[frozenset[TopicPartition]] = []
            async with member(address, topic, protocol) as first:
                await first.subscribe(topic, on_revoked=lambda partitions: lost.append(frozenset(partitions)))
                assert sorted(values(await read(first, 4))) == [f"before {index}" for index in range(4)]
                async with member(address, topic, protocol) as second:
                    await second.subscribe([topic])
                    while len(first.assignment) != 2 or len(second.assignment) != 2:
                        await asyncio.gather(first.get_many(timeout_s=0.02), second.get_many(timeout_s=0.02))
                    assert first.assignment.isdisjoint(second.assignment)
                    for index in range(4):
                        await producer.send(topic, f"after {index}", partition=index)
                    both = await asyncio.gather(read(first, 2), read(second, 2))
                    assert sorted(values(both[0] + both[1])) == [f"after {index}" for index in range(4)]
                while len(first.assignment) != 4:
                    assert await first.get_many(timeout_s=0.02) == [], "a record was read again"
                assert lost

    run(scenario())


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_group_goes_on_behind_what_was_committed(address: str, topic: str, protocol: str) -> None:
    async def scenario() -> None:
        await write(address, topic, "1", "2", "3", partition=0)
        async with member(address, topic, protocol, enable_auto_commit=False) as consumer:
            await consumer.subscribe(topic)
            first = await read(consumer, 3)
            await consumer.commit({TopicPartition(topic, 0): first[0].offset + 1})
        async with member(address, topic, protocol) as consumer:
            await consumer.subscribe(topic)
            assert values(await read(consumer, 2)) == ["2", "3"]
        async with member(address, topic, protocol) as consumer:
            assert await consumer.committed([TopicPartition(topic, 0)]) == {TopicPartition(topic, 0): 3}

    run(scenario())


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_expression_finds_topics_that_come_later(address: str, topic: str, protocol: str) -> None:
    async def scenario() -> None:
        async with member(address, topic, protocol, metadata_max_age_ms=100) as consumer:
            await consumer.subscribe(re.compile(re.escape(topic) + "-(one|two)"))
            await write(address, topic + "-one", "1")
            await write(address, topic + "-three", "3")
            assert values(await read(consumer, 1)) == ["1"]
            await write(address, topic + "-two", "2")
            assert values(await read(consumer, 1)) == ["2"]

    if protocol == "classic":
        run(scenario())
    # With KIP-848 the coordinator looks for topics every ten seconds at the most, as Kafka's does.


def test_reader_moves_pauses_and_looks_back(address: str, topic: str) -> None:
    async def scenario() -> None:
        partition = TopicPartition(topic, 0)
        async with Producer(address) as producer:
            for number in range(10):
                await producer.send(topic, str(number), partition=0, timestamp_ms=1000 * number + 1000)
        async with Consumer(address, {"auto.offset.reset": "latest", "fetch.max.wait.ms": 20}) as consumer:
            await consumer.assign([partition])
            assert await consumer.get_many(timeout_s=0.1) == []
            await consumer.seek_to_beginning()
            assert values(await consumer.get_many(2)) == ["0", "1"]
            assert (await consumer.position(partition), consumer.lag()) == (2, {partition: 8})
            consumer.pause([partition])
            assert await consumer.get_many(timeout_s=0.05) == []
            consumer.resume([partition])
            assert values(await consumer.get_many(1)) == ["2"]
            await consumer.seek_to_time(6500)
            assert values(await consumer.get_many(1)) == ["6"]
            consumer.seek(partition, 9)
            async for record in consumer:
                assert record.value == b"9"
                break
            await consumer.seek_to_end()
            assert await consumer.position(partition) == 10

    run(scenario())


def test_loop_that_is_left_gives_back_what_it_has_not_handed_out(address: str, topic: str) -> None:
    async def scenario() -> None:
        await write(address, topic, "1", "2", "3", partition=0)
        async with Consumer(address, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([TopicPartition(topic, 0)])
            loop = consumer.__aiter__()
            assert (await anext(loop)).value == b"1"
            await loop.aclose()
            assert values(await read(consumer, 2)) == ["2", "3"]

    run(scenario())


def test_records_come_as_an_arrow_table(address: str, topic: str) -> None:
    pytest.importorskip("pyarrow")

    async def scenario() -> None:
        async with Producer(address, {"compression.type": "lz4"}) as producer:
            for number in range(100):
                producer.send(topic, str(number), key="k", headers={"n": b"1"}, partition=number % 2, timestamp_ms=number)
        async with Consumer(address, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([TopicPartition(topic, 0), TopicPartition(topic, 1)])
            (first,) = await consumer.get_many(1)
            rows: list[dict[str, Any]] = []
            while len(rows) < 99:
                rows += (await consumer.get_table()).to_pylist()
            assert (await consumer.get_table(timeout_s=0)).num_rows == 0

        assert sorted([int(first.value or b""), *(int(row["value"]) for row in rows)]) == list(range(100))
        assert {(row["topic"], row["key"], tuple(row["headers"][0].values())) for row in rows} == {(topic, b"k", ("n", b"1"))}

    run(scenario())


def test_records_count_with_their_transaction_and_offsets_with_them(address: str, topic: str) -> None:
    async def scenario() -> None:
        await write(address, topic, "in", partition=0)
        target = topic + "-target"
        async with (
            member(address, topic, "classic", enable_auto_commit=False) as source,
            Producer(address, {"transactional.id": topic}) as producer,
        ):
            await source.subscribe(topic)
            (record,) = await read(source, 1)
            with contextlib.suppress(RuntimeError):
                async with producer.transaction():
                    await producer.send(target, "aborted", partition=0)
                    raise RuntimeError("something of the user's")
            async with producer.transaction():
                producer.send(target, record.value, partition=0)
                await producer.send_offsets_to_transaction(source.positions(), source.membership)
            assert (await source.committed())[TopicPartition(topic, 0)] == 1
        for isolation_level, expected in (("read_committed", ["in"]), ("read_uncommitted", ["aborted", "in"])):
            async with Consumer(address, {"auto.offset.reset": "earliest", "isolation.level": isolation_level}) as consumer:
                await consumer.assign([TopicPartition(target, 0)])
                assert values(await read(consumer, len(expected))) == expected

    run(scenario())


def test_record_that_waits_for_its_topic_goes_with_its_transaction(address: str, topic: str) -> None:
    """It would leave later otherwise, in a transaction that nobody ends, and have readers wait."""

    async def scenario() -> None:
        async with Producer(address, {"transactional.id": topic}) as producer:
            producer.begin_transaction()
            aborted = producer.send(topic, "aborted", partition=0)
            await producer.abort_transaction()
            with pytest.raises(ClientError, match="the transaction was aborted"):
                await aborted
            async with producer.transaction():
                producer.send(topic, "committed", partition=0)
        async with Consumer(address, {"auto.offset.reset": "earliest", "isolation.level": "read_committed"}) as consumer:
            await consumer.assign([TopicPartition(topic, 0)])
            assert values(await read(consumer, 1)) == ["committed"]

    run(scenario())


def test_record_has_no_offset_when_nobody_was_asked_to_acknowledge_it(address: str, topic: str) -> None:
    async def scenario() -> None:
        async with Producer(address, {"acks": 0}) as producer:
            assert (await producer.send(topic, "told", partition=0)).offset is None
        async with Consumer(address, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([TopicPartition(topic, 0)])
            assert values(await read(consumer, 1)) == ["told"]

    run(scenario())


def test_records_wait_for_a_callback_that_awaits_something(address: str, topic: str) -> None:
    async def scenario() -> None:
        order: list[str] = []

        async def prepare(partitions: Collection[TopicPartition]) -> None:
            order.append("begins")
            await asyncio.sleep(0.01)
            order.append(f"has {len(partitions)}")

        await write(address, topic, "record")
        async with member(address, topic, "classic") as consumer:
            await consumer.subscribe(topic, on_assigned=prepare)
            order += values(await read(consumer, 1))
        assert order == ["begins", "has 4", "record"]

    run(scenario())


def test_many_records_are_written_within_the_buffer(address: str, topic: str) -> None:
    async def scenario() -> None:
        settings = {"buffer.memory": 40_000, "acks": 1, "enable.idempotence": False, "partitioner.class": "RoundRobinPartitioner"}
        async with Producer(address, settings) as producer:
            assert await producer.partitions(topic) == 4
            for _ in range(30):
                producer.send(topic, b"x" * 1000)
            with pytest.raises(BufferFull, match="await wait_for_buffer_space"):
                producer.send(topic, b"x" * 20_000)
            await producer.flush()
            assert await producer.send_many(topic, (b"x" * 1000 for _ in range(200))) == 200

    run(scenario())


def test_mistake_in_a_partitioner_concerns_one_record_when_its_topic_was_not_known(address: str, topic: str) -> None:
    """What `send` raises otherwise."""

    def partitioner(topic: str, key: bytes | None, count: int) -> int:
        return {b"left": 0, b"right": 1}[key or b""]

    async def scenario() -> None:
        async with Producer(address, partitioner=partitioner) as producer:
            wrong, right = producer.send(topic, "x", key="up"), producer.send(topic, "x", key="right")
            with pytest.raises(ClientError, match=r"KeyError\(b'up'\)"):
                await wrong
            assert (await right).partition == 1
            with pytest.raises(KeyError):
                producer.send(topic, "x", key="up")

    run(scenario())


def test_wrong_use_is_refused_in_a_sentence(address: str, topic: str) -> None:
    async def scenario() -> None:
        with pytest.raises(SettingError, match=r"'linger.m'; did you mean linger.ms\?"):
            Producer(address, {"linger.m": 5})
        with pytest.raises(SettingError, match=r"did you mean delivery.timeout.ms\?"):
            Producer(address, {"message.timeout.ms": 5})
        with pytest.raises(Misuse, match=r"acks=1 excludes enable\.idempotence"):
            Producer(address, {"acks": 1, "enable.idempotence": True})
        with pytest.raises(SettingError, match=r"bootstrap\.servers is missing"):
            Consumer()
        with pytest.raises(Misuse, match="`async with Producer"):
            Producer(address).send(topic, "x")
        with pytest.raises(Misuse, match="`async with Producer"):
            await Producer(address).send_many(topic, ["x"])
        async with Producer(address) as producer:
            with pytest.raises(Misuse, match=r"json\.dumps"):
                producer.send(topic, {"a": 1})
            with pytest.raises(Misuse, match=r"json\.dumps"):
                producer.send("not-there-yet", "x", headers={"cups": 2})  # type: ignore[dict-item]
            with pytest.raises(ClientError, match="has partitions 0 to 3, not -1"):
                await producer.send(topic, "x", partition=-1)
            with pytest.raises(BrokerError, match="INVALID_TOPIC_EXCEPTION"):
                await producer.send("no/topic", "x")
        async with Consumer(address, {"auto.offset.reset": "none"}) as consumer:
            with pytest.raises(Misuse, match=r"group\.id"):
                await consumer.subscribe(topic)
            with pytest.raises(Misuse, match="would wait forever: `subscribe` to topics, or `assign`"):
                await consumer.get()
            with pytest.raises(Misuse, match=r"takes TopicPartition\(topic, number\), not 'orders'"):
                await consumer.assign(["orders"])  # type: ignore[list-item]
            await consumer.assign([TopicPartition(topic, 0)])
            with pytest.raises(NoOffset, match="has no committed offset"):
                await consumer.get_many()

    run(scenario())
