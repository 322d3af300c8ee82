"""The route of a read, and the life of its plan. `make sql-reads` compares many more statements with PostgreSQL."""

import time
from collections import Counter
from types import SimpleNamespace

import psycopg
import pytest

from odradek.sql import connect
from odradek.sql.errors import SqlError
from odradek.sql.serving.reads import client_queries, plans
from odradek.sql.serving.reads.rows.row_runs import ROWS_MAX
from odradek.testing import Kafka
from tests.sampling import random_seed
from tests.sql.serving.reads.route_comparison import compare_views
from tests.sql.standard.conftest import oracle  # noqa: F401
from tests.support.polling import eventually, wait_until
from tests.support.sql_server import BROKER_SETTINGS, sql_server

pytestmark = pytest.mark.timeout(600)

SMALL_READS = [
    ("constant", "SELECT {}::int + 1, 'a'", [(8, "a")]),
    ("lookup", "SELECT id, cents * 2 FROM v WHERE id = {} AND cents >= 0", [(7, 14)]),
    ("lookup", 'SELECT "v"."id" FROM "v" WHERE "v"."id" IN ({}, 9) ORDER BY "v"."id" DESC LIMIT 1', [(9,)]),
    ("lookup", "SELECT b.id FROM v b JOIN v a ON b.id = a.customer WHERE a.id = {}", [(7,)]),
    ("lookup", "SELECT EXISTS (SELECT 1 FROM plain WHERE id = {})", [(True,)]),
    ("index", "SELECT count(*), sum(cents) FROM v WHERE customer = {}", [(3, 1_521)]),
    ("index", "SELECT id, rank() OVER (ORDER BY id DESC) FROM v WHERE customer = {} ORDER BY id LIMIT 1", [(7, 3)]),
]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with Kafka(BROKER_SETTINGS) as kafka, sql_server(kafka.bootstrap, tmp_path_factory.mktemp("routes"), postgres_port=0) as server:
        with connected(server) as client:
            client.execute("CREATE TABLE t (id int PRIMARY KEY, customer int, cents int)")
            with client.cursor().copy("COPY t FROM STDIN") as copy:
                for key in range(ROWS_MAX + 100):
                    copy.write_row((key, key % 500, key))
            client.execute("CREATE MATERIALIZED VIEW v AS SELECT * FROM t; CREATE INDEX by_customer ON v (customer)")
            client.execute("CREATE VIEW plain AS SELECT id FROM v")
        yield server


def connected(server):
    return psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="ada", dbname="standard", autocommit=True)


@pytest.fixture
def client(server):
    with connected(server) as client:
        yield client


def route_of(client, text):
    return next(line for (line,) in client.execute(f"EXPLAIN {text}") if line.startswith("Route: ")).removeprefix("Route: ")


def without_parsing(server, read):
    """Repeat a read until its connection answers it from the plan, and return that result."""
    queries = server.engine.client_queries

    def attempt():
        # After a pause, the first read refreshes the checks.
        read()
        before = queries.at_hand_count, queries.parse.cache_info()
        result = read()
        return queries.at_hand_count > before[0] and queries.parse.cache_info() == before[1] and [result]

    return wait_until(attempt)[0]


def test_generated_reads_equal_postgresql_on_every_route(oracle):  # noqa: F811
    differences, counts = compare_views(oracle, random_seed(), 16)
    assert differences == []
    assert counts["lookup"] + counts["index"] > 0


@pytest.mark.parametrize(("route", "text", "expected"), SMALL_READS)
def test_small_read_reuses_its_plan_for_other_values_and_never_needs_duckdb(server, client, monkeypatch, route, text, expected):
    monkeypatch.setattr(client_queries, "run_query", None)
    assert route_of(client, text.format(7)) == route
    for read in (
        lambda key: client.execute(text.format(key), prepare=False).fetchall(),
        lambda key: client.execute(text.format("%s"), [key], prepare=True).fetchall(),
    ):
        keys = iter(range(10, 500))
        without_parsing(server, lambda: read(next(keys, 10)))  # noqa: B023
        assert read(7) == expected


