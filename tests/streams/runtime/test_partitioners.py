"""Joins, tables and aggregations equal a plain loop, whichever partitioners the producers use. The applications have no options."""

import random
import uuid
import zlib
from collections import Counter

import confluent_kafka
import pytest

from odradek.cli.streams.rebuild_steps import Rebuild
from odradek.client import partition_of_key
from odradek.streams import minutes, seconds, tumbling
from odradek.streams.assignment.topology_change import IncompatibleTopology
from odradek.streams.query import LocalStore
from odradek.streams.runtime.clients import Clients, Environment
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata
from tests.sampling import random_seed
from tests.streams.runtime.harness import DEFAULTS, counter, in_loop, roles, warnings
from tests.support.polling import until

COUNT = 3
KEYS = [f"k{number}" for number in range(12)]
START_MS = 1_700_000_000_000
PARTITIONERS = {
    "murmur2": lambda key, rng: partition_of_key(key.encode(), COUNT),
    "crc32": lambda key, rng: zlib.crc32(key.encode()) % COUNT,
    "mixed": lambda key, rng: PARTITIONERS[rng.choice(["murmur2", "crc32"])](key, rng),
    "by-length": lambda key, rng: len(key) % COUNT,
}


async def write(kafka, topic, partitioner, rows, rng=None):
    """A row is a key, a value and a timestamp."""
    keys, values, times_ms = zip(*rows, strict=True)
    partitions = [PARTITIONERS[partitioner](key, rng) for key in keys]
    await kafka.write(list(values), topic, keys=list(keys), timestamps_ms=list(times_ms), partitions=partitions)


def once_each(value, time_ms):
    return [(key, value, START_MS + time_ms) for key in KEYS]


async def realigned_topics(kafka):
    async with kafka.admin() as admin:
        topics = (await admin.describe_topics(None)).topics
    return [name for name in topics if name.startswith(f"{kafka.name}-") and name.endswith("-repartition") and "-realigned-" in name]


def pricing(kafka, settings=None, *, is_rekeyed=False, **table_options):
    app = kafka.app(DEFAULTS | (settings or {}))
    prices, orders = app.table(f"prices.{kafka.name}", "prices", value=str, **table_options), app.stream(kafka.source, value=str)
    orders = orders.select_key(lambda key, order: key) if is_rekeyed else orders
    orders.left_join(prices, lambda order, price: f"{order} {price}").to(kafka.sink, value=str)
    return app


def counting(kafka, settings=None, **options):
    app = kafka.app(DEFAULTS | (settings or {}))
    app.stream(kafka.source, **options).group_by_key().count("totals").to_stream().map_values(str).to(kafka.sink, value=str)
    return app


@pytest.mark.parametrize(
    ("of_orders", "of_prices", "realigned_count"),
    [("crc32", "crc32", 0), ("murmur2", "crc32", 2), ("mixed", "mixed", 2), ("by-length", "murmur2", 2)],
)
@in_loop
async def test_each_order_of_a_backlog_gets_the_price_of_its_time(kafka, of_orders, of_prices, realigned_count):
    rng = random.Random(random_seed())
    await kafka.create(COUNT, prices_topic := f"prices.{kafka.name}")
    prices, orders, latest, expected = [], [], {}, []
    for number in range(1_500):
        key = rng.choice(KEYS)
        if rng.random() < 0.3:
            latest[key] = rng.choice([f"p{number}", f"p{number}", None])
            prices.append((key, latest[key], START_MS + number))
        else:
            orders.append((key, f"o{number}", START_MS + number))
            expected.append(f"o{number} {latest.get(key)}")
    await write(kafka, prices_topic, of_prices, prices, rng)
    await write(kafka, kafka.source, of_orders, orders, rng)
    async with pricing(kafka).start() as instance:
        assert Counter(await kafka.values(len(expected))) == Counter(expected)

        async def has_latest_prices():
            return {key: await LocalStore(instance, "prices").get(key) for key in latest} == latest

        await until(has_latest_prices)
    assert len(await realigned_topics(kafka)) == realigned_count


