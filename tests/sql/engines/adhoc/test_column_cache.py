import asyncio
import json

import pytest

from odradek.client import TopicPartition
from odradek.client.blocking import Admin, Producer
from odradek.client.errors import BrokerError
from odradek.serde.errors import RegistryUnavailable
from odradek.serde.registered_schema import Schema
from odradek.sql.engines.adhoc import cached_scan
from odradek.sql.engines.adhoc.column_cache import IDLE_S_MAX, ColumnCache
from odradek.sql.engines.adhoc.log_states import LogStates
from odradek.sql.errors import SqlError
from odradek.sql.testing.engine import MemoryEngine
from odradek.testing import Kafka
from tests.sampling import random_seed
from tests.sql.engines.adhoc.cache_comparison import compare_history, small_chunks
from tests.sql.engines.adhoc.conftest import Cluster
from tests.support.backups import back_up, copy_back
from tests.support.cached_columns import cached_text


@pytest.fixture
def counts():
    with small_chunks() as counted:
        yield counted


def append(cluster, topic, values):
    with Producer(cluster.kafka.bootstrap, {"batch.size": 0}) as producer:
        for value in values:
            producer.send(topic, value, partition=0, timestamp_ms=4_000_000)


def create(cluster, topic, numbers):
    cluster.fill(topic, [])
    append(cluster, topic, [b'{"n":%d,"s":"<%d>","z":0}' % (number, number) for number in numbers])


@pytest.mark.parametrize(
    ("value_format", "events"),
    [
        ("JSON", ("append_odd", "abort", "delete_records", "expire", "compact_unseen", "recreate")),
        ("AVRO", ("change_schema", "replace_registry", "deny_schemas", "restore")),
    ],
)
def test_cached_queries_equal_uncached_ones(value_format, events):
    assert compare_history(random_seed(), value_format, events, query_count=2)["reused"]


@pytest.mark.parametrize("value_format", ["JSON", "AVRO"])
def test_only_new_records_are_decoded(cluster, counts, value_format):
    topic, engine = f"once_{value_format}", MemoryEngine()
    engine.run(f"CREATE STREAM s (a BIGINT, b BIGINT, c BIGINT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='{value_format}')")
    source = engine.catalog.sources["S"]
    value = engine.formats.writer(source.value_format, source.schema.values, topic, False)((1, 2, 3))
    cluster.fill(topic, [])
    append(cluster, topic, [value] * 96)

    def query(items):
        counts.clear()
        return cluster.query(f"SELECT {items} FROM s UNION SELECT {items} FROM {topic}", catalog=engine.catalog, formats=engine.formats)

    assert (query("SUM(a)"), query("SUM(b)")) == ([(96,)], [(192,)])
    assert (query("SUM(a + b)"), counts["fetched"], counts["decoded"]) == ([(288,)], 0, 0)
    append(cluster, topic, [value])
    assert (query("SUM(a + b)"), counts["decoded"]) == ([(291,)], 2)


@pytest.mark.parametrize("key_type", ["STRING", "INT"])
def test_stream_has_the_same_rows_in_bulk_and_one_by_one(cluster, monkeypatch, key_type):
    monkeypatch.setattr("odradek.sql.engines.adhoc.raw_records._RAW_ROWS_MAX", 2)
    topic, engine = f"bulk_{key_type}", MemoryEngine()
    engine.run(f"CREATE STREAM s (k {key_type} KEY, n INT, t STRING) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")
    values = [{"n": 1, "t": "é"}, {"N": 2}, None, {}, {"n": 3}, {"n": "4"}, {"n": 5}, {"n": 2**31}]
    cluster.fill(topic, values, keys=[b"abcd", None, b"abcd", b"efgh", b"\xff", None, None, None], partitions=2)

    def outcomes():
        queries = [f"SELECT {items} FROM s" for items in ("*, ROWTIME, ROWPARTITION, ROWOFFSET", "t", "COUNT(*)")]
        return [(cluster.query(query, catalog=engine.catalog, column_cache=None), cluster.warnings) for query in queries]

    in_bulk = outcomes()
    monkeypatch.setattr("odradek.sql.engines.adhoc.json_fields._C", None)
    assert in_bulk == outcomes()


