"""Moves a member one step towards its target assignment (`CurrentAssignmentBuilder.java`).

A member first revokes the tasks that are not in its target. It then moves to the target epoch and receives each task as soon as the task
is released. An active task is released when no member has it as active. No task is released while another member of its process holds it in
any role, because the threads of a process share one state directory.

A task that only changes its role on the same member keeps its state: a demoted task becomes a standby while it is revoked as active, and a
standby keeps running until it is promoted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.coordinator.group.streams.member import NO_TASKS, MemberState, StreamsMember, Task, Tasks

# Returns the members that hold a task in any role, including those that are revoking it.
HoldersOf = Callable[[Task], Iterable[StreamsMember]]


def reconcile(member: StreamsMember, target_epoch: int, target: Tasks, owned: Tasks | None, holders_of: HoldersOf) -> StreamsMember:
    """Return the member after this heartbeat. `owned` is None if the heartbeat did not list the member's tasks.

    Raises:
        RequestRefused: the member is in a state that this release does not know, and may still own tasks.
    """
    if member.is_reconciled_to(target_epoch):
        return member
    epoch = member.epoch
    if member.state is MemberState.UNREVOKED_TASKS:
        if owned is None or owned & member.pending_revocation:
            return member
        # If the target changed again and more tasks must be revoked, the new epoch distinguishes the second revocation from the first.
        epoch += 1
    elif member.state is MemberState.UNKNOWN:
        if owned is None or owned:
            raise RequestRefused(
                ErrorCode.FENCED_MEMBER_EPOCH,
                "The streams group member is in a unknown state. The member must abandon all its tasks and rejoin.",
            )
        epoch = target_epoch

    assigned = member.assigned
    wanted = target - assigned
    released = _released(wanted, member, holders_of)
    awaiting_promotion = Tasks(standby=assigned.standby & target.active, warmup=assigned.warmup & target.active)
    converted = Tasks(standby=released.standby & assigned.in_any_role(), warmup=released.warmup & assigned.standby)
    kept = (assigned & target) | awaiting_promotion | converted
    revoked = assigned - kept - Tasks(standby=converted.warmup, warmup=converted.standby)
    if revoked and (owned is None or owned & revoked):
        return replace(
            member,
            state=MemberState.UNREVOKED_TASKS,
            epoch=epoch,
            previous_epoch=member.epoch,
            assigned=kept,
            pending_revocation=revoked,
            assignment_epochs={task: member.assignment_epochs[task] for task in assigned.active},
        )
    return replace(
        member,
        state=MemberState.STABLE if released == wanted else MemberState.UNRELEASED_TASKS,
        epoch=target_epoch,
        previous_epoch=member.epoch,
        assigned=(kept - Tasks(standby=released.active, warmup=released.active)) | released,
        pending_revocation=NO_TASKS,
        assignment_epochs={task: member.assignment_epochs[task] for task in kept.active} | dict.fromkeys(released.active, target_epoch),
    )


def _released(wanted: Tasks, member: StreamsMember, holders_of: HoldersOf) -> Tasks:
    own_tasks = member.assigned.in_any_role()

    def is_free_in_process(task: Task) -> bool:
        return task in own_tasks or all(holder.metadata.process_id != member.metadata.process_id for holder in holders_of(task))

    def can_be_active(task: Task) -> bool:
        return is_free_in_process(task) and all(task not in holder.assignment_epochs for holder in holders_of(task))

    def can_warm_up(task: Task) -> bool:
        return is_free_in_process(task) and task not in member.assigned.active

    return Tasks(
        frozenset(filter(can_be_active, wanted.active)),
        frozenset(filter(is_free_in_process, wanted.standby)),
        frozenset(filter(can_warm_up, wanted.warmup)),
    )
