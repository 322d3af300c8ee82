"""The interface for assignors of classic groups (`ConsumerPartitionAssignor.java`), which applications can implement.

Each member sends its topics and its assignor's user data to the group leader. The leader's assignor computes every member's assignment,
which can carry user data back.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Mapping, Sequence
from typing import final

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.consumer.core.group_membership import GroupMembership


@final
@dataclass(frozen=True, slots=True)
class Subscriber:
    """A member as the group leader sees it. `owned` is what it has kept since `generation`; an eager member keeps nothing."""

    member_id: str
    instance_id: str | None
    topics: frozenset[str]
    owned: frozenset[TopicPartition] = frozenset()
    generation: int = -1
    user_data: bytes | None = None
    rack: str | None = None


@final
@dataclass(frozen=True, slots=True)
class Assignment:
    """The partitions of one member, and data for its assignor."""

    partitions: frozenset[TopicPartition] = frozenset()
    user_data: bytes | None = None


class PartitionAssignor(ABC):
    """Subclass this and pass an instance as `Consumer(assignors=[...])`. Each consumer needs its own instance.

    `name` identifies the protocol: all members of a group need an assignor with the same name. With `is_cooperative`, members keep
    their partitions during a rebalance (KIP-429). The assignor then moves a partition in two rebalances: the first assigns it to no
    member, and the second to the new owner.
    """

    name: str
    is_cooperative: bool = False

    def subscription_user_data(self, topics: frozenset[str]) -> bytes | None:
        """The data that this member sends to the leader. Called before each join."""
        return None

    @abstractmethod
    def assign(
        self, subscribers: Sequence[Subscriber], partition_counts: Mapping[str, int]
    ) -> Mapping[str, Assignment] | Awaitable[Mapping[str, Assignment]]:
        """The assignments by member id. Called on the leader only; may be a coroutine function.

        `partition_counts` has every existing topic that some member subscribes to. A member that is omitted gets no partitions.
        """

    def on_assignment(self, assignment: Assignment, membership: GroupMembership) -> None:
        """Called on every member with its own assignment, before `on_assigned`."""
        return


def check_assignments(assignor: PartitionAssignor, subscribers: Sequence[Subscriber], assignments: Mapping[str, Assignment]) -> None:
    """Raise Misuse if the assignments name an unknown member, or move a partition that its owner is still reading."""
    if unknown := assignments.keys() - {one.member_id for one in subscribers}:
        raise Misuse(f"the assignor {assignor.name!r} assigned partitions to {min(unknown)!r}, which is not a member of the group")
    owned_by = {one.member_id: one.owned for one in subscribers}
    owned = frozenset[TopicPartition]().union(*owned_by.values())
    for member_id, assignment in assignments.items() if assignor.is_cooperative else ():
        if moved := owned.intersection(assignment.partitions) - owned_by[member_id]:
            raise Misuse(
                f"the cooperative assignor {assignor.name!r} assigned {min(moved)} to {member_id!r} while another member owns it; "
                "leave the partition unassigned until the next rebalance"
            )
