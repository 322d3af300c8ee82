"""ShareGroupDescribe (key 77): the state, members and assignments of share groups."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import RequestRefused
from odradek.broker.access.operations import operations_on
from odradek.broker.handlers.share_group_steps import call_share_groups, require_share_groups
from odradek.broker.requests.context import RequestContext
from odradek.protocol.messages.share_group_describe import DescribedGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node

HIDDEN_TOPICS: Final = "The group has described topic(s) that the client is not authorized to describe."


async def handle(node: Node, request: ShareGroupDescribeRequest, context: RequestContext) -> ShareGroupDescribeResponse:
    """Return one description for each group. A repeated group is described once, so a small request cannot cause a large response."""
    require_share_groups(node)
    groups = [await _describe(node, group_id, context) for group_id in dict.fromkeys(request.group_ids)]
    if request.include_authorized_operations:
        for group in groups:
            if group.error_code == ErrorCode.NONE:
                group.authorized_operations = operations_on(node.access, context, ResourceKind.GROUP, group.group_id)
    return ShareGroupDescribeResponse(groups=groups)


async def _describe(node: Node, group_id: str, context: RequestContext) -> DescribedGroup:
    if not group_id:
        return DescribedGroup(group_id=group_id, error_code=ErrorCode.INVALID_GROUP_ID)
    try:
        group = cast(DescribedGroup, await call_share_groups(node, group_id, lambda groups, ticket, now: groups.describe(ticket, group_id)))
    except RequestRefused as refused:
        return DescribedGroup(group_id=group_id, error_code=refused.code, error_message=error_entry(refused.code).sentence)
    topics = {assigned.topic_name for member in group.members for assigned in member.assignment.topic_partitions}
    if node.access is not None and not all(node.access.can(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, name) for name in topics):
        return DescribedGroup(group_id=group_id, error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED, error_message=HIDDEN_TOPICS)
    return group
