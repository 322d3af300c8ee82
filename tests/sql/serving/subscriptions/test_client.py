"""Closing, cancelling and reconnecting, with asyncio and with threads."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.base.errors import Misuse
from odradek.sql import SqlError, connect, subscribe
from odradek.sql.client import event_stream
from odradek.web.serving import TlsFiles
from tests.sql.serving.subscriptions.proxy import running_proxy
from tests.sql.serving.subscriptions.support import Copy, metric, next_batch
from tests.support.certificates import Authority
from tests.support.odradek_node import free_port
from tests.support.polling import TIMEOUT_S, eventually, until, wait_until
from tests.support.sql_server import sql_server

ROW = {"team": "a", "n": 1}


def assert_nothing_is_left(server):
    eventually(lambda: metric(server.url, "subscriptions"), 0)
    eventually(lambda: [thread for thread in threading.enumerate() if thread.name == "odradek-subscription"], [])


def test_another_thread_closes_a_waiting_subscription(server, table):
    subscription = subscribe(server.url, table.name)
    next_batch(subscription)
    with ThreadPoolExecutor() as threads:
        rest = threads.submit(list, subscription)
        wait_until(lambda: subscription._reading)
        with pytest.raises(Misuse, match="another task or thread is reading"):
            subscription.get()
        subscription.close()
        assert rest.result(TIMEOUT_S) == []
    assert_nothing_is_left(server)


@pytest.mark.parametrize("closer", ["task", "thread"])
def test_asyncio_subscription_is_closed_during_a_read(server, table, closer):
    async def run():
        subscription, batches = subscribe(server.url, table.name), []

        async def read():
            async for batch in subscription:
                batches.append(batch)  # noqa: PERF401

        reading = asyncio.create_task(read())
        await until(lambda: batches)
        if closer == "task":
            subscription.close()
        else:
            await asyncio.to_thread(subscription.close)
        await asyncio.wait_for(reading, TIMEOUT_S)
        await asyncio.to_thread(assert_nothing_is_left, server)
        assert (len(batches), len(asyncio.all_tasks())) == (1, 1)

    asyncio.run(run())


def test_loop_that_is_left_without_a_block_releases_the_subscription(server, table):
    async def run():
        async for _ in subscribe(server.url, table.name):
            break
        await asyncio.to_thread(assert_nothing_is_left, server)

    for _ in subscribe(server.url, table.name):
        break
    asyncio.run(run())


def test_timeouts_lose_no_batch(server, table):
    async def next_despite_timeouts(subscription):
        while True:
            try:
                async with asyncio.timeout(0):
                    return await anext(subscription)
            except TimeoutError:
                await asyncio.sleep(0.002)

    async def run():
        async with subscribe(server.url, table.name) as subscription:
            assert (await next_despite_timeouts(subscription)).is_snapshot
            await asyncio.to_thread(table.commit, {1: ROW})
            assert (await next_despite_timeouts(subscription)).inserted == [{"id": 1} | ROW]

    asyncio.run(run())
    with subscribe(server.url, table.name) as subscription:
        assert wait_until(lambda: subscription.get(timeout_s=0)).inserted == [{"id": 1} | ROW]
        assert subscription.get(timeout_s=0.01) is None


def test_connection_that_is_cut_inside_a_batch_resumes(server, table):
    limits = iter([50_000, None, 50_000, None])
    rows = dict.fromkeys(range(1_000), ROW)
    table.commit(rows)
    with running_proxy(lambda: server.url, limits.__next__) as proxy, subscribe(proxy.url, table.name) as subscription:
        assert len(next_batch(subscription).inserted) == 1_000
        proxy.cut()
        table.commit(dict.fromkeys(rows))
        batch = next_batch(subscription)
        assert (batch.is_snapshot, len(batch.deleted), proxy.connection_count) == (False, 1_000, 4)


def test_silent_connection_is_replaced(server, table, monkeypatch):
    with running_proxy(lambda: server.url) as proxy, subscribe(proxy.url, table.name) as subscription:
        next_batch(subscription)
        monkeypatch.setattr(event_stream, "SILENCE_S_MAX", 0.05)
        wait_until(lambda: subscription.get(timeout_s=0.01) is None and proxy.connection_count > 1)
        monkeypatch.undo()
        table.commit({1: ROW})
        assert next_batch(subscription).inserted == [{"id": 1} | ROW]


def test_subscription_moves_to_the_next_server_or_reports_that_there_is_none(broker, server, table, tmp_path):
    copy = Copy()
    with sql_server(broker.bootstrap, tmp_path) as first:
        moving, stranded = subscribe(f"{first.url},{server.url}", table.name), subscribe(first.url, table.name, reconnect_timeout_s=0.1)
        copy.follow_until(moving, [])
        next_batch(stranded)
    table.commit({1: ROW})
    with moving, stranded:
        assert [batch.is_snapshot for batch in copy.follow_until(moving, [(1, "a", 1)])] == [False]
        with pytest.raises(SqlError, match="is not available"):
            next_batch(stranded)


def test_server_is_verified_with_its_certificate_authority(broker, table, tmp_path):
    authority = Authority()
    ca, tls = authority.write(tmp_path / "ca.pem"), TlsFiles(certificate=authority.issue().write(tmp_path / "node.pem"))
    with sql_server(broker.bootstrap, tmp_path / "state", tls=tls) as secured:
        with subscribe(secured.url, table.name, tls_ca=ca) as subscription:
            assert next_batch(subscription).is_snapshot
        with pytest.raises(SqlError, match="certificate verify failed"):
            next_batch(subscribe(secured.url, table.name))


def test_mistakes_fail_immediately():
    with pytest.raises(SqlError, match="is not available"):
        next_batch(subscribe(f"http://127.0.0.1:{free_port()}", "view"))
    with pytest.raises(SqlError, match="URL or CA file is invalid"):
        subscribe("postgresql://127.0.0.1", "view")
    with pytest.raises(Misuse, match="pass a position as after="):
        subscribe("http://127.0.0.1", "view", "1-position")


def test_another_thread_closes_the_result_of_a_push_query(server, sql, table):
    table.commit({1: ROW})
    result = sql.execute(f"SELECT * FROM {table.name} EMIT CHANGES")
    rows = iter(result)
    assert next(rows) == (1, "a", 1)
    with ThreadPoolExecutor() as threads:
        rest = threads.submit(list, rows)
        wait_until(lambda: result._is_reading)
        result.close()
        assert rest.result(TIMEOUT_S) == []
    eventually(lambda: server.engine.services.activity.queries, {})


def test_result_that_is_closed_during_a_read_does_not_pass_for_complete(server):
    with connect(server.url, dialect="standard") as sql, ThreadPoolExecutor() as threads:
        result = sql.execute("SELECT a FROM generate_series(1, 100000) a, generate_series(1, 100000) b")
        batches = result._batches
        result._batches = iter(lambda: threads.submit(result.close).result() or next(batches), None)
        with pytest.raises(SqlError, match="closed while it was being read"):
            result.fetchall()
    eventually(lambda: server.engine.services.activity.queries, {})
