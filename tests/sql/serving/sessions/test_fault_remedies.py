"""Each of these faults fails a read in the standard dialect, and the remedy in its error gives the right result."""

import re
from unittest.mock import patch

import pytest

from odradek.client import OffsetAndMetadata
from odradek.client.blocking import Admin, Consumer, Producer
from odradek.sql import connect
from odradek.sql.engines.views.expiry import Expiries
from odradek.testing import Kafka
from tests.sql.serving.sessions.test_lasting_faults import INCOMPLETE, fails, in_ksqldb
from tests.sql.serving.sessions.test_skipped_records import HOUR_MS, Platform
from tests.sql.serving.sessions.test_skipped_records import platform as platform
from tests.sql.serving.sessions.test_skipped_records import server as server
from tests.support.backups import back_up, copy_back
from tests.support.polling import eventually
from tests.support.sql_server import BROKER_SETTINGS, sql_server

HOURS = "SELECT date_trunc('hour', rowtime) AS h, count(*) AS n FROM clicks GROUP BY 1"
KEYED = "CREATE STREAM keyed (id text KEY, n int) WITH (KAFKA_TOPIC = '{}', VALUE_FORMAT = 'JSON')"
SUMS = "CREATE TABLE sums AS SELECT id, SUM(n) AS n FROM keyed GROUP BY id"


def test_view_that_an_earlier_release_has_planned_over_a_retention(platform):
    platform.send(1, age_ms=72 * HOUR_MS)
    platform.send(1)
    platform.declare()
    platform.sql.execute(f"CREATE MATERIALIZED VIEW hourly WITH (RETENTION = '1 DAY') AS {HOURS}")
    with patch("odradek.sql.runtime.ddl.view_commands.check_expiry"):
        platform.sql.execute("CREATE MATERIALIZED VIEW total AS SELECT sum(n) AS n FROM hourly")

    assert re.search(f"{INCOMPLETE}.*retention of hourly.*without its RETENTION as a subquery", platform.view("total"))

    platform.sql.execute(f"CREATE OR REPLACE MATERIALIZED VIEW total AS SELECT sum(n) AS n FROM ({HOURS}) AS hourly")
    assert platform.view("total") == [(2,)]


def test_view_that_an_earlier_release_has_planned_with_a_harmful_retention(platform):
    platform.send(1, age_ms=72 * HOUR_MS)
    platform.send(1)
    platform.declare()
    view = f"MATERIALIZED VIEW running WITH (RETENTION = '1 DAY') AS SELECT h, sum(n) OVER (ORDER BY h) AS n FROM ({HOURS}) a"
    with patch("odradek.sql.engines.views.planning.find_expiries", return_value=Expiries((), ())):
        platform.sql.execute(f"CREATE {view}")

    assert re.search(f"{INCOMPLETE}.*its retention changes the rows.*CREATE OR REPLACE", platform.view("running"))

    platform.sql.execute(f"CREATE OR REPLACE {view}; REFRESH MATERIALIZED VIEW running")
    assert platform.read("SELECT max(n) FROM running") == [(2,)]


@pytest.mark.parametrize("query", ["SELECT * FROM accounts", "SELECT * FROM copied", "SELECT * FROM accounts EMIT CHANGES LIMIT 1"])
def test_table_that_differs_from_its_database(platform, broker, query):
    def declare(column):
        properties = f"KAFKA_TOPIC = '{platform.topic}', FORMAT = 'JSON', ENVELOPE = 'DEBEZIUM'"
        platform.sql.execute(f"CREATE TABLE accounts (id int PRIMARY KEY, cents {column}) WITH ({properties})")
        platform.sql.execute("CREATE MATERIALIZED VIEW copied AS SELECT * FROM accounts; REFRESH MATERIALIZED VIEW copied")

    platform.topic = broker.create_topic(partitions=1, settings={"cleanup.policy": "compact"})
    platform.send(b'{"op": "c", "after": {"id": 1, "cents": 5000000000}, "source": {}}', key=b'{"id": 1}')
    declare("int")

    error = platform.read(query)
    assert re.search(f"(?s){INCOMPLETE}.*do not fit.*with the source's columns", str(error)), error

    platform.sql.execute("DROP TABLE accounts CASCADE")
    declare("bigint")
    assert platform.read(query) == [(1, 5_000_000_000)]


