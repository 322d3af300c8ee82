"""State survives ordinary changes to an application and its topics, or the application stops and names the remedy."""

import re

import pytest

from odradek.client import Consumer, OffsetAndMetadata, Producer, partition_of_key
from odradek.streams import tumbling
from odradek.streams.assignment.partitions import PartitionCountChanged
from odradek.streams.assignment.topology_change import IncompatibleTopology
from odradek.streams.errors import ProcessingError, ValueTooLarge
from odradek.streams.query import LocalStore
from odradek.streams.runtime.positions.offset_metadata import encode_offset_metadata
from odradek.streams.runtime.state import global_stores
from tests.streams.runtime.harness import EXACTLY_ONCE, in_loop
from tests.support.polling import until

KEYS = [f"k{number}" for number in range(20)]


def counting(kafka, store, *others):
    app = kafka.app()
    grouped = app.stream(kafka.source, value=str).group_by_key()
    grouped.count(store).to_stream().map_values(str).to(kafka.sink, value=str)
    for other in others:
        grouped.count(other)
    return app


async def count_one_more(kafka, app):
    count = len(await kafka.values(0))
    async with app.start() as instance:
        await instance.wait_until_running()
        await kafka.write(["x"], keys=["berlin"])
        return int((await kafka.values(count + 1))[-1])


async def grow(kafka, count):
    async with kafka.admin() as admin:
        (await admin.add_partitions({kafka.source: count})).all()


@pytest.mark.parametrize(("former", "was_java"), [(None, False), ("sums", False), ("sums", True)])
@in_loop
async def test_renamed_store_stops_the_start_and_both_remedies_work(kafka, former, was_java):
    await kafka.create()
    assert await count_one_more(kafka, counting(kafka, former)) == 1
    if was_java:
        async with Consumer(kafka.bootstrap, {"group.id": kafka.name, "enable.auto.commit": False}) as consumer:
            await consumer.assign(partitions := list(await kafka.committed()))
            await consumer.commit(dict.fromkeys(partitions, OffsetAndMetadata(1, encode_offset_metadata(5, {}))))
    with pytest.raises(IncompatibleTopology, match='new store "totals"') as failure:
        await count_one_more(kafka, counting(kafka, "totals"))
    name, topic = re.search(r'name the store "(.+?)".*topic delete (.+?)`', str(failure.value)).groups()
    assert await count_one_more(kafka, counting(kafka, name)) == 2
    async with kafka.admin() as admin:
        (await admin.delete_topics([topic])).all()
    assert await count_one_more(kafka, counting(kafka, "totals")) == 1


@in_loop
async def test_stores_can_be_added_and_removed_next_to_an_application_with_a_longer_id(kafka):
    await kafka.create(1, f"{kafka.name}-eu-totals-changelog")
    for count, others in enumerate([(), ("second",), (), ("third",)], 1):
        assert await count_one_more(kafka, counting(kafka, "totals", *others)) == count


@pytest.mark.parametrize("reset", ["earliest", "latest"])
@in_loop
async def test_state_after_a_repartition_survives_new_source_partitions(kafka, reset):
    await kafka.create(2)
    app = kafka.word_count({"metadata.max.age.ms": 300, "auto.offset.reset": reset})
    async with app.start() as instance:
        await instance.wait_until_running()
        await kafka.write(KEYS, keys=KEYS)
        await grow(kafka, 3)
        await kafka.write(KEYS, keys=KEYS)
        assert await kafka.counts(40) == dict.fromkeys(KEYS, 2)
    await grow(kafka, 5)
    await kafka.write(KEYS, keys=KEYS)
    async with app.start():
        assert await kafka.counts(60) == dict.fromkeys(KEYS, 3)


@in_loop
async def test_state_that_follows_the_source_partitions_stops_the_start_when_they_grow(kafka):
    await kafka.create()
    await count_one_more(kafka, counting(kafka, "totals"))
    await grow(kafka, 2)
    with pytest.raises(PartitionCountChanged, match="odradek streams reset"):
        await count_one_more(kafka, counting(kafka, "totals"))


