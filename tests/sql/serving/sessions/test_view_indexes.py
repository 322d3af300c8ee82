"""Reads through the indexes of a view. `make sql-views` compares many more with DuckDB."""

# ruff: noqa: F811
from collections import Counter
from functools import partial

import psycopg

from odradek.sql.serving.reads import table_scans, tables
from odradek.streams.stores import indexed
from tests.sampling import random_seed
from tests.sql.engines.views.comparison.index_reads import differences
from tests.sql.serving.sessions.test_materialized_views import server, sql, topic  # noqa: F401
from tests.support.polling import eventually

QUERY = "SELECT id / 10 AS tens, id % 10 AS ones, MAX(g) AS g, MAX(n) AS n FROM t GROUP BY 1, 2"
# A condition with its parameters, the number of its rows, and how EXPLAIN shows the read.
READS = [
    ("n = %s", [7], 1, "index by_n (n)"),
    ("n > %s AND %s >= n", [7, 10], 3, "index by_n (n)"),
    ("g = %s AND n BETWEEN 0 AND 50", ["g1"], 3, "index v_g_n_idx (g, n)"),
    ("g LIKE %s", ["g19%"], 5, "index v_g_n_idx (g)"),
    ("tens = %s", [3], 10, "key (tens)"),
    ("tens IN (1, 2) AND ones < %s", [2], 4, "key (tens, ones)"),
]


def test_a_read_gets_only_its_rows_from_the_stores_also_after_a_replacement(server, sql, monkeypatch):
    # Without copies and reused plans, every row passes through `_rows`.
    server.engine.services.copies.limits = {"memory": 0, "disk": 0}
    monkeypatch.setattr(server.engine.client_queries.clearances, "find", lambda *_: None)
    fetched, decode = [], tables._rows
    monkeypatch.setattr(tables, "_rows", lambda running, entries: fetched.extend(entries) or decode(running, entries))

    def counts(client, condition, parameters):
        fetched.clear()
        return len(client.execute(f"SELECT * FROM v WHERE {condition}", parameters).fetchall()), len(fetched)

    sql.execute("INSERT INTO t VALUES " + ", ".join(f"({one}, 'g{one % 20}', {one})" for one in range(100)))
    sql.execute(f"CREATE MATERIALIZED VIEW v WITH (PARTITIONS = 2) AS {QUERY}; REFRESH MATERIALIZED VIEW v")
    sql.execute("CREATE INDEX by_n ON v USING btree (n DESC); CREATE INDEX ON v (g, n)")
    for database in ("odradek", "standard"):
        with psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="test", dbname=database, autocommit=True) as client:
            for condition, parameters, count, label in READS:
                eventually(partial(counts, client, condition, parameters), (count, count))
                assert f"by {label}" in str(client.execute(f"EXPLAIN SELECT * FROM v WHERE {condition}", parameters).fetchall()).lower()
                assert counts(client, f"{condition} ORDER BY n", parameters) == (count, count)
            if database == "standard":
                assert counts(client, "n = ANY(%s)", [[1, 5]]) == (2, 2)
                client.execute("DROP INDEX by_n")
                assert counts(client, "n = %s", [7]) == (1, 100)
        sql.execute(f"CREATE OR REPLACE MATERIALIZED VIEW v AS {QUERY.replace('ones,', 'ones, 0 AS added,')}; REFRESH MATERIALIZED VIEW v")


def test_reads_equal_duckdb_across_pages_and_scans(monkeypatch):
    monkeypatch.setattr(indexed, "MATCHES_MAX", 20)
    for name, count in (("_PAGE_ENTRIES", 15), ("_INDEX_PAGE_ENTRIES", 20), ("MATCHES_MAX", 20)):
        monkeypatch.setattr(tables, name, count)

    assert differences(random_seed(), 120, Counter()) == []


def test_an_index_serves_comparisons_that_convert_its_column(server):
    with psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="test", dbname="standard", autocommit=True) as client:
        client.execute("""
            CREATE TABLE mixed (id int PRIMARY KEY, a numeric, b numeric(8, 2), c date, d int);
            INSERT INTO mixed VALUES (1, 10.0, 2.55, '2024-01-02', 3), (2, 10.000000000000000000001, 2.56, '2024-01-01', 2)
        """)
        client.execute("CREATE MATERIALIZED VIEW m AS SELECT * FROM mixed;" + "".join(f"CREATE INDEX ON m ({one});" for one in "abcd"))
        for condition in ("a = 10", "a <= 10.0", "b < 2.551", "c > timestamptz '2024-01-01 12:00'", "d > 2.5"):
            query = f"SELECT id FROM m WHERE {condition}"
            assert [client.execute(query + order).fetchall() for order in ("", " ORDER BY id")] == [[(1,)], [(1,)]]
            assert "by index" in str(client.execute(f"EXPLAIN {query}").fetchall()), condition


def test_a_limit_needs_a_copy_only_after_a_long_scan(server, sql, monkeypatch):
    monkeypatch.setattr(tables, "_PAGE_ENTRIES", 5)
    monkeypatch.setattr(table_scans, "_PREVIEW_ROWS_MAX", 10)
    sql.execute("INSERT INTO t VALUES " + ", ".join(f"({key}, 'g', {key})" for key in range(30)))
    sql.execute("CREATE MATERIALIZED VIEW v AS SELECT * FROM t; REFRESH MATERIALIZED VIEW v")
    for n, is_copied in ((1, False), (1, False), (29, False), (29, True)):
        assert sql.execute(f"SELECT n FROM v WHERE n = {n} LIMIT 1").fetchall() == [(n,)]
        assert bool(server.engine.services.copies.used["memory"]) == is_copied


def test_an_index_serves_the_first_rows_of_a_large_view(server):
    rows = [(number, None if number % 400 == 0 else number * 7 % 600) for number in range(1_200)]
    with psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="test", dbname="standard", autocommit=True) as client:
        client.execute("CREATE TABLE scores (id int PRIMARY KEY, n int)")
        client.execute("INSERT INTO scores VALUES " + ", ".join(map(str, rows)).replace("None", "NULL"))
        client.execute("CREATE MATERIALIZED VIEW ranked WITH (PARTITIONS = 2) AS SELECT * FROM scores; CREATE INDEX ON ranked (n)")
        nulls, present = [row for row in rows if row[1] is None], [row for row in rows if row[1] is not None]
        descending = sorted(present, key=lambda row: (-row[1], row[0]))
        expected = {
            "ORDER BY n DESC, id LIMIT 6": nulls + descending[:3],
            "WHERE id % 2 = 1 ORDER BY n DESC NULLS LAST, id LIMIT 3 OFFSET 2": [row for row in descending if row[0] % 2][2:5],
            "WHERE id > 100 ORDER BY id LIMIT 2": rows[101:103],
        }
        for clauses, first_rows in expected.items():
            text = f"SELECT * FROM ranked {clauses}"
            eventually(lambda text=text: "Route: index" in str(client.execute(f"EXPLAIN ANALYZE {text}").fetchall()), True)
            assert client.execute(text).fetchall() == first_rows