def test_cached_columns_follow_the_registry(cluster, monkeypatch):
    engine = MemoryEngine()
    engine.run("CREATE STREAM s (a BIGINT, b BIGINT) WITH (KAFKA_TOPIC='swapped', VALUE_FORMAT='AVRO')")
    cluster.fill("swapped", [b"\0\0\0\0\x09\x02\x04"])

    def query():
        return cluster.query("SELECT a FROM s", catalog=engine.catalog, formats=engine.formats)

    def deny(_):
        raise RegistryUnavailable("denied")

    for names, expected in (("AB", 1), ("BA", 2)):
        schema = {"type": "record", "name": "R", "fields": [{"name": name, "type": "long"} for name in names]}
        engine.registry.register(names, Schema(json.dumps(schema)), schema_id=9)
        assert query() == [(expected,)]
    monkeypatch.setattr(engine.registry, "schema", deny)
    with pytest.raises(SqlError, match="denied"):
        query()


def test_records_are_fetched_but_not_decoded_when_the_log_state_is_denied(cluster, counts, monkeypatch):
    async def deny(*_):
        raise BrokerError(31)

    monkeypatch.setattr(LogStates, "_read_sizes", deny)
    create(cluster, "denied", range(64))

    assert [cluster.query("SELECT MAX(n) FROM denied") for _ in range(2)] == [[(63,)], [(63,)]]
    assert counts["fetched"] == 2 * counts["decoded"]


def test_restored_log_with_the_same_epoch_offsets_and_size_is_read_again(counts):
    with Kafka() as kafka:
        cluster = Cluster(kafka)
        cluster.fill("twins", [])
        backup = back_up(kafka)
        for number in (1, 2):
            copy_back(kafka, backup)
            append(cluster, "twins", [b'{"n":%d}' % number] * 20)
            assert cluster.query("SELECT SUM(n) FROM twins") == [(20 * number,)]


def test_topic_of_ten_times_the_limit_keeps_its_start_cached(cluster, counts):
    create(cluster, "large", range(640))
    unlimited = ColumnCache(1 << 30)
    expected = cluster.query("SELECT n, s FROM large", column_cache=unlimited)
    cache = ColumnCache(unlimited.size_bytes // 10)

    for _ in range(2):
        assert cluster.query("SELECT n, s FROM large", column_cache=cache) == expected
        assert 0 < cache.size_bytes <= cache.bytes_max
    assert counts["reused"] >= 3
    cluster.query("SELECT z FROM large", column_cache=cache)
    assert "<0>" not in cached_text(cache)


def test_chunk_with_too_large_columns_is_not_cached(cluster, monkeypatch):
    monkeypatch.setattr(cached_scan, "DECODED_BYTES_MAX", 100)
    create(cluster, "wide", range(20))
    cache = ColumnCache(1 << 20)

    assert (cluster.query("SELECT MAX(n) FROM wide", column_cache=cache), cache.size_bytes) == ([(19,)], 0)


def test_deleted_record_expires_although_its_topic_is_in_use(cluster, counts):
    now_s = 0
    cache = ColumnCache(1 << 20, lambda: now_s)
    create(cluster, "erased", range(64))
    cluster.query("SELECT s FROM erased", column_cache=cache)
    assert "<0>" in cached_text(cache)
    with Admin(cluster.kafka.bootstrap) as admin:
        admin.delete_records({TopicPartition("erased", 0): 1}).all()

    now_s = IDLE_S_MAX + 1
    assert cluster.query("SELECT s FROM erased", column_cache=cache)[0] == ("<1>",)
    asyncio.run(cache.expire())

    assert [text in cached_text(cache) for text in ("<0>", "<1>", "<63>")] == [False, True, True]
