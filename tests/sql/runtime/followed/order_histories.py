"""Generated histories of a database, its connector, Kafka and a follower's `CommitOrder`. Each cut must give the rows of a commit.

python -m tests.sql.runtime.followed.order_histories HISTORIES [FIRST_SEED]
"""

import random
import sys
from collections import Counter, deque
from typing import NamedTuple

from odradek.changes.commits import items
from odradek.changes.commits.commit_order import CommitOrder, Mark
from odradek.changes.commits.items import Boundary, Event
from odradek.changes.commits.sequencer import CLOCK_SKEW_MS
from odradek.client import TopicPartition

BOUNDARIES = TopicPartition("transactions", 0)
KEYS = 6


class Record(NamedTuple):
    """A record of the transaction topic has no key, and its END has `counts`. A marker has neither a transaction nor a kind."""

    kind: int | None = None
    transaction: int | None = None
    order: int = 0
    key: int | None = None
    row: int | None = None
    counts: dict | None = None
    time_ms: int = 0


class History:
    def __init__(self, seed):
        self.rng = rng = random.Random(seed)
        self.partition_counts = {topic: rng.choice((1, 1, 2)) for topic in "abc"}
        self.partitions = [TopicPartition(topic, index) for topic, count in self.partition_counts.items() for index in range(count)]
        # A compacted record is None.
        self.logs = {partition: [] for partition in (*self.partitions, BOUNDARIES)}
        self.in_flight = {partition: deque() for partition in self.logs}
        self.has_markers = rng.random() < 0.3
        # The rows after each commit, and the records of each transaction.
        self.commits, self.transactions = [{}], [[]]
        # The connector: what it has yet to send, its last transaction, the one of its stored offset, and its catalog.
        self.unsent, self.sent_number, self.stored_number = deque(), 0, 0
        self.complete_ms, self.now_ms = 10_000, 10_001
        self.ready_offsets = dict.fromkeys(self.partitions, 0)
        # The follower: its order, the records that it has fetched, and the earliest commit that its last version can be.
        self.order, self.fetched, self.shown = None, {}, 0
        self.last_ends = {}
        self.counts = Counter()

    # The database and the connector

    def partition_of(self, topic, key):
        return TopicPartition(topic, key % self.partition_counts[topic])

    def commit(self):
        rng, number, rows = self.rng, len(self.commits), dict(self.commits[-1])
        records, counts = [(BOUNDARIES, Record(transaction=number))], Counter()
        for order in range(1, rng.choice((2, 3, 4, 9))):
            topic, key = rng.choice("abc"), rng.randrange(KEYS)
            row = None if (topic, key) in rows and rng.random() < 0.3 else number * 100 + order
            records.append((self.partition_of(topic, key), Record(items.CHANGE, number, order, key, row)))
            counts[topic] += 1
            rows[topic, key] = row
            if row is None:
                del rows[topic, key]
                records.append((self.partition_of(topic, key), Record(items.TOMBSTONE, key=key)))
        self.commits.append(rows)
        self.transactions.append([*records, (BOUNDARIES, Record(transaction=number, counts=counts))])

    def send(self):
        for _ in range(self.rng.randint(1, 12)):
            if not self.unsent and self.sent_number + 1 < len(self.transactions):
                self.sent_number += 1
                self.unsent.extend(self.transactions[self.sent_number])
            if self.unsent:
                partition, record = self.unsent.popleft()
                self.now_ms += self.rng.choice((0, 1, 300))
                self.in_flight[partition].append(record._replace(time_ms=self.now_ms))

    def deliver(self):
        partition = self.rng.choice(list(self.logs))
        for _ in range(min(self.rng.randint(1, 6), len(self.in_flight[partition]))):
            self.logs[partition].append(self.in_flight[partition].popleft())
            if self.has_markers and self.rng.random() < 0.5:
                self.logs[partition].append(Record(time_ms=self.now_ms))

    def flush(self):
        while self.unsent or self.sent_number + 1 < len(self.transactions):
            self.send()
        while any(self.in_flight.values()):
            self.deliver()

    def report(self):
        self.flush()
        self.now_ms += self.rng.choice((1, 2_000))
        self.complete_ms = self.now_ms
        self.now_ms += 1
        if self.rng.random() < 0.5:
            self.stored_number = self.sent_number
        if self.ready_offsets is None:
            self.ready_offsets = {partition: len(self.logs[partition]) for partition in self.partitions}

    def fill(self):
        """It repeats rows between two transactions."""
        if not self.unsent and self.ready_offsets is not None:
            for (topic, key), row in self.commits[self.sent_number].items():
                self.in_flight[self.partition_of(topic, key)].append(Record(items.FILLED, key=key, row=row, time_ms=self.now_ms))

    def kill(self):
        """The new task withdraws its tables in the catalog, and repeats the transactions since its stored offset."""
        for records in (*self.in_flight.values(), self.unsent):
            records.clear()
        self.rounds()
        self.sent_number, self.ready_offsets = self.stored_number, None

    def compact(self):
        """The cleaner skips the newest segment, which has at least the records that are not reported yet."""
        log = self.logs[self.rng.choice(self.partitions)]
        cleanable = [(offset, record) for offset, record in enumerate(log) if record and record.time_ms < self.complete_ms]
        latest = {record.key: offset for offset, record in cleanable}
        for offset, record in cleanable:
            if record.key is not None and latest[record.key] != offset:
                log[offset] = None

    # The follower

    def offsets_after(self, partitions, time_ms):
        logs = {partition: self.logs[partition] for partition in partitions}
        later = {
            partition: (offset for offset, record in enumerate(log) if record and record.time_ms > time_ms)
            for partition, log in logs.items()
        }
        return {partition: next(later[partition], len(log)) for partition, log in logs.items()}

    def restart(self):
        horizon_ms = self.complete_ms - CLOCK_SKEW_MS
        starts = self.offsets_after(self.partitions, horizon_ms) | self.offsets_after([BOUNDARIES], horizon_ms - CLOCK_SKEW_MS)
        self.order = CommitOrder(starts, BOUNDARIES, horizon_ms)
        self.fetched = {partition: self.logs[partition][: starts[partition]] for partition in self.partitions}

    def round(self, records_max=None):
        if self.ready_offsets is None:
            self.order = None
            return
        if self.order is None or (self.order.gap_ms is not None and self.complete_ms - CLOCK_SKEW_MS >= self.order.gap_ms):
            self.restart()
        order, ends = self.order, {partition: len(log) for partition, log in self.logs.items()}
        round_number = len(self.last_ends)
        self.last_ends[round_number] = max((record.transaction for record in self.logs[BOUNDARIES] if record.counts), default=0)
        order.expect(ends, Mark(round_number, self.now_ms, self.complete_ms, {}))
        for partition, offsets in order.unread(ends).items():
            if self.rng.random() < 0.05:
                self.compact()
            self.read(partition, offsets[: records_max or self.rng.choice((1, 3, 1_000, 1_000))])
        order.advance()
        self.check()

    def rounds(self):
        for _ in range(8):
            self.round(1_000)

    def read(self, partition, offsets):
        order, fetched = self.order, self.logs[partition][offsets.start : offsets.stop]
        present = [(offset, record) for offset, record in zip(offsets, fetched, strict=True) if record is not None]
        if partition == BOUNDARIES:
            boundaries = []
            for offset, record in present:
                counts = record.counts and {order.steps[topic]: count for topic, count in record.counts.items()}
                if record.transaction is not None:
                    boundaries.append(Boundary(offset, record.time_ms, str(record.transaction), record.transaction, counts, False))
            order.add_boundaries(boundaries, offsets.stop, {})
            return
        self.fetched[partition] += fetched
        events = []
        for offset, record in present:
            if record.kind is not None:
                number = record.transaction
                origin = (None, 0, 0, 0) if number is None else (str(number), 0, record.order, number)
                events.append(Event(offset, record.time_ms, record.kind, *origin, bytes([record.key]), record.row is not None))
        order.add_events(partition, events, offsets.stop, has_gaps=len(present) < len(fetched))

    def check(self):
        cut, covered = self.order.cut, self.order.covered
        if cut is None or any(cut[partition] < offset for partition, offset in self.ready_offsets.items()):
            return
        latest = {}
        for partition in self.partitions:
            records = filter(None, self.fetched[partition][: cut[partition]])
            latest |= {(partition.topic, record.key): record.row for record in records if record.kind is not None}
        rows = {key: row for key, row in latest.items() if row is not None}
        assert rows in self.commits, f"the rows at {cut} never existed"
        earliest = max(self.shown, 0 if covered is None else self.last_ends[covered.round_number])
        assert rows in self.commits[earliest:], f"the rows at {cut} are older than commit {earliest}"
        ends = self.logs[BOUNDARIES]
        if self.order.covered_end is not None:
            included = max((record.transaction for record in ends[: self.order.covered_end] if record.counts), default=0)
            assert rows in self.commits[included:], f"the rows at {cut} lack commit {included}, which their read position includes"
        last = max((record.transaction for record in ends[: self.order.cut_end] if record.counts), default=0)
        assert rows in self.commits[: last + 1], f"the rows at {cut} are newer than their read position, commit {last}"
        shown, self.shown = self.shown, self.commits.index(rows, earliest)
        self.counts["versions"] += shown != self.shown
        self.counts["cuts before the end"] += any(cut[partition] < len(self.fetched[partition]) for partition in self.partitions)

    def run(self, step_count=300):
        steps = {self.commit: 10, self.send: 14, self.deliver: 45, self.round: 25, self.report: 2, self.fill: 1, self.compact: 1}
        steps |= {self.kill: self.rng.choice((0, 0.7)), self.restart: self.rng.choice((0, 1))}
        for step in self.rng.choices(list(steps), list(steps.values()), k=step_count):
            step()
        self.report()
        self.rounds()
        if self.order.waiting_since is not None:
            # A follower starts a new order once the horizon has passed what the old one waits for.
            self.counts["stalls"] += 1
            self.now_ms += 2 * CLOCK_SKEW_MS
            self.report()
            self.restart()
            self.rounds()
        assert self.commits[self.shown] == self.commits[-1], f"it has stopped at commit {self.shown}, waiting for {self.order.obstacle()}"
        assert self.order.covered.round_number == len(self.last_ends) - 1
        return self.counts


def search(first_seed, history_count):
    counts = Counter()
    for seed in range(first_seed, first_seed + history_count):
        try:
            counts += History(seed).run()
        except AssertionError as error:
            raise AssertionError(f"seed {seed}: {error}") from error
    return counts


if __name__ == "__main__":
    first = int(sys.argv[2]) if len(sys.argv) > 2 else random.getrandbits(31)
    print(f"seed {first}:", dict(search(first, int(sys.argv[1]))))
