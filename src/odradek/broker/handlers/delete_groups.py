"""DeleteGroups (key 42): deletes empty groups and their committed offsets."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.base.errors import RequestRefused
from odradek.broker.requests.context import RequestContext
from odradek.protocol.messages.delete_groups import DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: DeleteGroupsRequest, context: RequestContext) -> DeleteGroupsResponse:
    """Return one result for each distinct group."""
    return DeleteGroupsResponse(results=[await _delete(node, group_id) for group_id in dict.fromkeys(request.groups_names)])


async def _delete(node: Node, group_id: str) -> DeletableGroupResult:
    try:
        response = await node.groups.ask(group_id, lambda shard, ticket, now: shard.delete_group(ticket, group_id))
    except RequestRefused as refused:
        return DeletableGroupResult(group_id=group_id, error_code=refused.code)
    return cast(DeleteGroupsResponse, response).results[0]
