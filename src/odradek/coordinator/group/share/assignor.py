"""The `simple` assignor of share groups (`SimpleAssignor.java`).

Every partition gets at least one member, and every member at least one partition. With more members than partitions, each partition is
shared by `ceil(members / partitions)` members. Members keep their partitions where the balance allows it. If all members have the same
subscription, the partitions of all topics are balanced together; otherwise each topic is balanced separately.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.base.identifiers import Uuid

NAME: Final = "simple"

Partitions = Mapping[Uuid, frozenset[int]]
_Partition = tuple[Uuid, int]


def assign(
    subscriptions: Mapping[str, frozenset[Uuid]], assignable: Partitions, current: Mapping[str, Partitions]
) -> dict[str, Partitions]:
    """Return the target assignment of each member in `subscriptions`. Only partitions in `assignable` are used."""
    distinct = set(subscriptions.values())
    topics = sorted(assignable.keys() & frozenset().union(*distinct))
    assigned: dict[str, dict[Uuid, set[int]]] = {member_id: {} for member_id in subscriptions}
    for pool in [topics] if len(distinct) == 1 and topics else [[topic] for topic in topics]:
        partitions = [(topic, index) for topic in pool for index in sorted(assignable[topic])]
        held = {
            member_id: [
                (topic, index) for topic in pool for index in sorted(current.get(member_id, {}).get(topic, frozenset()) & assignable[topic])
            ]
            for member_id in sorted(subscriptions)
            if pool[0] in subscriptions[member_id]
        }
        for member_id, balanced in _balance(partitions, held).items():
            for topic, index in balanced:
                assigned[member_id].setdefault(topic, set()).add(index)
    return {member_id: {topic: frozenset(indexes) for topic, indexes in by_topic.items()} for member_id, by_topic in assigned.items()}


def _balance(partitions: Sequence[_Partition], held: Mapping[str, Sequence[_Partition]]) -> dict[str, set[_Partition]]:
    if not partitions:
        return {}
    sharing = -(-len(held) // len(partitions))
    least, extra = divmod(sharing * len(partitions), len(held))
    # The members that hold the most partitions get the larger quotas, so that fewer partitions move.
    ranked = sorted(held, key=lambda member_id: -len(held[member_id]))
    quotas = {member_id: least + (rank < extra) for rank, member_id in enumerate(ranked)}
    members_count: Counter[_Partition] = Counter()
    balanced: dict[str, set[_Partition]] = {member_id: set() for member_id in ranked}
    for member_id in ranked:
        for partition in held[member_id]:
            if len(balanced[member_id]) < quotas[member_id] and members_count[partition] < sharing:
                balanced[member_id].add(partition)
                members_count[partition] += 1
    # One entry for each member that a partition still needs. Partitions without any member come first.
    free = deque(partition for count in range(sharing) for partition in partitions if members_count[partition] <= count)
    for member_id in sorted(ranked, key=lambda member_id: -len(balanced[member_id])):
        own = balanced[member_id]
        # The number of attempts is bounded, because the member may already have every partition that is left.
        for _ in range(len(free)):
            if len(own) == quotas[member_id]:
                break
            if free[0] in own:
                free.rotate(-1)
            else:
                own.add(free.popleft())
    return balanced
