"""The topic of a view while its result is wrong, and what the status of a sink says about that topic."""

# ruff: noqa: F811
import asyncio
import json
from contextlib import contextmanager

import pytest
from msgspec.structs import replace

from odradek.changes.catalog import TableStatus
from odradek.changes.view_status import ViewCondition, ViewStatus, reason_of, view_warning
from odradek.client import TopicPartition
from odradek.connect.tasks import sink_inputs
from odradek.sql import SqlError
from odradek.sql.runtime.running import view_reports
from tests.sql.runtime.databases.scripted_connect import table
from tests.sql.runtime.databases.test_source_statements import platform, shop  # noqa: F401
from tests.support.polling import eventually, wait_until

pytestmark = pytest.mark.timeout(300)

LINES = "CREATE TABLE @_lines (id int PRIMARY KEY, quantity int) WITH (KAFKA_TOPIC = '@_input', FORMAT = 'JSON', PARTITIONS = 1)"


@pytest.fixture(autouse=True)
def _quick_reports(monkeypatch):
    monkeypatch.setattr(view_reports, "CHECK_S", 0.2)
    monkeypatch.setattr(sink_inputs, "INTERVAL_S", 0.2)


def published(shop, view):
    """The values of all records in a view's topic."""
    records = shop.on_server(lambda cluster: cluster.all_records(f"{shop.name}_{view}".upper()))
    return [record.value and tuple(json.loads(record.value).values()) for record in records]


def obstacles(platform):
    return {runner.output.obstacle for server in platform.servers for runner in list(server.engine.queries.runners.values())}


@contextmanager
def sink_status(platform, topic):
    """Yield a function that returns the warnings of a newly started sink task."""
    inputs, stop = sink_inputs.SinkInputs(), asyncio.Event()

    async def watch():
        async with inputs.watching({"bootstrap.servers": platform.bootstrap}, lambda: [TopicPartition(topic, 0)], lambda: None):
            await stop.wait()

    loop = platform.servers[1].engine.services.loop
    watching = asyncio.run_coroutine_threadsafe(watch(), loop)
    try:
        yield lambda: " ".join(inputs.warnings)
    finally:
        loop.call_soon_threadsafe(stop.set)
        watching.result(60)


def test_stacked_views_hold_their_output_while_an_expression_fails(shop, platform):
    shop.run(f"{LINES}; INSERT INTO @_lines VALUES (1, 1)")
    shop.run("CREATE MATERIALIZED VIEW @_prices WITH (PARTITIONS = 2) AS SELECT id, 100 / quantity AS price FROM @_lines")
    shop.run("CREATE MATERIALIZED VIEW @_total AS SELECT sum(price) AS total FROM @_prices; REFRESH MATERIALIZED VIEW @_total")
    before = published(shop, "total")

    shop.run("INSERT INTO @_lines VALUES (1, 0); REFRESH MATERIALIZED VIEW @_total")
    shop.run("INSERT INTO @_lines VALUES (2, 5); CREATE MATERIALIZED VIEW @_late AS SELECT count(*) FROM @_prices")
    shop.run("REFRESH MATERIALIZED VIEW @_total; REFRESH MATERIALIZED VIEW @_late")
    assert (published(shop, "prices"), published(shop, "total"), published(shop, "late")) == ([(1, 100)], before, [])

    with sink_status(platform, f"{shop.name}_total".upper()) as status:
        wait_until(lambda: "is stale" in status() and "a result that is wrong" in status())
        shop.run("INSERT INTO @_lines VALUES (1, 1); REFRESH MATERIALIZED VIEW @_total; REFRESH MATERIALIZED VIEW @_late")
        assert published(shop, "prices") == [(1, 100), (2, 20)]
        assert (published(shop, "total")[len(before) :], published(shop, "late")[-1]) == ([(120,)], (2,))
        eventually(status, "")
        shop.run("PAUSE @_prices")
        wait_until(lambda: "stopped or behind" in status())
    shop.run("DROP TABLE @_lines CASCADE")


def test_replacement_switches_only_to_a_right_result(shop):
    shop.run(f"{LINES}; INSERT INTO @_lines VALUES (1, 0)")
    shop.run("CREATE MATERIALIZED VIEW @_prices AS SELECT id, quantity AS price FROM @_lines; REFRESH MATERIALIZED VIEW @_prices")
    shop.run("CREATE OR REPLACE MATERIALIZED VIEW @_prices AS SELECT id, 100 / quantity AS price FROM @_lines")
    with pytest.raises(SqlError, match="cannot finish: its result is wrong"):
        shop.run("REFRESH MATERIALIZED VIEW @_prices")
    assert published(shop, "prices") == [(1, 0)]

    shop.run("INSERT INTO @_lines VALUES (1, 2); REFRESH MATERIALIZED VIEW @_prices")
    assert published(shop, "prices")[-1] == (1, 50)
    shop.run("DROP TABLE @_lines CASCADE")


def test_view_holds_its_output_while_its_source_is_repaired_or_migrated(shop, platform):
    shop.create()
    shop.run(LINES)
    shop.run("CREATE MATERIALIZED VIEW @_view AS SELECT m.id, o.cents FROM @_lines m LEFT JOIN @.orders o ON m.id = o.id")
    migrations = (
        (replace(shop.orders, status=TableStatus.REPAIRING, problem="it is read again"), ViewCondition.REPAIRING),
        (replace(shop.orders, status=TableStatus.BLOCKED, problem="cents has NaN", filling=("cents",)), ViewCondition.WRONG_INPUT),
        (table(shop.name, "orders", {"id": "int", "amount": "long"}), ViewCondition.OUTDATED),
    )
    for count, (migrated, condition) in enumerate(migrations):
        shop.publish(migrated)
        with sink_status(platform, f"{shop.name}_view".upper()) as status:
            wait_until(lambda condition=condition: reason_of(condition) in status())
        eventually(lambda: obstacles(platform), {condition})
        shop.run(f"INSERT INTO @_lines VALUES ({count}, 0); REFRESH MATERIALIZED VIEW @_view")
        assert len(published(shop, "view")) == count

        shop.publish(shop.orders)
        shop.run("REFRESH MATERIALIZED VIEW @_view")
        assert published(shop, "view")[count:] == [(count, None)]
    shop.run("DROP TABLE @_lines CASCADE")


def test_sink_of_a_followed_table_reports_its_source(shop, platform):
    shop.create()
    shop.publish(replace(shop.orders, status=TableStatus.BLOCKED, problem="cents has NaN", filling=("cents",)))

    with sink_status(platform, shop.orders.topic) as status:
        wait_until(lambda: "because cents has NaN" in status())


@pytest.mark.parametrize(
    ("status", "age_ms", "expected"),
    [
        (ViewStatus("V", ViewCondition.CURRENT), 30_000, ""),
        (ViewStatus("V", ViewCondition.CURRENT), 30_001, "The topic t may be stale: no SQL server has run the view V since 1970-01-01"),
        (ViewStatus("V", ViewCondition.PAUSED), 0, "The topic t is stale: the view V is paused."),
        (ViewStatus("V", ViewCondition.ERRORS, is_published=True), 0, "The topic t may have wrong rows: the view V has failed expressions"),
        (ViewStatus("V", "rebuilding"), 0, "The topic t is stale: the view V is rebuilding."),
    ],
)
def test_warning_about_a_view(status, age_ms, expected):
    warning = view_warning("t", status, 0, age_ms)

    assert (warning[: len(expected)], bool(warning)) == (expected, bool(expected))
