"""Which replicas move where: all that a broker has, before it goes or after it has gone, or as many as make a cluster even.

As little as possible is copied. A new replica goes to a rack that has the fewest of its partition, and no move takes a partition into fewer
racks than before. Whoever takes over a replica takes over its place among the replicas too, and with the first place the leadership.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.replica_calls import Reassignment
from odradek.client.connection.core.cluster import Cluster

# The replicas of each partition, the preferred leader first.
ReplicaIds = Mapping[TopicPartition, tuple[int, ...]]

# Brokers whose numbers differ by one are as even as they can be.
UNEVEN: Final = 2


@final
@dataclass(frozen=True, slots=True)
class Move:
    """A partition that is to have other replicas, or the same in another order."""

    partition: TopicPartition
    before: tuple[int, ...]
    after: tuple[int, ...]

    @property
    def added_ids(self) -> tuple[int, ...]:
        """The brokers that have to copy it."""
        return tuple(broker_id for broker_id in self.after if broker_id not in self.before)


def planned_replicas(cluster: Cluster, under_way: Iterable[Move]) -> dict[TopicPartition, tuple[int, ...]]:
    """The replicas that each partition has, or will have when what is under way is done."""
    replicas = {
        TopicPartition(topic.name, index): found.replica_ids
        for topic in cluster.topics.values()
        for index, found in topic.partitions.items()
    }
    return replicas | {move.partition: move.after for move in under_way}


def moves_under_way(cluster: Cluster, reassignments: Mapping[TopicPartition, Reassignment]) -> list[Move]:
    """The moves that somebody has begun."""
    moves = []
    for partition, reassignment in sorted(reassignments.items()):
        found = cluster.partition(partition)
        if found is not None:
            before = tuple(one for one in found.replica_ids if one not in reassignment.adding_ids)
            after = tuple(one for one in found.replica_ids if one not in reassignment.removing_ids)
            moves.append(Move(partition, before, after))
    return moves


def plan_drain(replicas: ReplicaIds, rack_by_broker: Mapping[int, str | None], leaving: Collection[int]) -> list[Move]:
    """The moves after which the brokers `leaving` have nothing.

    `rack_by_broker` are those that can take it, at least as many as a partition has replicas.
    """
    replicas_by_broker = _counts(replicas)
    moves = []
    for partition, before in sorted(replicas.items()):
        after = list(before)
        for place, broker_id in enumerate(before):
            if broker_id in leaving:
                after[place] = added = _best_broker(after, rack_by_broker, replicas_by_broker, leaving)
                replicas_by_broker[added] += 1
        if tuple(after) != before:
            moves.append(Move(partition, before, tuple(after)))
    return moves


def plan_balance(replicas: ReplicaIds, rack_by_broker: Mapping[int, str | None]) -> list[Move]:
    """The moves after which the brokers have equally many replicas, and lead equally many partitions, as far as racks allow.

    `rack_by_broker` are the brokers that serve; replicas on others stay where they are.
    """
    after = {partition: list(before) for partition, before in sorted(replicas.items())}
    _even_replicas(after, rack_by_broker)
    _even_leaderships(after, rack_by_broker)
    return [Move(partition, replicas[partition], tuple(found)) for partition, found in after.items() if tuple(found) != replicas[partition]]


def _counts(replicas: Mapping[TopicPartition, Iterable[int]]) -> Counter[int]:
    return Counter(broker_id for found in replicas.values() for broker_id in found)


def _best_broker(
    others: Collection[int], rack_by_broker: Mapping[int, str | None], replicas_by_broker: Mapping[int, int], leaving: Collection[int]
) -> int:
    racks = Counter(rack_by_broker[one] for one in others if one in rack_by_broker)
    return min(
        (broker_id for broker_id in rack_by_broker if broker_id not in others and broker_id not in leaving),
        key=lambda broker_id: (racks[rack_by_broker[broker_id]], replicas_by_broker.get(broker_id, 0), broker_id),
    )


def _even_replicas(replicas: dict[TopicPartition, list[int]], rack_by_broker: Mapping[int, str | None]) -> None:
    """Every step takes one replica from a broker to one that has at least two fewer, so that there is a last one."""
    held: dict[int, set[TopicPartition]] = {broker_id: set() for broker_id in rack_by_broker}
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
                movable = [one for one in held[source] - held[target] if _keeps_racks(replicas[one], source, target, rack_by_broker)]
                if not movable:
                    continue
                # A topic of which the source has most is spread best.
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


def _even_leaderships(replicas: dict[TopicPartition, list[int]], rack_by_broker: Mapping[int, str | None]) -> None:
    """Put another replica first where that evens out who leads; nothing is copied for it."""
    leaderships = Counter(found[0] for found in replicas.values() if found)
    is_uneven = True
    while is_uneven:
        is_uneven = False
        for found in replicas.values():
            candidates = [broker_id for broker_id in found if broker_id in rack_by_broker]
            if not candidates:
                continue
            best = min(candidates, key=leaderships.__getitem__)
            if leaderships[found[0]] - leaderships[best] >= UNEVEN:
                leaderships[found[0]] -= 1
                leaderships[best] += 1
                found.remove(best)
                found.insert(0, best)
                is_uneven = True
