"""Follows a large database while pgbench writes, through two new views, a kill and a migration. Then it compares every row.

    python -m benchmarks.follow.large [--rows 20000000] [--rate 200] [--odradek PATH]

A tenth of the rows are wide payments. The run fails if a row differs, or if the resident memory of a process ever exceeds 2 GiB.
"""

import argparse
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from benchmarks.brokers.processes import cpu_s, process_tree, resident_bytes
from benchmarks.follow.follower import DEFAULT_COMMAND, Follower, running_follower, wait_for
from benchmarks.follow.shop import ACCOUNTS_PER_BRANCH, REPORTS, TABLES, VIEWS, Shop, empty_shop

RESIDENT_BYTES_MAX: Final = 2 << 30
ACCOUNTS_PER_COMPARISON: Final = 2_000_000


def printed_rows(url: str, query: str) -> list[bytes]:
    command = ["psql", "--no-psqlrc", "--no-align", "--tuples-only", "--pset=null=NULL", f"--command={query}", url]
    return sorted(subprocess.check_output(command, env=os.environ | {"PGTZ": "UTC"}).splitlines())


class Job:
    def __init__(self, source: Shop, follower: Follower) -> None:
        self._source = source
        self._follower = follower
        self._views: list[str] = []
        self.peak_bytes = 0

    @contextmanager
    def phase(self, name: str) -> Iterator[None]:
        started_s = time.monotonic()
        # After a restart, the new process has used no CPU time before.
        used_before_s = {self._follower.process.pid: cpu_s(self._follower.process.pid)}
        yield
        root_id = self._follower.process.pid
        used_s = cpu_s(root_id) - used_before_s.get(root_id, 0)
        for process_id in process_tree(root_id):
            with suppress(OSError):
                self.peak_bytes = max(self.peak_bytes, resident_bytes(process_id, is_peak=True))
        figures = (time.monotonic() - started_s, used_s, self.peak_bytes >> 20, self._follower.disk_bytes() >> 20)
        print(f"| {name} |", *(f"{figure:,.0f} |" for figure in figures), flush=True)

    def catch_up(self) -> None:
        """Commit an account in a new branch with a payment, and wait until both tables and every view have them."""
        marker = self._source.value("SELECT least(min(aid), 0) - 1 FROM pgbench_accounts")
        self._source.connection.execute(f"""
            INSERT INTO pgbench_accounts (aid, bid, abalance) VALUES ({marker}, {marker}, 0);
            INSERT INTO payments (id, aid, method, merchant, amount, made) VALUES (gen_random_uuid(), {marker}, '', '', 1, now())""")
        for view in self._views:
            self._follower.wait_for_rows(f"SELECT bid FROM {view} WHERE bid = {marker}", [(marker,)])
        for table in ("pgbench_accounts", "payments"):
            self._follower.wait_for_rows(f"SELECT aid FROM shop.{table} WHERE aid = {marker}", [(marker,)])

    def run(self) -> None:
        with self.phase("Snapshot"):
            self._follower.follow(self._source.url, len(TABLES))
        with self.phase("Catch up"):
            self.catch_up()
        with self.phase("Two reports"):
            for query in REPORTS:
                self._follower.rows(query)
        for name, query in VIEWS.items():
            with self.phase(f"Create the view `{name}`"):
                self._follower.create_view(name, query)
                self._views.append(name)
                self.catch_up()
        with self.phase("Kill every process, restart and catch up"):
            self._follower.kill()
            self._follower.start()
            self.catch_up()
        with self.phase("Add a column with a default"):
            self._source.connection.execute("ALTER TABLE pgbench_accounts ADD is_closed boolean NOT NULL DEFAULT false")
            first_account = "SELECT * FROM shop.pgbench_accounts WHERE aid = 1"
            wait_for("the new column", lambda: self._follower.rows(first_account)[0][-1] is False)
            self.catch_up()

    def compare(self, account_count: int) -> None:
        self.catch_up()
        for name, query in VIEWS.items():
            assert self._follower.rows(f"SELECT * FROM {name}") == self._source.rows(query), f"the view {name} differs"
        parts = ["pgbench_branches", "pgbench_tellers", "pgbench_history"]
        for start in range(-ACCOUNTS_PER_COMPARISON, account_count, ACCOUNTS_PER_COMPARISON):
            condition = f"aid > {start} AND aid <= {start + ACCOUNTS_PER_COMPARISON}"
            parts += [f"pgbench_accounts WHERE {condition}", f"payments WHERE {condition}"]
        queries = [f"SELECT count(*) FROM {{source}}{table}" for table in TABLES]
        queries += [f"SELECT * FROM {{source}}{part}" for part in parts]
        for query in queries:
            found = printed_rows(self._follower.url, query.format(source="shop."))
            expected = printed_rows(self._source.url, query.format(source=""))
            assert found == expected, f"{query} differs in {sorted(set(found) ^ set(expected))[:4]}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=20_000_000)
    parser.add_argument("--rate", type=int, default=200, help="pgbench's transactions per second")
    parser.add_argument("--odradek", default=DEFAULT_COMMAND, help="the command to measure")
    options = parser.parse_args()
    payment_count = options.rows // 10
    branches = max(1, round((options.rows - payment_count) / ACCOUNTS_PER_BRANCH))
    with empty_shop() as source:
        source.fill(branches, payment_count)
        print(f"The database has {source.value('SELECT pg_database_size(current_database())') >> 20:,} MiB.")
        with running_follower(options.odradek) as follower:
            print("| Phase | Seconds | CPU seconds | Largest process so far, MiB | Disk, MiB |\n|---|--:|--:|--:|--:|", flush=True)
            job = Job(source, follower)
            with source.writing(options.rate):
                job.run()
            with job.phase("Compare every row"):
                job.compare(branches * ACCOUNTS_PER_BRANCH)
        print(f"All tables and views are equal after {source.value('SELECT count(*) FROM pgbench_history'):,} transactions.")
    assert job.peak_bytes <= RESIDENT_BYTES_MAX, "a process exceeded 2 GiB"


if __name__ == "__main__":
    main()
