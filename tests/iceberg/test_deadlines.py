"""A catalog that never responds fails a round, and a table that waits delays no other."""

import asyncio
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from types import SimpleNamespace

import pytest
import requests

from odradek.broker.tables.assignment import AssignedTable
from odradek.client.admin.admin_client import connected
from odradek.client.connection.broker_connection import ClientIdentity
from odradek.client.connection.core.address import parse_addresses
from odradek.iceberg import process, rounds
from odradek.iceberg.rounds import Rounds
from odradek.tables import catalog_timeouts
from odradek.tables.catalog import catalog_properties
from odradek.tables.iceberg_table import IcebergTable
from odradek.testing import Kafka
from tests.support.polling import until
from tests.support.silent_server import silent_server


@pytest.fixture(autouse=True)
def quick_checks(monkeypatch):
    monkeypatch.setattr(rounds, "IDLE_CHECK_S", 0.01)


@pytest.mark.parametrize("waits_for", ["config", "legacy token", "token"])
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_request_to_a_silent_catalog_times_out(monkeypatch, waits_for):
    monkeypatch.setattr(requests.Session, "send", requests.Session.send)
    monkeypatch.setenv("PGCONNECT_TIMEOUT", "10")
    monkeypatch.setattr(catalog_timeouts, "READ_TIMEOUT_S", 0.05)
    catalog_timeouts.set_catalog_timeouts()
    with silent_server() as port:
        url = f"http://127.0.0.1:{port}"
        authentication = {
            "config": {},
            "legacy token": {"credential": "user:secret", "oauth2-server-uri": url},
            "token": {"auth": {"type": "oauth2", "oauth2": {"client_id": "user", "client_secret": "secret", "token_url": url}}},
        }
        with pytest.raises(requests.ReadTimeout):
            IcebergTable(catalog_properties("analytics", url, {}) | authentication[waits_for], "kafka", "orders", "id")


@pytest.mark.parametrize(
    ("cpu_s", "held_bytes", "count"),
    [(lambda: 0, 0, rounds.ROUNDS_MAX), (itertools.count().__next__, 0, 1), (lambda: 0, rounds.HELD_BYTES_MAX, 1)],
    ids=["idle", "busy", "out of memory"],
)
def test_rounds_overlap_only_while_the_process_is_idle_and_within_the_limits(cpu_s, held_bytes, count):
    async def run():
        started, released, checks = [], asyncio.Event(), []

        def counted_cpu_s():
            checks.append(len(started))
            return cpu_s()

        async def work(topic):
            started.append(topic)
            await released.wait()

        topics = [str(number) for number in range(rounds.ROUNDS_MAX + 2)]
        running = Rounds(lambda: held_bytes, counted_cpu_s)
        for topic in topics * 2:
            running.start(topic, partial(work, topic))
        await until(lambda: checks.count(count) > 6 or len(started) > count)
        assert (started, list(running.waits_s())) == (topics[:count], topics)
        released.set()
        await until(lambda: not running.waits_s())
        assert started == topics

    asyncio.run(run())


def test_tables_are_written_while_one_hangs_and_two_topics_never_share_one(tmp_path, monkeypatch):
    released, reports = threading.Event(), []

    def open_table(properties, namespace, name, *arguments, **options):
        if name == "hung":
            released.wait()
            raise TimeoutError
        return IcebergTable(properties, namespace, name, *arguments, **options)

    monkeypatch.setattr(process, "IcebergTable", open_table)
    monkeypatch.setattr(process, "_report", reports.append)
    monkeypatch.setattr(process, "RETRY_S", 0.2)
    # The broker runs in this process, which is therefore never idle.
    monkeypatch.setattr(process, "Rounds", partial(Rounds, cpu_s=lambda: 0))
    table = partial(AssignedTable, [0], False, "")
    assignment = SimpleNamespace(tables={"hung": table("hung"), "shop.Orders": table("orders")})

    async def run(bootstrap, pool):
        options = process.KeeperOptions(bootstrap, str(tmp_path), "", "kafka", 200, "", False)
        async with connected(parse_addresses(bootstrap), ClientIdentity("test", "1"), timeout_s=60) as admin:
            keeper = asyncio.create_task(process.Keeper(options, admin, pool).run(assignment))
            await until(lambda: {"topic": "shop.Orders", "may_differ": False, "is_undecoded": False} in reports)
            await until(lambda: any("hung" in report.get("waits_s", ()) for report in reports))
            assignment.tables = {"other": table("orders")}
            await until(lambda: any("set odradek.iceberg.table" in report.get("error", "") for report in reports))
            keeper.cancel()

    with Kafka() as kafka, ThreadPoolExecutor(4) as pool:
        for topic in ("hung", "shop.Orders", "other"):
            kafka.create_topic(topic).send(topic.encode())
        try:
            asyncio.run(run(kafka.bootstrap, pool))
        finally:
            released.set()
    catalog = IcebergTable(catalog_properties(str(tmp_path), "", {}), "kafka", "unused", "id")._catalog
    assert catalog.list_tables("kafka") == [("kafka", "orders")]
    assert catalog.load_table("kafka.orders").scan().to_arrow()["value"].to_pylist() == ["shop.Orders"]
