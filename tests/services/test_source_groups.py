"""The groups that the adapter derives from catalog records, as its reading side presents them again."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from odradek.changes.catalog import CatalogColumn, CatalogProgress, CatalogSource, CatalogTable, SourcePhase, TableStatus
from odradek.changes.readability import Condition
from odradek.client import Admin
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.services.upstream.source_groups import writer
from odradek.services.upstream.source_watch import SourceReports, describe_source_table, has_unsettled_topic
from odradek.testing import Kafka

TOPIC, TRANSACTIONS = "app.public.t", "app.transaction"
SOURCE = CatalogSource("app", "postgresql", TRANSACTIONS)
READY = CatalogTable("public", "t", TOPIC, TableStatus.READY)
BLOCKED = replace(READY, status=TableStatus.BLOCKED, problem="it has no key", is_retried=True)
REPAIRING = replace(READY, status=TableStatus.REPAIRING)
STREAMING = CatalogProgress(SourcePhase.STREAMING, 50, complete_ms=40)


@pytest.fixture
def run(monkeypatch):
    """Runs a scenario, which gets an admin client and a function that starts a task."""
    monkeypatch.setattr(writer, "RETRY_S", 0.0)

    async def with_admin(bootstrap, scenario):
        async def denial(topic):
            return task.denial

        async with Admin(bootstrap) as admin:
            task = SimpleNamespace(denial="", admin=admin, start=lambda: writer.GroupWriter(admin, "app-0", denial))
            await scenario(task)

    with Kafka() as kafka:
        kafka.create_topic(TOPIC)
        kafka.create_topic(TRANSACTIONS)
        yield lambda scenario: asyncio.run(with_admin(kafka.bootstrap, scenario))


async def read(admin):
    reports = SourceReports(admin, timeout_s=60, denied_retry_s=0)
    await reports.refresh(TOPIC)
    return reports


async def state_after(groups, admin, tables, progress=STREAMING):
    await groups.report_tables(SOURCE, progress, tables)
    return (await read(admin)).table(TOPIC).condition, await has_unsettled_topic(admin, TRANSACTIONS, [TOPIC])


def test_a_reader_gets_the_condition_of_each_record(run, monkeypatch):
    async def scenario(task):
        groups = task.start()
        for tables, expected in [
            ([REPAIRING], (Condition.EQUAL, True)),
            ([BLOCKED], (Condition.DIFFERENT, True)),
            # A warning lasts until its repair is complete.
            ([REPAIRING], (Condition.DIFFERENT, True)),
            ([replace(REPAIRING, filling=("gift",))], (Condition.EQUAL, False)),
            ([replace(READY, status=TableStatus.DROPPED)], (Condition.DOUBTFUL, False)),
            ([READY], (Condition.EQUAL, False)),
            ([replace(READY, problem="the connector app has skipped a TRUNCATE"), READY], (Condition.DOUBTFUL, False)),
            ([], (Condition.EQUAL, False)),
        ]:
            assert await state_after(groups, task.admin, tables) == expected, tables
        monkeypatch.setattr(writer, "LONG_REPAIR_S", 0.0)
        assert await state_after(groups, task.admin, [REPAIRING]) == (Condition.DIFFERENT, True)

    run(scenario)


def test_the_next_task_ends_the_warning_of_a_failure_once_it_runs(run):
    async def scenario(task):
        seen = []
        for groups, phases in ((task.start(), [SourcePhase.FAILED]), (task.start(), [SourcePhase.STARTING, SourcePhase.STREAMING])):
            seen += [(await state_after(groups, task.admin, [READY], replace(STREAMING, phase=phase)))[0] for phase in phases]
        assert seen == [Condition.DOUBTFUL, Condition.DOUBTFUL, Condition.EQUAL]

    run(scenario)


def test_a_snapshot_stays_unsettled_until_the_stream_has_passed_it_even_in_the_next_task(run):
    async def scenario(task):
        first, second = task.start(), task.start()
        steps = [
            (first, CatalogProgress(SourcePhase.SNAPSHOTTING, 45)),
            (first, STREAMING),
            (second, STREAMING),
            (second, replace(STREAMING, complete_ms=46)),
            (second, replace(STREAMING, complete_ms=wall_clock_ms() + 60_000)),
        ]
        assert [(await state_after(groups, task.admin, [], progress))[1] for groups, progress in steps] == [True] * 4 + [False]

    run(scenario)


def test_a_new_task_keeps_the_staleness_of_the_previous_one_until_it_has_measured_it(run):
    async def scenario(task):
        await task.start().report_progress(SOURCE, STREAMING, [TOPIC])
        await task.start().report_progress(SOURCE, CatalogProgress(SourcePhase.STREAMING, 90), [TOPIC])
        assert (await read(task.admin)).source(TOPIC)[:3] == ("app", 90, 40)

    run(scenario)


def test_a_denied_write_is_reported_and_retried(run):
    async def scenario(task):
        groups, task.denial = task.start(), "its owner may not write"
        assert (await state_after(groups, task.admin, [BLOCKED]), groups.problem) == ((Condition.EQUAL, False), task.denial)
        task.denial = ""
        assert (await state_after(groups, task.admin, [BLOCKED]), groups.problem) == ((Condition.DIFFERENT, True), "")

    run(scenario)


def test_a_description_lasts_until_it_is_withdrawn(run):
    async def scenario(task):
        groups = task.start()
        table = replace(READY, columns=(CatalogColumn("code", "code", ""),), source_types={"code": "char(5)"})
        await groups.report_tables(SOURCE, STREAMING, [table])
        assert (await describe_source_table(task.admin, TOPIC)).types == {"code": "char(5)"}
        await groups.withdraw([TOPIC])
        assert await describe_source_table(task.admin, TOPIC) is None

    run(scenario)
