"""Compares the kept copy of a captured table with a new read, and with a replay of its topic, after each event in a generated history.

python -m tests.sql.engines.columnar.captured_comparison HISTORIES [FIRST_SEED]
"""

import json
import random
import re
import shutil
import sys
import tempfile
import time
from collections import Counter
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest

from odradek.client import TopicPartition
from odradek.client.blocking import Admin, Producer
from odradek.sql.engines.columnar import blocks
from odradek.sql.engines.columnar.table_layout import key_layout
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Upstream
from odradek.sql.language.rows.change_rows import ChangeRows
from odradek.sql.runtime.followed import stored_table
from odradek.sql.serving.reads.declared_source import StateScan
from odradek.sql.serving.reads.lookups.index_reads import choose_index
from odradek.testing import Kafka
from tests.sql.engines.adhoc.conftest import Cluster
from tests.sql.language.formats.test_debezium import table
from tests.sql.runtime.followed.single_table import SingleTable
from tests.support.backups import back_up, copy_back
from tests.support.polling import wait_until
from tests.support.sql_server import BROKER_SETTINGS

EVENTS = (
    "resume",
    "abort",
    "write_unfit",
    "write_unreadable",
    "compact",
    "delete_records",
    "restore",
    "recreate",
    "change_columns",
    "run_out_of_space",
    "restart",
    "kill",
    "damage",
    "add_column",
    "restore_while_stopped",
)
# It differs between a followed table and one that is declared by hand.
WIDENING_REMEDY = re.compile(r"To store them, [^.]*\.")
TOPIC = "t"
MAPPED_BYTES = 4_000
KEYS = range(-20, 60)
TOPIC_SETTINGS = {"cleanup.policy": "delete", "retention.ms": -1, "internal.segment.bytes": 4_000}
COMPACTING = {"cleanup.policy": "compact", "delete.retention.ms": 0, "min.cleanable.dirty.ratio": 0}


def captured_table(columns):
    source = table(columns).catalog.sources["T"]
    return replace(source, topic=TOPIC, upstream=Upstream("SHOP", "public.t"), staleness_limit_ms=60_000)


