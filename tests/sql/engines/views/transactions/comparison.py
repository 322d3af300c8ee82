"""Compares views with whole transactions with a real database's result after each of its commits.

    python -m tests.sql.engines.views.transactions.comparison [--seed N] [--histories 4] [--database mysql] [--worker debezium]

Each history has its own connector and generated queries, and kills the Connect worker and a SQL server. Every SELECT and every committed
batch of a view's topic must have the result of a commit, in commit order.
"""

import argparse
import random
import tempfile
import threading
from collections import Counter
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import odradek.sql
from odradek.client.blocking import Admin
from odradek.testing import Kafka
from tests.connect.application import unharmed_application, with_limited_lock_waits
from tests.connect.differential.servers import DATABASES, WAIT_S, Worker, wait
from tests.sql.engines.views.transactions import workload
from tests.support.sql_server import BROKER_SETTINGS, ServerProcess

SQL_SETTINGS = {"session.timeout.ms": 6_000, "heartbeat.interval.ms": 1_000, "ksql.query.pull.forwarding.timeout.ms": WAIT_S * 1_000}


class Platform:
    def __init__(self, stack, database, worker, server_count, is_exactly_once):
        self._stack, self._directory = stack, Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.database = stack.enter_context(DATABASES[database]())
        self.kafka = stack.enter_context(Kafka(BROKER_SETTINGS | {"num.partitions": "3"}))
        settings = {"offset.flush.interval.ms": 5_000, "exactly.once.source.support": "enabled" if is_exactly_once else "disabled"}
        self.worker = stack.enter_context(Worker(worker, self.kafka.bootstrap, self._directory, settings))
        self.servers = [self._server(str(number)) for number in range(server_count)]

    def _server(self, name):
        return self._stack.enter_context(ServerProcess(self.kafka.bootstrap, self._directory / name, SQL_SETTINGS))

    def kill_server(self, rng):
        self.servers[index := rng.randrange(len(self.servers))].kill()
        self.servers[index] = self._server(rng.choice([str(index), f"empty-{rng.random()}"]))

    def has_topics(self, database, tables):
        with Admin(self.kafka.bootstrap) as admin:
            topics = admin.describe_topics(None).topics
        return topics.keys() >= {self.database.topic(database, table) for table in tables}

    def execute(self, statement, server=0):
        with odradek.sql.connect(self.servers[server].url, dialect="ksqldb") as sql:
            found = sql.execute(statement)
            return list(found), found.warnings

    def committed_batches(self, topic):
        return workload.committed_results(self.kafka.bootstrap, topic)


@contextmanager
def platform(database="postgres", worker="odradek", server_count=1, is_exactly_once=False):
    with ExitStack() as stack:
        yield Platform(stack, database, worker, server_count, is_exactly_once)


