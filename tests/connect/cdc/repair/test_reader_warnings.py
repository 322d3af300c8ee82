"""Every copy of a table warns while its source cannot keep the topic equal to it."""

import asyncio
import json
import threading
import time
from contextlib import closing, suppress

import psycopg
import pytest
from psycopg.errors import UndefinedTable

import odradek.sql
from odradek.changes.source_state import migration_reason, missing_table_reason
from odradek.client import Admin, TopicPartition, blocking
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.connect.cdc.repair.job import TableJob
from odradek.iceberg.topic_writer import TopicKeeping
from odradek.services.upstream import table_watch
from odradek.services.upstream.source_groups import offsets as source_heartbeats
from odradek.services.upstream.source_groups import writer
from odradek.services.upstream.source_groups.offsets import read_reasons
from odradek.tables.catalog import catalog_properties
from odradek.tables.iceberg_table import IcebergTable
from tests.connect.cdc.repair.test_topic_repair import copies as copies
from tests.connect.cdc.repair.test_topic_repair import worker as worker
from tests.connect.cdc.test_cdc_recovery import both, only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.connect.cdc.test_cdc_recovery import shop as shop
from tests.support.polling import eventually, until, wait_until
from tests.support.sql_server import FAST


async def iceberg_properties(bootstrap, topic, directory):
    table = IcebergTable(catalog_properties(str(directory), "", {}), "kafka", topic, "id", is_keyed=True)
    async with Admin(bootstrap) as admin:
        await TopicKeeping(topic, admin, PartitionReader(admin.requester, 60), table, None).catch_up([TopicPartition(topic, 0)])
    return table.table.refresh().properties


def hold_repairs(monkeypatch):
    released, repair = threading.Event(), TableJob.repair

    async def held_repair(job):
        await until(released.is_set)
        await repair(job)

    monkeypatch.setattr(TableJob, "repair", held_repair)
    monkeypatch.setattr(writer, "LONG_REPAIR_S", 0.0)
    return released.set


def start_sink(worker, server, topic, name):
    sink = {
        "connector.class": "debezium-jdbc-sink", "connection.url": server.jdbc_url, "topics": topic, "insert.mode": "upsert",
        "primary.key.mode": "record_key", "delete.enabled": "true", "schema.evolution": "basic", "collection.name.format": name,
        "key.converter": "JsonConverter", "value.converter": "JsonConverter", "consumer.override.max.poll.records": "1",
    }  # fmt: skip
    assert worker(f"PUT /connectors/{name}/config", sink)[0] == 201


@only_postgres
def test_new_sink_gets_the_current_key_although_its_first_batch_has_a_former_one(copies, server, worker):
    copies.start({"topic.creation.default.partitions": "1"})
    copies.sql("TRUNCATE t", "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id, n)", "INSERT INTO t VALUES (1, 7), (1, 8)")
    copies.assert_equal("t")
    start_sink(worker, server, copies.topic(), "rekeyed")

    def copied_rows():
        with suppress(UndefinedTable), psycopg.connect(server.jdbc_url.removeprefix("jdbc:")) as connection:
            return connection.execute("SELECT id, n FROM rekeyed ORDER BY n").fetchall()

    eventually(copied_rows, [(1, 7), (1, 8)])


