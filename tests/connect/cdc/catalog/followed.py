"""A database that a source with `table.catalog=true` captures, and a reader of its topics that uses only the catalog and the barrier."""

import asyncio
from collections import Counter
from contextlib import closing
from itertools import count

import psycopg
import pymysql

from odradek.changes.catalog import Catalog, catalog_topic
from odradek.changes.source_config import WHOLE_DATABASE, parse_url, source_config
from odradek.client import Admin, Consumer, Producer, TopicPartition
from odradek.client.history.source_barrier import READING, await_barrier
from odradek.connect.cdc.repair.missing_value_encoding import decoded_constant
from odradek.connect.cdc.repair.topics import next_records
from odradek.connect.converters.choice import converter_for
from tests.support.polling import wait_until

numbers = count()


class Followed:
    def __init__(self, server, bootstrap, worker, registry_url):
        self.server, self.bootstrap, self.worker = server, bootstrap, worker
        self.name, self.is_postgres = f"shop{next(numbers)}", "postgresql" in server.jdbc_url
        self.schema = "public" if self.is_postgres else self.name
        self.connector_class = "postgres-changes" if self.is_postgres else "mysql-changes"
        avro = {"value.converter": "io.confluent.connect.avro.AvroConverter", "value.converter.schema.registry.url": registry_url}
        self._converter = converter_for("value", avro, {})
        with closing(self._connect("postgres" if self.is_postgres else None)) as connection:
            connection.cursor().execute(f"CREATE DATABASE {self.name}")
        self.connection = self.connect()

    def _connect(self, database):
        if self.is_postgres:
            return psycopg.connect(host="127.0.0.1", port=self.server.port, user=self.server.user, dbname=database, autocommit=True)
        return pymysql.connect(host="127.0.0.1", port=self.server.port, user="root", database=database, autocommit=True, ssl_disabled=True)

    def connect(self):
        return self._connect(self.name)

    def sql(self, *statements):
        with closing(self.connection.cursor()) as cursor:
            for statement in statements:
                cursor.execute(statement)
            return [tuple(row) for row in cursor.fetchall()] if cursor.description else []

    def config(self, *, user=None, tables=None, scope=WHOLE_DATABASE, **more):
        kind = "postgresql" if self.is_postgres else "mysql"
        url = parse_url(f"{kind}://{user or self.server.user}@127.0.0.1:{self.server.port}/{self.name}")
        listed = tables and [(self.schema, table) for table in tables]
        return source_config(url, self.name, "test", listed, scope=scope) | {name.replace("_", "."): text for name, text in more.items()}

    def plain_config(self):
        """That of a connector without a catalog."""
        address = {"database.hostname": "127.0.0.1", "database.port": str(self.server.port), "database.user": self.server.user}
        postgres = {"database.dbname": self.name, "slot.name": self.name}
        mysql = {"database.include.list": self.name, "database.server.id": "99"}
        return {"connector.class": self.connector_class, "topic.prefix": self.name, **address, **(postgres if self.is_postgres else mysql)}

    def check(self, **options):
        status, body = self.worker(f"POST /connector-plugins/{self.connector_class}/config/check", self.config(**options))
        assert status == 200, body
        return body

    def reconfigure(self, **options):
        status, body = self.worker(f"PUT /connectors/{self.name}/config", self.config(**options))
        assert status in (200, 201), body

    def start(self, **options):
        self.reconfigure(**options)
        wait_until(lambda: self._is_running() and self.catalog().source, "the catalog")

    def stop(self):
        self.worker(f"PUT /connectors/{self.name}/stop")
        wait_until(lambda: not self.worker(f"GET /connectors/{self.name}/status")[1]["tasks"])
        if self.is_postgres:
            wait_until(lambda: not self.sql("SELECT 1 FROM pg_replication_slots WHERE active AND database = current_database()"))

    def resume(self):
        self.worker(f"PUT /connectors/{self.name}/resume")
        wait_until(self._is_running)

    def _is_running(self):
        tasks = self.worker(f"GET /connectors/{self.name}/status")[1].get("tasks", [])
        assert all(task["state"] != "FAILED" for task in tasks), tasks[0]["trace"]
        return bool(tasks)

    def records(self, topic):
        async def read():
            partition, records = TopicPartition(topic, 0), []
            async with Admin(self.bootstrap) as admin:
                if not (await admin.describe_topics([topic])).topics[topic].partitions:
                    return []
                ends = await admin.log_end_offsets([partition])
            async with Consumer(self.bootstrap, READING | {"isolation.level": "read_committed"}) as consumer:
                await consumer.assign([partition])
                while batch := await next_records(consumer, ends):
                    records += batch
            return records

        return asyncio.run(read())

    def offsets_after(self, topic, record_count=None):
        """The end offsets after that many records, or after all. The marker of their last transaction has an offset too."""
        return (self.records(topic)[:record_count][-1].offset + 2,)

    def catalog(self):
        catalog = Catalog()
        for record in self.records(catalog_topic(self.name)):
            catalog.apply(record.key, record.value)
        return catalog

    def barrier(self):
        async def wait():
            async with Producer(self.bootstrap) as producer, Consumer(self.bootstrap, READING) as consumer:
                waiting = asyncio.create_task(await_barrier(producer, consumer, self.name))
                while not (await asyncio.wait([waiting], timeout=1))[0]:
                    await asyncio.to_thread(self._is_running)
                waiting.result()

        asyncio.run(asyncio.wait_for(wait(), 90))

    def settled(self):
        """The catalog's tables by name, once they have everything that was committed."""

        def tables():
            assert self._is_running()
            found = self.catalog().tables.values()
            return not any(table.is_settling for table in found) and [{table.name: table for table in found}]

        self.barrier()
        return wait_until(tables, "the repairs")[0]

    def topic_rows(self, table):
        latest = {record.key: record for record in self.records(table.topic)}
        rows = Counter()
        missing = {column.field: decoded_constant(column.missing_value) for column in table.columns if not column.problem}
        for record in latest.values():
            event = self._converter.read(table.topic, record.value, record.headers)[0]
            if event and event["after"]:
                rows[tuple(event["after"].get(field, value) for field, value in missing.items())] += 1
        return rows

    def assert_equal(self, *names):
        tables, quote = self.settled(), '"' if self.is_postgres else "`"
        for name in names:
            table = tables[name]
            assert table.status == "ready", (name, table.problem)
            columns = ", ".join(f"{quote}{column.name}{quote}" for column in table.columns if not column.problem)
            expected = self.sql(f"SELECT {columns} FROM {'ONLY' if table.children else ''} {quote}{name}{quote}")
            assert self.topic_rows(table) == Counter(expected), name
        return tables
