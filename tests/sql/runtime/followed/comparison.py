"""Compares the reads of followed tables and their views during writes with a real database's result after each of its commits.

    python -m tests.sql.runtime.followed.comparison [--seed N] [--histories 2] [--database mariadb] [--partitions 2] [--blocked-tables 60]

For `--database mysql`, set ODRADEK_MYSQLD to the path of Oracle's server.

Each history has its own source and generated queries. It truncates a table, adds a column, rewrites a table, replaces an index, and kills
the platform and a second SQL server. Every read must have the result of a commit, and the reads of a REPEATABLE READ transaction that of
the same commit. A session's reads must be in commit order, also if it moves between the servers and outlives them.
A session that reads its own writes, with or without their position, must have the last commit.
A subscriber must see only commits, in order. Some transactions have a row that is too large for Kafka, which the source withholds.

Materialized views are stacked on the tables and on each other. One is replaced, one is paused, a server loses its disk, and each stops
gracefully. One transaction is so large that the views apply it in parts. Only a read that warns of a view's earlier commit may differ.
Each view's topic must have the result of a commit after each of its Kafka transactions.
"""

import argparse
import logging
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress

import psycopg
import pymysql

from odradek.sql import SqlError, connect, subscribe
from odradek.sql.client.server_address import ServerUnreachable
from odradek.sql.engines.maintenance.limits import Limits
from odradek.sql.faults import INCOMPLETE
from odradek.sql.runtime.followed.rounds import PARTIAL_TABLES_MIN
from odradek.sql.serving.reads.planning import SMALL_TABLE_ROWS_MAX
from odradek.sql.sqlstates import sqlstate_of
from tests.connect.differential.servers import MySql
from tests.sql.engines.views.transactions import workload
from tests.sql.runtime.followed.stacked_views import StackedViews
from tests.sql.serving.subscriptions.proxy import running_proxy
from tests.sql.serving.subscriptions.support import Copy
from tests.support.database_server import DatabaseServer
from tests.support.odradek_node import free_port
from tests.support.polling import Deadline, wait_until

# The first three use keys, the next one reads small tables, and the one after it needs DuckDB. The last one changes with every commit.
QUERIES = (
    "SELECT a.x, o.x, c.n FROM accounts a LEFT JOIN orders o ON o.id = a.id JOIN clock c ON c.id = 1 WHERE a.id = 3",
    "SELECT o.id, o.x, c.n FROM orders o JOIN clock c ON c.id = 1 WHERE o.id IN (1, 2, 4, 5, 6)",
    "SELECT r.n, c.n FROM rare r JOIN clock c ON c.id = 1 WHERE r.id = 1",
    "SELECT (SELECT SUM(x) FROM accounts), (SELECT SUM(x) FROM orders), (SELECT SUM(x) FROM notes), (SELECT n FROM clock)",
    "SELECT (SELECT SUM(x) FROM accounts), (SELECT SUM(x) FROM orders), (SELECT SUM(id) FROM large), (SELECT n FROM clock)",
    "SELECT LENGTH(d.body), c.n FROM documents d JOIN clock c ON c.id = 1 WHERE d.id = 1",
    "SELECT n FROM clock WHERE id = 1",
)
# An equality, a range, an order, a join, EXISTS and IN through the database's indexes.
INDEX_QUERIES = (
    "SELECT o.id, o.x, c.n FROM orders o JOIN clock c ON c.id = 1 WHERE o.k = 2",
    "SELECT a.id, a.x, c.n FROM accounts a JOIN clock c ON c.id = 1 WHERE a.x BETWEEN 100 AND 600",
    "SELECT a.id, a.x, c.n FROM accounts a LEFT JOIN clock c ON c.id = 1 ORDER BY a.x DESC, a.id DESC LIMIT 3",
    "SELECT a.x, o.id, o.x, c.n FROM accounts a JOIN orders o ON o.k = a.id JOIN clock c ON c.id = 1 WHERE a.id IN (1, 3)",
    "SELECT n.id, n.x FROM notes n WHERE n.k = 1 AND EXISTS (SELECT 1 FROM accounts a WHERE a.k = n.k)",
    "SELECT o.id, o.x FROM orders o WHERE o.k IN (SELECT a.k FROM accounts a WHERE a.id IN (1, 2))",
)
# A table with a withheld change is an error until its repair is retried.
OWN_WRITES_QUERIES = tuple(query for query in (*QUERIES, *INDEX_QUERIES) if "documents" not in query)
INDEXES = {"accounts_k": "accounts (k)", "accounts_x": "accounts (x)", "orders_k": "orders (k)", "notes_k": "notes (k)"}
SUBSCRIBED = "SELECT id, k, x FROM accounts"
FAULTS = ("truncate", "add_column", "rewrite", "replace_index", "kill", "kill_second", "new_table", "change_rare", "withhold")
FAULTS += ("replace_view", "pause_view", "lose_disk", "stop", "stop_second", "large_transaction")
EARLIER_COMMIT = re.compile("The view .* shows an earlier commit|the view is paused")
SESSION_POSITION = "ksql.session.position"
OWN_WRITES = "ksql.query.read.your.writes"
# A loaded machine must not end a wait.
WAIT_MS = 300_000
PAUSE_S = 0.04
MIGRATIONS = {
    "postgresql": ("ALTER TABLE accounts ADD COLUMN added float DEFAULT random()", "ALTER TABLE notes ALTER COLUMN k TYPE bigint"),
    "mariadb": ("ALTER TABLE accounts ADD COLUMN added int DEFAULT 7", "ALTER TABLE notes MODIFY k bigint"),
}
MIGRATIONS["mysql"] = MIGRATIONS["mariadb"]
# Kafka accepts a record of 1 MiB.
OVERSIZED_TEXT = "repeat('x', 1200000)"
POSITIONS = {
    "postgresql": "SELECT concat(left(pg_walfile_name(lsn), 8), ':', lsn) FROM pg_current_wal_lsn() lsn",
    "mariadb": "SELECT @@last_gtid",
    "mysql": "SELECT @@gtid_executed",
}


