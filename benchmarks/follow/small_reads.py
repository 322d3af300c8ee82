"""The CPU time of an application's small reads on a followed database that is being written to, compared with the database itself.

    python -m benchmarks.follow.small_reads [--orders 200000] [--rounds 5] [--statements 300] [--rate 20] [--locale NAME] [--odradek PATH]

psycopg sends each statement as text with new literals ("simple"), and prepared. Both servers take turns, and must return the same rows.
The tables have the indexes that an ORM creates, and only the view needs CREATE INDEX in Odradek.

Odradek's time is that of the SQL server and its DuckDB processes, less what they use in the same time to follow the writes without any
read. With own writes, it is that of the whole platform. PostgreSQL's is that of the reader's backend, and so excludes what it does for
the source. A figure is the median of the rounds. The median and the worst cover the first group of statements.
"""

import argparse
import os
import random
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple
from unittest import mock

import psycopg

from benchmarks.brokers.processes import cpu_s, process_tree
from benchmarks.follow.follower import DEFAULT_COMMAND, Follower, running_follower, wait_for
from benchmarks.report import machine
from tests.support.database_server import DatabaseServer

IDLE_S: Final = 10.0
ORDERS_PER_CUSTOMER: Final = 10
# A round of a costly statement is this many times shorter.
COSTLY_FACTOR: Final = 5
TABLES: Final = """
    CREATE TABLE customers (id int PRIMARY KEY, email text NOT NULL UNIQUE, name text NOT NULL, visits int NOT NULL);
    CREATE TABLE orders (id bigint PRIMARY KEY, customer int NOT NULL, note text, total numeric(10, 2), made timestamptz, revision int);
    CREATE TABLE lines (order_id bigint, number int, item text, quantity int, PRIMARY KEY (order_id, number));
    INSERT INTO customers SELECT n, 'user' || n || '@example.com', 'Customer ' || md5(n::text), 0
    FROM generate_series(0, {customers} - 1) n;
    INSERT INTO orders SELECT n, n % {customers}, md5(n::text), n % 9973 * 0.01, to_timestamp(1.75e9 + n), 0
    FROM generate_series(0, {orders} - 1) n;
    INSERT INTO lines SELECT n / 3, n % 3, 'Item ' || md5(n::text), n % 7 FROM generate_series(0, 3 * {customers} - 1) n;
    CREATE INDEX ON orders (customer); CREATE INDEX ON orders (made)"""
# A view with an index in Odradek, and a plain view over an indexed table in PostgreSQL.
VIEW: Final = "SELECT id, customer, note, total, revision FROM {source}orders"
# The writes change no column that a statement returns.
WRITE: Final = "UPDATE orders SET revision = revision + 1 WHERE id = {0}; UPDATE customers SET visits = visits + 1 WHERE id = {0}"
ORDERS: Final = "SELECT id, customer, note, total, made FROM orders"
KEY: Final = f"{ORDERS} WHERE id = %(key)s"
VIEW_KEY: Final = "SELECT id, customer, total FROM recent WHERE id = %(key)s"


class Statement(NamedTuple):
    """See `parameters_of` for the parameters."""

    text: str
    is_in_transaction: bool = False
    reads_own_writes: bool = False
    # Whether the client commits a change in the database before each read.
    follows_write: bool = False


