"""The cost of maintaining 30 views of one database, compared with PostgreSQL's refresh of them all.

    python -m benchmarks.follow.many_views [--scale 0.01] [--odradek PATH]

The views are TPC-H's 22 queries and eight of an application. Odradek's time is that of all its processes, including their idle work.
A phase ends when REFRESH has returned for every view. The run fails unless every view finally equals PostgreSQL's.
"""

import argparse
import math
import time
from collections.abc import Callable, Iterable
from decimal import Decimal
from functools import partial
from itertools import islice
from typing import Any, Final

import psycopg

from benchmarks.brokers.processes import cpu_s
from benchmarks.follow.follower import DEFAULT_COMMAND, Follower, print_row, running_follower, wait_for
from benchmarks.follow.shop import Shop
from benchmarks.follow.warehouse import NEW_VISIT, TABLE_COUNT, fill, order_transactions, view_queries
from tests.support.database_server import DatabaseServer

WARM_UP_TRANSACTIONS: Final = 6
PACED_TRANSACTIONS: Final = 21
BURST_TRANSACTIONS: Final = 600
VISITS: Final = 100
IDLE_S: Final = 15
# PostgreSQL and Odradek may round a quotient to different numbers of digits.
RELATIVE_TOLERANCE: Final = 1e-12


class Comparison:
    def __init__(self, source: Shop, follower: Follower) -> None:
        self._source = source
        self._follower = follower
        self._queries = view_queries()
        self._refresh_s = math.nan

    def run(self) -> None:
        self._create_views()
        transactions = order_transactions(self._source.connection)
        self._commit(islice(transactions, WARM_UP_TRANSACTIONS), interval_s=0)
        self._changes("One transaction a second", list(islice(transactions, PACED_TRANSACTIONS)), interval_s=1)
        self._changes(f"A burst of {BURST_TRANSACTIONS} transactions", list(islice(transactions, BURST_TRANSACTIONS)), interval_s=0)
        self._changes("Ten transactions a second in a table that no view reads", [NEW_VISIT] * VISITS, interval_s=0.1)
        self._changes("A renamed nation", ["UPDATE nation SET n_name = 'PERU REPUBLIC' WHERE n_name = 'PERU'"], interval_s=0)
        self._changes("An update of 2% of the lines", ["UPDATE lineitem SET l_tax = l_tax / 2 WHERE mod(l_partkey, 50) = 0"], interval_s=0)
        print_row("`REFRESH` of every current view, CPU s", self._own_cpu_s(self._await_views), self._refresh_s)
        time.sleep(IDLE_S)
        idle_s = self._own_cpu_s(partial(time.sleep, IDLE_S))
        self._compare()
        self._disk()
        print(f"\nAll {len(self._queries)} views equal PostgreSQL's. The idle platform uses {idle_s / IDLE_S:.1%} of a core.")

    def _create_views(self) -> None:
        for name, query in self._queries.items():
            self._source.connection.execute(f"CREATE MATERIALIZED VIEW {name} AS {query}; ANALYZE {name}")
        self._refresh_s = min(self._refresh_source() for _ in range(3))
        self._follower.follow(self._source.url, TABLE_COUNT)
        self._follower.connection.execute("SET search_path = public, shop")

        def create() -> None:
            for name, query in self._queries.items():
                self._follower.connection.execute(f"CREATE MATERIALIZED VIEW {name} AS {query}")
            self._await_views()

        print_row(f"Create {len(self._queries)} views, CPU s", self._own_cpu_s(create), self._refresh_s)

    def _changes(self, name: str, transactions: list[str], interval_s: float) -> None:
        used_s = self._own_cpu_s(partial(self._commit, transactions, interval_s))
        unit = "CPU ms each" if len(transactions) > 1 else "CPU ms"
        print_row(f"{name}, {unit}", 1_000 * used_s / len(transactions), 1_000 * self._refresh_s)

    def _commit(self, transactions: Iterable[str], interval_s: float) -> None:
        due_s = time.monotonic()
        for transaction in transactions:
            time.sleep(max(due_s - time.monotonic(), 0))
            self._source.connection.execute(transaction)
            due_s += interval_s
        # REFRESH waits only for the commits that the source's connector has read.
        marker = self._source.rows(f"{NEW_VISIT} RETURNING id")
        self._follower.wait_for_rows(f"SELECT id FROM visits WHERE id = {marker[0][0]}", marker)
        self._await_views()

    def _await_views(self) -> None:
        for name in self._queries:
            wait_for(name, partial(self._follower.connection.execute, f"REFRESH MATERIALIZED VIEW {name}"))

    def _own_cpu_s(self, work: Callable[[], object]) -> float:
        before_s = cpu_s(self._follower.process.pid)
        work()
        return cpu_s(self._follower.process.pid) - before_s

    def _refresh_source(self) -> float:
        """Return the CPU time."""
        backend_id = self._source.connection.info.backend_pid
        before_s = cpu_s(backend_id)
        for name in self._queries:
            self._source.connection.execute(f"REFRESH MATERIALIZED VIEW {name}")
        return cpu_s(backend_id) - before_s

    def _compare(self) -> None:
        self._refresh_source()
        for name in self._queries:
            own, expected = _sorted_values(self._follower.connection, name), _sorted_values(self._source.connection, name)
            assert len(own) == len(expected), f"{name} has {len(own)} values instead of {len(expected)}"
            differences = [pair for pair in zip(own, expected, strict=True) if not _are_equal(*pair)]
            assert not differences, f"{name} differs from PostgreSQL: {differences[:4]}"

    def _disk(self) -> None:
        """A stop saves the rows that were only in memory."""
        self._follower.stop()
        peer_bytes = self._source.value("SELECT sum(pg_total_relation_size(relid))::bigint FROM pg_stat_user_tables")
        print_row("Disk of the tables and views at the end, MiB", self._follower.disk_bytes() / 2**20, peer_bytes / 2**20)


def _sorted_values(connection: psycopg.Connection[Any], view: str) -> list[object]:
    rows = connection.execute(f"SELECT * FROM {view}").fetchall()
    rows.sort(key=lambda row: [(value is None, value) for value in row])
    return [value for row in rows for value in row]


def _are_equal(own: object, expected: object) -> bool:
    if isinstance(own, Decimal | float) and isinstance(expected, Decimal | float):
        return math.isclose(own, expected, rel_tol=RELATIVE_TOLERANCE)
    return own == expected


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--scale", type=float, default=0.01, help="TPC-H's scale factor, at least 0.01")
    parser.add_argument("--odradek", default=DEFAULT_COMMAND, help="the command to measure")
    options = parser.parse_args()
    with DatabaseServer("postgresql") as server, running_follower(options.odradek) as follower:
        source = Shop(server)
        with source.connection:
            source.connection.execute("SET jit = off; SET max_parallel_workers_per_gather = 0")
            fill(source.connection, options.scale)
            print("| Phase | Odradek | PostgreSQL | Ratio |\n|---|--:|--:|--:|")
            Comparison(source, follower).run()


if __name__ == "__main__":
    main()
