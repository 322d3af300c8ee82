"""The behaviour of the clients that the runtime relies on."""

import asyncio
from itertools import groupby

import pytest

from odradek.base.errors import Misuse
from odradek.client import BlockDelivery, BrokerError, Consumer, DeliveryFailed, Producer, TopicPartition
from tests.streams.runtime.harness import in_loop
from tests.support.polling import until


@in_loop
async def test_the_records_of_a_partition_are_adjacent_in_a_poll(kafka):
    await kafka.create(3)
    for _ in range(4):
        await kafka.write(["x"] * 9, partitions=[0, 1, 2] * 3)
    async with Consumer(kafka.bootstrap, {"auto.offset.reset": "earliest", "max.partition.fetch.bytes": 150}) as consumer:
        await consumer.assign([TopicPartition(kafka.source, index) for index in range(3)])
        polls = []
        while sum(map(len, polls)) < 36:
            polls.append([record.partition for record in await consumer.get_many(100)])
            # The consumer prefetches a second response for each partition meanwhile.
            await asyncio.sleep(0.05)
    assert max(len(set(poll)) for poll in polls) > 1
    assert all(len(list(groupby(poll))) == len(set(poll)) for poll in polls)


@in_loop
async def test_end_poll_ends_one_waiting_poll(kafka):
    await kafka.create()
    async with Consumer(kafka.bootstrap, {"auto.offset.reset": "earliest"}) as consumer:
        await consumer.assign([TopicPartition(kafka.source, 0)])
        asyncio.get_running_loop().call_soon(consumer.end_poll)
        assert await consumer.get_many(timeout_s=3_600) == []
        records, _ = await asyncio.gather(consumer.get_many(timeout_s=3_600), kafka.write(["x"]))
        assert [record.value for record in records] == [b"x"]


@in_loop
async def test_one_transaction_commits_the_offsets_of_many_groups(kafka):
    await kafka.create()
    partition = TopicPartition(kafka.source, 0)
    wanted = {f"{kafka.name}-{number}": number for number in range(12)}
    async with Producer(kafka.bootstrap, {"transactional.id": kafka.name}) as producer, producer.transaction():
        with pytest.raises(Misuse, match="listed twice"):
            await producer.send_groups_to_transaction([({partition: 1}, "same"), ({partition: 2}, "same")])
        await producer.send_groups_to_transaction([({partition: offset}, group) for group, offset in wanted.items()])
    async with kafka.admin() as admin:

        async def has_all_offsets():
            committed = (await admin.committed_offsets(list(wanted))).all()
            return {group: offsets[partition].offset for group, offsets in committed.items() if offsets} == wanted

        await until(has_all_offsets)


class Passive:
    def on_send(self, topic, key, value):
        return key, value

    def on_acknowledgement(self, *outcome):
        pass


@pytest.mark.parametrize("interceptors", [[], [Passive()]], ids=["in-bulk", "one-by-one"])
@in_loop
async def test_send_rows_reports_a_failure_through_its_block(kafka, interceptors):
    await kafka.create(**{"max.message.bytes": 500})
    async with Producer(kafka.bootstrap, interceptors=interceptors) as producer:
        block = BlockDelivery()
        assert await producer.send_rows(kafka.sink, [("k", "v", 0, 7, [("h", b"1")])], block) == 1
        await producer.flush()
        assert block.error is None
        await producer.send_rows(kafka.sink, [(None, "x" * 1_000, None, None, None)], block)
        with pytest.raises(DeliveryFailed):
            await producer.flush()
        assert block.error.name == "MESSAGE_TOO_LARGE"
        with pytest.raises(BrokerError):
            await producer.send_rows(kafka.source, [(None, "x", None, None, None)], block)
        assert block.error.name == "MESSAGE_TOO_LARGE"
    (record,) = await kafka.read(1)
    assert (record.key, record.value, record.timestamp_ms, list(record.headers)) == (b"k", b"v", 7, [("h", b"1")])