class Command:
    """A command of Odradek that keeps its ports when it starts again."""

    def __init__(self, directory, words, port_names):
        self.ports = {name: free_port() for name in port_names}
        self._words = [*words, "--host=127.0.0.1", *(f"--{name}={port}" for name, port in self.ports.items())]
        self._environment = os.environ | dict.fromkeys(("XDG_CONFIG_HOME", "XDG_STATE_HOME", "TMPDIR"), directory)

    def start(self):
        self.process = subprocess.Popen([sys.executable, "-m", "odradek", *self._words], env=self._environment, stdin=subprocess.DEVNULL)

    def kill(self):
        children = subprocess.run(["pgrep", "-P", str(self.process.pid)], capture_output=True, text=True, check=False).stdout.split()
        for process_id in (self.process.pid, *map(int, children)):
            with suppress(ProcessLookupError):
                os.kill(process_id, signal.SIGKILL)
        self.process.wait()

    def stop(self):
        self.process.terminate()
        self.process.wait()


class Platform:
    """SQL server 0 belongs to `node`, and server 1 is `second`."""

    def __init__(self, directory, server, kind):
        self.directory, self.server, self.kind = directory, server, kind
        self.node = Command(
            directory, ["up", f"--data={directory}/node"], ("port", "registry-port", "connect-port", "sql-port", "postgres-port")
        )
        ports = self.node.ports
        words = ["sql", "serve", f"--bootstrap=127.0.0.1:{ports['port']}", f"--state-dir={directory}/second"]
        words += [f"--{name}=http://127.0.0.1:{ports[f'{name}-port']}" for name in ("registry", "connect")]
        self.second = Command(directory, words, ("port", "postgres-port"))
        self.urls = [f"http://127.0.0.1:{port}" for port in (ports["sql-port"], self.second.ports["port"])]

    def connect(self, database, server_number=0):
        def attempt():
            with suppress(psycopg.Error):
                address = {
                    "host": "127.0.0.1",
                    "port": (self.node, self.second)[server_number].ports["postgres-port"],
                    "options": f"-c TimeZone=UTC -c {OWN_WRITES}.timeout.ms={WAIT_MS}",
                }
                return psycopg.connect(**address, user="reader", dbname=database, autocommit=True)

        return wait_until(attempt, "the SQL server", timeout_s=WAIT_MS / 1_000)

    def new_database(self, name):
        """Return a connection and the URL."""
        address = {"host": "127.0.0.1", "port": self.server.port, "autocommit": True}
        if self.kind != "postgresql":
            connection = pymysql.connect(**address, user="root")
            connection.cursor().execute(f"CREATE DATABASE {name}")
            connection.select_db(name)
            return connection, f"mysql://root@127.0.0.1:{self.server.port}/{name}"
        with psycopg.connect(**address, user=self.server.user, dbname="postgres") as connection:
            connection.execute(f"CREATE DATABASE {name}")
        return psycopg.connect(
            **address, user=self.server.user, dbname=name
        ), f"postgresql://{self.server.user}@127.0.0.1:{self.server.port}/{name}"


