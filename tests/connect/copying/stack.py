"""A running platform with real databases, and pairs of a followed database and its copy."""

import asyncio
import itertools
import os
import tempfile
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property

import httpx
import psycopg
import pymysql

from odradek.client import Admin, TopicPartition
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from tests.sql.runtime.followed.comparison import Command
from tests.support.database_server import DatabaseServer
from tests.support.polling import eventually, wait_until

WAIT_S = int(os.environ.get("ODRADEK_SINK_WAIT_S", 240))
CLEANING = ("log.initial.task.delay.ms=0", "log.cleaner.backoff.ms=500")
NUMBERS = itertools.count(1)


class Database:
    def __init__(self, server, kind, name):
        self.kind, self.name, self._server = kind, name, server
        with self.connect("postgres" if kind == "postgresql" else None) as connection:
            connection.cursor().execute(f"CREATE DATABASE {name}" + ("" if kind == "postgresql" else " CHARACTER SET utf8mb4"))
        self.connection = self.connect(name)
        self.url = f"{kind}://{server.user}@127.0.0.1:{server.port}/{name}"

    def connect(self, name):
        address = {"host": "127.0.0.1", "port": self._server.port, "user": self._server.user, "autocommit": True}
        if self.kind == "postgresql":
            return psycopg.connect(**address, dbname=name, options="-c TimeZone=UTC", prepare_threshold=None)
        return pymysql.connect(**address, database=name, init_command="SET time_zone = '+00:00'")

    def run(self, *statements):
        """Return the rows of the last one."""
        with self.connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
            return list(cursor.fetchall()) if cursor.description else None

    def rows(self, query):
        """In any order. A query that fails gives its error, because the sink may have yet to create or alter the table."""
        try:
            return sorted(self.run(query), key=repr)
        except (psycopg.ProgrammingError, pymysql.ProgrammingError, pymysql.OperationalError) as error:
            return str(error)


class Stack:
    def __init__(self, directory, resources):
        ports = ("port", "registry-port", "connect-port", "sql-port", "postgres-port")
        self.node = Command(directory, ["up", f"--data={directory}/node", *(f"--set={setting}" for setting in CLEANING)], ports)
        self.bootstrap = f"127.0.0.1:{self.node.ports['port']}"
        self.connect = resources.enter_context(httpx.Client(base_url=f"http://127.0.0.1:{self.node.ports['connect-port']}", timeout=WAIT_S))
        self._resources, self._servers = resources, {}

    def start(self):
        self.node.start()

        def is_ready():
            with suppress(psycopg.Error):
                return self.sql("SHOW CONNECTORS") is not None

        wait_until(is_ready, "the platform", timeout_s=WAIT_S)

    def sql(self, statement):
        address = {"host": "127.0.0.1", "port": self.node.ports["postgres-port"], "user": "tester", "dbname": "standard"}
        with psycopg.connect(**address, autocommit=True, options="-c TimeZone=UTC") as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def records(self, topic):
        async def read():
            async with Admin(self.bootstrap) as admin:
                reader, described = PartitionReader(admin.requester, WAIT_S), (await admin.describe_topics([topic])).topics[topic]
                ends = await reader.ends([TopicPartition(topic, index) for index in described.partitions])
                plan = ReadingPlan({partition: OffsetRange(0, end) for partition, end in ends.items()})
                return [record async for batches in reader.read(plan) for record in batches.records()]

        return asyncio.run(read())

    def record_keys(self, topic):
        return {record.key for record in self.records(topic)}

    def database(self, kind):
        if kind not in self._servers:
            self._servers[kind] = self._resources.enter_context(DatabaseServer(kind))
        database = Database(self._servers[kind], kind, f"db{next(NUMBERS)}")
        self._resources.callback(database.connection.close)
        return database

    @contextmanager
    def following(self, source, options=""):
        self.sql(f"CREATE SOURCE {source.name} FROM '{source.url}' {options}")
        try:
            yield
        finally:
            self.sql(f"DROP SOURCE {source.name} CASCADE")

    def sink(self, relation, target, options=""):
        name = f"copy{next(NUMBERS)}"
        self.sql(f"CREATE SINK {name} FROM {relation} INTO '{target.url}' {options}")
        return Sink(self, name)


class Sink:
    def __init__(self, stack, name):
        self.name, self._stack = name, stack

    @cached_property
    def path(self):
        names = self._stack.connect.get("/connectors").json()
        return "/connectors/" + next(name for name in names if name == self.name or name.startswith(f"{self.name}-"))

    def status(self):
        return self._stack.connect.get(f"{self.path}/copy").raise_for_status().json()

    def await_status(self, phase, problem=""):
        """`problem` is a part of the expected one."""

        def summary():
            status = self.status()
            return status["phase"], problem if problem and problem in status["problem"] else status["problem"]

        eventually(summary, (phase, problem), timeout_s=WAIT_S)

    def await_pause(self):
        eventually(lambda: self._stack.connect.get(f"{self.path}/status").json()["tasks"][0]["state"], "PAUSED", timeout_s=WAIT_S)

    def start_job(self, kind, tables=()):
        return self._stack.connect.post(f"{self.path}/copy/{kind}", json={"tables": list(tables)}).raise_for_status().json()["id"]

    def job(self, kind, tables=()):
        job_id = self.start_job(kind, tables)

        def ended():
            job = self.status()["job"]
            return job if job and job["id"] == job_id and job["state"] not in ("waiting", "running") else None

        return wait_until(ended, f"the sink's {kind}", timeout_s=WAIT_S)

    def differences(self, kind="verify"):
        """By relation, the missing, extra and different rows, or the problem."""
        job = self.job(kind)
        assert job["state"] == "done", job
        found = {table["relation"]: table["problem"] or (table["missing"], table["extra"], table["different"]) for table in job["tables"]}
        return {relation: result for relation, result in found.items() if result != (0, 0, 0)}

    def await_equal(self, source, target, *queries):
        """A query can be a pair, for the source and for the target."""
        for query in queries:
            of_source, of_target = (query, query) if isinstance(query, str) else query
            expected = source.rows(of_source)
            assert isinstance(expected, list), expected
            try:
                eventually(lambda text=of_target: target.rows(text), expected, timeout_s=WAIT_S)
            except AssertionError as error:
                error.add_note(str(self.status()))
                raise


@contextmanager
def running_stack():
    with tempfile.TemporaryDirectory() as directory, ExitStack() as resources:
        stack = Stack(directory, resources)
        try:
            stack.start()
            yield stack
        finally:
            stack.node.stop()
