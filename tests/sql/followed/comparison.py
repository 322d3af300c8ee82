"""Compares the reads of followed tables during writes with a real database's result after each of its commits.

    python -m tests.sql.followed.comparison [--seed N] [--histories 2] [--database mariadb] [--partitions 2]

Each history has its own source and generated queries. It truncates a table, adds a column, rewrites a table, and kills the platform.
Every read must have the result of a commit, in commit order. The reads of a REPEATABLE READ transaction must have that of the same commit.
A session that reads its own writes, with or without their position, must have that of the last one.
"""

import argparse
import os
import random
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

from tests.sql.views.transactions import workload
from tests.support.database_server import DatabaseServer
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until

# The first two are answered without DuckDB. The last one changes with every commit.
QUERIES = (
    "SELECT a.x, o.x, c.n FROM accounts a LEFT JOIN orders o ON o.id = a.id JOIN clock c ON c.id = 1 WHERE a.id = 3",
    "SELECT o.id, o.x, c.n FROM orders o JOIN clock c ON c.id = 1 WHERE o.id IN (1, 2, 4, 5, 6)",
    "SELECT (SELECT SUM(x) FROM accounts), (SELECT SUM(x) FROM orders), (SELECT SUM(x) FROM notes), (SELECT n FROM clock)",
    "SELECT n FROM clock WHERE id = 1",
)
OWN_WRITES = "ksql.query.read.your.writes"
# A loaded machine must not end a wait.
WAIT_MS = 300_000
# A read may be rejected during a fault, but must never be wrong.
REJECTIONS = (psycopg.OperationalError, psycopg.errors.ObjectNotInPrerequisiteState)
MIGRATIONS = {
    "postgresql": ("ALTER TABLE accounts ADD COLUMN added float DEFAULT random()", "ALTER TABLE notes ALTER COLUMN k TYPE bigint"),
    "mariadb": ("ALTER TABLE accounts ADD COLUMN added int DEFAULT 7", "ALTER TABLE notes MODIFY k bigint"),
}
POSITIONS = {"postgresql": "SELECT pg_current_wal_lsn()::text", "mariadb": "SELECT @@last_gtid"}


class Platform:
    def __init__(self, directory, server, kind):
        self.directory, self.server, self.kind = directory, server, kind
        self.ports = {name: free_port() for name in ("port", "registry-port", "connect-port", "sql-port", "postgres-port")}

    def start(self):
        words = [f"--data={self.directory}/node", "--host=127.0.0.1", *(f"--{name}={port}" for name, port in self.ports.items())]
        environment = os.environ | dict.fromkeys(("XDG_CONFIG_HOME", "XDG_STATE_HOME", "TMPDIR"), self.directory)
        command = [sys.executable, "-m", "odradek", "up", *words]
        self.process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL)

    def kill(self):
        children = subprocess.run(["pgrep", "-P", str(self.process.pid)], capture_output=True, text=True, check=False).stdout.split()
        for process_id in (self.process.pid, *map(int, children)):
            with suppress(ProcessLookupError):
                os.kill(process_id, signal.SIGKILL)
        self.process.wait()

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def connect(self, database):
        def attempt():
            with suppress(psycopg.Error):
                address = {
                    "host": "127.0.0.1",
                    "port": self.ports["postgres-port"],
                    "options": f"-c TimeZone=UTC -c {OWN_WRITES}.timeout.ms={WAIT_MS}",
                }
                return psycopg.connect(**address, user="reader", dbname=database, autocommit=True)

        return wait_until(attempt, "the SQL server", timeout_s=WAIT_MS / 1_000)

    def new_database(self, name):
        """Return a connection and the URL."""
        address = {"host": "127.0.0.1", "port": self.server.port, "autocommit": True}
        if self.kind == "mariadb":
            connection = pymysql.connect(**address, user="root")
            connection.cursor().execute(f"CREATE DATABASE {name}")
            connection.select_db(name)
            return connection, f"mysql://root@127.0.0.1:{self.server.port}/{name}"
        with psycopg.connect(**address, user=self.server.user, dbname="postgres") as connection:
            connection.execute(f"CREATE DATABASE {name}")
        return psycopg.connect(
            **address, user=self.server.user, dbname=name
        ), f"postgresql://{self.server.user}@127.0.0.1:{self.server.port}/{name}"


@contextmanager
def platform(kind):
    with tempfile.TemporaryDirectory() as directory, DatabaseServer(kind) as server:
        services = Platform(directory, server, kind)
        services.start()
        try:
            yield services
        finally:
            services.stop()


