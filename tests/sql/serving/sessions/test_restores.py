"""A server that keeps running across a restore of its cluster."""

import msgspec
import pytest
from confluent_kafka import Producer

from odradek.sql import SqlError, connect
from odradek.sql.runtime.server.state import CommandRecord
from odradek.testing import Kafka
from tests.support.backups import back_up, copy_back
from tests.support.polling import eventually
from tests.support.sql_server import BROKER_SETTINGS, sql_server

DECLARE = "CREATE STREAM {} (k STRING KEY, n INT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON', PARTITIONS=1);"


def streams(sql):
    return {one["name"] for one in sql.execute("SHOW STREAMS").entity["streams"]} - {"KSQL_PROCESSING_LOG"}


def test_server_returns_to_the_definitions_and_the_state_of_the_backup(tmp_path):
    with Kafka(BROKER_SETTINGS) as kafka:
        with sql_server(kafka.bootstrap, tmp_path, {"session.timeout.ms": 10_000}) as server, connect(server.url) as sql:

            def add(value, total):
                sql.execute(f"INSERT INTO saved VALUES ('a', {value})")
                eventually(lambda: list(sql.execute("SELECT v FROM t")), [(total,)])

            sql.execute(DECLARE.format("saved") + "CREATE TABLE t AS SELECT k, SUM(n) v FROM saved GROUP BY k;")
            add(1, 1)
            backup = back_up(kafka)
            sql.execute(DECLARE.format("lost"))
            add(10, 11)
            with connect(server.url) as other:
                push = other.execute("SELECT * FROM saved EMIT CHANGES")
                copy_back(kafka, backup)
                with pytest.raises(SqlError, match="restored"):
                    list(push)
            sql.execute(DECLARE.format("newest"))
            assert streams(sql) == {"SAVED", "NEWEST"}
            add(100, 101)
        with connect(bootstrap=kafka.bootstrap, dialect="ksqldb") as sql:
            assert streams(sql) == {"SAVED", "NEWEST"}


def test_command_of_a_server_that_missed_a_restore_is_skipped(broker, service, caplog):
    with connect(bootstrap=broker.bootstrap, settings=service) as sql:
        sql.execute(DECLARE.format("saved"))
        stale = CommandRecord(odradek_version=1, id="x", sequence=2, number=2, statement="DROP STREAM lost;")
        producer = Producer({"bootstrap.servers": broker.bootstrap})
        producer.produce(f"_confluent-ksql-{service['ksql.service.id']}_command_topic", msgspec.json.encode(stale))
        assert producer.flush(60) == 0
        sql.execute(DECLARE.format("newest"))
        assert streams(sql) == {"SAVED", "NEWEST"}
    assert "missed a restore" in caplog.text
