"""Runs Debezium and Odradek on the same generated tables, and compares their records."""

import argparse
import json
import random
import sys
import tempfile
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from odradek.testing import Kafka
from tests.connect.differential.column_types import POSTGRES_SETUP
from tests.connect.differential.compare import report
from tests.connect.differential.servers import DATABASES, Worker, wait
from tests.connect.differential.tables import generate

JSON = "org.apache.kafka.connect.json.JsonConverter"
NULLS = {"value.converter": JSON, "value.converter.replace.null.with.default": "false"}
# Each database has one connector with these settings.
MODES = {
    "plain": {},
    "defaults": {"value.converter": JSON, "value.converter.replace.null.with.default": "true", "include.unknown.datatypes": "false"},
    "connect": {
        "time.precision.mode": "connect", "decimal.handling.mode": "double", "extended.headers.enabled": "false",
        "include.unknown.datatypes": "true", **NULLS,
    },
    "texts": {
        "decimal.handling.mode": "string", "binary.handling.mode": "base64", "interval.handling.mode": "string",
        "hstore.handling.mode": "map", "provide.transaction.metadata": "true", "bigint.unsigned.handling.mode": "precise",
        "include.unknown.datatypes": "true", "table.exclude.list": ".*skipped", **NULLS,
    },
}  # fmt: skip
# This table is read and written last, so its records show how far a connector is.
MARKS = "zz_marks"


def _text(data):
    return None if data is None else data.decode()


def _has_marks(worker, topic, count):
    worker.check_tasks()
    return len(topic.records()) >= count


def _has_ended(topic):
    return sum(MARKS.encode() in one.value for one in topic.records()) == 2


def _records(topic):
    return [(_text(one.key), _text(one.value), [(name, _text(data)) for name, data in one.headers.items()]) for one in topic.records()]


def capture(database, seed, table_count):
    rng = random.Random(seed)
    tables = {mode: [generate(f"t{n:03}", database, rng) for n in range(at, table_count, len(MODES))] for at, mode in enumerate(MODES)}
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        clusters = {kind: stack.enter_context(Kafka()) for kind in ("debezium", "odradek")}
        workers = [stack.enter_context(Worker(kind, kafka.bootstrap, directory)) for kind, kafka in clusters.items()]
        server = stack.enter_context(DATABASES[database]())
        for worker in workers:
            stack.callback(worker.kill)  # a database waits for its replicas when it stops
        topics = {server.topic(mode, one.name): one.columns for mode in MODES for one in tables[mode]} | {"texts.transaction": {}}
        for kafka in clusters.values():
            for topic in (*topics, *(server.topic(mode, MARKS) for mode in MODES)):
                kafka.create_topic(topic)
        for mode in MODES:
            server.run([f"CREATE DATABASE {mode}"])
            server.run([*(POSTGRES_SETUP if database == "postgres" else ()), f"CREATE TABLE {MARKS} (n int PRIMARY KEY)"], mode)
        server.run(["CREATE TABLE skipped (n int)"], "texts")
        # Both read defaults from the current catalog, so they must have caught up before a table is altered.
        for step in range(3):
            server.run(["INSERT INTO skipped VALUES (1)"], "texts")
            for mode in MODES:
                server.run([*(sql for one in tables[mode] for sql in one.steps[step]), f"INSERT INTO {MARKS} VALUES ({step})"], mode)
            for worker in workers if step == 0 else ():
                for mode, settings in MODES.items():
                    worker.request("PUT", f"/connectors/{mode}/config", server.connector(mode, worker.kind) | settings)
            for worker in workers:
                for mode in MODES:
                    marks = clusters[worker.kind].topic(server.topic(mode, MARKS))
                    wait(partial(_has_marks, worker, marks, step + 1), f"step {step} of {mode} on {worker.kind}")
        for kafka in clusters.values():
            wait(partial(_has_ended, kafka.topic("texts.transaction")), "the last transaction")
        found = {kind: {topic: _records(kafka.topic(topic)) for topic in topics} for kind, kafka in clusters.items()}
    return {"database": database, "seed": seed, "topics": topics, **found}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("database", choices=DATABASES)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--tables", type=int, default=200)
    parser.add_argument("--records", type=Path, help="save the records in this file; if it exists, only compare them")
    options = parser.parse_args()
    if options.records and options.records.exists():
        return report(json.loads(options.records.read_text()))
    print(f"seed {options.seed}", flush=True)
    run = capture(options.database, options.seed, options.tables)
    if options.records:
        options.records.write_text(json.dumps(run))
    return report(run)


if __name__ == "__main__":
    sys.exit(not main())
