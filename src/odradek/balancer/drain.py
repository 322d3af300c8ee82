"""Plans the reassignments that empty brokers, either before they are shut down or after they were lost.

The largest partitions are placed first, each on the least loaded broker that racks and disk space allow. No other replica moves,
except that a partition that moves anyway also leaves its cordoned brokers where it can (`Placement.leave_cordoned`). The preferred leaders
are then evened out, unless a named replacement inherits them.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from odradek.balancer.brokers import Brokers
from odradek.balancer.leaders import Leaders
from odradek.balancer.load import NO_LOAD, Load
from odradek.balancer.moves import Move, ReplicaIds
from odradek.balancer.placement import TOLERANCE_DEFAULT, Placement
from odradek.base.identifiers import TopicPartition

# One broker, or the brokers of a machine.
Replacement = int | Sequence[int] | None


def plan_drain(
    replicas: ReplicaIds,
    brokers: Brokers,
    leaving: Collection[int],
    ongoing: Sequence[Move] = (),
    load: Load = NO_LOAD,
    *,
    replacement: Replacement = None,
    stalled: Collection[TopicPartition] = (),
) -> list[Move]:
    """The moves after which the brokers `leaving` hold no replica, including the `ongoing` moves that already take replicas off them.

    `replicas` has the target replicas of ongoing moves. If one of these moves, or one of a `stalled` partition, copies to a broker that is
    down, another broker replaces that one where possible. `replacement` receives every replica that it can hold without crowding a rack.
    A replica for which no broker is available or has space stays in `Move.after`; the caller must check for that.
    """
    origins = {move.partition: move.before for move in ongoing}
    placement = Placement(replicas, brokers, load, ongoing, leaving=leaving)
    live, gone = brokers.live, frozenset(leaving)
    affected = [
        index
        for index, partition in enumerate(placement.partitions)
        if not gone.isdisjoint(placement.rows[index]) or not gone.isdisjoint(origins.get(partition, ())) or partition in stalled
    ]
    affected.sort(key=lambda index: -placement.sizes[index])
    befores = {index: origins.get(placement.partitions[index], placement.original[index]) for index in affected}

    def preferred(index: int) -> list[int]:
        # A broker that the ongoing move would remove still has the data.
        holders = [holder for holder in befores[index] if holder not in placement.rows[index] and holder in placement.targets]
        return holders or replacement_ids(replacement)

    for index in affected:
        row = placement.rows[index]
        replaced = [one for one in row if one in gone] + [one for one in row if one not in (*gone, *befores[index]) and one not in live]
        for source in replaced:
            others = [one for one in row if one not in replaced]
            target = placement.best_target(index, others, preferred(index) or _safe_targets(brokers, source, others))
            if target is not None:
                placement.replace(index, source, target, f"broker {source} is {'being drained' if source in live else 'down'}")
    replanned = [index for index in placement.reasons if gone.isdisjoint(placement.rows[index])]
    for index in replanned:
        for cordoned in placement.leave_cordoned(index, preferred(index)):
            placement.reasons[index] += f", and broker {cordoned} is cordoned"
    if replanned and gone and not replacement_ids(replacement):
        _even_leaders(placement, replanned, origins)
    return [
        Move(
            placement.partitions[index],
            befores.get(index, placement.original[index]),
            tuple(placement.rows[index]),
            placement.reasons.get(index, "the reassignment is already in progress"),
        )
        for index in sorted({*affected, *placement.reasons})
        if index in befores or tuple(placement.rows[index]) != placement.original[index]
    ]


def _even_leaders(placement: Placement, moving: Sequence[int], ongoing: Collection[TopicPartition]) -> None:
    """Reorder the replicas of the partitions that move anyway, and those of others only if the leaders are still uneven."""
    targets = set(placement.targets)
    idle = [
        index
        for index, partition in enumerate(placement.partitions)
        if partition not in ongoing and targets.issuperset(placement.rows[index])
    ]
    leaders = Leaders(placement, sorted(set(moving).intersection(idle)), TOLERANCE_DEFAULT)
    leaders.even_out()
    if not leaders.is_even_within(TOLERANCE_DEFAULT.ratio):
        Leaders(placement, idle, TOLERANCE_DEFAULT).even_out()


def _safe_targets(brokers: Brokers, source: int, others: Collection[int]) -> list[int]:
    """The brokers in the rack of `source` if the rack of another replica is unknown, because only they are sure to keep the spread."""
    rack = brokers.racks.get(source)
    if rack is None or all(one in brokers.racks for one in others):
        return []
    return [one for one, found in brokers.racks.items() if found == rack]


def replacement_ids(replacement: Replacement) -> list[int]:
    return [replacement] if isinstance(replacement, int) else list(replacement or ())


def unplaceable(replicas: ReplicaIds, brokers: Brokers, leaving: Collection[int]) -> ReplicaIds:
    """The partitions for which too few brokers can replace those in `leaving`."""
    candidates, gone = brokers.targets.difference(leaving), frozenset(leaving)
    return {
        partition: broker_ids
        for partition, broker_ids in replicas.items()
        if not gone.isdisjoint(broker_ids) and len(gone.intersection(broker_ids)) > len(candidates.difference(broker_ids))
    }
