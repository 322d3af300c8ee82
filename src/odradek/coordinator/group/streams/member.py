"""A member of a streams group (KIP-1071) and the tasks that it runs. A member is one stream thread; a process has several."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final, Protocol, final

JOIN_EPOCH: Final = 0
LEAVE_EPOCH: Final = -1
STATIC_LEAVE_EPOCH: Final = -2
NO_TIMEOUT: Final = -1

# A subtopology id and a partition.
Task = tuple[str, int]


class TaskIds(Protocol):
    """The tasks of one subtopology, as every request, response and record lists them."""

    subtopology_id: str
    partitions: list[int]


def tasks_of(listed: Iterable[TaskIds]) -> frozenset[Task]:
    return frozenset((entry.subtopology_id, partition) for entry in listed for partition in entry.partitions)


def by_subtopology(tasks: Iterable[Task]) -> Sequence[tuple[str, list[int]]]:
    """Group tasks by subtopology id. Ids and partitions are sorted."""
    grouped: dict[str, list[int]] = {}
    for subtopology_id, partition in sorted(tasks):
        grouped.setdefault(subtopology_id, []).append(partition)
    return list(grouped.items())


@final
@dataclass(frozen=True, slots=True)
class Tasks:
    """A set of tasks for each role."""

    active: frozenset[Task] = frozenset()
    standby: frozenset[Task] = frozenset()
    warmup: frozenset[Task] = frozenset()

    def __bool__(self) -> bool:
        return bool(self.active or self.standby or self.warmup)

    def __and__(self, other: Tasks) -> Tasks:
        return Tasks(self.active & other.active, self.standby & other.standby, self.warmup & other.warmup)

    def __or__(self, other: Tasks) -> Tasks:
        return Tasks(self.active | other.active, self.standby | other.standby, self.warmup | other.warmup)

    def __sub__(self, other: Tasks) -> Tasks:
        return Tasks(self.active - other.active, self.standby - other.standby, self.warmup - other.warmup)

    def in_any_role(self) -> frozenset[Task]:
        return self.active | self.standby | self.warmup


NO_TASKS: Final = Tasks()


class MemberState(IntEnum):
    """Reconciliation states, numbered as in the current assignment record."""

    STABLE = 1
    # The member must revoke tasks before it moves to the next epoch.
    UNREVOKED_TASKS = 2
    # The member has the target epoch, and waits for tasks that other members still hold.
    UNRELEASED_TASKS = 3
    # Written by a newer release.
    UNKNOWN = 127


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class MemberMetadata:
    """What a member reports about itself. Any change bumps the group epoch, unless the member is static."""

    instance_id: str | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    rebalance_timeout_ms: int = NO_TIMEOUT
    topology_epoch: int = -1
    process_id: str = ""
    # The host and port for interactive queries.
    endpoint: tuple[str, int] | None = None
    client_tags: Mapping[str, str] = field(default_factory=dict)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class StreamsMember:
    """A member's metadata and current assignment."""

    member_id: str
    metadata: MemberMetadata = field(default_factory=MemberMetadata)
    epoch: int = JOIN_EPOCH
    previous_epoch: int = JOIN_EPOCH
    state: MemberState = MemberState.STABLE
    assigned: Tasks = NO_TASKS
    pending_revocation: Tasks = NO_TASKS
    # The epoch in which each active task was assigned, including those pending revocation. Offset commits are validated against it.
    assignment_epochs: Mapping[Task, int] = field(default_factory=dict)

    def is_reconciled_to(self, target_epoch: int) -> bool:
        return self.state is MemberState.STABLE and self.epoch == target_epoch

    def held_tasks(self) -> frozenset[Task]:
        """Return every task that the member may still be running, in any role."""
        return (self.assigned | self.pending_revocation).in_any_role()
