"""The standard dialect in a running server, with the same statements in PostgreSQL as the reference."""

import json
from pathlib import Path

import psycopg
import pytest

from odradek.testing import Kafka
from tests.support.sql_server import BROKER_SETTINGS, sql_server

EVENTS = [
    {
        "ID": 1,
        "userId": "7",
        "at": "2024-03-30T23:30:00.000001Z",
        "day": "2024-03-01",
        "n": 0,
        "took": "PT9.5S",
        "doc": {"USD": 1, "a": {"bC": "2024-01-01T10:00:00Z"}},
    },
    {
        "ID": 2,
        "userId": "x",
        "at": "2024-03-31T05:00:00+02:00",
        "day": "2024-02-29",
        "n": 7,
        "took": "PT100S",
        "doc": {"USD": 2, "a": {"bC": "2024-01-02T10:00:00Z"}},
    },
    {"ID": 3, "userId": "12", "at": "2024-03-31 22:00:00+00", "day": None, "n": None, "took": "PT-1.5S", "doc": None},
]
SALES = 'sales (id BIGINT PRIMARY KEY, "SKU" VARCHAR(9), größe NUMERIC, price NUMERIC(6, 2), seen TIMESTAMP, paid TIMESTAMPTZ, extra JSONB)'
INSERT = (
    """INSERT INTO sales VALUES (1, 'a', 1.50, 1.005, '2024-05-02 12:00:00.123456+05', '2024-05-02 00:30', '{"b":1,"a":[2.0]}'), """
    "(2.4, 5, '1.5', 3, timestamptz '2024-01-01 00:00Z', date '2024-10-27', NULL), (3, NULL, NULL, NULL, 'infinity', NULL, '\"s\"')"
)
MAINTAINED = [
    'SELECT "ID", "userId", at, day, took, n / 2.0 FROM events WHERE NOT (n = 7) OR n IS NULL',
    "SELECT date_trunc('day', at), count(*), avg(n), sum(n), max(took) FROM events WHERE at > '2024-03-31 00:30' GROUP BY 1",
    "SELECT *, paid::date AS day, extra -> 'a' AS a, paid + '1 day' AS later FROM sales",
]
QUERIES = [
    "SELECT row_to_json(s), jsonb_set(extra, '{b}', '2') FROM sales s WHERE id = 1",
    "SELECT id FROM sales WHERE (id, price) > (1, 2)",
    "VALUES (1, 'a')",
    "TABLE sales",
    "SELECT doc ->> 'USD', doc -> 'a' ->> 'bC', doc -> 'a', doc #>> '{a,bC}', doc@>'{\"USD\": 1}' FROM events",
    "SELECT count(*), count(n), sum(14 / n) FILTER (WHERE n <> 0), stddev(n), string_agg(DISTINCT \"userId\", ',') FROM events",
    "SELECT n FROM events WHERE n <> 0 AND 14 / n = 2",
    'SELECT n FROM events WHERE "userId" ~ \'^\\d+$\' AND "userId"::int = 7',
    'SELECT n FROM events e JOIN sales s ON e."ID" = s.id WHERE lower("userId") ~ \'^\\d+$\' AND "userId"::numeric::int = 7',
    "SELECT d::date, count(e.at) FROM generate_series(date '2024-03-30', '2024-04-01', '1 day') d "
    "LEFT JOIN events e ON at::date = d GROUP BY 1",
    "SELECT floor(extract(epoch FROM at) / 3600) * 3600 AS time, to_char(at, 'YYYY-MM-DD HH24 TZ') FROM events "
    "ORDER BY 1 DESC LIMIT 2::bigint",
    'SELECT id, "ID" FROM (SELECT 1 AS "ID", 2 AS id) AS s',
    "SELECT k / 2 FROM (SELECT 1 AS k) a JOIN (SELECT 1.0 AS k) b USING (k)",
    "SELECT a.id FROM (sales a INNER JOIN sales b ON ((a.größe = b.größe))) WHERE (a.id, b.id) IN ((1, 2), (3, 3))",
    "WITH RECURSIVE r (n) AS (SELECT 1.0 UNION ALL SELECT n + 0.5 FROM r WHERE n < 2) SELECT * FROM r",
    "SELECT key, item FROM sales, jsonb_each(extra), jsonb_array_elements(extra -> 'a') item WHERE id = 1",
    "SELECT * FROM unnest(ARRAY['a', 'b']) WITH ORDINALITY",
    "SELECT now() = now(), current_date = now()::date, E'a''\\n', $x$a$x$, -2 ^ 2, 1<-2, interval '3' day, make_interval(days => 2) AS end",
    "SELECT percentile_disc(0.07) WITHIN GROUP (ORDER BY n DESC) FROM generate_series(1, 100) AS n",
    "SELECT sales.id, größe, extra, count(n) FROM sales LEFT JOIN events ON n > price GROUP BY sales.id ORDER BY seen",
    "SELECT percentile_cont(.25) WITHIN GROUP (ORDER BY x) FROM unnest('{-3.5,0.1,NULL,2.5,1e15}'::float8[]) AS x",
    "SELECT percentile_cont(.37) WITHIN GROUP (ORDER BY a * b) FROM generate_series(1, 30) a, generate_series(1, 300) b",
    "SELECT to_date(m, 'Month'), to_char(to_date(m, 'Month'), 'MM Dy'), extract(month FROM to_date(m, 'Month')), "
    "rank() OVER (ORDER BY to_date(m, 'Month')) FROM unnest(ARRAY['March', 'january', 'DECEMBER']) AS m",
    r"SELECT regexp_replace('ärger über_all, 東京 b', '\m(\w)', '<\1>', 'g'), 'größe' ~* '\mGRÖ\Y', regexp_count('a b  é', '\y')",
    "SELECT NULL, price, seen FROM sales WHERE id = ANY('{1,3}')",
]


