"""Situations in which the runtime must not skip input, drop a result or forget state."""

import asyncio
import shutil

import pytest

from odradek.client import NewTopic, NoOffset, TopicPartition
from odradek.client.admin.core.offset_calls import ListOffsets
from odradek.streams import ProcessingError, Processor, key_value_store
from odradek.streams.backends.sqlite import SqliteDatabase
from odradek.streams.errors import StoreError
from odradek.streams.runtime.state import changelog_reader
from tests.streams.runtime.harness import EXACTLY_ONCE, counter, in_loop
from tests.support.polling import until


async def copy_until(kafka, count, settings=None, **source):
    app = kafka.app(settings)
    app.stream(kafka.source, value=str, **source).to(kafka.sink)
    async with app.start() as instance:
        reading = asyncio.ensure_future(kafka.values(count))
        await asyncio.wait([reading, asyncio.ensure_future(instance.wait())], return_when=asyncio.FIRST_COMPLETED)
        reading.cancel()
    return reading.result()


@pytest.mark.parametrize("policy", ["earliest", "none"])
@in_loop
async def test_a_source_resets_a_deleted_position_by_its_own_policy(kafka, policy):
    await kafka.create()
    await kafka.write(["read"])
    await copy_until(kafka, 1)
    await kafka.write(["deleted", "kept"])
    async with kafka.admin() as admin:
        (await admin.delete_records({TopicPartition(kafka.source, 0): 2})).all()
    if policy == "earliest":
        assert await copy_until(kafka, 2, {"auto.offset.reset": "latest"}, offset_reset=policy) == ["read", "kept"]
    else:
        with pytest.raises(NoOffset):
            await copy_until(kafka, 2, offset_reset=policy)


@in_loop
async def test_closing_during_a_revocation_commits_no_unfinished_record(kafka):
    await kafka.create(2)
    started = []

    async def hang(value):
        started.append(value)
        await asyncio.sleep(600)

    app = kafka.app({"commit.interval.ms": 600_000})
    app.stream(kafka.source, value=str).foreach_async(hang)
    first = await app.start().start()
    await first.wait_until_running()
    await kafka.write(["a", "b"], partitions=[0, 1])
    await until(lambda: len(started) == 2)
    (worker,) = await first.call(lambda worker: worker)
    is_committing, commit = asyncio.Event(), worker._committer.commit
    worker._committer.commit = lambda **options: is_committing.set() or commit(**options)
    second = await app.start().start()
    await is_committing.wait()
    await first.close(timeout_s=0)
    await second.close(timeout_s=0)
    assert not any(one.offset for one in (await kafka.committed()).values())


@in_loop
async def test_a_rejected_record_does_not_take_its_batch_with_it(kafka):
    await kafka.create()
    compacted, dead = f"compacted.{kafka.name}", f"dead.{kafka.name}"
    async with kafka.admin() as admin:
        (await admin.create_topics({compacted: NewTopic(1, settings={"cleanup.policy": "compact"}), dead: NewTopic(1)})).all()
    app = kafka.app({"production.exception.handler": "continue", "errors.dead.letter.queue.topic.name": dead, "batch.size": 150})
    app.stream(kafka.source, value=str).to(compacted)
    keys = [None if index in (3, 20) else f"k{index % 5}" for index in range(40)]
    await kafka.write(map(str, range(40)), keys=keys)
    async with app.start():
        await until(lambda: committed_sum(kafka, 40))
    records = await kafka.read(1, compacted)
    assert {int(record.value) for record in records} == set(range(40)) - {3, 20}
    assert {record.key: int(record.value) for record in records} == {b"k%d" % (index % 5): index for index in range(35, 40)}
    assert await kafka.values(2, dead) == ["3", "20"]


async def committed_sum(kafka, total):
    return sum(one.offset for one in (await kafka.committed()).values()) == total


async def count_until(kafka, total):
    await kafka.write(["a"])
    async with kafka.word_count(EXACTLY_ONCE | {"max.poll.records": 1}).start() as instance:
        return (await kafka.values(total))[-1], await counter(instance, "state_wipes")


def report_low_changelog_ends(monkeypatch, times):
    """Make lookups respond like a former leader that has only the first record. The assignor's lookup comes first."""
    read, left = ListOffsets.read, [times]

    def outdated(call, node_id, ask, response):
        result = read(call, node_id, ask, response)
        for partition, offset in result.done.items():
            if partition.topic.endswith("-changelog") and offset > 1 and left[0] > 0:
                left[0] -= 1
                result.done[partition] = 1
        return result

    monkeypatch.setattr(ListOffsets, "read", outdated)