def test_push_query_with_a_window_reports_a_late_record(platform):
    """The standard dialect has no such query."""
    platform.send(1, key=b"a")
    platform.send(10, key=b"a", age_ms=HOUR_MS)
    platform.send(100, key=b"b")
    platform.sql.execute(KEYED.format(platform.topic))
    query = "SELECT id, SUM(n) FROM keyed WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD {} HOURS) GROUP BY id EMIT CHANGES LIMIT {}"
    assert "ksql.dialect" in platform.read(query.format(0, 2))
    platform.sql.execute("SET 'ksql.dialect' = 'ksqldb'")

    assert "A longer GRACE PERIOD" in platform.read(query.format(0, 2))[-1]
    assert sorted(platform.read(query.format(2, 3))) == [("a", 1), ("a", 10), ("b", 100)]


@pytest.mark.parametrize("query", ["SELECT * FROM numbered EMIT CHANGES LIMIT 1", "SELECT * FROM copied"])
def test_ambiguous_key_in_a_streaming_query(platform, query):
    def declare(properties):
        properties += f"KAFKA_TOPIC = '{platform.topic}', VALUE_FORMAT = 'JSON'"
        platform.sql.execute(f"CREATE STREAM numbered (id int KEY, n int) WITH ({properties})")
        platform.sql.execute("CREATE STREAM copied AS SELECT * FROM numbered")

    declare("")
    platform.send(1, key=b"2026")

    eventually(lambda: INCOMPLETE in platform.read(query), True)
    assert re.search(r"binary number.*KEY_FORMAT = 'JSON'", platform.read(query))

    platform.sql.execute("DROP STREAM copied DELETE TOPIC; DROP STREAM numbered")
    declare("KEY_FORMAT = 'JSON', ")
    eventually(lambda: platform.read(query), [(2026, 1)])


def create_sums(platform, server):
    """Return the application id."""
    platform.sql.execute(KEYED.format(platform.topic))
    in_ksqldb(platform, SUMS)
    (deployment,) = server.engine.services.state.deployments.values()
    return deployment.application_id


def recompute_sums(platform, cause):
    assert re.search(f"{cause}.*drop it with DELETE TOPIC", fails(platform, "sums"))
    in_ksqldb(platform, f"DROP TABLE sums DELETE TOPIC; {SUMS}")


def test_query_that_has_processed_records_again(broker, service, tmp_path):
    topic = broker.create_topic(partitions=1)
    with sql_server(broker.bootstrap, tmp_path / "first", service) as server, connect(server.url, dialect="standard") as sql:
        platform = Platform(broker, topic, sql)
        platform.send(1, key=b"a")
        sql.execute("SET 'processing.guarantee' = 'at_least_once'")
        changelog = f"{create_sums(platform, server)}-Aggregate-Aggregate-Materialize-changelog"
        eventually(lambda: platform.read("SELECT n FROM sums"), [(1,)])
    # After a crash, the changelog has an update that the offsets do not include.
    (update,) = broker.topic(changelog).records()
    with Producer(broker.bootstrap) as producer:
        producer.send(changelog, update.value, key=update.key)
    platform.send(10, key=b"a")

    with sql_server(broker.bootstrap, tmp_path / "second", service) as server, connect(server.url, dialect="standard") as sql:
        platform = Platform(broker, topic, sql)
        recompute_sums(platform, "processed again")
        eventually(lambda: platform.read("SELECT n FROM sums"), [(11,)])


def test_query_whose_input_has_lost_records(tmp_path):
    with Kafka(BROKER_SETTINGS) as kafka:
        topic = kafka.create_topic(partitions=1)
        with sql_server(kafka.bootstrap, tmp_path / "first", {}) as server, connect(server.url, dialect="standard") as sql:
            platform = Platform(kafka, topic, sql)
            platform.send(1, key=b"a")
            group_id = create_sums(platform, server)
            eventually(lambda: platform.read("SELECT n FROM sums"), [(1,)])
        backup = back_up(kafka)
        with sql_server(kafka.bootstrap, tmp_path / "first", {}) as server, connect(server.url, dialect="standard") as sql:
            platform = Platform(kafka, topic, sql)
            platform.send(10, key=b"a")
            eventually(lambda: platform.read("SELECT n FROM sums"), [(11,)])
        # As after an unclean election, the input has a new leader epoch, and the group keeps its commit.
        with Admin(kafka.bootstrap) as admin:
            committed = admin.committed_offsets([group_id]).single()
        copy_back(kafka, backup, is_new_history=True)
        with Consumer(kafka.bootstrap, {"group.id": group_id}) as consumer:
            consumer.commit({key: OffsetAndMetadata(one.offset, one.metadata, one.leader_epoch) for key, one in committed.items()})
        platform.send(100, key=b"a")

        with sql_server(kafka.bootstrap, tmp_path / "second", {}) as server, connect(server.url, dialect="standard") as sql:
            platform = Platform(kafka, topic, sql)
            recompute_sums(platform, "source topic has lost")
            eventually(lambda: platform.read("SELECT n FROM sums"), [(101,)])
