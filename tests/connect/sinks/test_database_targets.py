"""Foreign keys, Debezium's dates and deadlines in the JDBC sinks."""

from contextlib import closing

import psycopg
import pytest

from odradek.connect import ConnectError
from odradek.connect.connectors.jdbc.debezium_sink import DebeziumJdbcSink
from odradek.connect.connectors.jdbc.sink import JdbcSink
from odradek.connect.data import debezium_types as debezium
from odradek.connect.data.schema import struct_of
from odradek.connect.data.target_differences import Difference
from tests.connect.sinks.differences import event, record, written
from tests.support.database_server import DatabaseServer, missing_reason

pytestmark = [pytest.mark.skipif(missing_reason("postgresql") is not None, reason=str(missing_reason("postgresql")))]

COPY = {"insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true", "topics": "users,orders"}
TRIGGER = "CREATE TRIGGER same BEFORE UPDATE ON orders FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()"


@pytest.fixture(scope="module")
def server():
    with DatabaseServer("postgresql") as started:
        yield started


@pytest.fixture
def database(server):
    with closing(psycopg.connect(host="127.0.0.1", port=server.port, user=server.user, dbname="postgres", autocommit=True)) as connection:
        connection.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO public")
        connection.execute("CREATE TABLE users (id int PRIMARY KEY)")
        connection.execute("CREATE TABLE orders (id int PRIMARY KEY, buyer int REFERENCES users ON DELETE CASCADE)")
        yield connection


@pytest.fixture
def url(server):
    return {"connection.url": f"jdbc:postgresql://127.0.0.1:{server.port}/postgres?user={server.user}"}


def change(offset, table, operation, row):
    return record(offset, {"id": row["id"]}, event(operation, row), topic=table)


ORDER = change(0, "orders", "c", {"id": 1, "buyer": 1})


def test_foreign_keys_between_copied_tables_neither_reject_nor_delete_rows(database, url):
    users = [change(offset, "users", operation, {"id": 1}) for offset, operation in enumerate("cdc")]
    assert written(DebeziumJdbcSink, url | COPY, [ORDER], users) == ([], {})
    assert database.execute("SELECT * FROM orders JOIN users ON users.id = buyer").fetchall() == [(1, 1, 1)]


@pytest.mark.parametrize(
    ("statement", "settings"),
    [
        ("SELECT", {"topics": "orders"}),
        (TRIGGER, {}),
        ("CREATE USER writer; GRANT ALL ON users, orders TO writer", {"connection.username": "writer"}),
    ],
)
def test_a_foreign_key_that_cannot_be_suspended_is_reported_with_the_remedy(database, url, statement, settings):
    database.execute(statement)
    (error,), _ = written(DebeziumJdbcSink, url | COPY | settings, [ORDER])
    assert "Drop the foreign key in the target" in error


def test_a_date_gets_a_date_column_and_an_integer_column_is_a_warning(database, url):
    day = record(0, None, {"day": 20_517}, struct_of({"day": debezium.DATE}))
    assert written(JdbcSink, url | {"auto.create": "true"}, [day]) == ([], {})
    assert database.execute("SELECT day::text FROM t").fetchall() == [("2026-03-05",)]
    database.execute("ALTER TABLE t ALTER day TYPE int USING 0")
    assert list(written(JdbcSink, url, [day])[1]) == [Difference.ENCODED_VALUE]


def test_a_write_that_waits_for_a_lock_has_a_deadline(database, url):
    database.execute("BEGIN; LOCK users")
    with pytest.raises(ConnectError, match=r"database\.timeout\.ms"):
        written(JdbcSink, url | {"database.timeout.ms": "200", "max.retries": "0"}, [record(0, None, {"id": 1}, topic="users")])
