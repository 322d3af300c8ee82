"""A statement reads the views of a scripted source at the commit of its tables, on every route."""

import re
import threading
from contextlib import closing
from functools import partial

import psycopg
import pytest

from odradek.client import ClientError
from odradek.sql.engines.columnar import view_writer
from odradek.sql.runtime.circuits import circuit, schedule
from odradek.sql.runtime.circuits.view_work import ViewWork
from odradek.sql.runtime.followed import rounds, source_follower
from odradek.sql.serving.reads import fresh_reads, statement_tables, versions_at_hand
from tests.access.cluster import acl
from tests.sql.runtime.followed.test_followed_tables import platform as platform
from tests.sql.runtime.followed.test_reused_own_writes import unpublished as unpublished
from tests.sql.runtime.followed.test_versions import POSITION, Bank
from tests.support.polling import eventually, wait_until

pytestmark = pytest.mark.timeout(600)

LOOKUP = "SELECT cents FROM billed WHERE id = 1"
JOIN = "SELECT b.cents, v.cents, l.cents FROM billed b JOIN invoiced v ON v.id = b.id JOIN lines l ON l.id = b.id WHERE b.id = 1"
SUMS = "SELECT (SELECT sum(cents) FROM billed), (SELECT sum(cents) FROM invoiced), (SELECT sum(cents) FROM lines)"
ROUTES = {
    SUMS: "DuckDB",
    JOIN: "lookup",
    "SELECT cents FROM billed": "column scan",
    "SELECT cents FROM billed WHERE cents BETWEEN 1 AND 99": "index",
}


@pytest.fixture
def bank(platform, monkeypatch):
    # A busy machine must neither detach a view, nor let a read settle for an earlier commit.
    for module, name in ((schedule, "TURN_S"), (circuit, "REJOIN_WAIT_S"), (statement_tables, "_SETTLED_WAIT_S")):
        monkeypatch.setattr(module, name, 600)
    monkeypatch.setattr(view_writer, "FILE_BYTES_MIN", 0)
    bank = Bank(platform)
    bank.client, bank.warnings = bank.connect(), []
    bank.client.execute("CREATE MATERIALIZED VIEW invoiced AS SELECT id, cents FROM invoices")
    bank.client.execute("CREATE MATERIALIZED VIEW billed AS SELECT v.id, l.cents FROM invoiced v JOIN lines l ON l.id = v.id")
    bank.client.execute("CREATE INDEX billed_cents ON billed (cents); REFRESH MATERIALIZED VIEW billed")
    bank.client.add_notice_handler(lambda notice: bank.warnings.append(notice.message_primary))
    yield bank
    platform.sql.execute(f"DROP SOURCE {bank.name} CASCADE")


def billed_rows(bank):
    circuits = bank.platform.engine.queries.circuits
    return circuits.of(circuits.serving("BILLED")).settled.tables["BILLED"].snapshot


def commits(bank):
    """DuckDB's route comes first, because it waits for the circuit."""
    rows = [row for query in ROUTES for row in bank.client.execute(query)] + bank.at_hand(bank.client, JOIN)
    return {value for row in rows for value in row}


def test_every_route_reads_views_and_tables_at_one_commit(bank):
    for query, route in ROUTES.items():
        assert (f"Route: {route}",) in bank.client.execute(f"EXPLAIN {query}").fetchall()
    *records, end = bank.transaction(2)
    bank.send(*records)
    assert commits(bank) == {1}
    bank.send(end)
    assert commits(bank) == {2}
    wait_until(lambda: bank.client.execute(list(ROUTES)[-1]) and billed_rows(bank).indexes)
    bank.send(*bank.transaction(3))
    assert commits(bank) == {3}


