"""A fetch session reads only the partitions that changed, and every kind of change still reaches an idle partition."""

import random
from dataclasses import replace

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.broker.access.permissions import Access
from odradek.broker.fetch.gate import FetchGate
from odradek.broker.fetch.guarded_reads import GuardedReads
from odradek.broker.fetch.path import FetchPath
from odradek.broker.replicas.followers import FollowerWatch
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.protocol.internal_records.metadata import AccessControlEntryRecord, PartitionChangeRecord, RegisterBrokerRecord
from odradek.protocol.messages.fetch import ForgottenTopic
from odradek.security.acl import AclOperation, ResourceKind
from tests.broker.fetch.reader import Reader, at, by_name, values_of
from tests.broker.small_node import NODE_ID, SmallNode
from tests.sampling import random_seed

FOLLOWER = 2
LAG_MAX_MS = 10_000
COUNT = 30


class Node(SmallNode):
    """Leads `orders` with one follower, and records which partitions each request reads."""

    def __init__(self, *, replicas=(NODE_ID,)):
        super().__init__()
        watch = FollowerWatch(self.metadata, self.clock, NODE_ID, LAG_MAX_MS)
        self.partitions = PartitionRegistry(NODE_ID, self.logs, self.purgatory, self._configuration_of, follow_up=watch.begin)
        self.topic_id = self.create_topic("orders", COUNT, replicas=replicas)
        self.gate = self.recorder = Recorder()

    @property
    def fetch_path(self):
        return FetchPath(replace(super().fetch_path._parts, gate=self.gate))


class Recorder(FetchGate):
    def sort_out(self, known, unknown, request, context):
        self.read = [fetch.index for fetch in known]
        return known, unknown, False


class Session:
    """A client with a session over all partitions, which are idle once it is constructed."""

    def __init__(self, node, replica_id=-1):
        self.reader = Reader(node, 12)
        self.replica_id = replica_id
        self.reader.fetch(by_name("orders", *(at(0, index) for index in range(COUNT))), session=(0, 0), replica_id=replica_id)
        self.session_id, self.epoch = self.reader.response.session_id, 0
        assert self.poll() == {}

    def send(self, *partitions, **options):
        self.epoch += 1
        topics = [by_name("orders", *partitions)] if partitions else []
        self.reader.fetch(*topics, session=(self.session_id, self.epoch), replica_id=self.replica_id, **options)

    def received(self):
        response = self.reader.response
        assert response.error_code == 0
        return {one.partition_index: one for topic in response.responses for one in topic.partitions}

    def poll(self, *partitions, **options):
        self.send(*partitions, **options)
        return self.received()


@pytest.mark.parametrize("replica_id", [-1, FOLLOWER])
def test_write_to_one_partition_reads_and_parks_no_other(replica_id):
    node = Node(replicas=(NODE_ID,) if replica_id < 0 else (NODE_ID, FOLLOWER))
    session = Session(node, replica_id)

    for offset in range(3):
        session.send(at(offset, 7), wait_ms=500)
        assert node.recorder.read == [7]
        assert node.purgatory.statistics()["watched_keys"] == 1
        node.append("orders", b"new", index=7)
        assert {index: values_of(data) for index, data in session.received().items()} == {7: [b"new"]}


def test_parked_fetch_counts_min_bytes_over_partitions_that_were_idle():
    node = Node()
    session = Session(node)

    session.send(wait_ms=500, min_bytes=2_500)
    for index in (9, 3):
        node.append("orders", bytes(1_000), index=index)
        assert session.reader.received == []
    node.append("orders", bytes(1_000), index=9)

    assert {index: len(values_of(data)) for index, data in session.received().items()} == {9: 2, 3: 1}


def test_parked_consumer_gets_a_record_of_an_idle_partition_when_it_is_committed():
    node = Node(replicas=(NODE_ID, FOLLOWER))
    consumer, follower = Session(node), Session(node, FOLLOWER)

    consumer.send(wait_ms=500)
    node.append("orders", b"new", index=4)
    assert values_of(follower.poll()[4]) == [b"new"]
    assert consumer.reader.received == []

    assert follower.poll(at(1, 4))[4].high_watermark == 1
    assert values_of(consumer.received()[4]) == [b"new"]


def test_new_log_start_offset_reaches_an_idle_partition():
    node = Node()
    session = Session(node)
    node.append("orders", b"old", index=2)
    session.poll(at(1, 2))
    assert session.poll() == session.poll() == {}
    assert node.recorder.read == []

    node.partition("orders", 2).delete_records_before(1)

    assert session.poll()[2].log_start_offset == 1


