"""What reads see while a scripted source has published only a part of a transaction, or repairs a table."""

import threading
from itertools import count

import psycopg
import pytest
from msgspec.structs import replace

from odradek.changes.catalog import CatalogProgress, SourcePhase, TableStatus
from odradek.changes.channels import REPAIR_HEADER, UNSETTLED_HEADER
from odradek.changes.commits import commit_order, restarts
from odradek.changes.commits.sequencer import CLOCK_SKEW_MS
from odradek.changes.transactions import unsettled_text
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.services.upstream.transaction_records import EventOrigins
from odradek.sql.runtime.followed import rounds, source_follower, versions
from odradek.sql.serving.reads import database_reads, fresh_reads, planning, statement_tables
from tests.sql.engines.columnar.avro_events import Events, Transactions
from tests.sql.runtime.databases import scripted_connect
from tests.sql.runtime.followed.test_followed_tables import platform as platform
from tests.support.polling import eventually, wait_until

pytestmark = pytest.mark.timeout(600)

COLUMNS = {"id": "int", "cents": "int"}
NUMBERS = count()
POSITION = "ksql.query.read.your.writes.position"
# A row plan, which is also reused, and DuckDB.
JOINS = (
    "SELECT i.cents, l.cents FROM invoices i JOIN lines l ON l.id = i.id WHERE i.id = 1",
    "SELECT (SELECT sum(cents) FROM invoices), (SELECT sum(cents) FROM lines)",
)


class Bank:
    """Each transaction sets row 1 of both tables to its number. The source reports no progress unless a test lets it."""

    def __init__(self, platform):
        self.platform, self.name = platform, f"bank{next(NUMBERS)}"
        self.tables = {name: scripted_connect.table(self.name, name, COLUMNS) for name in ("invoices", "lines")}
        self.events = {name: Events(platform.registry, table.topic, COLUMNS) for name, table in self.tables.items()}
        self.transactions = Transactions(platform.registry, f"{self.name}.transaction")
        platform.worker.tables[self.name] = list(self.tables.values())
        platform.sql.execute(f"CREATE SOURCE {self.name} FROM 'postgresql://app@127.0.0.1/shop' WITH (STALENESS_LIMIT = '1 HOUR')")
        self.report(wall_clock_ms())
        self.send(*self.transaction(1))

    def report(self, complete_ms, timeline=1):
        self.platform.worker.publish(self.name, CatalogProgress(SourcePhase.STREAMING, complete_ms, "0/0", complete_ms, timeline=timeline))

    def transaction(self, number):
        """Its BEGIN record, its two events and its END record."""
        events = [
            table.record({"id": 1, "cents": number}, transaction=(f"{number}:{number}", order))
            for order, table in enumerate(self.events.values(), 1)
        ]
        counts = {"public.invoices": 1, "public.lines": 1}
        return [self.transactions.record(f"{number}:0"), *events, self.transactions.record(f"{number}:{16 * number}", counts)]

    def send(self, *records, headers=()):
        for record in records:
            self.platform.producer.send(record.topic, record.value, key=record.key, headers=list(headers))
        self.platform.producer.flush()

    def connect(self):
        client = self.platform.running.enter_context(self.platform.service.postgres("admin"))
        client.execute(f"SET search_path = {self.name}, public")
        return client

    def at_hand(self, client, query):
        """Repeat a read until it is answered without waiting, and return that result."""
        queries = self.platform.engine.client_queries

        def attempt():
            before, rows = queries.at_hand_count, client.execute(query).fetchall()
            return queries.at_hand_count > before and rows

        return wait_until(attempt)

    def results(self, client):
        """DuckDB's route comes first, because it waits for the follower."""
        return {*client.execute(JOINS[1]).fetchall(), *client.execute(JOINS[0]).fetchall(), *self.at_hand(client, JOINS[0])}


@pytest.fixture
def bank(platform):
    bank = Bank(platform)
    bank.client = bank.connect()
    assert bank.results(bank.client) == {(1, 1)}
    yield bank
    platform.sql.execute(f"DROP SOURCE {bank.name}")


def test_no_route_shows_a_transaction_before_its_last_record(bank):
    for number, last in enumerate((1, 2, 3), 2):
        records = bank.transaction(number)
        withheld = records.pop(last)
        bank.send(*records)
        assert {row for query in JOINS[::-1] for row in bank.client.execute(query)} == {(number - 1, number - 1)}
        bank.send(withheld)
        assert bank.results(bank.client) == {(number, number)}