class History:
    """Each of EVENTS is a method. The rows are several times as large as the memory for their copy."""

    def __init__(self, kafka, rng, folder):
        self.kafka, self.rng, self.cluster = kafka, rng, Cluster(kafka)
        self.folder, self.counts, self.added = folder, Counter(), {}
        self.times_ms = count(time.time_ns() // 1_000_000 - 600_000)
        self.source = captured_table("id INT PRIMARY KEY, n INT, s STRING")
        self.partition_count = rng.choice((1, 2))
        self.create()
        self.start()

    def start(self):
        self.copies = SingleTable(self.kafka.bootstrap, self.folder / "state", lambda: self.source, self.cluster.formats, MAPPED_BYTES)

    def scan_table(self, name, bounds):
        layouts = {"key": key_layout(self.source)}
        return StateScan(index_read=choose_index(layouts, bounds.conditions, bounds.alias, self.cluster.functions, is_key_only=True))

    def outcome(self, text, *, is_kept=True, rejects_faults=False):
        """A table without a database source reads its whole topic for each query."""
        source = self.source if is_kept else replace(self.source, upstream=None)
        options = {"followed_table": self.copies.state_of, "scan_table": self.scan_table} if is_kept else {}
        try:
            rows = self.cluster.query(text, catalog=Catalog({"T": source}), rejects_faults=rejects_faults, **options)
            messages = self.cluster.warnings
        except SqlError as error:
            rows, messages = None, [str(error)]
        return rows, [WIDENING_REMEDY.sub("", message) for message in messages]

    def log(self):
        return [(record.key, record.value) for record in self.kafka.topic(TOPIC).records()]

    def compare(self):
        rng, key = self.rng, self.rng.choice(KEYS)
        condition = rng.choice((f"id = {key}", f"id IN (1, {key}, 59)", f"id > {key}", "id = NULL", "n < 50"))
        text, is_strict = f"SELECT *, ROWOFFSET FROM t WHERE {condition} ORDER BY id", rng.random() < 0.3
        while True:
            log = self.log()
            kept, new = (self.outcome(text, is_kept=is_kept, rejects_faults=is_strict) for is_kept in (True, False))
            rows, warnings = self.outcome("SELECT id, s FROM t ORDER BY id")
            # The cleaner or a transaction marker may have changed the log meanwhile.
            if log == self.log():
                break
        assert kept == new, (text, kept, new)
        latest = {json.loads(key)["id"]: value for key, value in log if value != b"{"}
        assert rows == [(key, json.loads(value)["after"]["s"]) for key, value in sorted(latest.items()) if value]
        assert "fit" not in str(warnings), "the query does not use the column with such values"
        assert self.copies.budget.mapped_bytes <= MAPPED_BYTES
        self.counts["errors" if kept[0] is None else "warnings" if kept[1] else "results"] += 1

    def send(self, producer, key, value):
        producer.send(TOPIC, value, key=json.dumps({"id": key}), partition=key % self.partition_count, timestamp_ms=next(self.times_ms))

    def event(self, key, n=None):
        row = {"id": key, "n": n or self.rng.randrange(100), "s": self.rng.choice((None, f"é{self.rng.random()}"))}
        return json.dumps({"op": "u", "after": row | self.added})

    def changes(self, keys=KEYS):
        return [(key, None if self.rng.random() < 0.25 else self.event(key)) for key in self.rng.choices(keys, k=80)]

    def write(self, changes):
        with Producer(self.kafka.bootstrap, {"batch.size": 800}) as producer:
            for change in changes:
                self.send(producer, *change)

    def create(self):
        self.kafka.create_topic(TOPIC, partitions=self.partition_count, settings=TOPIC_SETTINGS)
        self.write(self.changes())

    def resume(self):
        """Each new record is decoded once, even if a pass fails."""
        changes = self.changes()
        read, calls, failed_call = ChangeRows.read, count(), self.rng.randrange(len(changes))

        def counted(reader, record):
            if next(calls) == failed_call:
                raise SqlError("failed")
            return read(reader, record)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(ChangeRows, "read", counted)
            self.write(changes)
            # The first query fails unless the follower has made that pass before it.
            assert None not in [self.outcome("SELECT COUNT(*) FROM t")[0] for _ in range(3)][1:]
        assert next(calls) == len(changes) + 1

    def abort(self):
        committed_count = len(self.log()) + len(self.changes())
        with Producer(
            self.kafka.bootstrap, {"transactional.id": "source", "transaction.timeout.ms": 600_000, "batch.size": 800}
        ) as producer:
            for end in (producer.abort_transaction, producer.commit_transaction):
                producer.begin_transaction()
                for change in self.changes():
                    self.send(producer, *change)
                producer.flush()
                self.compare()
                end()
        wait_until(lambda: len(self.log()) == committed_count)

    def write_unfit(self):
        self.write([(7, self.event(7, "seven"))])
        assert "does not fit" in str(self.outcome("SELECT n FROM t WHERE id = 1"))
        self.compare()
        self.write([(7, self.event(7))])

    def write_unreadable(self):
        self.write([(8, b"{")])
        self.compare()
        self.recreate()

    def compact(self):
        """A tombstone is written and removed between two queries."""
        self.write([(100, self.event(100))])
        self.compare()
        self.write([(100, None), *self.changes(), *self.changes()])
        with Admin(self.kafka.bootstrap) as admin:
            admin.alter_topic_settings([TOPIC], COMPACTING).all()

            def is_removed():
                self.write(self.changes())
                return b'{"id": 100}' not in dict(self.log())

            wait_until(is_removed)
            admin.alter_topic_settings([TOPIC], {"cleanup.policy": "delete", "delete.retention.ms": 86_400_000}).all()
        # This ends the cleaner's current pass.
        (node,) = self.kafka.nodes.values()
        node.stop()
        node.start()

    def delete_records(self):
        record = self.kafka.topic(TOPIC).records()[-5]
        with Admin(self.kafka.bootstrap) as admin:
            admin.delete_records({TopicPartition(TOPIC, record.partition): record.offset}).all()

    def restore(self):
        """The log gets other records at the offsets that the copy has read."""
        backup = back_up(self.kafka)
        self.write(self.changes())
        self.compare()
        copy_back(self.kafka, backup, is_new_history=self.rng.random() < 0.3)
        self.write(self.changes() + self.changes())

    def recreate(self):
        with Admin(self.kafka.bootstrap) as admin:
            admin.delete_topics([TOPIC]).all()
        self.create()

    def run_out_of_space(self):
        self.copies.budget.disk_bytes_max = 0
        self.write(self.changes())
        assert "The copies of tables need more than" in str(self.outcome("SELECT id FROM t"))
        self.copies.budget.disk_bytes_max = None

    def change_columns(self):
        self.source = captured_table("id INT PRIMARY KEY, s STRING, n DOUBLE")

    def compare_without_rebuild(self):
        build_count = self.copies.build_count
        self.compare()
        assert self.copies.build_count == build_count

    def add_column(self):
        """The copy applies events with the new field before the column is declared. Later events lack the field again."""
        self.added = {"extra": 5}
        self.write(self.changes())
        self.compare()
        declared = ", ".join(f"{column.name} {column.type}" for column in self.source.schema.values)
        earlier, self.source = self.source, captured_table(f"id INT PRIMARY KEY, {declared}, extra INT")
        self.compare_without_rebuild()
        assert self.outcome("SELECT id, extra FROM t ORDER BY id") == self.outcome("SELECT id, extra FROM t ORDER BY id", is_kept=False)
        self.source, self.added = earlier, {}
        self.compare_without_rebuild()

    def restart(self):
        self.copies.close()
        self.write(self.changes())
        self.start()
        self.compare_without_rebuild()

    def kill(self):
        """The files are ahead of their checkpoint."""
        self.restart()
        shutil.copytree(self.folder / "state", self.folder / "killed")
        self.copies.close()
        shutil.rmtree(self.folder / "state")
        (self.folder / "killed").rename(self.folder / "state")
        self.start()
        self.compare_without_rebuild()

    def damage(self):
        self.copies.close()
        path = self.rng.choice(sorted(self.folder.rglob("table-*/*"), key=lambda path: path.stat().st_size))
        data = bytearray(path.read_bytes())
        data[self.rng.randrange(len(data))] ^= 1
        self.rng.choice((path.unlink, lambda: path.write_bytes(data), lambda: path.write_bytes(b"")))()
        self.start()
        self.compare()
        assert self.copies.build_count == 1

    def restore_while_stopped(self):
        self.restore()
        self.copies.close()
        self.start()


def compare_history(seed):
    """Return how often each kind of outcome has occurred."""
    rng = random.Random(seed)
    with (
        Kafka(BROKER_SETTINGS | {"log.initial.task.delay.ms": 0, "log.cleaner.backoff.ms": 50}) as kafka,
        pytest.MonkeyPatch.context() as patch,
        tempfile.TemporaryDirectory() as folder,
    ):
        patch.setattr(blocks, "BLOCK_ROWS", 16)
        patch.setattr(stored_table, "FILE_BYTES_MIN", 300)
        patch.setattr(stored_table, "TRUSTED_MS", 0)
        history = History(kafka, rng, Path(folder))
        history.compare()
        for event in rng.sample(EVENTS, len(EVENTS)):
            getattr(history, event)()
            history.compare()
        history.copies.close()
        return history.counts


if __name__ == "__main__":
    first = int(sys.argv[2]) if len(sys.argv) > 2 else random.getrandbits(31)
    for seed in range(first, first + int(sys.argv[1])):
        print(f"seed {seed}:", end=" ", flush=True)
        print(dict(compare_history(seed)))
