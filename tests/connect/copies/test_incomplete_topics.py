"""Each reader of a table warns when its topic cannot be complete, and only then."""

import asyncio
import time
from contextlib import closing

import pytest

import odradek.sql
from odradek.client import Admin, TopicPartition, blocking
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.iceberg import topic_writer
from odradek.services.core.completeness import Cause
from odradek.streams import PositionLost, Streams
from odradek.streams.runtime.clients import Environment
from odradek.streams.runtime.instance import Instance
from odradek.streams.runtime.status import distinct_warnings
from odradek.streams.settings import StreamsSettings
from odradek.tables.catalog import catalog_properties
from odradek.tables.iceberg_table import IcebergTable
from odradek.testing import Kafka
from tests.support.polling import eventually, until
from tests.support.sql_server import BROKER_SETTINGS, FAST, FAST_STREAMS

ROW = '{"n": 1}'
COMPACTED = {"cleanup.policy": "compact"}


@pytest.fixture(scope="module")
def kafka():
    with Kafka(BROKER_SETTINGS | {"log.cleaner.backoff.ms": "100"}) as started:
        yield started


@pytest.fixture(scope="module")
def admin(kafka):
    with blocking.Admin(kafka.bootstrap) as started:
        yield started


def two_rows(kafka, settings=None):
    topic = kafka.create_topic(settings=settings)
    topic.send(ROW, key="a")
    topic.send(ROW, key="b")
    return topic


def delete_below(admin, topic, offset):
    admin.delete_records({TopicPartition(topic.name, 0): offset}).all()


def delete_a_and_compact(admin, topic):
    topic.send(None, key="a")
    topic.send(ROW, key="c")
    settings = {"delete.retention.ms": "0", "max.compaction.lag.ms": "1", "min.cleanable.dirty.ratio": "0"}
    admin.alter_topic_settings([topic.name], settings).all()
    eventually(lambda: [one.offset for one in topic.records()], [1, 3])
    admin.alter_topic_settings([topic.name], dict.fromkeys(settings)).all()


def causes(topic, warnings):
    return {cause for cause in Cause if any(cause.message(topic.name) in text for text in warnings)}


