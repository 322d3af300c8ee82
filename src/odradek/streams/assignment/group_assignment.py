"""The group leader's decision in the classic protocol: from the members' subscriptions to their assignments.

Tasks go to instances first (`high_availability`), and then to the members of each instance. A task whose partitions another member still
owns is withheld until the next rebalance (KIP-429). A member with a newer version gets an empty assignment, which tells it the version
to use (version probing).
"""

from __future__ import annotations

import struct
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from odradek.base.identifiers import TopicPartition
from odradek.streams.assignment.high_availability import AssignorSettings, InstanceTasks, Placement, assign_to_instances
from odradek.streams.assignment.partitions import TaskLayout
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.assignment.user_data import LATEST_VERSION, RUNNING, WATERMARKS_TAG, AssignmentInfo, SubscriptionInfo


@dataclass(frozen=True, slots=True)
class Member:
    """One consumer of the group: a Java stream thread or a Python worker."""

    member_id: str
    info: SubscriptionInfo
    owned: frozenset[TopicPartition] = frozenset()


@dataclass(frozen=True, slots=True)
class MemberAssignment:
    """The partitions of a member's active tasks, and its user data."""

    partitions: frozenset[TopicPartition]
    info: AssignmentInfo


def assign_group(
    members: Sequence[Member],
    layout: TaskLayout,
    end_offset_sums: Mapping[TaskId, int] | None,
    settings: AssignorSettings,
    *,
    leader_process_id: bytes,
    now_ms: int,
    placement: Placement | None = None,
) -> dict[str, MemberAssignment]:
    """The assignments by member id.

    `end_offset_sums` is None if the changelog end offsets could not be read. Running tasks then stay where they are, and a probing
    rebalance is scheduled. With a `placement`, the balance also covers other applications.
    """
    by_process: dict[bytes, list[Member]] = {}
    for member in sorted(members, key=lambda one: one.member_id):
        if member.info.version <= LATEST_VERSION:
            by_process.setdefault(member.info.process_id, []).append(member)
    # Java compares UUIDs as two signed numbers. The same order gives the same target under either leader.
    instances = {
        process_id: InstanceTasks(len(group), _lags(group, layout, end_offset_sums, settings), group[0].info.tags)
        for process_id, group in sorted(by_process.items(), key=lambda item: struct.unpack(">qq", item[0]))
    }
    stateful = layout.changelogs.keys()
    order = list(instances) if placement is None else _placed(list(instances), by_process, placement)
    # Tasks of one worker exchange records without a commit. Splitting them pays only if an instance would otherwise be idle.
    colocates = placement is not None and placement.total >= len(instances)
    ordered = [instances[process_id] for process_id in order]
    is_probing = assign_to_instances(ordered, stateful, layout.inputs.keys() - stateful, settings, colocates=colocates)

    endpoints = {endpoint: instances[process_id] for process_id, group in by_process.items() if (endpoint := group[0].info.endpoint)}
    common = AssignmentInfo(
        version=min(LATEST_VERSION, *(one.info.version for one in members)),
        commonly_supported_version=min(LATEST_VERSION, *(one.info.latest_supported_version for one in members)),
        has_watermarks=all(WATERMARKS_TAG in one.info.tags for one in members),
        active_by_host={host: _inputs(one.active, layout) for host, one in endpoints.items()},
        standby_by_host={host: _inputs(one.standby, layout) for host, one in endpoints.items()},
    )
    owned = frozenset(partition for one in members for partition in one.owned)
    found = {one.member_id: MemberAssignment(frozenset(), common) for one in members}
    for process_id, group in by_process.items():
        for member, (active, standby) in zip(group, _share(instances[process_id], group, layout), strict=True):
            found[member.member_id] = _member_assignment(member, active, standby, owned, layout, common)
    if is_probing or end_offset_sums is None:
        prober = by_process[leader_process_id][0].member_id
        due_ms = min(found[prober].info.next_rebalance_ms, now_ms + settings.probing_interval_ms)
        found[prober] = replace(found[prober], info=replace(found[prober].info, next_rebalance_ms=due_ms))
    return found