@only_postgres
@pytest.mark.timeout(300)
def test_copies_keep_their_rows_after_a_key_change_and_resume_when_it_is_reverted(copies, server, worker, tmp_path):
    def copied_rows():
        with suppress(UndefinedTable), psycopg.connect(server.jdbc_url.removeprefix("jdbc:")) as connection:
            return connection.execute("SELECT id, n FROM kept ORDER BY id").fetchall()

    def migrate(key):
        copies.sql(f"ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY ({key})")
        copies.compare("t")

    rows = [(key, key * 10) for key in range(1, 9)]
    copies.start({"topic.creation.default.partitions": "1"})
    start_sink(worker, server, copies.topic(), "kept")
    settings = FAST | {"state.dir": str(tmp_path), "ksql.service.id": "kept"}
    with closing(odradek.sql.connect(bootstrap=copies.bootstrap, settings=settings)) as sql:
        sql.execute(f"""
            CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC = '{copies.topic()}', FORMAT = 'JSON', ENVELOPE = 'DEBEZIUM');
            CREATE MATERIALIZED VIEW kept AS SELECT * FROM t; REFRESH MATERIALIZED VIEW kept""")
        eventually(copied_rows, rows)

        migrate("id, n")
        with pytest.raises(odradek.sql.SqlError, match=r"key is \(id, n\).*stopped before deleting"):
            sql.execute("REFRESH MATERIALIZED VIEW kept")
        wait_until(lambda: "stopped before deleting" in json.dumps(worker("GET /connectors/kept/status")[1]))
        assert (sorted(sql.execute("SELECT * FROM kept")), copied_rows()) == (rows, rows)

        copies.sql("DELETE FROM t WHERE id = 1")
        migrate("id")
        worker("POST /connectors/kept/tasks/0/restart")
        sql.execute("REFRESH MATERIALIZED VIEW kept")
        assert sorted(sql.execute("SELECT * FROM kept")) == rows[1:]
        eventually(copied_rows, rows[1:])


def reason_of(copies, table):
    async def read():
        async with Admin(copies.bootstrap) as admin:
            return await read_reasons(admin, [copies.topic(table)])

    return asyncio.run(read()).get(copies.topic(table))


@both
def test_skipped_truncate_is_reported_until_the_topic_has_no_extra_rows(copies):
    copies.create("reloaded")
    copies.start({"topic.repair": "false"})
    skipped = f"the connector {copies.shop.name} has skipped a TRUNCATE"

    copies.sql("TRUNCATE reloaded", "INSERT INTO reloaded SELECT * FROM t", "TRUNCATE t")
    eventually(lambda: [reason_of(copies, "t"), reason_of(copies, "reloaded")], [skipped, skipped])
    wait_until(lambda: "rows that a TRUNCATE has removed" in copies.trace())

    with copies.stopped():
        pass
    copies.compare()
    eventually(lambda: [reason_of(copies, "t"), reason_of(copies, "reloaded")], [skipped, None])
    copies.request("repair", "t")
    eventually(lambda: reason_of(copies, "t"), None)


@both
def test_truncate_event_is_reported_once_compaction_can_remove_it(copies):
    copies.create("retained")
    copies.start({"topic.repair": "false", "skipped.operations": "none", "topic.repair.check.interval.ms": "100"})
    copies.sql("TRUNCATE retained", "TRUNCATE t")
    wait_until(lambda: any(record.key is None for record in copies.records(copies.topic("t"))))
    with copies.stopped():
        pass

    with blocking.Admin(copies.bootstrap) as admin:
        admin.alter_topic_settings([copies.topic("t")], {"cleanup.policy": "compact"}).all()
    skipped = f"the connector {copies.shop.name} has skipped a TRUNCATE"
    eventually(lambda: [reason_of(copies, "t"), reason_of(copies, "retained")], [skipped, None])

    copies.compare()
    assert reason_of(copies, "t") == skipped
    copies.request("repair", "t")
    eventually(lambda: reason_of(copies, "t"), None)