@pytest.mark.parametrize(
    ("route", "text"),
    [
        ("column scan", "SELECT id + 1 FROM v WHERE cents = 7"),
        ("DuckDB", "SELECT count(*) FROM v WHERE cents = 7"),
        ("DuckDB", "SELECT * FROM t WHERE id = 7"),
        ("follow", "SELECT * FROM v WHERE id = 7 EMIT CHANGES"),
    ],
)
def test_explain_names_the_route(client, route, text):
    assert route_of(client, text) == route


def test_plan_takes_another_route_only_for_the_run_that_finds_many_rows(server, client):
    text, counts = "SELECT count(*) FROM v WHERE customer < {}", server.engine.client_queries.route_counts
    wait_until(lambda: route_of(client, f"ANALYZE {text.format(1)}") == "index")
    before = Counter(counts)
    assert [client.execute(text.format(end)).fetchall() for end in (1, 500, 2)] == [[(3,)], [(ROWS_MAX + 100,)], [(6,)]]
    assert counts - before == {"index": 2, "DuckDB": 1}
    assert route_of(client, f"ANALYZE {text.format(500)}") == "DuckDB"
    assert len(client.execute("SELECT id FROM v WHERE customer < 500").fetchall()) == ROWS_MAX + 100


def test_error_of_a_reused_plan_quotes_its_own_values(client):
    for key in (3, 4):
        with pytest.raises(psycopg.errors.DivisionByZero, match=rf"v.id = {key}\)"):
            client.execute(f"SELECT id FROM v WHERE id = {key} AND 1 / (cents - id) = 0")


def test_equal_literals_are_not_confused(server, client):
    text = "SELECT {}, {}, (SELECT cents FROM v WHERE id = {}), (SELECT cents FROM v WHERE id = {}) LIMIT {}"
    without_parsing(server, lambda: client.execute(text.format(1, 1, 1, 1, 1), prepare=False).fetchall())
    assert client.execute(text.format(2, 1, 3, 1, 1)).fetchall() == [(2, 1, 3, 1)]
    assert client.execute(text.format(1, 1, 1, 1, 0)).fetchall() == []


def test_plan_reads_the_clock_of_each_transaction(server, client):
    def now():
        return client.execute("SELECT now() FROM (SELECT 1) s WHERE false UNION ALL SELECT now()", prepare=False).fetchone()[0]

    def constant_now():
        return client.execute("SELECT now()", prepare=False).fetchone()[0]

    first = without_parsing(server, constant_now)
    assert first < now() < constant_now() < now()
    with client.transaction():
        assert without_parsing(server, constant_now) == now() == constant_now()


def test_plan_ends_with_the_year(server, client, monkeypatch):
    def read():
        return client.execute("SELECT 26", prepare=False).fetchall()

    without_parsing(server, read)
    next_year_s, parse = time.time() + 366 * 86_400, server.engine.client_queries.parse
    for module in (client_queries, plans):
        monkeypatch.setattr(module, "time", SimpleNamespace(**vars(time) | {"time": lambda: next_year_s}))
    before = parse.cache_info(), server.engine.client_queries.plans.reuse_count
    assert read() == [(26,)]
    assert (parse.cache_info() != before[0], server.engine.client_queries.plans.reuse_count) == (True, before[1])


def test_plan_follows_settings_and_definitions(server, client):
    def read():
        return client.execute("SELECT to_timestamp(x)::text FROM changing WHERE id = 1", prepare=False).fetchone()[0]

    for column, zone, expected in (("0", "UTC", "00:00:00+00"), ("0", "Asia/Tokyo", "09:00:00+09"), ("cents", "Asia/Tokyo", "09:00:01+09")):
        if column != "0" or zone == "UTC":
            with connected(server) as other:
                other.execute(f"CREATE OR REPLACE VIEW changing AS SELECT id, {column} AS x FROM v")
        if column == "0":
            client.execute(f"SET TIME ZONE '{zone}'")
        assert read() == f"1970-01-01 {expected}"
        assert without_parsing(server, read) == f"1970-01-01 {expected}"