@pytest.mark.parametrize("has_local_state", [True, False])
@in_loop
async def test_restoration_does_not_stop_at_the_end_offset_of_a_former_leader(kafka, monkeypatch, has_local_state):
    await kafka.create()
    await count_until(kafka, 1)
    await count_until(kafka, 2)
    if not has_local_state:
        shutil.rmtree(kafka.directory / kafka.name)
    report_low_changelog_ends(monkeypatch, 3)
    assert await count_until(kafka, 3) == ("3", 0)


@in_loop
async def test_a_changelog_that_stays_too_short_is_reported_and_used(kafka, monkeypatch, caplog):
    await kafka.create()
    await count_until(kafka, 1)
    await count_until(kafka, 2)
    report_low_changelog_ends(monkeypatch, 1_000)
    monkeypatch.setattr(changelog_reader, "_LOOKUP_S", 1.0)
    assert await count_until(kafka, 3) == ("2", 1)
    assert "a changelog has lost records" in caplog.text


@in_loop
async def test_a_failed_call_does_not_lose_an_unmatched_record(kafka):
    other = f"other.{kafka.name}"
    await kafka.create(1, other)
    failures = [OSError("only once")]

    async def deliver(value: str) -> str:
        if failures:
            await asyncio.sleep(0.3)
            raise failures.pop()
        return value

    def app(commit_interval_ms):
        app = kafka.app({"commit.interval.ms": commit_interval_ms, "linger.ms": 0, "watermark.idle.partition.ms": 0})
        joined = app.stream(kafka.source, value=str).left_join(app.stream(other, value=str), lambda left, right: left, within=10, grace=0)
        joined.map_values_async(deliver).to(kafka.sink)
        return app

    await kafka.write(["unmatched"], keys=["1"], timestamps_ms=[1_000])
    async with app(50).start():
        await until(lambda: committed_sum(kafka, 1))
    await kafka.write(["later"], keys=["2"], timestamps_ms=[2_000])
    with pytest.raises(ProcessingError, match="only once"):
        async with app(600_000).start() as instance:
            await instance.wait()
    async with app(50).start():
        await kafka.read(1)
    assert await kafka.values(0) == ["unmatched"]


@in_loop
async def test_the_other_side_of_a_join_waits_for_async_calls(kafka):
    other = f"other.{kafka.name}"
    await kafka.create(1, other)

    async def slow(value: str) -> str:
        await asyncio.sleep(0.1)
        return value

    app = kafka.app()
    orders = app.stream(kafka.source, value=str).map_values_async(slow)
    orders.join(app.stream(other, value=str), lambda order, payment: order + payment, within=10, grace=0).to(kafka.sink, value=str)
    await kafka.write(["a", "b", "c"], keys=["a", "b", "c"], timestamps_ms=[1_000, 2_000, 3_000])
    await kafka.write(["1", "2", "3"], other, keys=["a", "b", "c"], timestamps_ms=[1_001, 2_001, 3_001])
    async with app.start():
        await until(lambda: committed_sum(kafka, 6))
    assert await kafka.values(0) == ["a1", "b2", "c3"]


@in_loop
async def test_a_write_during_close_does_not_stay_in_a_memory_store(kafka):
    await kafka.create()
    store, found = key_value_store("marks", key=str, value=str, in_memory=True), []

    class Marker(Processor):
        def init(self, context):
            self.marks = context.store(store)
            found.append(self.marks.get("closed"))

        def process(self, record):
            pass

        def close(self):
            self.marks.put("closed", "yes")

    app = kafka.app()
    app.stream(kafka.source).process(Marker, stores=[store])
    async with app.start() as instance:
        await until(lambda: counter(instance, "commits"))
        await instance.call(lambda worker: worker._tasks.stop(list(worker._tasks.running)))
        await until(lambda: len(found) == 2)
    assert found == [None, None]


def test_a_failed_database_keeps_reporting_the_first_cause(tmp_path):
    database = SqliteDatabase(tmp_path, ["store"])
    database.query("PRAGMA max_page_count=4")
    with pytest.raises(StoreError, match="is full"):
        database.backend("store").put(b"key", b"x" * 100_000)
    with pytest.raises(StoreError, match="is full"):
        database.rollback()
