"""Input and output types of the server-side assignors (`ConsumerGroupPartitionAssignor.java`).

Assignors are pure and deterministic: the assignment does not depend on the order of the members.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from odradek.base.identifiers import Uuid
from odradek.base.quick_dataclass import dataclass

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
Assignor = Callable[[Sequence[AssignedMember], Mapping[Uuid, int]], dict[str, Partitions]]


def has_one_subscription(members: Sequence[AssignedMember]) -> bool:
    """Whether all members subscribe to the same topics."""
    first = members[0].topics
    return all(member.topics is first or member.topics == first for member in members)


def frozen(partitions: Mapping[Uuid, set[int]]) -> Partitions:
    """Convert to the immutable form that assignments use, omitting empty topics."""
    return {topic: frozenset(indexes) for topic, indexes in partitions.items() if indexes}
