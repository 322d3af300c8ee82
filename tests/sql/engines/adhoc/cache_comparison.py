"""Compares cached with uncached queries after each event in a generated history of a topic: rows, columns, warnings and errors.

Both divide the log into the same chunks, so the offsets and keys are also compared with those that a plain reader gets.

python -m tests.sql.engines.adhoc.cache_comparison HISTORIES [FIRST_SEED]
"""

import json
import random
import sys
import time
from collections import Counter
from contextlib import contextmanager

import pytest

from odradek.client import TopicPartition
from odradek.client.blocking import Admin, Producer
from odradek.serde.errors import RegistryUnavailable
from odradek.sql.engines.adhoc import cached_scan, chunks, json_fields, stream_columns, topics
from odradek.sql.engines.adhoc.column_cache import ColumnCache
from odradek.sql.errors import SqlError
from odradek.sql.language.dialect import DIALECT_SETTING
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.testing.engine import MemoryEngine
from odradek.testing import Kafka, KafkaCluster
from tests.sql.engines.adhoc.conftest import Cluster
from tests.support.backups import back_up, copy_back
from tests.support.polling import wait_until

FORMATS = ("JSON", "AVRO", "JSON", "PROTOBUF", "JSON_SR")
EVENTS = (
    "append", "append_odd", "abort", "open_transaction", "delete_records", "expire", "compact", "restore", "recreate", "change_schema",
    "replace_registry", "deny_schemas", "compact_unseen",
)  # fmt: skip
BROKER_SETTINGS = {
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 100,
    "log.cleaner.backoff.ms": 50,
    "log.retention.ms": -1,
    "transaction.state.log.num.partitions": 1,
}
ELECTION_SETTINGS = {"default.replication.factor": 2, "min.insync.replicas": 1, "unclean.leader.election.enable": True}
PARTITIONS = [TopicPartition("events", 0), TopicPartition("events", 1)]
# The first two have the same binary encoding.
SCHEMAS = (
    "a BIGINT, b BIGINT, t STRING, l ARRAY<BIGINT>",
    "b BIGINT, a BIGINT, t STRING, l ARRAY<BIGINT>",
    "a DOUBLE, b BIGINT, t STRING, l ARRAY<BIGINT>",
    "a BIGINT, b BIGINT, t STRING, l ARRAY<BIGINT>, added STRING",
)
VALUES = {
    "BIGINT": (0, 1, -7, 1000, 2**63 - 1, None),
    "DOUBLE": (0.5, -2.0, 1e300, None),
    "STRING": ("", "plain", 'é"\n😀', "2026-01-06", None),
    "ARRAY": ([], [1, 2], None),
}
ODD_VALUES = (None, b"", b"null", b"{", b"\0\0\0\0\x63x", b'{"A":"x"}', b'{"B":1.5}', b'{"T":3}', b'{"new":1}', b'{"T":"\xff"}')
SELECTIONS = ("*", "a", "a, b", "b, t", "l, ROWOFFSET", "COUNT(*)", "MAX(a), MIN(t)", "ROWTIME, ROWPARTITION, b")


@contextmanager
def small_chunks():
    """Yield the numbers of chunks that were fetched, decoded and reused."""
    counts = Counter()

    def counted(name, method):
        def call(scan, *arguments):
            counts[name] += bool(scan._cache.bytes_max)
            return method(scan, *arguments)

        return call

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(chunks, "CHUNK_OFFSETS", 32)
        patch.setattr(chunks, "TAIL_OFFSETS", 8)
        patch.setattr(chunks, "CHUNK_BYTES", 1500)
        patch.setattr(topics, "FETCH_BYTES", 2000)
        patch.setattr(topics, "SAMPLE_RECORDS", 40)
        patch.setattr("odradek.sql.engines.adhoc.avro_cursor._READS_MIN", 10**6)
        patch.setattr(cached_scan, "STATE_OFFSETS_MIN", 10)
        for name, method in {"fetched": "_chunk_batches", "decoded": "_decode", "reused": "_reuse"}.items():
            patch.setattr(cached_scan.CachedScan, method, counted(name, getattr(cached_scan.CachedScan, method)))
        yield counts


