"""A new view over PostgreSQL starts from the copy of its table."""

import re

import pytest

from tests.sql.sources.test_real_databases import new_database, outcome, platform, pytestmark
from tests.support.polling import eventually

__all__ = ["platform", "pytestmark"]


@pytest.mark.parametrize(("name", "properties"), [("whole", "CONSISTENCY = 'TRANSACTION'"), ("spread", "PARTITIONS = 2")])
def test_a_new_view_loads_the_rows_of_a_table_instead_of_its_history(platform, name, properties):
    script = "CREATE TABLE t (id int PRIMARY KEY, price numeric(8, 2)); INSERT INTO t SELECT n, n FROM generate_series(1, 100) n"
    sql, (database, url) = platform.sql, new_database(platform, name, script)
    query = "SELECT id % 3 AS k, sum(price) AS total, min(price) AS low FROM {}t GROUP BY 1"

    def expected():
        return sorted(database.execute(query.format("")), key=repr)

    def rows_read_by_a_new_view():
        """A view with whole transactions also reads the events of the last seconds."""
        sql.execute(f"DROP MATERIALIZED VIEW IF EXISTS {name}_prices")
        sql.execute(f"CREATE MATERIALIZED VIEW {name}_prices WITH ({properties}) AS {query.format(f'{name}.')}")
        assert outcome(sql, f"SELECT * FROM {name}_prices") == expected()
        return re.search(r"\[ SOURCE \].*?changes: (\d+)", str(sql.execute(f"EXPLAIN {name}_prices").entity))[1]

    with database:
        sql.execute(f"CREATE SOURCE {name} FROM '{url}'")
        eventually(lambda: outcome(sql, query.format(f"{name}.")), expected())
        database.execute("UPDATE t SET price = price + 0.5; DELETE FROM t WHERE id > 60")
        eventually(lambda: outcome(sql, query.format(f"{name}.")), expected())
        eventually(rows_read_by_a_new_view, "60")
        database.execute("DELETE FROM t WHERE id < 5; UPDATE t SET price = 0.1 WHERE id = 9; INSERT INTO t VALUES (99, 7)")
        eventually(lambda: outcome(sql, f"SELECT * FROM {name}_prices"), expected())
        sql.execute(f"DROP SOURCE {name} CASCADE")