def test_warning_of_a_view_reaches_every_read(server, client):
    client.execute("CREATE TABLE expiring (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='expiring', FORMAT='JSON', PARTITIONS=1)")
    client.execute("CREATE MATERIALIZED VIEW warned AS SELECT * FROM expiring; REFRESH MATERIALIZED VIEW warned")
    (runner,) = (runner for runner in server.engine.queries.runners.values() if runner.view and runner.view.name == "WARNED")
    notices = []
    client.add_notice_handler(lambda notice: notices.append(notice.message_primary))

    def read():
        notices.clear()
        client.execute("SELECT * FROM warned WHERE id = 1", prepare=False)
        return [notice.partition(": ")[2] for notice in notices]

    async def update_warnings():
        pass

    assert without_parsing(server, read) == []
    runner.update_warnings, runner.warnings = update_warnings, ["it is doubtful"]
    assert read() == without_parsing(server, read) == ["it is doubtful"]
    runner.warnings = []
    assert read() == []


@pytest.fixture(scope="module")
def ksqldb(server):
    with connect(server.url) as sql:
        sql.execute("CREATE TABLE k_rows (id INT PRIMARY KEY, n INT, KSQL_COL_0 INT) WITH (KAFKA_TOPIC='k', FORMAT='JSON', PARTITIONS=1)")
        sql.execute("INSERT INTO k_rows VALUES (1, 5, 6), (2, 0, 0)")
        sql.execute("SET 'auto.offset.reset' = 'earliest'")
        sql.execute("CREATE TABLE k AS SELECT * FROM k_rows")
        eventually(lambda: len(list(sql.execute("SELECT * FROM k"))), 2)
        yield sql


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("* FROM k WHERE id = NULL", "Primary key columns can not be NULL: ID"),
        ("* FROM k WHERE id IN (2, 'x')", "'x' can not be converted to the type of the key column: ID INTEGER KEY"),
        ("* FROM k WHERE id = 1 AND n = 'x'", "Error in WHERE expression: Cannot compare N (INTEGER) to 'x' (STRING) with EQUAL."),
        ("* FROM k WHERE id = 1 AND missing = 1", "Error in WHERE expression: Column 'MISSING' cannot be resolved."),
        ("`id` FROM k", "Column 'id' cannot be resolved."),
        ("x.id FROM k", "'X' is not a valid stream/table name or alias."),
        ("*, n FROM k", "Duplicate value columns found in schema: `N`"),
        ("NULL FROM k", "Can't infer a type of null. Please explicitly cast it to a required type."),
        ("WINDOWSTART FROM k", "Cannot use WINDOWSTART/WINDOWEND on non-windowed source"),
    ],
)
def test_pull_query_has_ksqldbs_errors(ksqldb, text, message):
    with pytest.raises(SqlError) as error:
        list(ksqldb.execute(f"SELECT {text}"))
    assert error.value.message == message


def test_pull_query_has_ksqldbs_names_and_warnings(ksqldb):
    result = ksqldb.execute("SELECT n + 1, k.id, x.KSQL_COL_0, n * 2 FROM k x WHERE id = 1")
    assert [column.name for column in result.columns] == ["KSQL_COL_1", "ID", "KSQL_COL_0", "KSQL_COL_2"]
    assert list(result) == [(6, 1, 6, 10)]
    for key, warnings in ((1, []), (2, ["Error evaluating predicate ((ID = 2) AND ((10 / N) > 9)): / by zero"])):
        result = ksqldb.execute(f"SELECT id FROM k WHERE id = {key} AND 10 / n > 9")
        assert (list(result), result.warnings) == ([], [f"An expression failed and became NULL: {text}" for text in warnings])
