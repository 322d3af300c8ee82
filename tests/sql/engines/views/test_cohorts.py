"""Views that share fetches and transactions, in virtual time. They count a stream, so a lost or repeated record changes each result."""

import asyncio

import pytest

from odradek.client import GroupMembership, NewTopic, Producer, TopicPartition
from odradek.client.history.core.position import Landmark, LogPosition
from odradek.sql.engines.views.compute_task import ComputeTask
from odradek.streams.runtime import cohort, shared_commit, shared_fetch
from odradek.streams.runtime.record_writer import RecordWriter
from tests.sql.engines.views.comparison.cases import Case, Change, Source, View
from tests.sql.engines.views.comparison.oracle import differences, expected_rows
from tests.sql.engines.views.comparison.shared import simulate

NAMES = ("v0", "v1", "v2")
CASE = Case(
    seed=1,
    sources={"events": Source("events", "STREAM", {"n": "INT"}, 0, 1)},
    changes=[Change("events", 0, 1_000 + number, (), (number,)) for number in range(3_000)],
    views=[View(name, "SELECT COUNT(*) AS c0, SUM(n) AS c1 FROM events", f"PARTITIONS=1, KAFKA_TOPIC='{name}'") for name in NAMES],
)


@pytest.fixture(autouse=True)
def _short_time_alone(monkeypatch):
    monkeypatch.setattr(cohort, "ALONE_AFTER_FAILURE_S", 1.0)


def check(scenario):
    cluster, failure = simulate(CASE, scenario)
    assert failure is None
    assert differences(CASE, expected_rows(CASE), cluster.results) == []
    return cluster


async def until_shared(cluster, *names):
    """Write records until exactly these views get one from the shared fetch, and commit it together."""
    for _ in range(150):
        cluster.commits.clear()
        before = cluster.counts["shared records"]
        await cluster.write(1)
        if set(names) in cluster.commits and cluster.counts["shared records"] - before >= len(names):
            return
    raise AssertionError(f"{names} do not share their work")


async def sharing_server(cluster):
    server = cluster.add_server()
    server.start_missing()
    await until_shared(cluster, *NAMES)
    return server


async def recoveries(server):
    return {name: (await instance.status())[0].counters.recoveries for name, instance in server.instances.items()}


def test_views_join_after_their_backfill_and_leave_without_disturbing_the_others():
    async def scenario(cluster):
        server = cluster.add_server()
        server.start("v0")
        server.start("v1")
        await cluster.write(1, 500)
        await until_shared(cluster, "v0", "v1")
        server.start("v2")
        await until_shared(cluster, *NAMES)
        await server.stop("v0")
        await until_shared(cluster, "v1", "v2")
        await server.stop("v1")
        await cluster.write(3)
        server.start_missing()
        await until_shared(cluster, *NAMES)

    assert check(scenario).counts["failed shared commits"] == 0


def test_views_of_another_owner_share_nothing():
    async def scenario(cluster):
        server = cluster.add_server()
        for name, owner in zip(NAMES, ("shop", "bank", "shop"), strict=True):
            server.start(name, owner=owner)
        await until_shared(cluster, "v0", "v2")
        await cluster.rows("v1")
        before = cluster.counts["shared records"]
        await cluster.write(10)
        await cluster.rows("v1")
        assert cluster.counts["shared records"] - before == 20
        assert set().union(*cluster.commits) == {"v0", "v2"}

    check(scenario)


def test_a_suspended_view_processes_nothing_and_continues_at_its_own_offset(monkeypatch):
    monkeypatch.setattr(shared_fetch, "WAITING_RECORDS_MAX", 500)

    async def scenario(cluster):
        server, is_suspended = cluster.add_server(), asyncio.Event()
        server.start("v0", is_paused=is_suspended.is_set)
        server.start_missing()
        await until_shared(cluster, *NAMES)
        await cluster.rows("v0")
        is_suspended.set()
        offsets = (await cluster.admin.committed_offsets(["v0"])).single()
        await cluster.write(8, 300)
        await until_shared(cluster, "v1", "v2")
        assert (await cluster.admin.committed_offsets(["v0"])).single() == offsets
        is_suspended.clear()
        await until_shared(cluster, *NAMES)

    check(scenario)


def test_a_failing_operator_does_not_touch_the_other_views(monkeypatch):
    flush = ComputeTask.flush
    failures = []

    def failing_flush(task):
        flush(task)
        if failures:
            raise failures.pop()

    monkeypatch.setattr(ComputeTask, "flush", failing_flush)

    async def scenario(cluster):
        server = await sharing_server(cluster)
        failures.append(ValueError("planted"))
        await cluster.write(1)
        await asyncio.wait(server.tasks.values(), return_when=asyncio.FIRST_COMPLETED)
        (failed,) = (name for name, task in server.tasks.items() if task.done())
        assert "planted" in str(server.tasks.pop(failed).exception())
        await until_shared(cluster, *server.tasks)
        assert not any((await recoveries(server)).values())
        server.start_missing()

    check(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES[:2])
