"""Plans the replicas of partitions whose replication factor changes.

Existing replicas stay where possible, so that little is copied. The preferred leaders are spread over the brokers too. A partition on a
cordoned broker stays exactly as it is if it already has the replication factor. Otherwise it leaves that broker where it can.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Protocol

from odradek.balancer.brokers import Brokers
from odradek.balancer.load import NO_LOAD, Load
from odradek.balancer.moves import ReplicaIds
from odradek.balancer.placement import Placement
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
    partitions: Mapping[TopicPartition, PartitionState],
    brokers: Brokers,
    replication_factor: int,
    load: Load = NO_LOAD,
    others: ReplicaIds | None = None,
) -> dict[TopicPartition, tuple[int, ...]]:
    """The replicas of each partition, with the preferred leader first. The caller has checked `highest_replication_factor`.

    `others` has the replicas of the rest of the cluster. A partition gets too few replicas if no uncordoned broker has space.
    """
    placement = Placement({**(others or {}), **{partition: state.replica_ids for partition, state in partitions.items()}}, brokers, load)
    indexes = {partition: index for index, partition in enumerate(placement.partitions) if partition in partitions}
    for partition, index in indexes.items():
        kept = placement.rows[index]
        while len(kept) > replication_factor:
            removed = _least_valuable(kept, partitions[partition], brokers, placement)
            kept.remove(removed)
            placement.count(index, removed, -1)
        while len(kept) < replication_factor and (added := placement.best_target(index, kept)) is not None:
            kept.append(added)
            placement.count(index, added, 1)
    leaderships: Counter[int] = Counter()
    placed = {}
    for partition, index in indexes.items():
        kept, state = placement.rows[index], partitions[partition]
        is_unchanged = len(state.replica_ids) == replication_factor
        if not is_unchanged and len(kept) == replication_factor:
            placement.leave_cordoned(index, state.in_sync_ids)
        # On a tie the current preferred leader stays.
        leader_id = kept[0] if is_unchanged and not brokers.cordoned.isdisjoint(kept) else min(kept, key=leaderships.__getitem__)
        leaderships[leader_id] += 1
        placed[partition] = (leader_id, *(broker_id for broker_id in kept if broker_id != leader_id))
    return placed


def _least_valuable(kept: list[int], state: PartitionState, brokers: Brokers, placement: Placement) -> int:
    """The replica to remove: one that is down, outside the ISR, in the most crowded machine or rack, cordoned, a follower, the fullest."""
    racks = [brokers.racks.get(broker_id) for broker_id in kept]
    return max(
        reversed(kept),
        key=lambda one: (
            one in brokers.fenced or one not in brokers.racks,
            one not in state.in_sync_ids,
            placement.neighbours_count(one, kept),
            racks.count(brokers.racks.get(one)),
            one in brokers.cordoned,
            one != state.leader_id,
            placement.counts.totals.get(one, 0),
        ),
    )
