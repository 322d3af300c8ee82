"""Subscribers follow generated changes through cut connections, killed servers, compaction and replaced views.

    python -m tests.sql.serving.subscriptions.histories [--first SEED] [--count N]

The oracle is Python. A table must pass only through its states after a transaction, and a view only through its query's results for
the first so many records of its table. Both move forward only, and must end with the final rows.
"""

import argparse
import logging
import random
import tempfile
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from odradek.client.blocking import Admin
from odradek.sql import SqlError, connect, subscribe
from odradek.testing import Kafka
from tests.sql.serving.subscriptions.proxy import running_proxy
from tests.sql.serving.subscriptions.support import CLEANER, Copy, EventTable
from tests.support.polling import Deadline
from tests.support.sql_server import BROKER_SETTINGS, FAST, ServerProcess

SETTINGS = FAST | {"session.timeout.ms": "3000"}
COMPACTING = {"segment.ms": 300, "delete.retention.ms": 60_000}
KEYS = range(40)


def sums(rows):
    values = {}
    for team, n in rows:
        values.setdefault(team, []).append(n)
    return [(team, None if set(ns) == {None} else sum(filter(None, ns))) for team, ns in values.items()]


# For each view, the queries that replace each other, with their results for a table's (team, n) rows.
VIEWS = {
    "keyed": [
        ("SELECT team, SUM(n) AS total FROM {} GROUP BY team", sums),
        (
            "SELECT team, COUNT(*) AS members, 'x' AS mark FROM {} GROUP BY team",
            lambda rows: [(team, count, "x") for team, count in Counter(team for team, _ in rows).items()],
        ),
    ],
    "keyless": [
        ("SELECT team, n % 2 AS odd FROM {}", lambda rows: [(team, n and n % 2) for team, n in rows]),
        ("SELECT team, n % 2 AS odd FROM {} WHERE n > 20", lambda rows: [(team, n % 2) for team, n in rows if n and n > 20]),
    ],
}


class Servers:
    """Two SQL servers in their own processes."""

    def __init__(self, bootstrap, directory):
        self.bootstrap, self._directory = bootstrap, directory
        self.processes = []

    def __enter__(self):
        with ExitStack() as stack:
            stack.push(self)
            for number in range(2):
                self.processes.append(self._start(number))
            stack.pop_all()
        return self

    def __exit__(self, *_):
        for process in self.processes:
            process.kill()

    def _start(self, number):
        return ServerProcess(self.bootstrap, self._directory / str(number), SETTINGS)

    def restart(self, number):
        self.processes[number].kill()
        self.processes[number] = self._start(number)


class Watcher:
    """One subscriber. `states` has the real states so far, in order."""

    def __init__(self, url, name, states):
        self._url, self.name, self._states = url, name, states
        self.counts = Counter()
        self._copy, self._index = Copy(), 0
        self.subscription = subscribe(url, name)

    def restart(self):
        """As a new process would, with the stored rows and position."""
        self.subscription.close()
        self.subscription = subscribe(self._url, self.name, after=self._copy.position)

    def read(self, timeout_s):
        while batch := self._next(timeout_s):
            self._copy.apply(batch)
            self.counts["snapshots" if batch.is_snapshot else "commits"] += 1
            assert self._copy.rows in self._states[self._index :], f"{self.name} has rows that it never had, or earlier: {self._copy.rows}"
            self._index = self._states.index(self._copy.rows, self._index)

    def _next(self, timeout_s):
        try:
            return self.subscription.get(timeout_s=timeout_s)
        except SqlError as error:
            # A subscription retries only once it has connected, and the proxy can cut its first connection.
            if "is not available" not in str(error):
                raise
            self.restart()

    @property
    def is_current(self):
        return self._copy.position is not None and self._copy.rows == self._states[-1]


class ViewStates(list):
    """The results of each query for each prefix of the table. A replacement starts at no earlier prefix than the old query's."""

    def __init__(self, queries):
        super().__init__([Counter()])
        self.queries, self.current, self.previous = queries, 0, None

    def note(self, rows):
        for number in (self.previous, self.current):
            if number is not None:
                self.append(Counter(self.queries[number][1](rows.values())))


