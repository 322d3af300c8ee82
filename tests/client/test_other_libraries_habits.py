"""Arguments that are written as for kafka-python, aiokafka or confluent-kafka either work, or raise an error with the remedy."""

import time

import aiokafka.structs
import confluent_kafka
import confluent_kafka.admin
import kafka
import kafka.admin
import pytest
from aiokafka.partitioner import DefaultPartitioner
from kafka.coordinator.assignors.range import RangePartitionAssignor

from odradek.client import Misuse, NewTopic, OffsetAndMetadata, SettingError, TopicPartition, arguments
from odradek.client.blocking import Admin, Consumer, Producer, ShareConsumer
from odradek.client.producer.core.record_parts import headers_of
from odradek.testing import Kafka

ORDERS = TopicPartition("orders", 0)
PARTITIONS = [kafka.TopicPartition("orders", 0), aiokafka.TopicPartition("orders", 0), confluent_kafka.TopicPartition("orders", 0)]
SECURED = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}


@pytest.fixture(scope="module")
def address():
    with Kafka() as broker:
        broker.create_topic("orders")
        broker.create_topic("keyed", partitions=5)
        with Producer(broker.bootstrap) as producer:
            producer.send_many("orders", ["tea"] * 5)
        yield broker.bootstrap


@pytest.fixture(scope="module")
def admin(address):
    with Admin(address) as admin:
        yield admin


@pytest.fixture(scope="module")
def producer(address):
    with Producer(address, acks="1", enable_idempotence=False) as producer:
        yield producer


@pytest.fixture
def consumer(address, request):
    with Consumer(address, group_id=request.node.name, auto_offset_reset="earliest", enable_auto_commit=False) as consumer:
        yield consumer


def test_committing_records_commits_the_offset_after_the_latest(consumer):
    consumer.assign([ORDERS])
    records = [consumer.get(timeout_s=30) for _ in range(4)]
    consumer.commit(records[0])
    assert consumer.committed() == {ORDERS: 1}
    consumer.commit([records[2], records[1]])
    assert consumer.committed() == {ORDERS: 3}


@pytest.mark.parametrize(
    "offsets",
    [
        {PARTITIONS[0]: kafka.OffsetAndMetadata(3, "note", -1)},
        {PARTITIONS[1]: aiokafka.structs.OffsetAndMetadata(3, "note")},
        {PARTITIONS[1]: (3, "note")},
        [confluent_kafka.TopicPartition("orders", 0, 3, "note")],
    ],
)
def test_offsets_of_other_libraries_are_committed_with_their_metadata(consumer, offsets):
    consumer.commit(offsets)
    assert consumer.committed_offsets([ORDERS]) == {ORDERS: OffsetAndMetadata(3, "note")}


def test_transaction_commits_confluent_kafka_s_offsets(address, consumer):
    with Producer(address, transactional_id="till") as producer, producer.transaction():
        producer.send_offsets_to_transaction([confluent_kafka.TopicPartition("orders", 0, 4)], consumer.membership)
        with pytest.raises(Misuse, match=r"consumer\.membership"):
            producer.send_offsets_to_transaction({ORDERS: 1}, b"group metadata")
    assert consumer.committed([ORDERS]) == {ORDERS: 4}


@pytest.mark.parametrize("partition", PARTITIONS)
def test_partition_of_another_library_works_everywhere(consumer, admin, partition):
    consumer.assign([partition])
    consumer.seek(partition, 2)
    consumer.commit()
    assert (consumer.position(partition), consumer.committed(partition), consumer.committed([partition])) == (2, {ORDERS: 2}, {ORDERS: 2})
    consumer.pause(partition)
    assert consumer.paused() == {ORDERS}
    consumer.resume([partition])
    consumer.seek_to_beginning(partition)
    assert consumer.get(timeout_s=30).offset == 0
    assert (consumer.offsets_at(0, [partition]), admin.log_end_offsets([partition])) == ({ORDERS: 0}, {ORDERS: 5})


def test_assign_starts_at_the_offset_of_confluent_kafka_s_partition(consumer):
    consumer.assign([confluent_kafka.TopicPartition("orders", 0, 3)])
    assert consumer.get(timeout_s=30).offset == 3


def test_partitioner_of_aiokafka_gets_the_key(address):
    keys, partitions = [b"anna", b"ben", b"carl", b"dora"], list(range(5))
    with Producer(address, partitioner=DefaultPartitioner()) as producer:
        chosen = [producer.send("keyed", key=key).result().partition for key in keys]
    assert chosen == [DefaultPartitioner()(key, partitions, partitions) for key in keys]


