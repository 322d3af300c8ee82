"""CDC detects that the database's log no longer continues its offset, even after the log has grown past it again."""

import time
from contextlib import closing, suppress

import pytest

from odradek.connect import PositionLost, RetriableError
from odradek.connect.core.restarts import is_worth_restarting
from tests.connect.cdc.test_cdc_recovery import both, events, only_mariadb, only_postgres, polled
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.connect.cdc.test_cdc_recovery import shop as shop
from tests.connect.cdc.test_cdc_streaming import ids, slot_lsn, start
from tests.connect.connectors.restorable_servers import LossyNetwork
from tests.connect.worker_server import WorkerServer
from tests.support.polling import wait_until

pytestmark = pytest.mark.timeout(240)


def stream(shop, number):
    shop.sql(f"INSERT INTO t VALUES ({number})")
    assert ids(shop.read(1)) == [number]


def assert_gap(shop, cause):
    """The failure survives a restart, and a new snapshot repairs it."""
    for _ in range(2):
        with pytest.raises(PositionLost, match=cause) as failure:
            shop.read(1)
    assert not is_worth_restarting(failure.value)
    shop.configure(snapshot_mode="when_needed")
    rows = shop.sql("SELECT id FROM t ORDER BY id")
    assert events(shop.read(len(rows))) == [("r", {"id": number}) for (number,) in rows]
    shop.configure(snapshot_mode="initial")
    stream(shop, 99)


def recreate_slot(shop):
    shop.sql("SELECT pg_drop_replication_slot('debezium')", "SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')")


@only_postgres
@pytest.mark.parametrize("record_format", ["legacy", "debezium"])
def test_a_recreated_slot_is_a_gap(shop, record_format):
    start(shop, record_format=record_format)
    shop.sql("INSERT INTO t VALUES (1)")
    recreate_slot(shop)
    assert_gap(shop, "slot debezium was recreated")


@only_postgres
def test_rewound_offsets_are_a_gap(shop):
    start(shop)
    older = shop.offsets
    stream(shop, 1)
    shop.offsets = older
    assert_gap(shop, "offsets were rewound")


@only_postgres
def test_an_offset_without_a_history_is_trusted_once(shop):
    start(shop)
    stream(shop, 1)
    recreate_slot(shop)
    del shop.offsets[0][1]["history"]
    stream(shop, 2)
    recreate_slot(shop)
    with pytest.raises(PositionLost):
        shop.read(1)


@only_postgres
@pytest.mark.parametrize(("has_new_timeline", "rows", "cause"), [(True, 1, "promoted"), (False, 1, "restored"), (False, 0, "restored")])
def test_a_server_that_lost_delivered_changes_is_a_gap(shop, server, has_new_timeline, rows, cause):
    start(shop)
    with shop.restarting(server):
        server.back_up()
    stream(shop, 1)
    with shop.restarting(server):
        server.restore(has_new_timeline=has_new_timeline)
    shop.sql(f"INSERT INTO t SELECT 2 LIMIT {rows}", "SELECT pg_logical_emit_message(true, '', repeat('x', 500000))")
    assert_gap(shop, cause)


@only_postgres
def test_a_promoted_server_with_all_changes_continues(shop, server):
    start(shop, provide_transaction_metadata="true")
    shop.sql("INSERT INTO t VALUES (1)")
    shop.read(3, keep=3)  # the slot stays behind the offset
    with shop.restarting(server):
        server.back_up()
        server.restore(has_new_timeline=True)
    shop.sql("INSERT INTO t VALUES (2)")
    assert [one.value.get("status") or one.key["id"] for one in shop.read(3)] == ["BEGIN", 2, "END"]


@only_postgres
@pytest.mark.parametrize(
    ("change", "undo"),
    [
        ("ALTER PUBLICATION {} DROP TABLE t", "ALTER PUBLICATION {} ADD TABLE t"),
        ("ALTER PUBLICATION {} SET TABLE t WHERE (id > 5)", "ALTER PUBLICATION {} SET TABLE t"),
        ("ALTER PUBLICATION {} SET (publish = 'insert')", "SELECT 1"),
        ("DROP PUBLICATION {}", "SELECT 1"),
    ],
)
def test_a_changed_publication_is_a_gap(shop, change, undo):
    start(shop, publication_name=shop.name, publication_autocreate_mode="filtered")
    shop.sql(change.format(shop.name), "INSERT INTO t VALUES (1)", undo.format(shop.name))
    assert_gap(shop, "the publication")


