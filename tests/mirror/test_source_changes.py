"""A recreated source topic, records deleted before they were copied, and a record that the target rejects."""

from __future__ import annotations

import asyncio
import random
import re
from dataclasses import replace

import pytest
from prometheus_client.parser import text_string_to_metric_families

from odradek.base.identifiers import TopicPartition
from odradek.base.prometheus import at_hand, exposition
from odradek.client.admin.admin import Admin
from odradek.client.producer.producer import Producer
from odradek.mirror.core.internal_records import place_key, place_value
from odradek.mirror.core.topic_names import Choice
from odradek.mirror.lag import topic_lags
from odradek.mirror.metrics import families
from odradek.mirror.reading import copied_offsets_of, progress_of
from odradek.testing import Kafka
from tests.mirror.mirrored import WAIT_S, flow, mirroring
from tests.support.polling import until


@pytest.fixture(scope="module")
def clusters():
    with Kafka() as east, Kafka({"message.max.bytes": "20000"}) as west:
        yield east, west


def flow_of(clusters, pattern, **changes):
    return replace(flow(clusters), topics=Choice((re.compile(pattern),)), with_heartbeats=False, **changes)


def fill(kafka, name, values):
    topic = kafka.create_topic(name)
    for value in values:
        topic.send(value)
    return topic


async def copies(clusters, name, count):
    records = await asyncio.to_thread(clusters[1].topic(f"east.{name}").records, at_least=count, timeout_s=WAIT_S)
    return [one.value for one in records]


async def recreate(kafka, name, values):
    async with Admin(kafka.bootstrap) as admin:
        (await admin.delete_topics([name])).all()
    await asyncio.to_thread(fill, kafka, name, values)


OLD, NEW = [b"old0", b"old1"], [b"new0", b"new1", b"new2"]


@pytest.mark.parametrize("is_running", [False, True])
def test_a_recreated_topic_is_copied_from_its_start(clusters, caplog, is_running):
    name = f"again-{is_running}"
    # The running mirror has to notice it between two refreshes.
    chosen = flow_of(clusters, name, refresh_interval_ms=600_000)
    fill(clusters[0], name, OLD)

    async def mirror():
        async with mirroring(chosen):
            await copies(clusters, name, 2)
            if is_running:
                await recreate(clusters[0], name, NEW)
                return await copies(clusters, name, 5)
        await recreate(clusters[0], name, NEW)
        assert [one.lag for one in await topic_lags(chosen, 0)] == [3]
        async with mirroring(chosen):
            return await copies(clusters, name, 5)

    assert asyncio.run(mirror()) == OLD + NEW
    assert "was recreated" in caplog.text
    assert asyncio.run(copied_offsets_of(chosen))[TopicPartition(name, 0)].translated(0) > 1


def test_progress_without_a_topic_id_resumes_and_gets_one(clusters):
    chosen, partition = flow_of(clusters, "resumed"), TopicPartition("resumed", 0)
    fill(clusters[0], "resumed", OLD + NEW)

    async def mirror():
        async with mirroring(flow_of(clusters, "nothing")) as run:
            await until(lambda: run.metrics.is_up)
        await asyncio.to_thread(clusters[1].topic(chosen.places_topic).send, place_value(1), key=place_key("east", partition))
        async with mirroring(chosen):
            return await copies(clusters, "resumed", 3)

    assert asyncio.run(mirror()) == NEW
    assert asyncio.run(progress_of(chosen))[partition].topic_id is not None


def test_progress_past_the_end_of_the_source_is_reported(clusters, caplog):
    chosen, partition = flow_of(clusters, "restored"), TopicPartition("restored", 0)
    fill(clusters[0], "restored", OLD)

    async def mirror():
        async with mirroring(flow_of(clusters, "nothing")) as run:
            await until(lambda: run.metrics.is_up)
        await asyncio.to_thread(clusters[1].topic(chosen.places_topic).send, place_value(9), key=place_key("east", partition))
        async with mirroring(chosen):
            return await copies(clusters, "restored", 2)

    assert asyncio.run(mirror()) == OLD
    assert [(one.topic, one.offset) for one in caplog.records if "went back" in one.message] == [("restored", 0)]


async def delete_below(kafka, name, offset):
    async with Admin(kafka.bootstrap) as admin:
        (await admin.delete_records({TopicPartition(name, 0): offset})).all()


def test_a_gap_stops_only_its_partition_until_the_user_skips_it(clusters, caplog):
    chosen, partition = flow_of(clusters, "gap-.*"), TopicPartition("gap-lost", 0)
    lost, intact = fill(clusters[0], "gap-lost", OLD), fill(clusters[0], "gap-intact", OLD)

    async def mirror(settings, name, count):
        async with mirroring(settings) as run:
            await copies(clusters, "gap-lost", 2)
            copied = await copies(clusters, name, count)
            return copied, list(run.metrics.blocked)

    assert asyncio.run(mirror(chosen, "gap-intact", 2)) == (OLD, [])
    for value in NEW:
        lost.send(value)
        intact.send(value)
    asyncio.run(delete_below(clusters[0], "gap-lost", 4))

    assert asyncio.run(mirror(chosen, "gap-intact", 5)) == (OLD + NEW, [partition])
    assert asyncio.run(progress_of(chosen))[partition].offset == 2
    assert [(record.first, record.last) for record in caplog.records if "partition is stopped" in record.message] == [(2, 3)]
    problems = {lag.topic: " ".join(lag.problems) for lag in asyncio.run(topic_lags(chosen, 0))}
    assert "offsets 2 to 3 were deleted" in problems["gap-lost"]
    assert problems["gap-intact"] == ""
    assert asyncio.run(mirror(replace(chosen, skips_deleted_records=True), "gap-lost", 3)) == ([*OLD, NEW[-1]], [])