class History:
    def __init__(self, services, seed, partitions=1):
        self._services, self._seed, self._partitions = services, seed, partitions
        self._rng, self._name = random.Random(seed), f"h{seed}"
        self._queries = [*(workload.query(self._rng) for _ in range(2)), *QUERIES]
        # The result of each query after each commit.
        self._commits = []
        self._is_done = threading.Event()
        self._own = {}
        self.counts = Counter()

    def run(self, rounds, faults=("truncate", "add_column", "rewrite", "kill", "new_table")):
        connection, url = self._services.new_database(self._name)
        with closing(connection), ExitStack() as stack, ThreadPoolExecutor() as pool:
            self._stack, self._cursor = stack, connection.cursor()
            self._start(url)
            readers = [pool.submit(self._read, random.Random(f"{self._seed} {number}")) for number in range(2)]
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
                for session in reader.result():
                    self._check(session)
        with self._services.connect("standard") as sql:
            sql.execute(f"DROP SOURCE {self._name}")
        return self.counts

    def _start(self, url):
        for table in workload.TABLES:
            self._cursor.execute(f"CREATE TABLE {table} ({workload.COLUMNS})")
        self._cursor.execute("CREATE TABLE clock (id INT PRIMARY KEY, n INT)")
        self._commit(["INSERT INTO clock VALUES (1, 0)", *map(workload.first_rows, workload.TABLES)])
        with self._services.connect("standard") as sql:

            def has_connect():
                with suppress(psycopg.Error):
                    return sql.execute("SHOW CONNECTORS")

            wait_until(has_connect)
            sql.execute(f"CREATE SOURCE {self._name} FROM '{url}' WITH (STALENESS_LIMIT = '10 MINUTES', PARTITIONS = {self._partitions})")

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
        for query in self._queries:
            self._cursor.execute(query)
            results[query] = workload.result(self._cursor.fetchall())
        self._commits.append(results)

    def _truncate(self):
        self._execute("TRUNCATE orders")

    def _add_column(self):
        self._execute(MIGRATIONS[self._services.kind][0])

    def _rewrite(self):
        self._execute(MIGRATIONS[self._services.kind][1])

    def _new_table(self):
        client = self._own_session(has_position=self._rng.random() < 0.5)
        self._execute("CREATE TABLE later (id INT PRIMARY KEY)", "INSERT INTO later VALUES (7)")
        assert client.execute("SELECT id FROM later").fetchall() == [(7,)]

    def _kill(self):
        self._services.kill()
        self._write_some()
        self._services.start()
        self._own = {}

    def _own_session(self, has_position):
        if has_position not in self._own:
            self._own[has_position] = self._stack.enter_context(closing(self._services.connect(self._name)))
            self._own[has_position].execute(f"SET {OWN_WRITES} = true")
        if has_position:
            self._cursor.execute(POSITIONS[self._services.kind])
            self._own[has_position].execute(f"SET {OWN_WRITES}.position = '{self._cursor.fetchone()[0]}'")
        return self._own[has_position]

    def _read_own_writes(self):
        """No read is retried, not even the first one after a kill."""
        client, query = self._own_session(has_position=self._rng.random() < 0.5), self._rng.choice(QUERIES)
        assert workload.result(client.execute(query)) == self._commits[-1][query], f"{query} lacks commit {len(self._commits) - 1}"
        self.counts["own writes"] += 1

    def _read(self, rng):
        """Return the reads of each connection. A read has the results of one statement or transaction."""
        sessions = []
        while not self._is_done.is_set():
            sessions.append(reads := [])
            with closing(self._services.connect(self._name)) as client:
                while not (self._is_done.wait(0.02) or client.closed):
                    try:
                        reads.append(self._read_once(client, rng))
                    except (*REJECTIONS, psycopg.errors.UndefinedTable) as error:
                        self.counts[f"rejected: {str(error).splitlines()[0][:110]}"] += 1
        return sessions

    def _read_once(self, client, rng):
        queries = rng.choices(self._queries, (1, 1, 6, 6, 2, 2), k=rng.choice((1, 1, 3)))
        if len(queries) == 1:
            return [(queries[0], workload.result(client.execute(queries[0])))]
        client.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        with client.transaction():
            return [(query, workload.result(client.execute(query))) for query in queries]

    def _check(self, reads):
        position = 0
        for results in reads:
            matches = [number for number, commit in enumerate(self._commits) if all(commit[query] == rows for query, rows in results)]
            assert matches, f"after commit {position}, these results never existed together: {results}"
            assert matches[-1] >= position, f"these results go back from commit {position} to {matches[-1]}: {results}"
            later = min(number for number in matches if number >= position)
            self.counts.update({"reads": 1, "advances": later > position})
            position = later


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=random.getrandbits(24))
    parser.add_argument("--histories", type=int, default=2)
    parser.add_argument("--rounds", type=int, default=60)
    parser.add_argument("--database", choices=MIGRATIONS, default="postgresql")
    parser.add_argument("--partitions", type=int, help="by default, 1 or 2")
    options = parser.parse_args()
    with platform(options.database) as services:
        for seed in range(options.seed, options.seed + options.histories):
            print(f"seed {seed}:", end=" ", flush=True)
            print(dict(History(services, seed, options.partitions or 1 + seed % 2).run(options.rounds)), flush=True)


if __name__ == "__main__":
    main()
