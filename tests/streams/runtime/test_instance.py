"""Instances in this process against a node: state, restoration, rebalances and internal topics."""

import asyncio
import re
import shutil

import pytest

from odradek.base.identifiers import EARLIEST_TIMESTAMP
from odradek.client import NewTopic, Producer, TopicPartition
from odradek.streams import Materialized, ProcessingError
from odradek.streams.assignment.partitions import AssignmentError, MissingSourceTopics
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.assignment.topology_change import IncompatibleTopology
from odradek.streams.runtime.group.membership import ShutdownRequested
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata
from odradek.streams.runtime.status import State
from tests.streams.runtime.harness import EXACTLY_ONCE, counter, in_loop, roles
from tests.support.polling import TIMEOUT_S, until


async def count_words(kafka, lines, total, settings=None, store="counts"):
    """Run the word count until it has this total. Return the counts and the number of restored records."""
    await kafka.write(lines)
    async with kafka.word_count(settings, store).start() as instance:
        counts = await kafka.counts(total)
        await instance.wait_until_running()
        return counts, await counter(instance, "records_restored")


@pytest.mark.parametrize(
    "settings", [{}, EXACTLY_ONCE, EXACTLY_ONCE | {"state.backend": "rocksdb"}], ids=["at-least-once", "sqlite", "rocksdb"]
)
@in_loop
async def test_a_restart_reuses_local_state_and_restores_lost_state(kafka, settings):
    await kafka.create(2)
    assert await count_words(kafka, ["a b a"], 3, settings) == ({"a": 2, "b": 1}, 0)
    assert await count_words(kafka, ["a c"], 5, settings) == ({"a": 3, "b": 1, "c": 1}, 0)
    shutil.rmtree(kafka.directory / kafka.name)
    counts, restored = await count_words(kafka, ["b"], 6, settings)
    assert (counts, restored >= 3) == ({"a": 3, "b": 2, "c": 1}, True)


@in_loop
async def test_an_in_memory_store_is_restored_and_leaves_no_files(kafka):
    await kafka.create()
    store = Materialized("counts", in_memory=True)
    await count_words(kafka, ["a"], 1, store=store)
    assert await count_words(kafka, ["a"], 2, store=store) == ({"a": 2}, 1)
    assert not list(kafka.directory.rglob("*.sqlite"))


@in_loop
async def test_damaged_state_is_restored(kafka):
    await kafka.create()
    await count_words(kafka, ["a"], 1)
    (path,) = kafka.directory.rglob("state.sqlite")
    path.write_bytes(b"damaged" * 1_000)
    assert await count_words(kafka, ["a"], 2) == ({"a": 2}, 1)


@in_loop
async def test_state_of_a_recreated_changelog_is_discarded(kafka):
    await kafka.create()
    await count_words(kafka, ["a"], 1)
    changelog = f"{kafka.name}-counts-changelog"
    async with kafka.admin() as admin:
        (await admin.delete_topics([changelog])).all()
        (await admin.create_topics({changelog: NewTopic(1, settings={"cleanup.policy": "compact"})})).all()
    await kafka.write([(7).to_bytes(8, "big")] * 2, changelog, keys=["b", "c"])
    assert (await count_words(kafka, ["a b"], 9))[0] == {"a": 1, "b": 8}


@in_loop
async def test_internal_topics_are_created_and_purged(kafka):
    await kafka.create(2)
    repartition, changelog = f"{kafka.name}-counts-repartition", f"{kafka.name}-counts-changelog"
    await kafka.write(["a b c d"], timestamps_ms=[1_234], partitions=[0])
    async with kafka.word_count({"repartition.purge.interval.ms": 0, "topic.segment.ms": 777_000}).start(), kafka.admin() as admin:
        await kafka.counts(4)

        async def is_purged():
            starts = await admin.offsets_at(
                [TopicPartition(repartition, index) for index in (0, 1)], EARLIEST_TIMESTAMP, timeout_s=TIMEOUT_S
            )
            return sum(starts.all().values()) == 4

        await until(is_purged)
        found = (await admin.topic_settings([repartition, changelog], ["cleanup.policy", "segment.ms"])).all()
    assert {topic: [one[name].value for name in sorted(one)] for topic, one in found.items()} == {
        repartition: ["delete", "777000"],
        changelog: ["compact", "777000"],
    }
    assert decode_offset_metadata((await kafka.committed())[TopicPartition(kafka.source, 0)].metadata) == (1_234, {})


