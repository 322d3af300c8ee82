"""Restarts and large transactions on a secured server, with a scripted source. A kill is a stop that saves no view."""

import asyncio
import random
import threading
from collections import Counter
from contextlib import contextmanager

import psycopg
import pytest

from odradek.changes.commits.sequencer import CLOCK_SKEW_MS
from odradek.client import NewTopic
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.sql.engines.columnar.differences import SnapshotDifference
from odradek.sql.engines.maintenance.limits import Limits
from odradek.sql.engines.maintenance.maintainer import Maintainer
from odradek.sql.runtime.circuits import checkpoint_turns, circuit, resting, view_checkpoint
from odradek.sql.runtime.circuits.checkpoint_turns import CheckpointTurns
from odradek.sql.runtime.circuits.publication import Publication
from odradek.sql.runtime.circuits.view_records import RecordEncoder
from odradek.sql.runtime.circuits.view_work import ViewWork
from odradek.sql.runtime.running import circuit_runner
from odradek.sql.runtime.running.spare_memory import PEAK_BYTES_MIN, SpareMemory
from odradek.streams.errors import StoreError
from tests.sampling import random_seed
from tests.sql.runtime.circuits.test_circuit import _quick_checks as _quick_checks
from tests.sql.runtime.circuits.test_circuit import books as books
from tests.sql.runtime.followed.test_followed_tables import platform as platform
from tests.support.polling import TIMEOUT_S, eventually, wait_until

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def calls(monkeypatch):
    """Counts the recomputations, and the comparisons with a whole topic."""
    counts = Counter()

    def count_calls(owner, name):
        method = getattr(owner, name)

        def counted(*arguments):
            counts[name] += 1
            return method(*arguments)

        monkeypatch.setattr(owner, name, counted)

    count_calls(Maintainer, "recompute")
    count_calls(RecordEncoder, "corrections")
    return counts


def write(books, **cents_by_table):
    """One transaction. Each table has the cents by key, or None for a deletion."""
    books.number += 1
    changes = [(table, key, cents) for table, rows in cents_by_table.items() for key, cents in rows.items()]
    events = [
        books.events[table].record(
            {"id": key, "cents": cents or 0}, "d" if cents is None else "c", transaction=(f"{books.number}:{books.number}", order)
        )
        for order, (table, key, cents) in enumerate(changes, 1)
    ]
    counts = {f"public.{table}": len(rows) for table, rows in cents_by_table.items() if rows}
    books.send(*events, books.transactions.record(f"{books.number}:{16 * books.number}", counts))


def save_now(books, *views):
    outputs = [books.runner(view).view_output for view in views]

    def is_saved(output):
        output.next_save_s = 0
        books.run("REFRESH MATERIALIZED VIEW @balance")
        mark = output.published and output.published.mark
        return output.saved_revision == (output.view.revision, mark) and not output.view.is_saving

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(checkpoint_turns, "INTERVAL_S", 0)
        wait_until(lambda: all(map(is_saved, outputs)))
    wait_until(lambda: not any(output.view.is_saving for output in outputs))


@contextmanager
def killed_server(books):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(CheckpointTurns, "save_at_stop", lambda *_: None)
        with books.stopped_server():
            yield


@contextmanager
def blocked_jobs():
    may_advance, advance = threading.Event(), ViewWork.advance

    def blocking(*arguments):
        may_advance.wait(TIMEOUT_S)
        return advance(*arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ViewWork, "advance", blocking)
        try:
            yield
        finally:
            may_advance.set()


def test_clean_stop_keeps_the_rows_readable_and_recomputes_nothing(books, calls):
    with blocked_jobs():
        with books.stopped_server():
            write(books, invoices={1: 5, 2: 7}, lines={1: 12})
        assert books.run("SELECT * FROM @balance") == [(1, 1)]
        assert "shows an earlier commit, because it is catching up after a restart" in " ".join(books.notices)
    assert books.refreshed("balance") == [(1, 1), (12, 12)]
    assert sorted(books.published("billed")) == [(1, 1), (1, 5), (2, 7)]
    assert not calls


