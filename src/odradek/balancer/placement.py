"""The working copy of a cluster that the planners change: the replicas of each partition, and the totals of each broker.

Partitions are numbered in sorted order, so that a plan depends only on the cluster's state. Every change updates the totals in constant
time. Space that a move frees is not offered to other moves, because moves run concurrently and a source deletes its replica last.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, final

from odradek.balancer.brokers import Brokers
from odradek.balancer.load import NO_LOAD, Load, size_text
from odradek.balancer.moves import Move, ReplicaIds

MEBIBYTE: Final = 1 << 20
# A partition below this part of the average counts as empty. Moving it would not help, so it is free to even out the replica counts.
NEGLIGIBLE_RATIO: Final = 0.02
# Counts that differ by one cannot be made more even.
UNEVEN: Final = 2
# Among brokers whose loads differ by less than this part of the average, a new replica goes to the one with the fewest of its topic.
SIMILAR_LOAD_RATIO: Final = 0.1


@final
@dataclass(frozen=True, slots=True)
class Tolerance:
    """How far a broker's bytes and traffic may be from the average: by `ratio`, and at least by the two absolute amounts."""

    ratio: float = 0.1
    size_bytes: int = MEBIBYTE
    traffic_bytes_per_s: int = MEBIBYTE


TOLERANCE_DEFAULT: Final = Tolerance()


