"""CREATE OR REPLACE MATERIALIZED VIEW on servers. The comparison with DuckDB also kills their processes in each phase."""

# ruff: noqa: F811
import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from odradek.client import TopicPartition
from odradek.client.blocking import Admin
from odradek.sql import SqlError, connect
from odradek.sql.runtime.ddl import view_commands
from odradek.sql.runtime.running.replacement import Replacement
from odradek.sql.runtime.running.replacement_waits import ReplacementWaits
from odradek.sql.runtime.running.runner import QueryRunner
from odradek.sql.runtime.running.topic_difference import TopicDifference
from odradek.sql.runtime.running.view_progress import ViewProgress
from odradek.sql.serving.reads import database_reads
from tests.sql.serving.sessions.test_materialized_views import TOTALS, refreshed, server, sql, topic, warnings  # noqa: F401
from tests.support.polling import eventually
from tests.support.sql_server import sql_server

LARGEST = "CREATE OR REPLACE MATERIALIZED VIEW totals AS SELECT MAX(n)::BIGINT AS total, g FROM t WHERE n < 9 GROUP BY g"
SUMS, MAXIMA = {(3, "a"): 1, (4, None): 1}, {(2, "a"): 1, (4, None): 1}


def states(sql):
    return [row[2] for row in sql.execute("SHOW VIEWS")]


def record_count(sql, service):
    return next(iter(sql.execute(f"SELECT COUNT(*) FROM {service['ksql.service.id']}TOTALS")))[0]


def stall_in(phase, monkeypatch):
    """Return the event that is set when a server has reached a phase, or has written the difference without committing it."""
    reached, step, write = threading.Event(), Replacement._step, TopicDifference.write

    async def stall_if(name):
        if name == phase:
            reached.set()
            await asyncio.Future()

    async def stalling_step(self, deployment, difference):
        await stall_if(deployment.phase)
        await step(self, deployment, difference)

    async def stalling_write(self, producer):
        await write(self, producer)
        await stall_if("WRITTEN")

    monkeypatch.setattr(Replacement, "_step", stalling_step)
    monkeypatch.setattr(TopicDifference, "write", stalling_write)
    return reached


def test_only_the_difference_reaches_the_topic_and_dependents_continue_on_two_servers(broker, service, sql, tmp_path):
    with sql_server(broker.bootstrap, tmp_path / "second", service) as second, connect(second.url) as other:
        sql.execute(f"INSERT INTO t VALUES (4, 'b', 9); {TOTALS}; CREATE MATERIALIZED VIEW grand AS SELECT SUM(total) FROM totals")
        assert refreshed(sql, "grand") == {(16,): 1}
        before = record_count(sql, service)

        sql.execute(LARGEST)

        assert refreshed(other, "grand") == {(6,): 1}
        assert record_count(sql, service) == before + 2
        sql.execute("INSERT INTO t VALUES (5, 'a', 8)")
        assert (refreshed(sql, "grand"), warnings(sql, "grand")) == ({(12,): 1}, "")
        assert "unchanged" in sql.execute(LARGEST).message
        prefix = f"{service['ksql.service.id']}query_VIEW_TOTALS"
        eventually(lambda: sum(prefix in row[0] for row in sql.execute("SHOW ALL TOPICS")), 4)


@pytest.mark.parametrize("phase", ["CATCHING_UP", "WRITTEN"])
def test_another_server_finishes_a_replacement(broker, service, topic, tmp_path, phase):
    with pytest.MonkeyPatch.context() as patch, sql_server(broker.bootstrap, tmp_path / "a", service) as first, connect(first.url) as sql:
        reached = stall_in(phase, patch)
        sql.execute(f"CREATE TABLE t (id INT PRIMARY KEY, g STRING, n INT) WITH (KAFKA_TOPIC='{topic}', FORMAT='JSON', PARTITIONS=1)")
        sql.execute(f"INSERT INTO t VALUES (1, 'a', 1), (2, 'a', 2), (3, NULL, 4); {TOTALS}; REFRESH MATERIALIZED VIEW totals")
        before = record_count(sql, service)
        sql.execute(LARGEST)
        eventually(reached.is_set, True)

    with sql_server(broker.bootstrap, tmp_path / "b", service) as second, connect(second.url) as sql:
        assert (refreshed(sql, "totals"), record_count(sql, service)) == (MAXIMA, before + 1)


