"""Consumers of librdkafka follow a compacted topic while it is written and cleaned: one keeps up, one falls behind."""

from __future__ import annotations

from contextlib import closing

import confluent_kafka

from odradek.base.error_codes import ErrorCode
from tests.broker.tiering.test_node_with_store import create_topic
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import Deadline

TOPIC = "customers"
KEYS = 20
ROUNDS = 80
WAIT_S_MAX = 60.0
# Something is always due, and a round fills a segment.
SETTINGS = {"log.cleaner.backoff.ms": "10"}
TOPIC_SETTINGS = {
    "cleanup.policy": "compact",
    "min.cleanable.dirty.ratio": "0.01",
    "internal.segment.bytes": "1000",
    "file.delete.delay.ms": "0",
}


class Follower:
    """What a reader holds who has taken every record that came."""

    def __init__(self, bootstrap: str, name: str) -> None:
        settings = {"bootstrap.servers": bootstrap, "group.id": name, "enable.auto.commit": False}
        # Small responses, and little that is fetched ahead of the reader.
        small = {"message.max.bytes": 1000, "fetch.max.bytes": 1000, "max.partition.fetch.bytes": 1000, "queued.min.messages": 1}
        self.consumer = confluent_kafka.Consumer(settings | small)
        self.consumer.assign([confluent_kafka.TopicPartition(TOPIC, 0, 0)])
        self.held: dict[bytes, bytes | None] = {}
        self.offsets: list[int] = []

    def read(self, count: int, timeout_s: float) -> None:
        for message in self.consumer.consume(count, timeout_s):
            assert message.error() is None, message.error()
            self.held[message.key() or b""] = message.value()
            self.offsets.append(message.offset() or 0)

    def read_to(self, end_offset: int) -> None:
        """The last record is the last of its key, so it is there."""
        deadline = Deadline()
        while not self.offsets or self.offsets[-1] < end_offset - 1:
            assert deadline.is_ahead, f"offset {self.offsets[-1:]} of {end_offset} was reached"
            self.read(100, 0.2)


def test_readers_of_a_topic_that_is_cleaned_meanwhile_end_with_the_last_values() -> None:
    last: dict[bytes, bytes | None] = {}
    with NodeInProcess(SETTINGS) as node:
        with closing(node.client()) as client:
            assert create_topic(client, TOPIC, TOPIC_SETTINGS) == (ErrorCode.NONE, None)
        bootstrap = f"127.0.0.1:{node.port}"
        producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "linger.ms": 1})
        keen, slow = Follower(bootstrap, "keen"), Follower(bootstrap, "slow")
        try:
            for number in range(ROUNDS):
                for key in range(KEYS):
                    # Each key is deleted now and then.
                    value = None if (number + key) % 9 == 0 else f"{number}:{'x' * 30}".encode()
                    producer.produce(TOPIC, value, b"%d" % key, 0)
                    last[b"%d" % key] = value
                assert producer.flush(WAIT_S_MAX) == 0
                keen.read(KEYS, 0.01)
                slow.read(2, 0)
            for follower in (keen, slow):
                follower.read_to(KEYS * ROUNDS)
        finally:
            keen.consumer.close()
            slow.consumer.close()

    assert keen.held == slow.held == last
    assert slow.offsets == sorted(set(slow.offsets))
    assert len(slow.offsets) < KEYS * ROUNDS / 2, "nothing was cleaned before the slow one came by"
