"""Queries wait for a slot, can be cancelled while they wait, and do not keep a slot while their clients are idle."""

import json
import re
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from types import SimpleNamespace
from urllib.parse import urlsplit

import httpx
import psycopg
import pytest
from prometheus_client.parser import text_string_to_metric_families

from odradek.client.blocking import Producer
from odradek.sql import connect
from odradek.sql.engines.duck import jobs
from odradek.sql.runtime.server import buffered_result, open_queries
from odradek.sql.runtime.server.fair_queue import Ticket
from odradek.testing import Kafka
from odradek.web.access.settings import AccessSettings
from odradek.web.login import password_hash
from tests.support.polling import TIMEOUT_S, eventually, wait_until
from tests.support.sql_server import BROKER_SETTINGS, sql_server

SLOTS = "ksql.query.adhoc.max.concurrent"
PULL_SLOTS = "ksql.query.pull.max.concurrent.requests"
COUNT = "SELECT count(*) FROM numbers"
# Its result has several batches, and does not fit into the memory of an idle result.
PAIRS = "SELECT a.n * 300 + b.n FROM numbers a, numbers b ORDER BY 1"
ENDLESS = "SELECT sum((a.n + b.n + c.n + d.n + e.n) % 7) FROM numbers a, numbers b, numbers c, numbers d, numbers e"


@pytest.fixture(scope="module")
def kafka():
    with Kafka(BROKER_SETTINGS) as running:
        running.create_topic("numbers", partitions=1)
        with Producer(running.bootstrap) as producer:
            producer.send_many("numbers", [b'{"n": %d}' % n for n in range(300)])
        yield running


@pytest.fixture(scope="module")
def server(kafka, tmp_path_factory):
    settings = {SLOTS: 1, PULL_SLOTS: 1, "ksql.query.queue.max.size": 3}
    with sql_server(kafka.bootstrap, tmp_path_factory.mktemp("state"), settings, postgres_port=0) as running:
        with postgres(running) as connection:
            connection.execute("CREATE STREAM numbers (n BIGINT) WITH (KAFKA_TOPIC='numbers', VALUE_FORMAT='JSON')")
        yield running


@pytest.fixture
def queue(server):
    found = server.engine.client_queries.open.queues[SLOTS]
    yield found
    eventually(lambda: (found.running_count, found.waiting_count, server.engine.services.activity.queries), (0, 0, {}))


@pytest.fixture
def threads():
    with ThreadPoolExecutor(4) as pool:
        yield pool


def postgres(server, user="ada"):
    return psycopg.connect(host="127.0.0.1", port=server.postgres_port, user=user, dbname="standard", autocommit=True)


@contextmanager
def occupied(server, queue):
    """Hold the only slot, as a long query would."""
    slot = SimpleNamespace(queue=queue, ticket=Ticket("other", 1))
    assert queue.try_start(slot.ticket)
    try:
        yield
    finally:
        server.engine.services.loop.call_soon_threadsafe(server.engine.client_queries.open.leave, slot)


def listed(connection):
    cursor = connection.execute("SHOW QUERIES")
    rows = [dict(zip((column.name for column in cursor.description), row, strict=True)) for row in cursor]
    details = "\n".join(line for (line,) in connection.execute("SHOW QUERIES EXTENDED"))
    origins = {found["id"]: found.groupdict() for found in re.finditer(r"(?P<id>.+): \w+\nUser: (?P<user>.*), pid: (?P<pid>\w+)", details)}
    return [row | origins.get(row["id"], {}) for row in rows]


def metric(server, name, **labels):
    families = text_string_to_metric_families(httpx.get(f"{server.url}/metrics", trust_env=False, timeout=TIMEOUT_S).text)
    (value,) = [sample.value for family in families for sample in family.samples if (sample.name, sample.labels) == (name, labels)]
    return value