def new_server(kind):
    return MySql() if kind == "mysql" else DatabaseServer(kind)


@contextmanager
def platform(kind):
    with tempfile.TemporaryDirectory() as directory, new_server(kind) as server, ExitStack() as stack:
        services = Platform(directory, server, kind)
        for number, command in enumerate((services.node, services.second)):
            command.start()
            stack.callback(command.stop)
            services.connect("standard", number).close()
        yield services


class History:
    def __init__(self, services, seed, partitions=1, idle_table_count=0, blocked_table_count=0):
        """The blocked tables have an oversized row, so they stay in repair."""
        self._idle_table_count, self._blocked_table_count = idle_table_count, blocked_table_count
        self._services, self._seed, self._partitions = services, seed, partitions
        self._rng, self._name = random.Random(seed), f"h{seed}"
        self._queries = [*(workload.query(self._rng) for _ in range(2)), *QUERIES, *INDEX_QUERIES]
        self._views = StackedViews(self._rng, self._name)
        self._queries += self._views.reads
        # By the name of a view, the query of all its rows.
        self._whole_views = {name: f"SELECT * FROM {name}" for name in self._views.definitions}
        # The result of each query after each commit.
        self._commits = []
        self._is_done = threading.Event()
        self._own = {}
        self._earlier_reads = []
        self.counts = Counter()

    def run(self, rounds, faults=FAULTS):
        connection, url = self._services.new_database(self._name)
        with closing(connection), ExitStack() as stack, ThreadPoolExecutor(8) as pool:
            self._stack, self._cursor = stack, connection.cursor()
            self._start(url)
            sessions = [self._stay_on(0), self._stay_on(1), self._move_between_connections, self._use_library]
            readers = [pool.submit(read, random.Random(f"{self._seed} {number}")) for number, read in enumerate(sessions)]
            subscribed = {f"{self._name}.accounts": SUBSCRIBED, (view := self._views.named("shares")): self._whole_views[view]}
            subscribers = [pool.submit(self._subscribe, name, query) for name, query in subscribed.items()]
            planned = dict(zip(self._rng.sample(range(rounds), len(faults)), faults, strict=True))
            try:
                for number in range(rounds):
                    self._write_some()
                    if number in planned:
                        getattr(self, f"_{planned[number]}")()
                        self._write_some()
                    self._read_own_writes()
            finally:
                self._is_done.set()
            for reader in readers:
                self._check(reader.result(), "reads")
            for results in self._earlier_reads:
                self._check([results], "warned reads")
            for subscriber in subscribers:
                self._check(subscriber.result(), "batches")
            self._check_topics()
            self._check_routes()
        with self._services.connect("standard") as sql:
            sql.execute(f"DROP SOURCE {self._name} CASCADE")
        return self.counts

    def _start(self, url):
        for table in workload.TABLES:
            self._cursor.execute(f"CREATE TABLE {table} ({workload.COLUMNS})")
        for name, columns in INDEXES.items():
            self._cursor.execute(f"CREATE INDEX {name} ON {columns}")
        for table in ("clock", "rare", "large", *(f"idle_{number}" for number in range(self._idle_table_count))):
            self._cursor.execute(f"CREATE TABLE {table} (id INT PRIMARY KEY, n INT)")
        self._cursor.execute("INSERT INTO rare VALUES (1, 0)")
        self._cursor.execute(f"INSERT INTO large (id) VALUES {', '.join(f'({key})' for key in range(SMALL_TABLE_ROWS_MAX + 1))}")
        blocked = [f"blocked_{number}" for number in range(self._blocked_table_count)]
        text_type = "text" if self._services.kind == "postgresql" else "mediumtext"
        for table in ("documents", *blocked):
            self._cursor.execute(f"CREATE TABLE {table} (id INT PRIMARY KEY, body {text_type})")
            self._cursor.execute(f"INSERT INTO {table} VALUES (1, '')")
        self._commit(["INSERT INTO clock VALUES (1, 0)", *map(workload.first_rows, workload.TABLES)])
        with self._services.connect("standard") as sql:

            def has_connect():
                with suppress(psycopg.Error):
                    return sql.execute("SHOW CONNECTORS")

            wait_until(has_connect)
            sql.execute(f"CREATE SOURCE {self._name} FROM '{url}' WITH (STALENESS_LIMIT = '10 MINUTES', PARTITIONS = {self._partitions})")
        with self._services.connect(self._name) as sql:
            self._views.create(sql)
        wait_until(lambda: self._has_views(1), "the views on the second server")
        for table in blocked:
            self._cursor.execute(f"UPDATE {table} SET body = {OVERSIZED_TEXT}")

    def _has_views(self, server_number):
        with self._services.connect("standard", server_number) as sql:
            return self._name in str(sql.execute("SHOW INDEXES").fetchall()).lower()

    def _write_some(self):
        for _ in range(self._rng.randint(1, 12)):
            self._commit(workload.transaction(self._rng))
            self._is_done.wait(self._rng.choice((0, 0.01, 0.05)))

    def _commit(self, statements):
        statements = [
            statement.replace(" VALUES", " (id, k, x) VALUES") if "clock" not in statement else statement for statement in statements
        ]
        statements.insert(self._rng.randint(0, len(statements)), "UPDATE clock SET n = n + 1")
        self._execute("BEGIN", *statements, "COMMIT")

    def _execute(self, *statements):
        for statement in statements:
            self._cursor.execute(statement)
        results = {}
        for query in (*self._queries, SUBSCRIBED, *self._whole_views.values()):
            self._cursor.execute(self._views.for_database(query))
            results[query] = workload.result(self._cursor.fetchall())
        self._commits.append(results)

    def _truncate(self):
        self._execute("TRUNCATE orders")

    def _add_column(self):
        self._execute(MIGRATIONS[self._services.kind][0])

    def _rewrite(self):
        self._execute(MIGRATIONS[self._services.kind][1])

    def _change_rare(self):
        """A partial round does not list this table."""
        self._commit(["UPDATE rare SET n = n + 1"])

    def _withhold(self):
        """No version may have a later clock with the former document."""
        self._commit([f"UPDATE documents SET body = {OVERSIZED_TEXT}"])
        self._write_some()
        self._is_done.wait(1)
        self._commit(["UPDATE documents SET body = 'short'"])

    def _replace_index(self):
        self._execute("DROP INDEX orders_k" + ("" if self._services.kind == "postgresql" else " ON orders"))
        self._write_some()
        self._execute("CREATE INDEX orders_k ON orders (k, x)")

    def _new_table(self):
        client = self._own_session(has_position=self._rng.random() < 0.5)
        self._execute("CREATE TABLE later (id INT PRIMARY KEY)", "INSERT INTO later VALUES (7)")
        assert client.execute("SELECT id FROM later").fetchall() == [(7,)]

    def _kill(self):
        self._restart(self._services.node)

    def _kill_second(self):
        self._restart(self._services.second)

    def _stop(self):
        self._restart(self._services.node, is_graceful=True)

    def _stop_second(self):
        self._restart(self._services.second, is_graceful=True)

    def _large_transaction(self):
        """Each row has a group of its own."""
        keys = range(10_000, 10_000 + Limits().part_rows + 1_000)
        self._commit([f"INSERT INTO notes VALUES {', '.join(f'({key}, {key}, 1)' for key in keys)}"])
        self._read_own_writes()
        self._commit([f"DELETE FROM notes WHERE id >= {keys.start}"])

    def _replace_view(self):
        with self._services.connect(self._name, self._rng.randrange(2)) as sql:
            self._views.replace(sql)

    def _pause_view(self):
        """The views that read it stop too."""
        with self._services.connect(self._name, self._rng.randrange(2)) as sql:
            sql.execute(self._views.named("PAUSE first"))
            self._write_some()
            sql.execute(self._views.named("RESUME first"))
        for number in range(2):
            wait_until(lambda number=number: not self._has_paused_view(number), "the resumed view")

    def _has_paused_view(self, server_number):
        with self._services.connect("standard", server_number) as sql:
            return "PAUSED" in str(sql.execute("SHOW VIEWS").fetchall())

    def _lose_disk(self):
        self._restart(self._services.second, f"{self._services.directory}/second")

    def _restart(self, command, lost_directory=None, is_graceful=False):
        if is_graceful:
            command.stop()
        else:
            command.kill()
        if lost_directory is not None:
            shutil.rmtree(lost_directory)
        self._write_some()
        command.start()
        self._own = {}

    def _own_session(self, has_position):
        key = has_position, self._rng.randrange(2)
        if key not in self._own:
            self._own[key] = self._stack.enter_context(closing(self._services.connect(self._name, key[1])))
            self._own[key].execute(f"SET {OWN_WRITES} = true")
        if has_position:
            self._cursor.execute(POSITIONS[self._services.kind])
            self._own[key].execute(f"SET {OWN_WRITES}.position = '{self._cursor.fetchone()[0]}'")
        return self._own[key]

    def _read_own_writes(self):
        """No read is retried, not even the first one after a kill."""
        client = self._own_session(has_position=self._rng.random() < 0.5)
        query = self._rng.choice(self._rng.choice((OWN_WRITES_QUERIES, self._views.reads)))
        assert workload.result(client.execute(query)) == self._commits[-1][query], f"{query} lacks commit {len(self._commits) - 1}"
        self.counts["own writes"] += 1

    # Each session returns its reads. A read has the results of one statement or transaction.

    @contextmanager
    def _counting_rejections(self):
        try:
            yield
        except (psycopg.Error, SqlError) as error:
            if not _is_rejection(error):
                raise
            text = "the server is down" if isinstance(error, ServerUnreachable) else str(error).splitlines()[0]
            self.counts[f"rejected: {text.replace(self._name.upper(), 'H')[:110]}"] += 1
            self._is_done.wait(5 * PAUSE_S)

    def _stay_on(self, server_number):
        """This session passes no position on when its server restarts."""

        def read(rng):
            reads = []
            while not self._is_done.is_set():
                with closing(self._services.connect(self._name, server_number)) as client:
                    while not (self._is_done.wait(PAUSE_S) or client.closed):
                        with self._counting_rejections():
                            reads.append(self._read_once(client, rng))
            return reads

        return read

    def _move_between_connections(self, rng):
        reads, position, clients = [], "", {}
        with ExitStack() as stack:
            while not self._is_done.wait(rng.choice((0, PAUSE_S))):
                number = rng.randrange(2)
                if number not in clients or clients[number].closed:
                    clients[number] = stack.enter_context(closing(self._services.connect(self._name, number)))
                with self._counting_rejections():
                    clients[number].execute(f"SET {SESSION_POSITION} = '{position}'")
                    results = self._read_once(clients[number], rng)
                    (position,) = clients[number].execute(f"SHOW {SESSION_POSITION}").fetchone()
                    reads.append(results)
        return reads

    def _use_library(self, rng):
        """The proxy gives each request to either server."""
        reads = []
        with running_proxy(lambda: rng.choice(self._services.urls), lambda: None) as proxy, connect(proxy.url, dialect="standard") as sql:
            while not self._is_done.wait(rng.choice((0, PAUSE_S))):
                query = rng.choice((*QUERIES[:3], QUERIES[-1], *INDEX_QUERIES, *self._views.reads))
                qualified = re.sub(rf"(FROM|JOIN) (?!{self._name}_)", rf"\1 {self._name}.", query)
                with self._counting_rejections():
                    found = sql.execute(qualified)
                    results = [(query, workload.result(found.fetchall()))]
                    reads.append(self._unless_warned(results, found.warnings))
        return reads

    def _subscribe(self, name, query):
        copy, reads, deadline = Copy(), [], None
        while deadline is None or not reads or reads[-1] != [(query, self._commits[-1][query])]:
            with (
                self._counting_rejections(),
                subscribe(",".join(self._services.urls), name, after=copy.position) as changes,
            ):
                while (batch := changes.get(timeout_s=1)) is not None:
                    copy.apply(batch)
                    reads.append([(query, workload.result(row[:3] for row in copy.rows.elements()))])
            if self._is_done.wait(PAUSE_S):
                deadline = deadline or Deadline()
                assert deadline.is_ahead, "the subscriber has not reached the last commit"
        return reads

    def _read_once(self, client, rng):
        weights = (1, 1, 6, 6, 3, 2, 2, 4, 2, *[4] * len(INDEX_QUERIES), *[10] * 4, *[3] * (len(self._views.reads) - 4))
        queries, warnings = rng.choices(self._queries, weights, k=rng.choice((1, 1, 3))), []

        def note(notice):
            warnings.append(notice.message_primary)

        client.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        with ExitStack() as stack:
            client.add_notice_handler(note)
            stack.callback(client.remove_notice_handler, note)
            if len(queries) > 1:
                stack.enter_context(client.transaction())
            results = [(query, workload.result(client.execute(query))) for query in queries]
        return self._unless_warned(results, warnings)

    def _unless_warned(self, results, warnings):
        """Even a view at an earlier commit has the rows of some commit, and the tables are still in order."""
        warned = next(filter(EARLIER_COMMIT.search, warnings), None)
        if warned is None:
            return results
        self.counts[f"warned: {warned.rpartition(', because')[2].rpartition(': ')[2]}"] += 1
        for query, rows in results:
            if query in self._views.reads and len(re.findall("FROM|JOIN", query)) == 1:
                self._earlier_reads.append([(query, rows)])
        return [(query, rows) for query, rows in results if query not in self._views.reads]

    def _check_topics(self):
        """A view that has moved to a new topic starts there with its rows at that time."""
        bootstrap = f"127.0.0.1:{self._services.node.ports['port']}"
        with connect(self._services.urls[0], dialect="standard") as sql:
            for name, query in self._whole_views.items():
                sql.execute(f"REFRESH MATERIALIZED VIEW {name}")
                topic = sql.execute(f"DESCRIBE {name}").entity["sourceDescription"]["topic"]
                seen = workload.committed_results(bootstrap, topic)
                workload.check_order(seen, [commit[query] for commit in self._commits], f"the topic {topic}")
                self.counts["Kafka transactions"] += len(seen)

    def _check(self, reads, noun):
        position = 0
        for results in reads:
            matches = [number for number, commit in enumerate(self._commits) if all(commit[query] == rows for query, rows in results)]
            assert matches, f"after commit {position}, these {noun} never existed together: {results}"
            assert matches[-1] >= position, f"these {noun} go back from commit {position} to {matches[-1]}: {results}"
            later = min(number for number in matches if number >= position)
            uses_index = any(query in INDEX_QUERIES for query, _ in results)
            has_view = any(query in self._views.reads for query, _ in results)
            self.counts += Counter({noun: 1, f"{noun} that advance": later > position, f"{noun} with an index": uses_index})
            self.counts += Counter({f"{noun} with a view": has_view})
            position = later

    def _check_routes(self):
        """A small table is scanned until its index is built. A built one has files after the next checkpoint."""
        self.counts["index files"] = sum(name.endswith(".index") for _, _, names in os.walk(self._services.directory) for name in names)
        client = self._own_session(has_position=False)
        plans = {query: client.execute(f"EXPLAIN {query}").fetchall() for query in (*INDEX_QUERIES, self._views.reads[3])}
        without_index = {query: plan for query, plan in plans.items() if ("Route: index",) not in plan}
        assert not without_index, without_index


