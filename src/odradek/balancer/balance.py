"""Plans the reassignments that give all brokers equally many replicas and preferred leaderships.

The plan copies as little as possible, and no move reduces the number of racks that a partition spans.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final

from odradek.balancer.brokers import Brokers
from odradek.balancer.moves import Move, ReplicaIds
from odradek.base.identifiers import TopicPartition

# Counts that differ by one cannot be made more even.
UNEVEN: Final = 2


def plan_balance(replicas: ReplicaIds, brokers: Brokers) -> list[Move]:
    """The moves that balance the cluster as far as racks allow. Fenced and cordoned brokers neither gain nor lose replicas."""
    after = {partition: list(before) for partition, before in sorted(replicas.items())}
    _even_replicas(after, brokers)
    _even_leaderships(after, brokers.targets)
    return [Move(partition, replicas[partition], tuple(found)) for partition, found in after.items() if tuple(found) != replicas[partition]]


def _even_replicas(replicas: dict[TopicPartition, list[int]], brokers: Brokers) -> None:
    """Each step moves one replica to a broker that has at least two fewer, which guarantees termination."""
    held: dict[int, set[TopicPartition]] = {broker_id: set() for broker_id in brokers.targets}
    by_topic: Counter[tuple[int, str]] = Counter()
    for partition, found in replicas.items():
        for broker_id in held.keys() & set(found):
            held[broker_id].add(partition)
            by_topic[broker_id, partition.topic] += 1

    def step() -> bool:
        ordered = sorted(held, key=lambda broker_id: (len(held[broker_id]), broker_id))
        for source in reversed(ordered):
            for target in ordered:
                if len(held[source]) - len(held[target]) < UNEVEN:
                    break
                movable = [one for one in held[source] - held[target] if _keeps_racks(replicas[one], source, target, brokers.racks)]
                if not movable:
                    continue
                # Prefer the topic that is most concentrated on the source.
                chosen = min(movable, key=lambda one: (by_topic[target, one.topic] - by_topic[source, one.topic], one))
                replicas[chosen][replicas[chosen].index(source)] = target
                held[source].remove(chosen)
                held[target].add(chosen)
                by_topic[source, chosen.topic] -= 1
                by_topic[target, chosen.topic] += 1
                return True
        return False

    while step():
        pass


def _keeps_racks(found: Collection[int], source: int, target: int, rack_by_broker: Mapping[int, str | None]) -> bool:
    others = {rack_by_broker.get(broker_id) for broker_id in found if broker_id != source}
    return rack_by_broker[target] not in others or rack_by_broker[source] in others


def _even_leaderships(replicas: dict[TopicPartition, list[int]], targets: Collection[int]) -> None:
    """Change the preferred leader where that evens out the leaderships. This copies no data."""
    leaderships = Counter(found[0] for found in replicas.values() if found)
    is_uneven = True
    while is_uneven:
        is_uneven = False
        for found in replicas.values():
            candidates = [broker_id for broker_id in found if broker_id in targets]
            if not candidates:
                continue
            best = min(candidates, key=leaderships.__getitem__)
            if leaderships[found[0]] - leaderships[best] >= UNEVEN:
                leaderships[found[0]] -= 1
                leaderships[best] += 1
                found.remove(best)
                found.insert(0, best)
                is_uneven = True
