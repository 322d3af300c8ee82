"""Where replicas go when a topic gets more or fewer of them."""

from __future__ import annotations

from collections import Counter

from odradek.balancer.brokers import Brokers
from odradek.balancer.replication_factor import highest_replication_factor, place_replicas
from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.cluster import PartitionDescription

ONE_RACK = Brokers(dict.fromkeys((1, 2, 3), None))


def partitions(*replica_ids: tuple[int, ...], in_sync: tuple[int, ...] | None = None) -> dict[TopicPartition, PartitionDescription]:
    """One partition for each tuple of replicas, led by the first."""
    return {
        TopicPartition("orders", index): PartitionDescription(index, found[0], found, 0, in_sync or found)
        for index, found in enumerate(replica_ids)
    }


def test_topic_of_a_lone_node_spreads_over_the_cluster() -> None:
    placed = place_replicas(partitions(*[(1,)] * 6), ONE_RACK, 3)

    assert all(set(found) == {1, 2, 3} for found in placed.values())
    assert Counter(found[0] for found in placed.values()) == {1: 2, 2: 2, 3: 2}


def test_new_replicas_go_to_brokers_that_have_the_fewest() -> None:
    placed = place_replicas(partitions(*[(1,)] * 4), ONE_RACK, 2)

    assert all(1 in found for found in placed.values())
    assert Counter(broker_id for found in placed.values() for broker_id in found) == {1: 4, 2: 2, 3: 2}


def test_new_replica_goes_to_a_rack_that_has_none() -> None:
    racks = {1: "cellar", 2: "cellar", 3: "attic"}

    assert set(place_replicas(partitions((1,), (2,)), Brokers(racks), 2)[TopicPartition("orders", 0)]) == {1, 3}


def test_nothing_moves_when_the_number_stays() -> None:
    before = partitions((1, 2), (2, 3), (3, 1))

    assert list(place_replicas(before, ONE_RACK, 2).values()) == [found.replica_ids for found in before.values()]


def test_replicas_that_go_are_those_that_serve_least() -> None:
    """First one whose broker is gone, then one that is not in sync; the leader stays."""
    (gone,) = place_replicas(partitions((1, 9, 2)), ONE_RACK, 2).values()
    (behind,) = place_replicas(partitions((1, 2, 3), in_sync=(1, 3)), ONE_RACK, 2).values()
    (leader,) = place_replicas(partitions((2, 1, 3)), ONE_RACK, 1).values()

    assert (gone, behind, leader) == ((1, 2), (1, 3), (2,))


def test_replica_on_a_broker_that_is_gone_is_kept_where_none_has_to_go() -> None:
    """Copying it elsewhere is a decision of its own."""
    assert list(place_replicas(partitions((1, 9)), ONE_RACK, 2).values()) == [(1, 9)]


def test_partition_on_a_cordoned_broker_stays_as_it_is_or_leaves_it():
    brokers = Brokers(ONE_RACK.racks, cordoned=frozenset({2}))

    assert [set(found) for found in place_replicas(partitions((1,), (2,)), brokers, 2).values()] == [{1, 3}, {1, 3}]
    assert list(place_replicas(partitions((2, 1), (2, 1), (2, 3, 1)), brokers, 2).values()) == [(2, 1), (2, 1), (3, 1)]
    assert [highest_replication_factor(partitions(row), brokers) for row in ((1,), (2,), (1, 2, 3))] == [2, 3, 3]


def test_cordoned_replica_stays_if_no_broker_is_left_for_it_or_it_is_alone_in_its_rack():
    brokers = Brokers({1: "a", 2: "a", 3: "b"}, cordoned=frozenset({3}))

    assert [set(found) for found in place_replicas(partitions((3,)), brokers, 3).values()] == [{1, 2, 3}]
    assert [set(found) for found in place_replicas(partitions((3,), (1, 2, 3)), brokers, 2).values()] == [{1, 3}, {1, 3}]