@pytest.mark.parametrize("is_rekeyed", [False, True])
@in_loop
async def test_application_that_starts_on_empty_topics_adopts_the_default_of_confluent_kafka(kafka, is_rekeyed):
    await kafka.create(COUNT, prices_topic := f"prices.{kafka.name}")
    async with pricing(kafka, is_rekeyed=is_rekeyed).start() as instance:
        await instance.wait_until_running()
        producer = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap})
        for topic, value, time_ms in ((prices_topic, "2", START_MS), (kafka.source, "tea", START_MS + 1)):
            for key in KEYS:
                producer.produce(topic, value, key, timestamp=time_ms)
            assert producer.flush(30) == 0
        assert await kafka.values(len(KEYS)) == ["tea 2"] * len(KEYS)


@pytest.mark.parametrize(
    ("first", "later", "options"),
    [
        ("murmur2", "crc32", {}),
        ("crc32", "murmur2", {"is_rekeyed": True}),
        ("crc32", "murmur2", {"preload": True}),
        ("murmur2", "crc32", {"settings": {"processing.guarantee": "at_least_once"}}),
    ],
)
@in_loop
async def test_join_keeps_its_table_when_another_producer_appears_later(kafka, first, later, options):
    await kafka.create(COUNT, prices_topic := f"prices.{kafka.name}")
    await write(kafka, prices_topic, first, once_each("old", 0))
    await write(kafka, kafka.source, first, once_each("a", 1))
    expected = {"a old": len(KEYS)}
    async with pricing(kafka, **options).start():
        assert Counter(await kafka.values(len(KEYS))) == expected
        await write(kafka, prices_topic, later, once_each("new", 2)[:8])
        await write(kafka, kafka.source, later, once_each("b", 3))
        expected |= {"b new": 8, "b old": 4}
        assert Counter(await kafka.values(2 * len(KEYS))) == expected
    await write(kafka, kafka.source, first, once_each("c", 4))
    async with pricing(kafka, **options).start():
        assert Counter(await kafka.values(3 * len(KEYS))) == expected | {"c new": 8, "c old": 4}


@in_loop
async def test_join_that_has_passed_a_misplaced_row_stops_and_a_rebuild_corrects_it(kafka):
    await kafka.create(COUNT, prices_topic := f"prices.{kafka.name}")
    await write(kafka, prices_topic, "murmur2", once_each("old", 0))
    await write(kafka, kafka.source, "murmur2", once_each("tea", 60_000))
    async with pricing(kafka).start():
        await kafka.read(len(KEYS))
    await write(kafka, prices_topic, "crc32", once_each("new", 1))
    with pytest.raises(IncompatibleTopology, match=r"results of later records without it.*streams rebuild"):
        async with pricing(kafka).start() as instance:
            await instance.wait_until_running()

    instance = pricing(kafka).start()
    async with kafka.admin() as admin:
        rebuild = Rebuild(instance.topology, Clients(instance.settings, Environment(), uuid.UUID(int=1), 0), admin)
        await rebuild.delete_state(await rebuild.plan(), lambda: None)
    async with instance:
        assert Counter(await kafka.values(2 * len(KEYS))) == {"tea old": len(KEYS), "tea new": len(KEYS)}


MOVED_KEYS = [key for key in KEYS if PARTITIONERS["crc32"](key, None) != PARTITIONERS["murmur2"](key, None)]


