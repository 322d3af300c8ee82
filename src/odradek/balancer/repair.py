"""Plans the repairs of self-balancing: rebuilds the replicas of lost brokers, and redirects reassignments that cannot complete.

A reassignment that can still complete is left alone, whoever started it; its partition is repaired afterwards. No repair lowers the
replication factor or removes an in-sync replica without a replacement.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import final

from odradek.balancer.cluster_state import ClusterState, awaited_replicas
from odradek.balancer.load import Load
from odradek.balancer.moves import Move
from odradek.balancer.placement import Placement
from odradek.base.identifiers import TopicPartition
from odradek.metadata.partition_registration import NO_LEADER

# Why each broker has to be replaced, by broker id.
Reasons = Mapping[int, str]


@final
@dataclass(slots=True)
class Repairs:
    """`moves` are new, the most urgent first. `redirected` and `cancelled` change ongoing moves. `stuck` explains the rest."""

    moves: list[Move] = field(default_factory=list)
    redirected: list[Move] = field(default_factory=list)
    cancelled: list[Move] = field(default_factory=list)
    stuck: dict[TopicPartition, str] = field(default_factory=dict)


def plan_repairs(cluster: ClusterState, load: Load, gone: Reasons, abandoned: Mapping[TopicPartition, Reasons]) -> Repairs:
    """Replace the brokers that are `gone`, and the `abandoned` targets of individual reassignments."""
    repairs = Repairs()
    affected = {
        partition
        for partition, state in (cluster.states.items() if gone else ())
        if not gone.keys().isdisjoint(awaited_replicas(state) if state.is_reassigning else state.replicas)
    } | abandoned.keys()
    if not affected:
        return repairs
    placement = Placement(cluster.replicas, cluster.brokers, load, cluster.ongoing.values())
    indexes = [index for index, partition in enumerate(placement.partitions) if partition in affected]
    for index in sorted(indexes, key=lambda index: -placement.sizes[index]):
        _repair(repairs, cluster, placement, index, {**gone, **abandoned.get(placement.partitions[index], {})})
    repairs.moves.sort(key=lambda move: (len(cluster.states[move.partition].isr), move.partition))
    return repairs


def _repair(repairs: Repairs, cluster: ClusterState, placement: Placement, index: int, lost: Reasons) -> None:
    partition, row, brokers = placement.partitions[index], placement.rows[index], cluster.brokers
    state, ongoing = cluster.states[partition], cluster.ongoing.get(partition)
    if state.leader == NO_LEADER:
        repairs.stuck[partition] = "it has no leader"
        return
    before = state.replicas if ongoing is None else ongoing.before
    reason = next(lost[one] for one in (*awaited_replicas(state), *row) if one in lost)
    # Unregistered brokers go first. If there are too few targets for all, only a registered broker can stay in the assignment.
    sources = sorted((one for one in row if one in lost), key=lambda one: one in brokers.racks)
    for source in sources:
        # An in-sync replica that the ongoing move would remove needs no copying.
        preferred = [one for one in before if one not in row and one in state.isr]
        others = [one for one in row if one not in sources]
        # A live broker that is being replaced must not be chosen again.
        target = placement.best_target(index, [*others, *(one for one in lost if one in placement.targets)], preferred)
        if target is not None:
            placement.replace(index, source, target, reason)
    after = tuple(row)
    # The controller rejects an assignment that lists an unregistered broker.
    rejected = [one for one in after if one not in brokers.racks]
    if ongoing is None:
        if after != before and not rejected:
            repairs.moves.append(Move(partition, before, after, reason))
            return
    elif set(after) != set(before) and not rejected and lost.keys().isdisjoint(after):
        repairs.redirected.append(Move(partition, before, after, reason))
        return
    elif len(set(state.isr).intersection(before)) >= min(len(state.isr), len(after)):
        repairs.cancelled.append(Move(partition, before, ongoing.after, reason))
        return
    repairs.stuck[partition] = "no other broker can take its replica"
