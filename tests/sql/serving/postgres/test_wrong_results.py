"""In the standard dialect, a result that is known to be wrong fails on every route, and a risk is a warning."""

import asyncio
import json
import time
from contextlib import closing
from urllib.request import Request, urlopen

import pandas
import psycopg
import pytest
import sqlalchemy

import odradek.sql
from odradek.changes.readability import Condition, Reader, TableReport, decide
from odradek.client import Admin
from odradek.services.upstream.source_groups.offsets import Heartbeat, write_heartbeat, write_reason
from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE
from odradek.sql.runtime.databases import source_health
from odradek.sql.runtime.databases.source_health import Origin, finding_of
from tests.sql.standard.conftest import oracle as oracle
from tests.support.sql_server import sql_server

ALLOW = "SET 'ksql.query.allow.incomplete' = 'true'"
NOW_MS = 1_800_000_000_000


@pytest.fixture(scope="module")
def server(kafka, tmp_path_factory):
    with sql_server(kafka.bootstrap, tmp_path_factory.mktemp("state"), postgres_port=0) as running:
        yield running


def connect(server, database="standard"):
    return psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="ada", dbname=database, autocommit=True)


@pytest.fixture
def sql(server, monkeypatch):
    monkeypatch.setattr(source_health, "_AGE_S_MAX", 0.0)
    with connect(server) as connection:
        yield connection


def read(connection, query):
    """Return the rows and the warnings."""
    warnings = []

    def note(notice):
        warnings.append(notice.message_primary)

    connection.add_notice_handler(note)
    try:
        return connection.execute(query).fetchall(), " ".join(warnings)
    finally:
        connection.remove_notice_handler(note)


def failure(connection, query):
    with pytest.raises(psycopg.Error) as raised:
        connection.execute(query).fetchall()
    return raised.value


def listed_faults(server):
    """What `odradek status` reports, by view."""
    request = Request(f"{server.url}/ksql", json.dumps({"ksql": "SHOW VIEWS;"}).encode(), {"Content-Type": "application/json"})
    with urlopen(request) as response:
        return {view["name"]: view["fault"] for view in json.load(response)[0]["views"]}


def administer(kafka, request):
    async def run():
        async with Admin(kafka.bootstrap) as admin:
            await request(admin)

    asyncio.run(run())


def test_failed_expression_fails_every_read_until_its_row_is_corrected(server, sql):
    sql.execute("""
        CREATE TABLE lines (id int PRIMARY KEY, cents int, quantity int);
        INSERT INTO lines VALUES (1, 100, 1), (2, 600, 2);
        CREATE MATERIALIZED VIEW prices AS SELECT id, cents / quantity AS price FROM lines;
        CREATE MATERIALIZED VIEW total AS SELECT sum(price) AS total FROM prices;
        CREATE VIEW shown AS SELECT * FROM total;
        INSERT INTO lines VALUES (3, 9000, 0);
        REFRESH MATERIALIZED VIEW total""")
    queries = (
        "SELECT * FROM prices WHERE id = 1", "SELECT * FROM prices", "SELECT max(price) FROM prices", "SELECT * FROM total",
        "SELECT * FROM shown", "COPY (SELECT * FROM prices) TO STDOUT", "SELECT * FROM prices EMIT CHANGES LIMIT 1",
    )  # fmt: skip
    for query in queries:
        error = failure(sql, query)
        assert error.sqlstate == "22012", query
        assert "(division by zero)" in str(error)
        assert "Correct or delete the rows" in str(error)
        assert ALLOW in error.diag.message_hint
    engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: connect(server), poolclass=sqlalchemy.NullPool)
    with pytest.raises(Exception, match="division by zero"):
        pandas.read_sql("SELECT * FROM total", engine)
    with closing(odradek.sql.connect(server.url)) as http:
        result = http.execute("SELECT * FROM total")
        assert result.fetchall() == [(400,)]
        assert "Expressions that failed" in " ".join(result.warnings)
        with pytest.raises(SqlError, match="division by zero") as raised:
            http.execute("SET 'ksql.dialect' = 'standard'; SELECT * FROM total").fetchall()
        assert raised.value.sqlstate == "22012"
    with connect(server) as tolerant:
        tolerant.execute(ALLOW)
        rows, warnings = read(tolerant, "SELECT * FROM total")
    assert rows == [(400,)]
    assert "Expressions that failed" in warnings
    for view in ("PRICES", "TOTAL"):
        assert "(division by zero)" in listed_faults(server)[view]

    sql.execute("INSERT INTO lines VALUES (3, 9000, 9); REFRESH MATERIALIZED VIEW total")
    assert read(sql, "SELECT * FROM total") == ([(1400,)], "")
    assert listed_faults(server)["TOTAL"] is None


