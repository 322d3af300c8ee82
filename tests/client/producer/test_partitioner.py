"""Keys go where Kafka's producer sends them, and records without one spread."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from odradek.client.producer.core.partitioner import RoundRobin, StickyPartition, murmur2


@pytest.mark.parametrize(
    ("key", "hashed"),
    [
        (b"21", -973932308),
        (b"foobar", -790332482),
        (b"a-little-bit-long-string", -985981536),
        (b"a-little-bit-longer-string", -1486304829),
        (b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58897971),
        (b"abc", 479470107),
    ],
)
def test_hash_of_a_key_is_that_of_kafkas_clients(key: bytes, hashed: int) -> None:
    assert murmur2(key) == hashed % (1 << 32)


def test_records_without_a_key_stay_together_for_a_batch_and_then_move_on() -> None:
    sticky = StickyPartition(100, random.Random(1))

    chosen = [sticky.take(10, range(50), list) for _ in range(1000)]

    runs = [index for index in range(1, 1000) if chosen[index] != chosen[index - 1]]
    assert all(index % 10 == 0 for index in runs)
    assert len(set(chosen)) > 25


def test_partitions_with_long_queues_are_chosen_less_often() -> None:
    sticky = StickyPartition(1, random.Random(1))

    chosen = Counter(sticky.take(1, [3, 7], lambda: [0, 9]) for _ in range(1100))

    assert 900 < chosen[3] < 1050
    assert chosen[7] == 1100 - chosen[3]


def test_partition_that_lost_its_leader_is_left_at_once() -> None:
    sticky = StickyPartition(1000, random.Random(1))
    first = sticky.take(1, [0, 1], list)

    assert sticky.take(1, [1 - first], list) == 1 - first


def test_round_robin_takes_each_in_turn() -> None:
    chooser = RoundRobin(random.Random(1))

    chosen = [chooser.take(1, [0, 1, 2], list) for _ in range(6)]

    assert sorted(chosen[:3]) == [0, 1, 2]
    assert chosen[3:] == chosen[:3]