@both
def test_changes_without_events_are_reported_without_repair(copies):
    tables = ["t", "filled", "gone", "harmless"]
    changed, missing = migration_reason(copies.shop.name), missing_table_reason(copies.shop.name)
    copies.create(*tables[1:])
    copies.sql("ALTER TABLE harmless ADD note text")
    copies.start({"topic.repair": "false", "topic.repair.check.interval.ms": "100", "table.exclude.list": r".*\.(fresh|old)"})

    copies.sql("ALTER TABLE harmless ADD c int", "VACUUM FULL harmless" if copies.shop.is_postgres else "OPTIMIZE TABLE harmless")
    copies.sql("ALTER TABLE filled ADD c int DEFAULT 1")
    copies.compare("t")
    eventually(lambda: reason_of(copies, "filled"), changed)
    with copies.stopped():
        copies.create("fresh")
        copies.sql("UPDATE fresh SET n = 0", "ALTER TABLE t RENAME TO old", "ALTER TABLE fresh RENAME TO t", "DROP TABLE gone")
    eventually(lambda: [reason_of(copies, table) for table in tables], [changed, changed, missing, None])
    wait_until(lambda: "was migrated or replaced" in copies.trace() and "was dropped" in copies.trace())

    copies.request("repair", "filled")
    copies.compare()
    wait_until(lambda: "was dropped" not in copies.trace())
    eventually(lambda: [reason_of(copies, table) for table in tables], [changed, None, missing, None])


@only_postgres
def test_dropped_table_is_reported_until_it_returns(copies):
    copies.create("gone")
    copies.start()
    copies.sql("DROP TABLE gone")
    copies.compare("t")
    wait_until(lambda: "no longer captures that table" in (reason_of(copies, "gone") or ""))

    copies.create("gone")
    copies.compare("t")
    eventually(lambda: reason_of(copies, "gone"), None)


@both
def test_idle_source_has_heartbeats_after_a_restart(copies, monkeypatch):
    monkeypatch.setattr(source_heartbeats, "INTERVAL_S", 0.1)
    topic = copies.topic()

    async def last_heartbeat():
        async with Admin(copies.bootstrap) as admin:
            return (await source_heartbeats.read_heartbeats(admin, source_heartbeats.heartbeat_group(topic))).get(topic)

    def is_streaming_since(time_ms):
        heartbeat = asyncio.run(last_heartbeat())
        return heartbeat is not None and heartbeat.polled_ms > time_ms and heartbeat.snapshot_since_ms is None

    copies.start({"topic.repair": "false"})
    wait_until(lambda: is_streaming_since(0))
    with copies.stopped():
        stopped_ms = time.time() * 1_000
    wait_until(lambda: is_streaming_since(stopped_ms))


@only_postgres
@pytest.mark.timeout(300)
def test_copies_warn_of_a_blocked_repair_and_of_a_failed_source(copies, server, worker, tmp_path, monkeypatch):
    monkeypatch.setattr(table_watch, "_INTERVAL_S", 1.0)
    copies.create("u")
    copies.start({"topic.creation.default.partitions": "1", "column.mask.with.1.chars": r".*\.secret"})
    topic = copies.topic()
    start_sink(worker, server, topic, "copied")
    with closing(odradek.sql.connect(bootstrap=copies.bootstrap, settings=FAST | {"state.dir": str(tmp_path / "sql")})) as sql:
        sql.execute(f"""
            CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC = '{topic}', FORMAT = 'JSON', ENVELOPE = 'DEBEZIUM');
            CREATE MATERIALIZED VIEW v AS SELECT * FROM t; REFRESH MATERIALIZED VIEW v""")

        def warnings_of(source):
            (result := sql.execute(f"SELECT * FROM {source}")).fetchall()
            return result.warnings

        def expect(text, *, is_shown):
            for read in (
                lambda: worker("GET /connectors/copied/status")[1],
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

        release = hold_repairs(monkeypatch)
        copies.sql("TRUNCATE t", "INSERT INTO t VALUES (1, 1)")
        expect("because it is being repaired", is_shown=True)
        release()
        expect("may differ from its source table", is_shown=False)

        copies.sql("ALTER TABLE u ADD secret int", "UPDATE u SET n = 0")
        expect(f"the connector {copies.shop.name} has failed", is_shown=True)
        with copies.stopped():
            worker(f"PUT {copies.path}/config", copies.config | {"column.exclude.list": r".*\.secret"})
        expect("may differ from its source table", is_shown=False)
