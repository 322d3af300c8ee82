"""Computes the target assignment of a large consumer group a few steps at a time, on the shard's timers.

The group stays in the state Assigning meanwhile, and its members keep their previous targets. The result is for the group epoch at which
the computation started. If that epoch has passed, the next heartbeat starts another computation, so a group that keeps changing still gets
assignments. Nothing is persisted before the end: after a failover, a heartbeat starts again.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, cast, final

from odradek.base.steps import Steps
from odradek.coordinator.deadlines import Deadlines
from odradek.coordinator.group.assignors.assignor import Partitions
from odradek.coordinator.group.consumer import records as consumer_records
from odradek.coordinator.group.consumer.group import ConsumerGroup
from odradek.coordinator.group.consumer.member import ConsumerMember
from odradek.coordinator.group.consumer.sessions import Action
from odradek.coordinator.group.group import Groups
from odradek.coordinator.record import CoordinatorRecord
from odradek.coordinator.shard import Moment, Outcome

# A step handles about one partition, so this takes a few milliseconds.
STEPS_PER_ACTION: Final = 1_000

Assigning = Steps[dict[str, Partitions]]


@final
class BackgroundAssignments:
    """At most one computation for each group of a shard."""

    def __init__(self, groups: Groups, deadlines: Deadlines[Action]) -> None:
        self._groups = groups
        self._deadlines = deadlines

    def is_running(self, group_id: str) -> bool:
        return ("assignment", group_id) in self._deadlines

    def start(self, group_id: str, assign: Callable[[ConsumerGroup], Assigning], now: Moment) -> None:
        """`assign` is called after the current request's records are applied. Its steps must not read the group."""
        self._schedule(group_id, self._compute(group_id, assign), now)

    def _schedule(self, group_id: str, steps: Steps[Action | None], now: Moment) -> None:
        self._deadlines.set(("assignment", group_id), now.monotonic_ms + 1, partial(self._advance, group_id, steps))

    def _advance(self, group_id: str, steps: Steps[Action | None], now: Moment) -> Outcome:
        try:
            for _ in range(STEPS_PER_ACTION):
                next(steps)
        except StopIteration as end:
            return Outcome() if end.value is None else cast(Action, end.value)(now)
        self._schedule(group_id, steps, now)
        return Outcome()

    def _compute(self, group_id: str, assign: Callable[[ConsumerGroup], Assigning]) -> Steps[Action | None]:
        """Return the action that writes the assignment, or None if it is obsolete."""
        group = self._groups.get(group_id)
        if not isinstance(group, ConsumerGroup):
            return None
        epoch, members = group.epoch, dict(group.members)
        assigned = yield from assign(group)
        prepared: dict[str, CoordinatorRecord] = {}
        for member_id, partitions in assigned.items():
            if partitions != group.targets.get(member_id):
                record = prepared[member_id] = consumer_records.target_assignment(group_id, member_id, partitions)
                record.encode_ahead()
            for indexes in partitions.values():
                yield from (None for _ in indexes)
        targets = _for_current_members(group, members, assigned)
        is_incomplete = group.epoch == epoch and len(targets) != len(assigned)
        if self._groups.get(group_id) is not group or group.target_epoch >= epoch or is_incomplete:
            return None
        records = [
            prepared.get(member_id) or consumer_records.target_assignment(group_id, member_id, partitions)
            for member_id, partitions in targets.items()
            if partitions != group.targets.get(member_id)
        ]
        return partial(_write, group, epoch, records)


def _for_current_members(
    group: ConsumerGroup, members: Mapping[str, ConsumerMember], assigned: Mapping[str, Partitions]
) -> dict[str, Partitions]:
    """Omit the members that have left. The replacement of a static member takes over its target."""
    targets = {}
    for member_id, partitions in assigned.items():
        successor = group.static_members.get(members[member_id].instance_id or "")
        if member_id in group.members:
            targets[member_id] = partitions
        elif successor is not None and successor not in assigned:
            targets[successor] = partitions
    return targets


def _write(group: ConsumerGroup, epoch: int, records: list[CoordinatorRecord], now: Moment) -> Outcome:
    def leave_to_heartbeat(_: Moment) -> Outcome:
        group.is_target_too_large = True
        return Outcome()

    return Outcome([*records, consumer_records.target_epoch(group.group_id, epoch, now.wall_ms)], if_too_large=leave_to_heartbeat)
