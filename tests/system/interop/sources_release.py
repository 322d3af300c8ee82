"""Record a followed PostgreSQL database and its views (since format 7), for `test_sources_releases.py`.

    python -m tests.system.interop.sources_release CHECKOUT COMMIT

The archive includes PostgreSQL's data directory, with the slot, the publications and the event triggers that the release created.
Since format 8, it also has stacked views, a sink and a mirror. Since format 9, it has `CREATE SINK` of a table and of a view.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import ClassVar

import httpx
import psycopg

import odradek.sql
from tests.support.database_server import DatabaseServer, _postgresql_directory
from tests.support.polling import eventually
from tests.system.interop.processing_release import WAIT_S, Processing

RELEASES = Path(__file__).parent / "releases" / "sources"
SERVERS = ("registry", "connect", "sql")
TABLES = """
    CREATE EXTENSION citext;
    CREATE TYPE stage AS ENUM ('new', 'paid', 'delivered');
    CREATE TABLE customers (email citext, id int PRIMARY KEY, country char(3), notes text);
    ALTER TABLE customers ALTER notes SET STORAGE EXTERNAL;
    INSERT INTO customers VALUES ('Ada@Example.org', 1, 'CZ', repeat('long ', 1000)), ('bo@example.org', 2, 'PL', NULL);
    CREATE TABLE orders (id int PRIMARY KEY, customer int, stage stage, price numeric(8, 2), placed timestamp);
    INSERT INTO orders SELECT n, 1 + n % 2, 'new', n * 1.25, '2024-02-29 01:02:03.456789' FROM generate_series(1, 6) AS n;
    CREATE TABLE log (line text);
    ALTER TABLE log REPLICA IDENTITY FULL;
    INSERT INTO log VALUES ('same'), ('same'), ('other')
"""
STORED_CHANGES = (
    "UPDATE orders SET stage = 'paid' WHERE id < 3; UPDATE orders SET stage = 'delivered' WHERE id = 3; DELETE FROM orders WHERE id = 6",
    "ALTER TABLE orders ADD COLUMN coupon text DEFAULT 'none'",
    "INSERT INTO log VALUES ('same')",
    # 0.5.0 leaves this default unpublished, because only views read the table.
    "ALTER TABLE customers ADD COLUMN tier int DEFAULT 3",
)
VIEWS = {
    "revenue": "SELECT c.id, sum(o.price) AS total, count(*) AS n FROM shop.orders o JOIN shop.customers c ON c.id = o.customer GROUP BY 1",
    "settled": "SELECT id, placed FROM shop.orders WHERE stage > 'new'",
    "ada": "SELECT id, length(notes) AS size FROM shop.customers WHERE email = 'ADA@example.org' AND country = 'CZ'",
    "repeats": "SELECT line, count(*) AS n FROM shop.log GROUP BY line",
}
# Each reads the previous one.
STACKED_VIEWS = {
    "regulars": "SELECT id, total FROM revenue WHERE n > 1",
    "summary": "SELECT count(*) AS customers, sum(total) AS total FROM regulars",
}
# For each `CREATE SINK`: its relation, its table in the target, and the query that gives the same rows in the database.
SQL_SINKS = {
    "customers_sink": ("shop.customers", "customers", "SELECT id, email::text, notes, tier FROM customers"),
    "revenue_sink": ("revenue", "revenue", VIEWS["revenue"].replace("shop.", "")),
}
SINK = "orders-copy"
ORDERS_TOPIC = "shop.public.orders"
AVRO = "io.confluent.connect.avro.AvroConverter"
SINK_CONFIG = {
    "connector.class": "debezium-jdbc-sink",
    "topics": ORDERS_TOPIC,
    "key.converter": AVRO,
    "value.converter": AVRO,
    "table.name.format": "orders",
    "insert.mode": "upsert",
    "primary.key.mode": "record_key",
    "delete.enabled": "true",
    "schema.evolution": "basic",
}


class StoredPostgres(DatabaseServer):
    """A server that starts from the data directory `stored`, if that exists."""

    def __init__(self, stored):
        super().__init__("postgresql")
        self._stored = stored

    @property
    def url(self):
        return f"postgresql://{self.user}@127.0.0.1:{self.port}/postgres"

    @property
    def sink_url(self):
        return self.url.removesuffix("postgres") + "copies"

    @property
    def sink_connection(self):
        return {"connection.url": f"jdbc:postgresql://127.0.0.1:{self.port}/copies", "connection.username": self.user}

    def installed_version(self):
        """The major version, as in the file PG_VERSION."""
        output = subprocess.check_output([_postgresql_directory() / "postgres", "--version"], text=True)
        return output.split()[2].partition(".")[0]

    def stop_and_store(self):
        self._process.send_signal(signal.SIGINT)
        self._process.wait()
        shutil.copytree(self._directory / "data", self._stored, ignore=shutil.ignore_patterns("postmaster.opts"))

    def _run(self, command):
        """Copies the stored directory in place of `initdb`."""
        if not self._stored.exists():
            super()._run(command)
            return
        data = shutil.copytree(self._stored, self._directory / "data")
        data.chmod(0o700)
        for path in (data, *data.rglob("*")):
            os.chown(path, self._account.pw_uid, self._account.pw_gid)


class Sources(Processing):
    # The stored events are old, so a topic and its mirrored copy would be compacted at different times.
    settings: ClassVar = Processing.settings | {"log.cleaner.enable": "false"}

    def sql(self):
        return odradek.sql.connect(f"http://127.0.0.1:{self.sql_port}", dialect="standard")

    def connectors(self):
        return set(httpx.get(f"{self.connect}/connectors", timeout=WAIT_S).json())

    def has_pipeline(self):
        """Whether there are stacked views, a sink and a mirror."""
        return SINK in self.connectors()

    def sql_sink_connectors(self):
        return {name for name in self.connectors() if "-sink-" in name}

    def call_connector(self, method, action, body=None, name=None):
        """The default is the source's connector."""
        if name is None:
            (name,) = self.connectors() - {SINK} - self.sql_sink_connectors()
        return httpx.request(method, f"{self.connect}/connectors/{name}/{action}", json=body, timeout=WAIT_S).raise_for_status()

    def stop_connector(self, name):
        self.call_connector("PUT", "stop", name=name)
        eventually(lambda: self.call_connector("GET", "status", name=name).json()["tasks"], [], WAIT_S)

    def check(self, database):
        """Wait until every table and view has the database's rows, without warnings."""
        tables = database.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'public'")
        queries = {f"shop.{table}": f"SELECT * FROM {table}" for (table,) in tables} | VIEWS
        if self.has_pipeline():
            definitions = ", ".join(f"{name} AS ({query})" for name, query in (VIEWS | STACKED_VIEWS).items())
            queries |= {name: f"WITH {definitions} SELECT * FROM {name}" for name in STACKED_VIEWS}
        with self.sql() as sql:
            for name, query in queries.items():
                expected = sorted(database.execute(query.replace("shop.", "")))
                eventually(lambda name=name: _rows_or_problem(sql, name), expected, WAIT_S)

    def check_sink(self, server, database):
        query = "SELECT id, customer, price, placed, coupon FROM orders ORDER BY id"
        _wait_for_copy(server, query, database.execute(query).fetchall())

    def put_sql_sinks(self, server):
        """Create the sinks, or give the stored ones the server's new port."""
        with self.sql() as sql:
            for name, (relation, _, _) in SQL_SINKS.items():
                sql.execute(f"CREATE OR REPLACE SINK {name} FROM {relation} INTO '{server.sink_url}'")

    def check_sql_sinks(self, server, database):
        for _, table, query in SQL_SINKS.values():
            expected = database.execute(f"{query} ORDER BY 1")
            columns = ", ".join(column.name for column in expected.description)
            _wait_for_copy(server, f"SELECT {columns} FROM {table} ORDER BY 1", expected.fetchall())
        with self.sql() as sql:
            eventually(lambda: [row[3] for row in sql.execute("SHOW SINKS")], ["RUNNING"] * len(SQL_SINKS), WAIT_S)

    def change_records(self, topic=ORDERS_TOPIC, *, check=True):
        output = self.run(f"consume {topic} -e -o json -b {self.bootstrap} --registry {self.registry}", check=check)
        return [json.loads(line) for line in output.splitlines()]

    def events(self, topic=ORDERS_TOPIC):
        """Empty if the topic does not exist yet."""
        return [record["value"] for record in self.change_records(topic, check=False)]

    def mirror_orders(self):
        """Run the mirror until it has each event exactly once."""
        with self.started(f"mirror run --from a={self.bootstrap} --to b={self.bootstrap} --topics {ORDERS_TOPIC}"):
            eventually(lambda: self.events(f"a.{ORDERS_TOPIC}"), self.events(), WAIT_S)


