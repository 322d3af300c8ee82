"""A followed table has the indexes of its database. PostgreSQL is the oracle for generated reads, which run between writes."""

import random

import psycopg
import pytest

from tests.sampling import random_seed
from tests.sql.engines.columnar import index_queries
from tests.sql.runtime.databases import test_real_databases
from tests.sql.runtime.databases.test_unedited_queries import ICU_OPTIONS
from tests.sql.serving.reads.route_comparison import outcome
from tests.support.polling import eventually, wait_until

pytestmark = test_real_databases.pytestmark
platform = test_real_databases.platform

ROW_COUNT = 1_500
TEXTS = ["''", "'a'", "'A'", "'a b'", "'ab'", "'aB'", "'b'", "'é'", "'Z'", "'😀'"]
# The type of each column, and its constants.
COLUMNS = {
    "big": ("bigint", ["-9000000000", "-1", "0", "255", "256"]),
    "flag": ("boolean", ["true", "false"]),
    "weight": ("float8", ["0", "-2.5", "'NaN'", "'-Infinity'", "1e300"]),
    "amount": ("numeric(6, 2)", ["0", "-1.28", "-999.99", "2.56"]),
    "number": ("numeric", ["-7", "1.5", "100000000000000000000.0", "100000000000000000001.0"]),
    "day": ("date", ["'1969-12-31'", "'2024-02-29'", "'2024-03-01'"]),
    "zoned": ("timestamptz", ["'1969-12-31 23:59:59.5Z'", "'2024-02-29 01:02:03.456789Z'", "'2024-02-29 03:00+02'"]),
    "english": ("text", TEXTS),
    "plain": ('varchar(9) COLLATE "C"', TEXTS),
    "folded": ("citext", TEXTS),
    "padded": ("char(4)", TEXTS),
    "tier": ("tier", ["'low'", "'mid'", "'high'"]),
    "token": ("uuid", [f"'{digit * 32}'" for digit in "09aF"]),
}
COMPOSITE = ["flag, big DESC", "english DESC NULLS LAST, amount", "number, plain", "tier, weight, folded"]
LITERALS = {"id": [-1, 7, 30, 700, ROW_COUNT]} | {name: literals for name, (_, literals) in COLUMNS.items()}
INDEXES = [*LITERALS, "flag big", "english amount", "number plain", "tier weight folded"]
SCHEMA = f"""
    CREATE EXTENSION citext; CREATE TYPE tier AS ENUM ('low', 'mid', 'high');
    CREATE TABLE t (id int PRIMARY KEY, {", ".join(f"{name} {kind}" for name, (kind, _) in COLUMNS.items())});
    {"".join(f"CREATE INDEX ON t ({columns});" for columns in [*COLUMNS, *COMPOSITE])}
    CREATE TABLE orders (id int PRIMARY KEY, customer int, cents int); CREATE INDEX by_customer ON orders (customer);
    INSERT INTO orders SELECT n, n % 1000, n FROM generate_series(1, {ROW_COUNT}) n"""


@pytest.fixture(scope="module")
def shop(platform):
    database, url = test_real_databases.new_database(platform, "shop", SCHEMA, ICU_OPTIONS)
    server = f"postgresql://me@127.0.0.1:{platform.postgres_port}"
    with database, psycopg.connect(f"{server}/standard", autocommit=True) as standard:
        standard.execute(f"CREATE SOURCE shop FROM '{url}'")
        with psycopg.connect(f"{server}/shop", autocommit=True) as copy:
            copy.execute("SET ksql.query.read.your.writes = true")
            yield database, copy


def route(copy, text):
    """The route that has answered."""
    lines = [line for (line,) in copy.execute(f"EXPLAIN ANALYZE {text}")]
    return next(line.removeprefix("Route: ") for line in lines if line.startswith("Route: "))


def rewrite(database, rng, numbers):
    def row(number):
        return f"({number}, {', '.join(rng.choice([*literals, 'NULL']) for _, literals in COLUMNS.values())})"

    database.execute(f"DELETE FROM t WHERE id = ANY(ARRAY{numbers}); INSERT INTO t VALUES {', '.join(map(row, numbers[5:]))}")


def differences(database, copy, rng, round_count):
    """Return also how many of the queries an index has answered."""
    found, indexed_count = [], 0
    rewrite(database, rng, list(range(ROW_COUNT)))
    for _ in range(round_count):
        indexes = rng.sample(INDEXES, 2)
        texts = [index_queries.query(rng, indexes, LITERALS) for _ in range(10)]
        # The first pass makes the server build the indexes.
        for _ in range(2):
            for text in texts:
                expected, actual = (outcome(connection, text, None, is_ordered=True) for connection in (database, copy))
                # Only the rows are compared, because the server has other names for some types.
                if expected[1] != actual[1]:
                    found.append(f"{text}\n  found    {actual[1]}\n  expected {expected[1]}")
            rewrite(database, rng, rng.sample(range(ROW_COUNT), 200))
        indexed_count += sum(route(copy, text) == "index" for text in texts)
    return found, indexed_count


def test_generated_indexed_reads_equal_those_of_the_database(shop):
    database, copy = shop
    found, _ = differences(database, copy, random.Random(random_seed()), 2)
    assert found == []
    eventually(lambda: route(copy, "SELECT id FROM t ORDER BY english DESC LIMIT 3"), "index")


def test_indexes_follow_the_database_and_statements(shop):
    database, copy = shop
    by_customer, by_cents = "SELECT id FROM orders WHERE customer = 7 ORDER BY id", "SELECT id FROM orders ORDER BY cents DESC LIMIT 1"
    eventually(lambda: route(copy, by_customer), "index")
    assert route(copy, by_cents) == "DuckDB"
    copy.execute("CREATE INDEX by_cents ON shop.orders (cents)")
    eventually(lambda: route(copy, by_cents), "index")
    assert copy.execute(by_cents).fetchall() == [(ROW_COUNT,)]

    database.execute("ALTER TABLE orders ALTER customer TYPE bigint; UPDATE orders SET customer = 7 WHERE id = 1")
    wait_until(lambda: outcome(copy, by_customer, None, is_ordered=True) == outcome(database, by_customer, None, is_ordered=True))
    eventually(lambda: route(copy, by_customer), "index")
    assert copy.execute(by_customer).fetchall() == [(1,), (7,), (1007,)]

    database.execute("DROP INDEX by_customer")
    copy.execute("DROP INDEX by_cents")
    eventually(lambda: [route(copy, text) for text in (by_customer, by_cents)], ["DuckDB", "DuckDB"])
