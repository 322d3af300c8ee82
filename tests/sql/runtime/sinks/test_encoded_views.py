"""The topics of views as other engines read them, and everything of ours that reads those topics. PostgreSQL is the oracle."""

import io
import json
from datetime import date
from decimal import Decimal

import fastavro
import httpx
import psycopg
import pytest

from odradek.sql import connect
from tests.connect.copying.stack import WAIT_S
from tests.sql.runtime.sinks import test_real_sinks
from tests.support.polling import eventually

pytestmark = test_real_sinks.pytestmark
stack = test_real_sinks.stack

ORDERS = (
    "CREATE TABLE orders (id numeric(9) PRIMARY KEY, shop text, amount numeric(12,2), due date, placed timestamptz, taxes numeric(5,1)[])",
    "INSERT INTO orders VALUES (1, 'berlin', 10.25, '2026-03-04', '2026-03-04 05:06:07.123456Z'), "
    "(2, 'berlin', 0.01, '2026-03-04', NULL), (3, 'berlin', 0.02, '2026-03-04', NULL), (4, NULL, 7, NULL, NULL)",
)
REVENUE = 'SELECT shop, due, sum(amount) AS total, avg(amount) AS mean, max(placed) AS "lastOrder" FROM {} GROUP BY shop, due'


def schema_of(stack, path):
    response = httpx.get(f"http://127.0.0.1:{stack.node.ports['registry-port']}/{path}", trust_env=False)
    return json.loads(response.raise_for_status().json()["schema"])


def precisions(stack, subject):
    def within(part):
        if isinstance(part, dict):
            return [part["precision"]] if part.get("logicalType") == "decimal" else within(list(part.values()))
        return [precision for inner in part for precision in within(inner)] if isinstance(part, list) else []

    return within(schema_of(stack, f"subjects/{subject}/versions/latest"))


def decoded(stack, data):
    if data[0]:
        return json.loads(data, parse_float=Decimal)
    return fastavro.schemaless_reader(io.BytesIO(data[5:]), schema_of(stack, f"schemas/ids/{int.from_bytes(data[1:5])}"))


def published(stack, topic):
    """The current key and value of each row, decoded without Odradek's readers."""
    rows = {record.key: record.value for record in stack.records(topic)}
    return [(decoded(stack, key), decoded(stack, value)) for key, value in rows.items() if value is not None]


def await_rows(stack, query, expected):
    eventually(lambda: sorted(stack.sql(query), key=repr), expected, timeout_s=WAIT_S)


@pytest.mark.parametrize("format_name", ["JSON", "AVRO"])
def test_standard_encoding_holds_for_every_reader_of_the_topic(stack, format_name):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run(*ORDERS)
    view, query = f"{source.name}_revenue", REVENUE.format(f"{source.name}.orders")
    oracle = REVENUE.format("orders")

    def check():
        stack.sql(f"REFRESH MATERIALIZED VIEW {view}")
        expected = source.rows(oracle)
        for relation in (view, f"{view}_copy"):
            await_rows(stack, f'SELECT shop, due, total, mean, "lastOrder" FROM {relation}', expected)
        sink.await_equal(source, target, (oracle, f'SELECT shop, due, total, mean, "lastOrder" FROM {view}'))

    with stack.following(source):
        stack.sql(f"CREATE MATERIALIZED VIEW {view} WITH (FORMAT = '{format_name}') AS {query}")
        # ROWPARTITION makes it read the topic.
        stack.sql(f'CREATE MATERIALIZED VIEW {view}_copy AS SELECT shop, due, total, mean, "lastOrder", ROWPARTITION AS part FROM {view}')
        sink = stack.sink(view, target)
        check()
        key, value = next(row for row in published(stack, view.upper()) if row[0]["shop"])
        due = "2026-03-04" if format_name == "JSON" else date(2026, 3, 4)
        assert key == {"shop": "berlin", "due": due}
        assert list(value)[:5] == ["shop", "due", "total", "mean", "lastOrder"]
        assert (value["due"], value["total"], value["mean"]) == (due, Decimal("10.28"), Decimal("3.4266666666666667"))
        with connect(f"http://127.0.0.1:{stack.node.ports['sql-port']}", dialect="standard") as sql:
            changes = sql.execute(f"SELECT total, mean FROM {view} WHERE due IS NOT NULL EMIT CHANGES LIMIT 1")
            assert [row[:2] for row in changes] == [(Decimal("10.28"), Decimal("3.4266666666666667"))]

        with pytest.raises(psycopg.Error, match="cannot change ENCODING, which is 'STANDARD'"):
            stack.sql(f"CREATE OR REPLACE MATERIALIZED VIEW {view} WITH (ENCODING = 'KSQLDB') AS {query}")
        stack.sql(f"CREATE OR REPLACE MATERIALIZED VIEW {view} AS {query.replace(' FROM', ', min(due) AS first FROM')}")
        source.run("UPDATE orders SET due = '2026-03-05', amount = 0.0 WHERE id = 4")
        check()
        stack.node.stop()
        source.run("INSERT INTO orders VALUES (5, 'oslo', 0.01, '1969-12-31'), (6, 'oslo', 0, '1969-12-31'), (7, 'oslo', 0, '1969-12-31')")
        stack.start()
        check()
        rows = published(stack, view.upper())
        assert len(rows) == len(source.rows(oracle))
        assert all(value["first"] == key["due"] for key, value in rows)


