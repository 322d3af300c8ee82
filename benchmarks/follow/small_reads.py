"""The CPU time of an application's small reads on a followed database that is being written to, compared with the database itself.

    python -m benchmarks.follow.small_reads [--rounds 5] [--statements 300] [--rate 50] [--locale en_US.UTF-8] [--odradek PATH]

psycopg sends each statement as text with new literals ("simple"), and prepared. Both servers take turns, and must return the same rows.
Odradek's time is that of the SQL server and its DuckDB processes, less what they use in the same time to follow the writes without any
read. PostgreSQL's is that of the reader's backend. A figure is the median of the rounds.
"""

import argparse
import os
import random
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final
from unittest import mock

import psycopg

from benchmarks.brokers.processes import cpu_s, process_tree
from benchmarks.follow.follower import DEFAULT_COMMAND, Follower, running_follower
from benchmarks.report import machine
from tests.support.database_server import DatabaseServer

CUSTOMER_COUNT: Final = 5_000
IDLE_S: Final = 10.0
TABLES: Final = f"""
    CREATE TABLE customers (id int PRIMARY KEY, name text NOT NULL, visits int NOT NULL);
    CREATE TABLE orders (id bigint PRIMARY KEY, customer int NOT NULL, note text, total numeric(10, 2), made timestamptz, revision int);
    CREATE TABLE lines (order_id bigint, number int, item text, quantity int, PRIMARY KEY (order_id, number));
    INSERT INTO customers SELECT n, 'Customer ' || md5(n::text), 0 FROM generate_series(0, {CUSTOMER_COUNT - 1}) n;
    INSERT INTO orders SELECT n, n % {CUSTOMER_COUNT}, md5(n::text), n % 9973 * 0.01, to_timestamp(1.75e9 + n), 0
    FROM generate_series(0, {4 * CUSTOMER_COUNT - 1}) n;
    INSERT INTO lines SELECT n / 3, n % 3, 'Item ' || md5(n::text), n % 7 FROM generate_series(0, {3 * CUSTOMER_COUNT - 1}) n"""
# A view with an index in Odradek, and a plain view over an indexed table in PostgreSQL.
VIEW: Final = "SELECT id, customer, note, total, revision FROM {source}orders"
# The writes change no column that a statement returns.
WRITE: Final = "UPDATE orders SET revision = revision + 1 WHERE id = {0}; UPDATE customers SET visits = visits + 1 WHERE id = {0}"
STATEMENTS: Final = {
    "key": "SELECT id, customer, note, total, made FROM orders WHERE id = {}",
    "key, computed columns": "SELECT id, total * 2, upper(note) FROM orders WHERE id = {}",
    "key and a filter": "SELECT id, total FROM orders WHERE id = {} AND total >= 0 AND made < now()",
    "key, an ORM's first()": 'SELECT "orders"."id", "orders"."note" FROM "orders" WHERE "orders"."id" = {} ORDER BY "orders"."id" LIMIT 1',
    "key, EXISTS": "SELECT EXISTS (SELECT 1 FROM customers WHERE id = {})",
    "list of keys": "SELECT id, name FROM customers WHERE id IN ({}, 7, 11)",
    "join by keys": "SELECT o.total, c.name FROM orders o JOIN customers c ON c.id = o.customer WHERE o.id = {}",
    "start of a key, sorted by text": "SELECT item, quantity FROM lines WHERE order_id = {} ORDER BY item",
    "view, key": "SELECT id, customer, total FROM recent WHERE id = {}",
    "view, index": "SELECT id, total FROM recent WHERE customer = {}",
    "view, index, top three": "SELECT id, total FROM recent WHERE customer = {} ORDER BY total DESC, id LIMIT 3",
    "view, index, aggregates": "SELECT count(*), sum(total) FROM recent WHERE customer = {}",
    "a pool's ping": "SELECT 1",
}


@contextmanager
def writing(url: str, rate: int) -> Iterator[None]:
    is_done = threading.Event()

    def write() -> None:
        with psycopg.connect(url, autocommit=True) as connection:
            while not is_done.wait(1 / rate):
                connection.execute(WRITE.format(random.randrange(CUSTOMER_COUNT)))

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
        assert writer.is_alive(), "a write failed"
    finally:
        is_done.set()
        writer.join()


@contextmanager
def server_with_locale(locale: str) -> Iterator[DatabaseServer]:
    """The machine needs only the locale's source."""
    with tempfile.TemporaryDirectory() as folder, mock.patch.dict(os.environ, LOCPATH=folder):
        Path(folder).chmod(0o755)
        if locale != "C":
            subprocess.run(["localedef", f"--inputfile={locale.partition('.')[0]}", "--charmap=UTF-8", f"{folder}/{locale}"], check=True)
        with DatabaseServer("postgresql") as server:
            yield server