class History:
    """Each of EVENTS is a method. The topic is `events`, and the stream `declared` reads it."""

    def __init__(self, kafka, rng, value_format, query_count):
        self.kafka = kafka
        self.rng = rng
        self.format = value_format
        self.cluster = Cluster(kafka)
        self.caches = [ColumnCache(64 << 20), ColumnCache(40_000)]
        # Another query would fetch the changed chunks first, and so hide a change that the log state misses.
        self.positions_cache = ColumnCache(64 << 20)
        self.start_ms = time.time_ns() // 1_000_000 - 60_000
        self.outcomes = Counter()
        self.queries = [self.new_query() for _ in range(query_count)]
        self.replace_registry()
        self.create()

    def new_query(self):
        rng = self.rng
        time_ms = self.start_ms + rng.choice((0, 3, 500))
        filters = (f"ROWOFFSET >= {rng.randrange(60)}", f"ROWOFFSET < {rng.randrange(200)}", f"ROWTIME >= {time_ms}", "ROWPARTITION = 1")
        condition = rng.choice(("TRUE", rng.choice(filters)))
        text = f"SELECT {rng.choice(SELECTIONS)} FROM {rng.choice(('events', 'declared'))} WHERE {condition}"
        settings = rng.choice(({}, {DIALECT_SETTING: "standard"}, {"ksql.arithmetic": "ksqldb"}))
        return text, settings, rng.random() < 0.15

    def outcome(self, query, cache):
        text, settings, is_strict = query
        functions = self.cluster.functions.with_settings(settings)
        formats = self.engine.formats.with_arithmetic(wraps=functions.wraps)
        try:
            rows = self.cluster.query(
                text, catalog=self.engine.catalog, formats=formats, functions=functions, is_strict=is_strict, column_cache=cache
            )
        except SqlError as error:
            return "error", str(error)
        return "warning" if self.cluster.warnings else "rows", rows, self.cluster.columns, self.cluster.warnings

    def expected(self, query):
        """Also decode in Python, and a stream's records one by one."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(json_fields, "_C", None)
            patch.setattr(stream_columns, "_bulk_decoder", lambda *_: None)
            return self.outcome(query, None)

    def records(self):
        return [(record.partition, record.offset, record.key.decode()) for record in self.kafka.topic("events").records()]

    def compare(self):
        """Most queries were also run before the last event, so their columns are cached."""
        self.queries = [*self.queries[1:], self.new_query()]
        positions = ("SELECT ROWPARTITION, ROWOFFSET, ROWKEY FROM events", {}, False)
        while True:
            records = self.records()
            results = [(query, [self.expected(query), *(self.outcome(query, cache) for cache in self.caches)]) for query in self.queries]
            found = self.outcome(positions, self.positions_cache)
            # The cleaner or a transaction marker may have changed the log meanwhile.
            if records == self.records():
                break
        assert found[1] == records or "denied" in found[1], (found, records)
        for query, (expected, *cached) in results:
            assert cached == [expected, expected], (query, expected, cached)
            self.outcomes[expected[0]] += len(cached)
        assert all(cache.size_bytes <= cache.bytes_max for cache in self.caches)

    def create(self):
        self.kafka.create_topic("events", partitions=len(PARTITIONS), settings={"internal.segment.bytes": 3000})
        self.append()

    def producer(self, settings=None):
        compression = self.rng.choice(("none", "none", "gzip"))
        return Producer(
            self.kafka.bootstrap, {"batch.size": self.rng.choice((150, 600)), "compression.type": compression, **(settings or {})}
        )

    def send(self, producer, odd_share=0.0):
        rng = self.rng
        for index in range(rng.randrange(60, 120)):
            value = self.write([rng.choice(VALUES[column.type.base]) for column in self.columns])
            if rng.random() < odd_share:
                value = rng.choice(ODD_VALUES)
            producer.send(
                "events", value, key=f"k{rng.randrange(9)}", partition=index % 2, timestamp_ms=self.start_ms + rng.randrange(1000)
            )
        producer.flush()

    def append(self, odd_share=0.0):
        with self.producer() as producer:
            self.send(producer, odd_share)

    def append_odd(self):
        self.append(0.04)

    def abort(self):
        with self.producer({"transactional.id": "writer"}) as producer:
            for end in (producer.abort_transaction, producer.commit_transaction):
                producer.begin_transaction()
                self.send(producer)
                end()

    def open_transaction(self):
        with self.producer({"transactional.id": "writer", "transaction.timeout.ms": 600_000}) as producer:
            producer.begin_transaction()
            self.send(producer)
            self.append()
            self.compare()
            self.rng.choice((producer.abort_transaction, producer.commit_transaction))()

    def delete_records(self):
        partition, offset, _ = self.rng.choice(self.records())
        with Admin(self.kafka.bootstrap) as admin:
            admin.delete_records({PARTITIONS[partition]: offset}).all()

    def shrink(self, settings, is_seen):
        """Apply the settings until the brokers have removed records. Without `is_seen`, no query runs during that time."""
        with self.producer({"compression.type": "none", "batch.size": 0}) as producer:
            self.send(producer)
            self.send(producer)
        self.compare()
        before = set(self.records())
        with Admin(self.kafka.bootstrap) as admin:
            admin.alter_topic_settings(["events"], settings).all()
            wait_until(lambda: before - set(self.records()), "the removal of records")
            if is_seen:
                self.compare()
            admin.alter_topic_settings(["events"], {"cleanup.policy": "delete", "retention.bytes": -1}).all()

    def expire(self):
        self.shrink({"retention.bytes": 1000}, is_seen=False)

    def compact(self):
        self.shrink({"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0}, is_seen=True)

    def compact_unseen(self):
        self.shrink({"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0}, is_seen=False)

    def restore(self):
        backup = back_up(self.kafka)
        self.append()
        self.compare()
        copy_back(self.kafka, backup, is_new_history=self.rng.random() < 0.3)
        self.append()

    def truncate(self):
        """Elect a replica that lacks the latest records. This needs three nodes."""
        with Admin(self.kafka.bootstrap) as admin:

            def described():
                return admin.describe_topics(["events"]).topics["events"].partitions[0]

            partition = wait_until(described, "a full ISR", accept=lambda found: len(found.in_sync_ids) == 2)
            (follower_id,) = set(partition.replica_ids) - {partition.leader_id}
            self.kafka.nodes[follower_id].stop()
            self.append()
            self.compare()
            self.kafka.nodes[partition.leader_id].stop()
            self.kafka.nodes[follower_id].start()
            wait_until(lambda: described().leader_id == follower_id, "an unclean election")
        self.kafka.start()
        self.append()

    def recreate(self):
        with Admin(self.kafka.bootstrap) as admin:
            admin.delete_topics(["events"]).all()
        self.create()

    def change_schema(self):
        self.declare()
        self.append()

    def replace_registry(self):
        """The ids in the records now name other schemas, or none."""
        self.registry = MemoryRegistry(checks_compatibility=False)
        self.declare()

    def declare(self):
        self.engine = MemoryEngine(registry=self.registry)
        self.engine.run(
            f"CREATE STREAM declared (k STRING KEY, {self.rng.choice(SCHEMAS)}) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='{self.format}')"
        )
        source = self.engine.catalog.sources["DECLARED"]
        self.columns = source.schema.values
        self.write = self.engine.formats.writer(source.value_format, self.columns, "events", False)

    def deny_schemas(self):
        def deny(_):
            raise RegistryUnavailable("denied")

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self.registry, self.rng.choice(("schema", "versions")), deny)
            self.compare()


def compare_history(seed, value_format, events, query_count=4):
    """Apply the events in a random order. Return the counts of outcomes and chunks."""
    rng = random.Random(seed)
    kafka = KafkaCluster(3, BROKER_SETTINGS | ELECTION_SETTINGS) if "truncate" in events else Kafka(BROKER_SETTINGS)
    with kafka, small_chunks() as counts:
        history = History(kafka, rng, value_format, query_count)
        history.compare()
        for event in rng.sample(events, len(events)):
            getattr(history, event)()
            history.compare()
    return history.outcomes + counts


def main(count, first_seed=None):
    if first_seed is None:
        first_seed = random.randrange(1 << 31)
    total = Counter()
    for seed in range(first_seed, first_seed + count):
        print(f"seed {seed}", flush=True)
        events = EVENTS if seed % 6 else ("append_odd", "truncate", "change_schema", "truncate")
        total += compare_history(seed, FORMATS[seed % len(FORMATS)], events)
    print(f"no difference in {json.dumps(total)}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