@pytest.fixture(scope="module")
def kafka():
    with Kafka(BROKER_SETTINGS) as running:
        topic = running.create_topic("events")
        for event in EVENTS:
            topic.send(json.dumps(event))
        yield running


def connect(server, database="standard"):
    options = "-c TimeZone=Europe/Berlin" if database == "standard" else ""
    return psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="ada", dbname=database, autocommit=True, options=options)


@pytest.fixture(scope="module")
def server(kafka, oracle, tmp_path_factory):
    oracle.execute(f"SET TIME ZONE 'Europe/Berlin'; CREATE TABLE {SALES}; {INSERT}")
    oracle.execute('CREATE TABLE events ("ID" bigint, "userId" text, at timestamptz, day date, n bigint, took interval, doc jsonb)')
    oracle.execute("INSERT INTO events SELECT * FROM json_populate_recordset(NULL::events, %s)", [json.dumps(EVENTS)])
    directory = tmp_path_factory.mktemp("state")
    with sql_server(kafka.bootstrap, directory, postgres_port=0) as first, connect(first) as session:
        session.execute(f"CREATE TABLE {SALES} WITH (KAFKA_TOPIC = 'sales-log', FORMAT = 'JSON', PARTITIONS = 1)")
        for number, query in enumerate(MAINTAINED):
            session.execute(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
    # The second server has the dialect and the zone of these statements only from the command topic.
    with sql_server(kafka.bootstrap, directory, postgres_port=0) as second, connect(second) as session:
        session.execute(INSERT)
        for number in range(len(MAINTAINED)):
            session.execute(f"REFRESH MATERIALIZED VIEW v{number}")
        yield second


@pytest.fixture
def session(server, oracle):
    oracle.execute("SET TIME ZONE 'Europe/Berlin'")
    with connect(server) as opened:
        yield opened


def answer(connection, query):
    result = connection.execute(query).pgresult
    header = [(result.fname(index), {1043: 25}.get(result.ftype(index), result.ftype(index))) for index in range(result.nfields)]
    return header, sorted(([result.get_value(row, index) for index in range(result.nfields)] for row in range(result.ntuples)), key=repr)


@pytest.mark.parametrize("query", MAINTAINED + QUERIES)
def test_query_equals_postgresql(session, oracle, query):
    assert answer(session, query) == answer(oracle, query)


@pytest.mark.parametrize("number", range(len(MAINTAINED)))
def test_view_keeps_its_dialect_and_zone_after_a_restart(session, oracle, number):
    expected = answer(oracle, MAINTAINED[number])
    assert answer(session, f"SELECT * FROM v{number}") == expected


@pytest.mark.parametrize("condition", ["id = 1", "id = '2'", "id = 1.4", "id IN (1, 3)", "id = ANY('{1,2}')", "id = 1 AND paid < now()"])
def test_lookup_by_key_needs_no_scan(session, oracle, condition, monkeypatch):
    monkeypatch.delattr("odradek.sql.serving.reads.tables.Tables.scan")
    query = f'SELECT "SKU", größe, price::int, log(100) FROM v2 WHERE {condition}'
    assert answer(session, query) == answer(oracle, query.replace("v2", "sales"))


def test_lookup_by_time_reads_the_literal_in_the_session_zone(session, monkeypatch):
    monkeypatch.delattr("odradek.sql.serving.reads.tables.Tables.scan")
    assert session.execute("SELECT count FROM v1 WHERE date_trunc = '2024-03-31'").fetchall() == [(2,)]


@pytest.mark.parametrize("source", ["sales", "v2"])
def test_push_query_follows_the_dialect(session, oracle, source):
    query = 'SELECT id, "SKU", paid::date, größe::int AS "N" FROM {} WHERE id = 1'
    header, rows = answer(session, query.format(source) + " EMIT CHANGES LIMIT 1")
    assert (header[:4], [row[:4] for row in rows]) == answer(oracle, query.format("sales"))


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("SELECT 1 / n FROM events", "division by zero"),
        ("SELECT 1 / (id - 1) FROM v2 WHERE id = 1", "division by zero"),
        ("SELECT 1 / (id - 1) FROM v2 EMIT CHANGES LIMIT 3", "division by zero"),
        ("SELECT price, count(*) FROM sales GROUP BY price EMIT CHANGES", "cannot group or join"),
        ("INSERT INTO sales (id, price) VALUES (9, 10000)", "numeric field overflow"),
        ("SELECT doc ->> 'usd' FROM events", "Could not find the key"),
        ("SELECT doc ? 'USD' FROM events", "absent key"),
        ("SELECT doc -> 'USD' IS NULL FROM events", "absent key"),
        ("WITH r AS (SELECT random()) SELECT * FROM r a, r b", "only once"),
    ],
)
def test_failure_is_an_error(session, statement, message):
    with pytest.raises(psycopg.Error, match=message):
        session.execute(statement)