class History:
    def __init__(self, services, seed, view_count, has_repair):
        self._services, self._rng, self._name, self._has_repair = services, random.Random(seed), f"h{seed}", has_repair
        self._queries = {f"V{seed}_{number}": workload.query(self._rng) for number in range(view_count)}
        self._commits, self._selected = ({view: [] for view in self._queries} for _ in range(2))
        self._turn = threading.Lock()

    def run(self, rounds, has_kills=True):
        services, rng = self._services, self._rng
        services.database.run([f"CREATE DATABASE {self._name}"])
        with closing(with_limited_lock_waits(services.database.connect(self._name))) as connection, ExitStack() as stack:
            self._cursor = connection.cursor()
            self._start(stack)
            faults = dict(zip(rng.sample(range(rounds), 3), ("worker", "server", "truncate"), strict=True))
            for number in range(rounds):
                for _ in range(rng.randint(1, 8)):
                    self._commit(workload.transaction(rng))
                if has_kills or faults.get(number) == "truncate":
                    self._cause(faults.get(number))
                if number == rounds // 3:
                    self._replace()
                self._select()
        for view, commits in self._commits.items():
            wait(lambda view=view, last=commits[-1]: self._refreshed(view) == last, f"{view}: {self._queries[view]}")
        return self._check()

    def _start(self, stack):
        services, name = self._services, self._name
        for table in workload.TABLES:
            self._cursor.execute(f"CREATE TABLE {table} ({workload.COLUMNS})")
        self._commit(map(workload.first_rows, workload.TABLES))
        stack.enter_context(unharmed_application(services.database, name, workload.TABLES, self._turn))
        if services.worker.kind == "debezium":
            services.kafka.create_topic(f"{name}.transaction", partitions=1)
        config = {"topic.repair" if self._has_repair else "provide.transaction.metadata": "true"}
        config["value.converter"] = "org.apache.kafka.connect.json.JsonConverter"
        config["value.converter.schemas.enable"] = self._rng.choice(["true", "false"])
        services.worker.request("PUT", f"/connectors/{name}/config", services.database.connector(name, "views") | config)
        wait(self._write_during_snapshot, "the snapshot")
        for table in workload.TABLES[:2]:
            properties = f"KAFKA_TOPIC = '{services.database.topic(name, table)}', FORMAT = 'JSON', ENVELOPE = 'DEBEZIUM'"
            services.execute(f"CREATE TABLE {table} ({workload.COLUMNS}) WITH ({properties})")
        for view, query in self._queries.items():
            services.execute(f"CREATE MATERIALIZED VIEW {view} WITH (CONSISTENCY = 'TRANSACTION') AS {query}")
        for view in self._queries:
            self._refreshed(view)

    def _write_during_snapshot(self):
        for _ in range(10):
            self._commit(workload.transaction(self._rng))
        return self._services.has_topics(self._name, workload.TABLES)

    def _commit(self, statements):
        with self._turn:
            for statement in ("BEGIN", *statements, "COMMIT"):
                self._cursor.execute(statement)
        for view, query in self._queries.items():
            self._cursor.execute(query)
            self._commits[view].append(workload.result(self._cursor.fetchall()))

    def _replace(self):
        """Switch every third view to a new application with the same query, while the commits continue."""
        for view, query in list(self._queries.items())[::3]:
            self._services.execute(
                f"CREATE OR REPLACE MATERIALIZED VIEW {view} WITH (CONSISTENCY = 'TRANSACTION', FORCE = TRUE) AS {query}"
            )

    def _cause(self, fault):
        services = self._services
        if fault == "worker":
            services.worker.kill()
            services.worker.start()
            services.worker.check_tasks()
        elif fault == "server":
            services.kill_server(self._rng)
        elif fault == "truncate" and self._has_repair:
            self._commit(["TRUNCATE orders"])

    def _select(self, views=None):
        for view in views or self._queries:
            rows, _ = self._services.execute(f"SELECT * FROM {view}", self._rng.randrange(len(self._services.servers)))
            self._selected[view].append(workload.result(rows))

    def _refreshed(self, view):
        self._services.execute(f"REFRESH MATERIALIZED VIEW {view}")
        self._select([view])
        return self._selected[view][-1]

    def _check(self):
        services, counts = self._services, Counter()
        services.worker.request("DELETE", f"/connectors/{self._name}")
        for view, query in self._queries.items():
            batches = services.committed_batches(view)
            workload.check_order(self._selected[view], self._commits[view], f"SELECT of {view}, {query}")
            workload.check_order(batches, self._commits[view], f"topic {view}, {query}")
            counts.update(views=1, reads=len(self._selected[view]), batches=len(batches))
            services.execute(f"DROP MATERIALIZED VIEW {view}")
        services.execute("DROP TABLE accounts; DROP TABLE orders")
        return counts


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=random.getrandbits(24))
    parser.add_argument("--histories", type=int, default=4)
    parser.add_argument("--views", type=int, default=10, help="in each history")
    parser.add_argument("--servers", type=int, default=2)
    parser.add_argument("--database", choices=DATABASES, default="postgres")
    parser.add_argument("--worker", choices=("odradek", "debezium"), default="odradek")
    parser.add_argument("--exactly-once", action="store_true")
    options = parser.parse_args()
    with platform(options.database, options.worker, options.servers, options.exactly_once) as services:
        for seed in range(options.seed, options.seed + options.histories):
            history = History(services, seed, options.views, has_repair=options.worker == "odradek" and seed % 2)
            print(f"seed {seed}:", dict(history.run(rounds=60)), flush=True)


if __name__ == "__main__":
    main()
