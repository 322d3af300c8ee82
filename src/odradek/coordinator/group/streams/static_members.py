"""Static members of streams groups, which have an instance id and keep their tasks while they restart.

A static member leaves with epoch -2 and remains in the group until its session expires. A member that joins with the same instance id then
replaces it without a rebalance.
"""

from __future__ import annotations

from dataclasses import replace

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.coordinator.group.streams import records as streams_records
from odradek.coordinator.group.streams.group import StreamsGroup
from odradek.coordinator.group.streams.member import JOIN_EPOCH, NO_TASKS, STATIC_LEAVE_EPOCH, MemberMetadata, StreamsMember
from odradek.coordinator.record import CoordinatorRecord


def current_static_member(group: StreamsGroup, member_id: str, instance_id: str) -> StreamsMember:
    """The member that has `instance_id`.

    Raises:
        RequestRefused: there is none, or it is not `member_id`.
    """
    member = group.static_member(instance_id)
    if member is None:
        raise RequestRefused(ErrorCode.UNKNOWN_MEMBER_ID, f"Instance id {instance_id} is unknown.")
    if member.member_id != member_id:
        message = f"Static member {member_id} with instance id {instance_id} was fenced by member {member.member_id}."
        raise RequestRefused(ErrorCode.FENCED_INSTANCE_ID, message)
    return member


def on_leave(member: StreamsMember) -> StreamsMember:
    """The member while it restarts. Its successor starts with epoch 0, and must be able to commit for the tasks that it inherits."""
    assignment_epochs = dict.fromkeys(member.assigned.active, JOIN_EPOCH)
    return replace(member, epoch=STATIC_LEAVE_EPOCH, pending_revocation=NO_TASKS, assignment_epochs=assignment_epochs)


def successor_of(group: StreamsGroup, former: StreamsMember, member_id: str) -> tuple[StreamsMember, list[CoordinatorRecord]]:
    """The member that replaces `former`, and the records of the replacement.

    Raises:
        RequestRefused: `former` has not left, or `member_id` belongs to another member.
    """
    if former.epoch != STATIC_LEAVE_EPOCH:
        raise RequestRefused(
            ErrorCode.UNRELEASED_INSTANCE_ID,
            f"Static member {member_id} with instance id {former.metadata.instance_id} cannot join the group because the instance id is "
            f"owned by {former.member_id} member.",
        )
    if member_id != former.member_id and member_id in group.members:
        # Overwriting that member would release tasks that it may still be running.
        raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Member {member_id} is already in the group with another instance id.")
    successor = replace(former, member_id=member_id, epoch=JOIN_EPOCH, previous_epoch=JOIN_EPOCH)
    return successor, [
        *streams_records.member_tombstones(group.group_id, former.member_id),
        streams_records.member_metadata(group.group_id, successor),
        streams_records.target_assignment(group.group_id, member_id, group.target_of(former.member_id)),
        streams_records.current_assignment(group.group_id, successor),
    ]


def affects_assignment(before: MemberMetadata, after: MemberMetadata) -> bool:
    """Whether a change of a static member needs a rebalance. A restart may change its client id and host without one."""
    is_same_location = (before.rack_id, before.client_tags, before.process_id) == (after.rack_id, after.client_tags, after.process_id)
    return not is_same_location or before.topology_epoch != after.topology_epoch
