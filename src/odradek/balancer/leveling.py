"""Evens out one dimension of a `Placement` by moving replicas from loaded brokers to idle ones.

A step shifts less than the gap between two brokers, one of which is outside the band, so it lowers the sum of the squared distances from
the band. It never raises that sum for a dimension of higher priority (a guard). Therefore leveling ends, and no plan undoes an earlier one.

Each broker's replicas are kept sorted by value, and a step tries only those nearest to the ideal amount. Its cost is therefore independent
of the number of partitions.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Sequence
from math import inf
from typing import Final, final

from odradek.balancer.placement import MEBIBYTE, TOLERANCE_DEFAULT, Dimension, Placement

# The replicas that a step tries on each side of the ideal amount, and those of each broker that it tries for a swap.
CANDIDATES_MAX: Final = 48
SWAP_CANDIDATES_MAX: Final = 12
# The failed searches for a swap after which a broker is left as it is.
SWAP_PARTNERS_MAX: Final = 8
# If the idlest brokers of another rack can take nothing, that rack has a replica of every candidate, and its other brokers are skipped.
RACK_FAILURES_MAX: Final = 3
LACKING_MIN: Final = 2
# A step moves several replicas as long as they add up to less than this part of the gap, which saves choosing the brokers for each.
BATCH_RATIO_MAX: Final = 1 / 32
# A swap copies two replicas, so it must shift at least this part of the larger one.
SWAP_GAIN_MIN: Final = 0.2
# Replica counts alone justify copying only a partition below this part of the average size. A larger one must even out the bytes too.
CHEAP_RATIO: Final = 0.15
# The first sweep takes only topics of which the source has more than the target. Later sweeps give that up step by step.
TOPIC_SURPLUS_MINS: Final = (1, 0, -2, -inf)


@final
class Leveling:
    """`order` lists the movable partitions by ascending value. Among equal values, the cheapest to copy comes first."""

    def __init__(self, placement: Placement, dimension: Dimension, guards: Sequence[Dimension], order: Sequence[int]) -> None:
        self._placement = placement
        self._dimension = dimension
        self._guards = [guard for guard in guards if guard.mean]
        self._order = order
        self._values = [dimension.values[index] for index in order]
        self._first_positive_rank = bisect_right(self._values, 0)
        self._is_count = dimension is placement.counts
        self._cheap_bytes = max(CHEAP_RATIO * sum(placement.sizes) / len(placement.sizes), MEBIBYTE)
        leaders_mean = len(placement.rows) / len(placement.targets)
        # The other half of the tolerance is left for swaps.
        self._leaders_max = leaders_mean + max(TOLERANCE_DEFAULT.ratio / 2 * leaders_mean, 1)
        # For each broker, the sorted positions in `order` of its replicas.
        self._held: dict[int, list[int]] = {broker_id: [] for broker_id in placement.targets}
        for rank, index in enumerate(order):
            for broker_id in placement.rows[index]:
                if broker_id in self._held:
                    self._held[broker_id].append(rank)
        # Where the last search for a cheap replica succeeded, by source and target. The replicas before it were unsuitable.
        self._resume_ranks: dict[tuple[int, int], int] = {}
        self._topic_surplus_min: float = TOPIC_SURPLUS_MINS[0]

    def run(self) -> bool:
        """Make steps until none is possible. Returns whether there was one."""
        has_moved = False
        # Even replica counts are not worth piling the smallest topic onto one broker.
        for surplus_min in TOPIC_SURPLUS_MINS[:-1] if self._is_count else TOPIC_SURPLUS_MINS:
            self._topic_surplus_min = surplus_min
            self._resume_ranks.clear()
            has_moved |= self._sweep(is_swapping=False)
        return (not self._is_count and self._sweep(is_swapping=True)) or has_moved

    def _sweep(self, *, is_swapping: bool) -> bool:
        total_of = self._dimension.totals.__getitem__
        ascending = list(self._placement.targets)
        # The sources that may still have a step, each with the targets that it has tried in vain.
        failed: dict[int, set[int]] = {broker_id: set() for broker_id in ascending}
        has_moved = False
        while failed:
            ascending.sort(key=total_of)
            source = next(filter(failed.__contains__, reversed(ascending)))
            if self._step(source, ascending, failed[source], is_swapping=is_swapping):
                has_moved = True
            else:
                del failed[source]
        return has_moved

    def _step(self, source: int, ascending: Sequence[int], failed: set[int], *, is_swapping: bool) -> bool:
        dimension, racks = self._dimension, self._placement.racks
        giver = dimension.totals[source]
        for target in ascending:
            taker = dimension.totals[target]
            if giver - taker <= dimension.gap_min or (giver <= dimension.high and taker >= dimension.low):
                break
            if target in failed:
                continue
            if is_swapping and len(failed) >= SWAP_PARTNERS_MAX:
                break
            if self._swap(source, target) if is_swapping else self._move(source, target):
                return True
            failed.add(target)
            rack = racks[target]
            if not is_swapping and rack != racks[source] and sum(racks[one] == rack for one in failed) >= RACK_FAILURES_MAX:
                failed.update(one for one in ascending if racks[one] == rack)
        return False

    def _move(self, source: int, target: int) -> bool:
        can_move, order, values = self._placement.can_move, self._order, self._values
        allowance = (self._dimension.totals[source] - self._dimension.totals[target]) * BATCH_RATIO_MAX
        reason = ""
        for rank in self._cheapest(source, target) if self._is_count else self._best_fitting(source, target):
            if reason and values[rank] > allowance:
                break
            index = order[rank]
            if self._placement.topic_surplus(index, source, target) < self._topic_surplus_min or not can_move(index, source, target):
                continue
            if not self._is_worthwhile(index, source, target):
                continue
            for guard in self._guards:
                if not guard.allows(source, target, guard.values[index]):
                    break
            else:
                self._resume_ranks[source, target] = rank
                reason = reason or self._dimension.explain(source, target)
                self._apply(rank, source, target, reason)
                allowance -= values[rank]
        return bool(reason)

    def _is_worthwhile(self, index: int, source: int, target: int) -> bool:
        """A small gain justifies neither a large copy nor leaderships that the target could never pass on."""
        placement, dimension = self._placement, self._dimension
        if not self._is_count:
            adds_excess_leader = len(placement.rows[index]) == 1 and placement.sole_counts[target] + 1 > self._leaders_max
            return not adds_excess_leader or dimension.values[index] >= dimension.gap_min
        size, stored = placement.sizes[index], placement.stored
        return size <= self._cheap_bytes or stored.totals[source] - size >= stored.mean >= stored.totals[target] + size

    def _cheapest(self, source: int, target: int) -> Iterable[int]:
        held = self._held[source]
        start = bisect_left(held, self._resume_ranks.get((source, target), 0))
        yield from held[start : start + 2 * CANDIDATES_MAX]
        yield from reversed(_spread(held, CANDIDATES_MAX))

    def _best_fitting(self, source: int, target: int) -> Iterable[int]:
        """The smallest replicas that bring both brokers into the band, then those that fall short, then those that overshoot."""
        dimension, held, values = self._dimension, self._held[source], self._values
        giver, taker = dimension.totals[source], dimension.totals[target]
        limit = max(min(giver - dimension.low, dimension.high - taker), 0) or (giver - taker) / 2
        needed = min(max(giver - dimension.high, dimension.low - taker), limit)
        # A broker that also lacks replicas takes average ones. A few large ones would leave no space for the others.
        counts = self._placement.counts
        if (lacking := counts.low - counts.totals[target]) > LACKING_MIN and taker < dimension.mean:
            needed = min(needed, (dimension.mean - taker) / lacking)
        end = bisect_left(held, bisect_left(values, giver - taker))
        enough = min(bisect_left(held, bisect_left(values, needed)), end)
        too_large = min(bisect_left(held, bisect_right(values, limit)), end, enough + CANDIDATES_MAX)
        yield from held[enough:too_large]
        first = bisect_left(held, self._first_positive_rank)
        yield from reversed(held[max(first, enough - CANDIDATES_MAX) : enough])
        yield from held[too_large : min(end, enough + CANDIDATES_MAX)]
        yield from reversed(_spread(held[first:end], CANDIDATES_MAX))

    def _swap(self, source: int, target: int) -> bool:
        """Exchange a large replica for a smaller one, where no single replica fits into the gap or passes the guards."""
        placement, order, values = self._placement, self._order, self._values
        gap = self._dimension.totals[source] - self._dimension.totals[target]
        outgoing = [rank for rank in _spread(self._held[source]) if placement.can_move(order[rank], source, target)]
        returning = [rank for rank in _spread(self._held[target]) if placement.can_move(order[rank], target, source)] if outgoing else []
        pairs = [
            (abs(gap - 2 * shifted), large, small)
            for large in outgoing
            for small in returning
            if 0 < (shifted := values[large] - values[small]) < gap and shifted >= SWAP_GAIN_MIN * values[large]
        ]
        for _, large, small in sorted(pairs):
            if all(guard.allows(source, target, guard.values[order[large]] - guard.values[order[small]]) for guard in self._guards):
                reason = self._dimension.explain(source, target)
                self._apply(large, source, target, reason)
                self._apply(small, target, source, f"swapped with {placement.partitions[order[large]]}: {reason}")
                return True
        return False

    def _apply(self, rank: int, source: int, target: int, reason: str) -> None:
        held = self._held[source]
        del held[bisect_left(held, rank)]
        insort(self._held[target], rank)
        self._placement.replace(self._order[rank], source, target, reason)


def _spread(ranks: Sequence[int], count: int = SWAP_CANDIDATES_MAX) -> Sequence[int]:
    """A sample across the whole range of values, which includes the largest."""
    return ranks[:: -(len(ranks) // count + 1)]
