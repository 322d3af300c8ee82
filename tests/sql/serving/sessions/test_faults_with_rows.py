"""A read that receives a wrong row also receives its fault."""

# ruff: noqa: F811
import asyncio

import psycopg
import pytest

from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.processing_log import ProcessingLog
from odradek.sql.serving.reads.clearances import Clearances
from odradek.sql.serving.reads.read_check import ReadCheck
from odradek.sql.serving.reads.tables import Tables
from tests.sql.serving.sessions.test_committed_reads import reader
from tests.sql.serving.sessions.test_materialized_views import produce, server, sql, topic  # noqa: F401
from tests.support.polling import wait_until
from tests.support.sql_server import sql_server

VIEW = "CREATE MATERIALIZED VIEW v WITH (PARTITIONS = 2) AS SELECT id, 12 / n AS part FROM t"
TABLE = "CREATE TABLE v AS SELECT id, SUM(12 / n) AS part FROM t GROUP BY id"
IDS = range(1, 9)
RIGHT = [(12,)]


def outcome(client, statement):
    """The rows, or the error's text."""
    try:
        return client.execute(statement).fetchall()
    except psycopg.Error as error:
        return str(error)


def lookup(client, number):
    return outcome(client, f"SELECT part FROM v WHERE id = {number}")


def partition_count(server):
    """The number of partitions that are in the server's own stores."""
    instances = [runner.running for runner in list(server.engine.queries.runners.values()) if runner.running]
    workers = [(worker, running) for running in instances for worker in running.instance.loop_workers(include_computing=True)]
    return sum(len(worker.stores.local(running.query.table.store)) for worker, running in workers)


@pytest.mark.parametrize("bad_value", [0, "many"], ids=["expression", "record"])
def test_reads_show_the_earlier_commit_until_they_fail(broker, server, sql, topic, bad_value):
    sql.execute(f"{VIEW}; REFRESH MATERIALIZED VIEW v")
    statements = ["SELECT part FROM v WHERE id = 1", "SELECT max(part) FROM v", "SELECT part FROM v ORDER BY part DESC LIMIT 1"]
    with reader(server) as client:

        def all_fail():
            outcomes = [outcome(client, statement) for statement in statements]
            assert all(found == RIGHT or "would be wrong" in found for found in outcomes), outcomes
            return RIGHT not in outcomes

        assert not any(all_fail() for _ in range(4))
        produce(broker, topic, (1, {"n": bad_value}))
        wait_until(all_fail)


def test_fault_that_starts_and_ends_during_a_read_fails_it(server, sql, monkeypatch):
    sql.execute(f"{VIEW}; REFRESH MATERIALIZED VIEW v")
    before_read, attach = ReadCheck.before_read, ReadCheck.attach

    async def set_divisor(divisor):
        await asyncio.to_thread(sql.execute, f"INSERT INTO t VALUES (1, 'a', {divisor}); REFRESH MATERIALIZED VIEW v")

    async def break_the_row(check):
        await before_read(check)
        await set_divisor(0)

    async def correct_the_row(check, rows):
        await set_divisor(1)
        return await attach(check, rows)

    with reader(server) as client:
        with monkeypatch.context() as patches:
            patches.setattr(Clearances, "find", lambda *arguments: None)
            patches.setattr(ReadCheck, "before_read", break_the_row)
            patches.setattr(ReadCheck, "attach", correct_the_row)
            assert "Expressions that failed" in lookup(client, 1)
        assert lookup(client, 1) == RIGHT


@pytest.mark.parametrize("definition", [VIEW, TABLE], ids=["view", "table"])
def test_rows_of_another_server_arrive_with_their_fault(broker, service, server, sql, topic, tmp_path, monkeypatch, definition):
    """The coordinator shows a commit's offsets only when it has the transaction's marker. Here it never does."""
    read_for_peer, committed_values = Tables.read_for_peer, Cluster.committed_values
    remote_entries, frozen = [], {}

    async def recorded_read(tables, read):
        page = await read_for_peer(tables, read)
        remote_entries.extend(page.entries)
        return page

    async def without_new_commits(cluster, group_id, **options):
        if group_id not in frozen:
            frozen[group_id] = await committed_values(cluster, group_id, **options)
        return frozen[group_id]

    def is_remote(number):
        remote_entries.clear()
        return lookup(client, number) == RIGHT and remote_entries

    monkeypatch.setattr(Tables, "read_for_peer", recorded_read)
    monkeypatch.setattr(ProcessingLog, "read_recent", lambda log: asyncio.sleep(0))
    produce(broker, topic, *((number, {"n": 1}) for number in IDS))
    with sql_server(broker.bootstrap, tmp_path / "second", service) as second, reader(server) as client:
        sql.execute(definition)
        wait_until(lambda: partition_count(server) == partition_count(second) == 1)
        remote_id = wait_until(lambda: next(filter(is_remote, IDS), None))
        monkeypatch.setattr(Cluster, "committed_values", without_new_commits)
        wait_until(lambda: lookup(client, remote_id) == RIGHT and frozen)

        produce(broker, topic, (remote_id, {"n": 0}))

        assert "would be wrong" in wait_until(lambda: lookup(client, remote_id), accept=lambda found: found != RIGHT)