def test_admin_treats_a_string_as_one_name_and_not_as_letters(admin):
    admin.create_topics({name: NewTopic(partition_count=1) for name in ("a", "ab")}).all()
    assert admin.delete_topics("ab").all() == {"ab": None}
    assert admin.committed_offsets("billing").all() == {"billing": {}}


def test_timestamp_in_seconds_is_logged_once(producer, caplog):
    arguments._warn_of_seconds.cache_clear()
    producer.send("keyed", b"", timestamp_ms=int(time.time() * 1_000))
    assert caplog.messages == []
    for _ in range(2):
        producer.send("keyed", b"", timestamp_ms=1_767_225_600)
    assert caplog.text.count("multiply it by 1000") == 1


@pytest.mark.parametrize(
    ("call", "remedy"),
    [
        (lambda consumer: consumer.subscribe(["^orders.*"]), r"re\.compile"),
        (lambda consumer: consumer.subscribe([b"orders"]), "as str"),
        (lambda consumer: consumer.subscribe("orders", on_assigned=lambda consumer, partitions: None), r"function of \(partitions\)"),
        (lambda consumer: consumer.assign(["orders"]), "`subscribe` takes names"),
        (lambda consumer: consumer.assign([confluent_kafka.TopicPartition("orders")]), "is not a partition"),
        (lambda consumer: consumer.assign([confluent_kafka.TopicPartition("orders", 0, confluent_kafka.OFFSET_END)]), "seek_to_end"),
        (lambda consumer: consumer.commit([ORDERS]), "has no offset to commit"),
        (lambda consumer: consumer.commit([confluent_kafka.TopicPartition("orders", 0)]), "not a valid offset"),
        (lambda consumer: consumer.commit({ORDERS: "3"}), "is not an offset"),
        (lambda consumer: consumer.get_many(1.0), "timeout_s="),
        (lambda consumer: consumer.seek_to_time(time.time()), r"\* 1000"),
    ],
)
def test_consumer_names_the_remedy(consumer, call, remedy):
    with pytest.raises(Misuse, match=remedy):
        call(consumer)


def test_poll_with_a_timeout_of_minus_one_returns_and_warns_once(consumer, caplog):
    arguments.warn_of_negative_timeout.cache_clear()
    consumer.assign([ORDERS])
    consumer.pause([ORDERS])

    assert consumer.get(timeout_s=-1) is None
    assert consumer.get_many(timeout_s=-1) == consumer.get_values(timeout_s=-1) == []
    assert caplog.text.count("pass None to wait without a limit") == 1


def test_producer_share_consumer_and_admin_name_the_remedy(address, producer, admin):
    with ShareConsumer(address, group_id="queue") as sharing:
        calls = [
            (lambda: producer.send("keyed", b"", timestamp_ms=time.time()), r"\* 1000"),
            (lambda: sharing.subscribe(["^orders.*"]), "do not support patterns"),
            (lambda: sharing.poll(1.0), "timeout_s="),
            (lambda: admin.create_topics([confluent_kafka.admin.NewTopic("invoices", 1)]), "by name"),
            (lambda: admin.create_topics({"invoices": NewTopic("invoices", 1, 1)}), "by name"),
            (lambda: admin.add_partitions({"keyed": kafka.admin.NewPartitions(6)}), "total counts"),
            (lambda: admin.commit_offsets("billing", {ORDERS: kafka.OffsetAndMetadata(3, "", -1)}), "dictionary of numbers"),
        ]
        for call, remedy in calls:
            with pytest.raises(Misuse, match=remedy):
                call()


@pytest.mark.parametrize(
    ("construct", "remedy"),
    [
        (lambda address: Consumer("orders", "returns"), "pass topics to `subscribe`"),
        (lambda address: Producer(address, {"value.serializer": str.encode}), "pass the argument value_serializer"),
        (lambda address: Producer(address, {"stats_cb": print}), r"statistics\(\)"),
        (lambda address: Producer(address, partitioner=kafka.partitioner.DefaultPartitioner()), r"\(topic, key, partition_count\)"),
        (lambda address: Producer(address, SECURED, token=lambda config: ("token", 0)), r"token must be a function of \(\)"),
        (lambda address: Consumer(address, assignors=[RangePartitionAssignor]), r"partition\.assignment\.strategy"),
    ],
)
def test_constructor_names_the_remedy(address, construct, remedy):
    with pytest.raises((Misuse, SettingError), match=remedy):
        construct(address)


def test_single_pair_is_not_read_as_two_headers():
    with pytest.raises(Misuse, match="pairs, but one item is 'id'"):
        headers_of(("id", "42"))
