"""The work that a source's commit and a read of own writes must not cause, against a scripted source."""

import threading
from collections import Counter
from itertools import count

import pytest

from odradek.changes.commits import restarts
from odradek.sql.engines.columnar.table_writer import TableWriter
from odradek.sql.runtime.circuits import circuit, commit_watch, schedule
from odradek.sql.runtime.circuits.view_work import ViewWork
from odradek.sql.runtime.followed import deferred_tables, rounds, source_follower
from odradek.sql.serving.reads import query_warnings, statement_tables, versions_at_hand
from odradek.sql.serving.reads.fresh_reads import FreshReads
from tests.sql.runtime.followed.test_followed_tables import platform as platform
from tests.sql.runtime.followed.test_reused_own_writes import unpublished as unpublished
from tests.sql.runtime.followed.test_versions import Bank
from tests.support.polling import eventually, wait_until

pytestmark = pytest.mark.timeout(600)

VIEW = "SELECT cents FROM invoiced WHERE id = 1"
LINES = "SELECT cents FROM lines WHERE id = 1"
LONG_MS = 600_000


@pytest.fixture
def bank(platform, monkeypatch):
    """The only view reads `invoices`, and nothing reads `lines`."""
    for module, name in ((schedule, "TURN_S"), (circuit, "TURN_S"), (circuit, "REJOIN_WAIT_S"), (statement_tables, "_SETTLED_WAIT_S")):
        monkeypatch.setattr(module, name, 600)
    monkeypatch.setattr(deferred_tables, "DEFERRED_MS_MAX", LONG_MS)
    bank = Bank(platform)
    bank.client = bank.connect()
    bank.client.execute("CREATE MATERIALIZED VIEW invoiced AS SELECT id, cents FROM invoices; REFRESH MATERIALIZED VIEW invoiced")
    circuits = platform.engine.queries.circuits
    bank.circuit = circuits.of(circuits.serving("INVOICED"))
    bank.numbers = count(2)
    yield bank
    platform.sql.execute(f"DROP SOURCE {bank.name} CASCADE")


def commit(bank):
    """Return the transaction's number once the view has it."""
    number = next(bank.numbers)
    bank.send(*bank.transaction(number))
    eventually(lambda: bank.client.execute(VIEW).fetchall(), [(number,)])
    return number


def defer_lines(bank):
    """Return the number of the last transaction."""
    return wait_until(lambda: (number := commit(bank)) and bank.circuit.follower.version.deferred and number)


def test_table_without_readers_is_not_written_for_each_commit(bank, monkeypatch):
    defer_lines(bank)
    apply, writes = TableWriter.apply, Counter()
    monkeypatch.setattr(TableWriter, "apply", lambda writer, *rest: writes.update([writer.snapshot.source.topic]) or apply(writer, *rest))
    numbers = [commit(bank) for _ in range(5)]
    assert writes == {bank.tables["invoices"].topic: 5}

    assert bank.client.execute(LINES).fetchall() == [(numbers[-1],)]
    commit(bank)
    assert not bank.circuit.follower.version.deferred


@pytest.mark.parametrize("limit", ["DEFERRED_MS_MAX", "DEFERRED_BYTES_MAX"])
def test_deferred_table_advances_at_a_limit(bank, monkeypatch, limit):
    defer_lines(bank)
    monkeypatch.setattr(deferred_tables, limit, 0)
    commit(bank)
    assert not bank.circuit.follower.version.deferred


@pytest.mark.parametrize("first_read", [VIEW, "SELECT sum(cents) FROM invoices"])
def test_repeatable_read_has_a_deferred_table_at_its_commit(bank, first_read):
    number, reader = defer_lines(bank), bank.connect()
    bank.at_hand(reader, VIEW)
    reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    assert reader.execute(first_read).fetchall() == [(number,)]
    commit(bank)
    assert reader.execute(LINES).fetchall() == [(number,)]


def test_deferred_table_stays_readable_when_a_new_order_finds_no_commit(bank, monkeypatch):
    number, follower = defer_lines(bank), bank.circuit.follower
    monkeypatch.setattr(restarts, "STALL_MS", 0)
    bank.send(*bank.transaction(number + 1)[:-1])
    wait_until(lambda: follower.is_behind)
    restart = iter([True])
    monkeypatch.setattr(rounds.Restarts, "is_due", lambda *_, **__: next(restart, False))
    wait_until(lambda: not follower.version.deferred)
    assert bank.client.execute(LINES).fetchall() == [(number,)]


def test_circuit_stops_its_fetch_while_each_poll_finds_a_commit(bank, monkeypatch):
    has_change, poll, fetches = commit_watch._has_change, bank.circuit.follower._rounds._list, []
    fetch_counts, sent = [], []

    async def commit_and_list(*arguments):
        if len(fetch_counts) < 20:
            sent.append(next(bank.numbers))
            await bank.platform.engine.services.loop.run_in_executor(None, bank.send, *bank.transaction(sent[-1]))
            fetch_counts.append(len(fetches))
        return await poll(*arguments)

    monkeypatch.setattr(commit_watch, "_has_change", lambda *arguments: fetches.append(None) or has_change(*arguments))
    # Any wait counts as short on a busy machine.
    monkeypatch.setattr(commit_watch, "_PROMPT_S", 600)
    monkeypatch.setattr(circuit, "TICK_S", 600)
    monkeypatch.setattr(bank.circuit.follower._rounds, "_list", commit_and_list)
    wait_until(lambda: len(fetch_counts) == 20)
    assert fetch_counts[-1] == fetch_counts[-10]

    eventually(lambda: bank.client.execute(VIEW).fetchall(), [(sent[-1],)])
    fetch_count = len(fetches)
    wait_until(lambda: commit(bank) and len(fetches) > fetch_count)


def test_read_of_own_writes_does_not_wait_for_a_commit_after_its_barrier(bank, unpublished, monkeypatch):
    for module in (versions_at_hand, source_follower):
        monkeypatch.setattr(module, "RECENT_MS", LONG_MS)
    monkeypatch.setattr(query_warnings, "_AGE_S_MAX", 600)
    bank.platform.engine.client_queries.warnings._due_s.clear()
    unpublished += bank.transaction(2)
    assert bank.at_hand(bank.client, VIEW) == [(2,)]
    advance, await_circuits = ViewWork.advance, FreshReads.await_circuits
    has_started, may_finish = threading.Event(), threading.Event()

    async def after_a_later_commit(*arguments):
        loop = bank.platform.engine.services.loop
        await loop.run_in_executor(None, bank.send, *bank.transaction(3))
        await loop.run_in_executor(None, has_started.wait)
        return await await_circuits(*arguments)

    monkeypatch.setattr(ViewWork, "advance", lambda *arguments: (has_started.set(), may_finish.wait(), advance(*arguments))[-1])
    monkeypatch.setattr(FreshReads, "await_circuits", after_a_later_commit)
    try:
        assert bank.client.execute(VIEW).fetchall() == [(2,)]
        assert has_started.is_set()
    finally:
        may_finish.set()
    monkeypatch.setattr(FreshReads, "await_circuits", await_circuits)
    unpublished += bank.transaction(4)
    assert bank.client.execute(VIEW).fetchall() == [(4,)]