@in_loop
async def test_a_new_instance_warms_up_and_a_standby_takes_over(kafka):
    await kafka.create(2)
    settings = EXACTLY_ONCE | {"acceptable.recovery.lag": 5, "probing.rebalance.interval.ms": 1_000, "statestore.cache.max.bytes": 0}
    words = [f"w{number}" for number in range(40)]
    await kafka.write(words)
    async with kafka.word_count(settings | {"application.server": "one:1"}).start() as first:
        await kafka.counts(40)
        async with kafka.word_count(settings | {"application.server": "two:2"}).start() as second:
            seen = []

            async def runs_a_stateful_task():
                seen.extend(role for task, role in (await roles(second)).items() if task.startswith("1_"))
                return "running" in seen

            await until(runs_a_stateful_task)
            assert (seen[0], await second.partition_count("counts")) == ("standby", 2)
            assert {one.active for one in (await second.hosts("counts")).values()} == {HostInfo("one", 1), HostInfo("two", 2)}
            await kafka.write(words)
            assert await kafka.counts(80) == dict.fromkeys(words, 2)
            stored = [
                await one.call(lambda worker: [dict(store.items()) for store in worker.stores.local("counts").values()])
                for one in (first, second)
            ]
            assert stored[0][0][0] | stored[1][0][0] == dict.fromkeys(words, 2)
        await kafka.write(words)
        assert await kafka.counts(120) == dict.fromkeys(words, 3)
    assert len(await kafka.read(120)) == 120


@in_loop
async def test_a_standby_follows_a_source_topic_only_to_the_committed_offset(kafka):
    await kafka.create()

    def table(settings):
        app = kafka.app({"topology.optimization": "all", "num.standby.replicas": 1, "commit.interval.ms": 600_000} | settings)
        app.table(kafka.source, Materialized("rows", caching=False), value=str).to_stream().to(kafka.sink)
        return app

    def rows(worker):
        return [dict(store.items()) for store in worker.stores.local("rows", include_stale=True).values()]

    await kafka.write(["1"], keys=["committed"])
    async with table({}).start():
        await kafka.read(1)
    async with table({}).start() as one, table({}).start() as two:

        async def have_roles():
            return sorted([*(await roles(one)).values(), *(await roles(two)).values()]) == ["running", "standby"]

        await until(have_roles)
        active, standby = (one, two) if (await roles(one))["0_0"] == "running" else (two, one)
        await until(lambda: _equals(standby.call(rows), [[{"committed": "1"}]]))
        await kafka.write(["2"], keys=["open"])
        await kafka.read(2)
        await asyncio.sleep(1.2)
        assert (await active.call(rows), await standby.call(rows)) == ([[{"committed": "1", "open": "2"}]], [[{"committed": "1"}]])
        await active.close()
        await until(lambda: _equals(standby.call(rows), [[{"committed": "1", "open": "2"}]]))
    assert await kafka.values(2) == ["1", "2"]


async def _equals(awaitable, expected):
    return await awaitable == expected


@in_loop
async def test_a_static_member_restarts_without_a_rebalance(kafka):
    await kafka.create(2)
    async with kafka.word_count({"group.instance.id": "stays"}).start() as other:
        await other.wait_until_running()
        async with kafka.word_count({"group.instance.id": "restarts"}).start() as restarting:
            await until(lambda: _equals(_sizes(other, restarting), [2, 2]))
            # The first instance gave up its tasks one rebalance earlier, and may not have received its last assignment yet.
            await other.wait_until_running()
            before = await roles(restarting), await counter(other, "rebalances")
        async with kafka.word_count({"group.instance.id": "restarts"}).start() as restarted:
            await restarted.wait_until_running()
            assert (await roles(restarted), await counter(other, "rebalances")) == before


async def _sizes(*instances):
    return [list((await roles(one)).values()).count("running") for one in instances]


@in_loop
async def test_inputs_are_merged_by_timestamp(kafka):
    other = f"other.{kafka.name}"
    await kafka.create(1, other)
    await kafka.write(map(str, range(0, 600, 2)), timestamps_ms=range(0, 600, 2))
    await kafka.write(map(str, range(1, 600, 2)), other, timestamps_ms=[0] * 300)
    app = kafka.app({"max.poll.records": 70, "buffered.records.per.partition": 20})
    app.stream(kafka.source, value=str).merge(app.stream(other, value=str, timestamp=lambda value: int(value))).to(kafka.sink, value=str)
    async with app.start():
        assert await kafka.values(600) == list(map(str, range(600)))


@in_loop
async def test_a_pattern_picks_up_a_new_topic(kafka):
    await kafka.create()
    app = kafka.app({"metadata.max.age.ms": 200})
    app.stream(re.compile(re.escape(kafka.source.upper()) + ".*", re.IGNORECASE), value=str).to(kafka.sink)
    await kafka.write(["old"])
    async with app.start(), kafka.admin() as admin:
        await kafka.read(1)
        (await admin.create_topics({f"{kafka.source}.new": NewTopic(2)})).all()
        await kafka.write(["new", "new"], f"{kafka.source}.new", partitions=[0, 1])
        assert await kafka.values(3) == ["old", "new", "new"]


@in_loop
async def test_a_source_can_start_at_the_end(kafka):
    await kafka.create()
    app = kafka.app()
    app.stream(kafka.source, value=str, offset_reset="latest").to(kafka.sink)
    await kafka.write(["before"])
    async with app.start() as instance:
        await instance.wait_until_running()
    await kafka.write(["while stopped"])
    async with app.start():
        assert await kafka.values(1) == ["while stopped"]