def test_scan_of_small_tables_is_answered_at_hand_from_one_version(bank, monkeypatch):
    monkeypatch.setattr(planning, "SMALL_TABLE_ROWS_MAX", 1)
    assert ("Route: small table",) in bank.client.execute(f"EXPLAIN {JOINS[1]}").fetchall()
    *records, end = bank.transaction(2)
    bank.send(*records)
    assert bank.at_hand(bank.client, JOINS[1]) == [(1, 1)]
    bank.send(end)
    eventually(lambda: bank.at_hand(bank.client, JOINS[1]), [(2, 2)])


def test_partial_round_shows_no_transaction_before_it_has_listed_all_its_tables(bank, monkeypatch):
    run_partially, outcomes = rounds.Rounds._run_partially, []

    async def noting_outcome(self, *arguments):
        is_partial = await run_partially(self, *arguments)
        outcomes.append((is_partial, self.has_more))
        return is_partial

    monkeypatch.setattr(rounds, "PARTIAL_TABLES_MIN", 0)
    monkeypatch.setattr(rounds, "_LISTING_AGE_MS_MAX", 600_000)
    monkeypatch.setattr(source_follower, "_REINSPECTION_MS", 600_000)
    monkeypatch.setattr(rounds.Rounds, "_is_listed", lambda _, table, *__: table.name.endswith("INVOICES"))
    monkeypatch.setattr(rounds.Rounds, "_run_partially", noting_outcome)
    for number in count(2):
        bank.send(*bank.transaction(number))
        assert bank.results(bank.client) == {(number, number)}
        if (True, True) in outcomes and (True, False) in outcomes:
            break


def test_repeatable_read_keeps_its_version_of_every_table(bank, monkeypatch):
    other = bank.connect()
    bank.client.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    assert bank.client.execute("SELECT cents FROM invoices WHERE id = 1").fetchall() == [(1,)]
    bank.send(*bank.transaction(2))
    assert (bank.results(other), bank.results(bank.client)) == ({(2, 2)}, {(1, 1)})
    bank.client.execute("COMMIT; BEGIN ISOLATION LEVEL REPEATABLE READ")
    assert bank.results(bank.client) == {(2, 2)}

    monkeypatch.setattr(versions, "PIN_MS_MAX", -1)
    bank.send(*bank.transaction(3))
    for _ in range(2):
        assert bank.results(other) == {(3, 3)}
    with pytest.raises(psycopg.errors.SerializationFailure, match="snapshot is too old"):
        bank.client.execute(JOINS[0])


def test_table_in_repair_holds_back_no_other(bank):
    lines, other = bank.tables["lines"], bank.connect()
    bank.platform.worker.publish(bank.name, replace(lines, status=TableStatus.REPAIRING))
    bank.send(bank.events["lines"].record({"id": 1, "cents": 99}, "r"), headers=[(REPAIR_HEADER, b"row")])
    bank.send(*bank.transaction(2))
    other.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    assert other.execute("SELECT sum(cents) FROM invoices").fetchall() == [(2,)]
    bank.platform.worker.publish(bank.name, replace(lines, ready_offsets=(3,)))
    assert bank.results(bank.client) == {(2, 2)}
    with pytest.raises(psycopg.errors.SerializationFailure, match="LINES was new, or was being loaded or repaired"):
        other.execute(JOINS[0])


def test_recent_snapshot_is_not_ordered_unless_a_transaction_is_recent_too(bank, monkeypatch):
    lines, decode, decoded = bank.tables["lines"], EventOrigins._event, []
    monkeypatch.setattr(rounds, "UNREAD_OFFSETS_MAX", 0)
    monkeypatch.setattr(rounds, "_LISTING_AGE_MS_MAX", 0)
    monkeypatch.setattr(EventOrigins, "_event", lambda origins, record: decoded.append(record) or decode(origins, record))
    complete_ms = wall_clock_ms()
    wait_until(lambda: wall_clock_ms() > complete_ms + 2 * CLOCK_SKEW_MS)
    bank.report(wall_clock_ms())
    for ready_offset, records in ((2, []), (4, bank.transaction(2)[:-1])):
        bank.platform.worker.publish(bank.name, replace(lines, status=TableStatus.SNAPSHOTTING))
        bank.send(bank.events["lines"].record({"id": 2, "cents": 0}, "r"), *records)
        # This read waits for a round, which lists the snapshot's row while the table is outside the order.
        assert bank.client.execute("SELECT sum(cents) FROM invoices").fetchall() == [(1,)]
        bank.platform.worker.publish(bank.name, replace(lines, ready_offsets=(ready_offset,)))
        if not records:
            assert bank.results(bank.client) == {(1, 1)}
            # The round without this table can still have the earlier report, and then orders the other table's first event again.
            assert [record for record in decoded if record.topic == lines.topic] == []
    monkeypatch.setattr(statement_tables, "WAIT_S_MAX", 0)
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="the END record of the transaction 2"):
        bank.client.execute(JOINS[1])


