"""Each kind of copy without a broker. `apply` restarts it and returns its warnings, and `rows` has the columns `id` and `v`."""

import asyncio
from itertools import groupby
from types import SimpleNamespace
from uuid import uuid4

from odradek.base.identifiers import TopicPartition
from odradek.connect.connectors.jdbc.debezium_sink import DebeziumJdbcSink, DebeziumSinkSettings
from odradek.connect.converters.json_converter import LenientValues
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.harness import SinkRun
from odradek.connect.plugin.settings import settings_from
from odradek.records.record import Record
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.columnar.space import CopySpace
from odradek.sql.engines.views.problems import total_counts, warnings_of
from odradek.sql.engines.views.sources import declared
from odradek.sql.errors import IncompleteChange
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.serving.reads.declared_source import DeclaredSource
from odradek.streams.runtime.positions.offset_metadata import encode_offset_metadata
from odradek.tables.copy_audit import WARNING_PROPERTY
from odradek.tables.log_position import LogPosition
from tests.connect.connectors.test_jdbc import database_at
from tests.iceberg.test_keyed_tables import Writer
from tests.sql.engines.views.circuits import RunningView
from tests.sql.language.formats.test_debezium import table
from tests.tables.test_layout import raw


def _source(kind):
    return table(f"id BIGINT PRIMARY KEY, v {kind}").catalog.sources["T"]


class View:
    def __init__(self, kind):
        self._view = RunningView("SELECT id, v FROM t", sources=lambda _: declared(_source(kind)))

    def apply(self, records):
        for partition, run in groupby(records, lambda one: one.partition):
            self._view.waiting["t", partition] += run
            while self._view.step(restarts=True):
                pass
        return "\n".join(
            warnings_of(total_counts(encode_offset_metadata(-1, one.context.offset_metadata) for one in self._view.tasks.values()))
        )

    def rows(self):
        return self._view.rows()


class Query:
    def __init__(self, kind):
        self._source, self._records = _source(kind), []

    def apply(self, records):
        self._records += records
        topics = SimpleNamespace(
            table_records=lambda *_: [self._records], appended=lambda _: (), partition_count=lambda _: 2, short_id=lambda _: ""
        )
        try:
            batches = DeclaredSource(self._source, None, topics, Formats(), None, run := Run(), CopySpace())._captured_rows({}, [0, 1])
            self._rows = [row for batch in batches for row in zip(*(array.to_pylist() for array in batch.arrays), strict=True)]
        except IncompleteChange as error:
            return str(error)
        return "\n".join(run.warnings())

    def rows(self):
        return self._rows


class Iceberg:
    def __init__(self, folder, **properties):
        self._folder, self._properties = folder, properties

    def apply(self, records):
        self.writer = writer = Writer(self._folder, has_one_partition=False)
        writer.table.defaults |= self._properties
        tables = [
            raw([Record(timestamp=one.timestamp_ms, key=one.key, value=one.value, headers=one.headers)], one.partition) for one in records
        ]
        tables = [rows.set_column(1, rows.field(1), [[one.offset]]) for rows, one in zip(tables, records, strict=True)]
        writer.keeping._append(tables, writer.positions, {one.partition: LogPosition(one.offset + 1) for one in records})
        return writer.table.table.properties[WARNING_PROPERTY]

    def rows(self):
        return [(one["id"], one["v"]) for one in self.writer.values()]


class Jdbc:
    def __init__(self, url):
        self.table = f"copy_{uuid4().hex}"
        self.config = {
            "connection.url": url, "insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true",
            "schema.evolution": "basic", "collection.name.format": self.table,
        }  # fmt: skip

    def apply(self, records):
        asyncio.run(self._run(list(map(self.converted, records))))
        self.errors = [str(error) for _, error in self.context.reported]
        return asyncio.run(self._run([]))

    def converted(self, record):
        (key, key_schema), (value, schema) = (
            LenientValues().read("t", one, ()) if one else (None, None) for one in (record.key, record.value)
        )
        where = {"partition": record.partition, "offset": record.offset, "timestamp": record.timestamp_ms}
        return ConnectRecord(record.topic, value, key, key_schema=key_schema, value_schema=schema, headers=record.headers, **where)

    async def opened(self):
        self.context = context = SinkRun(self.config)
        context.connector = self.table
        await (sink := DebeziumJdbcSink(settings_from(DebeziumSinkSettings, self.config), context)).open()
        await sink.on_assigned([TopicPartition("t", 0)])
        return sink

    async def _run(self, records):
        sink = await self.opened()
        try:
            await sink.write(records)
        finally:
            await sink.close()
        return sink.notice or ""

    def execute(self, statement):
        with database_at(self.config["connection.url"]).engine.begin() as connection:
            result = connection.exec_driver_sql(statement.format(self.table))
            return list(map(tuple, result)) if result.returns_rows else None

    def rows(self):
        return self.execute("SELECT id, v FROM {}")
