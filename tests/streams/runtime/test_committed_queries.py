"""With exactly-once, a query of a store shows only what Kafka has committed."""

import asyncio

import pytest

from odradek.streams import Materialized, hours, session, tumbling
from odradek.streams.query import LocalStore
from odradek.streams.runtime.record_writer import RecordWriter
from odradek.streams.runtime.worker import Worker
from tests.streams.runtime.harness import EXACTLY_ONCE, in_loop
from tests.support.polling import until

DAY_MS = 86_400_000
NO_COMMITS = EXACTLY_ONCE | {"commit.interval.ms": 300_000}


def application(kafka, settings):
    app = kafka.app(settings)
    events = app.stream(kafka.source, value=str)
    events.group_by_key().count("counts")
    events.group_by_key().count(Materialized("expiring", ttl=hours(1)))
    events.group_by_key().windowed_by(tumbling(1_000, grace=1_000)).count("windows")
    events.group_by_key().windowed_by(session(1_000, grace=1_000)).count("sessions")
    events.to_table(Materialized("versions", history=hours(1)))
    return app


async def contents(instance):
    """What scans and lookups find in each store."""
    found = {}
    for name in ("counts", "expiring", "windows", "sessions", "versions"):
        store = LocalStore(instance, name)
        found[name] = [value async for _, value in store.range()], [value for _, value in await store.fetch("a")]
    found["history"] = await LocalStore(instance, "versions").get("a", as_of=150)
    return found


async def process(kafka, instance, total, values, **columns):
    async def processed_count():
        return sum(task.records_processed for worker in await instance.status() for task in worker.tasks)

    await kafka.write(values, **columns)
    await until(processed_count, accept=lambda count: count == total)


async def commit(instance):
    await instance.call(Worker.request_commit)
    await until(lambda: instance.call(lambda worker: worker._schedule.has_work()), accept=lambda found: found == [False])


@pytest.mark.parametrize(
    "settings",
    [{}, {"state.backend": "rocksdb"}, {"default.dsl.store": "in_memory"}, {"statestore.cache.max.bytes": 0}],
    ids=["sqlite", "rocksdb", "memory", "uncached"],
)
@in_loop
async def test_queries_omit_the_updates_of_an_open_transaction(kafka, monkeypatch, settings):
    is_waiting, may_commit = asyncio.Event(), asyncio.Event()
    commit_transaction = RecordWriter.commit_transaction

    async def delayed_commit(*arguments):
        is_waiting.set()
        await may_commit.wait()
        await commit_transaction(*arguments)

    await kafka.create()
    async with application(kafka, NO_COMMITS | settings).start() as instance:
        await instance.wait_until_running()
        await process(kafka, instance, 1, ["first"], keys=["a"], timestamps_ms=[100])
        await commit(instance)
        first = await contents(instance)
        assert first == dict.fromkeys(first, ([1], [1])) | {"versions": (["first"], ["first"]), "history": "first"}

        # The last record expires the earlier entries.
        await process(kafka, instance, 4, ["second", "other", "late"], keys=["a", "b", "c"], timestamps_ms=[120, 130, DAY_MS])
        assert await contents(instance) == first
        monkeypatch.setattr(RecordWriter, "commit_transaction", delayed_commit)
        await instance.call(Worker.request_commit)
        try:
            await until(is_waiting.is_set)
            assert await contents(instance) == first
        finally:
            may_commit.set()
        await commit(instance)
        second = await contents(instance)
        assert (second["counts"], second["expiring"], second["history"]) == (([2, 1, 1], [2]), ([1], []), "second")

        await process(kafka, instance, 5, ["third"], keys=["a"], timestamps_ms=[DAY_MS + 1])
        assert await contents(instance) == second


@in_loop
async def test_first_query_of_a_store_that_its_task_scans_commits_it(kafka):
    await kafka.create()
    async with application(kafka, NO_COMMITS).start() as instance:
        await instance.wait_until_running()
        await process(kafka, instance, 2, ["1", "2"], keys=["a", "a"], timestamps_ms=[100, 200])
        assert await LocalStore(instance, "counts").get("a") is None

        assert [count for _, count in await LocalStore(instance, "sessions").fetch("a")] == [2]

        assert await LocalStore(instance, "counts").get("a") == 2