def test_owner_can_accept_the_omission_of_an_unreadable_record(bank):
    bank.platform.producer.send(bank.tables["lines"].topic, b"not an event", key=b"stray")
    bank.send(*bank.transaction(2))

    def error_of(query):
        try:
            bank.client.execute(query)
        except psycopg.Error as error:
            return str(error)

    for query in ("SELECT sum(cents) FROM lines", LOOKUP):
        error = wait_until(partial(error_of, query))
        statement = re.search(rf"ALTER TABLE {bank.name}.lines SKIP UNREADABLE RECORDS .*?;", error)[0]
    bank.client.execute(statement)

    eventually(lambda: error_of(SUMS), None)
    bank.send(*bank.transaction(3))
    eventually(lambda: commits(bank), {3})
    bank.warnings.clear()
    assert (bank.client.execute(JOIN).fetchall(), bank.warnings) == ([(3, 3, 3)], [])


def test_repeatable_read_sees_a_view_at_the_commit_of_an_earlier_table(bank):
    other = bank.connect()
    for number, first_read in enumerate(["SELECT sum(cents) FROM invoices", "SELECT cents FROM invoices WHERE id = 1"], 1):
        bank.at_hand(bank.client, "SELECT cents FROM invoices WHERE id = 1")
        bank.client.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        assert bank.client.execute(first_read).fetchall() == [(number,)]
        bank.send(*bank.transaction(number + 1))
        assert other.execute(SUMS).fetchall() == [(number + 1,) * 3]
        assert commits(bank) == {number}
        bank.client.execute("COMMIT")


def test_lookup_does_not_wait_for_the_circuit_until_a_later_commit_was_read(bank, monkeypatch):
    advance, has_started, may_finish = ViewWork.advance, threading.Event(), threading.Event()
    monkeypatch.setattr(versions_at_hand, "RECENT_MS", 600_000)
    monkeypatch.setattr(ViewWork, "advance", lambda *arguments: (has_started.set(), may_finish.wait(), advance(*arguments))[-1])
    try:
        # Each ordinary read waits for the circuit, so the clearance must not expire.
        monkeypatch.setattr("odradek.sql.serving.reads.query_warnings._AGE_S_MAX", 600)
        bank.platform.engine.client_queries.warnings._due_s.clear()
        may_finish.set()
        assert commits(bank) == {1}
        assert bank.at_hand(bank.client, LOOKUP) == [(1,)]
        may_finish.clear()
        has_started.clear()
        bank.send(*bank.transaction(2))
        wait_until(has_started.is_set)
        assert bank.client.execute(LOOKUP).fetchall() == [(1,)]
        assert bank.connect().execute("SELECT max(cents) OVER () FROM lines").fetchall() == [(2,)]
        threading.Timer(0.2, may_finish.set).start()
        assert bank.client.execute(LOOKUP).fetchall() == [(2,)]
    finally:
        may_finish.set()


def test_paused_view_is_combined_with_later_commits_only_on_request(bank):
    bank.client.execute("PAUSE billed")
    bank.send(*bank.transaction(2))
    bank.client.execute("SET 'ksql.dialect' = 'standard';")
    for query in (SUMS, JOIN):
        with pytest.raises(psycopg.Error, match="The view billed shows an earlier commit, because it is paused"):
            bank.client.execute(query)
    bank.client.execute("SET 'ksql.query.allow.mixed.commits' = 'true';")
    for query in (SUMS, JOIN):
        bank.warnings.clear()
        assert bank.client.execute(query).fetchall() == [(1, 2, 2)]
        assert "The view billed shows an earlier commit, because it is paused." in bank.warnings
    bank.client.execute("RESUME billed")
    assert commits(bank) == {2}


