"""A consumer of librdkafka reads a topic whose beginning is only in the remote store, here a directory, as if nothing had moved."""

from __future__ import annotations

import time
from pathlib import Path

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from tests.support.odradek_node import OdradekNode
from tests.support.polling import Deadline

TOPIC = "orders"
RECORDS_COUNT = 400
WAIT_S_MAX = 60.0
SETTINGS = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "200",
    "log.initial.task.delay.ms": "500",
    "log.retention.check.interval.ms": "500",
    "rlmm.config.remote.log.metadata.topic.num.partitions": "2",
}
TOPIC_SETTINGS = {
    "remote.storage.enable": "true",
    "internal.segment.bytes": "20000",
    "retention.ms": "-1",
    "local.retention.bytes": "1",
}


def value_of(number: int) -> bytes:
    return f"{number}:".encode() + bytes(400)


@pytest.fixture
def node(tmp_path: Path) -> OdradekNode:
    store = tmp_path / "store"
    store.mkdir()
    return OdradekNode(tmp_path / "node", SETTINGS | {"odradek.remote.store.url": f"file://{store}"})


def write(bootstrap: str, start_ms: int) -> None:
    """One record a second, by the records' own clock."""
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "linger.ms": 5, "batch.num.messages": 7})
    for number in range(RECORDS_COUNT):
        producer.produce(TOPIC, value_of(number), partition=0, timestamp=start_ms + 1_000 * number)
    assert producer.flush(WAIT_S_MAX) == 0


def wait_for_tiering(node: OdradekNode) -> None:
    """Until nearly all of the topic is only in the store."""
    deadline = Deadline()
    while min(int(path.stem) for path in node.data_directory.glob(f"**/{TOPIC}-0/*.log")) < RECORDS_COUNT - 100:
        assert deadline.is_ahead, "the local segments did not go"
        time.sleep(0.1)


def read_from(bootstrap: str, offset: int) -> list[bytes]:
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": bootstrap, "group.id": "readers", "enable.auto.commit": False, "isolation.level": "read_committed"}
    )
    try:
        consumer.assign([confluent_kafka.TopicPartition(TOPIC, 0, offset)])
        values: list[bytes] = []
        deadline = Deadline()
        while len(values) < RECORDS_COUNT - offset:
            assert deadline.is_ahead, f"{len(values)} records came from offset {offset}"
            for message in consumer.consume(100, 0.5):
                assert message.error() is None, message.error()
                values.append(message.value() or b"")
        return values
    finally:
        consumer.close()


def test_history_that_is_only_in_the_store_reads_as_before(node: OdradekNode) -> None:
    start_ms = int(time.time() * 1_000) - 3_600_000
    node.start()
    try:
        admin = AdminClient({"bootstrap.servers": node.bootstrap})
        admin.create_topics([NewTopic(TOPIC, 1, 1, config=TOPIC_SETTINGS)])[TOPIC].result()
        write(node.bootstrap, start_ms)
        wait_for_tiering(node)
        node.stop()
        node.start()

        expected = [value_of(number) for number in range(RECORDS_COUNT)]
        assert read_from(node.bootstrap, 0) == expected
        assert read_from(node.bootstrap, 123) == expected[123:]

        consumer = confluent_kafka.Consumer({"bootstrap.servers": node.bootstrap, "group.id": "seekers"})
        try:
            (found,) = consumer.offsets_for_times([confluent_kafka.TopicPartition(TOPIC, 0, start_ms + 49_500)], timeout=WAIT_S_MAX)
            assert found.offset == 50
            assert consumer.get_watermark_offsets(found, timeout=WAIT_S_MAX) == (0, RECORDS_COUNT)
        finally:
            consumer.close()
    finally:
        node.stop()
