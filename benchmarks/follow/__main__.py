"""The CPU time of following a database, compared with a logical subscriber of PostgreSQL.

    python -m benchmarks.follow [--scale 1] [--odradek PATH]

Each unit of scale is 100,000 accounts and as many payments. A phase ends when its result equals the source's. Odradek's time is that of all
its processes, and neither time includes the source. The subscriber computes each view once, and does not maintain it.
"""

import argparse
import random
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final

import pymysql

from benchmarks.brokers.processes import cpu_s
from benchmarks.follow.follower import DEFAULT_COMMAND, Follower, print_row, running_follower, wait_for
from benchmarks.follow.shop import ACCOUNTS_PER_BRANCH, REPORTS, TABLES, VIEWS, Shop, empty_shop
from tests.support.database_server import DatabaseServer

BACKLOG_TRANSACTIONS: Final = 10_000
STEADY_RATE: Final = 200
DELAY_SAMPLES: Final = 31
LOOKUP_COUNT: Final = 20_000
MYSQL_PAYMENTS: Final = """
    CREATE TABLE payments (
        id bigint PRIMARY KEY, aid int NOT NULL, method varchar(20) NOT NULL, amount decimal(12, 2) NOT NULL, made datetime(3),
        reference text
    ) CHARACTER SET utf8mb4"""
MYSQL_ROWS: Final = """
    INSERT INTO payments
    SELECT seq, mod(seq * 7919, 100000), concat('method ', mod(seq, 6)), mod(seq, 80021) * 0.01, from_unixtime(1.75e9 + seq), md5(seq)
    FROM seq_1_to_{count}"""


@contextmanager
def phase(name: str, follower: Follower, peer_id: int) -> Iterator[None]:
    """Both work within the block, so each figure includes that product's idle time while the other one finishes."""
    own_before_s = cpu_s(follower.process.pid)
    peer_before_s = cpu_s(peer_id)
    yield
    print_row(f"{name}, CPU s", cpu_s(follower.process.pid) - own_before_s, cpu_s(peer_id) - peer_before_s)


class Comparison:
    def __init__(self, source: Shop, subscriber: Shop, follower: Follower) -> None:
        self._source = source
        self._subscriber = subscriber
        self._follower = follower
        self._phase = partial(phase, follower=follower, peer_id=subscriber.process_id)

    def snapshot(self) -> None:
        """This includes the first reports, because Odradek prepares for them in the background."""
        self._source.connection.execute("CREATE PUBLICATION peer FOR ALL TABLES")
        copying = "SELECT count(*) FROM pg_subscription_rel WHERE srsubstate NOT IN ('s', 'r')"
        with self._phase("Snapshot and two reports"):
            self._subscriber.connection.execute(f"CREATE SUBSCRIPTION peer CONNECTION '{self._source.url}' PUBLICATION peer")
            self._follower.follow(self._source.url, len(TABLES))
            wait_for("the subscriber", lambda: self._subscriber.value(copying) == 0)
            self._run_reports()
        self._subscriber.connection.execute("VACUUM ANALYZE")

    def reports(self, name: str) -> None:
        with self._phase(name):
            self._run_reports()

    def _run_reports(self) -> None:
        for query in REPORTS:
            expected = self._source.rows(query)
            assert self._subscriber.rows(query) == expected
            self._follower.wait_for_rows(query, expected)

    def view(self, name: str, view: str) -> None:
        expected = self._source.rows(VIEWS[view])
        with self._phase(name):
            self._follower.create_view(view, VIEWS[view])
            self._subscriber.connection.execute(f"CREATE MATERIALIZED VIEW {view} AS {VIEWS[view].format(source='')}")
            self._follower.wait_for_rows(f"SELECT * FROM {view}", expected)

    def lookups(self, name: str, query: str, keys: Sequence[int]) -> None:
        """The first thousand lookups are not measured. The subscriber's view has no index, but only a few rows."""
        own_query, peer_query = query.format(source="shop."), query.format(source="")

        def look_up(count: int) -> None:
            for key in random.Random(count).choices(keys, k=count):
                own_rows = self._follower.connection.execute(own_query, [key], prepare=True).fetchall()
                assert own_rows == self._subscriber.connection.execute(peer_query, [key], prepare=True).fetchall()

        look_up(1_000)
        with self._phase(f"{LOOKUP_COUNT:,} lookups by key in {name}"):
            look_up(LOOKUP_COUNT)

    def backlog(self, name: str, write: Callable[[], object]) -> None:
        self._subscriber.connection.execute("ALTER SUBSCRIPTION peer DISABLE")
        with self._follower.paused():
            write()
            end = self._source.value("SELECT pg_current_wal_lsn()")
            expected = {view: self._source.rows(query) for view, query in VIEWS.items()}
        is_applied = f"SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots WHERE slot_name = 'peer'"
        with self._phase(name):
            self._subscriber.connection.execute("ALTER SUBSCRIPTION peer ENABLE")
            for view, rows in expected.items():
                self._follower.wait_for_rows(f"SELECT * FROM {view}", rows)
            wait_for("the subscriber", lambda: self._source.value(is_applied))

    def delay(self) -> None:
        """The markers go to an account in a branch of its own, which pgbench does not touch."""
        self._source.connection.execute("INSERT INTO pgbench_accounts (aid, bid, abalance) VALUES (0, 0, 0)")
        with self._source.writing(STEADY_RATE):
            own = [self._delay_ms(self._follower, "SELECT balance FROM balances WHERE bid = 0") for _ in range(DELAY_SAMPLES)]
            peer = [self._delay_ms(self._subscriber, "SELECT abalance FROM pgbench_accounts WHERE aid = 0") for _ in range(DELAY_SAMPLES)]
        print_row(f"Median delay at {STEADY_RATE} transactions/s, ms", statistics.median(own), statistics.median(peer))

    def _delay_ms(self, reader: Follower | Shop, query: str) -> float:
        # A random pause keeps the commits from falling into step with a timer.
        self._source.connection.execute("SELECT pg_sleep(random() * 0.3)")
        marker = self._source.rows("UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = 0 RETURNING abalance")
        committed_s = time.monotonic()
        wait_for("a marker", lambda: reader.rows(query) == marker, pause_s=0.005)
        return (time.monotonic() - committed_s) * 1_000

    def disk(self, name: str) -> None:
        peer_bytes = self._subscriber.value("SELECT sum(pg_total_relation_size(relid))::bigint FROM pg_stat_user_tables")
        print_row(f"{name}, MiB", self._follower.disk_bytes() / 2**20, peer_bytes / 2**20)


