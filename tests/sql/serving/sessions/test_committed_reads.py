"""SELECT shows only what a view or a persistent query has committed."""

# ruff: noqa: F811
import threading

import psycopg
import pytest

from odradek.sql import connect
from odradek.streams.runtime.record_writer import RecordWriter
from odradek.streams.runtime.shared_commit import SharedCommitFailed
from odradek.streams.runtime.task_output import TaskOutput
from odradek.streams.runtime.worker import Worker
from tests.sql.serving.sessions.test_materialized_views import server, sql, topic  # noqa: F401
from tests.support.polling import until, wait_until
from tests.support.sql_server import sql_server

READS = [
    ("SELECT id, n FROM v WHERE id = %s", [1]),
    ("SELECT id, n FROM v WHERE n = %s", [10]),
    ("SELECT id, n FROM v", None),
    ("SELECT MAX(id), MAX(n) FROM v", None),
]


def has_new_rows(tasks):
    return any(record[0].endswith("-rows-changelog") for task in tasks for record in task.core.context.output)


@pytest.fixture
def abort(sql, monkeypatch):
    """After `is_armed`, the next commit with rows waits for `is_due`, and then fails."""
    is_armed, is_waiting, is_due = threading.Event(), threading.Event(), threading.Event()
    send = TaskOutput.send_all

    async def failing_send(output, tasks):
        if is_armed.is_set() and has_new_rows(tasks):
            is_armed.clear()
            is_waiting.set()
            await until(is_due.is_set)
            raise SharedCommitFailed("aborted by the test")
        await send(output, tasks)

    monkeypatch.setattr(TaskOutput, "send_all", failing_send)
    yield is_armed, is_waiting, is_due
    is_due.set()


def reader(server):
    return psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="test", dbname="standard", autocommit=True)


def test_reads_omit_the_changes_of_an_open_transaction(server, sql, abort):
    is_armed, is_waiting, is_due = abort
    sql.execute("INSERT INTO t VALUES (1, 'a', 10)")
    sql.execute("CREATE MATERIALIZED VIEW v WITH (PARTITIONS = 1) AS SELECT id, n FROM t WHERE n >= 10; REFRESH MATERIALIZED VIEW v")
    sql.execute("CREATE INDEX ON v (n)")
    with reader(server) as client:
        # A first read waits for the view to catch up.
        client.execute("SELECT * FROM v")
        is_armed.set()
        sql.execute("INSERT INTO t VALUES (1, 'a', 20), (2, 'b', 10)")
        wait_until(is_waiting.is_set)
        # Repeated statements use bound lookups and the view's copy.
        for _ in range(4):
            assert [client.execute(*read).fetchall() for read in READS] == [[(1, 10)]] * len(READS)
        is_due.set()
        sql.execute("REFRESH MATERIALIZED VIEW v")
        assert [sorted(client.execute(*read)) for read in READS] == [[(1, 20)], [(2, 10)], [(1, 20), (2, 10)], [(2, 20)]]


def test_pull_queries_of_a_table_omit_the_changes_of_an_open_transaction(server, sql, monkeypatch):
    is_waiting, may_commit = threading.Event(), threading.Event()
    commit_transaction = RecordWriter.commit_transaction

    async def delayed_commit(*arguments):
        is_waiting.set()
        await until(may_commit.is_set)
        await commit_transaction(*arguments)

    sql.execute("INSERT INTO t VALUES (1, 'a', 10)")
    sql.execute("CREATE TABLE v AS SELECT id, n FROM t WHERE n >= 10")
    assert sql.execute("SELECT id, n FROM v").fetchall() == [(1, 10)]
    with reader(server) as client:
        monkeypatch.setattr(RecordWriter, "commit_transaction", delayed_commit)
        try:
            sql.execute("INSERT INTO t VALUES (1, 'a', 20)")
            wait_until(is_waiting.is_set)
            for _ in range(4):
                assert [client.execute(*read).fetchall() for read in READS] == [[(1, 10)]] * len(READS)
        finally:
            may_commit.set()
    assert sql.execute("SELECT id, n FROM v").fetchall() == [(1, 20)]


def test_fault_lasts_until_its_correction_is_committed(server, sql, abort):
    is_armed, is_waiting, _ = abort
    sql.execute("INSERT INTO t VALUES (1, 'a', 0)")
    sql.execute("CREATE MATERIALIZED VIEW v WITH (PARTITIONS = 1) AS SELECT id, 10 / n AS n FROM t; REFRESH MATERIALIZED VIEW v")
    sql.execute("SELECT * FROM v").fetchall()
    is_armed.set()
    sql.execute("INSERT INTO t VALUES (1, 'a', 1)")
    wait_until(is_waiting.is_set)
    with reader(server) as client, pytest.raises(psycopg.Error, match="Expressions that failed"):
        client.execute("SELECT * FROM v")


def test_refresh_waits_for_the_open_commit_of_any_server(broker, service, sql, tmp_path, monkeypatch):
    remaining_polls = []

    def open_commit(worker):
        return remaining_polls.pop() if remaining_polls and worker.stores.local("rows") else None

    def has_waited(client):
        remaining_polls[:] = [7] * 10
        client.execute("REFRESH MATERIALIZED VIEW v")
        return not remaining_polls

    monkeypatch.setattr(Worker, "open_commit", open_commit)
    sql.execute("CREATE MATERIALIZED VIEW v WITH (PARTITIONS = 1) AS SELECT id, n FROM t")
    with sql_server(broker.bootstrap, tmp_path / "second", service) as second, connect(second.url) as other:
        # The only task has no server during a rebalance.
        wait_until(lambda: has_waited(other) and has_waited(sql))