SMALL_READS: Final = {
    "key": Statement(KEY),
    "key, in a transaction": Statement(KEY, is_in_transaction=True),
    "key, computed columns": Statement("SELECT id, total * 2, upper(note) FROM orders WHERE id = %(key)s"),
    "key and a filter": Statement("SELECT id, total FROM orders WHERE id = %(key)s AND total >= 0 AND made < now()"),
    "key, an ORM's first()": Statement('SELECT "orders"."note" FROM "orders" WHERE "orders"."id" = %(key)s ORDER BY "orders"."id" LIMIT 1'),
    "key, EXISTS": Statement("SELECT EXISTS (SELECT 1 FROM customers WHERE id = %(key)s)"),
    "list of keys": Statement("SELECT id, name FROM customers WHERE id IN (%(key)s, 7, 11)"),
    "join by keys": Statement("SELECT o.total, c.name FROM orders o JOIN customers c ON c.id = o.customer WHERE o.id = %(key)s"),
    "start of a key, sorted by text": Statement("SELECT item, quantity FROM lines WHERE order_id = %(key)s ORDER BY item"),
    "unique text": Statement("SELECT id, name FROM customers WHERE email = %(email)s LIMIT 21"),
    "foreign key": Statement(f"{ORDERS} WHERE customer = %(key)s ORDER BY id"),
    "prefetch by three foreign keys": Statement(f"{ORDERS} WHERE customer IN (%(key)s, 7, 11)"),
    "correlated EXISTS": Statement(
        "SELECT c.id, EXISTS (SELECT 1 FROM orders o WHERE o.customer = c.id AND o.total > 50) FROM customers c WHERE c.id = %(key)s"
    ),
    "page by offset": Statement(f"{ORDERS} ORDER BY id DESC LIMIT 20 OFFSET 40"),
    "page by keyset": Statement(f"{ORDERS} WHERE id > %(key)s ORDER BY id LIMIT 20"),
    "newest 20, joined": Statement("SELECT o.id, c.name FROM orders o JOIN customers c ON c.id = o.customer ORDER BY o.made DESC LIMIT 20"),
    "page by text": Statement("SELECT id, email FROM customers WHERE email > %(email)s ORDER BY email LIMIT 20"),
    "view, key": Statement(VIEW_KEY),
    "view, index": Statement("SELECT id, total FROM recent WHERE customer = %(key)s"),
    "view, index, top three": Statement("SELECT id, total FROM recent WHERE customer = %(key)s ORDER BY total DESC, id LIMIT 3"),
    "view, index, aggregates": Statement("SELECT count(*), sum(total) FROM recent WHERE customer = %(key)s"),
    "a pool's ping": Statement("SELECT 1"),
}
COSTLY_READS: Final = {
    "own writes, key": Statement(KEY, reads_own_writes=True),
    "own writes, key, after a write": Statement(KEY, reads_own_writes=True, follows_write=True),
    "own writes, view": Statement(VIEW_KEY, reads_own_writes=True),
    "own writes, view, after a write": Statement(VIEW_KEY, reads_own_writes=True, follows_write=True),
    "scan of the customers": Statement("SELECT count(*), max(id) FROM customers WHERE id %% 7 = %(key)s %% 7"),
}


def parameters_of(key: int) -> dict[str, object]:
    return {"key": key, "email": f"user{key}@example.com"}


@contextmanager
def writing(url: str, rate: int, customer_count: int) -> Iterator[None]:
    is_done = threading.Event()

    def write() -> None:
        with psycopg.connect(url, autocommit=True) as connection:
            while not is_done.wait(1 / rate):
                connection.execute(WRITE.format(random.randrange(customer_count)))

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


def idle_shares(*process_ids: int) -> list[float]:
    """The CPU seconds that each process uses per second."""
    started_s, before_s = time.monotonic(), list(map(cpu_s, process_ids))
    time.sleep(IDLE_S)
    used_s = [cpu_s(process_id) - earlier_s for process_id, earlier_s in zip(process_ids, before_s, strict=True)]
    return [process_s / (time.monotonic() - started_s) for process_s in used_s]


class Reader(NamedTuple):
    """`idle_share` is what the process uses without reads, and `writer` is a connection to the database."""

    connection: psycopg.Connection[Any]
    process_id: int
    idle_share: float
    writer: psycopg.Connection[Any]

    def run(self, statement: Statement, keys: Sequence[int], *, is_prepared: bool) -> tuple[float, list[object]]:
        """Return the CPU seconds per statement, and the results."""
        cursor = self.connection.cursor() if is_prepared else psycopg.ClientCursor(self.connection)
        results: list[object] = []
        before_s, started_s = cpu_s(self.process_id), time.monotonic()
        for key in keys:
            if statement.follows_write:
                self.writer.execute(WRITE.format(key))
            with self.connection.transaction() if statement.is_in_transaction else nullcontext():
                cursor.execute(statement.text, parameters_of(key), prepare=is_prepared)
            results.append(cursor.fetchall() if "ORDER BY" in statement.text else sorted(cursor))
        idle_s = self.idle_share * (time.monotonic() - started_s)
        return (cpu_s(self.process_id) - before_s - idle_s) / len(keys), results


