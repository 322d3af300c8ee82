"""A backup holds back every tombstone while it builds a base. They leave afterwards, also without `max.compaction.lag.ms`."""

import asyncio

from odradek.backup import bases
from odradek.client.admin.core.topic_calls import NewTopic
from tests.backup.site import Site
from tests.broker.logs.compacted_cluster import stored

CONFIGS = {"cleanup.policy": "compact", "delete.retention.ms": "1000", "segment.ms": "1000"}
TOMBSTONES = [(b"customer-%d" % number, None) for number in range(10)]
# The tombstones are a small part of the log.
LIVE = [(b"order-%d" % number, b"1") for number in range(100)]


def test_tombstones_that_a_base_held_back_leave_without_another_write(monkeypatch):
    site = Site(settings={"log.cleaner.backoff.ms": "500"})
    is_building, may_finish = asyncio.Event(), asyncio.Event()
    fill = bases.fill

    async def slow_fill(*arguments):
        is_building.set()
        await may_finish.wait()
        await fill(*arguments)

    monkeypatch.setattr(bases, "fill", slow_fill)

    async def write_segment(records):
        async with site.east.producer() as producer:
            for key, value in records:
                await producer.send("orders", value, key=key)
        await asyncio.sleep(3)

    async def scenario():
        await site.start(orders=NewTopic(1, settings=CONFIGS))
        (node,) = site.east.nodes
        async with site.backing_up(window_ms=70_000):
            await is_building.wait()
            await write_segment(TOMBSTONES)
            await write_segment(LIVE)
            await write_segment([(b"filler", b"1")])
            assert stored(node) == TOMBSTONES + LIVE

            may_finish.set()
            await asyncio.sleep(5)

            assert stored(node) == LIVE

    site.run(scenario)
