"""Progress, cancellation and Arrow results of ad hoc queries on a server, and key ranges of pull queries."""

import json
from datetime import datetime
from decimal import Decimal

import httpx
import pytest

from odradek.client.blocking import Producer
from odradek.sql import SqlError, connect
from odradek.sql.serving.reads import tables
from odradek.testing import Kafka
from tests.support.polling import eventually
from tests.support.sql_server import BROKER_SETTINGS, sql_server

ENDLESS = "SELECT SUM((a.n + b.n + c.n + d.n) % 7) FROM {0} a, {0} b, {0} c, {0} d"
TYPED = "SELECT n, 1.5 d, FROM_UNIXTIME(0) t, ARRAY[STRUCT(s := 'ü')] a FROM numbers ORDER BY n"
TYPED_ROWS = [{"N": n, "D": Decimal("1.5"), "T": datetime(1970, 1, 1), "A": [{"S": "ü"}]} for n in range(5000)]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with Kafka(BROKER_SETTINGS) as kafka:
        with Producer(kafka.bootstrap) as producer:
            kafka.create_topic("numbers", partitions=1)
            producer.send_many("numbers", [b'{"n": %d}' % n for n in range(5000)])
        with sql_server(kafka.bootstrap, tmp_path_factory.mktemp("state"), {"ksql.query.adhoc.max.concurrent": 1}) as running:
            connect(running.url).execute("CREATE STREAM declared (n BIGINT) WITH (KAFKA_TOPIC = 'numbers', VALUE_FORMAT = 'JSON')")
            yield running


def test_result_arrives_as_arrow(server, monkeypatch):
    monkeypatch.delattr("odradek.sql.serving.reads.running.rows_of")
    with connect(server.url) as sql:
        assert list(sql.execute(TYPED).dicts()) == TYPED_ROWS
        monkeypatch.setattr("odradek.sql.engines.duck.storage.rows_of", None)
        assert sql.execute(TYPED).to_arrow().to_pylist() == TYPED_ROWS
        assert sql.execute("SELECT n FROM numbers WHERE n < 0").to_arrow().to_pydict() == {"N": []}


def test_result_becomes_a_polars_frame(server):
    pytest.importorskip("polars")
    assert connect(server.url).execute(TYPED).to_polars().to_dicts() == TYPED_ROWS


@pytest.mark.parametrize("source", ["numbers", "declared"])
def test_progress_precedes_the_first_row_and_an_interrupt_frees_the_server(server, source):
    def interrupt(text):
        if text == "scanned 20,000 of 20,000 records (100%)":
            raise KeyboardInterrupt

    with connect(server.url) as sql:
        sql.backend.on_progress = interrupt
        with pytest.raises(KeyboardInterrupt):
            sql.execute(ENDLESS.format(source)).fetchall()
    eventually(lambda: httpx.post(f"{server.url}/query", json={"ksql": "SELECT 1"}, trust_env=False, timeout=60).status_code, 200)


def test_rows_and_errors_can_follow_progress(server, monkeypatch):
    monkeypatch.setattr("odradek.sql.serving.reads.running.PROGRESS_INTERVAL_S", 0)
    with connect(server.url) as sql:
        assert sql.execute("SELECT MAX(n) FROM numbers").fetchall() == [(4999,)]
        with pytest.raises(SqlError, match="'MISSING' cannot be resolved"):
            sql.execute("SELECT missing FROM numbers")


def test_close_query_interrupts_a_query_that_has_no_rows_yet(server):
    with (
        httpx.Client(base_url=server.url, trust_env=False, timeout=60) as http,
        http.stream("POST", "/query-stream", json={"sql": ENDLESS.format("declared")}) as response,
    ):
        lines = map(json.loads, response.iter_lines())
        http.post("/close-query", json={"queryId": next(lines)["queryId"]})
        assert [one["message"] for one in lines] == ["The query was cancelled, so its result is incomplete."]


@pytest.mark.parametrize(
    ("kind", "key_format", "window", "keys"),
    [
        ("INT", "KAFKA", "", [-(2**31), -300, -1, 0, 256, 2**31 - 1]),
        ("STRING", "KAFKA", "WINDOW TUMBLING (SIZE 1 HOUR)", ["", "a", "ab", "b", "ü", "😀"]),
        ("BIGINT", "JSON", "", [-10, -9, 0, 9, 10, 200]),
    ],
)
def test_key_range_reads_only_its_part_of_an_ordered_store(server, monkeypatch, kind, key_format, window, keys):
    read, rows_of = [], tables._rows
    monkeypatch.setattr(tables, "_rows", lambda running, entries: read.extend(entries) or rows_of(running, entries))
    conditions = {
        "k BETWEEN {1} AND {4}": keys[1:5],
        "{1} >= k": keys[:2],
        "k >= {2} AND k > {0} AND n = 1": keys[2:],
        "k = {3} OR k >= {4}": keys[3:],
        "k > {4} AND k < {1}": [],
    }
    with connect(server.url) as sql:
        sql.execute(
            f"CREATE STREAM s_{kind} (k {kind} KEY, v INT) "
            f"WITH (KAFKA_TOPIC = '{kind}', KEY_FORMAT = '{key_format}', VALUE_FORMAT = 'JSON', PARTITIONS = 2);"
            f"CREATE TABLE t_{kind} AS SELECT k, COUNT(*) n FROM s_{kind} {window} GROUP BY k;"
            f"INSERT INTO s_{kind} VALUES {', '.join(f'({one!r}, 1)' for one in keys)}"
        )
        eventually(lambda: len(sql.execute(f"SELECT k FROM t_{kind}").fetchall()), len(keys))
        sql.execute("SET 'ksql.query.pull.table.scan.enabled' = 'false'")
        for condition, expected in conditions.items():
            read.clear()
            assert sorted(key for (key,) in sql.execute(f"SELECT k FROM t_{kind} WHERE {condition.format(*map(repr, keys))}")) == expected
            assert len(read) == len(expected if key_format == "KAFKA" else keys)
