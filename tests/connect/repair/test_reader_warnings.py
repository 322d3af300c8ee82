"""Every copy of a table warns while its source cannot keep the topic equal to it."""

import asyncio
import json
from contextlib import closing

import pytest

import odradek.sql
from odradek.client import Admin, TopicPartition
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.history import table_watch
from odradek.iceberg.topic_writer import TopicKeeping
from odradek.tables.catalog import catalog_properties
from odradek.tables.iceberg_table import IcebergTable
from tests.connect.connectors.test_cdc_recovery import only_postgres
from tests.connect.connectors.test_cdc_recovery import server as server
from tests.connect.connectors.test_cdc_recovery import servers as servers
from tests.connect.connectors.test_cdc_recovery import shop as shop
from tests.connect.repair.test_topic_repair import copies as copies
from tests.connect.repair.test_topic_repair import worker as worker
from tests.support.polling import eventually
from tests.support.sql_server import FAST


async def iceberg_properties(bootstrap, topic, directory):
    table = IcebergTable(catalog_properties(str(directory), "", {}), "kafka", topic, "id", is_keyed=True)
    async with Admin(bootstrap) as admin:
        await TopicKeeping(topic, admin, PartitionReader(admin.requester, 60), table, None).catch_up([TopicPartition(topic, 0)])
    return table.table.refresh().properties


@only_postgres
@pytest.mark.timeout(300)
def test_copies_warn_of_a_blocked_repair_and_of_a_failed_source(copies, server, worker, tmp_path, monkeypatch):
    monkeypatch.setattr(table_watch, "_INTERVAL_S", 1.0)
    copies.create("u")
    copies.start({"topic.creation.default.partitions": "1", "column.mask.with.1.chars": r".*\.secret"})
    topic = copies.topic()
    sink = {
        "connector.class": "debezium-jdbc-sink", "connection.url": server.jdbc_url, "topics": topic, "insert.mode": "upsert",
        "primary.key.mode": "record_key", "delete.enabled": "true", "schema.evolution": "basic", "collection.name.format": "copied",
        "key.converter": "JsonConverter", "value.converter": "JsonConverter",
    }  # fmt: skip
    assert worker("PUT /connectors/sink/config", sink)[0] == 201
    with closing(odradek.sql.connect(bootstrap=copies.bootstrap, settings=FAST | {"state.dir": str(tmp_path / "sql")})) as sql:
        sql.execute(f"""
            CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC = '{topic}', FORMAT = 'JSON', ENVELOPE = 'DEBEZIUM');
            CREATE MATERIALIZED VIEW v AS SELECT * FROM t; REFRESH MATERIALIZED VIEW v""")

        def warnings_of(source):
            (result := sql.execute(f"SELECT * FROM {source}")).fetchall()
            return result.warnings

        def expect(text, *, is_shown):
            for read in (
                lambda: worker("GET /connectors/sink/status")[1],
                lambda: warnings_of("v"),
                lambda: warnings_of("t"),
                lambda: asyncio.run(iceberg_properties(copies.bootstrap, topic, tmp_path)),
            ):
                eventually(lambda read=read: text in json.dumps(read()), is_shown)

        copies.sql("ALTER TABLE t DROP CONSTRAINT t_pkey", "INSERT INTO t VALUES (9, 9)")
        expect("its repair is blocked: it has no primary key", is_shown=True)

        copies.sql("ALTER TABLE t ADD PRIMARY KEY (id)")
        copies.assert_equal("t")
        expect("may differ from its source table", is_shown=False)

        copies.sql("ALTER TABLE u ADD secret int", "UPDATE u SET n = 0")
        expect(f"the connector {copies.shop.name} has failed", is_shown=True)
        with copies.stopped():
            worker(f"PUT {copies.path}/config", copies.config | {"column.exclude.list": r".*\.secret"})
        expect("may differ from its source table", is_shown=False)
