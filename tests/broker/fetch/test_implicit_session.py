"""A consumer without a fetch session gets the same responses whether or not its connection remembers idle partitions."""

import random

import pytest

from odradek.broker.fetch.implicit_session import REFRESH_MS
from odradek.broker.fetch.path import FetchPath
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.internal_records.metadata import PartitionChangeRecord
from odradek.protocol.messages.fetch import FetchRequest, FetchResponse, FetchTopic
from odradek.records.builder import encode_batch
from odradek.records.control import ControlType
from odradek.records.end_marker import encode_end_marker
from odradek.records.record import Record
from tests.broker.fetch.reader import ALL_VERSIONS, FETCH, PLENTY, Reader, at
from tests.broker.small_node import SmallNode
from tests.sampling import random_seed

TOPICS = ("orders", "payments")
PARTITIONS_COUNT = 5
WAIT_MS = 100


class Consumer(Reader):
    """Without `is_remembered`, the fetch path does not see the connection, and so reads every partition."""

    def __init__(self, version, *, is_remembered, path=None, node=None):
        super().__init__(node or SmallNode(), version)
        self.topic_ids = {name: self.node.create_topic(name, PARTITIONS_COUNT) for name in TOPICS if node is None}
        self.path = path or self.node.fetch_path
        self.connection = FrameConnection(
            print, connection_id=1, listener_name="PLAINTEXT", client=("::1", 1), dialled=("::1", 2), frame_size_max=100, on_output=print
        )
        self.is_remembered = is_remembered

    def send(self, entries, **fields):
        topics = []
        for name, partition in entries:
            if not topics or topics[-1].topic != name:
                topics.append(FetchTopic(topic=name, topic_id=self.topic_ids.get(name, b"\x07" * 16), partitions=[]))
            topics[-1].partitions.append(partition)
        frame = bytearray()
        FetchRequest(**{"max_wait_ms": WAIT_MS, "min_bytes": 1, "max_bytes": PLENTY, **fields}, topics=topics).encode(frame, self.version)
        context = self.node.context(FETCH, self.version)
        self.path.fetch(context, bytes(frame), 0, self._receive, self.connection if self.is_remembered else None)

    @property
    def idle_count(self):
        return sum(map(len, self.connection.implicit_session.by_topic.values()))


def change(consumer, rng):
    """Change one partition in one of the ways that a response shows."""
    node, name, index = consumer.node, rng.choice(TOPICS), rng.randrange(PARTITIONS_COUNT)
    roll = rng.random()
    partition = node.partitions.get(name, index)
    if partition is None:
        consumer.topic_ids[name] = node.create_topic(name, PARTITIONS_COUNT)
    elif roll < 0.005:
        node.delete_topic(consumer.topic_ids[name])
    elif roll < 0.1:
        node.replay(PartitionChangeRecord(partition_id=index, topic_id=consumer.topic_ids[name], leader=1))
    elif roll < 0.2:
        partition.delete_records_before(partition.log.last_stable_offset)
    elif roll < 0.4:
        producer = {"producer_id": partition.log.log_end_offset, "producer_epoch": 0}
        if partition.log.last_stable_offset < partition.high_watermark:
            producer["producer_id"] = partition.log.last_stable_offset
            batch = encode_end_marker(rng.choice([ControlType.COMMIT, ControlType.ABORT]), coordinator_epoch=0, timestamp=1, **producer)
        else:
            batch = encode_batch([Record(0, 1, None, b"open")], base_sequence=0, is_transactional=True, **producer)
        partition.log.append(batch, partition.leader_epoch, node.clock.now_ms())
        partition.after_append()
    else:
        node.append(name, b"x" * rng.randrange(200), index=index)


def responses(seed, version, *, is_remembered):
    """Each response, with the number of changes after which it arrived."""
    rng = random.Random(seed)
    consumer = Consumer(version, is_remembered=is_remembered)
    node = consumer.node
    offsets = {(name, index): 0 for name in TOPICS for index in range(PARTITIONS_COUNT)}
    epochs = dict.fromkeys(offsets, -1)
    isolation_level = 0
    found = []
    for _ in range(120):
        if rng.random() < 0.05:
            isolation_level = 1 - isolation_level
        listed = [key for key in offsets if rng.random() < 0.97]
        for key in listed:
            partition = node.partitions.get(*key)
            if partition is not None and rng.random() < 0.9:
                offsets[key] = partition.consumer_end(bool(isolation_level))
                epochs[key] = partition.leader_epoch
        start = rng.randrange(len(listed))
        entries = [
            (name, at(offsets[name, index], index, leader_epoch=epochs[name, index])) for name, index in listed[start:] + listed[:start]
        ]
        if rng.random() < 0.1:
            name, index = rng.choice(listed)
            entries.insert(rng.randrange(len(entries)), rng.choice([rng.choice(entries), (name, at(0, index)), ("missing", at(0))]))
        limits = {
            "min_bytes": rng.choice([0, 1, 1, 1, 400]),
            "max_bytes": rng.choice([PLENTY, 300]),
            "max_wait_ms": rng.choice([0, *[WAIT_MS] * 5]),
        }
        consumer.send(entries, isolation_level=isolation_level, **limits)
        changes_count = 0
        while not consumer.received and rng.random() < 0.8:
            change(consumer, rng)
            changes_count += 1
        is_early = bool(consumer.received)
        node.advance(WAIT_MS)
        found.append((changes_count, is_early, consumer.response))
        if rng.random() < 0.3:
            change(consumer, rng)
    return found


@pytest.mark.parametrize("version", ALL_VERSIONS)
def test_responses_and_their_timing_equal_those_of_reading_every_partition(version):
    seed = random_seed()
    print("seed", seed)

    for remembered, read in zip(responses(seed, version, is_remembered=True), responses(seed, version, is_remembered=False), strict=True):
        assert remembered == read


def all_partitions():
    return [(name, at(0, index)) for name in TOPICS for index in range(PARTITIONS_COUNT)]


def test_waiting_fetch_is_parked_only_on_the_partition_that_changes():
    consumer = Consumer(12, is_remembered=True)

    consumer.send(all_partitions())
    assert consumer.node.purgatory.statistics()["watched_keys"] == 0
    consumer.node.append("payments", b"paid", index=3)

    response: FetchResponse = consumer.response
    assert [bool(it.records) for topic in response.responses for it in topic.partitions] == [*[False] * 8, True, False]
    assert consumer.idle_count == 9


def test_idle_partitions_are_read_again_after_the_refresh_interval():
    consumer = Consumer(12, is_remembered=True)
    consumer.send(all_partitions(), max_wait_ms=0)
    # Nothing reports this change.
    consumer.node.partition("orders").is_stopped = True

    consumer.send(all_partitions(), max_wait_ms=0)
    consumer.node.advance(REFRESH_MS)
    consumer.send(all_partitions(), max_wait_ms=0)

    assert [response.responses[0].partitions[0].error_code for response in consumer.received] == [0, 0, 3]


def test_connections_share_one_limit_and_return_their_part_when_they_close():
    first = Consumer(12, is_remembered=True)
    first.path = FetchPath(first.path._parts, idle_max=14)
    second = Consumer(12, is_remembered=True, path=first.path, node=first.node)

    first.send(all_partitions(), max_wait_ms=0)
    second.send(all_partitions(), max_wait_ms=0)
    assert (first.idle_count, second.idle_count) == (10, 4)
    assert first.response == second.response

    first.connection.closed()
    second.send(all_partitions(), max_wait_ms=0)
    assert second.idle_count == 10
