"""Assigns tasks to instances, with the strategy of Kafka Streams' default `HighAvailabilityTaskAssignor` (KIP-441).

The balanced target depends only on the tasks and the process ids, so it stays the same from one rebalance to the next. A task whose
target instance has not caught up runs on one that has, while the target restores a warm-up replica. Probing rebalances repeat the
assignment until every task has reached its target.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import cycle, permutations
from typing import final

from odradek.streams.assignment.task_id import TaskId


@dataclass(frozen=True, slots=True, kw_only=True)
class AssignorSettings:
    """`tag_names` is `rack.aware.assignment.tags`."""

    standby_count: int = 0
    warmup_count_max: int = 2
    acceptable_recovery_lag: int = 10_000
    probing_interval_ms: int = 600_000
    tag_names: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Placement:
    """For applications that run on the same endpoints: together they have `total` stateful tasks, and this one's start at `first`."""

    first: int
    total: int


@dataclass(slots=True, eq=False)
class InstanceTasks:
    """An instance with `capacity` members. `lags` has every stateful task, and is negative for one that the instance is running."""

    capacity: int
    lags: Mapping[TaskId, int]
    tags: Mapping[str, str] = field(default_factory=dict)
    active: set[TaskId] = field(default_factory=set)
    standby: set[TaskId] = field(default_factory=set)

    @property
    def task_count(self) -> int:
        return len(self.active) + len(self.standby)

    @property
    def load(self) -> float:
        return self.task_count / self.capacity

    def has(self, task: TaskId) -> bool:
        """Whether the task is assigned to this instance in any role."""
        return task in self.active or task in self.standby


def assign_to_instances(
    instances: Sequence[InstanceTasks],
    stateful: Collection[TaskId],
    stateless: Collection[TaskId],
    settings: AssignorSettings,
    *,
    colocates: bool = False,
) -> bool:
    """Fill `active` and `standby` of the instances, which must have a stable order. Return whether a probing rebalance is needed.

    With `colocates`, the stateless tasks go to the instances that have the stateful ones, even if others stay idle.
    """
    for task, instance in zip(sorted(stateful), cycle(instances)):
        instance.active.add(task)
    _balance(instances, lambda one: one.active, lambda source, target: True)
    for task in sorted(stateful):
        _place_standbys(task, instances, settings)
    _balance(instances, lambda one: one.standby, lambda source, target: _tags(source, settings) == _tags(target, settings))
    is_probing = _Detours(instances, settings).apply()
    candidates = instances
    if colocates and stateful:
        candidates = [instance for instance in instances if instance.active]
    for task in sorted(stateless):
        min(candidates, key=lambda one: len(one.active) / one.capacity).active.add(task)
    return is_probing


def _tags(instance: InstanceTasks, settings: AssignorSettings) -> set[tuple[str, str | None]]:
    return {(name, instance.tags.get(name)) for name in settings.tag_names}


def _place_standbys(task: TaskId, instances: Sequence[InstanceTasks], settings: AssignorSettings) -> None:
    """Prefer the instances that share the fewest tag values with the task's other replicas, and then the least loaded."""
    for _ in range(min(settings.standby_count, len(instances) - 1)):
        used = {tag for one in instances if one.has(task) for tag in _tags(one, settings)}
        ranks = {one: (len(_tags(one, settings) & used), one.load) for one in instances if not one.has(task)}
        min(ranks, key=ranks.__getitem__).standby.add(task)


def _balance(
    instances: Sequence[InstanceTasks],
    tasks_of: Callable[[InstanceTasks], set[TaskId]],
    may_move: Callable[[InstanceTasks, InstanceTasks], bool],
) -> None:
    """Move tasks for as long as the source stays at least as loaded as the target."""
    has_moved = True
    while has_moved:
        has_moved = False
        for source, target in permutations(instances, 2):
            if not _is_overloaded(source, target) or not may_move(source, target):
                continue
            for task in sorted(tasks_of(source)):
                if _is_overloaded(source, target) and not target.has(task):
                    tasks_of(source).remove(task)
                    tasks_of(target).add(task)
                    has_moved = True


def _is_overloaded(source: InstanceTasks, target: InstanceTasks) -> bool:
    return (source.task_count - 1) * target.capacity >= (target.task_count + 1) * source.capacity


@final
class _Detours:
    """Moves replicas from targets that lag to instances that have the state."""

    def __init__(self, instances: Sequence[InstanceTasks], settings: AssignorSettings) -> None:
        self._instances = instances
        self._acceptable_lag = settings.acceptable_recovery_lag
        self._warmups_left = settings.warmup_count_max

    def apply(self) -> bool:
        """Return whether any replica is not at its target."""
        actives = self._lagging(lambda one: one.active)
        warmups = {(task, target) for task, target in actives if self._move_active(task, target)}
        standbys = [pair for pair in self._lagging(lambda one: one.standby) if pair not in warmups]
        moved = [pair for pair in standbys if self._move_standby(*pair)]
        return bool(actives or moved)

    def _lagging(self, tasks_of: Callable[[InstanceTasks], set[TaskId]]) -> list[tuple[TaskId, InstanceTasks]]:
        """Tasks with the fewest caught-up instances come first, because they have the least choice."""
        found = [(task, one) for one in self._instances for task in tasks_of(one) if self._better(task, one)]
        return sorted(found, key=lambda pair: (sum(self._is_caught_up(pair[0], one) for one in self._instances), pair[0]))

    def _is_caught_up(self, task: TaskId, instance: InstanceTasks) -> bool:
        return instance.lags[task] <= self._acceptable_lag

    def _better(self, task: TaskId, target: InstanceTasks) -> list[InstanceTasks]:
        return [] if self._is_caught_up(task, target) else [one for one in self._instances if one.lags[task] < target.lags[task]]

    def _rank(self, task: TaskId, instance: InstanceTasks) -> tuple[int, bool, float]:
        return max(instance.lags[task], self._acceptable_lag), task not in instance.standby, instance.load

    def _move_active(self, task: TaskId, target: InstanceTasks) -> bool:
        """Return whether the target gets a warm-up replica."""
        source = min(self._better(task, target), key=lambda one: self._rank(task, one))
        target.active.remove(task)
        source.active.add(task)
        if task in source.standby:
            source.standby.remove(task)
            target.standby.add(task)
            return False
        if not self._take_warmup():
            return False
        target.standby.add(task)
        return True

    def _move_standby(self, task: TaskId, target: InstanceTasks) -> bool:
        """Return whether another instance takes the standby for now."""
        sources = [one for one in self._better(task, target) if not one.has(task)]
        if sources:
            min(sources, key=lambda one: self._rank(task, one)).standby.add(task)
            if not self._take_warmup():
                target.standby.remove(task)
        return bool(sources)

    def _take_warmup(self) -> bool:
        self._warmups_left -= 1
        return self._warmups_left >= 0
