"""What a small commit of a view costs, counted in virtual time."""

import asyncio
from collections import Counter

import pytest

from odradek.client.connection.broker_connection import Connection
from odradek.streams import settings
from odradek.streams.runtime.commits.steps import CommitSteps
from odradek.streams.runtime.record_writer import RecordWriter
from odradek.streams.runtime.task_thread import TaskThread
from odradek.streams.runtime.time_sharing import TimeAccount, TimeSharing
from tests.sql.engines.views.comparison import shared
from tests.sql.engines.views.comparison.cases import Case, Change, Source, View
from tests.sql.engines.views.comparison.oracle import differences, expected_rows

NAMES = ("v0", "v1", "v2")
PARTITION_COUNT = 3
WRITE_INTERVAL_S = 0.02


@pytest.fixture
def counts(monkeypatch):
    """The commits of all views, their thread calls, and their requests by client and API."""
    counts = Counter()
    send, on_committed = Connection._send, CommitSteps.on_committed

    def counted_send(connection, request, *arguments):
        _, is_worker, client = connection._identity.client_id.partition("-StreamThread-1-")
        if is_worker:
            counts[client, request.NAME.removesuffix("Request")] += 1
        return send(connection, request, *arguments)

    def counted_commit(steps, **options):
        counts["commits"] += 1
        on_committed(steps, **options)

    async def run_without_thread(thread, function):
        counts["thread calls"] += 1
        return function()

    monkeypatch.setattr(Connection, "_send", counted_send)
    monkeypatch.setattr(CommitSteps, "on_committed", counted_commit)
    monkeypatch.setattr(TaskThread, "run", run_without_thread)
    monkeypatch.setattr(shared, "BATCH_INTERVAL_S", WRITE_INTERVAL_S)
    return counts


def count_trickle(names, counts, duration_s):
    """Return the counts of a period in which all partitions of the input keep getting records."""
    case = Case(
        seed=1,
        sources={"events": Source("events", "STREAM", {"n": "INT"}, 0, PARTITION_COUNT)},
        changes=[Change("events", number % PARTITION_COUNT, 1_000 + number, (), (number,)) for number in range(3_000)],
        views=[View(name, "SELECT COUNT(*) AS c0, SUM(n) AS c1 FROM events", f"PARTITIONS=1, KAFKA_TOPIC='{name}'") for name in names],
    )
    counted = Counter()

    async def write_for(cluster, seconds):
        clock = asyncio.get_running_loop().time
        end_s = clock() + seconds
        while clock() < end_s:
            await cluster.write(1, PARTITION_COUNT)

    async def scenario(cluster):
        server, sharing = cluster.add_server(), TimeSharing()
        for name in names:
            server.start(name, time_account=TimeAccount(sharing))
        await cluster.write(1, PARTITION_COUNT)
        for name in names:
            await cluster.rows(name)
        await write_for(cluster, 1)
        counts.clear()
        await write_for(cluster, duration_s)
        counted.update(counts)

    cluster, failure = shared.simulate(case, scenario)
    assert failure is None
    assert differences(case, expected_rows(case), cluster.results) == []
    return counted


def test_the_duration_of_a_commit_is_part_of_the_interval(counts, monkeypatch):
    end_transaction = RecordWriter.end_transaction

    async def slow_end(writer):
        await asyncio.sleep(0.3)
        await end_transaction(writer)

    monkeypatch.setattr(RecordWriter, "end_transaction", slow_end)
    monkeypatch.setattr(settings, "_EXACTLY_ONCE_COMMIT_INTERVAL_MS", 1_000)
    assert 7 <= count_trickle(NAMES[:1], counts, duration_s=8)["commits"] <= 9


def test_with_a_long_interval_the_input_is_fetched_shortly_before_the_commit(counts, monkeypatch):
    monkeypatch.setattr(settings, "_EXACTLY_ONCE_COMMIT_INTERVAL_MS", 1_000)
    counted = count_trickle(NAMES[:1], counts, duration_s=12)
    assert 11 <= counted["commits"] <= 13
    assert counted["consumer", "Fetch"] < 0.4 * 12 / WRITE_INTERVAL_S


def test_a_shared_commit_needs_no_lookup_and_few_thread_calls(counts):
    counted = count_trickle(NAMES, counts, duration_s=3)
    transactions = counted["producer", "EndTxn"]
    assert transactions >= 10
    assert counted["producer", "FindCoordinator"] == 0
    assert counted["producer", "Produce"] <= 2 * (transactions + 1)
    # One call runs the batches of all tasks and their flush, and another commits the stores. A turn between commits adds one.
    assert counted["thread calls"] < 3 * counted["commits"]
    # The views look for lost commits together, once a second.
    assert 2 <= counted["admin", "OffsetFetch"] <= 3
    # Each view also does that alone, every ten seconds.
    assert counted["consumer", "OffsetFetch"] <= len(NAMES)
