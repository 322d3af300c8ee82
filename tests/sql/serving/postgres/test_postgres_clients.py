"""psql, psycopg, pg8000, SQLAlchemy and pandas against a real server."""

import datetime
import shutil
import subprocess
import threading
from decimal import Decimal

import pandas as pd
import pg8000.native
import psycopg
import pytest
import sqlalchemy

from tests.support.polling import eventually

needs_psql = pytest.mark.skipif(shutil.which("psql") is None, reason="psql is not installed")
VALUES = (
    *(True, 7, 2**40, -1.5, Decimal("-12345.00670"), Decimal("0.00001"), "it's \\ ${x} ü", b"\0\xff", None),
    *(datetime.date(1999, 12, 31), datetime.time(1, 2, 3, 4000), datetime.datetime(2026, 1, 2, 3, 4, 50), [1, None, 3]),
)


def psql(port, *commands):
    words = ["psql", "-XAt", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", str(port), "-U", "ada"]
    done = subprocess.run([*words, *(f"-c{one}" for one in commands)], capture_output=True, text=True, timeout=60, check=False)
    return done.stdout + done.stderr


@needs_psql
@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (r"\dt", "public|orders|table|ada\npublic|page-visits|table|ada\npublic|prices|table|ada\n"),
        (r"\d orders", "customer|text|||\nitem|text|||\namount|double precision|||\nquantity|integer|||\n"),
        (r"\d page-visits", "id|bigint|||\ncountry|text|||\n"),
        (r"\d+ prices", "item|text||not null||plain|||KEY\nprice|numeric(6,2)||||plain|||\n"),
        (r"\dt+ orders", "public|orders|table|ada|permanent|||stream on topic orders\n"),
        (r"\dn", "public|ada\n"),
        (r"\l", "ada|ada|UTF8|C|C||libc|\n"),
        ('SELECT country, COUNT(*) FROM "page-visits" GROUP BY 1 ORDER BY 2 DESC NULLS LAST', "DE|2\nFR|1\n"),
        ("COPY (SELECT item, amount FROM orders EMIT CHANGES LIMIT 3) TO STDOUT CSV HEADER", "item,amount\ntea,5\nmilk,0.9\no'clock,\n"),
    ],
)
def test_psql(port, command, expected):
    assert psql(port, command) == expected


@needs_psql
def test_processing_log_is_listed_only_by_its_name(port):
    assert "processing_log" not in psql(port, r"\d")
    assert psql(port, r"\dt default_ksql_processing_log") == "public|default_ksql_processing_log|table|ada\n"
    assert psql(port, r"\d ksql_processing_log").startswith("logger|text|")
    assert psql(port, "SELECT logger FROM ksql_processing_log LIMIT 0") == ""


@needs_psql
def test_psql_marks_the_position_of_an_error(port):
    lines = psql(port, 'SELECT 1;\nSELECT contry FROM public."page-visits"').splitlines()

    assert lines[-2:] == [" " * len("LINE 2: SELECT ") + "^", "HINT:  Did you mean `COUNTRY`?"]


@pytest.mark.parametrize("binary", [False, True])
@pytest.mark.parametrize("placeholder", ["%t", "%b"])
def test_values_survive_both_formats_in_both_directions(connection, placeholder, binary):
    assert connection.execute(f"SELECT {', '.join([placeholder] * len(VALUES))}", VALUES, binary=binary).fetchone() == VALUES
    text = """SELECT STRUCT(a := 1, b := MAP('k' := 1.5)), ARRAY['a "b"', 'NULL', '']"""
    assert connection.execute(text, binary=binary).fetchone() == ({"a": 1, "b": {"k": 1.5}}, ['a "b"', "NULL", ""])


def test_stream_joins_the_latest_rows_of_a_table(connection):
    text = "SELECT p.item, SUM(quantity * price) AS total FROM prices p LEFT JOIN orders o ON o.item = p.item GROUP BY 1 ORDER BY 1"
    cursor = connection.execute(text)

    assert cursor.fetchall() == [("milk", Decimal("0.90")), ("tea", Decimal("5.00"))]
    assert [column.name for column in cursor.description] == ["item", "total"]


def test_persistent_table_is_queried_with_ordinary_sql(connection):
    connection.execute("CREATE TABLE totals AS SELECT customer, SUM(quantity) AS total FROM orders GROUP BY customer")
    try:
        connection.execute("SELECT * FROM totals WHERE total = 5 EMIT CHANGES LIMIT 1")
        eventually(lambda: connection.execute("SELECT * FROM totals ORDER BY total DESC").fetchall(), [("ada", 5), ("bob", 1)])
        assert connection.execute("SELECT total FROM totals WHERE customer = %s", ["bob"]).fetchall() == [(1,)]
    finally:
        connection.execute("DROP TABLE totals DELETE TOPIC")


