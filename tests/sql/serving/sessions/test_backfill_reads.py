"""A standard read never returns the part of a result that a new persistent query has written so far."""

import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.running.runner import QueryRunner
from tests.sql.serving.sessions.test_skipped_records import platform as platform
from tests.sql.serving.sessions.test_skipped_records import server as server
from tests.support.polling import wait_until

COPY = "CREATE STREAM copied AS SELECT page, n FROM clicks"


@pytest.fixture
def reader(server):
    """Unlike the library, this client does not wait for its own statements."""
    with psycopg.connect(host="127.0.0.1", port=server.postgres_port, dbname="standard", autocommit=True) as connection:
        yield connection


@pytest.mark.parametrize("relation", ["copied", "copied_again", "viewed"])
def test_read_waits_for_the_backfill_of_a_stream(platform, reader, monkeypatch, relation):
    may_process, is_waiting = threading.Event(), threading.Event()
    is_held, catch_up = QueryRunner._is_held, PersistentQueries.catch_up

    def is_copy_held(runner):
        return is_held(runner) or (runner.deployment.query.sink == "COPIED" and not may_process.is_set())

    async def noting_catch_up(*arguments, **options):
        is_waiting.set()
        await catch_up(*arguments, **options)

    monkeypatch.setattr(QueryRunner, "_is_held", is_copy_held)
    platform.send(1, 2, 3)
    platform.declare()
    platform.sql.execute(f"{COPY}; CREATE STREAM copied_again AS SELECT n FROM copied")
    platform.create_view("viewed", "SELECT n FROM copied")
    assert reader.execute("SELECT count(*) FROM clicks").fetchall() == [(3,)]
    monkeypatch.setattr(PersistentQueries, "catch_up", noting_catch_up)

    with ThreadPoolExecutor(1) as pool:
        total = pool.submit(lambda: reader.execute(f"SELECT sum(n) FROM {relation}").fetchall())
        try:
            wait_until(lambda: is_waiting.is_set() or total.done())
        finally:
            may_process.set()
        assert total.result() == [(6,)]


def test_wait_for_a_backfill_can_be_cancelled_or_declined(platform, reader, monkeypatch):
    monkeypatch.setattr(QueryRunner, "_is_held", lambda _: True)
    platform.send(1)
    platform.declare()
    platform.sql.execute(COPY)

    reader.execute("SET statement_timeout = 200")
    with pytest.raises(psycopg.errors.QueryCanceled):
        reader.execute("SELECT n FROM copied")
    reader.execute("RESET statement_timeout")
    reader.execute("SET 'ksql.query.allow.incomplete' = 'true'")
    assert reader.execute("SELECT n FROM copied").fetchall() == []


def test_read_warns_of_a_paused_query(platform):
    platform.send(1)
    platform.declare()
    platform.sql.execute(COPY)
    assert platform.read("SELECT n FROM copied") == [(1,)]

    platform.sql.execute("PAUSE ALL")
    row, warning = platform.read("SELECT n FROM copied")

    assert row == (1,)
    assert "the query is paused" in warning
