"""Applications against a node whose files are copied back, and against one that is down."""

import asyncio
import shutil
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import AsyncMock

import pytest

from odradek.client import Consumer, NewTopic, OffsetAndMetadata
from odradek.services import health
from odradek.services.core.progress import ProgressWatch
from odradek.streams.runtime import idle_mode
from odradek.streams.runtime.checks import history_guard
from odradek.streams.runtime.clients import Environment
from odradek.streams.runtime.commits.steps import CommitSteps
from odradek.streams.runtime.instance import Instance
from odradek.streams.settings import StreamsSettings
from odradek.testing import Kafka
from odradek.web.exchange import exchanged
from tests.streams.runtime.harness import EXACTLY_ONCE, Harness, counter, in_loop, warnings
from tests.support.backups import back_up, copy_back
from tests.support.odradek_node import free_port
from tests.support.polling import until


@pytest.fixture
def node():
    with Kafka({"group.min.session.timeout.ms": "500"}) as started:
        yield started


@pytest.fixture
def kafka(node, tmp_path):
    return Harness(node.bootstrap, "shop", tmp_path / "state")


def counting(kafka, settings=None):
    app = kafka.app({"statestore.cache.max.bytes": 0} | (settings or {}))
    app.stream(kafka.source, value=str).group_by_key().count("counts").to_stream().map_values(str).to(kafka.sink, value=str)
    return app


async def process(kafka, keys):
    """Write a record for each character, and return the counts after all input is committed."""
    await kafka.write(list(keys), keys=list(keys))
    count = len(await kafka.read(0, kafka.source))

    async def is_committed():
        return [one.offset for one in (await kafka.committed()).values()] == [count]

    await until(is_committed)
    return await kafka.counts(count)


@pytest.mark.parametrize("has_crashed", [False, True])
@in_loop
async def test_state_of_a_lost_history_is_discarded_after_the_changelog_has_grown_past_it(node, kafka, tmp_path, monkeypatch, has_crashed):
    monkeypatch.setattr(history_guard, "_INTERVAL_S", 600)
    await kafka.create()
    async with counting(kafka).start():
        await process(kafka, "a")
        await process(kafka, "a")
        backup = await asyncio.to_thread(back_up, node)
        await process(kafka, "aaa")
        # The local commit of the records before this one is complete.
        await process(kafka, "a")
        shutil.copytree(kafka.directory, tmp_path / "crashed")
    copy_back(node, backup)
    async with kafka.admin() as admin:
        await admin.remove_members("shop", (await admin.describe_groups(["shop"])).all()["shop"].members)
    async with counting(kafka, {"state.dir": tmp_path / "other"}).start():
        await process(kafka, "b" * 9)
    async with counting(kafka, {"state.dir": tmp_path / "crashed"} if has_crashed else {}).start():
        assert await process(kafka, "ab") == {"a": 3, "b": 10}


@pytest.mark.parametrize("guarantee", [{}, EXACTLY_ONCE])
@in_loop
async def test_running_instance_continues_from_the_restored_commit(node, kafka, guarantee):
    await kafka.create()
    async with counting(kafka, guarantee).start():
        await process(kafka, "aa")
        backup = await asyncio.to_thread(back_up, node)
        await process(kafka, "aaa")
        # This blocks the instance until the input has grown past its position.
        copy_back(node, backup)
        with ThreadPoolExecutor() as pool:
            pool.submit(asyncio.run, kafka.write(["b"] * 9, keys=["b"] * 9)).result()
        assert await process(kafka, "a") == {"a": 3, "b": 9}