def test_rowtime_is_an_instant(session):
    recent = "rowtime > now() - interval '30 min' AND rowtime > localtimestamp - interval '30 min' AND rowtime > '2020-01-01'"
    assert session.execute(f"SELECT count(date_trunc('day', rowtime)) FROM events WHERE {recent}").fetchall() == [(3,)]


def test_ksqldb_dialect_reads_the_types_of_a_standard_view(server):
    with connect(server, "odradek") as session:
        query = "SELECT COUNT(*), SUM(größe) * 2 FROM v2 WHERE größe > 1 AND paid > '2024-05-01T22:00:00' AND paid < NOW() GROUP BY größe"
        assert session.execute(query).fetchall() == [(2, 6)]


def test_documented_query_equals_postgresql(session, oracle):
    page = (Path(__file__).parents[3] / "docs/reference/sql-standard.md").read_text()
    setting, query, _ = page.split("```")[1].removeprefix("sql").split(";")
    session.execute(setting)
    assert answer(session, query) == answer(oracle, query)


def test_declaring_a_type_that_postgresql_rounds_warns(session):
    notices = []
    session.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    session.execute("CREATE STREAM wide (a TIMESTAMP(0), b REAL, c CHAR(3), d TIME, e UUID) WITH (KAFKA_TOPIC = 'events', FORMAT = 'JSON')")
    assert [one.split()[2] for one in notices if "not rounded" in one] == ["a", "c", "e"]


def test_debezium_table_warns_of_types_that_change_events_lack(session):
    notices = []
    session.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    session.execute("""CREATE TABLE captured (id int PRIMARY KEY, a text, b text[], c float8, d numeric, e numeric(5, 2), f interval)
        WITH (KAFKA_TOPIC = 'captured', PARTITIONS = 1, FORMAT = 'JSON', ENVELOPE = 'DEBEZIUM')""")
    for subject, columns in {"char(n)": "a, b", "A real": "c", "trailing zeros": "d", "interval.handling.mode": "f"}.items():
        assert [one.rpartition(": ")[2] for one in notices if subject in one] == [f"{columns}."]


@pytest.mark.parametrize(
    ("prepare", "execute"),
    [
        ("p AS SELECT id FROM sales", "p"),
        ("p AS SELECT id, $2 || 'x' FROM sales WHERE id > $1", "P (2 - 1, NULL)"),
        ("p (int, numeric(4, 1)) AS SELECT $1, -$2, id FROM sales ORDER BY id LIMIT $1", "p (1.6, 2.25)"),
        ('"P" (bigint[], timestamptz) AS SELECT id, $2 FROM sales WHERE id = ANY($1)', """"P" (ARRAY[1, 3], date '2024-10-27')"""),
        ("p (float8) AS SELECT $1 = $1", "p (random())"),
        ("p (text) AS SELECT $1, '$1'", "p (lower('A,)'))"),
    ],
)
def test_execute_equals_postgresql(session, oracle, prepare, execute):
    for connection in (session, oracle):
        connection.execute(f"DEALLOCATE ALL; PREPARE {prepare}")
    expected = answer(oracle, f"EXECUTE {execute}")
    assert answer(session, f"EXECUTE {execute}") == expected
    # This uses the extended protocol.
    assert len(session.execute(f"EXECUTE {execute}", binary=True).fetchall()) == len(expected[1])


