"""Generated queries through each entry point, with no option. Each read equals PostgreSQL and DuckDB, or fails. A notice is neither.

The producers use librdkafka's partitioner, the numbers are too long for a double, some records are unreadable, and the server is killed.
"""

import json
import os
import random
import re
from collections import Counter
from contextlib import ExitStack, closing
from decimal import Decimal

import duckdb
import psycopg
import pytest
from confluent_kafka import Producer

import odradek.sql
from odradek.cli.main import main
from odradek.testing import Kafka
from tests.sampling import random_seed
from tests.sql.standard.pipelines import CUSTOMERS, ORDER_COLUMNS, ORDERS, UNREADABLE, Pipelines, order_json, values_of
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.sql_server import BROKER_SETTINGS, ServerProcess

pytestmark = pytest.mark.timeout(900)

HISTORY_COUNT = int(os.environ.get("SQL_PIPELINE_HISTORIES", 1))
QUERY_COUNT = int(os.environ.get("SQL_PIPELINE_QUERIES", 6))
# These shorten the wait for a killed server, and change no result.
TIMING = {"session.timeout.ms": "6000", "heartbeat.interval.ms": "500"}
DECLARATIONS = f"""
CREATE STREAM orders ({ORDERS.replace("customer text", "customer text KEY")}) WITH (KAFKA_TOPIC = 'orders', VALUE_FORMAT = 'JSON');
CREATE TABLE customers ({CUSTOMERS}) WITH (KAFKA_TOPIC = 'customers', VALUE_FORMAT = 'JSON');
"""


class Failed(Exception):
    pass


class Oracles:
    def __init__(self, postgres):
        self._connections = postgres, duckdb.connect()
        self.execute("DROP TABLE IF EXISTS orders; DROP TABLE IF EXISTS customers")
        self.execute(f"CREATE TABLE orders ({ORDERS}); CREATE TABLE customers ({CUSTOMERS})")

    def execute(self, statement):
        for connection in self._connections:
            connection.execute(statement)

    def results(self, query):
        """The rows of each oracle that does not fail. An optimizer decides whether a row that is filtered out causes an overflow."""
        found = []
        for connection in self._connections:
            try:
                found.append(Counter(connection.execute(query).fetchall()))
            except psycopg.DataError, duckdb.DataError:
                continue
        return found

    def close(self):
        self._connections[1].close()


class Platform:
    """Each read returns the rows and the notices, or raises Failed."""

    def __init__(self, stack, directory, capfd):
        self._stack, self._directory, self._capfd = stack, directory, capfd
        self.kafka = stack.enter_context(Kafka(BROKER_SETTINGS))
        self.kafka.create_topic("orders", partitions=3)
        self.kafka.create_topic("customers", partitions=3, settings={"cleanup.policy": "compact"})
        self._producer = stack.enter_context(Producer({"bootstrap.servers": self.kafka.bootstrap}))
        self._start()

    def _start(self):
        self._port = free_port()
        words = ["--postgres-port", str(self._port)]
        self._server = self._stack.enter_context(ServerProcess(self.kafka.bootstrap, self._directory / "state", TIMING, words))

    def kill(self):
        self._server.kill()
        self._start()

    def send(self, topic, records):
        for key, value in records:
            self._producer.produce(topic, value, key=key)
        assert self._producer.flush(60) == 0

    def apply(self, text):
        (folder := self._directory / "folder").mkdir(exist_ok=True)
        (folder / "shop.sql").write_text(text)
        if main(["apply", str(folder), "-b", self.kafka.bootstrap, "--sql", self._server.url, "--yes"]) != 0:
            raise Failed(self._capfd.readouterr().err)

    def port(self, query):
        notices = []
        with psycopg.connect(host="127.0.0.1", port=self._port, user="ada", dbname="shop", autocommit=True) as connection:
            connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
            try:
                return connection.execute(query).fetchall(), notices
            except psycopg.Error as error:
                raise Failed(str(error)) from None

    def library(self, query):
        with odradek.sql.connect(self._server.url) as connection:
            return read(connection, query)

    def shell(self, query):
        self._capfd.readouterr()
        status, output = main(["sql", "--server", self._server.url, "-o", "json", "-e", query]), self._capfd.readouterr()
        if status != 0:
            raise Failed(output.err)
        rows = [json.loads(line, parse_float=Decimal).values() for line in output.out.split("\n") if line]
        return list(map(tuple, rows)), [line for line in output.err.splitlines() if line.startswith("warning")]

    def view(self, name):
        return self.library(f"REFRESH MATERIALIZED VIEW {name}; SELECT * FROM {name}")


def read(connection, query):
    try:
        result = connection.execute(query)
        return list(map(tuple, result)), result.warnings
    except odradek.sql.SqlError as error:
        raise Failed(str(error)) from None


def with_limit_first(query):
    """Both oracles compute the columns of the rows that a LIMIT then omits, so they fail if such a row overflows."""
    limited = re.fullmatch(r"SELECT (.*?) (FROM orders o .*) (ORDER BY o\.id DESC LIMIT \d+)", query)
    if limited is None:
        return query
    columns, rows, limit = limited.groups()
    return f"SELECT {columns} {rows} AND o.id IN (SELECT o.id {rows} {limit})"


