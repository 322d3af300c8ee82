"""Plain views, RENAME and CASCADE on a server."""

# ruff: noqa: F811
import psycopg
import pytest

from odradek.sql import SqlError, connect
from tests.sql.serving.sessions.test_materialized_views import refreshed, server, sql, topic  # noqa: F401


def test_views_are_swapped_repeatedly_and_survive_a_replay(broker, service, sql, topic):
    sql.execute(f"SET 'ksql.output.topic.name.prefix' = ''; CREATE VIEW raw AS SELECT n FROM {topic}")
    for factor in (1, 2):
        sql.execute(f"CREATE MATERIALIZED VIEW next AS SELECT SUM(n) * {factor} AS total FROM raw")
        sql.execute("ALTER TABLE IF EXISTS m RENAME TO old; ALTER MATERIALIZED VIEW next RENAME TO m")
        sql.execute("DROP MATERIALIZED VIEW IF EXISTS old CASCADE; CREATE VIEW shown (x) AS (SELECT m.total FROM m)")
        assert refreshed(sql, "m") == {(7 * factor,): 1}
        with pytest.raises(SqlError, match="NEXT does not exist"):
            sql.execute("SELECT * FROM next")

    with connect(bootstrap=broker.bootstrap, settings=service) as replayed:
        assert list(replayed.execute("WITH m AS (SELECT 0 AS total) SELECT x, (SELECT MAX(n) FROM `raw`) FROM shown")) == [(14, 4)]
        assert [row[0] for row in replayed.execute("SHOW VIEWS")] == ["M", "RAW", "SHOWN"]
        assert next(iter(replayed.execute("DESCRIBE shown"))) == ("X", "BIGINT")


def test_a_plain_view_keeps_its_instants_and_converts_in_the_zone_of_its_reader(server):
    with psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="test", dbname="standard", autocommit=True) as client:
        client.execute("""
            SET TIME ZONE 'Europe/Berlin';
            CREATE VIEW p AS SELECT x >= '2024-01-01' AS is_new, x::date::text AS seen, '2024-01-01' AS label, COUNT(*) AS n
              FROM (SELECT timestamptz '2024-01-01 00:30' AS x) one WHERE x = ANY('{2024-01-01 00:30}') GROUP BY x >= '2024-01-01', 2;
            SET TIME ZONE 'America/Los_Angeles'
        """)
        assert client.execute("SELECT * FROM p").fetchall() == [(True, "2023-12-31", "2024-01-01", 1)]