@pytest.mark.parametrize("fault", ["rejects records", "is deleted"])
def test_a_view_that_cannot_write_aborts_only_one_shared_commit(name, fault):
    async def scenario(cluster):
        server = await sharing_server(cluster)
        (await cluster.admin.delete_topics([name])).all()
        if fault == "rejects records":
            (await cluster.admin.create_topics({name: NewTopic(1, 1, {"max.message.bytes": "1"})})).all()
        others = set(NAMES) - {name}
        await cluster.write(3)
        for _ in range(2):
            await until_shared(cluster, *others)
            await asyncio.gather(server.stop(name, timeout_s=0), return_exceptions=True)
            server.start(name)
            await cluster.write(10)
        await asyncio.gather(server.stop(name, timeout_s=0), return_exceptions=True)
        await cluster.admin.delete_topics([name])
        (await cluster.admin.create_topics({name: NewTopic(1, 1)})).all()
        server.start(name)
        await until_shared(cluster, *NAMES)

    assert check(scenario).counts["failed shared commits"] == 1


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES[:2])
@pytest.mark.parametrize("has_committed", [False, True])
def test_results_are_exact_when_a_view_is_closed_at_the_end_of_a_shared_commit(monkeypatch, name, has_committed):
    end_transaction = RecordWriter.end_transaction

    async def scenario(cluster):
        server, is_waiting = await sharing_server(cluster), asyncio.Event()

        async def without_response(writer):
            monkeypatch.setattr(RecordWriter, "end_transaction", end_transaction)
            if has_committed:
                await end_transaction(writer)
            is_waiting.set()
            await asyncio.Future()

        monkeypatch.setattr(RecordWriter, "end_transaction", without_response)
        await cluster.write(1)
        await is_waiting.wait()
        await server.stop(name, timeout_s=0)
        server.start(name)
        await until_shared(cluster, *NAMES)

    assert check(scenario).counts["failed shared commits"] == 1


def test_views_continue_with_their_own_consumers_when_the_shared_fetch_fails(monkeypatch):
    async def scenario(cluster):
        server = await sharing_server(cluster)
        with monkeypatch.context() as patch:
            patch.setattr(shared_fetch, "_size_of", lambda record: 1 // 0)
            await cluster.write(3)
            await cluster.rows("v0")
        await until_shared(cluster, *NAMES)
        assert not any((await recoveries(server)).values())

    check(scenario)


def test_a_view_attaches_only_at_the_same_offset_of_the_same_history():
    batch = Landmark(0, 5, 0, 0, 5, 1_000, crc=1, has_delete_horizon=False)
    shared = LogPosition(5, b"a" * 16, (batch,))
    fetched = shared_fetch._FetchedPartition(shared_fetch.ReadPosition(None, shared), end_offset=5)
    subscription = shared_fetch.Subscription(TopicPartition("events", 0), fetched, on_change=None)
    assert not subscription.try_attach(shared.at(4))
    assert not subscription.try_attach(shared._replace(topic_id=b"b" * 16))
    assert not subscription.try_attach(shared._replace(landmarks=(batch._replace(crc=2),)))
    assert subscription.try_attach(shared)


async def commit_after_takeover(cluster):
    """A shared commit stalls until another server has taken over v2 and has processed all records."""
    await sharing_server(cluster)
    is_stalled, may_continue = asyncio.Event(), asyncio.Event()

    async def stall():
        is_stalled.set()
        await may_continue.wait()

    cluster.before_commit = stall
    await cluster.write(1)
    await is_stalled.wait()
    await cluster.admin.remove_members("v2", (await cluster.admin.describe_groups(["v2"])).single().members)
    cluster.add_server().start("v2")
    await cluster.write(1, len(CASE.changes))
    await cluster.rows("v2")
    may_continue.set()
    await asyncio.sleep(shared_commit.WRITE_S_MAX)


def test_a_shared_commit_is_fenced_when_one_of_its_views_has_moved_to_another_server():
    assert check(commit_after_takeover).counts["failed shared commits"] == 1


def test_offsets_without_a_membership_are_not_fenced(monkeypatch):
    """This planted fault shows that the group, and nothing else, rejects the commit of the previous test."""
    send = Producer.send_groups_to_transaction

    async def send_unfenced(producer, groups):
        await send(producer, [(offsets, GroupMembership(member.group_id)) for offsets, member in groups])

    monkeypatch.setattr(Producer, "send_groups_to_transaction", send_unfenced)
    cluster, _ = simulate(CASE, commit_after_takeover)
    assert cluster.counts["failed shared commits"] == 0