@in_loop
async def test_results_are_written_again_when_a_restore_keeps_all_input(node, kafka, monkeypatch, caplog):
    monkeypatch.setattr(history_guard, "_INTERVAL_S", 0.2)
    # The check of the changelog could notice the restore before the check of the commits.
    monkeypatch.setattr(history_guard.HistoryGuard, "extend_histories", AsyncMock())
    await kafka.create()
    paused, app = [], counting(kafka)
    async with Instance(app.topology(), StreamsSettings("shop", app.settings), Environment(is_paused=lambda: bool(paused))) as instance:
        await process(kafka, "a")
        paused.append(True)
        await kafka.write(["b"], keys=["b"])
        backup = await asyncio.to_thread(back_up, node)
        paused.clear()
        await process(kafka, "")
        await until(lambda: counter(instance, "commits"), "the response to the second commit", accept=lambda count: count >= 2)
        await asyncio.to_thread(copy_back, node, backup)
        assert await process(kafka, "") == {"a": 1, "b": 1}
    assert any("has moved back from 2 to 1" in getattr(record, "reason", "") for record in caplog.records)


@pytest.mark.parametrize("keeps_output_topic", [True, False])
@in_loop
async def test_results_are_written_again_when_a_restore_keeps_the_input_and_the_last_commit(node, kafka, keeps_output_topic):
    node.create_topic(kafka.source)
    if keeps_output_topic:
        node.create_topic(kafka.sink)
    paused, app = [True], kafka.app({"commit.interval.ms": 600_000})
    app.stream(kafka.source, value=str).to(kafka.sink, value=str)
    await kafka.write(["a"])
    async with Instance(app.topology(), StreamsSettings("shop", app.settings), Environment(is_paused=lambda: bool(paused))) as instance:
        await instance.wait_until_running()
        backup = await asyncio.to_thread(back_up, node)
        if not keeps_output_topic:
            node.create_topic(kafka.sink)
        paused.clear()
        await kafka.read(1)
        await asyncio.to_thread(copy_back, node, backup)
    await kafka.write(["-"], kafka.sink)
    await kafka.write(["b"])
    async with app.start():
        records = await kafka.read(lambda records: records and records[-1].value == b"b")
    assert {record.value for record in records} == {b"-", b"a", b"b"}


@pytest.mark.parametrize("new_keys", ["b", "bbbbb"])
@in_loop
async def test_input_that_was_truncated_while_the_application_was_stopped_is_reported(node, kafka, new_keys):
    await kafka.create()
    await kafka.write(["a"], keys=["a"])
    backup = back_up(node)
    app = kafka.app()
    app.stream(kafka.source).to(kafka.sink)
    await kafka.write(list("aaa"))
    async with app.start():
        await kafka.read(4)
    committed = await kafka.committed()
    # As after an unclean election, the input has a new leader epoch, and the group keeps its commit.
    copy_back(node, backup, is_new_history=True)
    async with Consumer(node.bootstrap, {"group.id": "shop"}) as consumer:
        await consumer.commit(
            {partition: OffsetAndMetadata(one.offset, one.metadata, one.leader_epoch) for partition, one in committed.items()}
        )
    await kafka.write(list(new_keys), keys=list(new_keys))
    async with app.start() as instance:
        assert await kafka.values(len(new_keys)) == list(new_keys)
        await until(lambda: warnings(instance), accept=lambda text: "results include records that topic in.shop has lost" in text)


@pytest.mark.parametrize("settings", [{}, {"acks": "1"}, {"producer.acks": 0}])
@in_loop
async def test_start_warns_unless_acks_is_all(kafka, settings, caplog):
    await kafka.create()
    async with counting(kafka, settings).start() as instance:
        await instance.wait_until_running()
        assert ("acks is not all" in await warnings(instance)) == ("acks is not all" in caplog.text) == bool(settings)


@in_loop
async def test_recreated_input_is_read_from_its_start(kafka):
    await kafka.create()
    async with counting(kafka).start(), kafka.admin() as admin:
        await process(kafka, "aa")
        (await admin.delete_topics([kafka.source])).all()
        (await admin.create_topics({kafka.source: NewTopic(1)})).all()
        await kafka.write(["b"] * 5, keys=["b"] * 5)
        assert await kafka.counts(7) == {"a": 2, "b": 5}


