"""Copies generated histories from PostgreSQL through compacted topics to tables, S3 objects and Iceberg, with faults in between.

Each history is one table. In the end, every target must have the rows of its source. The histories are divided among four runs:
at least once and exactly once, each with and without tombstones.
"""

import argparse
import json
import random
import tempfile
import threading
import time
from collections import Counter
from contextlib import ExitStack
from itertools import product
from pathlib import Path

from psycopg.errors import UndefinedTable
from pyiceberg.catalog import load_catalog
from pyiceberg.exceptions import NoSuchTableError

from odradek.testing import Kafka
from tests.connect.application import unharmed_application
from tests.connect.differential.column_types import TEXTS, Kind, integers
from tests.connect.differential.servers import WAIT_S, Postgres, Worker, wait
from tests.support.polling import Deadline

KINDS = [Kind("bigint", integers(64)), Kind("text", TEXTS), Kind("boolean", ["true", "false"]), Kind("float8", ["0.5", "-1e-9"])]
COMPACTED = {"cleanup.policy": "compact", "segment.ms": 2_000, "min.cleanable.dirty.ratio": 0.01, "odradek.iceberg.enable": "true"}
KEYS = range(12)
FAULTS = ("kill", "kill", "restart", "jdbc", "s3", "outage")


class History:
    def __init__(self, name, rng):
        self.name, self.topic, self._rng = name, f"shop.public.{name}", rng
        self.columns, self._keys = {"note": KINDS[1]}, {0}
        self.creation = [f"CREATE TABLE {name} (id int PRIMARY KEY, note text DEFAULT 'none')", f"INSERT INTO {name} VALUES (0)"]

    def _value(self, column):
        return "NULL" if self._rng.random() < 0.2 else self.columns[column].draw(self._rng)

    def statement(self):
        rng, name = self._rng, self.name
        key, other, chance = rng.choice(KEYS), rng.choice(KEYS), rng.random()
        if chance < 0.05:
            self.columns[column := f"c{len(self.columns)}"] = kind = rng.choice(KINDS)
            return f"ALTER TABLE {name} ADD {column} {kind.declaration}"
        if key not in self._keys:
            self._keys.add(key)
            return f"INSERT INTO {name} VALUES ({key}, {', '.join(map(self._value, self.columns))})"
        if chance < 0.3:
            self._keys.remove(key)
            return f"DELETE FROM {name} WHERE id = {key}"
        if chance < 0.7 and other not in self._keys:
            self._keys ^= {key, other}
            return f"UPDATE {name} SET id = {other} WHERE id = {key}"
        column = rng.choice(list(self.columns))
        return f"UPDATE {name} SET {column} = {self._value(column)} WHERE id BETWEEN {key} AND {key + 2}"


def _by_key(rows):
    """A target lacks a column that no event has had, so nulls are omitted."""
    return {row["id"]: {name: value for name, value in row.items() if value is not None} for row in rows}


def _applied(changes_by_offset):
    """A change is a key, and a row or None."""
    return _by_key(filter(None, {key["id"]: row for _, (key, row) in sorted(changes_by_offset.items())}.values()))


def table_rows(connection, name):
    try:
        return _by_key(row for (row,) in connection.execute(f"SELECT to_json(t) FROM {name} t"))
    except UndefinedTable:
        return {}


def s3_rows(directory, topic):
    changes = {}
    for path in Path(directory, "bucket", "topics", topic).rglob("*[0-9].json"):
        values, keys = (map(json.loads, one.read_bytes().splitlines()) for one in (path, path.with_suffix(".keys.json")))
        changes |= {one["offset"]: (key, one["event"] and one["event"]["after"]) for key, one in zip(keys, values, strict=False)}
    return _applied(changes)


def _parsed(value):
    return json.loads(value) if isinstance(value, str | bytes) else value