@in_loop
async def test_a_partitioner_gets_the_count_of_a_topic_that_a_function_chose(kafka):
    await kafka.create(3)
    app = kafka.app(EXACTLY_ONCE)
    app.stream(kafka.source, value=str).to(lambda key, value, record: kafka.sink, partitioner=lambda topic, key, value, count: count - 1)
    await kafka.write(["x"])
    async with app.start():
        assert [record.partition for record in await kafka.read(1)] == [2]


@in_loop
async def test_a_global_table_is_loaded_first_and_kept_up_to_date(kafka):
    names = f"names.{kafka.name}"
    await kafka.create(2, names)
    await kafka.write(map(str, range(500)), names, keys=map(str, range(500)))
    app = kafka.app()
    app.global_table(names, "names", value=str)

    def size(worker):
        return [len(list(store.items())) for store in worker.stores.local("names").values()]

    for restored in (500, 0):
        async with app.start() as instance:
            await instance.wait_until_running()
            assert (await counter(instance, "records_restored"), await instance.call(size)) == (restored, [[501 - restored // 500]])
            await kafka.write(["new"], names, keys=["new"])
            await until(lambda: _equals(instance.call(size), [[501]]))
            await asyncio.sleep(0.2)


@pytest.mark.parametrize(
    ("settings", "in_memory"), [({}, False), ({}, True), ({"state.backend": "rocksdb"}, False)], ids=["sqlite", "memory", "rocksdb"]
)
@in_loop
async def test_a_global_table_keeps_the_newest_row_of_a_key_that_is_in_two_partitions(kafka, settings, in_memory):
    names = f"names.{kafka.name}"
    await kafka.create(2, names)
    app = kafka.app(settings)
    app.global_table(names, Materialized("names", in_memory=in_memory), value=str)

    async def write(*rows):
        async with Producer(kafka.bootstrap) as producer:
            for key, value, partition, timestamp_ms in rows:
                await producer.send(names, value, key=key, partition=partition, timestamp_ms=timestamp_ms)

    async def rows_on_start():
        async with app.start() as instance:
            await instance.wait_until_running()
            (rows,) = await instance.call(lambda worker: dict(worker.stores.local("names")[0].items()))
            return rows

    for old, new in ((0, 1), (1, 0)):
        await write((f"updated in {new}", "old", old, 10), (f"updated in {new}", "new", new, 20))
        await write((f"deleted in {new}", "old", old, 10), (f"deleted in {new}", None, new, 20))
    expected = {"updated in 0": "new", "updated in 1": "new"}
    assert await rows_on_start() == expected
    await write(("updated in 0", "late", 1, 15), ("deleted in 0", "late", 1, 15), ("updated in 1", "newest", 0, 30))
    assert await rows_on_start() == expected | {"updated in 1": "newest"}


@in_loop
async def test_an_inserted_operator_is_detected_before_state_is_lost(kafka):
    await kafka.create()
    await count_words(kafka, ["a"], 1, store=None)

    def changed(settings):
        app = kafka.app(settings)
        words = app.stream(kafka.source, value=str).filter(bool).flat_map_values(str.split)
        words.group_by(lambda word: word, key=str, value=str).aggregate(int, lambda word, letters: letters + len(word))
        return app

    with pytest.raises(IncompatibleTopology, match=r"may continue .*0000000003, but more than its position has changed"):
        async with changed({}).start() as instance:
            await instance.wait_until_running()
    async with changed({"topology.change.check": "warn"}).start() as instance:
        await instance.wait_until_running()


@in_loop
async def test_topics_that_do_not_fit_stop_the_application(kafka):
    with pytest.raises(MissingSourceTopics, match=kafka.source):
        await (await kafka.word_count().start().start()).wait()
    await kafka.create()
    await count_words(kafka, ["a"], 1)
    async with kafka.admin() as admin:
        (await admin.add_partitions({f"{kafka.name}-counts-repartition": 2})).all()
    with pytest.raises(AssignmentError, match="has 1 partitions, but the topology needs 2"):
        async with kafka.word_count().start() as instance:
            await instance.wait()
    assert instance.state is State.ERROR


@in_loop
async def test_one_instance_can_shut_down_all(kafka):
    await kafka.create()
    app = kafka.app({"uncaught.exception.response": "shutdown_application"})
    app.stream(kafka.source, value=str).map_values(int).foreach(bool)
    instances = [await app.start().start() for _ in range(2)]
    await until(lambda: all(one.state is State.RUNNING for one in instances))
    await kafka.write(["not a number"])
    errors = await asyncio.gather(*(one.wait() for one in instances), return_exceptions=True)
    assert set(map(type, errors)) == {ProcessingError, ShutdownRequested}


@in_loop
async def test_an_instance_that_waits_for_the_cluster_can_be_closed(kafka):
    async def refuse(address):
        raise ConnectionRefusedError

    states = []
    instance = kafka.word_count().start(connector=refuse)
    instance.state_listeners.append(states.append)
    async with instance:
        await asyncio.sleep(0.3)
    assert states == [State.REBALANCING, State.PENDING_SHUTDOWN, State.NOT_RUNNING]