def test_saved_rows_do_not_rest_while_another_server_seems_to_publish_them(books, monkeypatch):
    """A killed server stays elected until its session expires. A read of a resting view would wait for its whole catch-up."""
    with blocked_jobs():
        with books.stopped_server():
            write(books, invoices={1: 5})
            monkeypatch.setattr(Publication, "_has_other_publisher", lambda _: True)
        view = books.runner("billed").member
        wait_until(lambda: view.state is not None)
        assert not view.may_rest
        assert books.run("SELECT * FROM @billed") == [(1, 1)]
    eventually(lambda: books.run("SELECT * FROM @billed"), [(1, 5)])
    assert view.may_rest


def test_read_waits_once_for_all_resting_views_that_do_not_catch_up(books, monkeypatch):
    waits, wake_views = [], circuit.Circuit.wake_views

    async def counting_waits(*arguments):
        has_waited = asyncio.Event()
        asyncio.get_running_loop().call_soon(has_waited.set)
        await wake_views(*arguments)
        waits.append(has_waited.is_set())

    def are_resting():
        books.platform.engine.services.loop.call_soon_threadsafe(runner.circuit.update_resting)
        return all(view.is_resting for view in runner.circuit.views)

    monkeypatch.setattr(resting, "AWAKE_S", 0.5)
    monkeypatch.setattr(resting, "ROUND_S", 3_600)
    monkeypatch.setattr(circuit, "_RETURN_WAIT_S", 1.0)
    runner = books.runner("balance")
    for view in runner.circuit.views:
        view.is_published_elsewhere = lambda: True
    wait_until(are_resting)
    earlier = runner.circuit.front.version.position.transactions
    with blocked_jobs():
        books.commit()
        table_read = f"SELECT * FROM {books.name}.invoices, {books.name}.lines"
        eventually(lambda: books.run(table_read), [(1, 2, 1, 2)])
        wait_until(lambda: runner.circuit.front.version.position.transactions != earlier)
        monkeypatch.setattr(circuit.Circuit, "wake_views", counting_waits)

        assert books.run("SELECT * FROM @balance") == [(1, 1)]

        assert "shows an earlier commit" in " ".join(books.notices)
        assert waits.count(True) == 1
    eventually(lambda: books.run("SELECT * FROM @balance"), [(2, 2)])


def test_kill_continues_from_the_last_checkpoint_but_shows_no_rows_from_before_the_topic(books, calls, monkeypatch):
    write(books, invoices={2: 2, 3: 3, 4: 4})
    save_now(books, "billed", "itemized", "balance")
    write(books, invoices={1: 10, 2: None, 5: 5, 6: 6})
    count = len(books.refreshed("billed"))
    books.refreshed("balance")
    with blocked_jobs():
        with killed_server(books):
            write(books, invoices={1: 1, 2: 2, 3: None, 5: None})
        assert books.run("SELECT * FROM @itemized") == [(1, 1)]
        monkeypatch.setattr(circuit_runner, "RESTART_WAIT_S", 0.2)
        with pytest.raises(psycopg.Error, match="no rows on this server yet, because it is catching up after a restart"):
            books.run("SELECT * FROM @billed")
    assert Counter(books.refreshed("billed")[count:]) == {(1, 1): 1, (2, 2): 1, None: 2}
    assert books.refreshed("balance")[-1] == (13, 1)
    assert not calls


