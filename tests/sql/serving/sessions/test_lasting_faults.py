"""A fault of a persistent query lasts as long as the rows that it has affected, and its error names what to do."""

import re

import pytest

from odradek.sql import SqlError, connect
from tests.sql.serving.sessions.test_skipped_records import platform as platform
from tests.sql.serving.sessions.test_skipped_records import server as server
from tests.support.polling import eventually
from tests.support.sql_server import sql_server

INCOMPLETE = "would be wrong or incomplete"
PAGES = b'{"page": "10"}', b'{"page": "1,500"}'
COPY = "CREATE STREAM copied AS SELECT n FROM clicks"
NUMBERS = "CREATE OR REPLACE STREAM numbers AS SELECT page::int AS n FROM clicks"
CORRECTED = "CREATE OR REPLACE STREAM numbers AS SELECT replace(page, ',', '')::int AS n FROM clicks"


def in_ksqldb(platform, statement):
    platform.sql.execute(f"SET 'ksql.dialect' = 'ksqldb'; {statement}; SET 'ksql.dialect' = 'standard'")


def fails(platform, name):
    eventually(lambda: INCOMPLETE in platform.read(f"SELECT * FROM {name}"), True)
    return platform.read(f"SELECT * FROM {name}")


@pytest.mark.parametrize("statement", [CORRECTED, "TERMINATE ALL"])
def test_failed_expression_outlasts_its_query_on_every_server(platform, broker, service, tmp_path, statement):
    platform.send(*PAGES)
    platform.declare()
    platform.sql.execute(f"{NUMBERS}; CREATE STREAM later AS SELECT n FROM numbers")
    assert "CAST(page AS" in fails(platform, "later")

    platform.sql.execute(statement)
    platform.send(PAGES[0])

    assert "drop it with DELETE TOPIC" in platform.read("SELECT sum(n) FROM numbers")
    with sql_server(broker.bootstrap, tmp_path / "second", service) as other, connect(other.url, dialect="standard") as sql:
        for name in ("numbers", "later"):
            with pytest.raises(SqlError, match=INCOMPLETE):
                list(sql.execute(f"SELECT * FROM {name}"))
    platform.sql.execute(f"DROP STREAM later DELETE TOPIC; DROP STREAM numbers DELETE TOPIC; {CORRECTED}")
    eventually(lambda: platform.read("SELECT sum(n) FROM numbers"), [(1520,)])


@pytest.mark.parametrize("statement", ["CREATE OR REPLACE STREAM copied AS SELECT n FROM clicks WHERE n > 0", "TERMINATE ALL"])
def test_omission_outlasts_its_query_until_it_is_accepted(platform, statement):
    platform.send(1, b'{"n": 2')
    platform.declare()
    platform.sql.execute(COPY)
    fails(platform, "copied")

    platform.sql.execute(statement)

    assert platform.accept(platform.read("SELECT * FROM copied")) == "PARTITION 0 OFFSET 1"
    assert platform.read("SELECT * FROM copied") == [(1,)]


def test_replacement_repairs_only_what_a_table_computes_from_its_state(platform):
    platform.send(0, key=b"a")
    platform.sql.execute(f"CREATE STREAM keyed (id text KEY, n int) WITH (KAFKA_TOPIC = '{platform.topic}', VALUE_FORMAT = 'JSON')")
    outer = "CREATE OR REPLACE TABLE outside AS SELECT id, 10 / (SUM(n) + {}) AS part FROM keyed GROUP BY id"
    inner = "CREATE OR REPLACE TABLE inside AS SELECT id, SUM(10 / n) AS part FROM keyed {} GROUP BY id"
    in_ksqldb(platform, f"{outer.format(0)}; {inner.format('WHERE n < 5')}")
    fails(platform, "outside")
    fails(platform, "inside")

    in_ksqldb(platform, f"{outer.format(1)}; {inner.format('WHERE n > 0')}")

    eventually(lambda: platform.read("SELECT part FROM outside"), [(10,)])
    assert INCOMPLETE in platform.read("SELECT * FROM inside")