def test_table_whose_change_was_withheld_is_not_read_before_the_catalog_shows_that(bank, monkeypatch):
    monkeypatch.setattr(statement_tables, "WAIT_S_MAX", 0)
    bank.send(*bank.transaction(2)[:2])
    header = UNSETTLED_HEADER, unsettled_text([bank.tables["lines"].topic]).encode()
    bank.send(bank.transactions.record("2:32", {"public.invoices": 1}), headers=[header])
    assert bank.client.execute("SELECT sum(cents) FROM invoices").fetchall() == [(2,)]
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="wait for a table to be loaded or repaired"):
        bank.client.execute(JOINS[1])


def test_read_fails_or_warns_when_a_restarted_server_finds_no_commit(bank, monkeypatch):
    monkeypatch.setattr(statement_tables, "WAIT_S_MAX", 0)
    monkeypatch.setattr(statement_tables, "_INCOMPLETE_WAIT_S", 0)
    begin, invoice, line, end = bank.transaction(2)
    bank.send(begin, invoice)
    bank.platform.running.close()
    bank.platform.start()
    client, notices = bank.connect(), []
    client.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match=r"not at one commit .* the END record of the transaction 2"):
        client.execute(JOINS[0])
    client.execute("SET ksql.query.allow.incomplete = true")
    assert client.execute(JOINS[0]).fetchall() == [(2, 1)]
    assert "not at one commit" in notices[-1]
    monkeypatch.undo()
    bank.send(line, end)
    assert bank.results(bank.connect()) == {(2, 2)}


def test_follower_continues_after_a_lost_end_record_and_a_transaction_that_is_too_large(bank, monkeypatch):
    monkeypatch.setattr(restarts, "STALL_MS", 0)
    bank.send(*bank.transaction(2)[:-1], *bank.transaction(3))
    assert bank.client.execute(JOINS[1]).fetchall() == [(1, 1)]
    bank.report(scripted_connect.FAR_FUTURE_MS)
    eventually(lambda: bank.client.execute(JOINS[1]).fetchall(), [(3, 3)])

    monkeypatch.setattr(commit_order, "WAITING_OFFSETS_MAX", 0)
    first, second = (bank.events["lines"].record({"id": 1, "cents": order + 2}, transaction=("4:4", order)) for order in (1, 2))
    bank.report(wall_clock_ms())
    bank.send(bank.transactions.record("4:0"), first)
    assert bank.client.execute(JOINS[1]).fetchall() == [(3, 3)]
    bank.send(second, bank.transactions.record("4:64", {"public.lines": 2}))
    bank.report(scripted_connect.FAR_FUTURE_MS)
    eventually(lambda: bank.client.execute(JOINS[1]).fetchall(), [(3, 4)])


def test_given_position_needs_no_barrier(bank, monkeypatch):
    """The scripted source would never confirm a barrier."""
    monkeypatch.setattr(fresh_reads, "POSITION_WAIT_S", 600)
    monkeypatch.setattr(source_follower, "POSITION_LEASE_MS", 600_000)
    bank.client.execute("SET ksql.query.read.your.writes.timeout.ms = 600000")
    for number in (2, 3, 4):
        bank.client.execute(f"SET {POSITION} = '00000001:0/{16 * number:X}'")
        sender = threading.Timer(0.2, bank.send, bank.transaction(number))
        sender.start()
        assert bank.client.execute(JOINS[0]).fetchall() == [(number, number)]
        assert bank.at_hand(bank.client, JOINS[0]) == [(number, number)]
        sender.join()
    with pytest.raises(psycopg.Error, match="neither an LSN nor a GTID"):
        bank.client.execute(f"SET {POSITION} = 'now'")


def test_read_waits_for_a_source_that_starts_with_its_server(bank, monkeypatch):
    monkeypatch.setattr(database_reads, "RESTART_WAIT_MS", 600_000)
    bank.report(wall_clock_ms() - 7_200_000)
    sender = threading.Timer(0.5, lambda: bank.report(wall_clock_ms()))
    sender.start()
    assert bank.client.execute(JOINS[1]).fetchall() == [(1, 1)]
    sender.join()
    monkeypatch.setattr(database_reads, "RESTART_WAIT_MS", 0)
    bank.report(wall_clock_ms() - 7_200_000)
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="may be stale"):
        bank.client.execute(JOINS[1])
