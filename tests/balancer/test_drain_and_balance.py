"""What is moved when a broker is drained and when a cluster is balanced."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from odradek.balancer.balance import plan_balance
from odradek.balancer.brokers import Brokers
from odradek.balancer.drain import plan_drain, unplaceable
from odradek.balancer.moves import Move
from odradek.base.identifiers import TopicPartition

FIRST = TopicPartition("orders", 0)


def replicas_of(*found: tuple[int, ...], topic: str = "orders") -> dict[TopicPartition, tuple[int, ...]]:
    """One partition for each tuple of replicas."""
    return {TopicPartition(topic, index): one for index, one in enumerate(found)}


def one_rack(*broker_ids: int) -> Brokers:
    return Brokers(dict.fromkeys(broker_ids, None))


def held(replicas: dict[TopicPartition, tuple[int, ...]], moves: list[Move]) -> dict[TopicPartition, tuple[int, ...]]:
    """The replicas after the moves."""
    return replicas | {move.partition: move.after for move in moves}


def test_drained_broker_is_replaced_by_those_that_have_the_fewest() -> None:
    moves = plan_drain(replicas_of((3, 1), (1, 2), (2, 3), (3, 2)), one_rack(1, 2, 4, 5), leaving={3})

    assert [(move.partition.partition, move.after, move.added_ids) for move in moves] == [
        (0, (4, 1), (4,)),
        (2, (5, 2), (5,)),
        (3, (2, 4), (4,)),
    ]


def test_drained_replica_goes_to_a_rack_that_the_others_are_not_in() -> None:
    racks: dict[int, str | None] = {1: "cellar", 2: "cellar", 4: "attic"}
    busy = replicas_of((4,), (4,), (4,), topic="busy")

    (move,) = plan_drain(replicas_of((1, 3)) | busy, Brokers(racks), leaving={3})

    assert move.after == (1, 4)


def test_replicas_stay_in_their_racks_if_the_rack_of_another_replica_is_unknown() -> None:
    """Kafka before 4.0 does not list broker 3 while it is down. It may share rack c with broker 4."""
    brokers = Brokers({1: "a", 2: "b", 4: "c", 5: "a"})
    before = replicas_of(*[(1, 2, 3)] * 6)

    assert {move.added_ids for move in plan_balance(before, brokers)} - {()} == {(5,)}
    assert {move.after for move in plan_drain(before, brokers, leaving={1})} == {(5, 2, 3)}


def test_two_brokers_are_drained_at_once() -> None:
    (move,) = plan_drain(replicas_of((3, 4, 1)), one_rack(1, 2, 5), leaving={3, 4})

    assert move.after == (2, 5, 1)


def test_new_broker_gets_its_share_and_nothing_else_moves() -> None:
    before = replicas_of(*[(1, 2), (2, 3), (3, 1)] * 4)

    moves = plan_balance(before, one_rack(1, 2, 3, 4))
    after = held(before, moves)

    assert Counter(one for found in after.values() for one in found) == {1: 6, 2: 6, 3: 6, 4: 6}
    assert Counter(found[0] for found in after.values()) == {1: 3, 2: 3, 3: 3, 4: 3}
    assert all(move.added_ids in ((4,), ()) for move in moves)
    assert sum(len(move.added_ids) for move in moves) == 6


def test_even_cluster_is_left_alone() -> None:
    assert plan_balance(replicas_of((1, 2), (2, 3), (3, 1)), one_rack(1, 2, 3)) == []


def test_balance_keeps_partitions_in_as_many_racks_as_they_are() -> None:
    racks: dict[int, str | None] = {1: "cellar", 2: "attic", 3: "attic"}
    before = replicas_of(*[(1, 2)] * 6)

    after = held(before, plan_balance(before, Brokers(racks)))

    assert all({racks[one] for one in found} == {"cellar", "attic"} for found in after.values())
    assert Counter(one for found in after.values() for one in found) == {1: 6, 2: 3, 3: 3}


@pytest.mark.parametrize("seed", range(20))
def test_plans_are_complete_and_valid_whatever_there_is(seed: int) -> None:
    rng = random.Random(seed)
    broker_ids = range(1, rng.randint(5, 9))
    racks: dict[int, str | None] = {broker_id: rng.choice(["a", "b", "c"]) for broker_id in broker_ids}
    before = {
        TopicPartition(rng.choice(["orders", "users"]), index): tuple(rng.sample(broker_ids, rng.randint(1, 3))) for index in range(60)
    }
    leaving = rng.choice(broker_ids)

    drained = held(before, plan_drain(before, Brokers(racks), leaving={leaving}))
    balanced = held(before, plan_balance(before, Brokers(racks)))

    assert not any(leaving in found for found in drained.values())
    for after in (drained, balanced):
        assert all(len(set(found)) == len(before[partition]) for partition, found in after.items())
    for partition, found in balanced.items():
        assert len({racks[one] for one in found}) >= len({racks[one] for one in before[partition]})


def test_drain_avoids_the_rack_of_a_replica_whose_broker_is_down():
    brokers = Brokers({1: "a", 2: "b", 3: "c", 4: "b", 5: "c"}, fenced=frozenset({2}))

    (move,) = plan_drain(replicas_of((1, 2, 3)), brokers, leaving={3})

    assert move.after == (1, 2, 5)


def test_balance_avoids_the_rack_of_a_replica_whose_broker_is_down():
    brokers = Brokers({1: "a", 2: "b", 3: "b"}, fenced=frozenset({2}))

    assert not any(move.added_ids for move in plan_balance(replicas_of(*[(1, 2)] * 4), brokers))


def test_cordoned_broker_gets_no_replica():
    brokers = Brokers(dict.fromkeys((1, 2, 3, 4)), cordoned=frozenset({4}))
    replicas = replicas_of((1, 2), (2, 3), (3, 1), (1, 3))

    assert {one for move in plan_drain(replicas, brokers, leaving={3}) for one in move.added_ids} == {1, 2}
    assert not any(4 in move.after for move in plan_balance(replicas, brokers))
    assert list(unplaceable(replicas_of((1, 2, 3), (4, 3), (1, 2, 4)), brokers, leaving={3})) == [FIRST]


def test_partition_that_is_drained_leaves_its_cordoned_brokers_too():
    brokers = Brokers(dict.fromkeys((1, 2, 3, 4)), cordoned=frozenset({3, 4}))

    (move,) = plan_drain(replicas_of((3, 4), (4, 1)), brokers, leaving={3})

    assert (move.partition, set(move.after), move.reason) == (FIRST, {1, 2}, "broker 3 is being drained, and broker 4 is cordoned")


def test_drained_partition_keeps_a_cordoned_replica_that_fits_nowhere_else():
    brokers = Brokers(dict.fromkeys((1, 2, 3, 4)), cordoned=frozenset({3, 4}))
    assert not unplaceable(replicas_of((1, 4, 3)), brokers, leaving={3})
    assert [move.after for move in plan_drain(replicas_of((1, 4, 3)), brokers, leaving={3})] == [(1, 4, 2)]


def test_drained_partition_keeps_a_cordoned_replica_that_is_alone_in_its_rack():
    brokers = Brokers({1: "a", 2: "a", 3: "a", 4: "b"}, cordoned=frozenset({4}))

    assert [move.after for move in plan_drain(replicas_of((3, 4)), brokers, leaving={3})] == [(1, 4)]


def test_drain_redirects_an_ongoing_move_and_keeps_the_replication_factor():
    ongoing = [Move(FIRST, (1, 4), (1, 3))]

    (move,) = plan_drain({FIRST: (1, 3)}, one_rack(1, 2, 3, 4), leaving={3}, ongoing=ongoing)

    assert (move.after, move.added_ids) == ((1, 4), ())


def test_drain_waits_for_an_ongoing_move_off_the_broker():
    ongoing = [Move(FIRST, (1, 3), (1, 2))]

    assert plan_drain({FIRST: (1, 2)}, one_rack(1, 2, 3), leaving={3}, ongoing=ongoing) == ongoing