@pytest.mark.parametrize("is_realigned_first", [False, True])
@pytest.mark.parametrize("options", [{}, {"preload": True}], ids=["in-order", "preloaded"])
@in_loop
async def test_late_row_of_another_partition_does_not_replace_a_newer_one(kafka, is_realigned_first, options):
    await kafka.create(COUNT, prices_topic := f"prices.{kafka.name}")
    updated, deleted, older, added = MOVED_KEYS[:4]
    rows = [(updated, "new", START_MS + 20), (deleted, None, START_MS + 20), (older, "old", START_MS + 5)]
    await write(kafka, prices_topic, "murmur2", rows)
    if is_realigned_first:
        await write(kafka, prices_topic, "crc32", [(older, "oldest", START_MS)])
    await write(kafka, kafka.source, "murmur2", [("other", "first", START_MS + 30)])
    async with pricing(kafka, {"watermark.idle.partition.ms": 0}, **options).start():
        await kafka.read(1)
    await write(kafka, prices_topic, "crc32", [(key, "late", START_MS + 10) for key in MOVED_KEYS[:4]])
    await write(kafka, kafka.source, "murmur2", [(key, key, START_MS + 40) for key in MOVED_KEYS[:4]])

    async with pricing(kafka, {"watermark.idle.partition.ms": 0}, **options).start():
        assert set(await kafka.values(5)) == {"first None", f"{updated} new", f"{deleted} None", f"{older} late", f"{added} late"}


@pytest.mark.parametrize("late_side", ["prices", "orders"])
@pytest.mark.parametrize("is_first", [True, False], ids=["first", "after-a-harmless-one"])
@in_loop
async def test_join_stops_if_it_has_passed_any_misplaced_record_of_a_key_by_a_millisecond(kafka, late_side, is_first):
    await kafka.create(COUNT, prices_topic := f"prices.{kafka.name}")
    await write(kafka, prices_topic, "murmur2", once_each("old", 0) + once_each("new", 20))
    await write(kafka, kafka.source, "murmur2", once_each("tea", 10))
    async with pricing(kafka).start():
        await kafka.read(len(KEYS))
    topic, time_ms = (prices_topic, 9) if late_side == "prices" else (kafka.source, 19)
    harmless = [] if is_first else [(MOVED_KEYS[0], "x", START_MS + 60_000)]
    await write(kafka, topic, "crc32", [*harmless, (MOVED_KEYS[0], "x", START_MS + time_ms)])

    with pytest.raises(IncompatibleTopology, match=r"results of later records without it.*streams rebuild"):
        async with pricing(kafka).start() as instance:
            await instance.wait_until_running()


@pytest.mark.parametrize("grace_s", [1, 3])
@in_loop
async def test_join_of_streams_takes_a_misplaced_record_only_within_its_grace_period(kafka, grace_s):
    await kafka.create(COUNT, other := f"other.{kafka.name}")
    for topic in (kafka.source, other):
        await write(kafka, topic, "murmur2", once_each("early", 0) + once_each("late", 2_000))

    def application():
        app = kafka.app(DEFAULTS | {"watermark.idle.partition.ms": 3_000})
        left, right = (app.stream(topic, value=str) for topic in (kafka.source, other))
        left.join(right, lambda first, second: f"{first} {second}", within=10, grace=seconds(grace_s)).to(kafka.sink, value=str)
        return app

    async def run():
        async with application().start() as instance:
            await instance.wait_until_running()
            return await kafka.values(2 * len(KEYS) + 1)

    async with application().start():
        await kafka.read(2 * len(KEYS))
    await write(kafka, other, "crc32", [(MOVED_KEYS[0], "misplaced", START_MS + 1)])

    if grace_s == 3:
        assert (await run())[-1] == "early misplaced"
    else:
        with pytest.raises(IncompatibleTopology, match="streams rebuild"):
            await run()


