"""Views that depend on time, on a real server."""

import time

from odradek.sql import connect
from tests.support.polling import eventually
from tests.support.sql_server import sql_server


def declare(sql, service):
    sql.execute(f"CREATE STREAM s (k STRING) WITH (KAFKA_TOPIC='{service['ksql.service.id']}in', FORMAT='JSON', PARTITIONS=2)")


def refreshed(sql):
    sql.execute("REFRESH MATERIALIZED VIEW v TIMEOUT 90 SECONDS")
    return sorted(sql.execute("SELECT * FROM v"))


def test_refresh_waits_for_the_rows_that_became_due_during_a_stop(broker, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        declare(sql, service)
        sql.execute("CREATE MATERIALIZED VIEW v WITH (PARTITIONS=3) AS SELECT COUNT(*) AS n FROM s WHERE ROWTIME <= NOW()")
        assert refreshed(sql) == [(0,)]
        due_s = int(time.time()) + 4
        sql.execute(f"INSERT INTO s (ROWTIME, k) VALUES ({due_s}000, 'a'), ({due_s + 3_000}000, 'b')")
        refreshed(sql)
    eventually(lambda: time.time() > due_s, True)
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        assert refreshed(sql) == [(1,)]
        sql.execute(f"INSERT INTO s (ROWTIME, k) VALUES ({int(time.time()) + 2}000, 'c')")
        eventually(lambda: list(sql.execute("SELECT * FROM v")), [(2,)])


def test_a_view_and_an_ad_hoc_query_find_the_same_sessions(broker, service, tmp_path):
    start_ms = int(time.time()) * 1_000
    query = "SELECT k, WINDOWEND - WINDOWSTART AS ms, COUNT(*) AS n FROM s WINDOW SESSION (1 SECOND) GROUP BY k"
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        declare(sql, service)
        for later_ms, key in ((0, "a"), (2_001, "a"), (1_000, "a"), (1_000, "a"), (1_500, "b")):
            sql.execute(f"INSERT INTO s (ROWTIME, k) VALUES ({start_ms + later_ms}, '{key}')")
        sql.execute(f"CREATE MATERIALIZED VIEW v AS {query}")
        assert refreshed(sql) == sorted(sql.execute(query)) == [("a", 0, 1), ("a", 1_000, 3), ("b", 0, 1)]
