"""Transactions, settings and names on the PostgreSQL port."""

import random

import psycopg
import pytest

from odradek.client.blocking import Producer
from tests.sampling import random_seed

STEPS = (
    *("BEGIN", "BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT a", "SAVEPOINT b", "ROLLBACK TO a", "ROLLBACK TO b", "RELEASE a"),
    *("INSERT INTO steps VALUES ({n})", "INSERT INTO steps VALUES ({n}), (-{n})", "INSERT INTO steps VALUES ({n}); SHOW nothing"),
    *("SET application_name = 'n{n}'", "SET LOCAL application_name = 'n{n}'", "RESET application_name", "RESET ALL"),
    *("SET TIME ZONE 'asia/tokyo'", "SET LOCAL TIME ZONE -7", "SET TIME ZONE LOCAL", "SET TRANSACTION READ ONLY"),
    "SET application_name = 'n{n}'; SHOW nothing",
)


def outcome(connection, text):
    try:
        cursor = connection.execute(text, prepare=False)
    except psycopg.Error as error:
        return error.sqlstate
    return cursor.fetchall() if cursor.description else cursor.statusmessage


@pytest.fixture
def connection(ours):
    with psycopg.connect(ours, autocommit=True) as opened:
        yield opened


def test_generated_transactions(same):
    steps = [step.format(n=n) for n, step in enumerate(random.Random(random_seed()).choices(STEPS, k=600))]

    def work(uri):
        with psycopg.connect(uri, autocommit=True, application_name="first", options="-c TimeZone=Europe/Berlin") as connection:
            info = connection.info
            return [
                (step, outcome(connection, step), info.transaction_status, *map(info.parameter_status, ("TimeZone", "application_name")))
                for step in ("CREATE TABLE steps (n int)", *steps, "COMMIT", "SELECT n FROM steps ORDER BY n")
            ]

    same(work)


@pytest.mark.parametrize(
    "script",
    [
        "SET TIME ZONE INTERVAL '-03:30' HOUR TO MINUTE; SHOW timezone; SELECT at::text FROM samples ORDER BY id",
        "SET timezone = 'GMT+2'; SELECT at::text FROM samples ORDER BY id; SET timezone = 5.5; SHOW TIME ZONE; SET timezone = 'Mars'",
        "BEGIN; SELECT set_config('TimeZone', 'Asia/Tokyo', true); SELECT max(at)::text FROM samples; COMMIT; SHOW timezone",
        "SET search_path = pg_catalog; SELECT 1 FROM stock; SELECT count(*) FROM public.stock; SELECT current_schema()",
        "WITH stock AS (SELECT 1) SELECT (SELECT count(*) FROM stock), count(public.stock.item) FROM public.stock",
        "SELECT * FROM other.public.stock",
        "CREATE TEMP VIEW v AS SELECT item FROM stock; SELECT sum(item) FROM v; DROP VIEW v; SELECT * FROM v",
        "INSERT INTO stock VALUES ('a', NULL, 1); SELECT count(*) FROM stock",
        r"SELECT $x$;'public.a $1$x$, E'a\';\n'; SELECT current_schema(), $$'$$",
        "CREATE TABLE cut (n int); INSERT INTO cut VALUES (1); TRUNCATE cut; INSERT INTO cut VALUES (2); SELECT n FROM cut",
        "CREATE TABLE kept (n int); INSERT INTO kept VALUES (1); BEGIN; TRUNCATE kept; ROLLBACK; SELECT n FROM kept; "
        "BEGIN; TRUNCATE kept; INSERT INTO kept VALUES (2), (3); COMMIT; SELECT n FROM kept",
        "SELECT indkey[0], indkey[indnatts - 1], indkey FROM pg_index WHERE indrelid = 'stock'::regclass",
        "SELECT column_name, ordinal_position FROM information_schema.key_column_usage WHERE table_name = 'stock' ORDER BY 2",
    ],
)
def test_script(same, script):
    def work(uri):
        with psycopg.connect(uri, autocommit=True) as connection:
            return [outcome(connection, text) for text in script.split("; ")]

    same(work)


