"""Plans the reassignments that empty brokers, either before they are shut down or after they were lost.

The largest partitions are placed first, each on the least loaded broker that racks and disk space allow. A replacement takes the same
position in the replica list, so it inherits a preferred leadership. No other replica moves, with one exception: the controller rejects a
reassignment that lists a cordoned broker, so a partition that moves leaves its cordoned brokers too.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from odradek.balancer.brokers import Brokers
from odradek.balancer.load import NO_LOAD, Load
from odradek.balancer.moves import Move, ReplicaIds
from odradek.balancer.placement import Placement
from odradek.base.identifiers import TopicPartition


def plan_drain(
    replicas: ReplicaIds,
    brokers: Brokers,
    leaving: Collection[int],
    ongoing: Sequence[Move] = (),
    load: Load = NO_LOAD,
    *,
    replacement: int | None = None,
    stalled: Collection[TopicPartition] = (),
) -> list[Move]:
    """The moves after which the brokers `leaving` hold no replica, including the `ongoing` moves that already take replicas off them.

    `replicas` has the target replicas of ongoing moves. If one of these moves, or one of a `stalled` partition, copies to a broker that is
    down, another broker replaces that one where possible. `replacement` receives every replica that it can hold without crowding a rack.
    A replica for which no broker is available or has space stays in `Move.after`, even on a cordoned one; the caller must check for that.
    """
    origins = {move.partition: move.before for move in ongoing}
    placement = Placement(replicas, brokers, load, ongoing, leaving=leaving)
    live, gone = brokers.live, frozenset(leaving)
    affected = [
        index
        for index, partition in enumerate(placement.partitions)
        if not gone.isdisjoint(placement.rows[index]) or not gone.isdisjoint(origins.get(partition, ())) or partition in stalled
    ]
    moves = []
    for index in sorted(affected, key=lambda index: -placement.sizes[index]):
        partition, row = placement.partitions[index], placement.rows[index]
        before = origins.get(partition, placement.original[index])
        replaced = [one for one in row if one in gone] + [one for one in row if one not in gone and one not in before and one not in live]
        reasons = [f"broker {one} is {'being drained' if one in live else 'down'}" for one in replaced[:1]]
        if replaced and (cordoned := [one for one in row if one in brokers.cordoned and one not in replaced]):
            replaced += cordoned
            reasons += [f"broker {one} is cordoned" for one in cordoned]
        reason = ", and ".join(reasons) or "the reassignment is already in progress"
        for source in replaced:
            # A broker that the ongoing move would remove still has the data.
            preferred = [one for one in before if one not in row and one in live and one not in gone]
            target = placement.best_target(index, [one for one in row if one not in replaced], preferred or _listed(replacement))
            if target is not None:
                placement.replace(index, source, target, reason)
        moves.append(Move(partition, before, tuple(row), reason))
    return sorted(moves, key=lambda move: move.partition)


def _listed(broker_id: int | None) -> list[int]:
    return [] if broker_id is None else [broker_id]


def unplaceable(replicas: ReplicaIds, brokers: Brokers, leaving: Collection[int]) -> ReplicaIds:
    """The partitions for which too few brokers can replace those in `leaving`, and the cordoned ones that they then leave too."""
    candidates, gone = brokers.targets.difference(leaving), frozenset(leaving)
    replaced = gone | brokers.cordoned
    return {
        partition: broker_ids
        for partition, broker_ids in replicas.items()
        if not gone.isdisjoint(broker_ids) and len(replaced.intersection(broker_ids)) > len(candidates.difference(broker_ids))
    }
