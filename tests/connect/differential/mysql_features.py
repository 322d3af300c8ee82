"""CDC with the features that MariaDB lacks. It needs MySQL 8, so it runs only when it is named:

ODRADEK_MYSQLD=PATH pytest tests/connect/differential/mysql_features.py
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest

from odradek.connect import ConnectError
from odradek.connect.cdc.mysql.capture import MySqlCapture
from odradek.connect.cdc.mysql.server import Server
from odradek.connect.cdc.mysql.settings import MySqlSettings
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.plugin.settings import settings_from
from tests.connect.cdc import test_cdc_harm
from tests.connect.cdc.repair.test_topic_repair import copies as copies
from tests.connect.cdc.repair.test_topic_repair import worker as worker
from tests.connect.cdc.test_cdc_history import assert_gap, stream
from tests.connect.cdc.test_cdc_recovery import shop as shop
from tests.connect.cdc.test_cdc_streaming import ids, start
from tests.connect.differential.servers import MySql
from tests.support.polling import wait_until

pytestmark = pytest.mark.timeout(240)
GTID_MODES = ["OFF", "OFF_PERMISSIVE", "ON_PERMISSIVE", "ON"]


@pytest.fixture(scope="module")
def server():
    with MySql() as server:
        yield server


@contextmanager
def without_gtids(shop):
    shop.sql(*(f"SET GLOBAL gtid_mode = {mode}" for mode in reversed(GTID_MODES)))
    try:
        yield
    finally:
        shop.sql(*(f"SET GLOBAL gtid_mode = {mode}" for mode in GTID_MODES))


def test_a_compressed_transaction_is_resumed_in_its_middle(shop):
    start(shop, "id INT PRIMARY KEY, body LONGTEXT", "0, ''")
    shop.sql("SET binlog_transaction_compression = ON", "BEGIN", *(f"INSERT INTO t VALUES ({n}, REPEAT('x', 300000))" for n in (1, 2, 3)))
    shop.sql("COMMIT", "UPDATE t SET body = 'y' WHERE id = 2", "SET binlog_transaction_compression = OFF", "INSERT INTO t VALUES (4, '')")
    assert [row[2] for row in shop.sql("SHOW BINLOG EVENTS IN '{}'".format(shop.offsets[0][1]["file"]))].count("Transaction_payload") == 2
    del shop.offsets[0][1]["gtids"]
    records = [one for _ in range(5) for one in shop.read(1, keep=1)]
    assert [(one.key["id"], len(one.value["after"]["body"])) for one in records] == [
        (1, 300_000),
        (2, 300_000),
        (3, 300_000),
        (2, 1),
        (4, 0),
    ]


def test_an_offset_gains_the_gtids_that_are_enabled_later(shop):
    with without_gtids(shop):
        start(shop)
        stream(shop, 1)
    stream(shop, 2)
    offset = shop.offsets[0][1]
    assert shop.sql("SELECT @@gtid_executed") == [[offset["gtids"]]]
    offset.update(file="other.000009", history="other:1:4:other.000009")
    stream(shop, 3)


def test_a_server_that_lacks_delivered_transactions_is_a_gap(shop):
    start(shop)
    shop.offsets[0][1]["gtids"] += ",11111111-1111-1111-1111-111111111111:1-5"
    assert_gap(shop, "lacks the transactions 1111")


def test_a_snapshot_needs_no_global_lock(shop, monkeypatch):
    shop.sql(f"CREATE USER {shop.name}", f"GRANT SELECT, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {shop.name}")
    start(shop, database_user=shop.name)
    stream(shop, 1)
    shop.offsets = ()
    with without_gtids(shop):
        assert ids(shop.read(2)) == [0, 1]
        shop.offsets = ()
        monkeypatch.setattr(Server, "await_commits", lambda *_: False)
        with pytest.raises(RetriableError, match="LOCK TABLES"), shop.running() as poll:
            poll()
        shop.sql(f"GRANT LOCK TABLES ON *.* TO {shop.name}")
        assert ids(shop.read(2)) == [0, 1]
        stream(shop, 2)


def test_a_snapshot_without_gtids_waits_for_a_commit_that_is_only_in_the_binlog(shop, server):
    start(shop)
    shop.offsets = ()
    with without_gtids(shop), closing(server.connect(shop.name)) as other, ThreadPoolExecutor(1) as executor:
        shop.sql("SET GLOBAL binlog_group_commit_sync_delay = 1000000")
        try:
            before = shop.sql("SHOW BINARY LOG STATUS")
            executor.submit(other.cursor().execute, "INSERT INTO t (id) VALUES (1)")
            wait_until(lambda: shop.sql("SHOW BINARY LOG STATUS") != before)
            assert Server(settings_from(MySqlSettings, shop.config)).await_commits(60)
            assert shop.sql("SELECT id FROM t") == [[0], [1]]
        finally:
            shop.sql("SET GLOBAL binlog_group_commit_sync_delay = 0")


def test_a_stalled_snapshot_yields_to_a_migration(shop):
    test_cdc_harm.test_a_stalled_snapshot_yields_to_a_migration_and_resumes(shop)


@pytest.mark.parametrize("compression", ["OFF", "ON"])
def test_a_vector_is_published_as_its_bytes(shop, compression):
    if shop.sql("SELECT @@version < '9'") == [[1]]:
        pytest.skip("VECTOR needs MySQL 9")
    insert = "INSERT INTO t VALUES (%d, 'é', STRING_TO_VECTOR('[1.5, -2]'), NULL, 'é')"
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY, a TEXT, v VECTOR(2), w VECTOR(300), b VARCHAR(3) CHARSET latin1)", insert % 1)
    records = list(shop.read(1))
    shop.sql(f"SET binlog_transaction_compression = {compression}", insert % 2)
    records += shop.read(1)
    assert [list(record.value["after"].values()) for record in records] == shop.sql("SELECT id, a, CAST(v AS BINARY), w, b FROM t")


def test_partial_json_is_rejected_at_startup(shop):
    shop.sql("SET GLOBAL binlog_row_value_options = PARTIAL_JSON")
    try:
        start(shop)
        shop.sql("ALTER TABLE t ADD document JSON")
        with pytest.raises(ConnectError, match="binlog_row_value_options"):
            shop.read(0)
    finally:
        shop.sql("SET GLOBAL binlog_row_value_options = ''")


def test_a_repair_without_gtids_waits_for_locked_rows(copies, server, monkeypatch):
    monkeypatch.setattr(Server, "await_commits", lambda *_: False)
    windows, read = [], MySqlCapture.read_window
    monkeypatch.setattr(MySqlCapture, "read_window", lambda *arguments: windows.append(read(*arguments)) or windows[-1])
    with without_gtids(copies.shop), closing(server.connect(copies.shop.name)) as other:
        copies.start()
        with copies.stopped():
            copies.sql("TRUNCATE t", "INSERT INTO t VALUES (1, 1), (2, 2)")
            other.begin()
            other.cursor().execute("UPDATE t SET n = 0 WHERE id = 1")
        wait_until(lambda: None in windows)
        other.commit()
        copies.assert_equal("t")


def test_a_comparison_ignores_how_json_is_formatted(copies):
    copies.sql("ALTER TABLE t ADD j JSON")
    copies.start()
    copies.sql("""UPDATE t SET j = '{"b": 1.0, "aa": [1e20, "é"]}' WHERE id < 3""")
    copies.sql("UPDATE t SET j = JSON_ARRAY(1.50, 1e-5, 1e15, NOW(), CURDATE(), CURTIME(), x'00ff') WHERE id = 3")
    copies.sql("SET sql_log_bin = 0", "UPDATE t SET j = JSON_SET(j, '$.b', 2) WHERE id = 2")
    assert [one["key"] for one in copies.compare()["t"]["comparison"]["keys"]] == ['{"id":2}']