def test_parameters_in_lists_limits_and_prepared_statements(connection):
    text = "SELECT item FROM orders WHERE customer = ANY(%s) ORDER BY 1 LIMIT %s"

    assert connection.execute(text, [["ada", "eve"], 1], prepare=True).fetchall() == [("o'clock",)]
    assert connection.execute(text, [["bob"], 5], prepare=True).fetchall() == [("milk",)]
    assert connection.execute(text, [[], 5]).fetchall() == []


def test_untyped_parameters_get_the_types_of_their_columns(port):
    with pg8000.native.Connection("ada", host="127.0.0.1", port=port) as connection:
        assert connection.run("SELECT item FROM orders WHERE quantity > :least ORDER BY 1 LIMIT :count", least=1, count=1) == [["o'clock"]]


def test_cursor_reads_a_push_query(connection):
    with connection.cursor("live") as cursor:
        cursor.execute("SELECT quantity FROM orders EMIT CHANGES")

        assert cursor.fetchmany(2) == [(2,), (1,)]
        assert cursor.fetchone() == (3,)


@pytest.mark.skipif(not psycopg.capabilities.has_cancel_safe(), reason="before libpq 17, a cancel blocks the server in this process")
def test_cancel_request_and_timeout_stop_a_push_query(connection):
    with pytest.raises(psycopg.errors.QueryCanceled, match="user request"):  # noqa: PT012
        for _ in connection.cursor().stream("SELECT quantity FROM orders WHERE quantity = 3 EMIT CHANGES"):
            threading.Thread(target=connection.cancel_safe).start()
    connection.execute("SET statement_timeout = '200ms'")
    with pytest.raises(psycopg.errors.QueryCanceled, match="statement timeout"):
        connection.execute("SELECT quantity FROM orders EMIT CHANGES")
    connection.execute("RESET statement_timeout")

    assert connection.execute("SELECT 1").fetchone() == (1,)


def test_warnings_reach_the_client(connection):
    notices = []
    connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))

    connection.execute("SELECT 1 / (quantity - 1) FROM orders ORDER BY 1")
    connection.execute("CREATE TYPE money AS DECIMAL(9, 2)")
    connection.rollback()

    assert any(one.startswith("Expressions that failed and became NULL: 1.") for one in notices)
    assert notices[-1].startswith("ROLLBACK did not undo")


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("SELEC 1", psycopg.errors.SyntaxError),
        ("SELECT * FROM nothing", psycopg.errors.UndefinedTable),
        ("SET client_encoding = 'LATIN1'", psycopg.errors.InvalidParameterValue),
        ("BEGIN READ ONLY; DROP STREAM orders", psycopg.errors.ReadOnlySqlTransaction),
        ("WITH t AS (SELECT 1 FROM pg_class) DELETE FROM pg_class", psycopg.errors.FeatureNotSupported),
    ],
)
def test_errors_have_their_sqlstate(connection, text, error):
    with pytest.raises(error):
        connection.execute(text)


def test_explain_analyze_counts_rows(connection):
    assert "[2 rows]" in str(connection.execute("EXPLAIN ANALYZE SELECT DISTINCT customer FROM orders").fetchall())


def test_information_schema_lists_columns(connection):
    text = "SELECT column_name, data_type FROM information_schema.columns WHERE table_name = %s ORDER BY ordinal_position"

    assert connection.execute(text, ["prices"]).fetchall() == [("item", "text"), ("price", "numeric")]


def test_sqlalchemy_and_pandas(port):
    engine = sqlalchemy.create_engine(f"postgresql+psycopg://ada@127.0.0.1:{port}/odradek")
    try:
        assert {"orders", "page-visits", "prices"} <= set(sqlalchemy.inspect(engine).get_table_names())
        orders = sqlalchemy.Table("orders", sqlalchemy.MetaData(), autoload_with=engine)
        assert [str(column.type) for column in orders.columns] == ["TEXT", "TEXT", "DOUBLE PRECISION", "INTEGER"]
        query = sqlalchemy.select(orders.c.item).where(orders.c.quantity > 1).order_by(orders.c.item).limit(1).offset(1)
        assert pd.read_sql(query, engine).to_dict("list") == {"item": ["tea"]}
        assert pd.read_sql("page-visits", engine).to_dict("list") == {"id": [0, 1, 2], "country": ["DE", "FR", "DE"]}
        assert pd.read_sql("SELECT COUNT(*) FROM orders", engine).to_dict("list") == {"count": [3]}
    finally:
        engine.dispose()