class Readers:
    """Each method runs a reader to the end of the topic, `days` from now, and returns the causes of its warnings."""

    def __init__(self, kafka, directory, monkeypatch):
        self._bootstrap, self._directory, self._monkeypatch = kafka.bootstrap, directory, monkeypatch

    def table(self, topic, days=0):
        return asyncio.run(self._streams(Streams.table, topic, days))

    def global_table(self, topic, days=0):
        return asyncio.run(self._streams(Streams.global_table, topic, days))

    def iceberg(self, topic, days=0):
        self._monkeypatch.setattr(topic_writer, "wall_clock_ms", lambda: time.time_ns() // 10**6 + days * 86_400_000)
        return asyncio.run(self._iceberg(topic))

    async def _streams(self, add_table, topic, days):
        name = f"{topic.name}-{self._directory.name}"
        app = Streams(name, FAST_STREAMS | {"bootstrap.servers": self._bootstrap, "state.dir": str(self._directory)})
        add_table(app, topic.name, "rows")
        environment = Environment(time_ns=lambda: time.time_ns() + days * 86_400 * 10**9)
        async with Instance(app.topology(), StreamsSettings(name, app.settings), environment) as instance, Admin(self._bootstrap) as admin:
            await instance.wait_until_running()
            if add_table is Streams.table:
                ends = await admin.log_end_offsets([TopicPartition(topic.name, 0)])
                await until(
                    lambda: admin.committed_offsets([name]),
                    accept=lambda found: {key: one.offset for key, one in found.single().items()} == ends,
                )
            (self.keys,) = await instance.call(lambda worker: [key for key in "abc" if worker.stores.local("rows")[0].get(key)])
            return causes(topic, distinct_warnings(await instance.status()))

    async def _iceberg(self, topic):
        table = IcebergTable(catalog_properties(str(self._directory), "", {}), "kafka", topic.name, "id", is_keyed=True)
        async with Admin(self._bootstrap) as admin:
            keeping = topic_writer.TopicKeeping(topic.name, admin, PartitionReader(admin.requester, 60), table, None)
            await keeping.catch_up([TopicPartition(topic.name, 0)])
        return causes(topic, table.table.refresh().properties.values())


@pytest.fixture
def readers(kafka, tmp_path, monkeypatch):
    return Readers(kafka, tmp_path, monkeypatch)


@pytest.mark.parametrize("reader", ["table", "global_table", "iceberg"])
def test_new_reader_warns_of_deleted_rows_for_good_and_of_retention_until_it_is_changed(kafka, admin, readers, reader):
    topic, read = two_rows(kafka), getattr(readers, reader)
    delete_below(admin, topic, 1)
    assert read(topic) == {Cause.EXPIRING, Cause.DELETED}
    admin.alter_topic_settings([topic.name], COMPACTED).all()
    assert read(topic) == {Cause.DELETED}


@pytest.mark.parametrize("reader", ["table", "iceberg"])
def test_reader_reports_only_deleted_records_that_it_had_not_read(kafka, admin, readers, reader):
    topic, read = two_rows(kafka, {"retention.ms": -1}), getattr(readers, reader)
    assert read(topic) == set()
    delete_below(admin, topic, 2)
    assert read(topic) == set()
    topic.send(ROW, key="c")
    delete_below(admin, topic, 3)
    if reader == "table":
        with pytest.raises(PositionLost, match="before they were processed"):
            read(topic)
    else:
        assert read(topic) == {Cause.DELETED}


def test_readers_that_were_stopped_for_too_long_warn_or_reload(kafka, admin, tmp_path, monkeypatch):
    topic = two_rows(kafka, COMPACTED)
    late, prompt, new, local = (Readers(kafka, tmp_path / name, monkeypatch) for name in ("late", "prompt", "new", "global"))
    assert not any(read(topic) for read in (late.table, late.iceberg, prompt.table, prompt.iceberg, local.global_table))
    delete_a_and_compact(admin, topic)
    assert [read(topic, days=2) for read in (late.table, late.iceberg) * 2] == [{Cause.TOMBSTONES}] * 4
    assert not any((prompt.table(topic), prompt.iceberg(topic), new.table(topic, days=2), new.iceberg(topic, days=2)))
    assert (local.global_table(topic, days=2), local.keys) == (set(), ["b", "c"])


def test_transaction_markers_do_not_look_like_compaction(kafka, readers):
    topic = two_rows(kafka, COMPACTED)
    assert readers.table(topic) == readers.iceberg(topic) == set()
    with blocking.Producer(kafka.bootstrap, {"transactional.id": topic.name}) as producer:
        for key in "cd":
            with producer.transaction():
                producer.send(topic.name, ROW, key=key)
    assert readers.table(topic, days=2) == readers.iceberg(topic, days=2) == set()


def test_every_kind_of_sql_query_warns(kafka, admin, tmp_path):
    topic = two_rows(kafka)
    delete_below(admin, topic, 1)
    declared = f"WITH (KAFKA_TOPIC = '{topic.name}', VALUE_FORMAT = 'JSON')"
    with closing(odradek.sql.connect(bootstrap=kafka.bootstrap, settings=FAST | {"state.dir": str(tmp_path)})) as sql:
        sql.execute(f"""
            CREATE TABLE t (k STRING PRIMARY KEY, n INT) {declared}; CREATE STREAM s (k STRING KEY, n INT) {declared};
            CREATE MATERIALIZED VIEW v AS SELECT * FROM t; CREATE TABLE p AS SELECT * FROM t; REFRESH MATERIALIZED VIEW v""")

        def read(source):
            result = sql.execute(f"SELECT * FROM {source}")
            return result.fetchall(), causes(topic, result.warnings)

        for source in ("t", "t EMIT CHANGES LIMIT 1", "v", "p"):
            eventually(lambda source=source: read(source), ([("b", 1)], {Cause.EXPIRING, Cause.DELETED}))
        assert read("s") == ([("b", 1)], set())