@pytest.mark.parametrize("fault", ["code", "topic", "checkpoint", "*.arrows", "*.state"])
def test_checkpoint_is_discarded_when_it_is_damaged_or_has_another_origin(books, calls, monkeypatch, fault):
    folder, topic = books.runner("billed").member.work.writer._directory.path, books.tables["invoices"].topic
    books.run("DROP MATERIALIZED VIEW @balance; DROP MATERIALIZED VIEW @itemized")
    with books.stopped_server():
        if fault == "code":
            monkeypatch.setattr(view_checkpoint, "code_revision", lambda: "other")
        elif fault == "topic":
            admin = books.platform.cluster.admin
            admin.delete_topics([topic]).all()
            admin.create_topics({topic: NewTopic(1, 1)}).all()
        else:
            for path in folder.glob(fault):
                path.write_bytes(path.read_bytes()[:-1] + b"?")
        write(books, invoices={1: 5})
        # A follower must not wait for the events of the deleted topic.
        books.report(wall_clock_ms() + 2 * CLOCK_SKEW_MS)
    eventually(lambda: books.refreshed("billed"), [(1, 1), (1, 5)])
    assert calls["recompute"] == 1


def test_view_is_recomputed_when_saving_has_broken_its_state(books, calls, monkeypatch, caplog):
    def fail(maintainer):
        maintainer.close()
        raise StoreError("the disk is full")

    with monkeypatch.context() as patch:
        patch.setattr(Maintainer, "save", fail)
        patch.setattr(checkpoint_turns, "INTERVAL_S", 0)
        wait_until(lambda: books.refreshed("billed") and not books.runner("billed").member.work.is_intact)
    books.commit()
    assert books.refreshed("balance") == [(1, 1), (2, 2)]
    assert calls["recompute"]
    assert "the checkpoint of a view cannot be written" in caplog.text


def test_views_equal_their_queries_after_stops_kills_and_large_transactions(books, monkeypatch):
    seed = random_seed()
    rng, limits = random.Random(seed), Limits(part_rows=300, state_memory_bytes=20_000, hot_rows_min=8)
    monkeypatch.setitem(Maintainer.__init__.__kwdefaults__, "limits", limits)
    decoded_counts, changes = [], SnapshotDifference.changes
    monkeypatch.setattr(SnapshotDifference, "changes", lambda self, names: decoded_counts.append(self.count) or changes(self, names))
    queries = {
        "joined": "SELECT i.id, i.cents, l.cents AS other FROM invoices i LEFT JOIN lines l ON l.id = i.cents",
        "extremes": "SELECT id % 3 AS k, min(cents) AS low, count(DISTINCT other) AS n FROM @joined GROUP BY 1",
        "ranked": "SELECT DISTINCT ON (cents) cents, id FROM lines ORDER BY cents, id DESC",
    }
    # The existing views get those limits too.
    with books.stopped_server():
        write(books, invoices=dict.fromkeys(range(1_000), 1), lines=dict.fromkeys(range(1_000), 2))
    for name, query in queries.items():
        books.run(f"CREATE MATERIALIZED VIEW @{name} AS {query}; REFRESH MATERIALIZED VIEW @{name}")

    def write_some():
        size = rng.choice((1, 30, 900))
        rows = [{key: rng.choice((None, *rng.sample(range(500), 9))) for key in rng.sample(range(1_000), size)} for _ in range(2)]
        write(books, invoices=rows[0], lines=rows[1])

    for event in rng.sample(["stop", "kill", "kill", "save", "save", "nothing"], 6):
        write_some()
        if event == "save":
            save_now(books, *queries)
        elif event != "nothing":
            with books.stopped_server() if event == "stop" else killed_server(books):
                write_some()
        for name, query in queries.items():
            books.run(f"REFRESH MATERIALIZED VIEW @{name}")
            expected = Counter(books.run(query))
            assert Counter(books.run(f"SELECT * FROM @{name}")) == expected, f"seed {seed}"
            assert Counter(filter(None, dict(books.keyed_records(name)).values())) == expected, f"seed {seed}"
    # A difference of up to 1,024 rows is decoded whole.
    assert max(decoded_counts) <= 1_024


def test_memory_is_returned_once_after_each_peak():
    readings = iter([0, 1, PEAK_BYTES_MIN, 3 * PEAK_BYTES_MIN, 3 * PEAK_BYTES_MIN + 1, 3 * PEAK_BYTES_MIN + 2])
    memory = SpareMemory(lambda: next(readings))
    assert [memory.has_peak_ended() for _ in range(5)] == [False, False, False, True, False]
