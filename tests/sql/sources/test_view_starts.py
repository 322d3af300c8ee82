"""A new view that joins a table of PostgreSQL with a topic starts from the copy of that table."""

import re

from tests.sql.sources.test_real_databases import new_database, outcome, platform, pytestmark
from tests.support.polling import eventually

__all__ = ["platform", "pytestmark"]


def test_a_new_view_loads_the_rows_of_a_table_instead_of_its_history(platform):
    name = "spread"
    script = "CREATE TABLE t (id int PRIMARY KEY, price numeric(8, 2)); INSERT INTO t SELECT n, n FROM generate_series(1, 100) n"
    sql, (database, url) = platform.sql, new_database(platform, name, script)
    query = "SELECT id % 3 AS k, sum(price) AS total, min(price) AS low FROM {}t GROUP BY 1"

    def expected():
        return sorted(database.execute(query.format("")), key=repr)

    def rows_read_by_a_new_view():
        sql.execute(f"DROP MATERIALIZED VIEW IF EXISTS {name}_prices")
        joined = query.format(f"{name}.").replace("GROUP BY", "WHERE id NOT IN (SELECT id FROM hidden) GROUP BY")
        sql.execute(f"CREATE MATERIALIZED VIEW {name}_prices WITH (PARTITIONS = 2) AS {joined}")
        assert outcome(sql, f"SELECT * FROM {name}_prices") == expected()
        return re.search(r"\[ SOURCE \] SPREAD.*?changes: (\d+)", str(sql.execute(f"EXPLAIN {name}_prices").entity))[1]

    with database:
        sql.execute("CREATE TABLE hidden (id int PRIMARY KEY, why text) WITH (KAFKA_TOPIC = 'hidden', FORMAT = 'JSON', PARTITIONS = 1)")
        sql.execute(f"CREATE SOURCE {name} FROM '{url}'")
        eventually(lambda: outcome(sql, query.format(f"{name}.")), expected())
        database.execute("UPDATE t SET price = price + 0.5; DELETE FROM t WHERE id > 60")
        eventually(lambda: outcome(sql, query.format(f"{name}.")), expected())
        eventually(rows_read_by_a_new_view, "60")
        database.execute("DELETE FROM t WHERE id < 5; UPDATE t SET price = 0.1 WHERE id = 9; INSERT INTO t VALUES (99, 7)")
        eventually(lambda: outcome(sql, f"SELECT * FROM {name}_prices"), expected())
        sql.execute(f"DROP SOURCE {name} CASCADE")
