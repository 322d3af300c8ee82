"""Plans the replicas of partitions whose replication factor changes.

Existing replicas stay where possible, so that little is copied. The preferred leaders are spread over the brokers too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Protocol

from odradek.balancer.brokers import Brokers
from odradek.base.identifiers import TopicPartition


class PartitionState(Protocol):
    """The current replicas, ISR and leader of a partition."""

    @property
    def replica_ids(self) -> tuple[int, ...]: ...

    @property
    def in_sync_ids(self) -> tuple[int, ...]: ...

    @property
    def leader_id(self) -> int: ...


def highest_replication_factor(partitions: Mapping[TopicPartition, PartitionState], brokers: Brokers) -> int:
    """The number of live replicas that every partition can have. A cordoned broker counts only for the partitions that it holds."""
    live, targets = brokers.live, brokers.targets
    return min((len(targets | live.intersection(state.replica_ids)) for state in partitions.values()), default=len(targets))


def place_replicas(
    partitions: Mapping[TopicPartition, PartitionState], brokers: Brokers, replication_factor: int
) -> dict[TopicPartition, tuple[int, ...]]:
    """The replicas of each partition, with the preferred leader first. The caller has checked `highest_replication_factor`."""
    live, targets = brokers.live, brokers.targets
    replica_counts = Counter(replica_id for state in partitions.values() for replica_id in state.replica_ids)
    leaderships: Counter[int] = Counter()
    placed = {}
    for partition, state in sorted(partitions.items()):
        kept = _kept(state, live, replication_factor)
        while len(kept) < replication_factor:
            added = brokers.best_target(targets, kept, replica_counts)
            replica_counts[added] += 1
            kept.append(added)
        # On a tie the current preferred leader stays.
        leader_id = min(kept, key=leaderships.__getitem__)
        leaderships[leader_id] += 1
        placed[partition] = (leader_id, *(broker_id for broker_id in kept if broker_id != leader_id))
    return placed


def _kept(state: PartitionState, live: Collection[int], replication_factor: int) -> list[int]:
    """The replicas that stay. Those on brokers that are down are removed first, then those outside the ISR."""
    best = sorted(state.replica_ids, key=lambda one: (one not in live, one not in state.in_sync_ids, one != state.leader_id))
    staying = set(best[:replication_factor])
    return [replica_id for replica_id in state.replica_ids if replica_id in staying]