def test_no_row_goes_back_when_a_server_pauses_the_old_query_late(service, sql, monkeypatch):
    has_passed, may_switch = threading.Event(), threading.Event()
    pass_old_query = Replacement._pass_old_query

    async def pass_and_wait(self):
        result = await pass_old_query(self)
        if not has_passed.is_set():
            self._runners[self._id].is_held_by_test = True
            has_passed.set()
            await asyncio.to_thread(may_switch.wait, 60)
        return result

    monkeypatch.setattr(Replacement, "_pass_old_query", pass_and_wait)
    monkeypatch.setattr(QueryRunner, "_is_held", lambda self: hasattr(self, "is_held_by_test"))
    query = "SELECT g, SUM(n) AS total FROM t WHERE g = 'a' GROUP BY g"
    sql.execute(f"CREATE MATERIALIZED VIEW totals AS {query}; REFRESH MATERIALIZED VIEW totals")
    sql.execute(f"CREATE OR REPLACE MATERIALIZED VIEW totals WITH (FORCE = TRUE) AS {query}")
    eventually(has_passed.is_set, True)

    sql.execute("INSERT INTO t VALUES (4, 'a', 5)")
    eventually(lambda: list(sql.execute("SELECT total FROM totals")), [(8,)])
    may_switch.set()

    assert refreshed(sql, "totals") == {("a", 8): 1}
    published = list(sql.execute(f"SELECT total FROM {service['ksql.service.id']}TOTALS ORDER BY ROWOFFSET"))
    assert (published, published[-1]) == (sorted(published), (8,))


def test_a_replacement_can_be_cancelled_after_both_queries_have_stopped(sql, monkeypatch):
    reached = stall_in("SWITCHING", monkeypatch)
    sql.execute(f"{TOTALS}; {LARGEST}")
    eventually(reached.is_set, True)
    assert states(sql) == ["RUNNING", "REPLACEMENT SWITCHING"]
    assert "Cancelled" in sql.execute(TOTALS.replace("CREATE", "CREATE OR REPLACE")).message

    sql.execute("INSERT INTO t VALUES (4, 'b', 9)")
    assert refreshed(sql, "totals") == SUMS | {(9, "b"): 1}


def test_statement_timeout_ends_the_wait_for_another_switch(server, sql, monkeypatch):
    async def held_write(self, producer):
        reached.set()
        await asyncio.to_thread(released.wait, 60)
        await write(self, producer)

    reached, released, write = threading.Event(), threading.Event(), TopicDifference.write
    monkeypatch.setattr(TopicDifference, "write", held_write)
    sql.execute(f"{TOTALS}; {LARGEST}")
    eventually(reached.is_set, True)
    with psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="test", dbname="standard", autocommit=True) as client:
        client.execute("SET statement_timeout = 200")
        with pytest.raises(psycopg.errors.QueryCanceled, match=r"statement timeout$"):
            client.execute(LARGEST.replace("MAX", "MIN"))
        released.set()
        assert refreshed(sql, "totals") == MAXIMA
        client.execute("RESET statement_timeout; DROP MATERIALIZED VIEW totals")


def test_a_view_is_not_backfilling_after_its_switch(sql, monkeypatch):
    async def write_and_stop_progress(self, producer):
        monkeypatch.setattr(ViewProgress, "catch_up", lambda *_, **__: asyncio.sleep(0, False))
        await write(self, producer)

    write = TopicDifference.write
    monkeypatch.setattr(TopicDifference, "write", write_and_stop_progress)
    sql.execute(f"{TOTALS}; {LARGEST}")
    eventually(lambda: set(sql.execute("SELECT * FROM totals")), set(MAXIMA))
    assert "backfilling" not in warnings(sql, "totals")
    assert states(sql) == ["RUNNING"]


def test_a_failing_switch_leaves_the_old_view_running(sql, monkeypatch):
    async def fail(self, producer):
        raise OSError("the disk is full")

    monkeypatch.setattr(TopicDifference, "write", fail)
    query_id = sql.execute(f"{TOTALS}; {LARGEST}").message.split()[-3]
    with pytest.raises(SqlError, match="cannot finish: the disk is full"):
        refreshed(sql, "totals")
    sql.execute("INSERT INTO t VALUES (4, 'b', 9)")
    eventually(lambda: set(sql.execute("SELECT * FROM totals")), {*SUMS, (9, "b")})
    assert "previous query" in warnings(sql, "totals")

    sql.execute(f"TERMINATE {query_id}; REFRESH MATERIALIZED VIEW totals")
    assert (states(sql), warnings(sql, "totals")) == (["RUNNING"], "")