def _wait_for_copy(server, query, expected):
    with psycopg.connect(server.sink_url, autocommit=True) as copies:

        def rows():
            with suppress(psycopg.errors.UndefinedTable, psycopg.errors.UndefinedColumn):
                return copies.execute(query).fetchall()

        eventually(rows, expected, WAIT_S)


def _rows_or_problem(sql, name):
    try:
        result = sql.execute(f"SELECT * FROM {name}")
        rows = sorted(map(tuple, result))
    except odradek.sql.SqlError as error:
        return error.message
    return result.warnings or rows


def main(checkout, name):
    with tempfile.TemporaryDirectory() as text, StoredPostgres(Path(text) / "postgres") as server:
        platform = Sources(checkout.resolve() / "src", Path(text))
        with platform.up(*SERVERS), psycopg.connect(server.url, autocommit=True) as database, platform.sql() as sql:
            database.execute(TABLES)
            sql.execute("SET 'session.timeout.ms' = '6000'")
            sql.execute(f"CREATE SOURCE shop FROM '{server.url}'")
            for view, query in (VIEWS | STACKED_VIEWS).items():
                sql.execute(f"CREATE MATERIALIZED VIEW {view} AS {query}")
            database.execute("CREATE DATABASE copies")
            platform.call_connector("PUT", "config", SINK_CONFIG | server.sink_connection, SINK)
            platform.put_sql_sinks(server)
            platform.check(database)
            for change in STORED_CHANGES:
                database.execute(change)
            platform.check(database)
            platform.check_sink(server, database)
            platform.check_sql_sinks(server, database)
            platform.mirror_orders()
            # They must not connect to this port again, which may belong to another program when the archive is opened.
            for connector in platform.connectors():
                platform.stop_connector(connector)
        server.stop_and_store()
        platform.archive(RELEASES / f"{name}.tar.xz")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
