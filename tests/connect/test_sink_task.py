"""A sink task on a real node never commits past a record that its connector has not written."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from odradek.client import Producer
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.tasks import sink_task
from odradek.connect.tasks.host import Signals
from odradek.connect.tasks.sink_task import SinkTask
from tests.client.consumer.conftest import node as node
from tests.client.consumer.groups import Group, run
from tests.client.consumer.test_positions import recreate
from tests.support.polling import until


class Collecting(SinkConnector):
    def __init__(self):
        self.offsets = []
        self.assigned = asyncio.Event()

    async def write(self, records):
        self.offsets += [record.offset for record in records]

    async def on_assigned(self, partitions):
        self.assigned.set()


@asynccontextmanager
async def running(group, sink, signals, flush_ms=600_000, on_notice=None):
    given = group.settings | {"bootstrap.servers": group.node.bootstrap, "enable.auto.commit": False, "allow.auto.create.topics": False}
    plan = SimpleNamespace(
        id=SimpleNamespace(connector=group.name, task=0),
        config={},
        offsets=(),
        worker=SimpleNamespace(offset_flush_interval_ms=flush_ms),
        client=SimpleNamespace(consumer=lambda needed: given, admin_of_consumer=lambda: {"bootstrap.servers": group.node.bootstrap}),
    )
    settings = SimpleNamespace(topics_regex=None, topics=[group.name], skip_deleted_records=False)
    intake = SimpleNamespace(plain=lambda records: [converted(record) for record in records])
    host = SimpleNamespace(
        on_positions=lambda positions: None,
        on_heartbeat=lambda: None,
        on_running=lambda: None,
        on_stalled=lambda reason: None,
        on_topic=lambda topic: None,
        on_records=lambda count: None,
        on_notice=on_notice,
        owned_offsets=AsyncMock(return_value={}),
        store_offsets=AsyncMock(),
    )
    sink.context = SinkTask(plan, settings, intake, None, host, signals)
    task = asyncio.create_task(sink.context.run(sink))
    try:
        yield sink.context
    finally:
        signals.stop.set()
        await task


def converted(record):
    return SimpleNamespace(original_topic=record.topic, original_partition=record.partition, offset=record.offset)


def test_partitions_assigned_while_paused_lose_no_records(node, monkeypatch):
    monkeypatch.setattr(sink_task, "IDLE_S", 2.0)
    group = Group(node, 3)

    async def scenario():
        sink, signals = Collecting(), Signals()
        signals.is_paused = True
        async with running(group, sink, signals):
            await sink.assigned.wait()
            await asyncio.sleep(0.5)
            signals.is_paused = False
            await group.write(1)
            await until(lambda: 3 in sink.offsets)
        return sink.offsets

    assert run(scenario()) == [0, 1, 2, 3]


def test_rewind_in_on_assigned_applies_before_the_first_write(node):
    group = Group(node, 5)

    class Resuming(Collecting):
        async def on_assigned(self, partitions):
            self.context.rewind({group.first: 3})

    async def scenario():
        async with running(group, sink := Resuming(), Signals()):
            await until(lambda: 4 in sink.offsets)
        return sink.offsets

    assert run(scenario())[:2] == [3, 4]


def test_rewind_in_the_last_flush_limits_the_commit(node):
    group = Group(node, 5)

    class Dropping(Collecting):
        async def flush(self):
            self.context.rewind({group.first: 2})

    async def scenario():
        async with running(group, sink := Dropping(), Signals()):
            await until(lambda: 4 in sink.offsets)

    run(scenario())
    assert run(group.committed()) == 2


def test_write_that_was_abandoned_in_a_rebalance_is_not_committed(node):
    """The partition is revoked during one retry, and comes back while the write of another partition is still retried."""
    group = Group(node, 3)

    async def scenario():
        other = group.first._replace(partition=1)
        consumer = SimpleNamespace(assignment={group.first, other}, positions=lambda: {group.first: 1, other: 1})
        assignments = [{other}, {group.first, other}]

        class Retrying(Collecting):
            async def write(self, records):
                if assignments:
                    consumer.assignment = assignments.pop(0)
                    raise RetriableError("later", retry_s=0)

        plan = SimpleNamespace(id=SimpleNamespace(connector="c", task=0), config={}, offsets=())
        intake = SimpleNamespace(plain=lambda records: [converted(record) for record in records])
        host = SimpleNamespace(on_stalled=lambda reason: None, on_topic=lambda topic: None, on_records=lambda count: None)
        task = SinkTask(plan, None, intake, None, host, Signals())
        task._consumer, task._sink = consumer, Retrying()
        await task._write([SimpleNamespace(topic=group.name, partition=index, offset=0, headers=()) for index in range(2)])
        assert task._written == {other: 1}

    run(scenario())


def test_offsets_of_a_deleted_topic_are_not_committed_for_its_successor(node):
    group = Group(node, 10)

    async def scenario():
        async with running(group, sink := Collecting(), Signals()) as task:
            await until(lambda: 9 in sink.offsets)
            # Without a rebalance, as when no metadata refresh falls between the deletion and the creation.
            task._consumer._member.on_topics = lambda: None
            await recreate(group, 0)
            await until(lambda: task._consumer.positions() == {group.first: 0})

    run(scenario())
    assert run(group.committed()) in (None, 0)


class FailingOnce(Collecting):
    """Like `fsync`, it reports a lost write only once."""

    has_failed = False

    async def flush(self):
        if self.offsets and not self.has_failed:
            self.has_failed = True
            raise OSError("the disk lost the records")


def test_nothing_is_committed_after_a_failed_flush(node):
    group = Group(node, 5)

    async def scenario():
        async with running(group, sink := FailingOnce(), Signals(), flush_ms=20):
            await until(lambda: sink.has_failed)

    with pytest.raises(OSError, match="lost the records"):
        run(scenario())
    assert run(group.committed()) in (None, 0)


def test_failed_flush_in_a_rebalance_is_not_committed_for_the_partitions_that_stay(node):
    group = Group(node, 5, partitions=2, protocol="consumer")

    async def scenario():
        async with group.consumer({"enable.auto.commit": False}) as other, running(group, sink := FailingOnce(), Signals()):
            await until(lambda: len(sink.offsets) == 10)
            await other.subscribe(group.name)
            while not other.assignment:
                await other.get_many(timeout_s=0.02)

    with pytest.raises(OSError, match="lost the records"):
        run(scenario())
    assert run(group.committed()) in (None, 0)


def test_batch_is_not_retried_for_a_partition_that_was_lost_and_came_back(node):
    """The batch would overtake the earlier records that are read again."""
    group = Group(node, 3)

    class Unavailable(Collecting):
        attempts = 0

        async def write(self, records):
            self.attempts += 1
            if self.attempts == 1:
                self.context._call = None
                await self.context._lost([group.first])
                self.context._consumer.seek(group.first, 0)
                raise RetriableError("later", retry_s=0)
            await super().write(records)

    async def scenario():
        async with running(group, sink := Unavailable(), Signals()):
            await until(lambda: 2 in sink.offsets)
            await group.write(1)
            await until(lambda: 3 in sink.offsets)
        return sink.offsets

    assert run(scenario()) == [0, 1, 2, 3]


def test_status_reports_a_substituted_value(node):
    group, notices = Group(node, 1), []

    async def scenario():
        async with running(group, Collecting(), Signals(), on_notice=notices.append), Producer(node.bootstrap) as producer:
            await producer.send(group.name, b"", headers=[("__odradek.substitutes", b"price")])
            await until(lambda: notices)

    run(scenario())
    assert f"offset 1 of {group.name}-0 has null or zero instead of a value that does not fit its type, in the columns price" in notices[0]