@pytest.mark.parametrize("expired", [[], OLD])
def test_a_gap_stops_a_partition_that_was_empty_until_the_pause(clusters, expired):
    prefix = f"quiet{len(expired)}"
    name, busy_name = f"{prefix}-lost", f"{prefix}-busy"
    chosen, partition = flow_of(clusters, f"{prefix}-.*"), TopicPartition(name, 0)
    quiet, busy = fill(clusters[0], name, expired), fill(clusters[0], busy_name, OLD)
    asyncio.run(delete_below(clusters[0], name, len(expired)))

    async def mirror(settings, topic, count):
        async with mirroring(settings) as run:
            copied = await copies(clusters, topic, count)
            return copied, list(run.metrics.blocked)

    assert asyncio.run(mirror(chosen, busy_name, 2)) == (OLD, [])
    for value in NEW:
        quiet.send(value)
        busy.send(value)
    asyncio.run(delete_below(clusters[0], name, len(expired) + 2))

    assert asyncio.run(mirror(chosen, busy_name, 5)) == (OLD + NEW, [partition])
    problems = {lag.topic: " ".join(lag.problems) for lag in asyncio.run(topic_lags(chosen, 0))}
    assert f"offsets {len(expired)} to {len(expired) + 1} were deleted" in problems[name]
    assert asyncio.run(mirror(replace(chosen, skips_deleted_records=True), name, 1)) == (NEW[-1:], [])


def test_a_deleted_transaction_marker_is_not_a_gap(clusters):
    chosen, partition = flow_of(clusters, "marked", refresh_interval_ms=100), TopicPartition("marked", 0)
    topic = clusters[0].create_topic("marked")

    async def mirror():
        async with Producer(clusters[0].bootstrap, {"transactional.id": "marked"}) as producer, producer.transaction():
            producer.send("marked", OLD[0])
        async with mirroring(chosen):
            await copies(clusters, "marked", 1)
            await until(lambda: progress_of(chosen), accept=lambda progress: progress[partition].offset == 2)
        await delete_below(clusters[0], "marked", 2)
        await asyncio.to_thread(topic.send, NEW[0])
        async with mirroring(chosen):
            return await copies(clusters, "marked", 2)

    assert asyncio.run(mirror()) == [OLD[0], NEW[0]]


def test_a_gap_is_reported_once(clusters, caplog):
    chosen, topic = flow_of(clusters, "expired", skips_deleted_records=True), fill(clusters[0], "expired", OLD)

    async def mirror(count):
        async with mirroring(chosen) as run:
            await copies(clusters, "expired", count)
            await until(lambda: run.metrics.is_up)
            return dict(run.metrics.missed)

    async def expire():
        async with Admin(clusters[0].bootstrap) as admin:
            (await admin.delete_records({TopicPartition("expired", 0): 4})).all()

    assert asyncio.run(mirror(2)) == {}
    for value in NEW:
        topic.send(value)
    asyncio.run(expire())

    assert [asyncio.run(mirror(3)) for _ in range(2)] == [{"expired": 2}, {}]
    assert [(one.topic, one.first, one.last) for one in caplog.records if "they were copied" in one.message] == [("expired", 2, 3)]


def test_a_rejected_record_blocks_only_its_partition_until_the_target_accepts_it(clusters, caplog):
    large = random.Random(1).randbytes(30_000)
    source = fill(clusters[0], "shop-pictures", [b"before", large, b"after"])
    orders = fill(clusters[0], "shop-orders", OLD)

    async def mirror():
        async with mirroring(flow_of(clusters, "shop-.*")) as run:
            await until(lambda: run.metrics.blocked)
            await asyncio.to_thread(orders.send, b"later")
            assert await copies(clusters, "shop-orders", 3) == [*OLD, b"later"]
            assert await copies(clusters, "shop-pictures", 1) == [b"before"]
            text = b"".join([one async for one in exposition([at_hand(lambda: families({"f": run.metrics}))])]).decode()
            found = {one.name: one for one in text_string_to_metric_families(text)}
            assert [one.labels["topic"] for one in found["odradek_mirror_partition_blocked"].samples] == [source.name]
            async with Admin(clusters[0].bootstrap) as admin:
                (await admin.alter_settings_by_topic({source.name: {"max.message.bytes": "100000"}})).all()
            assert await copies(clusters, "shop-pictures", 3) == [b"before", large, b"after"]
            assert run.metrics.restarts == 0

    asyncio.run(mirror())
    assert {(one.topic, one.offset) for one in caplog.records if "rejects a record" in one.message} == {("shop-pictures", 1)}


def test_lag_ends_at_an_open_transaction(clusters):
    fill(clusters[0], "open", [])

    async def lags():
        async with Producer(clusters[0].bootstrap, settings={"transactional.id": "open"}) as producer:
            producer.begin_transaction()
            await producer.send("open", b"x")
            found = await topic_lags(flow_of(clusters, "open"), 0)
            await producer.abort_transaction()
            return found

    assert [(one.lag, one.lag_ms) for one in asyncio.run(lags())] == [(0, None)]
