"""Input and code as users bring them: other partitioners, slow functions, wrong clocks, expired records and changed stores."""

import time

import confluent_kafka
import pytest

from odradek.client import TopicPartition
from odradek.streams import session, tumbling, until_time_limit
from odradek.streams.assignment.topology_change import IncompatibleTopology
from odradek.streams.errors import ValueTooLarge
from odradek.streams.query import LocalStore
from odradek.streams.runtime.positions.offset_metadata import SKIPPED, decode_offset_metadata
from odradek.streams.runtime.status import distinct_warnings
from tests.streams.runtime.harness import EXACTLY_ONCE, counter, in_loop
from tests.support.polling import until


def windowed(kafka, settings=None, size=1_000, **source):
    app = kafka.app(settings)
    pages = app.stream(kafka.source, value=str, **source).group_by(lambda _: "all")
    pages.windowed_by(tumbling(size, grace=0), emit="close").count("counts").to_stream().map_values(str).to(kafka.sink)
    return app


@pytest.mark.parametrize(("setting", "name"), [("consistent_random", "crc32"), ("fnv1a", "fnv1a")])
@in_loop
async def test_librdkafkas_partitioner_is_detected_and_then_used_for_queries(kafka, caplog, setting, name):
    await kafka.create(3)
    producer, keys = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap, "partitioner": setting}), list(map(str, range(60)))
    for key in keys:
        producer.produce(kafka.source, key, key)
    assert producer.flush(30) == 0
    for partitioner in ("murmur2", name):
        app = kafka.app()
        app.table(kafka.source, "rows", value=str, partitioner=partitioner).to(kafka.sink)
        async with app.start() as instance:
            await kafka.read(len(keys))
            await instance.wait_until_running()
            store = LocalStore(instance, "rows")
            assert [await store.get(key) for key in keys] == keys
    assert "unexpected partition" not in caplog.text


@pytest.mark.parametrize("is_fixed", [False, True])
@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"partitions": 1}, "partition counts differ"),
        ({"partitions": 3}, None),
        ({"partitioner": lambda *_: 0}, "only some of them use the partitioner"),
        ({}, None),
    ],
)
@in_loop
async def test_a_merge_that_splits_the_state_of_a_key_is_reported(kafka, caplog, options, problem, is_fixed):
    await kafka.create(2, other := f"other.{kafka.name}")
    app, keys = kafka.app({"statestore.cache.max.bytes": 0}), list("abcdefgh")
    merged = app.stream(kafka.source, value=str).merge(app.stream(other, value=str).repartition(**options))
    (merged.repartition() if is_fixed else merged).group_by_key().count().to_stream().map_values(str).to(kafka.sink)
    for topic in (kafka.source, other):
        await kafka.write(keys, topic, keys=keys)
    async with app.start():
        is_split = (await kafka.values(2 * len(keys))).count("2") < len(keys)
    assert is_split == (problem is not None and not is_fixed)
    assert [problem in line for line in caplog.messages if line.startswith("merged topics")] == [True] * is_split


@pytest.mark.parametrize("protocol", ["classic", "streams"])
@in_loop
async def test_a_call_that_outlasts_the_session_and_transaction_timeouts_runs_once(kafka, protocol):
    values, calls = [*map(str, range(300)), "slow", "a", "b"], []
    await kafka.create()
    await kafka.write(values)
    app = kafka.app(EXACTLY_ONCE | {"group.protocol": protocol, "session.timeout.ms": 3_000, "transaction.timeout.ms": 3_000})
    app.stream(kafka.source, value=str).peek(lambda value: calls.append(value) or (value == "slow" and time.sleep(4))).to(kafka.sink)
    async with app.start() as instance:
        assert await kafka.values(len(values)) == calls == values
        assert (await counter(instance, "evictions"), await counter(instance, "recoveries")) == (0, 0)


@in_loop
async def test_a_timestamp_that_the_broker_rejects_can_be_skipped(kafka, caplog):
    await kafka.create()
    await kafka.write(["1", str(int(time.time() + 86_400) * 1_000), "2", "1000"])
    async with windowed(kafka, EXACTLY_ONCE | {"processing.exception.handler": "continue"}, timestamp=int).start():
        assert await kafka.values(1) == ["2"]
    assert f"offset 1 of {kafka.source}-0: a timestamp is far ahead" in caplog.text