def _is_rejection(error):
    """A read may be rejected during a fault, but must never be wrong."""
    if isinstance(error, psycopg.OperationalError | ServerUnreachable) or "cannot reach a schema registry" in str(error):
        return True
    sqlstate = sqlstate_of(error) if isinstance(error, SqlError) else error.sqlstate
    return sqlstate in (INCOMPLETE, psycopg.errors.UndefinedTable.sqlstate, psycopg.errors.AdminShutdown.sqlstate)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=random.getrandbits(24))
    parser.add_argument("--histories", type=int, default=2)
    parser.add_argument("--rounds", type=int, default=60)
    parser.add_argument("--database", choices=MIGRATIONS, default="postgresql")
    parser.add_argument("--partitions", type=int, help="by default, 1 or 2")
    parser.add_argument("--blocked-tables", type=int, default=0, help="how many more tables stay in repair")
    options = parser.parse_args()
    # The subscriber logs each reconnect.
    logging.getLogger("odradek.sql").setLevel(logging.ERROR)
    with platform(options.database) as services:
        for seed in range(options.seed, options.seed + options.histories):
            print(f"seed {seed}:", end=" ", flush=True)
            # Every second pair of histories has enough tables for partial rounds.
            history = History(
                services, seed, options.partitions or 1 + seed % 2, seed // 2 % 2 * PARTIAL_TABLES_MIN, options.blocked_tables
            )
            print(dict(history.run(options.rounds)), flush=True)


if __name__ == "__main__":
    main()