class History:
    def __init__(self, seed, servers, stack):
        self._rng, self._servers = random.Random(seed), servers
        rng, proxy_rng = self._rng, random.Random(seed)
        self.rows, self.table_states = {}, [Counter()]
        self.proxy = stack.enter_context(
            running_proxy(lambda: proxy_rng.choice(servers.processes).url, lambda: proxy_rng.choice((None, proxy_rng.randrange(1, 12_000))))
        )
        with self._connect() as sql:
            # The views read one partition, so that the order of their input is known.
            self.tables = [stack.enter_context(EventTable(servers.bootstrap, sql, partitions=count)) for count in (1, rng.randint(2, 4))]
        self.views = {f"{self.tables[0].name}_{kind}": ViewStates(queries) for kind, queries in VIEWS.items()}
        for name in self.views:
            self._define("CREATE", name)
            stack.callback(self._execute, f"DROP MATERIALIZED VIEW {name}")
        states = {table.name: self.table_states for table in self.tables} | self.views
        if rng.random() < 0.6:
            with Admin(servers.bootstrap) as admin:
                topics = [topic for topic in admin.describe_topics(None).topics if topic.lower() in states]
                assert len(topics) == len(states)
                # A view that reads a compacted table late would see states that are not a prefix of it.
                admin.alter_topic_settings([topic for topic in topics if topic != self.tables[0].name], COMPACTING).all()
        self.watchers = [Watcher(self.proxy.url, name, real) for name, real in states.items() for _ in range(2)]
        stack.callback(lambda: [watcher.subscription.close() for watcher in self.watchers])

    def _connect(self):
        return connect(self._rng.choice(self._servers.processes).url, dialect="standard")

    def _execute(self, text):
        with self._connect() as sql:
            return sql.execute(text)

    def _define(self, verb, name):
        view = self.views[name]
        self._execute(f"{verb} MATERIALIZED VIEW {name} AS {view.queries[view.current][0].format(self.tables[0].name)}")

    def _random_changes(self):
        rng = self._rng
        return {
            key: None if rng.random() < 0.25 else {"team": rng.choice(("a", "b", "ü\n", None)), "n": rng.choice((None, *range(100)))}
            for key in rng.sample(KEYS, rng.choice((1, 2, 5, 30)))
        }

    def commit(self):
        changes = self._random_changes()
        for key, row in changes.items():
            self.rows.pop(key, None)
            if row is not None:
                self.rows[key] = row["team"], row["n"]
            for view in self.views.values():
                view.note(self.rows)
        self.table_states.append(Counter((key, *row) for key, row in self.rows.items()))
        for table in self.tables:
            table.commit(changes)

    def abort(self):
        for table in self.tables:
            table.abort(self._random_changes())

    def cut(self):
        self.proxy.cut()

    def restart_subscriber(self):
        self._rng.choice(self.watchers).restart()

    def kill(self):
        self._servers.restart(self._rng.randrange(2))

    def replace(self):
        name = self._rng.choice(list(self.views))
        view = self.views[name]
        self._await_view(name)
        view.previous, view.current = view.current, 1 - view.current
        view.note(self.rows)
        self._define("CREATE OR REPLACE", name)

    def _await_view(self, name):
        self._execute(f"REFRESH MATERIALIZED VIEW {name}")
        self.views[name].previous = None

    def run(self, step_count, *, fault_count):
        rng = self._rng
        steps = rng.choices((self.commit, self.abort, self.cut, self.restart_subscriber), (12, 1, 1, 2), k=step_count)
        for fault in (self.kill, self.replace) * fault_count:
            steps.insert(rng.randrange(step_count // 5, step_count), fault)
        for step in steps:
            step()
            # The last watcher of each pair reads rarely, so that it falls behind.
            for number, watcher in enumerate(self.watchers):
                if number % 2 == 0 or rng.random() < 0.1:
                    watcher.read(0.005)
        for name in self.views:
            self._await_view(name)
        for watcher in self.watchers:
            deadline = Deadline()
            while not watcher.is_current:
                assert deadline.is_ahead, f"{watcher.name} has not reached its final rows"
                watcher.read(0.05)
        return sum((watcher.counts for watcher in self.watchers), Counter(connections=self.proxy.connection_count))


def check_histories(seeds, directory, *, step_count=120, fault_count=2):
    """Yield the counts of each history."""
    with Kafka(BROKER_SETTINGS | CLEANER) as kafka, Servers(kafka.bootstrap, directory) as servers:
        for seed in seeds:
            print(f"seed {seed}", flush=True)
            with ExitStack() as stack:
                counts = History(seed, servers, stack).run(step_count, fault_count=fault_count)
            yield counts


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--count", type=int, default=30)
    options = parser.parse_args()
    # The subscribers log each reconnect.
    logging.getLogger("odradek.sql").setLevel(logging.ERROR)
    with tempfile.TemporaryDirectory() as directory:
        for counts in check_histories(range(options.first, options.first + options.count), Path(directory)):
            print(dict(counts), flush=True)


if __name__ == "__main__":
    main()
