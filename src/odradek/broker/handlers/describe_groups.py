"""DescribeGroups (key 15): the members of classic groups, and their assignments."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.access.operations import operations_on
from odradek.broker.handlers.group_asking import caller_of
from odradek.broker.requests.context import RequestContext
from odradek.protocol.field_versions import DESCRIBE_GROUPS_AUTHORIZED_OPERATIONS_SINCE
from odradek.protocol.messages.describe_groups import DescribedGroup, DescribeGroupsRequest, DescribeGroupsResponse
from odradek.security.acl import ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: DescribeGroupsRequest, context: RequestContext) -> DescribeGroupsResponse:
    """One description for each group."""
    groups = [await _describe(node, group_id, context) for group_id in request.groups]
    if request.include_authorized_operations and context.api_version >= DESCRIBE_GROUPS_AUTHORIZED_OPERATIONS_SINCE:
        for group in groups:
            if group.error_code == ErrorCode.NONE:
                group.authorized_operations = operations_on(node.access, context, ResourceKind.GROUP, group.group_id)
    return DescribeGroupsResponse(groups=groups)


async def _describe(node: Node, group_id: str, context: RequestContext) -> DescribedGroup:
    try:
        response = await node.groups.ask(group_id, lambda shard, ticket, now: shard.describe_classic(ticket, group_id, caller_of(context)))
    except RequestRefused as refused:
        return DescribedGroup(group_id=group_id, error_code=refused.code)
    return cast(DescribeGroupsResponse, response).groups[0]