@pytest.mark.parametrize("order", ["MDY", "DMY", "YMD"])
def test_date_style_decides_how_dates_are_read(same, order):
    def work(uri):
        with psycopg.connect(uri, autocommit=True) as connection:
            connection.execute(f"SET DateStyle = 'ISO, {order}'")
            results = []
            for text in ("03/04/2026", "13-04-2026 01:02", "4/13/2026", "2026/03/04", "3 Apr 2026", "Apr-03-2026"):
                terms = f"'{text}'::date, '{{\"{text}\"}}'::timestamp[], (note || '{text}')::timestamptz, day - '{text}'"
                results.append(outcome(connection, f"SELECT {terms} FROM samples WHERE id = 2"))
            return results

    same(work)


def test_stored_dates_keep_the_date_style_of_their_session(same):
    def work(uri):
        with psycopg.connect(uri, autocommit=True, options="-c DateStyle=DMY") as connection:
            connection.execute("CREATE TABLE days (day date, written text)")
            connection.execute("INSERT INTO days VALUES ('01/02/2026', '02/03/2026'), (%s, NULL)", ["03/04/2026"])
            with connection.cursor().copy("COPY days (day) FROM STDIN") as copy:
                copy.write("05/06/2026\n")
            connection.execute("CREATE MATERIALIZED VIEW parsed AS SELECT day, written::date FROM days")
            connection.execute("CREATE VIEW with_due AS SELECT *, '07/08/2026'::date AS due FROM parsed")
            connection.execute("SET DateStyle = MDY")
            return connection.execute("SELECT * FROM with_due ORDER BY day").fetchall()

    same(work)


def test_now_is_the_start_of_the_transaction(same):
    def work(uri):
        with psycopg.connect(uri, autocommit=True) as connection:
            connection.execute("CREATE TABLE stamps (at timestamptz)")
            connection.execute("CREATE VIEW clock AS SELECT now() AS at")
            with connection.transaction():
                times = [
                    outcome(connection, text) for text in ("SELECT now()", "TABLE clock", "SELECT current_timestamp FROM stock LIMIT 1")
                ]
                times.append(outcome(connection, "SELECT statement_timestamp()"))
                connection.execute("INSERT INTO stamps VALUES (now())")
            times += [outcome(connection, text) for text in ("TABLE stamps", "SELECT now()", "SELECT now()")]
            return [times.index(time) for time in times]

    assert same(work) == [0, 0, 0, 3, 0, 5, 6]


def test_query_fails_if_it_would_miss_uncommitted_rows(connection):
    connection.execute("CREATE MATERIALIZED VIEW stock_count AS SELECT count(*) AS n FROM stock")
    for name in ("stock", "stock_count"):
        connection.execute("BEGIN; INSERT INTO stock VALUES ('c', 1, 1); SELECT count(*) FROM samples")
        with pytest.raises(psycopg.Error, match="would miss the rows"):
            connection.execute(f"SELECT * FROM {name}")
        connection.execute("ROLLBACK")


@pytest.mark.parametrize("columns", ["a int, k int PRIMARY KEY", "k int PRIMARY KEY", "a int DEFAULT 1", "a int, UNIQUE (a)"])
def test_table_that_would_behave_differently_is_rejected(connection, columns):
    assert outcome(connection, f"CREATE TABLE rejected ({columns})") == "0A000"


def test_truncate_under_a_materialized_view_must_restore_the_same_rows(connection):
    connection.execute("CREATE TABLE viewed (n int); CREATE MATERIALIZED VIEW viewer AS SELECT count(*) AS n FROM viewed")
    connection.execute("INSERT INTO viewed VALUES (1), (2)")
    for reload in ("", *(f"INSERT INTO viewed VALUES {rows}" for rows in ("(1)", "(1), (3)", "(1), (2), (3)"))):
        with pytest.raises(psycopg.Error, match="would keep its rows"):
            connection.execute(f"TRUNCATE viewed; {reload}")
    connection.execute("TRUNCATE viewed; INSERT INTO viewed VALUES (1), (2); REFRESH MATERIALIZED VIEW viewer")

    assert outcome(connection, "SELECT n FROM viewer") == [(2,)]


def test_request_commits_early_only_to_read_its_own_writes(connection):
    connection.execute("CREATE TABLE early (n int)")
    outcome(connection, "INSERT INTO early VALUES (1); SELECT 1 / 0")
    cursor = connection.execute("INSERT INTO early VALUES (2); SELECT sum(n) FROM early")
    cursor.nextset()

    assert cursor.fetchall() == [(2,)]


