"""Plans, errors and the shell's JSON show a name as its user has written it, and never change a value."""

import json

import psycopg
import pytest

from odradek.sql import SqlError, connect, subscribe
from odradek.sql.shell.output import _print_json
from tests.sql.serving.sessions.test_skipped_records import platform as platform
from tests.sql.serving.sessions.test_skipped_records import server as server


@pytest.fixture
def orders(platform):
    columns = 'paid text, filter int, "PAID total" int'
    platform.sql.execute(f"CREATE STREAM orders ({columns}) WITH (KAFKA_TOPIC = '{platform.topic}', FORMAT = 'JSON')")
    return platform


def plan(sql, subject):
    return [line.strip().partition(" | ")[0] for (line,) in sql.execute(f"EXPLAIN {subject}")]


def test_plan_has_the_names_of_its_dialect(orders, server):
    query = "SELECT filter + 1 AS next, `PAID total` FROM orders WHERE paid <> 'it''s PAID'"
    orders.sql.execute(f"CREATE STREAM copied WITH (KAFKA_TOPIC = 'COPIED') AS {query}")
    query_id = next(iter(orders.sql.execute("SHOW QUERIES")))[0]

    assert plan(orders.sql, query_id)[2:] == [
        "> [ SINK ] stream copied to topic COPIED",
        "> [ PROJECT ] (filter + 1) AS next, PAID total",
        "> [ FILTER ] (paid <> 'it''s PAID')",
        f"> [ SOURCE ] stream orders from topic {orders.topic}",
    ]
    scan = plan(orders.sql, query)[-1]
    assert (scan.partition(" from ")[0], scan.partition("columns: ")[2]) == ("> scan stream orders", "paid, filter, PAID total")
    with connect(server.url, dialect="ksqldb") as ksqldb:
        assert plan(ksqldb, query_id)[-1] == f"> [ SOURCE ] stream ORDERS from topic {orders.topic}"


@pytest.mark.parametrize(("name", "message"), [("orders", "orders is a stream, but"), ("missing", "missing does not exist")])
def test_subscription_error_has_the_written_name(orders, server, name, message):
    with pytest.raises(SqlError, match=f"^{message}"), subscribe(server.url, name) as subscription:
        next(iter(subscription))


def test_hint_lists_the_fields_of_a_topic_as_written(platform):
    platform.send(b'{"userId": 1, "net": 2}')

    assert "The columns are userId, net." in platform.read(f'SELECT missing FROM "{platform.topic}"')


def test_json_of_show_has_the_names_of_its_dialect(orders, server):
    def names(sql):
        lines = []
        _print_json(sql.execute("SHOW STREAMS"), lines.extend)
        return [stream["name"] for stream in json.loads(lines[0])["streams"] if stream["topic"] == orders.topic]

    with connect(server.url, dialect="ksqldb") as ksqldb:
        assert (names(orders.sql), names(ksqldb)) == (["orders"], ["ORDERS"])


def test_error_never_changes_a_value_that_equals_a_name(orders):
    values = ['say "PAID" now', "two\nPAID lines", "ORDERS' column 'PAID'"]
    orders.send(*(json.dumps({"paid": value, "filter": index}).encode() for index, value in enumerate(values)))
    for index, value in enumerate(values):
        error = orders.read(f"SELECT paid::int FROM orders WHERE filter = {index}")
        assert error == f'Error computing expression CAST(orders.paid AS INTEGER): invalid input syntax for type integer: "{value}"'


def test_errors_of_copy_and_of_a_wait_have_the_written_name(orders, server):
    orders.send(b'{"filter": 1}')
    with psycopg.connect(host="127.0.0.1", port=server.postgres_port, dbname="standard", autocommit=True) as connection:
        with pytest.raises(psycopg.Error, match="stream/table: missing"), connection.cursor().copy("COPY missing FROM STDIN"):
            pass
        connection.execute("CREATE MATERIALIZED VIEW parts AS SELECT filter AS part FROM orders")
        with pytest.raises(psycopg.Error, match="The replacement of parts cannot finish"):
            connection.execute("CREATE OR REPLACE MATERIALIZED VIEW parts AS SELECT 1 / (filter - 1) AS part FROM orders")
