"""TPC-H's tables in PostgreSQL, with a family of views and a stream of small transactions. The figures are not TPC-H results."""

import random
import tempfile
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Any, Final

import psycopg

from tests.support.duckdb_tpch import run_with_tpch, tpch_queries

PRIMARY_KEYS: Final = {
    "customer": "c_custkey",
    "lineitem": "l_orderkey, l_linenumber",
    "nation": "n_nationkey",
    "orders": "o_orderkey",
    "part": "p_partkey",
    "partsupp": "ps_partkey, ps_suppkey",
    "region": "r_regionkey",
    "supplier": "s_suppkey",
}
FOREIGN_KEYS: Final = (("orders", "o_custkey"), ("lineitem", "l_partkey, l_suppkey"), ("lineitem", "l_suppkey"), ("partsupp", "ps_suppkey"))
# No view reads `visits`.
TABLE_COUNT: Final = len(PRIMARY_KEYS) + 1
NEW_VISIT: Final = "INSERT INTO visits DEFAULT VALUES"
# Each of the last three reads the view before it, as the models of a dbt project do.
APPLICATION_VIEWS: Final = {
    "order_search": """
        SELECT o_orderkey, c_name, o_orderdate, string_agg(p_name, '; ' ORDER BY l_linenumber) AS products
        FROM lineitem JOIN part ON l_partkey = p_partkey JOIN orders ON l_orderkey = o_orderkey JOIN customer ON o_custkey = c_custkey
        GROUP BY o_orderkey, c_name, o_orderdate""",
    "largest_orders": """
        SELECT o_clerk, o_orderkey, o_totalprice
        FROM (SELECT *, row_number() OVER (PARTITION BY o_clerk ORDER BY o_totalprice DESC, o_orderkey) AS position FROM orders) ranked
        WHERE position <= 3""",
    "order_gaps": """
        SELECT o_orderkey, lag(o_orderdate) OVER (PARTITION BY o_custkey ORDER BY o_orderdate, o_orderkey) AS previous_date FROM orders""",
    "part_deciles": "SELECT l_partkey, ntile(10) OVER (ORDER BY sum(l_quantity), l_partkey) AS decile FROM lineitem GROUP BY l_partkey",
    "sales": """
        SELECT l_orderkey AS order_key, l_linenumber AS line_number, o_custkey AS customer_key, l_extendedprice * (1 + l_tax) AS gross
        FROM lineitem JOIN orders ON l_orderkey = o_orderkey""",
    "order_sales": "SELECT order_key, customer_key, sum(gross) AS gross FROM sales GROUP BY order_key, customer_key",
    "customer_sales": """
        SELECT c_custkey, c_nationkey, count(order_key) AS order_count, sum(gross) AS gross
        FROM customer LEFT JOIN order_sales ON customer_key = c_custkey GROUP BY c_custkey, c_nationkey""",
    "nation_sales": """
        SELECT n_name, sum(order_count) AS order_count, sum(gross) AS gross
        FROM customer_sales JOIN nation ON n_nationkey = c_nationkey GROUP BY n_name""",
}


def view_queries() -> dict[str, str]:
    return tpch_queries() | APPLICATION_VIEWS


def fill(connection: psycopg.Connection[Any], scale: float) -> None:
    with tempfile.TemporaryDirectory() as folder:
        exports = [f"COPY {table} TO '{folder}/{table}' (FORMAT csv, HEADER false)" for table in PRIMARY_KEYS]
        statements = [f"CALL dbgen(sf = {scale})", *exports, "SELECT table_name, sql FROM duckdb_tables()"]
        for table, definition in run_with_tpch("; ".join(statements)):
            connection.execute(definition)
            with connection.cursor().copy(f"COPY {table} FROM STDIN (FORMAT csv)") as copy:
                copy.write(Path(folder, table).read_bytes())
            connection.execute(f"ALTER TABLE {table} ADD PRIMARY KEY ({PRIMARY_KEYS[table]})")
    for table, columns in FOREIGN_KEYS:
        connection.execute(f"CREATE INDEX ON {table} ({columns})")
    connection.execute("CREATE TABLE visits (id serial PRIMARY KEY)")
    connection.execute("VACUUM ANALYZE")


def order_transactions(connection: psycopg.Connection[Any]) -> Iterator[str]:
    """In turn, a transaction repeats an order under a new key, changes an order, and deletes one. Each includes the order's lines."""
    keys = [key for (key,) in connection.execute("SELECT o_orderkey FROM orders ORDER BY o_orderkey")]
    new_keys = count(keys[-1] + 1)
    random.Random(0).shuffle(keys)
    order_columns = _columns_after_the_first(connection, "orders")
    line_columns = _columns_after_the_first(connection, "lineitem")
    while True:
        repeated, changed, deleted, new = keys.pop(), keys.pop(), keys.pop(), next(new_keys)
        yield f"""
            INSERT INTO orders SELECT {new}, {order_columns} FROM orders WHERE o_orderkey = {repeated};
            INSERT INTO lineitem SELECT {new}, {line_columns} FROM lineitem WHERE l_orderkey = {repeated}"""
        yield f"""
            UPDATE orders SET o_totalprice = o_totalprice * 2 WHERE o_orderkey = {changed};
            UPDATE lineitem SET l_quantity = l_quantity * 2, l_extendedprice = l_extendedprice * 2 WHERE l_orderkey = {changed}"""
        yield f"DELETE FROM orders WHERE o_orderkey = {deleted}; DELETE FROM lineitem WHERE l_orderkey = {deleted}"


def _columns_after_the_first(connection: psycopg.Connection[Any], table: str) -> str:
    columns = connection.execute(f"SELECT * FROM {table} WHERE false").description or []
    return ", ".join(column.name for column in columns[1:])
