"""Subscriptions to the tables of a scripted source, which get their changes from its follower."""

from contextlib import contextmanager

import pytest
from msgspec.structs import replace

from odradek.changes.catalog import TableStatus
from odradek.sql import subscribe
from odradek.sql.runtime.followed import change_feed, source_follower
from odradek.sql.serving.reads.followers import current_rows
from odradek.sql.serving.reads.followers.followed_rows import FollowedRows
from odradek.sql.serving.subscriptions import reader, table_commits
from tests.access.cluster import login
from tests.sql.runtime.followed.test_followed_tables import platform as platform
from tests.sql.runtime.followed.test_versions import JOINS
from tests.sql.runtime.followed.test_versions import bank as bank
from tests.sql.serving.subscriptions.support import Copy, next_batch
from tests.support.polling import wait_until

pytestmark = pytest.mark.timeout(600)


def subscribe_to_lines(bank, **options):
    return subscribe(bank.platform.service.server.url, f"{bank.name}.lines", user=login("admin"), **options)


def cents_until(subscription, copy, cents):
    """The value after each batch that changes it. On a slow machine, other batches warn that the source is behind."""
    batches = copy.follow_until(subscription, [(1, cents)])
    return [row["cents"] for batch in batches for row in (*batch.inserted, *(update.new for update in batch.updated))]


@contextmanager
def following_lines(bank):
    copy = Copy()
    with subscribe_to_lines(bank) as subscription:
        assert cents_until(subscription, copy, 1) == [1]
        yield subscription, copy


@pytest.mark.parametrize("kept_bytes_max", [change_feed.KEPT_BYTES_MAX, 0], ids=["kept", "fetched again"])
def test_each_transaction_between_two_versions_is_one_batch(bank, monkeypatch, kept_bytes_max):
    monkeypatch.setattr(change_feed, "KEPT_BYTES_MAX", kept_bytes_max)
    with following_lines(bank) as (subscription, copy):
        begin, invoice, line, end = bank.transaction(2)
        lines = [bank.events["lines"].record({"id": 1, "cents": cents}, transaction=("3:3", cents)) for cents in (2, 3)]
        bank.send(begin, line, end, bank.transactions.record("3:0"), *lines, bank.transactions.record("3:48", {"public.lines": 2}))
        bank.send(invoice, *bank.transaction(4))
        assert cents_until(subscription, copy, 4) == [2, 3, 4]


def test_subscriber_waits_for_the_other_tables_of_a_transaction_and_learns_why(bank, monkeypatch):
    monkeypatch.setattr(table_commits, "STALENESS_WARNING_MS", 0)
    monkeypatch.setattr(source_follower, "RECENT_MS", 0)
    with following_lines(bank) as (subscription, copy):
        begin, invoice, line, end = bank.transaction(2)
        bank.send(begin, line, end)
        while "It waits for events of the transaction 2" not in str((batch := next_batch(subscription)).warnings):
            assert not batch.updated
        assert not batch.updated
        bank.send(invoice)
        assert cents_until(subscription, copy, 2) == [2]


def test_new_reader_resumes_a_position(bank):
    with following_lines(bank) as (_, copy):
        pass
    bank.send(*bank.transaction(2))
    bank.platform.running.close()
    bank.platform.start()
    with subscribe_to_lines(bank, after=copy.position) as subscription:
        (batch,) = copy.follow_until(subscription, [(1, 2)])
        assert not batch.is_snapshot


def test_subscriber_continues_after_the_copy_was_rebuilt_and_another_table_has_left(bank):
    platform = bank.platform
    follower = platform.engine.services.followers.of(platform.engine.services.state.catalog.databases[bank.name.upper()])
    table = follower.tables[f"{bank.name}.lines".upper()]
    with following_lines(bank) as (subscription, copy):
        platform.engine.services.loop.call_soon_threadsafe(lambda: follower.report_damage(table.source.name, table.latest, "a test"))
        wait_until(lambda: bank.client.execute(JOINS[1]) and table.stored.build_count > 1)
        platform.worker.publish(bank.name, replace(bank.tables["invoices"], status=TableStatus.REPAIRING))
        bank.send(*bank.transaction(2))
        assert not any(batch.is_snapshot for batch in copy.follow_until(subscription, [(1, 2)]))


@pytest.fixture
def decoded(monkeypatch):
    """The records that the readers of subscriptions decode."""
    records, evaluate = [], FollowedRows.evaluate
    monkeypatch.setattr(FollowedRows, "evaluate", lambda rows, record: records.append(record) or evaluate(rows, record))
    monkeypatch.setattr(reader, "HISTORY_FOR_SNAPSHOT", change_feed.HistoryLimit(spare_offsets=0, offsets_per_row=1))
    return records


def test_first_snapshot_of_a_table_decodes_only_its_rows(bank, decoded):
    cold_row = bank.events["lines"].record({"id": 2, "cents": 7}, transaction=("2:2", 1))
    bank.send(cold_row, bank.transactions.record("2:32", {"public.lines": 1}))
    bank.send(*(record for number in range(3, 60) for record in bank.transaction(number)))
    wait_until(lambda: bank.client.execute("SELECT sum(cents) FROM lines").fetchall() == [(66,)])
    copy = Copy()
    with subscribe_to_lines(bank) as subscription:
        copy.follow_until(subscription, [(1, 59), (2, 7)])
        assert [record.offset for record in decoded] == [1, 58]
        bank.send(*bank.transaction(60))
        copy.follow_until(subscription, [(1, 60), (2, 7)])
    bank.platform.running.close()
    bank.platform.start()
    bank.send(*bank.transaction(61))
    with subscribe_to_lines(bank, after=copy.position) as subscription:
        assert not any(batch.is_snapshot for batch in copy.follow_until(subscription, [(1, 61), (2, 7)]))


@pytest.mark.parametrize("is_publisher", [True, False])
def test_first_snapshot_of_a_view_decodes_only_its_rows(bank, decoded, monkeypatch, is_publisher):
    view, copy, url = f"{bank.name}_cents", Copy(), bank.platform.service.server.url
    found, published_rows = [], current_rows.published_rows

    async def noted_rows(*arguments):
        found.append(await published_rows(*arguments) if is_publisher else None)
        return found[-1]

    monkeypatch.setattr(current_rows, "published_rows", noted_rows)
    bank.client.execute(f"CREATE MATERIALIZED VIEW {view} AS SELECT id, cents FROM lines")
    for number in range(2, 6):
        bank.send(*bank.transaction(number))
        bank.client.execute(f"REFRESH MATERIALIZED VIEW {view}")
    with subscribe(url, view, user=login("admin")) as subscription:
        copy.follow_until(subscription, [(1, 5)])
        assert (len(decoded), found[0] is not None) == (1, is_publisher)
        bank.send(*bank.transaction(6))
        assert not any(batch.is_snapshot for batch in copy.follow_until(subscription, [(1, 6)]))
    bank.client.execute(f"DROP MATERIALIZED VIEW {view}")
