"""DeleteGroups (key 42): deletes empty groups and their committed offsets or share partition state."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.base.errors import RequestRefused
from odradek.broker.requests.context import RequestContext
from odradek.coordinator.shard import ACCEPTED, Moment, Outcome, Ticket
from odradek.protocol.messages.delete_groups import DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.coordinator.group.shard import GroupShard


async def handle(node: Node, request: DeleteGroupsRequest, context: RequestContext) -> DeleteGroupsResponse:
    """Return one result for each distinct group."""
    return DeleteGroupsResponse(results=[await _delete(node, group_id, context) for group_id in dict.fromkeys(request.groups_names)])


async def _delete(node: Node, group_id: str, context: RequestContext) -> DeletableGroupResult:
    def delete_unless_share(shard: GroupShard, ticket: Ticket, now: Moment) -> Outcome:
        group = shard.groups.get(group_id)
        is_share = group is not None and group.type_name == "share"
        return Outcome.respond(ticket, ACCEPTED) if is_share else shard.delete_group(ticket, group_id)

    try:
        response = await node.groups.ask(group_id, delete_unless_share)
        if response is ACCEPTED:
            # A node without share groups never imports this module.
            from odradek.broker.handlers.share_group_steps import delete_state_of_group

            await delete_state_of_group(node, group_id, context)
            response = await node.groups.ask(group_id, lambda shard, ticket, now: shard.delete_group(ticket, group_id))
    except RequestRefused as refused:
        return DeletableGroupResult(group_id=group_id, error_code=refused.code)
    return cast(DeleteGroupsResponse, response).results[0]
