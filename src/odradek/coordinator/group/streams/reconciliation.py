"""Moves a member one step towards its target assignment (`CurrentAssignmentBuilder.java`).

A member first revokes the tasks that are not in its target. It then moves to the target epoch and receives each task as soon as the task
is released. An active task is released when no member has it as active. No task is released while the member's own process holds it in any
role, because the threads of a process share one state directory.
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

    kept = member.assigned & target
    revoked = member.assigned - target
    if revoked and (owned is None or owned & revoked):
        return replace(
            member,
            state=MemberState.UNREVOKED_TASKS,
            epoch=epoch,
            previous_epoch=member.epoch,
            assigned=kept,
            pending_revocation=revoked,
            assignment_epochs={task: member.assignment_epochs[task] for task in member.assigned.active},
        )
    wanted = target - kept
    released = _released(wanted, member.metadata.process_id, holders_of)
    return replace(
        member,
        state=MemberState.STABLE if released == wanted else MemberState.UNRELEASED_TASKS,
        epoch=target_epoch,
        previous_epoch=member.epoch,
        assigned=kept | released,
        pending_revocation=NO_TASKS,
        assignment_epochs={task: member.assignment_epochs[task] for task in kept.active} | dict.fromkeys(released.active, target_epoch),
    )


def _released(wanted: Tasks, process_id: str, holders_of: HoldersOf) -> Tasks:
    def is_outside_process(task: Task) -> bool:
        return all(holder.metadata.process_id != process_id for holder in holders_of(task))

    def can_be_active(task: Task) -> bool:
        return is_outside_process(task) and all(task not in holder.assignment_epochs for holder in holders_of(task))

    return Tasks(
        frozenset(filter(can_be_active, wanted.active)),
        frozenset(filter(is_outside_process, wanted.standby)),
        frozenset(filter(is_outside_process, wanted.warmup)),
    )
