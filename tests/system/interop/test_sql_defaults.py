"""The queries and views that the last release has created, in both dialects, keep the defaults of that release."""

import json
import os

import pytest

from odradek.sql import connect
from odradek.sql.language.formats.double_range import DOUBLE_RANGE
from odradek.sql.serving.folders.messages import Folder
from odradek.testing import Kafka
from tests.support.polling import eventually, wait_until
from tests.support.sql_server import BROKER_SETTINGS, DEFAULTS, ServerProcess, sql_server
from tests.system.interop.test_rolling_replacement import unpack_source

pytestmark = [pytest.mark.always, pytest.mark.timeout(400)]

# The last release whose default dialect is ksqlDB's.
RELEASE = "42a573fd7"
DAY_MS = 86_400_000
QUICK = {"session.timeout.ms": "3000", "heartbeat.interval.ms": "300", "commit.interval.ms": "100"}
SOURCES = """
CREATE STREAM orders (id STRING KEY, n DOUBLE) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');
CREATE TABLE prices (id STRING PRIMARY KEY, n DOUBLE) WITH (KAFKA_TOPIC='prices', VALUE_FORMAT='JSON');
"""
QUERIES = """
CREATE STREAM priced AS SELECT o.id, CAST(p.n AS INT) AS price FROM orders o JOIN prices p ON o.id = p.id;
CREATE TABLE daily AS SELECT id, COUNT(*) AS sales FROM orders WINDOW TUMBLING (SIZE 1 DAY) GROUP BY id;
CREATE TABLE closed AS SELECT id, COUNT(*) AS sales FROM orders WINDOW TUMBLING (SIZE 1 DAY) GROUP BY id EMIT FINAL;
"""
VIEW = "CREATE MATERIALIZED VIEW {} AS SELECT id, SUM(CAST(n AS INT)) AS total FROM orders GROUP BY id;"
ROUNDED = "CREATE STREAM rounded AS SELECT id, CAST(n AS INT) AS whole FROM orders;"


@pytest.fixture
def kafka():
    with Kafka(BROKER_SETTINGS) as running:
        for name in ("orders", "prices"):
            running.create_topic(name, partitions=2, settings={"retention.ms": -1})
        send(running, "prices", 7.5, 1)
        yield running


@pytest.fixture
def released(kafka, tmp_path):
    unpack_source(RELEASE, tmp_path)
    environment = os.environ | {"PYTHONPATH": str(tmp_path / "src"), "ODRADEK_PURE": "1"}
    return lambda settings: ServerProcess(kafka.bootstrap, tmp_path / "state", QUICK | settings, environment=environment)


def send(kafka, topic, number, timestamp_ms):
    kafka.topic(topic).send(json.dumps({"n": number}).encode(), key=b"a", timestamp_ms=timestamp_ms)


def values(kafka, topic):
    return [record.json() for record in kafka.topic(topic).records()]


def stop(server):
    server.process.terminate()
    server.process.wait(60)


def check_queries_continue(kafka):
    # Without a grace period, the second order is too late for its day.
    for timestamp_ms in (11 * DAY_MS, 11 * DAY_MS - 1, 12 * DAY_MS):
        send(kafka, "orders", 2.7, timestamp_ms)

    eventually(lambda: values(kafka, "PRICED"), [{"PRICE": 7}] * 4)
    eventually(lambda: values(kafka, "CLOSED"), [{"SALES": 1}] * 2)
    eventually(lambda: values(kafka, "DAILY"), [{"SALES": 1}] * 3)


def check_former_defaults(server):
    for deployment in server.engine.services.state.deployments.values():
        assert (deployment.query.defaults, deployment.record.streams_properties) == (frozenset(), {})


def test_topics_continue_unchanged_and_apply_changes_nothing(kafka, released, tmp_path):
    with released({}) as old, connect(old.url) as sql:
        sql.execute(SOURCES + QUERIES + VIEW.format("truncated"))
        sql.execute(f"SET 'ksql.dialect' = 'standard'; {VIEW.format('totals')} {ROUNDED}")
        send(kafka, "orders", 2.7, 10 * DAY_MS)
        wait_until(lambda: all(values(kafka, topic) for topic in ("PRICED", "DAILY", "TRUNCATED", "TOTALS", "ROUNDED")))
        stop(old)

    with sql_server(kafka.bootstrap, tmp_path / "state", DEFAULTS) as new:
        check_queries_continue(kafka)
        eventually(lambda: values(kafka, "TRUNCATED")[-1], {"ID": "a", "TOTAL": 8})
        eventually(lambda: values(kafka, "TOTALS")[-1], {"ID": "a", "TOTAL": 12})
        eventually(lambda: values(kafka, "ROUNDED"), [{"WHOLE": 3}] * 4)
        check_former_defaults(new)

        with connect(new.url) as sql:
            files = {"a.sql": SOURCES + QUERIES + VIEW.format("truncated") + VIEW.format("totals") + ROUNDED}
            for folder in (files, sql.backend.export_folder().files):
                plan = sql.backend.plan_folder(Folder(folder))
                assert (plan.problems, plan.steps) == ([], [])
            # A replacement keeps the view's encoding, and the query's grace period.
            sql.execute(VIEW.format("totals").replace("CREATE", "CREATE OR REPLACE").replace("SUM", "2 * SUM"))
            eventually(lambda: values(kafka, "TOTALS")[-1], {"ID": "a", "TOTAL": 24})
            sql.execute("SET 'ksql.dialect' = 'ksqldb'; SET 'commit.interval.ms' = '200';" + QUERIES.replace("CREATE", "CREATE OR REPLACE"))
            queries = [deployment.query for deployment in new.engine.services.state.deployments.values()]
            # The view's replacement reads all records again, so it checks their numbers as a new view does.
            assert {query.sink: query.defaults for query in queries if query.defaults} == {"TOTALS": {DOUBLE_RANGE}}


def test_headless_queries_continue_unchanged(kafka, released, tmp_path):
    (path := tmp_path / "queries.sql").write_text(SOURCES + QUERIES)
    settings = {"ksql.queries.file": str(path)}
    with released(settings) as old:
        send(kafka, "orders", 2.7, 10 * DAY_MS)
        wait_until(lambda: values(kafka, "PRICED") and values(kafka, "DAILY"))
        stop(old)

    with sql_server(kafka.bootstrap, tmp_path / "state", settings | DEFAULTS) as new:
        check_queries_continue(kafka)
        check_former_defaults(new)
