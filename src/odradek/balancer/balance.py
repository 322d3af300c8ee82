"""Plans the reassignments that balance a cluster while copying little data.

The goals, in order of priority: spread each partition over the racks, relieve full disks, and even out bytes, traffic, replica counts,
each topic's replicas and the preferred leaders. A later goal never worsens an earlier one.
Fenced and cordoned brokers neither gain nor lose replicas.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final

from odradek.balancer.brokers import Brokers
from odradek.balancer.leaders import Leaders
from odradek.balancer.leveling import Leveling
from odradek.balancer.load import NO_LOAD, Disk, Load
from odradek.balancer.moves import Move, ReplicaIds
from odradek.balancer.placement import MEBIBYTE, TOLERANCE_DEFAULT, Dimension, Placement, Tolerance
from odradek.balancer.topic_spread import TopicSpread
from odradek.base.identifiers import TopicPartition

# A step for one goal can enable a step for another, so the goals are repeated. Nearly all plans need two rounds.
ROUNDS_MAX: Final = 8
# Filling new brokers topic by topic can force corrections between the others. If a plan copies more than this multiple of the bytes that
# brokers gain, or leaves the leaders uneven, the next depth is tried (`TopicSpread.fill_idle_brokers`). None skips that step.
COPY_RATIO_MAX: Final = 1.2
FILL_DEPTHS: Final = (1, 0.5, 0, None)


def plan_balance(
    replicas: ReplicaIds,
    brokers: Brokers,
    load: Load = NO_LOAD,
    ongoing: Sequence[Move] = (),
    *,
    pinned: Collection[TopicPartition] = (),
    tolerance: Tolerance = TOLERANCE_DEFAULT,
) -> list[Move]:
    """The moves that balance the cluster, most urgent first. `replicas` has the target replicas of the `ongoing` moves.

    Ongoing and `pinned` partitions count towards the totals but stay as they are. So do those with a replica on a cordoned broker,
    because Apache Kafka after 4.3.1 rejects every reassignment that lists such a broker.
    """
    fixed = {*pinned, *(move.partition for move in ongoing)}
    attempts: dict[tuple[bool, float], list[Move]] = {}
    for depth in FILL_DEPTHS:
        placement = Placement(replicas, brokers, load, ongoing, tolerance=tolerance)
        movable = [
            index
            for index, partition in enumerate(placement.partitions)
            if partition not in fixed and brokers.cordoned.isdisjoint(placement.rows[index])
        ]
        _spread_over_racks(placement, movable)
        _spread_over_machines(placement, movable)
        _relieve_full_disks(placement, movable, load)
        has_filled = depth is not None and TopicSpread(placement, movable).fill_idle_brokers(depth)
        _level(placement, movable)
        if TopicSpread(placement, movable).relieve_crowded_brokers():
            _level(placement, movable)
        leaders = Leaders(placement, movable, tolerance)
        leaders.even_out()
        moves = placement.moves()
        flaws = (not leaders.is_even_within(TOLERANCE_DEFAULT.ratio), max(_copy_ratio(moves, load) - COPY_RATIO_MAX, 0))
        attempts.setdefault(flaws, moves)
        if not has_filled or not any(flaws):
            break
    return attempts[min(attempts)]


def _copy_ratio(moves: Sequence[Move], load: Load) -> float:
    """The copied bytes, relative to those that brokers gain. No plan with the same result can copy less than that."""
    received, deleted = Counter[int](), Counter[int]()
    for move in moves:
        size = load.sizes.get(move.partition, 0)
        received.update(dict.fromkeys(move.added_ids, size))
        deleted.update(dict.fromkeys(move.removed_ids, size))
    return received.total() / max((received - deleted).total(), 1)


def _spread_over_racks(placement: Placement, movable: Sequence[int]) -> None:
    racks, targets = placement.racks, set(placement.targets)
    available = {racks[broker_id] for broker_id in targets} - {None}
    for index in movable if len(available) > 1 else ():
        row = placement.rows[index]
        if len({racks.get(broker_id) for broker_id in row}) == len(row):
            continue
        for source in reversed(row.copy()):
            used = [racks.get(broker_id) for broker_id in row]
            if source not in targets or racks[source] is None or used.count(racks[source]) == 1 or available.issubset(used):
                continue
            target = placement.best_target(index, row)
            if target is not None and racks[target] not in (None, *used) and placement.has_headroom(index, target):
                placement.replace(index, source, target, f"rack {racks[source]} has several replicas and rack {racks[target]} has none")


def _spread_over_machines(placement: Placement, movable: Sequence[int]) -> None:
    """Separate the replicas that share a machine within one rack."""
    for index in movable if placement.machines else ():
        row = placement.rows[index]
        for source in reversed(row.copy()):
            if source not in placement.targets or not placement.neighbours_count(source, row):
                continue
            target = placement.best_target(index, [replica for replica in row if replica != source])
            if target is not None and not placement.neighbours_count(target, row) and placement.can_move(index, source, target):
                placement.replace(index, source, target, f"machine {placement.machines[source]} has several replicas")


def _relieve_full_disks(placement: Placement, movable: Sequence[int], load: Load) -> None:
    full = [(one, disk) for one in placement.targets for disk in load.disks.get(one, ()) if disk.is_full and not disk.is_cordoned]
    indexes = {placement.partitions[index]: index for index in movable} if full else {}
    for broker_id, disk in full:
        held = [indexes[partition] for partition, size in disk.replicas.items() if partition in indexes and size >= MEBIBYTE]
        _relieve(placement, broker_id, disk, sorted(held, key=lambda index: (-placement.sizes[index], index)))


def _relieve(placement: Placement, source: int, disk: Disk, largest_first: Sequence[int]) -> None:
    """Move the largest replicas that are still needed, and then the smallest one that covers the rest."""
    needed = -disk.headroom_bytes()
    reason = f"{disk.path} on broker {source} is {disk.used_ratio:.0%} full"
    targets = [one for one in placement.targets if one != source]
    for may_overshoot, indexes in ((False, largest_first), (True, largest_first[::-1])):
        for index in indexes:
            size = placement.sizes[index]
            if needed <= 0 or source not in placement.rows[index] or (size > needed and not may_overshoot):
                continue
            targets.sort(key=placement.stored.totals.__getitem__)
            target = next((one for one in targets if placement.can_move(index, source, one)), None)
            if target is not None:
                placement.replace(index, source, target, reason)
                needed -= size


def _level(placement: Placement, movable: Sequence[int]) -> None:
    dimensions = (placement.stored, placement.traffic, placement.counts)
    orders: dict[int, list[int]] = {}
    # The dimensions that have had no possible step since the last change.
    settled: set[int] = set()
    for priority in list(range(len(dimensions))) * ROUNDS_MAX:
        dimension = dimensions[priority]
        if priority in settled or not any(map(dimension.excess, dimension.totals.values())):
            continue
        if priority not in orders:
            orders[priority] = _order(placement, dimension, movable)
        if Leveling(placement, dimension, dimensions[:priority], orders[priority]).run():
            settled.clear()
        else:
            settled.add(priority)


def _order(placement: Placement, dimension: Dimension, movable: Sequence[int]) -> list[int]:
    """Sort by value and then by size. Partitions of about the same size alternate between topics, so that every topic is spread."""
    partitions, values, sizes = placement.partitions, dimension.values, placement.sizes
    counts = Counter(partition.topic for partition in partitions)
    positions = [(partition.partition + 0.5) / counts[partition.topic] for partition in partitions]
    return sorted(movable, key=lambda index: (values[index], sizes[index] // MEBIBYTE, positions[index]))