@pytest.mark.parametrize("protocol", ["classic", "streams"])
@pytest.mark.parametrize("guarantee", ["exactly_once_v2", "at_least_once"])
@in_loop
async def test_offset_of_a_deleted_input_is_not_committed_for_its_successor(kafka, monkeypatch, guarantee, protocol):
    send_positions, on_committed = CommitSteps.send_positions, CommitSteps.on_committed
    recreated, has_committed = asyncio.Event(), asyncio.Event()
    first_commit = {}

    async def send_after_recreation(steps, offsets):
        if not recreated.is_set() and any(offset.offset == 7 for offset in offsets.values()):
            async with kafka.admin() as admin:
                (await admin.delete_topics([kafka.source])).all()
                (await admin.create_topics({kafka.source: NewTopic(1)})).all()
            await kafka.write(["b"] * 5, keys=["b"] * 5)
            recreated.set()
        if not has_committed.is_set():
            first_commit.update(offsets)
        await send_positions(steps, offsets)

    def note_commit(steps, **options):
        if recreated.is_set():
            has_committed.set()
        on_committed(steps, **options)

    monkeypatch.setattr(CommitSteps, "send_positions", send_after_recreation)
    monkeypatch.setattr(CommitSteps, "on_committed", note_commit)
    await kafka.create()
    await kafka.write(["a"] * 7, keys=["a"] * 7)
    async with counting(kafka, {"processing.guarantee": guarantee, "group.protocol": protocol, "commit.interval.ms": 100}).start():
        await has_committed.wait()
        assert all(offset.offset <= 5 for offset in first_commit.values())

        async def is_committed():
            return [offset.offset for offset in (await kafka.committed()).values()] == [5]

        await until(is_committed)
        assert (await kafka.counts(5))["b"] == 5


@in_loop
async def test_stalled_task_and_lost_broker_fail_readiness_but_not_liveness(node, kafka, monkeypatch):
    for name, value in {"INTERVAL_S": 0.1, "STALL_S": 0.3, "REQUEST_S_MAX": 1, "ProgressWatch": lambda: ProgressWatch(0.3)}.items():
        monkeypatch.setattr(health, name, value)
    await kafka.create()
    app, released = kafka.app({"query.listener": (port := free_port())}), asyncio.Event()

    async def call(value):
        await released.wait()

    async def responds(path, status, text=""):
        reply = await exchanged(f"http://127.0.0.1:{port}", "GET", path, b"", {}, timeout_s=60)
        return reply.status == status and text in reply.body.decode()

    app.stream(kafka.source, value=str).foreach_async(call, concurrency=1)
    async with app.start() as instance:
        await instance.wait_until_running()
        await until(lambda: responds("/readyz", 200))
        await kafka.write(["x"] * 100)
        await until(lambda: responds("/status", 503, "task 0_0 has made no progress"))
        await until(lambda: responds("/metrics", 200, 'odradek_service_stalled{component="streams",part="task 0_0"} 1'))
        released.set()
        await until(lambda: responds("/readyz", 200))
        node.stop()
        await until(lambda: responds("/readyz", 503, "no broker has responded"))
        assert await responds("/livez", 200)
        node.start()
        await until(lambda: responds("/readyz", 200))


@in_loop
async def test_idle_worker_processes_a_record_without_waiting_for_its_timers(kafka, monkeypatch):
    for name, value in {"_AFTER_S": 0.2, "_POLL_S": 600, "_FETCH_WAIT_MS": 600_000}.items():
        monkeypatch.setattr(idle_mode, name, value)
    await kafka.create()
    async with counting(kafka, {"fetch.max.wait.ms": None}).start() as instance:

        async def has_stopped_polling():
            before = await counter(instance, "poll_s")
            await asyncio.sleep(0.5)
            return before == await counter(instance, "poll_s")

        await instance.wait_until_running()
        await until(has_stopped_polling)
        monkeypatch.setattr(idle_mode, "_AFTER_S", 600)
        assert await process(kafka, "a") == {"a": 1}
