"""Plans the reassignments that empty brokers, either before they are shut down or after they were lost.

Only the replicas of those brokers move. A replacement takes the same position in the replica list, so it inherits a preferred leadership.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable

from odradek.balancer.brokers import Brokers
from odradek.balancer.moves import Move, ReplicaIds


def plan_drain(replicas: ReplicaIds, brokers: Brokers, leaving: Collection[int], ongoing: Iterable[Move] = ()) -> list[Move]:
    """The moves after which the brokers `leaving` hold no replica, including the `ongoing` moves that already take replicas off them.

    `replicas` has the target replicas of ongoing moves. The caller has checked `unplaceable`. If an ongoing move copies to a broker
    that is down, another broker replaces that one where possible.
    """
    origins = {move.partition: move.before for move in ongoing}
    candidates = brokers.targets.difference(leaving)
    replica_counts = Counter(broker_id for broker_ids in replicas.values() for broker_id in broker_ids)
    moves = []
    for partition, target in sorted(replicas.items()):
        before = origins.get(partition, target)
        if not any(broker_id in leaving for broker_id in (*before, *target)):
            continue
        after = list(target)
        replaced = [one for one in target if one in leaving]
        replaced += [one for one in target if one not in leaving and one not in before and one not in brokers.live]
        for broker_id in replaced:
            staying = [one for one in after if one not in replaced]
            if not candidates.issubset(staying):
                position = after.index(broker_id)
                after[position] = brokers.best_target(candidates, staying, replica_counts, has_data=before)
                replica_counts[after[position]] += 1
        moves.append(Move(partition, before, tuple(after)))
    return moves


def unplaceable(replicas: ReplicaIds, brokers: Brokers, leaving: Collection[int]) -> ReplicaIds:
    """The partitions for which too few brokers can replace those in `leaving`."""
    candidates = brokers.targets.difference(leaving)
    return {
        partition: broker_ids
        for partition, broker_ids in replicas.items()
        if sum(broker_id in leaving for broker_id in broker_ids) > len(candidates.difference(broker_ids))
    }