def test_view_moves_to_the_standard_encoding_with_its_sink(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run(*ORDERS)
    query = "SELECT due, amount / 3 AS third FROM {} WHERE due IS NOT NULL"
    queries = (query.format("orders"), "SELECT due, third FROM moved")
    with stack.following(source):
        stack.sql(f"CREATE MATERIALIZED VIEW moved WITH (ENCODING = 'KSQLDB') AS {query.format(f'{source.name}.orders')}")
        sink = stack.sink("moved", target)
        sink.await_equal(source, target, queries)
        assert {(*key, value["DUE"]) for key, value in published(stack, "MOVED")} == {("_ROW_ID", 20_516)}
        options = "ENCODING = 'STANDARD', KAFKA_TOPIC = 'moved.2', VALUE_FORMAT = 'AVRO'"
        stack.sql(f"CREATE OR REPLACE MATERIALIZED VIEW moved WITH ({options}) AS {query.format(f'{source.name}.orders')}")
        stack.sql("REFRESH MATERIALIZED VIEW moved")
        source.run("DELETE FROM orders WHERE id = 1")
        sink.await_equal(source, target, queries)
        assert {(*key, value["due"]) for key, value in published(stack, "moved.2")} == {("_row_id", date(2026, 3, 4))}


def test_avro_schemas_follow_the_precision_of_the_database(stack):
    source = stack.database("postgresql")
    source.run(*ORDERS)
    table = f"{source.name}.public.orders"
    with stack.following(source):
        stack.sql(f"CREATE MATERIALIZED VIEW plain AS SELECT id, amount, taxes FROM {source.name}.orders")
        query = "SELECT id, amount, amount * 2 AS twice, taxes FROM plain"
        stack.sql(f"CREATE MATERIALIZED VIEW typed WITH (FORMAT = 'AVRO', PARTITIONS = 2) AS {query}")
        await_rows(stack, "SELECT count(*) FROM typed", [(4,)])
        subjects = (f"{table}-key", f"{table}-value", "TYPED-key", "TYPED-value")
        assert [precisions(stack, subject) for subject in subjects] == [[38], [9, 12, 5], [38], [9, 12, 38, 38]]
        keys = stack.record_keys(table)

        source.run("ALTER TABLE orders ALTER id TYPE numeric(11), ALTER amount TYPE numeric(20,2)")
        source.run("UPDATE orders SET amount = 123456789012345678.91 WHERE id = 1")
        eventually(
            lambda: [precisions(stack, subject) for subject in subjects], [[38], [11, 20, 5], [38], [11, 20, 38, 38]], timeout_s=WAIT_S
        )
        stack.sql("REFRESH MATERIALIZED VIEW typed")
        amounts = sorted(((value["id"], value["amount"]) for _, value in published(stack, "TYPED")), key=repr)
        assert (amounts, stack.record_keys(table)) == (source.rows("SELECT id, amount FROM orders"), keys)

        source.run(
            "UPDATE orders SET amount = 1 WHERE id = 1",
            "ALTER TABLE orders ALTER amount TYPE numeric(4,2)",
            "DELETE FROM orders WHERE id = 2",
        )
        await_rows(stack, "SELECT id, amount FROM typed", source.rows("SELECT id, amount FROM orders"))
