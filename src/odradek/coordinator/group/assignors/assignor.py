"""Input and output types of the server-side assignors (`ConsumerGroupPartitionAssignor.java`).

Assignors are pure and deterministic: the assignment does not depend on the order of the members. They take about one step per partition.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from odradek.base.identifiers import Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.base.steps import Steps

# Partitions by topic id. Topics without partitions are omitted.
Partitions = Mapping[Uuid, frozenset[int]]
NO_PARTITIONS: Partitions = {}


@dataclass(frozen=True, slots=True)
class AssignedMember:
    """A member's subscription and its previous target assignment."""

    member_id: str
    instance_id: str | None
    topics: frozenset[Uuid]
    before: Partitions


# Takes the members and the partition count of each subscribed topic; returns the target assignment by member id.
Assignor = Callable[[Sequence[AssignedMember], Mapping[Uuid, int]], Steps[dict[str, Partitions]]]


def has_one_subscription(members: Sequence[AssignedMember]) -> bool:
    """Whether all members subscribe to the same topics."""
    first = members[0].topics
    return all(member.topics is first or member.topics == first for member in members)


def frozen(by_member: Mapping[str, Mapping[Uuid, set[int]]]) -> Steps[dict[str, Partitions]]:
    """Convert to the immutable form that assignments use. No topic may be empty."""
    assigned: dict[str, Partitions] = {}
    for member_id, partitions in by_member.items():
        target = {}
        for topic, indexes in partitions.items():
            target[topic] = frozenset(indexes)
            yield
        assigned[member_id] = target
    return assigned
