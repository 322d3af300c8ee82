"""Evens out the preferred leaders by reordering replicas, which copies no data.

Leaderships move along chains of brokers that share partitions, so the counts end as even as the placement allows. Then pairs of brokers
exchange a busy leadership for a quiet one, because a leader also serves the consumers and followers of its partition.
Further exchanges spread each topic's leaders, where that worsens neither.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import islice, pairwise
from typing import Final, final

from odradek.balancer.placement import UNEVEN, Dimension, Placement, Tolerance, counts_by_topic, rate_text

# The shared partitions of two brokers that a step compares, and the third brokers through which it tries to return a leadership.
CANDIDATES_MAX: Final = 64
DETOURS_MAX: Final = 6
ROUNDS_MAX: Final = 8

# A partition and its next preferred leader.
Transfer = tuple[int, int]


@final
class Leaders:
    """The leaderships of the `movable` partitions."""

    def __init__(self, placement: Placement, movable: Sequence[int], tolerance: Tolerance) -> None:
        self._placement = placement
        self._movable = movable
        self._counts, self._traffic = leader_dimensions(placement, tolerance)
        self._topic_counts = counts_by_topic(placement.topics, (row[:1] for row in placement.rows))
        # By leader and then by follower, the partitions that they share. A dict serves as an ordered set.
        self._shared: dict[int, dict[int, dict[int, None]]] = {broker_id: {} for broker_id in placement.targets}
        # The last one is taken first, and a partition that moves anyway needs no additional reassignment.
        # Topics alternate, so that the candidates of a step include many.
        for index in sorted(movable, key=lambda index: (index in placement.reasons, -placement.partitions[index].partition)):
            self._link(index)

    def even_out(self) -> None:
        """Even out the counts, the traffic and each topic."""
        self.even_counts()
        self._even_topics()
        for _ in range(ROUNDS_MAX):
            self._even_traffic()
            if not self._even_topics():
                break

    def is_even_within(self, ratio: float) -> bool:
        """Whether every broker's count is within `ratio`, or one, of the average."""
        mean = self._counts.mean
        return all(abs(count - mean) <= max(ratio * mean, 1) for count in self._counts.totals.values())

    def even_counts(self) -> None:
        counts = self._counts.totals
        sources = dict.fromkeys(counts)
        while sources:
            source = max(sources, key=counts.__getitem__)
            path = self._path_from(source)
            if not path:
                del sources[source]
                continue
            reason = self._counts.explain(source, path[-1])
            for index, follower in [(self._most_crowded(giver, taker), taker) for giver, taker in pairwise(path)]:
                self._lead(index, follower, reason)

    def _even_topics(self) -> bool:
        has_changed = False
        for index in self._movable:
            row, topic = self._placement.rows[index], self._placement.topics[index]
            counts = self._topic_counts[topic]
            for target in sorted(row[1:], key=counts.__getitem__):
                source = row[0]
                if counts[source] - counts[target] < UNEVEN:
                    break
                if target in self._shared.get(source, ()) and (transfers := self._rotation(index, source, target)):
                    reason = f"broker {source} leads {counts[source]} partitions of {topic}, and broker {target} leads {counts[target]}"
                    for transfer in transfers:
                        self._lead(*transfer, reason)
                    has_changed = True
                    break
        return has_changed

    def _rotation(self, index: int, source: int, target: int) -> list[Transfer]:
        """The transfer of a partition, with those of other topics that keep the counts even. It is empty if there are none."""
        first = (index, target)
        if self._counts.totals[source] > self._counts.totals[target] and self._keeps_traffic([first]):
            return [first]
        surplus = self._surplus(index, target)
        for other in self._candidates(target, source):
            # The sum of the squared counts falls if the surpluses exceed one per transfer.
            if surplus + self._surplus(other, source) > 2 and self._keeps_traffic([first, (other, source)]):
                return [first, (other, source)]
        detours = (broker_id for broker_id in self._shared[target] if source in self._shared[broker_id])
        for detour in islice(detours, DETOURS_MAX):
            transfers = [first, (self._most_crowded(target, detour), detour), (self._most_crowded(detour, source), source)]
            if sum(self._surplus(*transfer) for transfer in transfers) > len(transfers) and self._keeps_traffic(transfers):
                return transfers
        return []

    def _candidates(self, source: int, target: int) -> Iterable[int]:
        return islice(reversed(self._shared[source].get(target, {})), CANDIDATES_MAX)

    def _most_crowded(self, source: int, target: int) -> int:
        return max(self._candidates(source, target), key=lambda index: self._surplus(index, target))

    def _surplus(self, index: int, target: int) -> int:
        """How many more partitions of this partition's topic its leader has than `target`."""
        counts = self._topic_counts[self._placement.topics[index]]
        return counts[self._placement.rows[index][0]] - counts[target]

    def _keeps_traffic(self, transfers: Iterable[Transfer]) -> bool:
        traffic = self._traffic
        changes = Counter[int]()
        for index, target in transfers:
            changes[self._placement.rows[index][0]] -= traffic.values[index]
            changes[target] += traffic.values[index]
        before = sum(traffic.excess(traffic.totals[broker_id]) ** 2 for broker_id in changes)
        return sum(traffic.excess(traffic.totals[broker_id] + change) ** 2 for broker_id, change in changes.items()) <= before

    def _even_traffic(self) -> None:
        totals = self._traffic.totals
        sources = dict.fromkeys(totals)
        while sources:
            source = max(sources, key=totals.__getitem__)
            if not any(self._exchange(source, target) for target in sorted(self._shared[source], key=totals.__getitem__)):
                del sources[source]

    def _path_from(self, source: int) -> list[int]:
        """The shortest chain to a broker with at least two leaderships fewer, or an empty list."""
        counts = self._counts.totals
        limit = counts[source] - UNEVEN
        if min(counts.values()) > limit:
            return []
        paths = {source: [source]}
        frontier = [source]
        for broker_id in frontier:
            followers = self._shared[broker_id]
            lowest = min(followers, key=counts.__getitem__, default=source)
            if counts[lowest] <= limit:
                return [*paths[broker_id], lowest]
            for follower in followers:
                if follower not in paths:
                    paths[follower] = [*paths[broker_id], follower]
                    frontier.append(follower)
        return []

    def _exchange(self, source: int, target: int) -> bool:
        traffic = self._traffic
        giver, taker, rate_of = traffic.totals[source], traffic.totals[target], traffic.values.__getitem__
        if giver - taker <= traffic.gap_min or (giver <= traffic.high and taker >= traffic.low) or source not in self._shared[target]:
            return False
        quiet = min(self._shared[target][source], key=rate_of)
        fitting = [index for index in self._shared[source][target] if 0 < rate_of(index) - rate_of(quiet) < giver - taker]
        if not fitting:
            return False
        busy = min(fitting, key=lambda index: abs(giver - taker - 2 * (rate_of(index) - rate_of(quiet))))
        reason = f"as a leader, {traffic.explain(source, target)}"
        self._lead(busy, target, reason)
        self._lead(quiet, source, reason)
        return True

    def _lead(self, index: int, broker_id: int, reason: str) -> None:
        row = self._placement.rows[index]
        followers = self._shared[row[0]]
        for follower in row[1:]:
            if follower in followers:
                del followers[follower][index]
                if not followers[follower]:
                    del followers[follower]
        for dimension in (self._counts, self._traffic):
            dimension.totals[row[0]] -= dimension.values[index]
            dimension.totals[broker_id] += dimension.values[index]
        topic_counts = self._topic_counts[self._placement.topics[index]]
        topic_counts[row[0]] -= 1
        topic_counts[broker_id] += 1
        row.remove(broker_id)
        row.insert(0, broker_id)
        self._placement.reasons.setdefault(index, reason)
        self._link(index)

    def _link(self, index: int) -> None:
        row, shared = self._placement.rows[index], self._shared
        if row and row[0] in shared:
            for follower in row[1:]:
                if follower in shared:
                    shared[row[0]].setdefault(follower, {})[index] = None


def leader_dimensions(placement: Placement, tolerance: Tolerance) -> tuple[Dimension, Dimension]:
    """The number and the traffic of each broker's preferred leaderships."""
    first = [row[:1] for row in placement.rows]
    counts = Dimension(placement.counts.values, first, placement.targets, lambda total: f"{total:.0f} leaders")
    traffic = Dimension(placement.traffic.values, first, placement.targets, rate_text)
    return counts, traffic.widen(tolerance.ratio, tolerance.traffic_bytes_per_s)