def test_record_without_a_key_fails_a_grouping_and_stays_in_an_outer_join(platform, broker):
    platform.send(1, key=b"a")
    platform.send(1000)
    properties = "WITH (KAFKA_TOPIC = '{}', VALUE_FORMAT = 'JSON'{})"
    platform.sql.execute(f"CREATE STREAM keyed (id text KEY, n int) {properties.format(platform.topic, '')}")
    table_properties = properties.format(broker.create_topic(partitions=2, settings={"cleanup.policy": "compact"}), ", PRELOAD = TRUE")
    platform.sql.execute(f"CREATE TABLE names (id text PRIMARY KEY, name text) {table_properties}")
    in_ksqldb(platform, "CREATE TABLE sums AS SELECT id, SUM(n) AS n FROM keyed GROUP BY id")
    in_ksqldb(platform, "CREATE STREAM named AS SELECT k.id, n, name FROM keyed k LEFT JOIN names ON k.id = names.id")

    rewrite = re.search(r"GROUP BY (COALESCE\(id), value\)", fails(platform, "sums"))[1]
    in_ksqldb(
        platform,
        f"DROP TABLE sums DELETE TOPIC; CREATE TABLE sums AS SELECT {rewrite}, '') AS id, SUM(n) AS n FROM keyed GROUP BY {rewrite}, '')",
    )

    eventually(lambda: platform.read("SELECT * FROM sums ORDER BY n"), [("a", 1), ("", 1000)])
    eventually(lambda: platform.read("SELECT sum(n) FROM named"), [(1001,)])


def test_daily_window_keeps_the_days_of_a_backfill(platform):
    for days in range(30, 0, -1):
        platform.send(1, key=b"a", age_ms=days * 86_400_000)
    platform.declare()
    in_ksqldb(platform, "CREATE TABLE daily AS SELECT page, SUM(n) AS n FROM clicks WINDOW TUMBLING (SIZE 1 DAY) GROUP BY page")

    eventually(lambda: platform.read("SELECT count(*), sum(n) FROM daily"), [(30, 30)])
    assert len(platform.read("SELECT n FROM daily WHERE page = '/'")) == 30


def test_view_of_a_stream_names_a_remedy_that_works(platform):
    platform.send(*PAGES)
    platform.declare()
    platform.create_view("total", "SELECT sum(page::int) AS n FROM clicks")
    assert re.search("CREATE OR REPLACE.*TRY_CAST", fails(platform, "total"))

    platform.sql.execute("CREATE OR REPLACE MATERIALIZED VIEW total AS SELECT sum(try_cast(page AS int)) AS n FROM clicks")

    assert platform.view("total") == [(10,)]


def test_errors_show_the_names_of_inputs_and_fields_as_written(platform):
    platform.send(b'{"v": {"a": 2.7}}', b'{"v": {"a": 2}}', partition=0)
    properties = f"KAFKA_TOPIC = '{platform.topic}', FORMAT = 'JSON'"
    platform.sql.execute(f"CREATE STREAM nested (v STRUCT<a bigint>) WITH ({properties})")
    platform.sql.execute(f"CREATE STREAM timed (ts bigint) WITH ({properties}, TIMESTAMP = 'ts')")
    platform.create_view("counted", "SELECT count(*) AS n FROM timed")

    assert "$.v.a" in platform.read("SELECT * FROM nested")
    assert "column ts " in fails(platform, "counted")


@pytest.mark.parametrize("clause", ["NOT NULL", "DEFAULT 1"])
def test_added_column_cannot_have_a_constraint(platform, clause):
    platform.declare()

    with pytest.raises(SqlError, match="NULL in the records that already exist"):
        platform.sql.execute(f"ALTER STREAM clicks ADD COLUMN d bigint {clause}")
