"""LeaveGroup (key 13): members leave a classic group, or an admin client removes them."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode
from odradek.broker.requests.context import RequestContext
from odradek.protocol.field_versions import LEAVE_GROUP_MEMBERS_SINCE
from odradek.protocol.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse, MemberIdentity

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: LeaveGroupRequest, context: RequestContext) -> LeaveGroupResponse:
    """Return a result for each member. Older versions have a single member and a single error code."""
    is_single = context.api_version < LEAVE_GROUP_MEMBERS_SINCE
    if is_single:
        request.members = [MemberIdentity(member_id=request.member_id)]
    response = cast(
        LeaveGroupResponse, await node.groups.ask(request.group_id, lambda shard, ticket, now: shard.leave(ticket, request, now))
    )
    if not is_single:
        return response
    codes = [response.error_code, *(member.error_code for member in response.members)]
    return LeaveGroupResponse(error_code=next((code for code in codes if code != ErrorCode.NONE), ErrorCode.NONE))
