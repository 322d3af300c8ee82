"""A restore of either cluster, with the mirror stopped and with it running."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.mirror import running
from odradek.mirror.lag import topic_lags
from odradek.mirror.reading import copied_offsets_of
from odradek.testing import Kafka
from tests.mirror.mirrored import WAIT_S, flow, mirroring
from tests.support.backups import back_up, copy_back

SAVED, LOST, NEW = [b"a", b"b"], [b"c", b"d"], [b"x", b"y", b"z"]
SMALL = {"transaction.state.log.num.partitions": 1, "offsets.topic.num.partitions": 1}


@pytest.fixture
def clusters():
    with Kafka(SMALL) as east, Kafka(SMALL) as west:
        east.create_topic("orders")
        write(east, SAVED)
        yield east, west


def write(kafka, values):
    for value in values:
        kafka.topic("orders").send(value)


async def copies(west, count):
    return await asyncio.to_thread(west.topic("east.orders").records, at_least=count, timeout_s=WAIT_S)


@pytest.mark.parametrize(("is_running", "is_new_history"), [(False, False), (True, False), (False, True)])
def test_mirror_resumes_where_a_restored_source_diverges(clusters, caplog, is_running, is_new_history):
    (east, west), chosen = clusters, replace(flow(clusters), with_heartbeats=False, refresh_interval_ms=5_000)
    backup = back_up(east)
    write(east, LOST)

    def mirror_if(is_wanted):
        return mirroring(chosen) if is_wanted else nullcontext()

    async def run():
        async with mirror_if(is_running):
            async with mirror_if(not is_running):
                await copies(west, 4)
            await asyncio.to_thread(copy_back, east, backup, is_new_history=is_new_history)
            await asyncio.to_thread(write, east, NEW)
            if not is_running:
                assert [one.lag for one in await topic_lags(chosen, 0) if one.topic == "orders"] == [3]
            async with mirror_if(not is_running):
                return await copies(west, 7), (await copied_offsets_of(chosen))[TopicPartition("orders", 0)]

    records, offsets = asyncio.run(run())
    assert [one.value for one in records] == SAVED + LOST + NEW
    assert [offsets.translated(offset) for offset in range(5)] == [one.offset for one in records if one.value not in LOST]
    assert [one.offset for one in caplog.records if "earlier offset" in one.message and one.topic == "orders"] == [2]


@pytest.mark.parametrize("new", [[], NEW], ids=["idle", "busy"])
def test_running_mirror_copies_again_what_a_restored_target_has_lost(clusters, monkeypatch, new):
    east, west = clusters
    monkeypatch.setattr(running, "CHECK_INTERVAL_MS", 600_000 if new else 300)

    async def run():
        async with mirroring(replace(flow(clusters), with_heartbeats=False, refresh_interval_ms=5_000)):
            await copies(west, 2)
            backup = await asyncio.to_thread(back_up, west)
            await asyncio.to_thread(write, east, LOST)
            await copies(west, 4)
            await asyncio.to_thread(copy_back, west, backup)
            await asyncio.to_thread(write, east, new)
            return await copies(west, 4 + len(new))

    assert [one.value for one in asyncio.run(run())] == SAVED + LOST + new


def test_running_mirror_continues_after_a_restore_that_has_only_fenced_it(clusters):
    east, west = clusters

    async def run():
        async with mirroring(replace(flow(clusters), with_heartbeats=False, refresh_interval_ms=5_000)):
            await copies(west, 2)
            await asyncio.to_thread(lambda: copy_back(west, back_up(west), is_new_history=True))
            await asyncio.to_thread(write, east, NEW)
            return await copies(west, 5)

    assert [one.value for one in asyncio.run(run())] == SAVED + NEW
