"""The built-in assignors of classic groups, which `partition.assignment.strategy` selects.

The algorithms are those of our coordinator. `sticky` and `cooperative-sticky` keep partitions with their previous owners. With the
latter, a partition that moves is revoked in one rebalance and assigned in the next (KIP-429).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import cycle
from typing import Final, final

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.base.steps import complete
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.partition_assignor import Assignment, PartitionAssignor, Subscriber
from odradek.client.consumer.core.sticky_user_data import decode_previous, encode_previous
from odradek.coordinator.group.assignors.assignor import AssignedMember, Assignor
from odradek.coordinator.group.assignors.range_assignor import assign_ranges
from odradek.coordinator.group.assignors.uniform_assignor import assign_uniformly

RANGE: Final = "range"
ROUND_ROBIN: Final = "roundrobin"
STICKY: Final = "sticky"
COOPERATIVE: Final = "cooperative-sticky"
_JAVA_CLASSES: Final = {
    "RangeAssignor": RANGE,
    "RoundRobinAssignor": ROUND_ROBIN,
    "StickyAssignor": STICKY,
    "CooperativeStickyAssignor": COOPERATIVE,
}


Assigned = dict[str, frozenset[TopicPartition]]


@final
class BuiltInAssignor(PartitionAssignor):
    """One of the strategies that Kafka's own consumer has."""

    def __init__(self, strategy: str) -> None:
        """Raises Misuse if there is no such strategy."""
        self.name = strategy_named(strategy)
        self.is_cooperative = self.name == COOPERATIVE
        self._previous: bytes | None = None

    def subscription_user_data(self, topics: frozenset[str]) -> bytes | None:
        return self._previous

    def assign(self, subscribers: Sequence[Subscriber], partition_counts: Mapping[str, int]) -> dict[str, Assignment]:
        if self.name == STICKY:
            subscribers = [_with_previous(one) for one in subscribers]
        return {member_id: Assignment(partitions) for member_id, partitions in assign(self.name, subscribers, partition_counts).items()}

    def on_assignment(self, assignment: Assignment, membership: GroupMembership) -> None:
        # `sticky` is eager: its members own nothing when they join, so they report their previous assignment as user data.
        if self.name == STICKY:
            self._previous = encode_previous(assignment.partitions, membership.generation)


def _with_previous(subscriber: Subscriber) -> Subscriber:
    owned, generation = decode_previous(subscriber.user_data)
    return replace(subscriber, owned=owned, generation=generation)


def strategy_named(name: str) -> str:
    """The protocol name of a strategy, which may be given as Java's class.

    Raises:
        Misuse: there is none.
    """
    short = name.removeprefix("class ").rpartition(".")[2]
    found = _JAVA_CLASSES.get(short, short)
    if found not in _ASSIGN:
        raise Misuse(f"partition.assignment.strategy: unknown assignor {name!r}; choose from {', '.join(_ASSIGN)}")
    return found


def assign(strategy: str, subscribers: Sequence[Subscriber], partition_counts: Mapping[str, int]) -> Assigned:
    """The partitions of each member. `partition_counts` has the topics that exist."""
    return _ASSIGN[strategy](subscribers, partition_counts)


def _by(assignor: Assignor, *, keeps: bool) -> Callable[[Sequence[Subscriber], Mapping[str, int]], Assigned]:
    def assigned(subscribers: Sequence[Subscriber], partition_counts: Mapping[str, int]) -> Assigned:
        # The assignors know topics by ids, whose order is that of the names.
        names = sorted(partition_counts)
        id_by_name = {name: Uuid(number.to_bytes(16, "big")) for number, name in enumerate(names, 1)}
        name_by_id = {topic_id: name for name, topic_id in id_by_name.items()}
        owners = _owners(subscribers) if keeps else {}
        members = [
            AssignedMember(
                one.member_id,
                one.instance_id,
                frozenset(id_by_name[name] for name in one.topics if name in id_by_name),
                _grouped(frozenset(found for found in one.owned if owners.get(found) == one.member_id), id_by_name),
            )
            for one in subscribers
        ]
        found = complete(assignor(members, {id_by_name[name]: count for name, count in partition_counts.items()}))
        return {
            member_id: frozenset(TopicPartition(name_by_id[topic], index) for topic, indexes in partitions.items() for index in indexes)
            for member_id, partitions in found.items()
        }

    return assigned


def _owners(subscribers: Sequence[Subscriber]) -> dict[TopicPartition, str]:
    """The owner of each claimed partition. Of two claims, that of the later generation wins."""
    ordered = sorted(subscribers, key=lambda one: (one.generation, one.member_id))
    return {partition: one.member_id for one in ordered for partition in one.owned}


def _grouped(partitions: frozenset[TopicPartition], id_by_name: Mapping[str, Uuid]) -> dict[Uuid, frozenset[int]]:
    found: dict[Uuid, set[int]] = {}
    for partition in partitions:
        if partition.topic in id_by_name:
            found.setdefault(id_by_name[partition.topic], set()).add(partition.partition)
    return {topic: frozenset(indexes) for topic, indexes in found.items()}


def _in_turn(subscribers: Sequence[Subscriber], partition_counts: Mapping[str, int]) -> Assigned:
    """`RoundRobinAssignor.java`: all partitions in order, each to the next member that subscribes to its topic."""
    ordered = sorted(subscribers, key=lambda one: (one.instance_id is None, one.instance_id or one.member_id))
    found: dict[str, set[TopicPartition]] = {one.member_id: set() for one in ordered}
    turn = cycle(ordered)
    for topic in sorted(partition_counts):
        if any(topic in one.topics for one in ordered):
            for index in range(partition_counts[topic]):
                taker = next(one for one in turn if topic in one.topics)
                found[taker.member_id].add(TopicPartition(topic, index))
    return {member_id: frozenset(partitions) for member_id, partitions in found.items()}


def _cooperatively(subscribers: Sequence[Subscriber], partition_counts: Mapping[str, int]) -> Assigned:
    target = _by(assign_uniformly, keeps=True)(subscribers, partition_counts)
    owner = _owners(subscribers)
    # A partition that another member still owns stays unassigned until that member has revoked it.
    return {
        member_id: frozenset(one for one in partitions if owner.get(one, member_id) == member_id)
        for member_id, partitions in target.items()
    }


_ASSIGN: Final[Mapping[str, Callable[[Sequence[Subscriber], Mapping[str, int]], Assigned]]] = {
    RANGE: _by(assign_ranges, keeps=False),
    ROUND_ROBIN: _in_turn,
    STICKY: _by(assign_uniformly, keeps=True),
    COOPERATIVE: _cooperatively,
}
