"""After CREATE OR REPLACE SOURCE has returned, no task publishes what the new definition omits. PostgreSQL and the worker are real."""

import asyncio
import itertools
import threading
from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from odradek.connect.launching.task_thread import TaskThread
from odradek.connect.worker import connector_run
from odradek.sql import connect
from odradek.sql.runtime.databases import source_connector
from odradek.sql.runtime.databases.source_connector import SourceConnector
from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.registry.registry_server import RegistryServer
from tests.sql.runtime.databases.test_real_databases import new_database, outcome
from tests.support.database_server import DatabaseServer, missing_reason
from tests.support.polling import eventually, wait_until
from tests.support.sql_server import BROKER_SETTINGS, sql_server

pytestmark = [pytest.mark.timeout(300), pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")]

TABLES = "CREATE TABLE users (id int PRIMARY KEY, hash text); CREATE TABLE tokens (id int PRIMARY KEY, hash text)"
UNCONFIRMED = "has not confirmed that its earlier task has stopped"
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    with ExitStack() as stack:
        postgres = stack.enter_context(DatabaseServer("postgresql"))
        bootstrap = stack.enter_context(Kafka(BROKER_SETTINGS)).bootstrap
        registry = stack.enter_context(RegistryServer(bootstrap))
        worker = stack.enter_context(WorkerServer(bootstrap, {"schema.registry.url": registry.url, "group.id": "narrowing"}))
        settings = {"ksql.schema.registry.url": registry.url, "ksql.connect.url": worker.url}
        server = stack.enter_context(sql_server(bootstrap, tmp_path_factory.mktemp("sql"), settings))
        sql = stack.enter_context(connect(server.url, dialect="standard"))
        yield SimpleNamespace(bootstrap=bootstrap, postgres=postgres, worker=worker, server=server, sql=sql)


@pytest.fixture
def source(platform):
    name = f"narrowed{next(NUMBERS)}"
    database, url = new_database(platform, name, TABLES)
    statement = f"CREATE OR REPLACE SOURCE {name} FROM '{url}'"
    with database:
        platform.sql.execute(statement)
        connector = platform.server.engine.services.state.catalog.databases[name.upper()].connector
        database.execute("INSERT INTO users VALUES (1, 'public')")
        eventually(lambda: outcome(platform.sql, f"SELECT id FROM {name}.users"), [(1,)])
        yield SimpleNamespace(name=name, database=database, statement=statement, connector=connector)
        platform.sql.execute(f"DROP SOURCE {name}")


def plant(source):
    source.database.execute("INSERT INTO tokens VALUES (2, 'PLANTED'); INSERT INTO users VALUES (2, 'PLANTED')")


def assert_not_published(platform, source, table):
    eventually(lambda: outcome(platform.sql, f"SELECT id FROM {source.name}.users ORDER BY id"), [(1,), (2,)])
    assert not any(b"PLANTED" in value for value in list(values(platform, f"{source.name}.public.{table}")))


def values(platform, topic):
    settings = {"bootstrap.servers": platform.bootstrap, "group.id": "unused", "enable.partition.eof": True, "enable.auto.commit": False}
    with closing(Consumer(settings)) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        while not (message := consumer.poll(30)).error():
            yield message.value() or b""


def delay_stops(monkeypatch, *, abandons=False):
    """The tasks continue until the returned event is set."""
    may_stop, stop = threading.Event(), TaskThread.stop

    async def delayed_stop(thread, grace_s):
        await asyncio.to_thread(may_stop.wait, 60)
        await stop(thread, grace_s)

    async def abandon(thread, grace_s):
        thread.is_abandoned = True
        stopping.append(asyncio.create_task(delayed_stop(thread, 0)))

    stopping = []
    monkeypatch.setattr(TaskThread, "stop", abandon if abandons else delayed_stop)
    # The next task fences an abandoned one, which then ends at its next write.
    is_alive = TaskThread.is_alive.fget
    monkeypatch.setattr(
        TaskThread, "is_alive", property(lambda thread: is_alive(thread) or (thread.is_abandoned and not may_stop.is_set()))
    )
    return may_stop


@pytest.mark.parametrize(("clause", "table"), [("EXCLUDE COLUMNS (hash)", "users"), ("FOR TABLES (users)", "tokens")])
def test_the_statement_waits_for_the_earlier_task(platform, source, monkeypatch, clause, table):
    may_stop, call, polls = delay_stops(monkeypatch), SourceConnector._call, itertools.count()

    async def stop_after_several_polls(connector, action, method, *path, **options):
        if path == ("applied",) and next(polls) == 5:
            may_stop.set()
        return await call(connector, action, method, *path, **options)

    monkeypatch.setattr(SourceConnector, "_call", stop_after_several_polls)
    try:
        assert UNCONFIRMED not in str(platform.sql.execute(f"{source.statement} {clause}").warnings)
        plant(source)
        assert_not_published(platform, source, table)
        assert may_stop.is_set()
    finally:
        may_stop.set()


@pytest.mark.parametrize("abandons", [False, True])
def test_a_task_that_does_not_stop_is_reported(platform, source, monkeypatch, abandons):
    statement = f"{source.statement} EXCLUDE COLUMNS (hash)"
    with monkeypatch.context() as patch:
        may_stop = delay_stops(patch, abandons=abandons)
        patch.setattr(source_connector, "APPLIED_S_MAX", 1.0, raising=False)
        try:
            for _ in range(2):
                assert UNCONFIRMED in str(platform.sql.execute(statement).warnings)
        finally:
            may_stop.set()
    wait_until(lambda: UNCONFIRMED not in str(platform.sql.execute(statement).warnings))
    plant(source)
    assert_not_published(platform, source, "users")


@pytest.mark.parametrize(("action", "states"), [("pause", ["PAUSED", "PAUSED"]), ("stop", ["STOPPED"])])
def test_a_source_resumes_with_the_new_definition(platform, source, monkeypatch, action, states):
    platform.worker(f"PUT /connectors/{source.connector}/{action}")
    platform.worker.wait_for(source.connector, *states)
    for columns in ("tokens.hash", "hash"):
        assert UNCONFIRMED not in str(platform.sql.execute(f"{source.statement} EXCLUDE COLUMNS ({columns})").warnings)
    plant(source)
    task_configs = connector_run.task_configs

    async def late_task_configs(*arguments):
        await asyncio.sleep(1)
        return await task_configs(*arguments)

    monkeypatch.setattr(connector_run, "task_configs", late_task_configs)
    platform.worker(f"PUT /connectors/{source.connector}/resume")
    assert_not_published(platform, source, "users")