class Comparison(NamedTuple):
    own: Reader
    own_with_writes: Reader
    peer: Reader
    round_count: int
    customer_count: int

    def print_rows(self, statements: Mapping[str, Statement], statement_count: int) -> dict[bool, list[float]]:
        """Return the ratios, by whether the statements were prepared."""
        ratios: dict[bool, list[float]] = {False: [], True: []}
        for name, statement in statements.items():
            cells = []
            for is_prepared, found in ratios.items():
                own_s, ratio = self._measure(statement, statement_count, is_prepared=is_prepared)
                found.append(ratio)
                cells += [f"{own_s * 1e6:,.0f}", f"{ratio:.1f}"]
            print(f"| {name} | {' | '.join(cells)} |", flush=True)
        return ratios

    def _measure(self, statement: Statement, statement_count: int, *, is_prepared: bool) -> tuple[float, float]:
        own, rng = self.own_with_writes if statement.reads_own_writes else self.own, random.Random(1)
        costs = []
        # The first round is a warm-up.
        for _ in range(self.round_count + 1):
            keys = rng.choices(range(self.customer_count), k=statement_count)
            peer_s, expected = self.peer.run(statement, keys, is_prepared=is_prepared)
            own_s, found = own.run(statement, keys, is_prepared=is_prepared)
            assert found == expected, f"the results of {statement.text} differ"
            costs.append((own_s, own_s / peer_s))
        return statistics.median(own_s for own_s, _ in costs[1:]), statistics.median(ratio for _, ratio in costs[1:])


def await_indexes(connection: psycopg.Connection[Any]) -> None:
    """A table's index is built when a read first needs it."""
    cursor = psycopg.ClientCursor(connection)
    for name, statement in SMALL_READS.items():
        explain = partial(cursor.execute, f"EXPLAIN ANALYZE {statement.text}", parameters_of(0))
        wait_for(f"the index for {name}", lambda: ("Route: DuckDB",) not in explain().fetchall())  # noqa: B023


def compare(follower: Follower, url: str, options: argparse.Namespace) -> None:
    customer_count, server_id, platform_id = options.orders // ORDERS_PER_CUSTOMER, sql_server_id(follower), follower.process.pid
    with (
        psycopg.connect(url, autocommit=True) as source,
        psycopg.connect(url, autocommit=True) as writer,
        psycopg.connect(follower.url, autocommit=True) as waiting,
    ):
        for connection in (follower.connection, waiting):
            connection.execute("SET search_path = shop, public")
        waiting.execute("SET ksql.query.read.your.writes = true")
        await_indexes(follower.connection)
        with writing(url, options.rate, customer_count):
            time.sleep(IDLE_S)
            server_share, platform_share = idle_shares(server_id, platform_id)
            print(machine.description())
            print(f"Without reads, the SQL server uses {server_share:.1%} of a core, and the platform {platform_share:.1%}.\n")
            comparison = Comparison(
                own=Reader(follower.connection, server_id, server_share, writer),
                own_with_writes=Reader(waiting, platform_id, platform_share, writer),
                peer=Reader(source, source.info.backend_pid, 0, writer),
                round_count=options.rounds,
                customer_count=customer_count,
            )
            print("| Statement | Simple, µs | ÷ PostgreSQL | Prepared, µs | ÷ PostgreSQL |\n|---|--:|--:|--:|--:|")
            ratios = comparison.print_rows(SMALL_READS, options.statements)
            for name, summary in (("median", statistics.median), ("worst", max)):
                print(f"| **{name}** | | {summary(ratios[False]):.1f} | | {summary(ratios[True]):.1f} |")
            comparison.print_rows(COSTLY_READS, max(options.statements // COSTLY_FACTOR, 1))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--orders", type=int, default=200_000, help="the rows of the largest table")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--statements", type=int, default=300, help="per round")
    parser.add_argument("--rate", type=int, default=20, help="the writer's transactions per second")
    parser.add_argument("--locale", default="en_US.UTF-8")
    parser.add_argument("--odradek", default=DEFAULT_COMMAND, help="the command to measure")
    options = parser.parse_args()
    with running_follower(options.odradek) as follower, server_with_locale(options.locale) as server:
        address = f"postgresql://{server.user}@127.0.0.1:{server.port}"
        with psycopg.connect(f"{address}/postgres", autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE shop TEMPLATE template0 LOCALE '{options.locale}'")
        with psycopg.connect(f"{address}/shop", autocommit=True) as source:
            source.execute(TABLES.format(orders=options.orders, customers=options.orders // ORDERS_PER_CUSTOMER))
            source.execute(f"CREATE VIEW recent AS {VIEW.format(source='')}")
            source.execute("VACUUM ANALYZE")
        follower.follow(f"{address}/shop", table_count=3)
        follower.create_view("recent", VIEW)
        follower.connection.execute("CREATE INDEX ON recent (customer); REFRESH MATERIALIZED VIEW recent")
        compare(follower, f"{address}/shop", options)


if __name__ == "__main__":
    main()