@in_loop
async def test_windows_of_a_realigned_backlog_are_complete_after_stops_without_a_commit(kafka):
    rng = random.Random(random_seed())
    await kafka.create(COUNT)
    rows = [(rng.choice(KEYS), "x", START_MS + 100 * number) for number in range(3_000)]
    await write(kafka, kafka.source, "mixed", [*rows, ("last", "x", rows[-1][2] + 60_000)], rng)
    expected = Counter((key, time_ms - time_ms % 10_000) for key, _, time_ms in rows)

    def application():
        app = kafka.app(DEFAULTS | {"watermark.idle.partition.ms": 0, "watermark.interval.ms": 100})
        windows = app.stream(kafka.source).group_by_key().windowed_by(tumbling(10_000, grace=0), emit="close")
        windows.count("totals").to_stream().map(lambda window, count: (window.key, f"{window.start} {count}")).to(kafka.sink)
        return app

    for _ in range(2):
        async with application().start() as instance:
            await until(lambda instance=instance: counter(instance, "commits"), accept=lambda count: count >= 2)
            await instance.close(timeout_s=0)
    async with application().start():
        records = await kafka.read(len(expected))
    found = [(record.key.decode(), *map(int, record.value.split())) for record in records]
    assert sorted(found) == sorted((*window, count) for window, count in expected.items())


@in_loop
async def test_stateless_application_can_gain_an_aggregation_of_mixed_input(kafka):
    await kafka.create(COUNT, copies := f"copies.{kafka.name}")
    await write(kafka, kafka.source, "mixed", once_each("x", 0), random.Random(1))
    app = kafka.app(DEFAULTS)
    app.stream(kafka.source).to(copies)
    async with app.start():
        await kafka.read(len(KEYS), copies)
    for partitioner in ("murmur2", "crc32"):
        await write(kafka, kafka.source, partitioner, once_each("x", 1))
    async with counting(kafka).start():
        assert await kafka.counts(2 * len(KEYS)) == dict.fromkeys(KEYS, 2)


@in_loop
async def test_preloaded_table_keeps_the_newer_of_two_partitions(kafka):
    await kafka.create(COUNT, prices_topic := f"prices.{kafka.name}")
    await write(kafka, prices_topic, "murmur2", once_each("old", 10)[:6] + once_each("new", 12)[6:])
    await write(kafka, prices_topic, "crc32", once_each("new", 13)[:6])
    await write(kafka, kafka.source, "crc32", once_each("tea", 0))
    async with pricing(kafka, preload=True).start():
        assert await kafka.values(len(KEYS)) == ["tea new"] * len(KEYS)


@pytest.mark.parametrize("kind", ["streams", "tables", "foreign-key"])
@in_loop
async def test_other_joins_find_the_records_of_different_producers(kafka, kind):
    await kafka.create(COUNT, other := f"other.{kafka.name}")
    await write(kafka, other, "crc32", once_each("right", 0))
    await write(kafka, kafka.source, "mixed", [(key, KEYS[0], START_MS + 1) for key in KEYS], random.Random(1))
    app = kafka.app(DEFAULTS)
    left, right = ((app.stream if kind == "streams" else app.table)(topic, value=str) for topic in (kafka.source, other))
    options = {"streams": {"within": minutes(1), "grace": 0}, "tables": {}, "foreign-key": {"on": lambda value: value}}[kind]
    app.settings["watermark.idle.partition.ms"] = 0
    left.join(right, lambda _, value: value, **options).to(kafka.sink, value=str)
    async with app.start():
        records = await kafka.read(lambda found: len({record.key for record in found}) == len(KEYS))
    assert {record.key.decode(): record.value for record in records} == dict.fromkeys(KEYS, b"right")


