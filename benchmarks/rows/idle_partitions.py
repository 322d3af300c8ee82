"""The CPU cost of a write with and without 10,000 idle partitions in the same fetch sessions.

One node leads every partition and the other two follow. One consumer fetches all partitions in an incremental fetch session. Each write
uses acks=all and is consumed before the next one is sent, so it causes one round of fetches from the followers and from the consumer.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Final

from benchmarks import topics
from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.session import Session
from benchmarks.load.request_frames import single_record_batch
from benchmarks.report.comparison import less
from benchmarks.rows.produce import SMALL_VALUE_BYTES
from benchmarks.rows.row import FRAME_DRIVER, MEBIBYTE, Row
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData

IDLE_TOPICS: Final = 10
PARTITIONS_PER_TOPIC: Final = 1_000
# The followers create their logs in this time, after the leader has.
SETTLE_S: Final = 20.0
WARM_S: Final = 5.0
MEASURED_S: Final = 10.0
FETCH_VERSION: Final = 12
PRODUCE_VERSION: Final = 9
FETCH_WAIT_MS: Final = 500


class _Traffic:
    """A producer and a consumer of the topic `hot`. The consumer's session also has the topics `idle`."""

    def __init__(self, broker: Broker, hot: str, idle: list[str]) -> None:
        self._hot = hot
        self._producer, self._consumer = broker.client(), broker.client()
        data = [PartitionProduceData(0, single_record_batch(SMALL_VALUE_BYTES))]
        self._produce = ProduceRequest(acks=-1, timeout_ms=30_000, topic_data=[TopicProduceData(name=hot, partition_data=data)])
        (self._offset,) = topics.end_offsets(broker, hot, 1)
        everything = [_at(hot, 1, self._offset), *(_at(name, PARTITIONS_PER_TOPIC, 0) for name in idle)]
        opening = FetchRequest(max_wait_ms=0, session_epoch=0, topics=everything)
        self._session_id = self._consumer.request(opening, FetchResponse, FETCH_VERSION).session_id
        self._epoch = 0
        if self._session_id == 0:
            raise NotMeasurable("the broker did not open a fetch session")

    def run(self, seconds: float) -> int:
        """Write and consume one record after the other; returns their number."""
        first, until = self._offset, time.monotonic() + seconds
        while time.monotonic() < until:
            self._send_fetch()
            code = self._producer.request(self._produce, ProduceResponse, PRODUCE_VERSION).responses[0].partition_responses[0].error_code
            if code != 0:
                raise NotMeasurable(f"a write failed with error code {code}")
            while not self._receive_record():
                self._send_fetch()
            self._offset += 1
        return self._offset - first

    def close(self) -> None:
        self._consumer.request(FetchRequest(max_wait_ms=0, session_id=self._session_id, session_epoch=-1), FetchResponse, FETCH_VERSION)
        self._consumer.close()
        self._producer.close()

    def _send_fetch(self) -> None:
        self._epoch += 1
        request = FetchRequest(
            max_wait_ms=FETCH_WAIT_MS,
            min_bytes=1,
            session_id=self._session_id,
            session_epoch=self._epoch,
            topics=[_at(self._hot, 1, self._offset)],
        )
        self._consumer.send(request, FETCH_VERSION)

    def _receive_record(self) -> bool:
        response = self._consumer.receive(FetchResponse, FETCH_VERSION)
        partitions = [partition for topic in response.responses for partition in topic.partitions]
        if response.error_code != 0 or any(partition.error_code != 0 for partition in partitions):
            raise NotMeasurable("a fetch failed")
        return any(partition.records for partition in partitions)


def _at(topic: str, partition_count: int, offset: int) -> FetchTopic:
    partitions = [FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=MEBIBYTE) for index in range(partition_count)]
    return FetchTopic(topic=topic, partitions=partitions)


def _cpu_per_write_us(session: Session, broker: Broker, hot: str, idle: list[str]) -> float:
    traffic = _Traffic(broker, hot, idle)
    traffic.run(session.effort.seconds(WARM_S))
    before_s = broker.cpu_s()
    count = traffic.run(session.effort.seconds(MEASURED_S))
    cpu_s = broker.cpu_s() - before_s
    traffic.close()
    return cpu_s / count * 1e6


def _measure(session: Session) -> Mapping[str, float]:
    broker = session.broker()
    created = [hot := session.fresh_name("hot")]
    topics.create_topic(broker, hot, 1)
    try:
        alone_us = _cpu_per_write_us(session, broker, hot, [])
        for _ in range(session.effort.amount(IDLE_TOPICS)):
            topics.create_topic(broker, name := session.fresh_name("idle"), PARTITIONS_PER_TOPIC)
            created.append(name)
        time.sleep(session.effort.seconds(SETTLE_S))
        among_us = _cpu_per_write_us(session, broker, hot, created[1:])
    finally:
        topics.delete_topics(broker, created)
    return {"CPU per write": among_us, "without idle partitions": alone_us, "slowdown": among_us / alone_us}


IDLE_PARTITIONS: Final = Row(
    name="cluster-idle-partitions",
    title="Three replicas, one write at a time among 10,000 idle partitions",
    load=f"{FRAME_DRIVER}: one acks=all write in flight, and one consumer with all partitions in its fetch session; CPU of all nodes",
    metrics=(less("CPU per write", "µs"), less("without idle partitions", "µs"), less("slowdown", "×")),
    measure=_measure,
)