def iceberg_rows(catalog, history):
    topic = history.topic
    try:
        rows = catalog.load_table(("kafka", topic)).scan(selected_fields=("offset", "key", "value", "value_bytes")).to_arrow().to_pylist()
    except NoSuchTableError:
        return None
    assert len({row["offset"] for row in rows}) == len(rows), f"{topic} has an offset twice in Iceberg"
    changes = {}
    for row in rows:
        value = _parsed(row["value"] or row["value_bytes"])
        # A field that is null in all of a table's first records becomes a column of JSON text.
        changes[row["offset"]] = _parsed(row["key"])["payload"], value and _parsed(value["payload"].get("after"))
    found = _applied(changes)
    texts = {name for name, kind in history.columns.items() if kind.declaration == "text"}
    return {key: {name: one if name in texts else _parsed(one) for name, one in row.items()} for key, row in found.items()}


def connectors(server, directory, histories, has_tombstones):
    sink = {
        "topics": ",".join(one.topic for one in histories),
        "consumer.override.isolation.level": "read_committed", "consumer.override.session.timeout.ms": "6000",
        "consumer.override.heartbeat.interval.ms": "1000", "consumer.override.group.protocol": "classic",
    }  # fmt: skip
    jdbc = sink | {
        "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "connection.url": server.jdbc_url, "insert.mode": "upsert",
        "primary.key.mode": "record_key", "delete.enabled": "true", "schema.evolution": "basic", "flush.max.retries": "100",
    }  # fmt: skip
    return {
        "source": server.connector("shop", "histories") | {"max.batch.size": "50", "tombstones.on.delete": str(has_tombstones)},
        "jdbc": jdbc | {"collection.name.format": "jdbc_${source.table}"},
        "s3": sink | {
            "connector.class": "s3-sink", "store.url": f"file://{directory}", "s3.bucket.name": "bucket", "format.class": "JsonFormat",
            "flush.size": "7", "rotate.schedule.interval.ms": "1000", "transforms": "wrap,at", "transforms.at.offset.field": "offset",
            "transforms.at.type": "org.apache.kafka.connect.transforms.InsertField$Value",
            # These turn a tombstone into a line with its key.
            "transforms.wrap.type": "org.apache.kafka.connect.transforms.HoistField$Value", "transforms.wrap.field": "event",
            "store.kafka.keys": "true", "keys.format.class": "JsonFormat",
        },
        "late": jdbc | {"collection.name.format": "late_${source.table}"},
    }  # fmt: skip


def rewind(worker, name, rng):
    """Restart a sink at random earlier offsets."""
    wait(lambda: worker.request("GET", f"/connectors/{name}/offsets")["offsets"], f"offsets of {name}")
    worker.request("PUT", f"/connectors/{name}/stop")
    wait(lambda: not worker.request("GET", f"/connectors/{name}/status")["tasks"], f"{name} to stop")
    offsets = worker.request("GET", f"/connectors/{name}/offsets")
    for one in offsets["offsets"]:
        one["offset"]["kafka_offset"] = rng.randint(0, one["offset"]["kafka_offset"])
    worker.request("PATCH", f"/connectors/{name}/offsets", offsets)
    worker.request("PUT", f"/connectors/{name}/resume")


def outage(server, worker, histories, application_turn):
    """Stop the sinks for so long that compaction removes changes that they have not read."""
    for name in ("jdbc", "s3"):
        worker.request("PUT", f"/connectors/{name}/stop")
    for count in (8, 1, 1):
        time.sleep(3)
        with application_turn:
            server.run([one.statement() for one in histories for _ in range(count)], "shop")
    for name in ("jdbc", "s3"):
        worker.request("PUT", f"/connectors/{name}/resume")


