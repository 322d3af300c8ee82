"""What a source reports about itself in its catalog topic, with real databases."""

import asyncio
import threading
import traceback
from collections import Counter
from contextlib import closing

import pytest

from odradek.changes.channels import REQUEST_KEY, barrier_topic
from odradek.changes.database_identity import mysql_identity, postgresql_identity
from odradek.client import Admin, blocking
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.connect.cdc.mysql.source import MySqlChanges
from odradek.connect.cdc.postgres import source as postgres_source
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.source import PostgresChanges
from odradek.connect.cdc.repair import progress
from odradek.connect.cdc.repair.catalog_topic import CatalogTopic
from odradek.connect.cdc.repair.cataloging import Cataloging
from odradek.connect.cdc.repair.watch import Watch
from odradek.services.upstream.source_groups.offsets import heartbeat_group, read_heartbeats
from odradek.services.upstream.source_watch import SourceWatch
from tests.connect.cdc.catalog.test_table_catalog import registry as registry
from tests.connect.cdc.catalog.test_table_catalog import shop as shop
from tests.connect.cdc.catalog.test_table_catalog import worker as worker
from tests.connect.cdc.test_cdc_recovery import both, only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240)]


@both
def test_the_identity_has_the_time_zone_of_the_database(shop):
    if shop.is_postgres:
        expected = "America/New_York"
        shop.sql(f"ALTER DATABASE {shop.name} SET timezone = '{expected}'")
    else:
        ((expected,),) = shop.sql("SELECT IF(@@time_zone = 'SYSTEM', @@system_time_zone, @@time_zone)")
    shop.start()
    assert shop.catalog().source.time_zone == expected
    identity = postgresql_identity if shop.is_postgres else mysql_identity
    assert shop.catalog().source.identity == identity(shop.sql)


def source_class(shop):
    return PostgresChanges if shop.is_postgres else MySqlChanges


def administer(shop, call):
    async def run():
        async with Admin(shop.bootstrap) as admin:
            return await call(admin)

    return asyncio.run(run())


@both
def test_progress_advances_while_idle_and_stops_while_polls_return_nothing_new(shop, monkeypatch):
    monkeypatch.setattr(progress, "CATALOG_SAMPLE_INTERVAL_S", 0.2)
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)")
    shop.start()
    table, settled_ms = shop.settled()["t"], wall_clock_ms()
    wait_until(lambda: shop.catalog().progress.complete_ms > settled_ms)
    is_held = threading.Event()

    async def poll_nothing(source):
        is_held.set()
        return []

    def heartbeat():
        return administer(shop, lambda admin: read_heartbeats(admin, heartbeat_group(table.topic)))[table.topic]

    with monkeypatch.context() as patch:
        patch.setattr(source_class(shop), "poll", poll_nothing)
        wait_until(is_held.is_set)
        shop.sql("INSERT INTO t VALUES (1)")
        committed_ms = wall_clock_ms()
        wait_until(lambda: min(shop.catalog().progress.polled_ms, heartbeat().polled_ms) > committed_ms + 500)
        assert max(shop.catalog().progress.complete_ms, heartbeat().complete_ms) <= committed_ms

    wait_until(lambda: shop.catalog().progress.complete_ms > committed_ms)
    assert len(shop.records(table.topic)) == 1


@both
def test_a_snapshot_reports_a_lost_position_before_it_ends(shop, monkeypatch):
    monkeypatch.setattr(progress, "SNAPSHOT_CHECK_INTERVAL_S", 0.0)
    permits, poll = threading.Semaphore(1), source_class(shop).poll

    async def poll_when_permitted(source):
        return await poll(source) if permits.acquire(blocking=False) else []

    def purge_binlogs():
        shop.sql(f"PURGE BINARY LOGS TO '{shop.sql('SHOW BINARY LOGS')[-1][0]}'")
        return len(shop.sql("SHOW BINARY LOGS")) == 1

    monkeypatch.setattr(source_class(shop), "poll", poll_when_permitted)
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1), (2), (3), (4), (5)")
    shop.start(max_batch_size="1", snapshot_fetch_size="1", snapshot_while_streaming="false")
    wait_until(lambda: shop.records(f"{shop.name}.{shop.schema}.t"))
    assert shop.catalog().progress.setback == ""
    if shop.is_postgres:
        shop.sql(f"SELECT pg_drop_replication_slot('{shop.config()['slot.name']}')")
    else:
        shop.sql("FLUSH BINARY LOGS")
        wait_until(purge_binlogs)
    permits.release()

    wait_until(lambda: "during the snapshot" in shop.catalog().progress.setback)
    wait_until(lambda: "during the snapshot" in str(shop.worker(f"GET /connectors/{shop.name}/status")))
    monkeypatch.setattr(source_class(shop), "poll", poll)
    shop.assert_equal("t")
    wait_until(lambda: not shop.catalog().progress.setback)