def test_rollback_fails_if_a_query_has_made_a_definition_take_effect(connection):
    connection.execute("BEGIN; CREATE TABLE remains (n int); SELECT * FROM remains; INSERT INTO remains VALUES (1)")
    with pytest.raises(psycopg.NotSupportedError, match="cannot undo: CREATE TABLE remains"):
        connection.execute("ROLLBACK")

    assert outcome(connection, "SELECT count(*) FROM remains") == [(0,)]


def test_commit_writes_nothing_if_kafka_rejects_a_record(connection):
    connection.execute("CREATE TABLE oversized (note text)")
    connection.execute("BEGIN")
    connection.cursor().executemany("INSERT INTO oversized VALUES (%s)", [["small"], ["x" * 3_000_000]])
    with pytest.raises(psycopg.Error, match="No rows were written"):
        connection.execute("COMMIT")

    assert outcome(connection, "SELECT count(*) FROM oversized") == [(0,)]


def test_commit_fails_if_the_table_was_replaced(ours, connection):
    connection.execute("CREATE TABLE replaced (n int)")
    connection.execute("BEGIN; INSERT INTO replaced VALUES (1)")
    with psycopg.connect(ours) as other:
        other.execute("DROP TABLE replaced; CREATE TABLE replaced (note text)")
    with pytest.raises(psycopg.Error, match=r"deleted or replaced.*No rows were written"):
        connection.execute("COMMIT")


def test_repeatable_read_fails_once_the_topic_has_changed(kafka, connection):
    (topic := kafka.create_topic("growing")).send('{"n": 1}')
    connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    assert [outcome(connection, "SELECT n FROM growing") for _ in range(2)] == [[(1,)], [(1,)]]
    topic.send('{"n": 2}')

    assert outcome(connection, "SELECT n FROM growing") == "40001"


def test_table_statements_leave_other_topics_alone(kafka, connection):
    kafka.create_topic("precious").send('{"n": 1}', key="a")
    assert outcome(connection, "CREATE TABLE precious (n int)") == "42P07"
    connection.execute("CREATE TABLE precious (k text PRIMARY KEY, n int) WITH (KAFKA_TOPIC = 'precious', VALUE_FORMAT = 'JSON')")
    assert outcome(connection, "TRUNCATE precious") == "0A000"
    connection.execute("DROP TABLE precious")

    assert outcome(connection, "SELECT n FROM precious") == [(1,)]


def test_view_that_is_backfilling_is_not_read(kafka, ours, connection):
    kafka.create_topic("held").send('{"n": 1}')
    # The open transaction keeps the view from reaching the end of the topic.
    with Producer(kafka.bootstrap, {"transactional.id": "holder"}) as producer, producer.transaction():
        producer.send("held", '{"n": 2}')
        producer.flush()
        connection.execute("SET statement_timeout = 300")
        assert outcome(connection, "CREATE MATERIALIZED VIEW waiting AS SELECT sum(n) AS total FROM held") == "57014"
        assert outcome(connection, "SELECT * FROM waiting") == "57014"
    connection.execute("RESET statement_timeout")

    assert outcome(connection, "SELECT * FROM waiting") == [(3,)]


@pytest.fixture
def notices(connection):
    received = []
    connection.add_notice_handler(lambda notice: received.append(notice.message_primary))
    return received


@pytest.mark.parametrize(
    "query",
    [
        "SELECT current_user = session_user, 7/2, 2.5::int, 2.5::float8::int, 1/3.0",
        "SELECT pg_catalog.round(2.5::float8), pg_catalog.round(2.345, 2), pg_catalog.substr('abc', -1, 3)",
        "SELECT current_user <> shop, pg_catalog.round(amount / 2.0), amount / 2 FROM public.stock ORDER BY 2 DESC",
        "SELECT current_schema, pg_catalog.current_schema(), pg_catalog.count(*) FROM stock GROUP BY 1",
        "SELECT current_setting('TimeZone'), left(pg_catalog.version(), 10), pg_backend_pid() / 2 >= 0 FROM stock",
        'SELECT "current_user", current_schema FROM (SELECT 1 AS "current_user") t',
    ],
)
def test_query_without_catalog_tables_follows_the_dialect(same, query):
    def work(uri):
        with psycopg.connect(uri) as connection, connection.cursor("named") as named:
            cursors = (connection.execute(query), named.execute(query))
            return [([one.name for one in cursor.description], repr(cursor.fetchall())) for cursor in cursors]

    same(work)


