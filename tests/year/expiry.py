"""Checks that the broker's periodic work happens on the moved clock, and not too early.

A *witness* is a record, a group's offset and a transactional id that are written once and then left alone. One is written each Monday, and
one each Sunday. On a Sunday, the previous Sunday's witness is seven days old and must disappear, which proves that the broker has checked.
Monday's witness is six days old, and must then still exist. Without this check, a year in which nothing expired could pass.
"""

from itertools import count
from typing import NamedTuple

from odradek.client import NewTopic, TopicPartition
from odradek.client.blocking import Consumer, Producer
from tests.support.polling import Deadline
from tests.year.clock import DAY_S, WEEK_S, now_ms

# The record of each day has its own topic, because retention deletes whole segments.
DAYS = ("monday", "sunday")
COMPACTED = "witness-compacted"
# A segment is rolled after a week, or after an outage, and then cleaned. Its tombstones go with the next cleaning.
REPLACED_WEEKS_MAX = 4
TOMBSTONE_WEEKS_MAX = 7


class Witness(NamedTuple):
    name: str
    partition: TopicPartition
    written_ms: int


class Expiry:
    def __init__(self, deployment, admin):
        self._deployment, self._admin = deployment, admin
        self._witnesses = []
        self._numbers = count(1)
        self.expired_count = 0
        topics = {f"witness-{day}": NewTopic(1) for day in DAYS}
        topics[COMPACTED] = NewTopic(1, settings={"cleanup.policy": "compact"})
        admin.create_topics(topics).all()
        with Producer(None, deployment.client) as producer:
            producer.send(COMPACTED, "kept", key="written once")
            producer.flush()

    def write_witness(self, day):
        name, partition = f"witness-{next(self._numbers)}", TopicPartition(f"witness-{day}", 0)
        with Producer(None, self._deployment.client, transactional_id=name) as producer, producer.transaction():
            producer.send(partition.topic, name)
            producer.send(COMPACTED, name, key="replaced")
            producer.send(COMPACTED, name, key=name)
            producer.send(COMPACTED, None, key=name)
        self._admin.commit_offsets(name, {partition: 0})
        self._witnesses.append(Witness(name, partition, now_ms()))

    def check(self):
        """Call this on a Sunday."""
        wait_until = self._deployment.wait_until
        expired = [witness for witness in self._witnesses if _age_s(witness.written_ms) > WEEK_S]
        for witness in expired:
            wait_until(lambda witness=witness: not self._remains(witness), f"the expiry of {witness}")
            self._witnesses.remove(witness)
            self.expired_count += 1
        for witness in self._witnesses:
            lost = {"record", "offset", "transactional id"} - self._remains(witness)
            assert not lost, f"early expiry: {sorted(lost)} of {witness.name} after {_age_s(witness.written_ms) / DAY_S:.1f} days"
        wait_until(self._have_idle_producers_expired, "the expiry of producer ids")
        wait_until(self._is_compacted, "compaction")

    def _remains(self, witness):
        found = set()
        if any(record.value == witness.name.encode() for record in read_all(self._deployment, witness.partition)):
            found.add("record")
        if self._admin.committed_offsets([witness.name]).single():
            found.add("offset")
        if any(listing.transactional_id == witness.name for listing in self._admin.list_transactions()):
            found.add("transactional id")
        return found

    def _have_idle_producers_expired(self):
        producers = self._admin.describe_producers([TopicPartition(COMPACTED, 0)]).single()
        return all(_age_s(producer.last_timestamp_ms) < DAY_S for producer in producers)

    def _is_compacted(self):
        first, *others = read_all(self._deployment, TopicPartition(COMPACTED, 0))
        assert (first.key, first.value) == (b"written once", b"kept"), "compaction has removed a key's last record"
        return all(
            _age_s(record.timestamp_ms) < WEEK_S * (REPLACED_WEEKS_MAX if record.value else TOMBSTONE_WEEKS_MAX) for record in others
        )


def read_all(deployment, partition, *, is_committed=False):
    settings = {"auto.offset.reset": "earliest"} | ({"isolation.level": "read_committed"} if is_committed else {})
    with Consumer(None, deployment.client | settings) as consumer:
        consumer.assign([partition])
        records, deadline = [], Deadline()
        while consumer.lag().get(partition) != 0:
            assert deadline.is_ahead, f"{partition} cannot be read to its end"
            records += consumer.get_many(timeout_s=0.05)
        return records


def _age_s(timestamp_ms):
    return (now_ms() - timestamp_ms) / 1_000
