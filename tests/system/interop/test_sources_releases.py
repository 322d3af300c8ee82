"""A source resumes from the slot that a release created, and its views, sinks and mirror follow (see `sources_release.py`)."""

import json

import psycopg
import pytest

from tests.support.archives import unpack
from tests.support.database_server import missing_reason
from tests.support.odradek_node import SOURCE
from tests.support.polling import eventually
from tests.system.interop import sources_release as stored

pytestmark = [
    pytest.mark.always,
    pytest.mark.timeout(600),
    pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed"),
]

# The first update leaves a TOAST value unchanged, which only the release has read.
CHANGES_DURING_THE_UPGRADE = """
    UPDATE customers SET email = 'ada@EXAMPLE.org' WHERE id = 1;
    UPDATE orders SET customer = 1, stage = 'delivered' WHERE id = 5;
    DELETE FROM orders WHERE id = 1;
    DELETE FROM log WHERE ctid = '(0,1)'
"""
MIGRATIONS = (
    "ALTER TABLE orders RENAME coupon TO voucher",
    "INSERT INTO orders VALUES (7, 2, 'paid', 9.99, '2025-01-01', 'spring')",
    "CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)",
    "TRUNCATE log; INSERT INTO log VALUES ('new')",
)


def operations(platform):
    """The kinds of one table's change events by position, in which a second snapshot or a duplicate would show."""
    records = platform.change_records()
    return {(record["partition"], record["offset"]): record["value"]["op"] for record in records if record["value"]}


def check_move_to_circuit(platform, sql):
    """The views keep their topics, which get no record for an unchanged row, and lose their internal ones."""
    for view in stored.VIEWS:
        sql.execute(f"REFRESH MATERIALIZED VIEW {view}")
    rows, repeated = {}, []
    output = platform.run(f"consume {' '.join(stored.VIEWS).upper()} -e -o json -b {platform.bootstrap}")
    for record in map(json.loads, output.splitlines()):
        key = record["topic"], json.dumps(record["key"])
        if rows.get(key) == record["value"]:
            repeated.append(record)
        rows[key] = record["value"]
    row_count = sum(len(list(sql.execute(f"SELECT * FROM {view}"))) for view in stored.VIEWS)
    assert (repeated, len(list(filter(None, rows.values())))) == ([], row_count)
    eventually(lambda: [row[0] for row in sql.execute("SHOW ALL TOPICS") if "_query_VIEW_" in row[0]], [], stored.WAIT_S)


def resume_sql_sinks(platform, sql, server):
    platform.put_sql_sinks(server)
    for name in stored.SQL_SINKS:
        sql.execute(f"RESUME SINK {name}")


def check_pipeline(platform, server, database):
    platform.call_connector("PATCH", "config", server.sink_connection, stored.SINK)
    platform.call_connector("PUT", "resume", name=stored.SINK)
    platform.check_sink(server, database)
    platform.stop_connector(stored.SINK)
    platform.mirror_orders()

    def tiers():
        return {event["after"]["id"]: event["after"].get("tier") for event in platform.events("shop.public.customers")}

    eventually(tiers, {1: 3, 2: 3}, stored.WAIT_S)


@pytest.mark.parametrize("archive", sorted(stored.RELEASES.glob("*.tar.xz")), ids=lambda archive: archive.name.partition(".")[0])
def test_source_resumes_follows_migrations_and_is_dropped_whole(archive, tmp_path):
    unpack(archive, tmp_path)
    platform = stored.Sources(SOURCE, tmp_path)
    server = stored.StoredPostgres(tmp_path / "postgres")
    version = (tmp_path / "postgres" / "PG_VERSION").read_text().strip()
    if server.installed_version() != version:
        pytest.skip(f"the stored database needs PostgreSQL {version}: set ODRADEK_PGBIN")

    with server, psycopg.connect(server.url, autocommit=True) as database, platform.up(*stored.SERVERS), platform.sql() as sql:
        stored_operations = operations(platform)
        sink_connectors = platform.sql_sink_connectors()
        database.execute(CHANGES_DURING_THE_UPGRADE)
        # Apart from the port, the connector keeps the release's configuration.
        platform.call_connector("PATCH", "config", {"database.port": str(server.port)})
        platform.call_connector("PUT", "resume")
        platform.check(database)
        assert [operation for position, operation in operations(platform).items() if position not in stored_operations] == ["u", "d"]
        check_move_to_circuit(platform, sql)
        if platform.has_pipeline():
            check_pipeline(platform, server, database)
        if sink_connectors:
            resume_sql_sinks(platform, sql, server)
            platform.check_sql_sinks(server, database)
            assert platform.sql_sink_connectors() == sink_connectors

        for migration in MIGRATIONS:
            database.execute(migration)
        platform.check(database)

        sql.execute(f"CREATE OR REPLACE SOURCE shop FROM '{server.url}'")
        database.execute("UPDATE orders SET price = price + 1")
        platform.check(database)
        if sink_connectors:
            platform.check_sql_sinks(server, database)

        sql.execute("DROP SOURCE shop CASCADE")
        assert platform.sql_sink_connectors() == set()
        assert [row[0] for row in sql.execute("SHOW ALL TOPICS") if row[0].startswith("shop")] == []
        for catalog in ("pg_replication_slots", "pg_publication", "pg_event_trigger"):
            assert database.execute(f"SELECT * FROM {catalog}").fetchall() == []