@in_loop
async def test_all_instances_of_an_aggregation_follow_one_misplaced_record(kafka):
    await kafka.create(COUNT)
    await write(kafka, kafka.source, "crc32", once_each("x", 0))
    key = next(key for key in KEYS if PARTITIONERS["crc32"](key, None) != PARTITIONERS["murmur2"](key, None))
    async with counting(kafka).start() as first, counting(kafka).start() as second:

        async def share_tasks():
            return all(["running" in (await roles(instance)).values() for instance in (first, second)])

        await until(share_tasks)
        await kafka.counts(len(KEYS))
        await write(kafka, kafka.source, "murmur2", [(key, "x", START_MS + 1)])
        assert await kafka.counts(len(KEYS) + 1) == dict.fromkeys(KEYS, 1) | {key: 2}
        await until(share_tasks)
        await write(kafka, kafka.source, "murmur2", once_each("x", 2))
        assert await kafka.counts(2 * len(KEYS) + 1) == dict.fromkeys(KEYS, 2) | {key: 3}
        assert await warnings(first) + await warnings(second) == ""


@in_loop
async def test_realigned_record_keeps_its_position_timestamp_and_headers(kafka):
    await kafka.create(COUNT)
    await kafka.write(["7", "5"], keys=["", ""], partitions=[1, 2], headers=[[("h", b"1")]] * 2)
    app = kafka.app(DEFAULTS)
    stream = app.stream(kafka.source, value=str, timestamp=lambda value: START_MS + int(value))
    stream.group_by_key().count("totals")
    stream.map_values(lambda key, value, record: repr((key, *record[2:], record.timestamp - START_MS, record.headers[0][1]))).to(kafka.sink)
    async with app.start():
        assert await kafka.values(2) == [repr(("", kafka.source, 2, 0, 5, b"1")), repr(("", kafka.source, 1, 0, 7, b"1"))]


@pytest.mark.parametrize(
    ("setting", "remedy"), [({"stream.time.rule": "java"}, "remove stream.time.rule"), ({"group.protocol": "streams"}, "classic")]
)
@in_loop
async def test_application_that_cannot_repartition_stops_before_the_record_and_its_remedy_works(kafka, setting, remedy):
    await kafka.create(COUNT)
    await write(kafka, kafka.source, "murmur2", once_each("x", 0))

    async def run():
        async with counting(kafka, setting).start() as instance:
            await kafka.counts(len(KEYS))
            await write(kafka, kafka.source, "crc32", once_each("x", 1))
            await instance.wait()

    with pytest.raises(IncompatibleTopology, match=f"not in the partition of its key.*{remedy}"):
        await run()
    async with counting(kafka).start():
        assert await kafka.counts(2 * len(KEYS)) == dict.fromkeys(KEYS, 2)


async def count_as_an_earlier_release(kafka, partitioner):
    await kafka.create(COUNT)
    await write(kafka, kafka.source, partitioner, once_each("x", 0))
    async with counting(kafka, partitioner="unchecked").start():
        await kafka.counts(len(KEYS))
    assert not any(
        name.startswith("placed") for one in (await kafka.committed()).values() for name in decode_offset_metadata(one.metadata)[1]
    )


@in_loop
async def test_state_of_an_earlier_release_keeps_the_partitioner_of_its_input(kafka):
    await count_as_an_earlier_release(kafka, "crc32")
    await write(kafka, kafka.source, "murmur2", once_each("x", 1))
    async with counting(kafka).start():
        assert await kafka.counts(2 * len(KEYS)) == dict.fromkeys(KEYS, 2)


@pytest.mark.parametrize("remedy", ["unchecked", lambda key, count: len(key) % count], ids=["unchecked", "function"])
@in_loop
async def test_state_of_an_earlier_release_with_an_unknown_partitioner_needs_a_declaration(kafka, remedy):
    await count_as_an_earlier_release(kafka, "by-length")
    await write(kafka, kafka.source, "by-length", once_each("x", 1))
    with pytest.raises(IncompatibleTopology, match=r'streams rebuild.*partitioner="unchecked"'):
        async with counting(kafka).start() as instance:
            await instance.wait_until_running()
    async with counting(kafka, partitioner=remedy).start():
        assert await kafka.counts(2 * len(KEYS)) == dict.fromkeys(KEYS, 2)
    assert await realigned_topics(kafka) == []