def check_targets(server, worker, directory, histories):
    catalog = load_catalog("odradek", type="sql", uri=f"sqlite:///{directory}/catalog.db")
    with server.connect("shop") as source, server.connect() as target:
        targets = {
            "late": lambda one: table_rows(target, f"late_{one.name}"), "jdbc": lambda one: table_rows(target, f"jdbc_{one.name}"),
            "s3": lambda one: s3_rows(directory, one.topic), "iceberg": lambda one: iceberg_rows(catalog, one),
        }  # fmt: skip
        for name, rows_of in targets.items():
            for history in histories:
                expected, deadline = table_rows(source, history.name), Deadline(WAIT_S)
                while (found := rows_of(history)) != expected:
                    status = worker.request("GET", "/connectors?expand=status")
                    assert deadline.is_ahead, f"{history.name} in {name} has {found}, not {expected}; {status}"
                    time.sleep(1)
            print(f"{name} is equal to the source", flush=True)


def run(seed, count, *, is_exact, has_tombstones, faults=FAULTS):
    print(f"seed {seed}, {is_exact=}, {has_tombstones=}", flush=True)
    rng = random.Random(seed)
    histories = [History(f"h{number}", rng) for number in range(count)]
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        broker = {
            "odradek.iceberg.warehouse": directory,
            "odradek.iceberg.commit.interval.ms": count * 2_000,
            "log.cleaner.backoff.ms": 2_000,
        }
        kafka, server = stack.enter_context(Kafka(broker)), stack.enter_context(Postgres())
        settings = {"exactly.once.source.support": "enabled" if is_exact else "disabled", "session.timeout.ms": 6_000}
        worker = stack.enter_context(Worker("odradek", kafka.bootstrap, directory, settings | {"heartbeat.interval.ms": 1_000}))
        server.run(["CREATE DATABASE shop"])
        server.run([sql for one in histories for sql in one.creation] + ["CREATE TABLE ticks (id serial PRIMARY KEY)"], "shop")
        application_turn = threading.Lock()
        tables = [history.name for history in histories]
        application = stack.enter_context(unharmed_application(server, "shop", tables, application_turn))
        topics = [kafka.create_topic(one.topic, settings=COMPACTED) for one in histories]
        ticks, configs = kafka.create_topic("shop.public.ticks"), connectors(server, directory, histories, has_tombstones)
        for name in ("source", "jdbc", "s3"):
            worker.request("PUT", f"/connectors/{name}/config", configs[name])
        wait(topics[0].records, "the snapshot")
        for turn, fault in enumerate(rng.sample(faults, len(faults)), 1):
            # The fault comes when the first half of a transaction has reached the topics.
            first, second = ([one.statement() for one in histories for _ in range(3)] for _ in range(2))
            with application_turn:
                server.run(["BEGIN", *first, "INSERT INTO ticks DEFAULT VALUES", *second, "COMMIT"], "shop")
            wait(lambda turn=turn: len({one.key for one in ticks.records()}) >= turn, f"transaction {turn}")
            print(fault, flush=True)
            if fault == "kill":
                worker.kill()
                worker.start()
            elif fault == "restart":
                with application.disconnected():
                    server.restart()
            elif fault == "outage":
                outage(server, worker, histories, application_turn)
            else:
                rewind(worker, fault, rng)
        # A target that has this row has processed everything before it.
        server.run([f"INSERT INTO {one.name} VALUES (-1)" for one in histories], "shop")
        worker.request("PUT", "/connectors/late/config", configs["late"])
        check_targets(server, worker, directory, histories)
        repeats = Counter(one.key for one in ticks.records() if one.json()["payload"]["op"] == "c")
        assert not is_exact or set(repeats.values()) == {1}, "an exactly-once source has repeated a change"
        compacted = sum(topic.records()[0].offset > 0 for topic in topics)
    print(f"{count} histories agree; compaction removed the first record of {compacted}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--count", type=int, default=100)
    options = parser.parse_args()
    for index, (exact, tombstones) in enumerate(product((False, True), (True, False))):
        if share := len(range(index, options.count, 4)):
            run(options.seed + index, share, is_exact=exact, has_tombstones=tombstones)
