"""SyncGroup (key 14): the leader of a classic group sends the assignment, and each member receives its share."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode
from odradek.broker.requests.context import RequestContext
from odradek.protocol.field_versions import SYNC_GROUP_PROTOCOL_NAME_SINCE
from odradek.protocol.messages.sync_group import SyncGroupRequest, SyncGroupResponse

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: SyncGroupRequest, context: RequestContext) -> SyncGroupResponse:
    """The response comes when the leader has sent the assignment."""
    is_incomplete = request.protocol_type is None or request.protocol_name is None
    if context.api_version >= SYNC_GROUP_PROTOCOL_NAME_SINCE and is_incomplete:
        return SyncGroupResponse(error_code=ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    return cast(SyncGroupResponse, await node.groups.ask(request.group_id, lambda shard, ticket, now: shard.sync(ticket, request, now)))
