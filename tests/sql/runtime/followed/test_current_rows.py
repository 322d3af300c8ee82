"""Subscriptions and EMIT CHANGES start with the current rows on any server, and do not read the topic's history."""

import asyncio
from contextlib import closing

import pytest

from odradek.client import ConsumerRecord
from odradek.sql import connect, subscribe
from odradek.sql.runtime.followed.change_feed import HistoryLimit
from odradek.sql.serving.reads.followers import current_rows, following, row_transfers
from odradek.sql.serving.reads.followers.published_rows import PublishedRows
from odradek.sql.serving.reads.followers.row_transfers import PageRequest, RowTransfers, WantedRows
from tests.access.cluster import login
from tests.access.sql_service import sql_service
from tests.sql.runtime.followed.test_change_feed import decoded as decoded
from tests.sql.runtime.followed.test_followed_tables import platform as platform
from tests.sql.runtime.followed.test_versions import bank as bank
from tests.sql.serving.subscriptions.support import Copy
from tests.support.polling import wait_until

pytestmark = pytest.mark.timeout(600)

LIMIT = HistoryLimit(spare_offsets=0, offsets_per_row=1)


@pytest.fixture(autouse=True)
def short_history(monkeypatch):
    monkeypatch.setattr(following, "HISTORY_FOR_SNAPSHOT", LIMIT)
    monkeypatch.setattr(current_rows, "_VERSION_WAIT_S", 60)


@pytest.fixture
def view(bank):
    """Its one row has had four values."""
    name = f"{bank.name}_cents"
    bank.client.execute(f"CREATE MATERIALIZED VIEW {name} AS SELECT id, cents FROM lines")
    for number in range(2, 6):
        bank.send(*bank.transaction(number))
        bank.client.execute(f"REFRESH MATERIALIZED VIEW {name}")
    yield name
    bank.client.execute(f"DROP MATERIALIZED VIEW {name}")


def emitted(service, relation, columns="id, cents"):
    with (
        connect(service.server.url, user=login("admin")) as sql,
        closing(sql.execute(f"SELECT {columns} FROM {relation} EMIT CHANGES")) as rows,
    ):
        yield from rows


def test_emit_changes_of_a_table_decodes_only_its_rows(bank, decoded):
    bank.send(*(record for number in range(2, 30) for record in bank.transaction(number)))
    wait_until(lambda: bank.client.execute("SELECT sum(cents) FROM lines").fetchall() == [(29,)])

    with closing(emitted(bank.platform.service, f"{bank.name}.lines")) as rows:
        assert (next(rows), len(decoded)) == ((1, 29), 1)
        bank.send(*bank.transaction(30))
        assert (next(rows), len(decoded)) == ((1, 30), 2)


def test_emit_changes_of_a_view_decodes_only_its_rows_unless_it_selects_their_timestamps(bank, view, decoded):
    with closing(emitted(bank.platform.service, view)) as rows:
        assert (next(rows), len(decoded)) == ((1, 5), 1)
        bank.send(*bank.transaction(6))
        assert (next(rows), len(decoded)) == ((1, 6), 2)

    with closing(emitted(bank.platform.service, view, "id, rowtime")) as rows:
        assert next(rows)[1] > 0


def test_server_that_does_not_publish_a_view_gets_its_rows_from_the_publisher(platform, bank, view, decoded, tmp_path, monkeypatch):
    received, rows_from_peers = [], current_rows.rows_from_peers

    async def noted_rows(*arguments):
        received.append(await rows_from_peers(*arguments))
        return received[-1]

    monkeypatch.setattr(current_rows, "rows_from_peers", noted_rows)
    settings = {"ksql.schema.registry.url": platform.worker.url, "ksql.connect.url": platform.worker.url}
    with sql_service(platform.cluster, tmp_path, settings) as second:
        # The rebalance elects the server with the lower address.
        publisher, standby = sorted([platform.service, second], key=lambda service: str(service.server.engine.parts.peers.endpoint))
        wait_until(lambda: other_servers(standby) and is_publisher(publisher) and not is_publisher(standby))
        bank.send(*bank.transaction(6))
        with publisher.postgres("admin") as client:
            client.execute(f"REFRESH MATERIALIZED VIEW {view}")
        with subscribe(standby.server.url, view, user=login("admin")) as subscription, closing(emitted(standby, view)) as rows:
            copy = Copy()
            copy.follow_until(subscription, [(1, 6)])
            assert (next(rows), len(decoded)) == ((1, 6), 2)
            assert [rows is not None for rows in received] == [True, True]
            bank.send(*bank.transaction(7))
            assert not any(batch.is_snapshot for batch in copy.follow_until(subscription, [(1, 7)]))
            assert next(rows) == (1, 7)


def other_servers(service):
    engine = service.server.engine
    return asyncio.run_coroutine_threadsafe(engine.queries.other_servers(), engine.services.loop).result(60)


def is_publisher(service):
    return any(publication.is_elected for publication in service.server.engine.queries.circuits.publications.values())


def test_transfer_never_omits_a_page(monkeypatch):
    monkeypatch.setattr(row_transfers, "_PENDING_S", 0.01)
    monkeypatch.setattr(row_transfers, "TRANSFERS_MAX", 1)

    async def statuses():
        is_encoded = asyncio.Event()

        async def local_rows(wanted):
            await is_encoded.wait()
            return PublishedRows(iter([[ConsumerRecord("topic", 0, 0, 0, b"key", b"value")]] * 2), (9,), (9,))

        async def status(transfer_id, number):
            return (await transfers.next_page(PageRequest(WantedRows("V", "app", "id", 1, LIMIT), transfer_id, number))).status

        transfers = RowTransfers(local_rows)
        assert [await status("whole", 0), await status("too many", 0)] == ["pending", "unavailable"]
        is_encoded.set()
        monkeypatch.setattr(row_transfers, "_PENDING_S", 60)
        assert [await status("whole", number) for number in range(4)] == ["page", "page", "end", "unavailable"]
        assert [await status("repeated", number) for number in (0, 0, 1)] == ["page", "unavailable", "unavailable"]
        await transfers.close()

    asyncio.run(statuses())