@only_postgres
def test_operations_that_were_unpublished_for_a_while_are_reported_once(shop, caplog):
    start(shop, publication_name=shop.name, publication_autocreate_mode="filtered")
    publish = f"ALTER PUBLICATION {shop.name} SET (publish = '{{}}')".format
    shop.sql(publish("update"), "INSERT INTO t VALUES (1)", publish("insert, update, delete, truncate"))
    stream(shop, 2)
    stream(shop, 3)
    assert caplog.text.count("the publication was altered") == 1


@only_postgres
def test_a_running_task_follows_its_publication(shop, caplog):
    start(shop, publication_name=shop.name, publication_autocreate_mode="filtered", status_update_interval_ms="10")
    with shop.running() as poll:
        shop.sql("CREATE TABLE u (id INT PRIMARY KEY)")
        polled(poll, lambda _: "are not in the publication" in caplog.text)
        shop.sql(f"ALTER PUBLICATION {shop.name} ADD TABLE u")
        polled(poll, lambda _: "without their earlier rows" in caplog.text)
        shop.sql("DROP TABLE u", "INSERT INTO t VALUES (1)")
        assert ids(polled(poll, bool)) == [1]
        shop.sql(f"ALTER PUBLICATION {shop.name} DROP TABLE t")
        with pytest.raises(PositionLost, match=r"\.t was removed"):
            polled(poll, bool)


@only_postgres
@pytest.mark.parametrize("support", ["disabled", "enabled"])
def test_an_idle_slot_advances_through_stored_offsets(shop, broker, support):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY)")
    shop.configure(connector_class="postgres-changes", status_update_interval_ms="50")
    path = f"/connectors/{shop.name}"
    with WorkerServer(broker.bootstrap, {"exactly.once.source.support": support}) as worker:
        worker(f"PUT {path}/config", shop.config)
        worker.wait_for(shop.name, "RUNNING", "RUNNING")
        ((end,),) = shop.sql("CREATE TABLE other AS SELECT 1", "SELECT pg_current_wal_flush_lsn() - '0/0'")
        wait_until(lambda: slot_lsn(shop) >= end)
        worker(f"PUT {path}/stop")
        worker.wait_for(shop.name, "STOPPED")
        wait_until(lambda: not shop.sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory'"))
        shop.offsets = [(one["partition"], one["offset"]) for one in worker(f"GET {path}/offsets")[1]["offsets"]]
        worker(f"DELETE {path}")
    stream(shop, 1)


@only_postgres
def test_streaming_resumes_after_both_ends_lose_the_connections_without_notice(shop, server):
    start(shop)
    shop.sql(f"CREATE ROLE {shop.name} SUPERUSER LOGIN", f"ALTER ROLE {shop.name} SET wal_sender_timeout = '4s'")

    def retried():
        with suppress(RetriableError):
            return poll()

    with closing(LossyNetwork(server.port)) as network:
        shop.configure(database_port=str(network.port), database_user=shop.name)
        with shop.running() as poll:
            retried()
            network.cut()
            shop.sql("INSERT INTO t VALUES (1)")
            assert ids(wait_until(retried)) == [1]


@only_mariadb
def test_a_restored_server_that_reuses_gtids_is_a_gap(shop, server):
    start(shop)
    with shop.restarting(server):
        server.back_up()
    stream(shop, 1)
    created_s = int(time.time())
    wait_until(lambda: int(time.time()) > created_s)  # a binlog's creation time has whole seconds
    with shop.restarting(server):
        server.restore()
    shop.sql("INSERT INTO t VALUES (2)", "INSERT INTO t VALUES (3)")
    assert_gap(shop, "was restored")


@only_mariadb
def test_only_gtids_are_valid_on_another_server(shop):
    start(shop)
    shop.sql("SET GLOBAL server_id = 2")
    stream(shop, 1)
    shop.sql("SET GLOBAL server_id = 1")
    del shop.offsets[0][1]["gtids"]
    assert_gap(shop, "without GTIDs")


@both
def test_the_offset_of_a_snapshot_is_stored_without_delay(shop, broker):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY)", "INSERT INTO t VALUES (1)")
    with WorkerServer(broker.bootstrap, {"offset.flush.interval.ms": "3600000"}, is_alone=True) as worker:
        worker("PUT /connectors/c/config", shop.config | {"connector.class": shop.connector.aliases[0]})
        wait_until(lambda: worker("GET /connectors/c/offsets")[1]["offsets"])