def test_read_that_shows_a_failed_row_fails_before_the_view_commits(sql):
    sql.execute("""
        CREATE TABLE parts (n int);
        CREATE MATERIALIZED VIEW shares AS SELECT count(*) AS n, sum(100 / n) AS total FROM parts;
        SELECT * FROM shares;
        INSERT INTO parts VALUES (0)""")

    def read_until_changed():
        while sql.execute("SELECT n FROM shares").fetchall() == [(0,)]:
            pass

    with pytest.raises(psycopg.errors.DivisionByZero):
        read_until_changed()


def test_deleted_or_unreadable_records_fail_a_query_but_retention_only_warns(kafka, sql):
    topic = kafka.create_topic("stock")
    topic.send('{"n": 1}', key="tea")
    administer(kafka, lambda admin: admin.alter_topic_settings(["stock"], {"retention.ms": 10**12}))
    sql.execute("CREATE TABLE stock (item text PRIMARY KEY, n int) WITH (KAFKA_TOPIC = 'stock', VALUE_FORMAT = 'JSON')")
    rows, warnings = read(sql, "SELECT sum(n) FROM stock")
    assert rows == [(1,)]
    assert "its retention will delete rows" in warnings

    topic.send("{", key="milk")
    error = failure(sql, "SELECT sum(n) FROM stock")
    assert (error.sqlstate, "cannot be read" in str(error)) == (INCOMPLETE, True)

    administer(kafka, lambda admin: admin.delete_records({odradek.client.TopicPartition("stock", 0): 2}))
    for query in ("SELECT sum(n) FROM stock", "SELECT * FROM stock EMIT CHANGES LIMIT 1"):
        assert "were deleted before they were read" in str(failure(sql, query))


def test_table_and_view_recover_when_an_unreadable_key_is_written_again(kafka, sql):
    sql.execute("""
        CREATE TABLE levels (item text PRIMARY KEY, n int) WITH (KAFKA_TOPIC = 'levels', VALUE_FORMAT = 'JSON', PARTITIONS = 1);
        CREATE MATERIALIZED VIEW level AS SELECT sum(n) AS n FROM levels""")
    queries, topic = ("SELECT sum(n) FROM levels", "SELECT * FROM level"), kafka.topic("levels")
    for key, value in (("tea", "{"), ("tea", "["), ("milk", '{"n": 1}')):
        topic.send(value, key=key)
    sql.execute("REFRESH MATERIALIZED VIEW level")
    assert ["cannot be read" in str(failure(sql, query)) for query in queries] == [True, True]

    topic.send('{"n": 2}', key="tea")
    sql.execute("REFRESH MATERIALIZED VIEW level")
    assert [read(sql, query) for query in queries] == [([(3,)], "")] * 2


