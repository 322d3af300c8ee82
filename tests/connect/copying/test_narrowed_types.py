"""After these migrations, the registry rejects the table's schema but would accept its former types. The source database is the oracle."""

import pytest

from tests.connect.copying.stack import WAIT_S, running_stack
from tests.support.database_server import missing_reason
from tests.support.polling import eventually

MISSING = missing_reason("postgresql")
pytestmark = [pytest.mark.skipif(MISSING is not None, reason=MISSING or ""), pytest.mark.timeout(900)]

# By table: the column, its former type and its new type.
MIGRATIONS = {
    "key_int": ("id", "bigint", "int"),
    "key_smallint": ("id", "bigint", "smallint"),
    "key_numeric": ("id", "bigint", "numeric(10,0)"),
    "key_exact": ("id", "double precision", "numeric(10,2)"),
    "key_scale": ("id", "numeric(10,2)", "numeric(10,1)"),
    "key_precision": ("id", "numeric(45,1)", "numeric(12,1)"),
    "key_widened": ("id", "numeric(10,1)", "numeric(45,1)"),
    "value_int": ("amount", "bigint", "int"),
    "value_exact": ("amount", "double precision", "numeric(10,2)"),
    "value_scale": ("amount", "numeric(10,2)", "numeric(10,1)"),
}


def create_tables(source):
    for table, (column, former_type, _) in MIGRATIONS.items():
        types = {"id": "int", "amount": "int", column: former_type}
        source.run(f"CREATE TABLE {table} (id {types['id']} PRIMARY KEY, amount {types['amount']})")
        source.run(f"INSERT INTO {table} VALUES (1, 10), (2, 20), (3, 30)")


def migrate_tables(source):
    for table, (column, _, new_type) in MIGRATIONS.items():
        source.run(f"ALTER TABLE {table} ALTER {column} TYPE {new_type}")


def change_rows(source):
    for table in MIGRATIONS:
        source.run(
            f"UPDATE {table} SET amount = 11 WHERE id = 1", f"DELETE FROM {table} WHERE id = 2", f"INSERT INTO {table} VALUES (4, 40)"
        )


def check_readers(stack, source, sink, target):
    for table in MIGRATIONS:
        query = f"SELECT id::text, amount::text FROM {table}"
        sink.await_equal(source, target, query)
        assert sorted(stack.sql(f"SELECT id::text, amount::text FROM {source.name}.{table}")) == source.rows(query), table
    sink.await_status("streaming")
    assert sink.differences() == {}


def test_sinks_tables_and_views_follow_a_narrowed_type():
    with running_stack() as stack:
        source, target = stack.database("postgresql"), stack.database("postgresql")
        create_tables(source)
        with stack.following(source):
            sink = stack.sink(f"SOURCE {source.name}", target)
            stack.sql(f"CREATE MATERIALIZED VIEW totals AS SELECT id, sum(amount) AS total FROM {source.name}.key_int GROUP BY id")
            check_readers(stack, source, sink, target)

            migrate_tables(source)
            change_rows(source)

            check_readers(stack, source, sink, target)
            eventually(lambda: sorted(stack.sql("SELECT * FROM totals")), [(1, 11), (3, 30), (4, 40)], timeout_s=WAIT_S)