def test_fault_belongs_to_its_version_and_is_hidden_from_a_reader_of_only_the_view(bank):
    platform, query = bank.platform, "SELECT ratio FROM ratios WHERE id = 1"
    bank.client.execute("CREATE MATERIALIZED VIEW ratios AS SELECT id, 10 / (cents - 2) AS ratio FROM invoices")
    platform.cluster.add_user("ada", acl("ada", "READ", "RATIOS"), acl("ada", "READ", "BILLED"))
    platform.service.wait_for_acls(platform.cluster)
    bank.send(*bank.transaction(2))
    assert commits(bank) == {2}
    with platform.service.postgres("ada") as ada:
        owner = bank.connect()
        for client in (ada, owner):
            client.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
            assert client.execute("SELECT sum(cents) FROM billed").fetchall() == [(2,)]
        bank.send(*bank.transaction(3))
        assert commits(bank) == {3}
        assert bank.client.execute(query).fetchall() == [(10,)]
        for client, text in ((ada, "a query that feeds it has errors"), (owner, "VIEW_RATIOS")):
            with pytest.raises(psycopg.Error, match=text):
                client.execute(query)
            client.execute("ROLLBACK")
        with pytest.raises(psycopg.Error, match="does not exist"):
            ada.execute("SELECT * FROM invoiced")


def test_pull_query_keeps_its_settings_and_hides_the_key_of_a_row(bank):
    bank.client.execute("CREATE MATERIALIZED VIEW amounts AS SELECT cents FROM invoices UNION ALL SELECT cents FROM lines")
    bank.client.execute("SET ksql.dialect = 'ksqldb'")
    assert bank.client.execute("SELECT * FROM amounts").fetchall() == [(1,), (1,)]
    assert bank.client.execute("SELECT cents, ROWTIME > 0 FROM billed WHERE id = 1").fetchall() == [(1, True)]
    bank.client.execute("SET ksql.query.pull.table.scan.enabled = false")
    with pytest.raises(psycopg.Error, match="Missing WHERE clause"):
        bank.client.execute("SELECT * FROM billed")


def test_given_position_needs_no_barrier_for_a_view(bank, monkeypatch):
    """The scripted source would never confirm a barrier."""
    monkeypatch.setattr(fresh_reads, "POSITION_WAIT_S", 600)
    monkeypatch.setattr(source_follower, "POSITION_LEASE_MS", 600_000)
    bank.client.execute("SET ksql.query.read.your.writes.timeout.ms = 600000")
    for number in (2, 3):
        bank.client.execute(f"SET {POSITION} = '00000001:0/{16 * number:X}'")
        bank.send(*bank.transaction(number))
        assert bank.client.execute(LOOKUP).fetchall() == [(number,)]
    bank.client.execute("PAUSE invoiced")
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="cannot include the latest writes"):
        bank.client.execute(LOOKUP)


def test_read_of_own_writes_waits_for_the_circuit_only_if_the_view_is_behind(bank, unpublished, monkeypatch):
    compute, await_rows, waits = ViewWork.advance, fresh_reads.FreshReads.await_rows, []
    may_compute = threading.Event()
    monkeypatch.setattr(ViewWork, "advance", lambda *arguments: (may_compute.wait(), compute(*arguments))[-1])
    monkeypatch.setattr(
        fresh_reads.FreshReads, "await_rows", lambda *arguments: (may_compute.set(), waits.append(1), await_rows(*arguments))[-1]
    )
    bank.client.execute("SET ksql.query.read.your.writes.timeout.ms = 600000")
    try:
        for number in (2, 3, 4):
            may_compute.clear()
            unpublished += bank.transaction(number)
            assert bank.client.execute(LOOKUP).fetchall() == [(number,)]
            # A busy machine can let a clearance expire, and the read then takes the ordinary route.
            wait_counts = []
            while 0 not in wait_counts and len(wait_counts) < 50:
                waits.clear()
                assert bank.client.execute(LOOKUP).fetchall() == [(number,)]
                wait_counts.append(len(waits))
            assert 0 in wait_counts
    finally:
        may_compute.set()
    bank.client.execute("PAUSE invoiced")
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="cannot include the latest writes"):
        bank.client.execute(LOOKUP)


