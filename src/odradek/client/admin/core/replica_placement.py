"""Which brokers keep a partition when its replication factor changes.

What is there stays where it is as far as possible, so that as little as possible is copied. New replicas go to the rack that has
the fewest of the partition, then to the broker that has the fewest in all. Leaderships are spread too: the first replica is the
preferred leader.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.cluster import PartitionDescription


def place_replicas(
    partitions: Mapping[TopicPartition, PartitionDescription], rack_by_broker: Mapping[int, str | None], replication_factor: int
) -> dict[TopicPartition, tuple[int, ...]]:
    """The brokers of each partition, the preferred leader first. `rack_by_broker` are those that are up, at least as many as replicas."""
    assert 0 < replication_factor <= len(rack_by_broker)
    replicas_by_broker = Counter(replica_id for found in partitions.values() for replica_id in found.replica_ids)
    leaderships: Counter[int] = Counter()
    placed = {}
    for partition, found in sorted(partitions.items()):
        kept = _kept(found, rack_by_broker, replication_factor)
        while len(kept) < replication_factor:
            racks = Counter(rack_by_broker.get(broker_id) for broker_id in kept)
            added = min(
                (broker_id for broker_id in rack_by_broker if broker_id not in kept),
                key=lambda broker_id: (racks[rack_by_broker[broker_id]], replicas_by_broker[broker_id], broker_id),
            )
            replicas_by_broker[added] += 1
            kept.append(added)
        # Of those that lead equally few the first stays, which is the preferred leader now.
        leader_id = min(kept, key=leaderships.__getitem__)
        leaderships[leader_id] += 1
        placed[partition] = (leader_id, *(broker_id for broker_id in kept if broker_id != leader_id))
    return placed


def _kept(found: PartitionDescription, up: Mapping[int, str | None], replication_factor: int) -> list[int]:
    """The replicas that stay: where some have to go, first those on brokers that are gone, then those that are not in sync."""
    best = sorted(
        found.replica_ids, key=lambda replica_id: (replica_id not in up, replica_id not in found.in_sync_ids, replica_id != found.leader_id)
    )
    staying = set(best[:replication_factor])
    return [replica_id for replica_id in found.replica_ids if replica_id in staying]