def compare_postgresql(command: str, scale: int) -> None:
    with empty_shop() as source, empty_shop() as subscriber, running_follower(command) as follower:
        source.fill(scale, scale * ACCOUNTS_PER_BRANCH)
        comparison = Comparison(source, subscriber, follower)
        comparison.snapshot()
        comparison.reports("The reports again")
        follower.stop()
        follower.start()
        follower.wait_for_tables(len(TABLES))
        comparison.reports("The reports after a restart of Odradek")
        comparison.disk("Disk")
        comparison.view("A view of a join", "spending")
        comparison.view("A view of an aggregate", "balances")
        comparison.disk("Disk with both views")
        accounts = range(1, scale * ACCOUNTS_PER_BRANCH + 1)
        comparison.lookups("a table", "SELECT bid, abalance FROM {source}pgbench_accounts WHERE aid = %s", accounts)
        comparison.lookups("a view", "SELECT accounts, balance FROM balances WHERE bid = %s", range(1, scale + 1))
        transactions = partial(source.pgbench, "--no-vacuum", "--protocol=prepared", f"--transactions={BACKLOG_TRANSACTIONS}")
        comparison.backlog(f"A backlog of {BACKLOG_TRANSACTIONS:,} transactions", transactions)
        update = partial(source.connection.execute, "UPDATE payments SET amount = amount * 2 WHERE method = 'method 1'")
        comparison.backlog("An update of a sixth of the payments", update)
        comparison.delay()


def compare_mysql(command: str, row_count: int) -> None:
    """A replica takes no snapshot of its own, so the peer is the server's `INSERT ... SELECT` into an equal table."""
    report = "SELECT count(*), sum(amount), max(made) FROM {source}payments"
    with (
        DatabaseServer("mariadb") as server,
        pymysql.connect(host="127.0.0.1", port=server.port, user=server.user, database="test", autocommit=True) as connection,
        running_follower(command) as follower,
    ):
        cursor = connection.cursor()
        cursor.execute(MYSQL_PAYMENTS)
        cursor.execute(MYSQL_ROWS.format(count=row_count))
        cursor.execute("CREATE DATABASE peer")
        cursor.execute("CREATE TABLE peer.payments LIKE payments")
        peer_before_s = cpu_s(server.process_id)
        cursor.execute("INSERT INTO peer.payments SELECT * FROM payments")
        cursor.execute(report.format(source="peer."))
        peer_s = cpu_s(server.process_id) - peer_before_s
        own_before_s = cpu_s(follower.process.pid)
        follower.follow(f"mysql://{server.user}@127.0.0.1:{server.port}/test", table_count=1)
        follower.wait_for_rows(report, list(cursor.fetchall()))
        print_row("Snapshot of MariaDB and a report, CPU s", cpu_s(follower.process.pid) - own_before_s, peer_s)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--scale", type=int, default=1)
    parser.add_argument("--odradek", default=DEFAULT_COMMAND, help="the command to measure")
    options = parser.parse_args()
    print("| Phase | Odradek | Peer | Ratio |\n|---|--:|--:|--:|")
    compare_postgresql(options.odradek, options.scale)
    compare_mysql(options.odradek, 2 * options.scale * ACCOUNTS_PER_BRANCH)


if __name__ == "__main__":
    main()