def sql_server_id(follower: Follower) -> int:
    """The process that listens on the PostgreSQL port."""
    port = f":{follower.ports['--postgres-port']:04X}"
    listeners = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
    (inode,) = (fields[9] for fields in listeners if fields[1].endswith(port) and fields[3] == "0A")
    for process_id in process_tree(follower.process.pid):
        if any(path.exists() and str(path.readlink()) == f"socket:[{inode}]" for path in Path(f"/proc/{process_id}/fd").iterdir()):
            return process_id
    raise LookupError("the SQL server is not running")


class Reader:
    def __init__(self, connection: psycopg.Connection[Any], process_id: int) -> None:
        # The CPU seconds that the process uses per second without reads.
        self.idle_share = 0.0
        self._connection = connection
        self._process_id = process_id

    def measure_idle(self) -> None:
        started_s, before_s = time.monotonic(), cpu_s(self._process_id)
        time.sleep(IDLE_S)
        self.idle_share = (cpu_s(self._process_id) - before_s) / (time.monotonic() - started_s)

    def run(self, template: str, keys: Sequence[int], *, is_prepared: bool) -> tuple[float, list[object]]:
        """Return the CPU seconds per statement, and the results."""
        results: list[object] = []
        before_s, started_s = cpu_s(self._process_id), time.monotonic()
        for key in keys:
            if is_prepared:
                cursor = self._connection.execute(template.format("%s"), [key] * template.count("{}"), prepare=True)
            else:
                cursor = self._connection.execute(template.format(key), prepare=False)
            results.append(cursor.fetchall() if "ORDER BY" in template else sorted(cursor))
        idle_s = self.idle_share * (time.monotonic() - started_s)
        return (cpu_s(self._process_id) - before_s - idle_s) / len(keys), results


def compare(own: Reader, peer: Reader, round_count: int, statement_count: int) -> None:
    rng = random.Random(1)
    ratios: dict[bool, list[float]] = {False: [], True: []}
    print("| Statement | Simple, µs | ÷ PostgreSQL | Prepared, µs | ÷ PostgreSQL |\n|---|--:|--:|--:|--:|")
    for name, template in STATEMENTS.items():
        cells = []
        for is_prepared in (False, True):
            costs = []
            # The first round is a warm-up.
            for _ in range(round_count + 1):
                keys = rng.choices(range(CUSTOMER_COUNT), k=statement_count)
                peer_s, expected = peer.run(template, keys, is_prepared=is_prepared)
                own_s, found = own.run(template, keys, is_prepared=is_prepared)
                assert found == expected, f"the results of {name} differ"
                costs.append((own_s, own_s / peer_s))
            ratios[is_prepared].append(statistics.median(ratio for _, ratio in costs[1:]))
            cells += [f"{statistics.median(own_s for own_s, _ in costs[1:]) * 1e6:,.0f}", f"{ratios[is_prepared][-1]:.1f}"]
        print(f"| {name} | {' | '.join(cells)} |", flush=True)
    for name, summary in (("median", statistics.median), ("worst", max)):
        print(f"| **{name}** | | {summary(ratios[False]):.1f} | | {summary(ratios[True]):.1f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--statements", type=int, default=300, help="per round")
    parser.add_argument("--rate", type=int, default=50, help="the writer's transactions per second")
    parser.add_argument("--locale", default="en_US.UTF-8")
    parser.add_argument("--odradek", default=DEFAULT_COMMAND, help="the command to measure")
    options = parser.parse_args()
    with running_follower(options.odradek) as follower, server_with_locale(options.locale) as server:
        address = f"postgresql://{server.user}@127.0.0.1:{server.port}"
        with psycopg.connect(f"{address}/postgres", autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE shop TEMPLATE template0 LOCALE '{options.locale}'")
        with psycopg.connect(f"{address}/shop", autocommit=True) as source:
            source.execute(f"{TABLES}; CREATE INDEX ON orders (customer); CREATE VIEW recent AS {VIEW.format(source='')}; ANALYZE")
            follower.follow(f"{address}/shop", table_count=3)
            follower.create_view("recent", VIEW)
            follower.connection.execute("CREATE INDEX ON recent (customer); SET search_path = shop, public")
            own, peer = Reader(follower.connection, sql_server_id(follower)), Reader(source, source.info.backend_pid)
            for template in STATEMENTS.values():
                follower.connection.execute(template.format(0))
            with writing(f"{address}/shop", options.rate):
                time.sleep(IDLE_S)
                own.measure_idle()
                print(f"{machine.description()}\nWithout reads, the SQL server uses {own.idle_share:.1%} of a core.\n")
                compare(own, peer, options.rounds, options.statements)


if __name__ == "__main__":
    main()
