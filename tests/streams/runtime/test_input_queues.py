"""Timestamp order across partitions, `max.task.idle.ms`, and the offset metadata."""

import base64
import random

import pytest

from odradek.client import ConsumerRecord, TopicPartition
from odradek.streams.runtime.input_queues import InputQueues, by_partition
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata, encode_offset_metadata

A, B, C = (TopicPartition(name, 0) for name in "abc")


def records(partition, *timestamps):
    return [ConsumerRecord(*partition, offset, timestamp, None, None) for offset, timestamp in enumerate(timestamps)]


def take(queues, count=100, lag=0, now_ms=0):
    return [(topic, record.timestamp_ms) for topic, run in queues.take(count, lambda partition: lag, now_ms) for record in run]


@pytest.mark.parametrize("seed", range(20))
def test_the_next_record_is_always_the_earliest_head(seed):
    rng = random.Random(seed)
    timestamps = rng.sample(range(1_000), 90)
    waiting = {"a": timestamps[:30], "b": sorted(timestamps[30:50]), "c": sorted(timestamps[50:])}
    queues = InputQueues([A, B, C], {}, 0)
    for partition in (A, B, C):
        queues.add(partition, records(partition, *waiting[partition.topic]))
    while queues.count:
        count = min(rng.randint(1, 20), queues.count)
        expected = []
        for _ in range(count):
            topic = min((name for name in waiting if waiting[name]), key=lambda name: waiting[name][0])
            expected.append((topic, waiting[topic].pop(0)))
        assert take(queues, count) == expected


@pytest.mark.parametrize(("idle_ms", "lag", "is_waiting"), [(-1, 5, False), (0, 5, True), (0, None, True), (0, 0, False), (10, 0, True)])
def test_an_empty_partition_is_waited_for(idle_ms, lag, is_waiting):
    queues = InputQueues([A, B], {}, idle_ms)
    queues.add(A, records(A, 1, 3))
    queues.add(B, records(B, 2))
    assert take(queues, lag=lag) == [("a", 1), ("b", 2), ("a", 3)][: 2 if is_waiting else 3]
    assert queues.first_offset(A) == (1 if is_waiting else None)


def test_the_idle_time_starts_when_the_lag_is_zero():
    queues = InputQueues([A, B], {}, 10)
    queues.add(A, records(A, 1))
    assert take(queues, lag=1, now_ms=0) == take(queues, now_ms=100) == take(queues, now_ms=109) == []
    assert take(queues, now_ms=110) == [("a", 1)]


def test_an_extractor_decides_the_order():
    queues = InputQueues([A, B], {A: lambda record: 9}, 0)
    queues.add(A, records(A, 1))
    queues.add(B, records(B, 2))
    assert take(queues) == [("b", 2), ("a", 1)]


def test_a_poll_is_split_by_partition():
    runs = [(A, records(A, 1)), (TopicPartition("a", 1), records(TopicPartition("a", 1), *range(7))), (B, records(B, 1, 2))]
    assert list(by_partition([record for _, run in runs for record in run])) == runs


def test_offset_metadata_has_the_format_of_kafka_streams():
    assert base64.b64decode(encode_offset_metadata(5, {})).hex() == "020000000000000005"
    text = encode_offset_metadata(5, {"s": 7})
    assert base64.b64decode(text) == bytes.fromhex("02 0000000000000005 00000001 00000001 73 0000000000000007")
    assert decode_offset_metadata(text) == (5, {"s": 7})
    assert decode_offset_metadata("AQAAAAAAAAAF") == (5, {})


@pytest.mark.parametrize("text", ["", "reset by hand", "AwAAAAAAAAAF", "AgAAAAAAAAAFAAAAAf////8=", "AgAAAAAAAAAFf////3////8=", "é"])
def test_foreign_offset_metadata_is_ignored(text):
    assert decode_offset_metadata(text) == (-1, {})
