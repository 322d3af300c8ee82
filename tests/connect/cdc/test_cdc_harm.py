"""What a CDC source must not do to the application that shares its database."""

import asyncio
import gc
import shutil
import subprocess
from contextlib import closing, contextmanager, suppress

import psycopg
import pytest

from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.connectors.jdbc.source import JdbcSource
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.harness import try_source
from odradek.connect.plugin.settings import settings_from
from tests.connect.cdc.test_cdc_recovery import only_mariadb, only_postgres, polled
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.connect.cdc.test_cdc_recovery import shop as shop
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240)]


@contextmanager
def pooler(server, *settings):
    """Yields the port of a PgBouncer."""
    program = shutil.which("pgbouncer") or shutil.which("pgbouncer", path="/usr/sbin")
    if program is None:
        pytest.skip("PgBouncer is not installed: apt-get install pgbouncer")
    port, config = free_port(), server._directory / "pool.ini"
    lines = ["[databases]", f"postgres = host=127.0.0.1 port={server.port} user={server.user}", "[pgbouncer]", "auth_type = any"]
    config.write_text("\n".join([*lines, "listen_addr = 127.0.0.1", f"listen_port = {port}", "unix_socket_dir =", *settings, ""]))
    config.chmod(0o644)
    with subprocess.Popen([program, config], **server._as_user(), stderr=subprocess.DEVNULL) as process:
        try:
            wait_until(lambda: psycopg.pq.PGconn.ping(f"host=127.0.0.1 port={port}".encode()) == psycopg.pq.Ping.OK, "PgBouncer")
            yield port
        finally:
            process.kill()


@only_postgres
@pytest.mark.parametrize("mode", ["transaction", "statement"])
def test_a_pooler_is_rejected_before_its_sessions_change(shop, server, mode):
    with pooler(server, f"pool_mode = {mode}", "default_pool_size = 1") as port:
        shop.configure(database_port=str(port))
        with psycopg.connect(host="127.0.0.1", port=port, dbname="postgres", application_name="shop", autocommit=True) as application:
            before = application.execute("SHOW ALL").fetchall()
            with pytest.raises(ConnectError, match="connection pooler"), shop.running():
                pass
            assert application.execute("SHOW ALL").fetchall() == before


@only_postgres
def test_a_jdbc_connector_leaves_the_sessions_of_a_pooler_unchanged(shop, server):
    with (
        pooler(server, "pool_mode = transaction", "default_pool_size = 1") as port,
        psycopg.connect(host="127.0.0.1", port=port, dbname="postgres", application_name="shop", autocommit=True) as application,
    ):
        before = application.execute("SHOW ALL").fetchall()
        url, query = server.jdbc_url.replace(str(server.port), str(port)), "SELECT current_setting('intervalstyle') AS style"
        read = try_source(JdbcSource, {"connection.url": url, "mode": "bulk", "query": query, "topic.prefix": "styles"}, count=1)
        assert read.records[0].value == {"style": "iso_8601"}
        assert application.execute("SHOW ALL").fetchall() == before


@only_postgres
def test_a_proxy_that_does_not_share_sessions_is_accepted(shop, server):
    with pooler(server, "pool_mode = session") as port:
        shop.configure(database_port=str(port))
        with closing(Replication(settings_from(ChangesSettings, shop.config))) as replication:
            assert not replication.is_standby()


@contextmanager
def server_setting(shop, name, value):
    try:
        shop.sql(f"ALTER SYSTEM SET {name} = '{value}'", "SELECT pg_reload_conf()")
        wait_until(lambda: shop.sql(f"SHOW {name}") == [[value]])
        yield
    finally:
        shop.sql(f"ALTER SYSTEM RESET {name}", "SELECT pg_reload_conf()")
        wait_until(lambda: shop.sql(f"SHOW {name}") != [[value]])


@only_postgres
def test_the_source_is_never_the_synchronous_standby_and_its_slot_still_advances(shop):
    shop.sql("SET synchronous_commit = local", "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (0)")
    shop.configure(status_update_interval_ms="20")
    shop.read(1)
    with server_setting(shop, "synchronous_standby_names", "*"), shop.running() as poll:
        for number in (1, 2):
            ((before,),) = shop.sql("SELECT pg_current_wal_insert_lsn()")
            shop.sql(f"INSERT INTO t VALUES ({number})")
            (record,) = polled(poll, bool)
            asyncio.run(shop.source.on_stored([(record.source_partition, record.source_offset)]))

            def has_advanced(before=before):
                assert poll() == []
                assert shop.sql("SELECT 1 FROM pg_stat_replication WHERE sync_state <> 'async'") == []
                return shop.sql(f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn > '{before}'")

            wait_until(has_advanced)


@only_postgres
def test_a_snapshot_takes_no_predicate_locks(shop):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t SELECT generate_series(1, 50)")
    shop.configure(max_batch_size="2")
    with server_setting(shop, "default_transaction_isolation", "serializable"), shop.running() as poll:
        assert poll()
        assert shop.sql("SELECT mode FROM pg_locks WHERE relation = 't'::regclass AND mode LIKE 'SI%'") == []


@only_mariadb
# PyMySQL's finalizers try to read the rest of a result from the lost connection. They must run within this test.
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize(("engine", "statement"), [("InnoDB", "ALTER TABLE t ADD n int"), ("MyISAM", "DELETE FROM t WHERE id = -1")])
def test_a_stalled_snapshot_yields_to_a_migration_and_resumes(shop, engine, statement):
    shop.sql(f"CREATE TABLE t (id int PRIMARY KEY, note mediumtext) ENGINE = {engine}")
    # The rows exceed the sockets' buffers, so the query is still running.
    shop.sql("INSERT INTO t VALUES " + ", ".join(f"({number}, repeat('x', 200000))" for number in range(100)))
    shop.configure(max_batch_size="2")
    with shop.running() as poll:
        records = list(poll())
        shop.sql("SET lock_wait_timeout = 60", statement)
        while len(records) < 100:
            with suppress(RetriableError):
                records += poll()
    gc.collect()
    assert [record.key["id"] for record in records] == list(range(100))


@only_postgres
def test_a_stalled_snapshot_yields_to_a_concurrent_index_on_another_table(shop):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, note text)", "CREATE TABLE u (id int PRIMARY KEY)")
    shop.sql("INSERT INTO t SELECT id, repeat('x', 200000) FROM generate_series(0, 99) id")
    shop.configure(max_batch_size="2")
    with shop.running() as poll:
        records = list(poll())
        shop.sql("SET lock_timeout = '60s'", "CREATE INDEX CONCURRENTLY ON u (id)")
        while len(records) < 100:
            with suppress(RetriableError):
                records += poll()
    assert [record.key["id"] for record in records] == list(range(100))


@only_mariadb
def test_a_snapshot_ignores_the_limits_that_a_dba_has_set_for_the_application(shop):
    limits = {"max_join_size": 10, "sql_select_limit": 5, "max_statement_time": 0.000001, "sql_buffer_result": 1}
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES " + ", ".join(f"({number})" for number in range(100)))
    try:
        shop.sql("SET " + ", ".join(f"GLOBAL {name} = {value}" for name, value in limits.items()))
        assert len(shop.read(100)) == 100
    finally:
        shop.sql("SET " + ", ".join(f"GLOBAL {name} = DEFAULT" for name in (*limits, "sql_big_selects")))
