"""A position resumes without a gap, or else gives a snapshot."""

import pytest

from odradek.client import TopicPartition
from odradek.client.blocking import Admin, Consumer
from odradek.sql import subscribe
from odradek.sql.serving.subscriptions import change_log, reader
from odradek.testing import Kafka
from tests.sql.serving.subscriptions.support import Copy, event_table, metric, next_batch
from tests.support.backups import back_up, copy_back
from tests.support.polling import eventually
from tests.support.sql_server import BROKER_SETTINGS, sql_server


def row(n, team="a"):
    return {"team": team, "n": n}


def copy_of(url, name, rows):
    copy = Copy()
    with subscribe(url, name) as subscription:
        copy.follow_until(subscription, rows)
    return copy


def resume(url, name, copy, rows, **options):
    """Return for each batch whether it is a snapshot."""
    with subscribe(url, name, after=copy.position, **options) as subscription:
        return [batch.is_snapshot for batch in copy.follow_until(subscription, rows)]


@pytest.fixture
def stop_readers(server, monkeypatch):
    """After a call, the server has to read the topic again, as after a restart."""
    monkeypatch.setattr(reader, "LINGER_S", 0)
    return lambda: eventually(lambda: metric(server.url, "subscription_readers"), 0)


def test_position_resumes_with_each_missed_commit(server, table):
    table.commit({1: row(1), 2: row(2)})
    copy = copy_of(server.url, table.name, [(1, "a", 1), (2, "a", 2)])
    assert resume(server.url, table.name, copy, [(1, "a", 1), (2, "a", 2)]) == [False]
    table.commit({1: row(3)})
    table.commit({2: None})
    assert resume(server.url, table.name, copy, [(1, "a", 3)]) == [False, False]


def test_position_resumes_on_another_server(broker, server, tmp_path):
    with event_table(broker.bootstrap, server.url, partitions=3) as table:
        table.commit({1: row(1), 2: row(2), 3: row(3)})
        copy = copy_of(server.url, table.name, [(1, "a", 1), (2, "a", 2), (3, "a", 3)])
        table.commit({1: row(4), 2: None, 5: row(5)})
        table.commit({1: row(6), 5: None, 7: row(7)})
    with sql_server(broker.bootstrap, tmp_path) as other, subscribe(other.url, table.name, after=copy.position) as subscription:
        batch = next_batch(subscription)
    assert (batch.is_snapshot, batch.inserted, batch.deleted) == (False, [{"id": 7} | row(7)], [{"id": 2} | row(2)])
    assert batch.updated == [({"id": 1} | row(1), {"id": 1} | row(6))]


def test_foreign_and_damaged_positions_give_a_snapshot(broker, server, table):
    with event_table(broker.bootstrap, server.url) as twin:
        twin.commit({1: row(1)})
    table.commit({1: row(1)})
    version, fingerprint, checksum, offset = copy_of(server.url, table.name, [(1, "a", 1)]).position.split("-")
    for position in (
        copy_of(server.url, twin.name, [(1, "a", 1)]).position,
        "ü\n",
        f"{version}-{fingerprint}-{'0' * 32}-{offset}",
        *(f"{version}-{fingerprint}-{checksum}-{offsets}" for offsets in ("0", "9" * 18, "9" * 30, f"{offset}.0")),
    ):
        with subscribe(server.url, table.name, after=position) as subscription:
            assert next_batch(subscription).is_snapshot, position


@pytest.mark.parametrize("last", [None, row(9)], ids=["tombstone", "update"])
def test_compacted_change_gives_a_snapshot(broker, server, table, stop_readers, last):
    def has_key_1():
        # A write rolls the segment, which the cleaner can then compact.
        table.commit({2: row(2)})
        table.commit({2: row(2)})
        with Consumer(broker.bootstrap, auto_offset_reset="earliest") as consumer:
            consumer.assign([TopicPartition(table.name, 0)])
            records = []
            while not records or records[-1].key != b'{"id": 2}':
                records += consumer.get_many()
        return sum(record.key == b'{"id": 1}' for record in records)

    table.commit({1: row(1)})
    copy = copy_of(server.url, table.name, [(1, "a", 1)])
    stop_readers()
    table.commit({1: last})
    with Admin(broker.bootstrap) as admin:
        admin.alter_topic_settings([table.name], {"segment.ms": 1, "delete.retention.ms": 0}).all()
    eventually(has_key_1, 0 if last is None else 1)

    assert resume(server.url, table.name, copy, [(2, "a", 2), *([(1, "a", 9)] if last else [])]) == [True]