def _placed(process_ids: list[bytes], by_process: Mapping[bytes, Sequence[Member]], placement: Placement) -> list[bytes]:
    """Each application has its own process ids, so only the endpoints give all of them the same order."""
    ordered = sorted(process_ids, key=lambda process_id: str(by_process[process_id][0].info.endpoint))
    first = placement.first % len(ordered)
    return ordered[first:] + ordered[:first]


def error_assignments(member_ids: Collection[str], error_code: int, version: int = LATEST_VERSION) -> dict[str, MemberAssignment]:
    """Assignments that make every member stop."""
    return dict.fromkeys(member_ids, MemberAssignment(frozenset(), AssignmentInfo(version=version, error_code=error_code)))


def _inputs(tasks: Collection[TaskId], layout: TaskLayout) -> frozenset[TopicPartition]:
    return frozenset(partition for task in tasks for partition in layout.inputs[task])


def _lags(
    group: Sequence[Member], layout: TaskLayout, end_offset_sums: Mapping[TaskId, int] | None, settings: AssignorSettings
) -> dict[TaskId, int]:
    lags = {}
    for task in layout.changelogs:
        sums = [one.info.offset_sums.get(task, 0) for one in group]
        if RUNNING in sums:
            lags[task] = RUNNING
        elif end_offset_sums is None:
            lags[task] = settings.acceptable_recovery_lag + (1 if max(sums) > 0 else 2)
        else:
            end = end_offset_sums.get(task, 0)
            # State that is ahead of its changelog will be discarded.
            lags[task] = end - max(sums) if 0 <= max(sums) <= end else end
    return lags


def _share(instance: InstanceTasks, group: Sequence[Member], layout: TaskLayout) -> list[tuple[set[TaskId], set[TaskId]]]:
    """The active and standby tasks of each member of an instance. A task stays with its member as far as balance allows."""
    shares: list[set[TaskId]] = [set() for _ in group]
    stateful = instance.active & layout.changelogs.keys()
    # Active tasks come first, so that standbys cannot unbalance them.
    for tasks in (stateful, instance.active - stateful, instance.standby):
        quota, extra = divmod(len(tasks) + sum(map(len, shares)), len(group))
        extra -= sum(len(share) > quota for share in shares)
        left = []
        for task in sorted(tasks):
            index = _previous_member(task, group, layout)
            if index is not None and (len(shares[index]) < quota or (len(shares[index]) == quota and extra > 0)):
                extra -= len(shares[index]) == quota
                shares[index].add(task)
            else:
                left.append(task)
        for task in left:
            min(shares, key=len).add(task)
    return [(share & instance.active, share & instance.standby) for share in shares]


def _previous_member(task: TaskId, group: Sequence[Member], layout: TaskLayout) -> int | None:
    owners = [index for index, one in enumerate(group) if one.owned & layout.inputs[task]]
    holders = [index for index, one in enumerate(group) if task in one.info.offset_sums]
    return owners[0] if owners else max(holders, key=lambda index: group[index].info.offset_sums[task], default=None)


def _member_assignment(
    member: Member, active: set[TaskId], standby: set[TaskId], owned: frozenset[TopicPartition], layout: TaskLayout, common: AssignmentInfo
) -> MemberAssignment:
    withheld = {task for task in active if (layout.inputs[task] - member.owned) & owned}
    # A standby that is about to become active keeps its state in the meantime.
    standby = standby | {task for task in withheld if task in layout.changelogs and task in member.info.offset_sums}
    task_of = {partition: task for task in active - withheld for partition in layout.inputs[task]}
    info = replace(
        common,
        active=[task_of[partition] for partition in sorted(task_of)],
        standby={task: layout.inputs[task] for task in standby},
        next_rebalance_ms=0 if withheld else common.next_rebalance_ms,
    )
    return MemberAssignment(frozenset(task_of), info)