@pytest.mark.parametrize(
    "statement",
    ["PREPARE p AS SELECT 2", "PREPARE q AS SELECT * FROM absent", "PREPARE q AS BEGIN", "EXECUTE q", "EXECUTE p", "EXECUTE p (1, 2)"],
)
def test_invalid_prepare_or_execute_has_postgresql_sqlstate(session, oracle, statement):
    states = []
    for connection in (session, oracle):
        connection.execute("DEALLOCATE ALL; PREPARE p (int) AS SELECT $1")
        with pytest.raises(psycopg.Error) as raised:
            connection.execute(statement)
        states.append(raised.value.sqlstate)
    assert states[0] == states[1]


def test_execute_inserts_within_a_transaction(session):
    session.execute("CREATE TABLE notes (id int PRIMARY KEY, note text); PREPARE add_note AS INSERT INTO notes VALUES ($1, $2)")
    session.execute("BEGIN; EXECUTE add_note (1, 'dropped'); ROLLBACK")
    assert session.execute("EXECUTE add_note (2, 'it''s kept')").statusmessage == "INSERT 0 1"
    assert session.execute("SELECT * FROM notes").fetchall() == [(2, "it's kept")]


def test_explain_accepts_postgresql_options_and_names_those_without_details(session):
    notices = []
    session.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    query = "SELECT count(*) FROM events"
    assert answer(session, f"EXPLAIN (ANALYZE off, COSTS false, FORMAT TEXT) {query}") == answer(session, f"EXPLAIN {query}")
    assert answer(session, f"EXPLAIN (ANALYZE, BUFFERS) {query}") == answer(session, f"EXPLAIN ANALYZE {query}")
    assert [notice for notice in notices if "details" in notice] == ["Plans have no further details for BUFFERS."]
    with pytest.raises(psycopg.Error, match="only FORMAT TEXT"):
        session.execute(f"EXPLAIN (FORMAT JSON) {query}")


def notices_of(session, query):
    notices = []
    session.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    session.execute(query)
    return notices


def test_pg_typeof_names_the_type_of_a_cast(session, oracle):
    casts = "1::smallint 1::int 1+1 id::int2 id::int 'a'::varchar 'a'::text id::varchar(3) id::varchar id::text '{a}'::varchar(2)[]"
    query = f"SELECT {', '.join(f'pg_typeof({cast})::text' for cast in casts.split())}, pg_typeof(id)::text FROM sales"

    assert answer(session, query) == answer(oracle, query)
    assert notices_of(session, query) == []


@pytest.mark.parametrize("argument", ["1::nosuch", "nosuch(1)", "'x'::int", "1 / 0", "true + 1"])
def test_pg_typeof_reports_the_error_of_its_argument(session, oracle, argument):
    errors = []
    for connection in (session, oracle):
        with pytest.raises(psycopg.Error) as raised:
            connection.execute(f"SELECT pg_typeof({argument})")
        errors.append(raised.value.sqlstate)

    assert errors[0] == errors[1]


@pytest.mark.parametrize("argument", ["NULL", "coalesce(NULL, NULL)", "CASE WHEN id = 1 THEN NULL END", "NULL::int"])
def test_pg_typeof_names_the_type_of_a_null(session, oracle, argument):
    query = f"SELECT pg_typeof({argument})::text FROM sales"

    assert answer(session, query) == answer(oracle, query)


@pytest.mark.parametrize("argument", ["small", "label", "-(1::smallint)", "'{1}'::smallint[]", "(SELECT 1::smallint)", "(SELECT NULL)"])
def test_pg_typeof_fails_if_the_type_may_be_narrower(session, argument):
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="smallint"):
        session.execute(f"SELECT pg_typeof({argument}) FROM (SELECT 1::smallint AS small, 'a'::varchar AS label) q")


@pytest.mark.parametrize("call", ["unnest(ARRAY[1], ARRAY[2])", "jsonb_each('{}')", "jsonb_to_recordset('[]')"])
def test_with_ordinality_is_rejected_for_several_columns(session, call):
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="WITH ORDINALITY is supported only for a function with one column"):
        session.execute(f"SELECT * FROM {call} WITH ORDINALITY")


def test_persistent_query_of_a_view_fails_without_naming_another_dialect(session):
    with pytest.raises(psycopg.Error, match="A persistent query cannot read the materialized view") as raised:
        session.execute("CREATE TABLE copied AS SELECT * FROM v0 EMIT CHANGES")

    assert "ksqlDB" not in str(raised.value)


def test_with_ordinality_of_a_value_that_is_not_an_array_names_unnest(session):
    with pytest.raises(psycopg.errors.UndefinedFunction, match=r"unnest\(integer\) does not exist"):
        session.execute("SELECT * FROM unnest(5) WITH ORDINALITY")
