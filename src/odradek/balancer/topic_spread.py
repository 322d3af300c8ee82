"""Spreads each topic's replicas over the brokers, so that a busy topic does not depend on a few of them.

A step moves a replica to a broker with at least two fewer of its topic, and never worsens bytes, traffic or replica counts.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import islice
from math import sqrt
from typing import Final, final

from odradek.balancer.placement import UNEVEN, Dimension, Placement

# The brokers, and the replicas of each broker, that a step tries.
BROKERS_MAX: Final = 12
CANDIDATES_MAX: Final = 24
# A broker is crowded this many standard deviations of a random placement above its share. Less is not worth copying for its own sake.
CROWDED_DEVIATIONS: Final = 2


@final
class TopicSpread:
    """Moves only the `movable` partitions. The placement must not be changed otherwise while this object is used."""

    def __init__(self, placement: Placement, movable: Sequence[int]) -> None:
        self._placement = placement
        # By broker and then by topic, the movable replicas.
        self._held: defaultdict[int, defaultdict[str, list[int]]] = defaultdict(lambda: defaultdict(list))
        for index in movable:
            for broker_id in placement.rows[index]:
                self._held[broker_id][placement.topics[index]].append(index)

    def fill_idle_brokers(self, depth: float) -> bool:
        """Give brokers below half the average, such as new ones, their share of every topic. Returns whether there are any.

        A source gives until it is below the average by `depth` times the tolerance.
        """
        placement = self._placement
        dimension = placement.stored if placement.stored.low > 0 else placement.counts
        totals = dimension.totals
        idle = [broker_id for broker_id, total in totals.items() if total < min(dimension.mean / 2, dimension.low)]
        sources = [broker_id for broker_id in totals if broker_id not in idle]
        total_min = dimension.mean - depth * (dimension.mean - dimension.low)
        # The largest partitions come first, because smaller ones can make up for any difference.
        values = dict(zip(placement.topics, dimension.values, strict=True))
        for topic in sorted(values, key=values.__getitem__, reverse=True):
            receiving = sorted(idle, key=totals.__getitem__)
            while receiving:
                receiving = [target for target in receiving if self._give(topic, sources, target, dimension, total_min)]
        return bool(idle)

    def _give(self, topic: str, sources: Iterable[int], target: int, dimension: Dimension, total_min: float) -> bool:
        placement, totals = self._placement, dimension.totals
        counts = placement.topic_counts[topic]
        count_min = counts[target] + UNEVEN
        richer = [(counts[source], totals[source], source) for source in sources if counts[source] >= count_min]
        for _, _, source in sorted(richer, reverse=True)[:BROKERS_MAX]:
            amount_max = min(totals[source] - total_min, dimension.mean - totals[target])
            for index in self._candidates(topic, source, target):
                if dimension.values[index] <= amount_max and self._is_harmless(source, target, index):
                    self._move(index, source, target, dimension.explain(source, target))
                    return True
        return False

    def relieve_crowded_brokers(self) -> bool:
        """Bring brokers with far more than their share of a topic down to that share. Returns whether anything moved."""
        targets = self._placement.targets
        has_moved = False
        for topic, counts in self._placement.topic_counts.items() if targets else ():
            share = sum(counts.values()) / len(targets)
            limit = share + CROWDED_DEVIATIONS * sqrt(share) + 1
            for source in [broker_id for broker_id in targets if counts[broker_id] > limit]:
                while counts[source] >= share + 1 and self._relieve(topic, source):
                    has_moved = True
        return has_moved

    def _relieve(self, topic: str, source: int) -> bool:
        placement = self._placement
        counts = placement.topic_counts[topic]
        poorer = [target for target in placement.targets if counts[source] - counts[target] >= UNEVEN]
        for target in sorted(poorer, key=counts.__getitem__)[:BROKERS_MAX]:
            index = next(iter(self._candidates(topic, source, target)), None)
            if index is None:
                continue
            reason = f"broker {source} has {counts[source]} replicas of {topic}, and broker {target} has {counts[target]}"
            if not self._is_harmless(source, target, index):
                returned = self._counterpart(index, source, target)
                if returned is None:
                    continue
                self._move(returned, target, source, f"swapped with {placement.partitions[index]}: {reason}")
            self._move(index, source, target, reason)
            return True
        return False

    def _counterpart(self, index: int, source: int, target: int) -> int | None:
        """The smallest replica that `target` can give in exchange, of a topic of which it has more than `source`."""
        counts = self._placement.topic_counts
        topics = (topic for topic in self._held[target] if counts[topic][target] > counts[topic][source])
        fitting = [
            other
            for topic in islice(topics, CANDIDATES_MAX)
            for other in self._candidates(topic, target, source)
            if self._is_harmless(source, target, index, other)
        ]
        return min(fitting, key=self._placement.sizes.__getitem__, default=None)

    def _candidates(self, topic: str, source: int, target: int) -> Iterable[int]:
        held = self._held[source][topic]
        return (index for index in held[:: len(held) // CANDIDATES_MAX + 1] if self._placement.can_move(index, source, target))

    def _is_harmless(self, source: int, target: int, index: int, returned: int | None = None) -> bool:
        return all(
            dimension.allows(source, target, dimension.values[index] - (0 if returned is None else dimension.values[returned]))
            for dimension in self._placement.dimensions
        )

    def _move(self, index: int, source: int, target: int, reason: str) -> None:
        topic = self._placement.topics[index]
        self._held[source][topic].remove(index)
        self._held[target][topic].append(index)
        self._placement.replace(index, source, target, reason)