def test_queries_wait_until_the_queue_is_full(server, queue, threads):
    def count():
        with postgres(server) as connection:
            return connection.execute(COUNT).fetchall()

    waits = metric(server, "odradek_sql_queue_wait_seconds_count")
    with occupied(server, queue), postgres(server, "operator") as operator:
        panels = [threads.submit(count) for _ in range(3)]
        eventually(lambda: metric(server, "odradek_sql_queries_queued", kind="adhoc"), 3)
        assert [(row["state"], row["user"], row["statement"]) for row in listed(operator)] == [("QUEUED", "ada", f"{COUNT};")] * 3
        waiting = operator.execute("SELECT state, wait_event, query FROM pg_stat_activity WHERE usename = 'ada' AND state = 'active'")
        assert waiting.fetchall() == [("active", "QueryQueue", COUNT)] * 3
        response = httpx.post(f"{server.url}/query", json={"ksql": COUNT}, trust_env=False, timeout=TIMEOUT_S)
        assert (response.status_code, "The queue is full" in response.text) == (429, True)

    assert [panel.result(TIMEOUT_S) for panel in panels] == [[(300,)]] * 3
    assert metric(server, "odradek_sql_queue_wait_seconds_bucket", le="+Inf") >= waits + 3
    assert metric(server, "odradek_sql_rejections_total", limit="queue_size") == 1
    assert metric(server, "odradek_sql_statements_total", protocol="http", outcome="rejected") == 1


@pytest.mark.parametrize("query", ["SELECT 1", "SELECT now(), current_user, upper('a')", "VALUES (1), (2)", "SELECT version()"])
def test_constant_query_needs_no_slot(server, queue, query):
    pulls = server.engine.client_queries.open.queues[PULL_SLOTS]
    with occupied(server, queue), occupied(server, pulls), postgres(server) as connection:
        assert connection.execute(query).fetchall()
        assert connection.execute(query, prepare=True).fetchall()


@pytest.mark.parametrize(
    "statement", [None, "TERMINATE {id}", "SELECT pg_cancel_backend({pid})", "SELECT pg_terminate_backend({pid})"], ids=str
)
def test_waiting_query_is_cancelled(server, queue, threads, statement):
    with occupied(server, queue), postgres(server) as connection, postgres(server, "operator") as operator:
        waiting = threads.submit(connection.execute, COUNT)
        eventually(lambda: queue.waiting_count, 1)
        if statement is None:
            connection.cancel_safe()
        else:
            operator.execute(statement.format(**listed(operator)[0]))

        assert waiting.exception(TIMEOUT_S).sqlstate == ("57P01" if "pg_terminate" in str(statement) else "57014")
        eventually(lambda: queue.waiting_count, 0)


def test_waiting_query_ends_at_either_timeout(server, queue, monkeypatch):
    with occupied(server, queue), postgres(server) as connection:
        connection.execute("SET statement_timeout = 50")
        with pytest.raises(psycopg.errors.QueryCanceled, match="statement timeout"):
            connection.execute(COUNT)
    eventually(lambda: queue.running_count, 0)
    slots = server.engine.client_queries.open
    monkeypatch.setattr(slots, "_settings", type(slots._settings)(slots._settings.given | {"ksql.query.queue.timeout.ms": 50}))
    with occupied(server, queue), postgres(server) as connection, pytest.raises(psycopg.Error, match=r"has waited 0\.05 s"):
        connection.execute(COUNT)


@pytest.mark.parametrize("path", [None, "/query", "/ksql"], ids=str)
def test_waiting_query_ends_with_its_connection(server, queue, path):
    with occupied(server, queue):
        if path is None:
            client = postgres(server)
            client.pgconn.send_query(COUNT.encode())
        else:
            client = socket.create_connection(("127.0.0.1", urlsplit(server.url).port))
            body = json.dumps({"ksql": COUNT if path == "/query" else f"EXPLAIN ANALYZE {COUNT}"}).encode()
            client.sendall(b"POST %s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: %d\r\n\r\n%s" % (path.encode(), len(body), body))
        eventually(lambda: queue.waiting_count, 1)
        client.close()

        eventually(lambda: queue.waiting_count, 0)


def test_running_explain_analyze_over_http_is_listed_and_cancelled(server, queue, threads):
    text = f"EXPLAIN ANALYZE {ENDLESS}"
    running = threads.submit(httpx.post, f"{server.url}/ksql", json={"ksql": text}, trust_env=False, timeout=TIMEOUT_S)
    with postgres(server) as operator:
        (row,) = wait_until(lambda: listed(operator))
        cancelled = operator.execute("SELECT pg_cancel_backend(pid), pid FROM pg_stat_activity WHERE query = %s", [text]).fetchall()

    assert (row["statement"], cancelled) == (f"{text};", [(True, int(row["pid"]))])
    assert "The query was cancelled" in running.result(TIMEOUT_S).json()["message"]


