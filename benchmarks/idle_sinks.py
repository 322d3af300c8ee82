"""What `odradek up --all` writes and computes while it is empty, and then with 42 idle sinks. It needs PostgreSQL and Linux's /proc.

    python -m benchmarks.idle_sinks [--seconds 60] [--beside OTHER/bin/python]

One PostgreSQL source has nine tables, each with a view. Half of the sinks copy a table and half a view, into a second database.
`--beside` runs another installation's platform at the same time. The figures include child processes, but not the database.
Each of the two phases settles for 35 seconds before its measurement, so a run takes about five minutes. Progress goes to standard error.
"""

from __future__ import annotations

import argparse
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

import psycopg

from benchmarks.brokers.processes import cpu_s, process_listening_on
from tests.connect.differential.servers import Postgres, wait
from tests.support.odradek_node import free_port

TABLES: Final = 9
SINKS: Final = 42
# Longer than the time for which a sink counts as active, and than the delay of a node's first checkpoints.
SETTLE_S: Final = 35
DELAY_SAMPLES: Final = 9
DAY_S: Final = 86_400
SERVERS: Final = ("registry", "connect", "sql", "console", "rest")


def print_progress(step: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {step}", file=sys.stderr, flush=True)


class Platform:
    def __init__(self, name: str, python: str, database: Postgres, stack: ExitStack) -> None:
        self.name, self._database = name, database
        self.ports = {server: free_port() for server in ("node", *SERVERS, "postgres")}
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        ports = [f"--{server}-port={self.ports[server]}" for server in (*SERVERS, "postgres")]
        command = [python, "-m", "odradek", "up", "--all", f"--data={folder}/data", f"--port={self.ports['node']}", *ports]
        self.process = stack.enter_context(subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL))
        stack.callback(self.process.terminate)

    def sql(self, statement: str) -> list[tuple[Any, ...]]:
        with psycopg.connect(host="127.0.0.1", port=self.ports["postgres"], dbname="standard", autocommit=True) as connection:
            cursor = connection.execute(statement.encode())
            return cursor.fetchall() if cursor.description else []

    def wait_until_accepted(self, statement: str) -> None:
        def is_accepted() -> bool:
            with suppress(psycopg.Error):
                self.sql(statement)
                return True
            return False

        wait(is_accepted, statement)

    def create_sinks(self) -> None:
        source, target = f"{self.name}_source", f"{self.name}_target"
        url = f"postgresql://{self._database.user}@127.0.0.1:{self._database.port}"
        print_progress(f"{self.name}: creating the source and {TABLES} views")
        self._database.run([f"CREATE DATABASE {source}", f"CREATE DATABASE {target}"])
        tables = [f"CREATE TABLE t{number} (id int PRIMARY KEY, n int); INSERT INTO t{number} VALUES (1, 0)" for number in range(TABLES)]
        self._database.run(tables, source)
        self.sql(f"CREATE SOURCE {self.name} FROM '{url}/{source}'")
        for number in range(TABLES):
            self.wait_until_accepted(f"SELECT * FROM {self.name}.t{number}")
            self.sql(f"CREATE MATERIALIZED VIEW v{number} AS SELECT id, SUM(n) AS n FROM {self.name}.t{number} GROUP BY id")
        for number in range(SINKS):
            if number % 10 == 0:
                print_progress(f"{self.name}: created {number} of {SINKS} sinks")
            relation = f"v{number // 2 % TABLES}" if number % 2 else f"{self.name}.t{number // 2 % TABLES}"
            self.sql(f"CREATE SINK s{number} FROM {relation} INTO '{url}/{target}' WITH (TABLE_NAME = 'copy{number}')")

    def wait_for_sinks(self) -> None:
        print_progress(f"{self.name}: waiting until all sinks are RUNNING")
        wait(lambda: [row[3] for row in self.sql("SHOW SINKS")] == ["RUNNING"] * SINKS, "the sinks")

    def staleness_s(self) -> list[float]:
        return [float(row[4]) for row in self.sql("SHOW SINKS")]

    def delay_s(self, table: int) -> float:
        """The time from the first commit after a long pause until the table's sink has it."""
        with self._database.connect(f"{self.name}_target") as target:
            self._database.run([f"UPDATE t{table} SET n = 1"], f"{self.name}_source")
            started_s = time.monotonic()
            while target.execute(f"SELECT n FROM copy{table * 2}".encode()).fetchall() != [(1,)]:
                time.sleep(0.01)
            return time.monotonic() - started_s


def written_bytes(process_id: int) -> int:
    folder = Path(f"/proc/{process_id}")
    (own_bytes,) = re.findall(r"^write_bytes: (\d+)", (folder / "io").read_text(), re.MULTILINE)
    children = [int(child) for listing in folder.glob("task/*/children") for child in listing.read_text().split()]
    return int(own_bytes) + sum(map(written_bytes, children))


def print_idle_cost(phase: str, platforms: Sequence[Platform], seconds: float) -> None:
    print_progress(f"{phase}: settling for {SETTLE_S} s")
    time.sleep(SETTLE_S)
    processes = {}
    for platform in platforms:
        processes[platform.name, "total"] = platform.process.pid
        processes |= {(platform.name, server): process_listening_on(platform.ports[server]) for server in ("node", "connect", "sql")}
    before = {key: (cpu_s(process_id), written_bytes(process_id)) for key, process_id in processes.items()}
    print_progress(f"{phase}: measuring for {seconds:g} s")
    time.sleep(seconds)
    for (name, part), process_id in processes.items():
        before_s, before_bytes = before[name, part]
        share = (cpu_s(process_id) - before_s) / seconds
        daily_mib = (written_bytes(process_id) - before_bytes) / seconds * DAY_S / 2**20
        print(f"{phase:9} {name:6} {part:8} {share:6.2%} of a core {daily_mib:7.0f} MiB written a day", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--beside", metavar="PYTHON", help="the interpreter of another installation")
    options = parser.parse_args()
    pythons = {"this": sys.executable} | ({"other": options.beside} if options.beside else {})
    with ExitStack() as stack:
        database = stack.enter_context(Postgres())
        platforms = [Platform(name, python, database, stack) for name, python in pythons.items()]
        for platform in platforms:
            platform.wait_until_accepted("SHOW SINKS")
        print_idle_cost("empty", platforms, options.seconds)
        for platform in platforms:
            platform.create_sinks()
        for platform in platforms:
            platform.wait_for_sinks()
        print_idle_cost(f"{SINKS} sinks", platforms, options.seconds)
        for platform in platforms:
            staleness_s = platform.staleness_s()
            print(f"{platform.name}: staleness has a median of {statistics.median(staleness_s):.1f} s, at most {max(staleness_s):.1f} s")
            delays_s = [platform.delay_s(table) for table in range(DELAY_SAMPLES)]
            print(f"{platform.name}: the first change arrives after a median of {statistics.median(delays_s):.2f} s", flush=True)


if __name__ == "__main__":
    main()