def test_deleted_records_give_a_snapshot_with_a_warning(broker, server, table, stop_readers):
    table.commit({1: row(1)})
    copy = copy_of(server.url, table.name, [(1, "a", 1)])
    stop_readers()
    table.commit({2: row(2)})
    with Admin(broker.bootstrap) as admin:
        admin.alter_topic_settings([table.name], {"cleanup.policy": "delete"}).all()
        admin.delete_records({TopicPartition(table.name, 0): 2}).all()

    with subscribe(server.url, table.name, after=copy.position, allow_incomplete=True) as subscription:
        batch = next_batch(subscription)
    assert (batch.is_snapshot, batch.inserted) == (True, [{"id": 2} | row(2)])
    assert "were deleted before they were read" in str(batch.warnings)


def test_subscriber_behind_the_history_gets_a_snapshot(server, table, monkeypatch):
    monkeypatch.setattr(change_log, "HISTORY_BYTES_MIN", 0)
    table.commit({1: row(0)})
    copy = copy_of(server.url, table.name, [(1, "a", 0)])
    for n in range(1, 6):
        table.commit({1: row(n)})
        copy_of(server.url, table.name, [(1, "a", n)])
    assert resume(server.url, table.name, copy, [(1, "a", 5)]) == [True]


def test_replaced_and_recreated_views_give_a_snapshot(server, sql, table, view):
    table.commit({1: row(1), 2: row(2)})
    query = f"MATERIALIZED VIEW {view} AS SELECT team, COUNT(*) AS members, MAX(n) AS most FROM {table.name} GROUP BY team"
    live, away = Copy(), copy_of(server.url, view, [("a", 3)])
    with subscribe(server.url, view) as subscription:
        live.follow_until(subscription, [("a", 3)])
        sql.execute(f"CREATE OR REPLACE {query}")
        *warnings, snapshot = live.follow_until(subscription, [("a", 2, 2)])
    assert (snapshot.is_snapshot, snapshot.inserted) == (True, [{"team": "a", "members": 2, "most": 2}])
    assert not any(batch.inserted or batch.updated or batch.deleted for batch in warnings)
    assert resume(server.url, view, away, [("a", 2, 2)]) == [True]

    sql.execute(f"DROP MATERIALIZED VIEW {view}; CREATE {query}")
    assert resume(server.url, view, live, [("a", 2, 2)]) == [True]


def test_restored_log_gives_a_snapshot(tmp_path):
    with Kafka(BROKER_SETTINGS) as kafka, sql_server(kafka.bootstrap, tmp_path) as server:
        with event_table(kafka.bootstrap, server.url) as table:
            table.commit({1: row(1)})
        backup, topic = back_up(kafka), kafka.topic(table.name)
        topic.send(b'{"op": "c", "after": {"team": "lost", "n": 2}}', key=b'{"id": 2}')
        live, away = Copy(), copy_of(server.url, table.name, [(1, "a", 1), (2, "lost", 2)])
        with subscribe(server.url, table.name) as subscription:
            live.follow_until(subscription, away.rows)
            copy_back(kafka, backup)
            # The log reaches the same offset with another record.
            topic.send(b'{"op": "c", "after": {"team": "new", "n": 3}}', key=b'{"id": 3}')
            rows = [(1, "a", 1), (3, "new", 3)]
            assert live.follow_until(subscription, rows)[0].is_snapshot
        assert resume(server.url, table.name, away, rows) == [True]