def test_prepared_query_reads_the_current_session_values(connection):
    query = "SELECT current_user, current_database(), current_setting('application_name'), %s / 2"
    for name in ("a", "b"):
        connection.execute(f"SET application_name = {name}")
        assert connection.execute(query, [7], prepare=True).fetchall() == [("ada", "standard", name, 3)]


@pytest.mark.parametrize(
    ("query", "warns"),
    [
        ("SELECT pg_is_in_recovery(), substr('abc', -1, 3)", True),
        ("SELECT count(*) / 2 FROM pg_namespace", True),
        ("SELECT to_regclass('stock') IS NOT NULL, pg_catalog.format_type('23'::oid, -1)", False),
        ("SELECT upper(nspname) FROM pg_catalog.pg_namespace", False),
    ],
)
def test_catalog_query_warns_if_it_computes_values(connection, notices, query, warns):
    connection.execute(query)
    assert ["DuckDB's rules" in one for one in notices] == [True] * warns


def test_only_a_stream_over_a_topic_warns_of_each_widened_column(connection, notices):
    columns = "(a smallint, b varchar(6), c varchar, d uuid, e real, f int, g timestamp(6))"
    connection.execute(f"CREATE TABLE narrow {columns}")
    connection.execute("DROP TABLE narrow")
    connection.execute(f"CREATE STREAM widened {columns} WITH (KAFKA_TOPIC='widened', VALUE_FORMAT='JSON', PARTITIONS=1)")
    connection.execute("DROP STREAM widened")
    assert [notice.split()[2] for notice in notices if "not rounded" in notice] == ["a", "b", "d"]


def test_cascade_reports_what_it_drops(connection, notices):
    connection.execute("CREATE TABLE root (n int); CREATE VIEW branch AS SELECT n FROM root")
    connection.execute("CREATE VIEW twig AS SELECT n FROM branch; CREATE VIEW leaf AS SELECT n FROM twig")
    connection.execute("DROP VIEW twig CASCADE; DROP TABLE root CASCADE")
    assert [one for one in notices if "CASCADE" in one] == ["CASCADE dropped the view leaf.", "CASCADE dropped the view branch."]


def test_table_as_spark_writes_it(same):
    def work(uri):
        script = (
            'CREATE TABLE sparked ("id" BIGINT NOT NULL, "ratio" FLOAT4 , "note" TEXT NULL)',
            "INSERT INTO sparked VALUES (1, 0.5, 'old')",
            "INSERT INTO sparked VALUES (2, 1, 'a'), (NULL, 1, 'b')",
            "INSERT INTO sparked (note) VALUES ('c')",
            "SELECT count(*) FROM sparked",
            "TRUNCATE TABLE ONLY sparked",
            "TRUNCATE TABLE ONLY sparked CASCADE",
            "INSERT INTO sparked VALUES (3, 0.123456789012, NULL)",
            "SELECT column_name, data_type, is_nullable FROM information_schema.columns WHERE table_name = 'sparked' ORDER BY 1",
            "SELECT id, ratio, ratio::float8, note FROM sparked",
        )
        with psycopg.connect(uri, autocommit=True) as connection:
            outcomes = [outcome(connection, text) for text in script]
            with pytest.raises(psycopg.errors.NotNullViolation), connection.cursor().copy("COPY sparked FROM STDIN") as copy:
                copy.write_row((None, 1, "d"))
            return outcomes, [column.type_code for column in connection.execute("SELECT * FROM sparked").description]

    same(work)


def test_table_sample(connection):
    connection.execute("CREATE TABLE numbers AS SELECT n, 'x' AS note FROM generate_series(1, 1000) n")
    query = "SELECT n FROM numbers {} ORDER BY n"
    first, again, other = (outcome(connection, query.format(f"TABLESAMPLE BERNOULLI (10.0) REPEATABLE ({seed})")) for seed in (-1, -1, 2))
    assert first == again != other
    assert 60 < len(first) < 140
    counts = [len(outcome(connection, query.format(f"AS t TABLESAMPLE SYSTEM ({percent})"))) for percent in (0, 50, 100)]
    assert counts == [0, pytest.approx(500, abs=150), 1000]
    with pytest.raises(psycopg.Error, match="between 0 and 100"):
        connection.execute(query.format("TABLESAMPLE BERNOULLI (101)"))