@only_postgres
def test_every_reader_learns_of_a_drop_and_a_failure_from_the_catalog(shop, monkeypatch):
    def warning(table):
        """That of a sink, if Streams gets the same one."""
        topic = f"{shop.name}.public.{table}"
        of_sink = administer(shop, lambda admin: SourceWatch(admin, topic, follows_progress=True).warning())
        of_streams = administer(shop, lambda admin: SourceWatch(admin, topic, follows_progress=False).warning())
        return of_sink if of_sink == of_streams else "they differ"

    async def fail(source):
        raise RuntimeError("planted")

    shop.sql("CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE gone (id int PRIMARY KEY)")
    shop.start()
    shop.sql("DROP TABLE gone")
    shop.settled()
    wait_until(lambda: "it was dropped or renamed" in warning("gone"))
    wait_until(lambda: warning("t") == "")

    monkeypatch.setattr(PostgresChanges, "poll", fail)
    wait_until(lambda: f"may be stale: the connector {shop.name} has failed" in warning("t"))


@both
def test_the_catalog_confirms_a_barrier_after_the_commits_before_it(shop):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)")
    shop.start()
    table = shop.settled()["t"]
    with blocking.Producer(shop.bootstrap) as producer:
        for count, token in enumerate(["while running", "while stopped"], 1):
            if token == "while stopped":
                shop.stop()
            shop.sql(f"INSERT INTO t VALUES ({count})")
            producer.send(barrier_topic(shop.name), token.encode(), key=REQUEST_KEY)
            producer.flush()
            shop.resume()
            wait_until(lambda token=token: token in shop.catalog().progress.confirmed)
            assert len(shop.topic_rows(table)) == count


@only_postgres
def test_a_barrier_probes_for_ddl_only_after_a_commit(shop, monkeypatch):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)")
    shop.start()
    shop.settled()
    verify, probes, tokens = Watch.verify, [], map(str, range(1_000))
    monkeypatch.setattr(Watch, "verify", lambda watch: probes.append(watch) or verify(watch))
    with blocking.Producer(shop.bootstrap) as producer:

        def passes_without_probe():
            probes.clear()
            token = next(tokens)
            producer.send(barrier_topic(shop.name), token.encode(), key=REQUEST_KEY)
            producer.flush()
            wait_until(lambda: token in shop.catalog().progress.confirmed)
            return not probes

        wait_until(passes_without_probe)
        shop.sql("ALTER TABLE t ADD note text")
        assert not passes_without_probe()
        assert [column.name for column in shop.catalog().tables["public.t"].columns] == ["id", "note"]
        shop.settled()
        wait_until(passes_without_probe)
        output = shop.catalog().progress.confirmed_output
        shop.sql("INSERT INTO t VALUES (1)")
        passes_without_probe()
        assert shop.catalog().progress.confirmed_output not in ("", output)


@only_postgres
def test_a_barrier_and_a_stored_offset_need_no_thread_besides_the_poll(shop, monkeypatch):
    monkeypatch.setattr(postgres_source, "STANDBY_CHECK_S", 600)
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)")
    shop.start()
    shop.settled()
    calls = Counter()

    def count_calls(owner, name, label):
        original = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *arguments: calls.update([(name, label())]) or original(*arguments))

    def callers():
        return {frame.f_code.co_name for frame, _ in traceback.walk_stack(None)}

    count_calls(Cataloging, "_set_goal", lambda: "_changes" in callers())
    count_calls(PostgresChanges, "_advance", lambda: "on_stored" in callers())
    count_calls(postgres_source, "has_standby_or_backup", lambda: None)
    for number in range(5):
        shop.sql(f"INSERT INTO t VALUES ({number})")
        shop.barrier()
    # A request that arrives between two polls is located after the poll.
    wait_until(lambda: shop.barrier() or calls["_set_goal", True])
    assert calls["_advance", True] >= 5
    assert (calls["_advance", False], calls["has_standby_or_backup", None]) == (0, 0)


@only_postgres
def test_a_barrier_outlasts_the_loss_of_the_connection_that_locates_it(shop, monkeypatch):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)")
    shop.start()
    table, frequent_row = shop.settled()["t"], Replication.frequent_row
    failures = ["SELECT pg_terminate_backend(pg_backend_pid())"]

    def failing_once(replication, text):
        is_failing = failures and "pg_current_wal_insert_lsn" in text
        return frequent_row(replication, failures.pop() if is_failing else text)

    monkeypatch.setattr(Replication, "frequent_row", failing_once)
    shop.sql("INSERT INTO t VALUES (1)")
    shop.barrier()
    assert (failures, len(shop.topic_rows(table))) == ([], 1)


@both
def test_a_table_that_is_replaced_while_it_is_described_gets_its_columns(shop, monkeypatch):
    create, describe, replaced = "CREATE TABLE t (id int PRIMARY KEY)", CatalogTopic._describe, []

    def describe_while_missing(catalog, shapes):
        if replaced:
            return describe(catalog, shapes)
        with closing(shop.connect()) as connection:
            connection.cursor().execute("DROP TABLE t")
            replaced.append(describe(catalog, shapes))
            connection.cursor().execute(create)
            connection.cursor().execute("INSERT INTO t VALUES (1)")
        return replaced[0]

    shop.start()
    shop.settled()
    monkeypatch.setattr(CatalogTopic, "_describe", describe_while_missing)
    shop.sql(create)
    wait_until(lambda: "t" in shop.settled())
    assert [column.name for column in shop.settled()["t"].columns] == ["id"]
    shop.assert_equal("t")
