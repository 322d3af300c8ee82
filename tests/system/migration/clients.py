"""The applications of the migrated cluster. Its producers are created before the migration and are never restarted."""

from __future__ import annotations

import time
from typing import Final

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from tests.support.polling import Deadline
from tests.system.migration.zookeeper_cluster import NODE_IDS, PATIENCE_S, ZooKeeperCluster

PARTITION_COUNTS: Final = {"orders": 3, "prices": 1, "payments": 2, "secret.plans": 3}
_USERS: Final = {
    "admin": ("PLAIN", "admin-secret"),
    "alice": ("SCRAM-SHA-256", "alice-secret"),
    "bob+1@example.com": ("SCRAM-SHA-512", "bob-secret"),
}


def settings_of(cluster: ZooKeeperCluster, user: str, password: str | None = None) -> dict[str, object]:
    return {
        "bootstrap.servers": cluster.bootstrap,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": _USERS[user][0],
        "sasl.username": user,
        "sasl.password": password or _USERS[user][1],
        "reconnect.backoff.max.ms": 1000,
        "log_level": 0,
    }


def write(producer: Producer, topic: str, values: list[str]) -> list[int]:
    """Write `values` to every partition, keyed by their first character. Returns the error codes."""
    errors = []
    for partition in range(PARTITION_COUNTS[topic]):
        for value in values:
            producer.produce(
                topic, value, value[0], partition=partition, on_delivery=lambda error, _: error and errors.append(error.code())
            )
    assert producer.flush(PATIENCE_S) == 0
    return errors


def wait_until_in_sync(cluster: ZooKeeperCluster) -> None:
    admin = AdminClient(settings_of(cluster, "admin"))

    def is_in_sync() -> bool:
        try:
            metadata = admin.list_topics(timeout=5)
        except KafkaException:
            return False
        partitions = [partition for topic in metadata.topics.values() for partition in topic.partitions.values()]
        return len(metadata.brokers) == len(NODE_IDS) and all(it.leader >= 0 and len(it.isrs) == len(it.replicas) for it in partitions)

    cluster.wait_until(is_in_sync, "all replicas are in sync")


def read_all(cluster: ZooKeeperCluster, topics: tuple[str, ...] = tuple(PARTITION_COUNTS)) -> dict[tuple[str, int], list[tuple]]:
    """The committed records of every partition, as (offset, timestamp, key, value)."""
    consumer = Consumer(settings_of(cluster, "admin") | {"group.id": "check", "enable.auto.commit": False, "enable.partition.eof": True})
    records = {(topic, index): [] for topic in topics for index in range(PARTITION_COUNTS[topic])}
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for topic, index in records])
    unfinished, deadline = set(records), Deadline(PATIENCE_S)
    while unfinished:
        assert deadline.is_ahead, unfinished
        if (message := consumer.poll(1)) is None:
            continue
        key = (message.topic(), message.partition())
        if message.error() is None:
            records[key].append((message.offset(), message.timestamp(), message.key(), message.value()))
        elif message.error().code() == KafkaError._PARTITION_EOF:
            unfinished.discard(key)
    consumer.close()
    return records


def consume_as_group(cluster: ZooKeeperCluster, count: int) -> list[bytes]:
    """Read `count` orders as a member of the group `billing`, and commit."""
    consumer = Consumer(
        settings_of(cluster, "alice") | {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    )
    consumer.subscribe(["orders"])
    values = [message.value() for message in consumer.consume(count, PATIENCE_S)]
    consumer.commit(asynchronous=False)
    consumer.close()
    return values


class Applications:
    """Fills the cluster, and leaves a transaction open."""

    def __init__(self, cluster: ZooKeeperCluster) -> None:
        self.orders = Producer(settings_of(cluster, "alice") | {"enable.idempotence": True, "compression.type": "lz4"})
        assert not write(self.orders, "orders", [f"old-{number}" for number in range(200)])
        assert not write(Producer(settings_of(cluster, "admin")), "secret.plans", ["plan"])
        assert len(consume_as_group(cluster, 600)) == 600
        for number in range(6):
            assert not write(self.orders, "prices", [f"{key}{number}" for key in ("abc" if number < 5 else "z")])
            time.sleep(0.2)
        cluster.wait_until(lambda: len(read_all(cluster, ("prices",))["prices", 0]) == 4, "the prices are compacted")
        self.payments = Producer(settings_of(cluster, "alice") | {"transactional.id": "payer", "transaction.timeout.ms": 900_000})
        self.payments.init_transactions(PATIENCE_S)
        for value, end in (("committed", self.payments.commit_transaction), ("aborted", self.payments.abort_transaction), ("open", None)):
            self.payments.begin_transaction()
            assert not write(self.payments, "payments", [value])
            if end is not None:
                end(PATIENCE_S)
        cluster.wait_until(lambda: all(read_all(cluster, ("payments",)).values()), "the committed payments are visible")

    def check_old_producers_continue(self, cluster: ZooKeeperCluster) -> None:
        assert not write(self.orders, "orders", ["same-producer"])
        assert consume_as_group(cluster, 3) == [b"same-producer"] * 3
        self.payments.commit_transaction(PATIENCE_S)

        def is_committed() -> bool:
            return all([record[3] for record in read] == [b"committed", b"open"] for read in read_all(cluster, ("payments",)).values())

        cluster.wait_until(is_committed, "the open transaction is committed")


def check_new_clients(cluster: ZooKeeperCluster) -> None:
    """A new producer's records are not taken for duplicates, the group resumes at its offsets, and the ACLs are enforced."""
    assert not write(Producer(settings_of(cluster, "alice") | {"enable.idempotence": True}), "orders", ["new-producer"])
    assert consume_as_group(cluster, 3) == [b"new-producer"] * 3
    denied = {KafkaError.TOPIC_AUTHORIZATION_FAILED}
    assert set(write(Producer(settings_of(cluster, "alice")), "secret.plans", ["leak"])) == denied
    assert AdminClient(settings_of(cluster, "bob+1@example.com")).list_topics(timeout=PATIENCE_S).topics == {}
