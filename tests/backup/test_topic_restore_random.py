"""A restored topic equals what a `read_committed` consumer read in the original, after random transactions, interruptions and failovers."""

import asyncio
import random
from contextlib import AsyncExitStack, suppress

import pytest

from odradek.backup.topic.restore import WRITING
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.topic_calls import NewTopic
from tests.backup.site import Site
from tests.backup.test_topic_restore import DAY_MS, Interrupted, back_up, offsets_of, records_of, restore, topic_names
from tests.simulator.machine.disk import CrashKind

PARTITIONS = [TopicPartition("orders", index) for index in range(3)]
# The records are three days old, so the brokers soon forget the restore's producer.
SETTINGS = {"producer.id.expiration.check.interval.ms": "2000"}


async def write_randomly(site, rng):
    async with AsyncExitStack() as stack:
        settings = [{"transactional.id": codec, "compression.type": codec} for codec in ("none", "lz4", "zstd")]
        producers = [await stack.enter_async_context(site.east.producer(own)) for own in settings]
        plain = await stack.enter_async_context(site.east.producer())
        in_transaction = []
        for _ in range(60):
            producer = rng.choice([plain, *producers])
            if producer is not plain and producer not in in_transaction:
                producer.begin_transaction()
                in_transaction.append(producer)
            for _ in range(rng.randint(1, 4)):
                value = rng.choice([None, b"", rng.randbytes(20), rng.randbytes(40_000)])
                timestamp_ms = site.now_ms - 3 * DAY_MS - rng.randrange(1_000)
                producer.send("orders", value, key=rng.choice([None, b"k"]), partition=rng.randrange(3), timestamp_ms=timestamp_ms)
            await producer.flush()
            if producer is not plain and rng.random() < 0.4:
                in_transaction.remove(producer)
                await rng.choice([producer.commit_transaction, producer.abort_transaction])()
        for producer in in_transaction:
            await producer.abort_transaction()


async def offsets_read(site, partition):
    async with site.east.consumer({"isolation.level": "read_committed", "auto.offset.reset": "earliest"}) as consumer:
        await consumer.assign([partition])
        offsets = []
        while polled := await consumer.get_many(1_000, timeout_s=3):
            offsets += [record.offset for record in polled]
    return offsets


# With seed 8, a broker learns of a new topic late.
@pytest.mark.parametrize("seed", [0, 1, 8])
def test_restored_topic_equals_the_original(seed):
    site, rng = Site(3, SETTINGS), random.Random(seed)

    async def scenario():
        await site.start(orders=NewTopic(3, 3))
        await write_randomly(site, rng)
        async with site.east.admin() as admin:
            ends = await admin.log_end_offsets(PARTITIONS)
            committed = {partition: rng.randint(0, end) for partition, end in ends.items()}
            await admin.commit_offsets("billing", committed)
            await admin.share_groups.set_starts("queue", committed)
            (await admin.delete_records({partition: rng.randrange(10) for partition in PARTITIONS})).all()
        before = [await records_of(site, partition) for partition in PARTITIONS]
        expected = {key: sum(offset < committed[key] for offset in await offsets_read(site, key)) for key in PARTITIONS}
        await back_up(site)
        async with site.east.admin() as admin:
            (await admin.delete_groups(["queue"])).all()
        victim = rng.choice(site.east.nodes)
        crashes = []

        async def crash_and_return():
            await victim.crash(CrashKind.PROCESS)
            await asyncio.sleep(20)
            await victim.start()

        def disturb(phase, done, total):
            if phase == WRITING and not crashes and done > total // 2:
                crashes.append(asyncio.create_task(crash_and_return()))
            elif phase == WRITING and rng.random() < 0.2:
                raise Interrupted

        plan = None
        while plan is None:
            with suppress(Interrupted):
                plan = await restore(site, on_progress=disturb)
            await asyncio.sleep(rng.choice([0, 5]))
        await crashes[0]

        assert [await records_of(site, partition) for partition in PARTITIONS] == before
        assert await offsets_of(site, "billing") == expected
        async with site.east.admin() as admin:
            starts = (await admin.share_groups.starts(["queue"])).single()
        assert {partition: start.offset for partition, start in starts.items()} == expected
        assert await topic_names(site) == {"orders"}

    site.run(scenario)
