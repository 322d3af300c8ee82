"""A persistent query's failure is still reported when the processing log no longer shows it."""

from odradek.sql import connect
from odradek.sql.runtime.server import processing_log
from tests.support.polling import eventually
from tests.support.sql_server import sql_server


def test_later_run_reports_a_failure_also_after_the_query_is_replaced(broker, service, tmp_path, monkeypatch):
    monkeypatch.setattr(processing_log, "_RECENT_ENTRIES", 0)
    monkeypatch.setattr(processing_log, "_READ_INTERVAL_S", 0)
    topic = broker.create_topic(partitions=1)
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        sql.execute(f"CREATE STREAM numbers (n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")
        sql.execute("CREATE STREAM shares AS SELECT 10 / n AS part FROM numbers")
        sql.execute("INSERT INTO numbers VALUES (0)")
        eventually(lambda: len(server.engine.services.processing_log._marked) if sql.execute("DESCRIBE shares").warnings else 0, 1)

    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        eventually(lambda: ["in an earlier run" in warning for warning in sql.execute("DESCRIBE shares").warnings], [True])

        sql.execute("CREATE OR REPLACE STREAM shares AS SELECT 10 / n AS part FROM numbers WHERE n <> 0")

        assert ["DELETE TOPIC" in warning for warning in sql.execute("DESCRIBE shares").warnings] == [True]