def test_lost_leadership_ends_a_parked_fetch_and_is_reported_every_time():
    node = Node(replicas=(NODE_ID, FOLLOWER))
    session = Session(node, FOLLOWER)
    session.send(wait_ms=500)

    node.replay(PartitionChangeRecord(topic_id=node.topic_id, partition_id=5, leader=FOLLOWER))

    for found in (session.received(), session.poll(), session.poll()):
        assert {index: data.error_code for index, data in found.items()} == {5: ErrorCode.NOT_LEADER_OR_FOLLOWER}


def test_deleted_topic_is_reported_for_idle_partitions():
    node = Node()
    session = Session(node)

    node.delete_topic(node.topic_id)

    assert [data.error_code for data in session.poll().values()] == [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * COUNT


def test_new_acl_denies_idle_partitions():
    node = Node()
    access = Access(frozenset(), True)
    node.metadata.add(access)
    node.gate = GuardedReads(access, None)
    session = Session(node)

    node.replay(
        AccessControlEntryRecord(
            id=Uuid(b"a" * 16),
            resource_type=ResourceKind.TOPIC,
            resource_name="orders",
            pattern_type=3,
            principal="User:another",
            host="*",
            operation=AclOperation.READ,
            permission_type=3,
        )
    )

    assert [data.error_code for data in session.poll(wait_ms=500).values()] == [ErrorCode.TOPIC_AUTHORIZATION_FAILED] * COUNT


def proposed_isr(node, index):
    partition = node.partition("orders", index)
    proposal = partition.followers.in_sync.propose(
        leader_epoch=0,
        partition_epoch=0,
        high_watermark=partition.high_watermark,
        epoch_start_offset=0,
        log_end_offset=partition.log.log_end_offset,
        now_ms=node.clock.monotonic_ms(),
    )
    return None if proposal is None else set(proposal.broker_epochs)


def test_idle_follower_stays_in_the_isr_for_as_long_as_its_session_fetches_the_partition():
    node = Node(replicas=(NODE_ID, FOLLOWER))
    session = Session(node, FOLLOWER)
    session.poll(forget=[ForgottenTopic(topic="orders", partitions=[1])])
    for _ in range(3):
        node.advance(LAG_MAX_MS // 2)
        session.poll()

    for index in (0, 1):
        node.append("orders", b"new", index=index)
    assert (proposed_isr(node, 0), proposed_isr(node, 1)) == (None, {NODE_ID})

    node.advance(LAG_MAX_MS + 1)
    node.append("orders", b"new", index=2)
    assert proposed_isr(node, 2) == {NODE_ID}


def test_follower_outside_the_isr_is_read_with_every_fetch():
    node = Node(replicas=(NODE_ID, FOLLOWER))
    session = Session(node, FOLLOWER)

    node.replay(PartitionChangeRecord(topic_id=node.topic_id, partition_id=5, isr=[NODE_ID]))

    for _ in range(3):
        session.poll()
        assert node.recorder.read == [5]


def test_idle_follower_that_left_the_isr_does_not_count_as_caught_up():
    node = Node(replicas=(NODE_ID, FOLLOWER))
    Session(node, FOLLOWER)
    node.replay(RegisterBrokerRecord(broker_id=FOLLOWER, fenced=False))

    node.replay(PartitionChangeRecord(topic_id=node.topic_id, partition_id=5, isr=[NODE_ID]))
    node.append("orders", b"new", index=5)

    assert node.partition("orders", 5).high_watermark == 1


def test_closed_session_watches_nothing_and_its_parked_fetch_is_answered():
    node = Node()
    session = Session(node)
    session.send(wait_ms=500)

    Reader(node, 12).fetch(session=(session.session_id, -1))
    node.append("orders", b"new", index=3)

    assert values_of(session.received()[3]) == [b"new"]
    assert all(waiters.watchers is None for waiters in node.purgatory._waiters_by_key.values())


def test_session_delivers_every_record_and_offset_under_random_changes():
    seed = random_seed()
    print("seed", seed)
    rng = random.Random(seed)
    node = Node()
    session = Session(node)
    offsets, high_watermarks, moved = [0] * COUNT, [0] * COUNT, {}

    def exchange(appends_count):
        session.send(*(at(offsets[index], index) for index in moved), wait_ms=500, max_bytes=rng.choice([1, 200, 1 << 20]))
        for _ in range(appends_count):
            node.append("orders", b"new", index=rng.randrange(COUNT))
        node.advance(500)
        moved.clear()
        for index, data in session.received().items():
            high_watermarks[index] = data.high_watermark
            if count := len(values_of(data)):
                offsets[index] += count
                moved[index] = None

    for _ in range(200):
        exchange(rng.randrange(3))
    exchange(0)
    while moved:
        exchange(0)

    assert offsets == high_watermarks == [node.partition("orders", index).high_watermark for index in range(COUNT)]
