"""The `sticky` task assignor of streams groups (`StickyTaskAssignor.java`).

An active task stays with its previous owner, or else moves to a member that has its standby or reports its state, as long as that member
is below its quota. The remaining tasks go to the least loaded member of the least loaded process. Standby tasks are placed the same way.

Invariants: every task has exactly one active owner, and no process has a task twice. A stateful task has fewer standbys than configured
only if there are too few processes.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Mapping, Sequence, Set
from itertools import count
from types import MappingProxyType
from typing import NamedTuple, final

from odradek.coordinator.group.streams.member import Task, Tasks


class Candidate(NamedTuple):
    """A member, the tasks that are assigned to it now, and the changelog positions that it has reported."""

    member_id: str
    process_id: str
    previous: Tasks
    positions: Mapping[Task, int] = MappingProxyType({})


def assign_sticky(
    candidates: Sequence[Candidate], task_counts: Mapping[str, int], stateful: Set[str], standby_count: int
) -> dict[str, Tasks]:
    """Return each member's target assignment. `task_counts` and `stateful` are by subtopology id."""
    if not candidates:
        return {}
    tasks = [(subtopology_id, partition) for subtopology_id, tasks_count in task_counts.items() for partition in range(tasks_count)]
    with_standbys = [task for task in tasks if task[0] in stateful] if standby_count else []
    assignment = _Assignment(sorted(candidates, key=lambda one: one.member_id), len(tasks), len(with_standbys) * standby_count)
    assignment.assign_active(tasks)
    assignment.assign_standby(with_standbys, standby_count)
    return {member.member_id: Tasks(frozenset(member.active), frozenset(member.standby)) for member in assignment.members}


@final
class _Process:
    __slots__ = ("members", "tasks")

    def __init__(self) -> None:
        self.members: list[_Member] = []
        self.tasks: set[Task] = set()

    @property
    def load(self) -> float:
        return len(self.tasks) / len(self.members)


@final
class _Member:
    __slots__ = ("active", "member_id", "process", "standby")

    def __init__(self, member_id: str, process: _Process) -> None:
        self.member_id = member_id
        self.process = process
        self.active: list[Task] = []
        self.standby: list[Task] = []

    @property
    def load(self) -> int:
        return len(self.active) + len(self.standby)


@final
class _Quota:
    """The number of tasks per member, rounded up. It is recomputed for the other members whenever one member reaches it."""

    __slots__ = ("_members_count", "_tasks_count", "limit")

    def __init__(self, tasks_count: int, members_count: int) -> None:
        self._tasks_count = tasks_count
        self._members_count = members_count
        self.limit = self._share()

    def note_load(self, load: int) -> None:
        if load == self.limit:
            self._members_count -= 1
            self._tasks_count -= load
            self.limit = self._share()

    def _share(self) -> int:
        return -(-self._tasks_count // self._members_count) if self._members_count > 0 else 0


@final
class _LoadQueue:
    """Processes by load, each with its members by load. Equally loaded ones take turns."""

    __slots__ = ("_heap", "_turns")

    def __init__(self, processes: Iterable[_Process]) -> None:
        self._turns = count()
        self._heap = sorted(
            (process.load, next(self._turns), process, sorted((member.load, next(self._turns), member) for member in process.members))
            for process in processes
        )

    def take_member_for(self, task: Task) -> _Member | None:
        """Return the least loaded member whose process does not have `task`. The caller must assign the task to it."""
        skipped = []
        while self._heap and task in self._heap[0][2].tasks:
            skipped.append(heapq.heappop(self._heap))
        member = None
        if self._heap:
            _, _, process, members = self._heap[0]
            load, _, member = members[0]
            heapq.heapreplace(members, (load + 1, next(self._turns), member))
            heapq.heapreplace(self._heap, ((len(process.tasks) + 1) / len(members), next(self._turns), process, members))
        for entry in skipped:
            heapq.heappush(self._heap, entry)
        return member


@final
class _Assignment:
    """An assignment in progress."""

    def __init__(self, candidates: Sequence[Candidate], active_count: int, standby_count: int) -> None:
        self.members: list[_Member] = []
        self._processes: dict[str, _Process] = {}
        self._previous_active: dict[Task, _Member] = {}
        self._previous_standbys: dict[Task, list[_Member]] = {}
        self._active_quota = _Quota(active_count, len(candidates))
        self._total_quota = _Quota(active_count + standby_count, len(candidates))
        ranked: list[tuple[tuple[bool, int], Task, _Member]] = []
        for candidate in candidates:
            member = _Member(candidate.member_id, self._processes.setdefault(candidate.process_id, _Process()))
            member.process.members.append(member)
            self.members.append(member)
            self._previous_active.update(dict.fromkeys(candidate.previous.active, member))
            for task in candidate.previous.standby | candidate.positions.keys():
                rank = (task not in candidate.previous.standby, -candidate.positions.get(task, 0))
                ranked.append((rank, task, member))
        # Standbys precede members that only have a task's state, and the most advanced of each kind comes first.
        for _, task, member in sorted(ranked, key=lambda entry: entry[0]):
            self._previous_standbys.setdefault(task, []).append(member)

    def assign_active(self, tasks: Iterable[Task]) -> None:
        # Ordering by partition makes a member keep the same partitions of every subtopology.
        remaining = sorted(tasks, key=_partition_first)
        remaining = [task for task in remaining if not self._try_active(task, self._previous_active.get(task))]
        remaining = [task for task in remaining if not self._try_active(task, self._least_loaded_standby(task))]
        # Ordering by subtopology spreads each subtopology over the members.
        queue = _LoadQueue(self._processes.values())
        for task in sorted(remaining):
            member = queue.take_member_for(task)
            assert member is not None, "no process has an unassigned task"
            self._add_active(task, member)

    def assign_standby(self, tasks: Iterable[Task], standby_count: int) -> None:
        remaining: list[tuple[Task, int]] = []
        for task in sorted(tasks, key=_partition_first, reverse=True):
            missing = min(standby_count, len(self._processes) - 1)
            while missing and (
                self._try_standby(task, self._previous_active.get(task)) or self._try_standby(task, self._least_loaded_standby(task))
            ):
                missing -= 1
            remaining.append((task, missing))
        queue = _LoadQueue(self._processes.values())
        for task, missing in sorted(remaining, reverse=True):
            for _ in range(missing):
                member = queue.take_member_for(task)
                assert member is not None, "a task has fewer standbys than there are processes"
                self._add_standby(task, member)

    def _least_loaded_standby(self, task: Task) -> _Member | None:
        """Return a previous standby owner whose process does not have the task yet."""
        best: _Member | None = None
        for member in self._previous_standbys.get(task, ()):
            if task not in member.process.tasks and (best is None or (member.process.load < best.process.load and member.load < best.load)):
                best = member
        return best

    def _try_active(self, task: Task, member: _Member | None) -> bool:
        if member is None or member.load >= self._active_quota.limit:
            return False
        self._add_active(task, member)
        return True

    def _try_standby(self, task: Task, member: _Member | None) -> bool:
        if member is None or task in member.process.tasks or member.load >= self._total_quota.limit:
            return False
        self._add_standby(task, member)
        return True

    def _add_active(self, task: Task, member: _Member) -> None:
        member.active.append(task)
        member.process.tasks.add(task)
        self._active_quota.note_load(member.load)
        self._total_quota.note_load(member.load)

    def _add_standby(self, task: Task, member: _Member) -> None:
        member.standby.append(task)
        member.process.tasks.add(task)
        self._total_quota.note_load(member.load)


def _partition_first(task: Task) -> tuple[int, str]:
    return task[1], task[0]