def test_a_replacement_needs_force_only_for_records_that_the_view_has_read(broker, sql, topic):
    def expire(offset):
        with Admin(broker.bootstrap) as admin:
            admin.delete_records({TopicPartition(f"{topic}2", 0): offset}).single()

    statement = "CREATE OR REPLACE MATERIALIZED VIEW v {} AS SELECT SUM(n) * {} AS total FROM s"
    sql.execute(f"CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='{topic}2', FORMAT='JSON', PARTITIONS=1); INSERT INTO s VALUES (1), (2), (4)")
    expire(1)
    sql.execute(f"{statement.format('', 1)}; {statement.format('', 10)}")
    assert refreshed(sql, "v") == {(60,): 1}
    expire(2)

    with pytest.raises(SqlError, match="no longer has 1 of the offsets"):
        sql.execute(statement.format("", 100))
    sql.execute(statement.format("WITH (FORCE = TRUE)", 100))
    assert refreshed(sql, "v") == {(400,): 1}


def test_show_views_does_not_wait_for_the_topics_of_a_query_that_has_ended(server, sql, monkeypatch):
    async def never(self):
        started.set()
        await asyncio.Future()

    started = threading.Event()
    sql.execute(f"{TOTALS}; REFRESH MATERIALIZED VIEW totals")
    monkeypatch.setattr(ViewProgress, "measure", never)
    with connect(server.url) as other, ThreadPoolExecutor() as pool:
        listing = pool.submit(states, other)
        eventually(started.is_set, True)
        sql.execute("DROP MATERIALIZED VIEW totals")
        assert listing.result() == []


def test_wrong_plan_of_an_earlier_release_is_a_fault_until_the_same_statement_replaces_it(sql, monkeypatch):
    view = "MATERIALIZED VIEW numbered AS SELECT id, ROW_NUMBER() OVER () AS place FROM (SELECT id FROM t ORDER BY id DESC) q"
    new_plan = view_commands._new_plan

    def unmarked_plan(*arguments):
        return {name: value for name, value in new_plan(*arguments).items() if name != "has_typed_binder"}

    with monkeypatch.context() as patch:
        patch.setattr(view_commands, "_new_plan", unmarked_plan)
        sql.execute(f"CREATE {view}")
    rows = refreshed(sql, "numbered")
    assert "may be wrong: an earlier release has planned it, and it ignores the order of a subquery" in warnings(sql, "numbered")
    sql.execute("SET 'ksql.dialect' = 'standard'")
    with pytest.raises(SqlError, match="an earlier release has planned it"):
        sql.execute("SELECT * FROM numbered").fetchall()
    sql.execute("UNSET 'ksql.dialect'")

    sql.execute(f"CREATE OR REPLACE {view}")
    assert (refreshed(sql, "numbered"), warnings(sql, "numbered")) == (rows, "")


def test_read_during_the_switch_gets_the_new_columns_of_a_view_that_moves_to_another_key(sql, monkeypatch):
    sql.execute(f"{TOTALS}; CREATE MATERIALIZED VIEW most AS SELECT MAX(total) AS total FROM totals; CREATE INDEX ON totals (total)")
    assert refreshed(sql, "totals") == SUMS
    is_switching, is_read_waiting = threading.Event(), threading.Event()
    step, should_await_switch = Replacement._step, ReplacementWaits.should_await_switch

    async def step_after_read(self, deployment, difference):
        if deployment.phase == "SWITCHING":
            is_switching.set()
            await asyncio.to_thread(is_read_waiting.wait, 120)
        await step(self, deployment, difference)

    async def noted_wait(self, *arguments, **options):
        should_wait = await should_await_switch(self, *arguments, **options)
        is_read_waiting.set()
        return should_wait

    monkeypatch.setattr(Replacement, "_step", step_after_read)
    monkeypatch.setattr(ReplacementWaits, "should_await_switch", noted_wait)
    monkeypatch.setattr(database_reads, "_REPLAN_WAIT_MS", 120_000)
    replacing = sql.execute("CREATE OR REPLACE MATERIALIZED VIEW totals AS SELECT SUM(n) AS total, g, n FROM t GROUP BY g, n")
    assert "the view moves from the topic" in " ".join(replacing.warnings)
    assert is_switching.wait(120)

    assert set(sql.execute("SELECT * FROM totals")) == {(1, "a", 1), (2, "a", 2), (4, None, 4)}
    assert list(sql.execute("SELECT g FROM totals WHERE total = 2")) == [("a",)]
    sql.execute("INSERT INTO t VALUES (9, 'b', 7)")
    assert refreshed(sql, "most") == {(7,): 1}