@final
class Dimension:
    """One quantity to balance: its value for each partition, its total on each broker, and the band that counts as balanced."""

    __slots__ = ("gap_min", "high", "low", "mean", "mean_text", "text", "totals", "values")

    def __init__(
        self, values: Sequence[int], rows: Iterable[Sequence[int]], targets: Collection[int], text: Callable[[float], str]
    ) -> None:
        self.values = values
        self.text = text
        self.totals = totals = dict.fromkeys(targets, 0)
        for value, row in zip(values, rows, strict=True):
            if value:
                for broker_id in row:
                    if broker_id in totals:
                        totals[broker_id] += value
        self.mean = sum(totals.values()) / max(len(totals), 1)
        self.mean_text = text(self.mean)
        # Counts are balanced when they differ by at most one. `widen` replaces this band for measured quantities.
        self.low: float = self.mean // 1
        self.high: float = -(-self.mean // 1)
        self.gap_min: float = 1

    def widen(self, ratio: float, slack_min: int) -> Dimension:
        self.gap_min = max(self.mean * ratio, slack_min)
        self.low, self.high = self.mean - self.gap_min, self.mean + self.gap_min
        return self

    def excess(self, total: float) -> float:
        """The distance of `total` from the band."""
        return total - self.high if total > self.high else self.low - total if total < self.low else 0

    def allows(self, source: int, target: int, amount: int) -> bool:
        """Whether shifting `amount` leaves the sum of the squared distances from the band no larger."""
        if not amount:
            return True
        giver, taker, excess = self.totals[source], self.totals[target], self.excess
        if amount > 0 and giver - amount >= self.low and taker + amount <= self.high:
            # Neither distance grows, which is the common case.
            return True
        return excess(giver - amount) ** 2 + excess(taker + amount) ** 2 <= excess(giver) ** 2 + excess(taker) ** 2

    def explain(self, source: int, target: int) -> str:
        broker_id = source if self.totals[source] > self.high else target
        return f"broker {broker_id} has {self.text(self.totals[broker_id])}; the average is {self.mean_text}"


@final
class Placement:
    """`replicas` has the target replicas of the `ongoing` moves. Only brokers in `targets` have totals and can receive replicas."""

    def __init__(
        self,
        replicas: ReplicaIds,
        brokers: Brokers,
        load: Load = NO_LOAD,
        ongoing: Iterable[Move] = (),
        *,
        leaving: Collection[int] = (),
        tolerance: Tolerance = TOLERANCE_DEFAULT,
    ) -> None:
        self.partitions = sorted(replicas)
        self.original = [replicas[partition] for partition in self.partitions]
        self.rows = rows = [list(row) for row in self.original]
        self.topics = [partition.topic for partition in self.partitions]
        self.topic_counts = counts_by_topic(self.topics, rows)
        # The partitions with one replica, whose leadership can move only with their data.
        self.sole_counts = Counter(row[0] for row in rows if len(row) == 1)
        self.racks = brokers.racks
        self.machines = brokers.machines
        self.targets = targets = sorted(brokers.targets.difference(leaving))
        self.sizes = [load.sizes.get(partition, 0) for partition in self.partitions]
        rates = [load.traffic.get(partition, 0) for partition in self.partitions]
        self.counts = Dimension([1] * len(rows), rows, targets, lambda total: f"{total:.0f} replicas")
        self.stored = Dimension(_significant(self.sizes), rows, targets, size_text).widen(tolerance.ratio, tolerance.size_bytes)
        self.traffic = Dimension(_significant(rates), rows, targets, rate_text).widen(tolerance.ratio, tolerance.traffic_bytes_per_s)
        self.reasons: dict[int, str] = {}
        self._cordoned = brokers.cordoned
        self.dimensions = (self.counts, self.stored, self.traffic)
        self._incoming = dict.fromkeys(targets, 0)
        self._disk_sharers = _disk_sharers(targets, brokers.machines, load)
        self._headroom: dict[int, tuple[float, float]] = {}
        self._free: dict[int, tuple[float, float]] = {}
        for broker_id in targets:
            disks = [disk for disk in load.disks.get(broker_id, ()) if not disk.is_cordoned]
            self._headroom[broker_id] = _sum_and_largest([disk.headroom_bytes() for disk in disks])
            self._free[broker_id] = _sum_and_largest([disk.headroom_bytes(1) for disk in disks])
        for move in ongoing:
            for broker_id in self._incoming.keys() & move.added_ids:
                copied = sum(disk.replicas.get(move.partition, 0) for disk in load.disks.get(broker_id, ()))
                self._reserve(broker_id, max(load.sizes.get(move.partition, 0) - copied, 0))

    def _reserve(self, broker_id: int, size_bytes: int) -> None:
        for sharer in self._disk_sharers[broker_id]:
            self._incoming[sharer] += size_bytes

    def neighbours_count(self, broker_id: int, others: Iterable[int]) -> int:
        """How many of `others`, apart from the broker itself, are on its machine."""
        machine = self.machines.get(broker_id)
        return 0 if machine is None else sum(other != broker_id and self.machines.get(other) == machine for other in others)

    def has_space(self, index: int, broker_id: int) -> bool:
        """Whether the partition fits on the broker at all."""
        total, largest = self._free[broker_id]
        return self.sizes[index] <= min(total - self._incoming[broker_id], largest)

    def has_headroom(self, index: int, broker_id: int) -> bool:
        """Whether the broker's disks stay below the fill limit with the partition. A nearly empty partition only has to fit."""
        size = self.sizes[index]
        if size < MEBIBYTE:
            return self.has_space(index, broker_id)
        total, largest = self._headroom[broker_id]
        return size <= largest and size <= total - self._incoming[broker_id]

    def can_move(self, index: int, source: int, target: int) -> bool:
        """Whether a replica can move without filling a disk or crowding more replicas of its partition into a rack or a machine.

        Kafka before 4.0 does not list a broker that is down. That broker could be in any rack, so the other replicas stay in theirs.
        """
        row = self.rows[index]
        if target in row:
            return False
        if self.machines and self.neighbours_count(target, (other for other in row if other != source)) > self.neighbours_count(
            source, row
        ):
            return False
        racks = self.racks
        old, new = racks[source], racks[target]
        if old != new:
            # The source itself does not count.
            crowding = 1
            for broker_id in row:
                if broker_id not in racks:
                    return False
                rack = racks[broker_id]
                crowding += (rack == new) - (rack == old)
            if crowding > 0:
                return False
        return self.has_headroom(index, target)

    def best_target(self, index: int, others: Collection[int], preferred: Collection[int] = ()) -> int | None:
        """The broker that should hold the partition in addition to `others`, or None if no broker has space for it.

        The machine and then the rack with the fewest replicas of the partition win, then a broker in `preferred`, one with headroom, and
        the least loaded. Among similar loads, the fewest replicas of the topic decide.
        """
        racks = self.racks
        used = [racks[broker_id] for broker_id in others if broker_id in racks]
        candidates = [one for one in self.targets if one not in others]
        crowding = {candidate: (self.neighbours_count(candidate, others), used.count(racks[candidate])) for candidate in candidates}
        loads = self._relative_loads(index, candidates)
        candidates.sort(key=loads.__getitem__)
        for level in sorted(set(crowding.values())):
            tier = [candidate for candidate in candidates if crowding[candidate] == level]
            for pool, fits in (
                ([one for one in tier if one in preferred], self.has_space),
                (tier, self.has_headroom),
                (tier, self.has_space),
            ):
                idlest = next((candidate for candidate in pool if fits(index, candidate)), None)
                if idlest is not None:
                    similar = [candidate for candidate in pool if loads[candidate] <= loads[idlest] + SIMILAR_LOAD_RATIO]
                    similar.sort(key=self.topic_counts[self.topics[index]].__getitem__)
                    return next(candidate for candidate in similar if fits(index, candidate))
        return None

    def _relative_loads(self, index: int, candidates: Sequence[int]) -> dict[int, float]:
        """Each broker's load, where 1 is the average. The quantity that the partition adds most to has the most weight."""
        shares = [
            (dimension.totals, mean, dimension.values[index] / mean)
            for dimension in self.dimensions
            # `Dimension.mean` lacks the replicas that have been placed since, and is 0 if all targets were empty.
            if dimension.values[index] and (mean := sum(dimension.totals.values()) / max(len(self.targets), 1))
        ]
        shares_total = sum(share for _, _, share in shares)
        loads = dict.fromkeys(candidates, 0.0)
        for totals, mean, share in shares:
            weight = share / shares_total / mean
            for candidate in candidates:
                loads[candidate] += totals[candidate] * weight
        return loads

    def topic_surplus(self, index: int, source: int, target: int) -> int:
        """How many more replicas of the partition's topic `source` has than `target`."""
        counts = self.topic_counts[self.topics[index]]
        return counts[source] - counts[target]

    def replace(self, index: int, source: int, target: int, reason: str) -> None:
        """Move a replica. The target takes its position in the list, so it inherits a preferred leadership."""
        row = self.rows[index]
        row[row.index(source)] = target
        if len(row) == 1:
            self.sole_counts.update({source: -1, target: 1})
        self.count(index, source, -1)
        self.count(index, target, 1)
        self.reasons.setdefault(index, reason)

    def leave_cordoned(self, index: int, preferred: Collection[int] = ()) -> list[int]:
        """Move a partition off its cordoned brokers where racks and disk space allow, and return the brokers that it has left.

        Apache Kafka after 4.3.1 rejects a reassignment that lists a cordoned broker, even one that only keeps its replica. Odradek and
        4.3.1 accept it, so a replica that fits nowhere else stays. Call this last, so that the required moves get the disk space.
        """
        row, left = self.rows[index], []
        for source in [one for one in row if one in self._cordoned]:
            target = self.best_target(index, [one for one in row if one != source], preferred)
            if target is not None and self.can_move(index, source, target):
                self.replace(index, source, target, f"broker {source} is cordoned")
                left.append(source)
        return left

    def count(self, index: int, broker_id: int, sign: int) -> None:
        """Add a replica to a broker's totals, or subtract it."""
        self.topic_counts[self.topics[index]][broker_id] += sign
        if broker_id in self._incoming:
            for dimension in self.dimensions:
                dimension.totals[broker_id] += sign * dimension.values[index]
            if broker_id not in self.original[index]:
                self._reserve(broker_id, sign * self.sizes[index])

    def moves(self) -> list[Move]:
        """The differences from the original replicas, in the order in which they were decided."""
        changed = ((index, tuple(self.rows[index]), reason) for index, reason in self.reasons.items())
        return [Move(self.partitions[index], self.original[index], row, why) for index, row, why in changed if row != self.original[index]]


def counts_by_topic(topics: Sequence[str], rows: Iterable[Sequence[int]]) -> dict[str, defaultdict[int, int]]:
    """How often each broker appears in the rows of each topic."""
    counts: dict[str, defaultdict[int, int]] = {topic: defaultdict(int) for topic in dict.fromkeys(topics)}
    for topic, row in zip(topics, rows, strict=True):
        for broker_id in row:
            counts[topic][broker_id] += 1
    return counts


def rate_text(bytes_per_s: float) -> str:
    return f"{size_text(bytes_per_s)}/s of writes"


def _disk_sharers(targets: Sequence[int], machines: Mapping[int, str], load: Load) -> dict[int, list[int]]:
    """The brokers whose free space each broker uses, including itself.

    The protocol does not identify file systems, so disks of one machine that have the same capacity count as one.
    """
    groups: dict[object, list[int]] = {}
    for broker_id in targets:
        capacities = frozenset(disk.total_bytes for disk in load.disks.get(broker_id, ()))
        groups.setdefault((machines.get(broker_id, broker_id), capacities), []).append(broker_id)
    return {broker_id: group for group in groups.values() for broker_id in group}


def _significant(values: list[int]) -> list[int]:
    threshold = NEGLIGIBLE_RATIO * sum(values) / max(len(values), 1)
    return [value if value >= threshold else 0 for value in values]


def _sum_and_largest(amounts: Sequence[float]) -> tuple[float, float]:
    if not amounts:
        return float("inf"), float("inf")
    return sum(max(amount, 0) for amount in amounts), max(amounts)