def test_read_of_own_writes_needs_no_second_poll_while_the_view_computes(bank, unpublished, monkeypatch):
    compute, changed, latest_number = ViewWork.advance, circuit.Circuit.changed, circuit.Circuit.latest_number
    may_compute, polls = threading.Event(), []

    def compute_when_awaited(*arguments):
        may_compute.wait()
        return compute(*arguments)

    def note_wait(*arguments):
        may_compute.set()
        return changed(*arguments)

    def note_poll(*arguments, **options):
        polls.append(arguments)
        return latest_number(*arguments, **options)

    monkeypatch.setattr(ViewWork, "advance", compute_when_awaited)
    monkeypatch.setattr(circuit.Circuit, "changed", note_wait)
    monkeypatch.setattr(circuit.Circuit, "latest_number", note_poll)
    bank.client.execute("SET ksql.query.read.your.writes.timeout.ms = 600000")
    try:
        # The first reads have no plan to reuse, and a busy machine can make any read take the ordinary route.
        for number in range(2, 50):
            may_compute.clear()
            polls.clear()
            unpublished += bank.transaction(number)
            assert bank.client.execute(LOOKUP).fetchall() == [(number,)]
            if not polls:
                break
    finally:
        may_compute.set()
    assert not polls


def test_read_of_own_writes_advances_the_clock_of_a_view(bank, unpublished):
    bank.client.execute("CREATE MATERIALIZED VIEW due AS SELECT id, cents FROM lines WHERE to_timestamp(cents) < now()")
    bank.client.execute("CREATE MATERIALIZED VIEW dunned AS SELECT id, cents FROM due; REFRESH MATERIALIZED VIEW dunned")
    circuits = bank.platform.engine.queries.circuits
    views = circuits.of(circuits.serving("DUNNED"))
    for _ in range(10):
        earlier_frame = views.front
        assert bank.client.execute("SELECT cents FROM dunned WHERE id = 1").fetchall() == [(1,)]
        assert views.front is not earlier_frame


def test_view_stays_readable_while_its_follower_fails(bank, monkeypatch):
    async def fail(*_):
        raise ClientError("Kafka is down")

    assert commits(bank) == {1}
    monkeypatch.setattr(rounds.Rounds, "run", fail)
    assert bank.client.execute("SELECT sum(cents) FROM billed").fetchall() == [(1,)]
    with pytest.raises(psycopg.Error, match="Kafka is down"):
        bank.client.execute(SUMS)


def test_damaged_view_is_computed_again_for_its_reader(bank):
    for query in ("SELECT cents FROM billed", LOOKUP, "SELECT sum(cents) FROM billed"):
        assert commits(bank) == {1}
        (block,) = billed_rows(bank).blocks
        block.content.path.unlink()
        assert bank.client.execute(query).fetchall() == [(1,)]


def test_damage_that_a_reader_has_found_in_earlier_rows_of_a_view_is_repaired(bank):
    circuits = bank.platform.engine.queries.circuits
    shop = circuits.of(circuits.serving("BILLED"))
    assert commits(bank) == {1}
    earlier = shop.settled.tables["BILLED"]
    bank.send(*bank.transaction(2))
    assert commits(bank) == {2}
    shop._loop.call_soon_threadsafe(shop.report_damage, "BILLED", earlier, "its checksum is wrong")
    wait_until(lambda: bank.client.execute(SUMS) and (now := shop.settled) and now.tables["BILLED"].build_number != earlier.build_number)
    assert commits(bank) == {2}


def test_topic_has_what_a_select_has_shown_when_a_push_query_starts(bank, monkeypatch):
    monkeypatch.setattr("odradek.sql.serving.reads.tables._FIRST_CATCH_UP_MS", 600_000)
    bank.send(*bank.transaction(2))
    assert commits(bank) == {2}
    with closing(bank.client.cursor().stream("SELECT id, cents FROM billed EMIT CHANGES LIMIT 1")) as rows:
        assert [row[:2] for row in rows] == [(1, 2)]
    eventually(lambda: bank.client.execute("SELECT cents, rowpartition FROM billed").fetchall(), [(2, 0)])