def test_silent_source_warns_and_fails_only_after_a_limit(kafka, server, sql, monkeypatch):
    kafka.create_topic("app.orders").send('{"cents": 5}', key="a")
    administer(kafka, lambda admin: admin.alter_topic_settings(["app.orders"], {"cleanup.policy": "compact"}))
    sql.execute("""
        CREATE TABLE captured (id text PRIMARY KEY, cents int) WITH (KAFKA_TOPIC = 'app.orders', VALUE_FORMAT = 'JSON');
        CREATE MATERIALIZED VIEW revenue AS SELECT sum(cents) AS cents FROM captured""")
    queries = ("SELECT * FROM revenue", "SELECT sum(cents) FROM captured", 'SELECT sum(cents) FROM "app.orders"')

    def beat(silence_s):
        heartbeat = Heartbeat("app", int((time.time() - silence_s) * 1_000))
        administer(kafka, lambda admin: write_heartbeat(admin, ["app.orders", "app.missing"], heartbeat))

    beat(0)
    assert [read(sql, query) for query in queries] == [([(5,)], "")] * 3
    beat(45)
    for query in queries:
        assert "the connector app has been stopped or disconnected" in read(sql, query)[1]

    administer(kafka, lambda admin: write_reason(admin, "app.orders", "the connector app has failed", Condition.DOUBTFUL))
    assert "the connector app has failed" in str(failure(sql, queries[0]))
    administer(kafka, lambda admin: write_reason(admin, "app.orders", "it is being repaired"))
    assert "it is being repaired" in str(failure(sql, queries[0]))
    administer(kafka, lambda admin: write_reason(admin, "app.orders", ""))

    monkeypatch.setattr(Origin, "of", lambda source: Origin(source.topic, True, 40_000))
    sql.execute("CREATE VIEW reloads_the_catalog AS SELECT 1 AS n")
    with connect(server, "ksqldb") as lenient:
        for connection in (sql, lenient):
            assert "longer than the limit of 40 s" in str(failure(connection, queries[0]))
    beat(0)
    assert read(sql, queries[0])[0] == [(5,)]


@pytest.mark.parametrize(
    ("limit_ms", "heartbeat", "expected"),
    [
        (None, None, None),
        (60_000, None, "error"),
        (None, Heartbeat("app", NOW_MS - 30_000), None),
        (None, Heartbeat("app", NOW_MS - 30_001), "warning"),
        (60_000, Heartbeat("app", NOW_MS - 60_000), "warning"),
        (60_000, Heartbeat("app", NOW_MS - 60_001), "error"),
        (15_000, Heartbeat("app", NOW_MS - 16_000), "error"),
        (None, Heartbeat("app", NOW_MS, NOW_MS - 100), None),
        (None, Heartbeat("app", NOW_MS, NOW_MS - 9_000), "error"),
        (60_000, Heartbeat("app", NOW_MS, NOW_MS - 100), "error"),
    ],
)
def test_liveness(limit_ms, heartbeat, expected):
    verdicts = decide(TableReport("app.orders"), heartbeat and heartbeat.report(), Reader(limit_ms), NOW_MS)
    finding = next(map(finding_of, verdicts), None)
    assert (finding and ("error" if finding.sqlstate else "warning")) == expected


FAILING = (
    "1 / (n - 1)",
    "1.5 / (n - 1)",
    "1.5::float8 / (n - 1)",
    "n % 0",
    "2147483647 + n",
    "(n * 70000)::smallint",
    "(n * 1000)::numeric(3, 1)",
    "('x' || n)::int",
    "('division by zero' || n)::int",
    "('x' || n)::boolean",
    "('x' || n)::date",
    "('2024-13-0' || n)::date",
    "('x' || n)::interval",
    "('{' || n)::jsonb",
    "ln(n - 1.0)",
    "sqrt(-n::float8)",
    "substring('abc', 1, -n)",
    "split_part('a', ',', n - 1)",
    "(SELECT x FROM (VALUES (1), (2)) v(x) WHERE x >= n)",
    "1e308::float8 * (n + 9)",
    "width_bucket(1.0, 0, 1, n - 1)",
)


def test_errors_have_the_sqlstate_of_postgres(sql, oracle):
    queries = [f"SELECT {expression} FROM (VALUES (1)) t(n)" for expression in FAILING]
    assert {query: failure(sql, query).sqlstate for query in queries} == {query: failure(oracle, query).sqlstate for query in queries}
