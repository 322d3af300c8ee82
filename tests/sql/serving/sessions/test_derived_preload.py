"""A table that is derived from reference data also joins with history."""

import pytest

from odradek.sql import connect
from odradek.sql.testing.engine import MemoryEngine
from tests.sql.serving.sessions.test_join_warnings import create_sources
from tests.support.sql_server import sql_server


@pytest.mark.parametrize(
    ("definition", "is_preloaded"),
    [
        ("AS SELECT n, COUNT(*) c FROM prices GROUP BY n", True),
        ("AS SELECT s.id, p.n FROM stock s JOIN prices p ON s.id = p.id", True),
        ("WITH (PRELOAD = false) AS SELECT * FROM prices", False),
        ("AS SELECT * FROM stock", False),
        ("AS SELECT p.n, COUNT(*) c FROM orders o JOIN prices p ON o.id = p.id GROUP BY p.n", False),
    ],
)
def test_table_inherits_preload_only_from_tables(definition, is_preloaded):
    engine = MemoryEngine()
    engine.run(f"""CREATE TABLE prices (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='p', VALUE_FORMAT='JSON', PRELOAD=true);
        CREATE TABLE stock (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
        CREATE STREAM orders (id INT KEY, n INT) WITH (KAFKA_TOPIC='o', VALUE_FORMAT='JSON');
        CREATE TABLE t {definition}""")
    assert engine.catalog.sources["T"].is_preloaded == is_preloaded


def test_join_waits_for_the_queries_that_fill_its_table(broker, service, tmp_path):
    join = "SELECT o.id, p.n FROM orders o LEFT JOIN taxed p ON o.id = p.id"
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        create_sources(broker, sql, "murmur2", [1], ", PRELOAD = true")
        sql.execute(f"""SET 'commit.interval.ms' = '600000'; SET 'processing.guarantee' = 'at_least_once';
            CREATE TABLE doubled AS SELECT id, SUM(n * 2) AS n FROM prices GROUP BY id;
            CREATE TABLE taxed AS SELECT id, n + 1 AS n FROM doubled;
            CREATE STREAM priced AS {join}""")
        for query in ("SELECT * FROM priced", join):
            result = sql.execute(f"{query} EMIT CHANGES LIMIT 30")
            assert [price for _, price in result] == [3] * 30