@pytest.mark.parametrize("guarantee", [{}, EXACTLY_ONCE])
@in_loop
async def test_keys_that_move_to_another_running_task_stop_the_application_before_they_reach_its_state(kafka, guarantee, caplog):
    await kafka.create(2)
    await kafka.write(KEYS, keys=KEYS)
    app = kafka.app({"metadata.max.age.ms": 600_000, "statestore.cache.max.bytes": 0, "commit.interval.ms": 500} | guarantee)
    app.stream(kafka.source, value=str).group_by_key().count("totals").to_stream().map_values(str).to(kafka.sink, value=str)
    moved = [key for key in KEYS if partition_of_key(key.encode(), 3) == 1 - partition_of_key(key.encode(), 2)]

    async def move_keys():
        async with app.start() as instance:
            await kafka.counts(20)
            await grow(kafka, 3)
            await kafka.write(moved, keys=moved)
            await instance.wait()

    with pytest.raises(PartitionCountChanged):
        await move_keys()
    assert len(await kafka.values(20)) == sum(one.offset for one in (await kafka.committed()).values()) == 20
    assert "unexpected partition" not in caplog.text


@pytest.mark.parametrize("guarantee", [{}, EXACTLY_ONCE])
@pytest.mark.parametrize("limit", ["max.request.size", "topic.max.message.bytes"])
@in_loop
async def test_value_that_outgrows_a_record_names_its_key_and_the_remedy(kafka, limit, guarantee):
    await kafka.create()
    await kafka.write(["x" * 1_000] * 31, keys=["small", *["hot"] * 30], timestamps_ms=[1] * 31)
    app = kafka.app({limit: 20_000} | guarantee)
    app.stream(kafka.source, value=str).group_by_key().windowed_by(tumbling(10, grace=0)).reduce(lambda a, b: a + b, "texts")
    with pytest.raises(ValueTooLarge, match=rf"key 'hot' in store texts .* {limit.removeprefix('topic.')} \(20000\).*config alter topic"):
        async with app.start() as instance:
            await until(lambda: instance.state.value == "ERROR")


@in_loop
async def test_restarts_of_a_failing_task_do_not_repeat_the_output_of_healthy_ones(kafka):
    await kafka.create()
    await kafka.write(["x"])
    app = kafka.app({"commit.interval.ms": 600_000})
    app.stream(kafka.source, value=str).group_by(lambda value: "all", key=str).aggregate(int, lambda value, count: 1 / count, "counts")
    for _ in range(2):
        with pytest.raises(ProcessingError):
            async with app.start() as instance:
                await instance.wait()
    assert len(await kafka.read(1, f"{kafka.name}-counts-repartition")) == 1


@in_loop
async def test_crash_with_at_least_once_is_reported_and_a_restart_is_not(kafka):
    await kafka.create()

    async def warnings_of_a_run(count, *, crashes):
        app = counting(kafka, "totals")
        app.settings |= {"statestore.cache.max.bytes": 0, "commit.interval.ms": 600_000}
        async with app.start() as instance:
            await kafka.write(["x"], keys=["berlin"])
            await kafka.read(count)
            (worker,) = await instance.status()
            await instance.close(timeout_s=0 if crashes else 60)
        return ["exactly_once_v2" in warning for warning in worker.warnings]

    assert await warnings_of_a_run(1, crashes=False) == []
    assert await warnings_of_a_run(2, crashes=True) == []
    assert await warnings_of_a_run(4, crashes=False) == [True]
    assert await warnings_of_a_run(5, crashes=False) == []


@in_loop
async def test_global_table_reads_partitions_that_are_added_while_it_runs(kafka, monkeypatch):
    monkeypatch.setattr(global_stores, "_PARTITION_CHECK_S", 0.1)
    await kafka.create()
    await kafka.write(["old"], keys=["first"])
    app = kafka.app()
    app.global_table(kafka.source, "names", value=str)
    async with app.start() as instance:
        await instance.wait_until_running()
        await grow(kafka, 2)
        async with Producer(kafka.bootstrap) as producer:
            await producer.send(kafka.source, "new", key="second", partition=1)
        names = LocalStore(instance, "names")
        assert (await until(lambda: names.get("second")), await names.get("first")) == ("new", "old")


@in_loop
async def test_stateless_application_names_the_key_of_a_value_that_exceeds_the_topic_limit(kafka):
    await kafka.create()
    await kafka.write(["x", "x" * 30_000], keys=["small", "large"])
    app = kafka.app({"topic.max.message.bytes": 20_000})
    app.stream(kafka.source, value=str).repartition().to(kafka.sink)
    with pytest.raises(ValueTooLarge, match=r"key 'large' .* max.message.bytes \(20000\)"):
        async with app.start() as instance:
            await until(lambda: instance.state.value == "ERROR")