@pytest.mark.parametrize("protocol", ["classic", "streams"])
@in_loop
async def test_a_member_without_watermarks_does_not_keep_windows_open(kafka, caplog, protocol):
    await kafka.create(2)
    other = windowed(kafka, {"group.protocol": protocol, "stream.time.rule": "java"})
    async with other.start(), windowed(kafka, {"group.protocol": protocol, "watermark.idle.partition.ms": 10**9}).start():
        await until(lambda: "publishes no watermarks" in caplog.text)
        await kafka.write(["a", "b"], keys=["k", "k"], timestamps_ms=[1, 1_000])
        assert await kafka.values(1) == ["1"]


@in_loop
async def test_the_idle_timeout_closes_the_last_window_and_a_new_window_size_is_rejected(kafka):
    await kafka.create(2)
    await kafka.write(["a"], timestamps_ms=[1])
    async with windowed(kafka, {"window.idle.timeout.ms": 100, "watermark.interval.ms": 50}).start():
        assert await kafka.values(1) == ["1"]
    with pytest.raises(IncompatibleTopology, match="store counts has changed from 1000 ms to 2000 ms"):
        async with windowed(kafka, size=2_000).start() as instance:
            await instance.wait_until_running()


@in_loop
async def test_a_new_session_gap_is_reported(kafka):
    await kafka.create()
    for count, (gap_ms, warns) in enumerate([(1_000, False), (2_000, True)], 1):
        app = kafka.app({"topology.change.check": "warn"})
        visits = app.stream(kafka.source, value=str).group_by_key().windowed_by(session(gap_ms, grace=0))
        visits.count("visits").to_stream().map_values(str).to(kafka.sink)
        await kafka.write(["a"], keys=[f"k{count}"])
        async with app.start() as instance:
            await kafka.read(count)
            warnings = distinct_warnings(await instance.status())
        assert any("gap of the store visits has changed from 1000 ms to 2000 ms" in warning for warning in warnings) == warns


@in_loop
async def test_a_new_value_type_is_rejected(kafka):
    def start(kind):
        app = kafka.app()
        app.table(kafka.source, "rows", value=kind).to(kafka.sink)
        return app.start()

    await kafka.create()
    await kafka.write([bytes(8)], keys=["k"])
    async with start(int):
        await kafka.read(1)
    with pytest.raises(IncompatibleTopology, match="value type of the store rows has changed from int to float"):
        async with start(float) as instance:
            await instance.wait_until_running()


@in_loop
async def test_a_suppression_buffer_survives_when_its_task_restarts_in_the_same_worker(kafka):
    await kafka.create()
    await kafka.write(["held"], keys=["a"], timestamps_ms=[1])
    app = kafka.app()
    app.table(kafka.source, value=str).suppress(until_time_limit(10)).to(kafka.sink)

    def restart_if_committed(worker):
        running = worker._tasks.running.items() if worker.has_started else ()
        if clean := [task_id for task_id, task in running if task.records_processed and not task.state.is_dirty]:
            worker._tasks.stop(clean)
        return clean

    async with app.start() as instance:

        async def has_restarted():
            return any(await instance.call(restart_if_committed))

        await until(has_restarted)
        await kafka.write(["later"], keys=["b"], timestamps_ms=[100])
        assert await kafka.values(1) == ["held"]


@in_loop
async def test_deleted_input_is_reported_with_its_range(kafka, caplog):
    await kafka.create()
    await kafka.write(list("abcdef"))
    async with kafka.admin() as admin:
        await admin.commit_offsets(kafka.name, {TopicPartition(kafka.source, 0): 1})
        (await admin.delete_records({TopicPartition(kafka.source, 0): 4})).all()
    async with kafka.word_count().start():
        assert await kafka.counts(2) == {"e": 1, "f": 1}
    assert f"records were deleted before they were read; skipping offsets 1 to 3 of {kafka.source}-0" in caplog.messages
    async with kafka.admin() as admin:
        committed = (await admin.committed_offsets([kafka.name])).done[kafka.name]
    assert decode_offset_metadata(committed[TopicPartition(kafka.source, 0)].metadata)[1][SKIPPED] == 3


@in_loop
async def test_a_suppressed_result_that_cannot_be_written_stays_in_its_buffer(kafka):
    def start(padding):
        app = kafka.app()
        app.table(kafka.source, value=str).suppress(until_time_limit(10)).map_values(lambda value: value + padding).to(kafka.sink)
        return app.start()

    async def is_committed():
        return any(one.offset for one in (await kafka.committed()).values())

    await kafka.create(**{"max.message.bytes": "1000"})
    await kafka.write(["held"], keys=["a"], timestamps_ms=[1])
    async with start(""):
        await until(is_committed)
    await kafka.write(["later"], keys=["b"], timestamps_ms=[100])
    with pytest.raises(ValueTooLarge):
        async with start("x" * 2_000) as instance:
            await instance.wait()
    async with start(""):
        assert await kafka.values(1) == ["held"]