def test_idle_cursors_free_their_slot_and_keep_their_rows_and_errors(server, queue):
    with postgres(server) as connection, postgres(server, "other") as other:
        connection.execute(f"BEGIN; DECLARE started CURSOR FOR {PAIRS}")
        first = connection.execute("FETCH 10 FROM started").fetchall()
        connection.execute(f"DECLARE unstarted CURSOR FOR {PAIRS}; DECLARE failing CURSOR FOR SELECT sum(1 / n) FROM numbers")

        assert other.execute(COUNT).fetchall() == [(300,)]
        assert [row["state"] for row in listed(other)] == ["IDLE"] * 3
        assert metric(server, "odradek_sql_idle_results_bytes") > buffered_result.MEMORY_BYTES_MAX
        rest = connection.execute("FETCH 5000 FROM started").fetchall() + connection.execute("FETCH ALL FROM started").fetchall()
        assert first + rest == connection.execute("FETCH 100000 FROM unstarted").fetchall() == [(n,) for n in range(90_000)]
        with pytest.raises(psycopg.errors.DivisionByZero):
            connection.execute("FETCH 1 FROM failing")


@pytest.mark.parametrize(("query", "limit"), [(PAIRS, "BLOCKING_S_MAX"), (ENDLESS, "STORING_S_MAX")], ids=["large", "slow"])
def test_idle_cursor_fails_when_it_blocks_others_and_cannot_be_stored(server, queue, monkeypatch, query, limit):
    def full_disk(*_):
        raise OSError("No space left on device")

    monkeypatch.setattr(buffered_result._File, "append", full_disk)
    monkeypatch.setattr(open_queries, limit, 0)
    with postgres(server) as connection, postgres(server, "other") as other:
        connection.execute(f"DECLARE c CURSOR WITH HOLD FOR {query}")

        assert other.execute(COUNT).fetchall() == [(300,)]
        with pytest.raises(psycopg.Error, match="while other queries waited for its slot"):
            connection.execute("FETCH 1 FROM c")


def test_hundred_simultaneous_queries_of_one_user_succeed_in_few_processes(kafka, tmp_path, monkeypatch):
    user = {"username": "bi", "algorithm": "sha256", "salt": "bi", "password_hash": password_hash("pw", "bi", "sha256")}
    permissions = [{"username": "bi", "operation": "Read", "resource": ".*"}]
    (tmp_path / "users.json").write_text(json.dumps({"users": [user], "permissions": permissions}))
    workers, take_worker, together = set(), jobs._take_worker, threading.Barrier(100)

    def take_counted_worker():
        workers.add(worker := take_worker())
        return worker

    def refresh(number):
        together.wait(TIMEOUT_S)
        with psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="bi", password="pw", dbname="standard") as connection:
            together.wait(TIMEOUT_S)
            return connection.execute("SELECT count(*) FROM numbers WHERE n < %s", [number]).fetchone()[0]

    jobs.close_idle_workers()
    monkeypatch.setattr(jobs, "_take_worker", take_counted_worker)
    options = {"access": AccessSettings(users=tmp_path / "users.json"), "postgres_port": 0}
    with sql_server(kafka.bootstrap, tmp_path / "state", {"ksql.service.id": "bi"}, **options) as server, ThreadPoolExecutor(100) as pool:
        assert list(pool.map(refresh, range(100))) == list(range(100))
    assert len(workers) <= 4


def test_embedded_program_can_open_more_results_than_there_are_slots(kafka, tmp_path):
    with connect(bootstrap=kafka.bootstrap, settings={SLOTS: 1, "state.dir": str(tmp_path), "ksql.service.id": "embedded"}) as sql:
        rows, table, last = (sql.execute("SELECT n FROM numbers ORDER BY n LIMIT 2") for _ in range(3))

        assert (rows.fetchall(), table.to_arrow().to_pydict(), last.fetchall()) == ([(0,), (1,)], {"n": [0, 1]}, [(0,), (1,)])