class History:
    def __init__(self, rng, platform, oracles):
        self._rng, self._platform, self._oracles = rng, platform, oracles
        self._generator = Pipelines(rng)
        self.outcomes = Counter()
        self.failures = []
        self.customers, self.orders = self._generator.customers(), []
        self.views = {f"v{number}": self._generator.query() for number in range(QUERY_COUNT)}
        self.streams = {f"s{number}": self._generator.stream_query() for number in range(max(1, QUERY_COUNT // 5))}

    def write_customers(self):
        records = [(name, json.dumps({"region": region, "discount": discount})) for name, region, discount in self.customers]
        self._platform.send("customers", records)
        self._oracles.execute(f"INSERT INTO customers VALUES {values_of(self.customers)}")

    def write_orders(self, *, has_unreadable=False):
        orders = self._generator.orders(20)
        records = [(order[1], order_json(order)) for order in orders]
        if has_unreadable:
            records.insert(self._rng.randrange(len(records)), ("ada", self._rng.choice(UNREADABLE)))
        self._platform.send("orders", records)
        self._oracles.execute(f"INSERT INTO orders VALUES {values_of(orders)}")
        self.orders += orders

    def apply_definitions(self):
        """A stream that selects its key twice is rejected, so follow that error's remedy."""
        views = "\n".join(f"CREATE MATERIALIZED VIEW {name} AS {query};" for name, query in self.views.items())
        streams = "\n".join(f"CREATE STREAM {name} AS {query};" for name, query in self.streams.items())
        try:
            self._platform.apply(f"{DECLARATIONS}\n{views}\n{streams}")
        except Failed as error:
            if "use AS_VALUE" not in str(error):
                raise
            corrected = streams.replace(", o.customer AS c2", ", AS_VALUE(o.customer) AS c2")
            self._platform.apply(f"{DECLARATIONS}\n{views}\n{corrected}")

    def compare(self, entry_point, query, run, argument):
        expected = self._oracles.results(query)
        try:
            rows, notices = run(argument)
        except Failed as error:
            self.outcomes[entry_point, "failed" if len(expected) == 2 else "failed, as an oracle"] += 1
            if len(expected) == 2:
                self.failures.append(f"{entry_point}: {query}: {error}")
            return
        expected = expected or self._oracles.results(with_limit_first(query))
        assert expected, f"{entry_point} returned rows, but both oracles fail: {query}"
        assert ([Counter(rows)] * len(expected), notices) == (expected, []), (entry_point, query)
        self.outcomes[entry_point, "equal"] += 1

    def compare_queries(self, clients, count):
        for query in (self._generator.query() for _ in range(count)):
            for name, run in clients.items():
                self.compare(name, query, run, query)

    def compare_views(self):
        for name, query in self.views.items():
            self.compare("apply: view", query, self._platform.view, name)

    def compare_streams(self):
        for name, query in self.streams.items():
            self.compare("apply: stream", query, self._complete_stream, name)

    def _complete_stream(self, name):
        """A stream has no REFRESH, and only grows. So wait until it is long enough, or fails."""
        expected = self._oracles.results(self.streams[name])

        def complete_result():
            rows, notices = self._platform.port(f"SELECT c0, c1, c2, c3 FROM {name}")
            return any(len(rows) >= result.total() for result in expected) and (rows, notices)

        return wait_until(complete_result, timeout_s=120)

    def compare_scripts(self, path, capfd):
        """A script cannot print rows, so it asserts those of the oracles. Only a failed assertion is a wrong result."""
        inserts = f"INSERT INTO customers VALUES {values_of(self.customers)};"
        inserts += f"INSERT INTO orders ({', '.join(ORDER_COLUMNS)}) VALUES {values_of(self.orders)};"
        for query in self.views.values():
            expected = self._oracles.results(query)
            if len(expected) < 2 or not expected[0]:
                continue
            assert expected[0] == expected[1], query
            view = f"CREATE MATERIALIZED VIEW v AS {query};\nASSERT ROWS v VALUES {values_of(expected[0].elements())};"
            path.write_text("\n".join([DECLARATIONS, inserts, view]))
            capfd.readouterr()
            assert main(["sql", "test", str(path)]) == 0, (query, capfd.readouterr())
            self.outcomes["sql test", "equal"] += 1


@pytest.mark.parametrize("number", range(HISTORY_COUNT))
def test_each_read_equals_both_oracles_or_fails(oracle, tmp_path, capfd, number):
    with ExitStack() as stack:
        platform, oracles = Platform(stack, tmp_path, capfd), stack.enter_context(closing(Oracles(oracle)))
        history = History(random.Random(random_seed()), platform, oracles)
        history.write_customers()
        history.write_orders()
        history.apply_definitions()
        embedded = odradek.sql.connect(bootstrap=platform.kafka.bootstrap, settings={"state.dir": str(tmp_path / "embedded")})
        stack.enter_context(embedded)
        clients = {
            "port": platform.port,
            "library": platform.library,
            "shell": platform.shell,
            "embedded": lambda text: read(embedded, text),
        }
        history.compare_views()

        history.write_orders(has_unreadable=True)
        history.compare_queries(clients, 1)
        history.compare_views()
        with pytest.raises(Failed) as unreadable:
            platform.port("SELECT sum(amount) FROM orders")
        history.write_orders()
        platform.kill()
        platform.library(re.search(r"ALTER STREAM orders SKIP .*?;", str(unreadable.value))[0])
        history.write_orders()

        # The failures so far include those of the unreadable record.
        before = history.outcomes.copy()
        history.failures.clear()
        history.compare_queries(clients, QUERY_COUNT)
        history.compare_views()
        history.compare_streams()
        history.compare_scripts(tmp_path / "script.sql", capfd)

    with capfd.disabled():
        print(f"\n{sorted(history.outcomes.items())}", *history.failures, sep="\n")
    # A platform that fails every read would pass the comparisons.
    after = history.outcomes - before
    assert sum(count for (_, outcome), count in after.items() if outcome == "failed") <= after.total() / 3
