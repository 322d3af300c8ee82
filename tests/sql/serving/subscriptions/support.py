"""A subscriber's copy of a view, and a table of change events that a test writes."""

import json
import uuid
from collections import Counter
from contextlib import contextmanager, suppress

import httpx

from odradek.client import NewTopic, blocking
from odradek.sql import connect
from tests.support.polling import TIMEOUT_S

CLEANER = {"log.cleaner.backoff.ms": "100", "log.cleaner.min.cleanable.ratio": "0"}


class Copy:
    """Applies batches of dicts. It fails if one changes a row that it does not have, or repeats a key."""

    def __init__(self):
        self.rows = Counter()
        self.position = None

    def apply(self, batch):
        if batch.is_snapshot:
            assert batch.updated == batch.deleted == []
            self.rows = Counter()
        removed = Counter(tuple(row.values()) for row in [*batch.deleted, *(update.old for update in batch.updated)])
        assert not removed - self.rows, f"the copy lacks {removed - self.rows}"
        self.rows -= removed
        self.rows.update(tuple(row.values()) for row in [*batch.inserted, *(update.new for update in batch.updated)])
        if batch.key:
            keys = [[row[name] for name in batch.key] for row in batch.inserted]
            assert not any([row[name] for name in batch.key] in keys for row in batch.deleted), "an update is a delete and an insert"
        self.position = batch.position

    def follow_until(self, subscription, rows):
        """Return the batches that lead to these rows."""
        batches = []
        while not batches or self.rows != Counter(rows):
            batches.append(next_batch(subscription, f"the copy has {self.rows}"))
            self.apply(batches[-1])
        return batches


def next_batch(subscription, context=""):
    batch = subscription.get(timeout_s=TIMEOUT_S)
    assert batch is not None, f"no batch has arrived; {context}"
    return batch


class EventTable:
    """A declared Debezium table. Each call of `commit` is one Kafka transaction."""

    def __init__(self, bootstrap, sql, columns="team STRING, n INT", partitions=1):
        self.name = f"t{uuid.uuid4().hex[:8]}"
        self._partitions = partitions
        with blocking.Admin(bootstrap) as admin:
            admin.create_topics({self.name: NewTopic(partitions, 1, {"cleanup.policy": "compact"})}).all()
        sql.execute(
            f"CREATE TABLE {self.name} (id INT PRIMARY KEY, {columns}) WITH (KAFKA_TOPIC='{self.name}', FORMAT='JSON', ENVELOPE='DEBEZIUM')"
        )
        self.producer = blocking.Producer(bootstrap, {"transactional.id": self.name, "linger.ms": 0})

    def __enter__(self):
        self.producer.__enter__()
        return self

    def __exit__(self, *error):
        self.producer.__exit__(*error)

    def send(self, key, row):
        """A row of None deletes the key."""
        value = None if row is None else json.dumps({"op": "u", "after": {"id": key, **row}})
        self.producer.send(self.name, value, key=json.dumps({"id": key}), partition=key % self._partitions)

    def commit(self, rows):
        with self.producer.transaction():
            for key, row in rows.items():
                self.send(key, row)

    def abort(self, rows):
        with suppress(InterruptedError), self.producer.transaction():
            for key, row in rows.items():
                self.send(key, row)
            self.producer.flush()
            raise InterruptedError


@contextmanager
def event_table(bootstrap, url, **options):
    with connect(url) as sql, EventTable(bootstrap, sql, **options) as table:
        yield table


def metric(url, name):
    lines = httpx.get(f"{url}/metrics", trust_env=False, timeout=TIMEOUT_S).text.splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith(f"odradek_sql_{name} "))
