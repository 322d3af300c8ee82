"""The staleness of tables and views, with a source that reports only in its catalog. The tests move the servers' clock."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import httpx
import pytest

from odradek.changes.catalog import CatalogProgress, SourcePhase, TableStatus
from odradek.client import Admin, NewTopic, TopicPartition, blocking
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.history.source_barrier import READING
from odradek.sql import SqlError, subscribe
from odradek.sql.runtime.databases import source_catalogs, source_health
from odradek.sql.serving.reads import database_reads, fresh_reads
from tests.sql.runtime.databases.scripted_connect import table
from tests.sql.runtime.databases.test_source_statements import COLUMNS
from tests.sql.runtime.databases.test_source_statements import platform as platform
from tests.sql.runtime.databases.test_source_statements import shop as shop
from tests.sql.serving.subscriptions.support import next_batch
from tests.support.polling import eventually, wait_until

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def clock(monkeypatch, platform, shop):
    # It stays behind the real clock, beyond which a follower accepts no progress.
    clock = SimpleNamespace(ms=wall_clock_ms() - 600_000)
    for module in (database_reads, source_catalogs, source_health):
        monkeypatch.setattr(module, "wall_clock_ms", lambda: clock.ms)
    monkeypatch.setattr(platform.worker, "reports_progress", False)
    shop.create(clauses="WITH (STALENESS_LIMIT = '10 SECONDS')")
    advance(shop, clock, 0, staleness_s=0)
    return clock


def advance(shop, clock, seconds, *, staleness_s):
    clock.ms += 1_000 * seconds
    shop.publish(CatalogProgress(SourcePhase.STREAMING, clock.ms, "0/1", clock.ms - 1_000 * staleness_s))


def shown(shop, statement):
    return [row["STALENESS_SECONDS"] for row in shop.run(f"{statement} EXTENDED").dicts()]


def test_tables_and_views_fail_while_a_running_source_is_behind(shop, clock, platform):
    shop.run("CREATE MATERIALIZED VIEW @_count AS SELECT count(*) AS n FROM @.orders")
    shop.run("CREATE MATERIALIZED VIEW @_top AS SELECT max(n) AS n FROM @_count")
    shop.run("REFRESH MATERIALIZED VIEW @_top")
    queries = ("SELECT * FROM @_top", "SELECT * FROM @_count", "SELECT count(*) FROM @.orders")

    advance(shop, clock, 50, staleness_s=11)
    assert shown(shop, "SHOW SOURCES") + shown(shop, "DESCRIBE SOURCE @ ") == ["11.0"] * 3
    for query in queries:
        with pytest.raises(SqlError, match=r"is behind its database.*limit of 10 s"):
            shop.run(query).fetchall()
    eventually(lambda: shown(shop, "SHOW VIEWS"), ["11.0", "11.0"])
    name = shop.name.upper()
    assert set(httpx.get(f"{platform.servers[0].url}/metrics", trust_env=False).text.splitlines()) >= {
        f'odradek_sql_source_staleness_seconds{{source="{name}"}} 11.0',
        f'odradek_sql_source_staleness_limit_seconds{{source="{name}"}} 10.0',
        f'odradek_sql_view_staleness_seconds{{source="{name}",view="{name}_TOP"}} 11.0',
        f'odradek_sql_source_tables{{source="{name}",state="ready"}} 1',
    }

    advance(shop, clock, 1, staleness_s=1)
    assert shown(shop, "SHOW SOURCES") == ["1.0"]
    assert [shop.run(query).fetchall() for query in queries] == [[(0,)]] * 3


def test_the_delays_of_a_source_and_its_view_add_up(shop, clock, platform):
    advance(shop, clock, 6, staleness_s=6)
    shop.run("CREATE MATERIALIZED VIEW @_count AS SELECT count(*) AS n FROM @.orders")
    assert shop.run("SELECT * FROM @_count").fetchall() == [(0,)]
    shop.run("PAUSE @_count")
    # An invalid record stops the view even on a server that has not applied the pause yet.
    with blocking.Producer(platform.bootstrap) as producer:
        producer.send(f"{shop.name}.transaction", b"unread", key=b"1", timestamp_ms=wall_clock_ms() + 60_000)

    advance(shop, clock, 6, staleness_s=6)
    assert (shown(shop, "SHOW SOURCES"), shown(shop, "SHOW VIEWS")) == (["6.0"], ["12.0"])
    assert shop.run("SELECT count(*) FROM @.orders").fetchall() == [(0,)]
    with pytest.raises(SqlError, match="paused or behind for longer than its source's limit of 10 s"):
        shop.run("SELECT * FROM @_count").fetchall()


def test_a_source_whose_worker_writes_no_progress_is_rejected_with_advice(shop, platform, monkeypatch):
    monkeypatch.setattr(platform.worker, "reports_progress", False)
    shop.create()

    with pytest.raises(SqlError, match=r"has not reported its progress\. Check that its connector runs on release 0\.7\.0 or later"):
        shop.run("SELECT * FROM @.orders").fetchall()


def test_a_fill_holds_back_only_the_reads_of_its_column_and_hides_no_staleness(shop, clock):
    shop.run("CREATE MATERIALIZED VIEW @_total AS SELECT sum(cents) AS cents FROM @.orders")
    shop.publish(table(shop.name, "orders", COLUMNS | {"gift": "int"}, status=TableStatus.REPAIRING, filling=("gift",)))
    for query, rows in {
        "SELECT count(*) FROM @.orders": [(0,)],
        "SELECT note FROM @.orders": [],
        "SELECT * FROM @_total": [(None,)],
    }.items():
        assert shop.run(query).fetchall() == rows

    advance(shop, clock, 50, staleness_s=11)
    with pytest.raises(SqlError, match="is behind its database"):
        shop.run("SELECT note FROM @.orders").fetchall()

    shop.run("SET 'ksql.query.allow.incomplete' = 'true'")
    for query in (
        "SELECT * FROM @.orders",
        "SELECT id FROM @.orders WHERE gift = 1",
        "SELECT d FROM @.orders AS o (a, b, c, d)",
        "SELECT to_json(o) FROM @.orders o",
        "SELECT gift FROM @_total, @.orders",
    ):
        result = shop.run(query)
        result.fetchall()
        assert "is not complete yet" in str(result.warnings), query


def test_a_read_of_own_writes_waits_for_its_confirmation(shop, clock, platform, monkeypatch):
    topic, requests = f"{shop.name}.barrier", []

    async def prepare():
        async with Admin(platform.bootstrap) as admin:
            (await admin.create_topics({topic: NewTopic(1, 1)})).all()

    def is_repeated():
        requests.extend(consumer.get_many(timeout_s=0.1))
        return len(requests) >= 2

    asyncio.run(prepare())
    monkeypatch.setattr(fresh_reads, "_RESEND_S", 0.2)
    eventually(lambda: shown(shop, "SHOW SOURCES"), ["0.0"])
    shop.run("SET 'ksql.query.read.your.writes' = 'true'")
    with (
        ThreadPoolExecutor() as pool,
        blocking.Consumer(platform.bootstrap, READING) as consumer,
    ):
        consumer.assign([TopicPartition(topic, 0)])
        read = pool.submit(lambda: shop.run("SELECT count(*) FROM @.orders").fetchall())
        shop.publish(CatalogProgress(SourcePhase.STREAMING, clock.ms, "0/1", clock.ms, confirmed=("another server's",)))
        wait_until(is_repeated)
        assert not read.done()
        # A source that is behind confirms the first request after it was repeated.
        shop.publish(CatalogProgress(SourcePhase.STREAMING, clock.ms, "0/1", clock.ms, confirmed=(requests[0].value.decode(),)))
        assert len(read.result()) == 1


@pytest.mark.parametrize(
    ("statement", "released_columns"),
    [
        ("SHOW VIEWS", "NAME TOPIC STATE LAG BACKFILL_PERCENT"),
        ("SHOW SOURCES", "NAME URL STATE TABLES SNAPSHOT_PERCENT RETAINED_WAL_BYTES PROBLEM"),
        ("DESCRIBE SOURCE @ ", "NAME STATE SNAPSHOT_PERCENT DETAILS PROBLEM"),
        ("SHOW QUERIES", "ID TYPE STATE SINK STATEMENT"),
    ],
)
def test_statement_without_extended_has_the_columns_of_release_0_4(shop, clock, statement, released_columns):
    result = shop.run(statement)
    assert list(result.names) == released_columns.split()
    assert {len(row) for row in result} <= {len(result.names)}


def test_subscription_fails_or_warns_once_its_source_is_behind(shop, clock, platform):
    strict, lenient = (subscribe(platform.servers[0].url, f"{shop.name}.orders", allow_incomplete=allows) for allows in (False, True))
    with strict, lenient:
        assert next_batch(strict).warnings == next_batch(lenient).warnings == []
        advance(shop, clock, 50, staleness_s=11)
        with pytest.raises(SqlError, match=r"is behind its database.*limit of 10 s"):
            next_batch(strict)
        assert "is behind its database" in str(next_batch(lenient).warnings)
        advance(shop, clock, 1, staleness_s=1)
        wait_until(lambda: not next_batch(lenient).warnings)
